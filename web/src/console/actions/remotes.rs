//! The actions on remotes. Their secrets go to the master before the job, which only refers to them.

use muster_client::answer;
use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Field, Kind, Suggest, optional, required, row},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[&ADD, &EDIT, &REMOVE];

/// The value that [`store_secrets`] adds to a form.
const SECRETS_ID: &str = "secrets_id";
/// As for `gnt-backup remote add --new-key`.
const NEW_KEY_BYTES_MIN: usize = 20;

const NAME: Field = required("name", "Remote", "", Kind::Fixed);
const LOCATION: Field = optional(
    "location",
    "Location",
    "Such as s3:https://HOST/BUCKET, rest:https://HOST/PATH or sftp:USER@HOST:/PATH",
    Kind::Text,
);
const NODE: Field =
    optional("node", "Node", "The node that lists, checks and prunes it", Kind::Name(Suggest::Nodes));
const KEEP: Field = row(&[
    optional("keep_daily", "Daily backups to keep", "", Kind::Text),
    optional("keep_weekly", "Weekly", "", Kind::Text),
    optional("keep_monthly", "Monthly", "", Kind::Text),
]);
const HTTP: Field = optional(
    "",
    "Credentials for S3 or a REST server",
    "",
    Kind::Group(&[
        optional("access_key_id", "S3 access key ID", "", Kind::Text),
        optional("secret_access_key", "S3 secret access key", "", Kind::Password),
        optional("region", "S3 region", "Optional", Kind::Text),
        optional("rest_user", "REST user", "", Kind::Text),
        optional("rest_password", "REST password", "", Kind::Password),
        optional(
            "ca",
            "CA certificate",
            "In PEM format, if no public CA has signed the server's",
            Kind::Lines,
        ),
    ]),
);
const SFTP: Field = optional(
    "",
    "Credentials for SFTP",
    "",
    Kind::Group(&[
        optional("private_key", "Private SSH key", "Without a passphrase", Kind::Lines),
        optional("known_hosts", "Host keys", "The server's lines of known_hosts", Kind::Lines),
    ]),
);

/// Hands the secrets that were entered to the master, and adds their ID to the form.
pub(super) async fn store_secrets(form: &mut PageRequest) -> Result<(), Refusal> {
    if form.switch("create") && form.value("key").len() < NEW_KEY_BYTES_MIN {
        return Err(Refusal::bad(format!(
            "the key of a new repository needs at least {NEW_KEY_BYTES_MIN} characters"
        )));
    }
    let text = |name| form.value(name).to_owned();
    // A browser sends CRLF, and ssh needs a key's last newline.
    let lines = |name| form.value(name).lines().map(|line| format!("{line}\n")).collect();
    let secrets = v1::RemoteSecrets {
        key: text("key"),
        access_key_id: text("access_key_id"),
        secret_access_key: text("secret_access_key"),
        region: text("region"),
        ca: lines("ca"),
        ssh_key: lines("private_key"),
        known_hosts: lines("known_hosts"),
        rest_user: text("rest_user"),
        rest_password: text("rest_password"),
    };
    if secrets != v1::RemoteSecrets::default() {
        let request = v1::StoreRemoteSecretsRequest { remote: text("name"), secrets: Some(secrets) };
        let id = answer(form.data.master.offsite().store_remote_secrets(request)).await?.secrets_id;
        form.values.push((SECRETS_ID.to_owned(), id));
    }
    Ok(())
}

fn settings(form: &PageRequest) -> Result<Option<v1::RemoteSettings>, Refusal> {
    Ok(Some(v1::RemoteSettings {
        location: form.text("location"),
        secrets_id: form.text(SECRETS_ID),
        node: form.text("node"),
        keep_daily: form.number("keep_daily")?,
        keep_weekly: form.number("keep_weekly")?,
        keep_monthly: form.number("keep_monthly")?,
        ..Default::default()
    }))
}

pub(crate) const ADD: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "new-remote",
    title: "Add remote",
    about: "A remote is an encrypted restic repository outside the cluster, for off-site backups.",
    is_harsh: false,
    row: &ops::RemoteAdd::ROW,
    fields: &[
        required("name", "Name", "", Kind::Text),
        Field { is_required: true, ..LOCATION },
        required(
            "key",
            "Key",
            "The repository's password. Without it, no backup can be restored",
            Kind::Password,
        ),
        required("has_copy", "I have a copy of the key outside this cluster", "", Kind::Switch),
        optional("create", "Create the repository", "An existing one is added read-only.", Kind::Switch),
        NODE,
        KEEP,
        HTTP,
        SFTP,
    ],
    operation: |_, form| {
        Ok(Operation::RemoteAdd(v1::RemoteAdd {
            name: form.value("name").to_owned(),
            create: form.switch("create"),
            settings: settings(form)?,
        }))
    },
};

pub(crate) const EDIT: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "edit-remote",
    title: "Edit remote",
    about: "Empty fields keep their values. If you keep fewer backups, the next prune deletes the others.",
    is_harsh: false,
    row: &ops::RemoteModify::ROW,
    fields: &[NAME, LOCATION, NODE, KEEP, HTTP, SFTP],
    operation: |_, form| {
        Ok(Operation::RemoteModify(v1::RemoteModify {
            name: form.value("name").to_owned(),
            settings: settings(form)?,
        }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Cluster(Tab::BACKUPS),
    name: "remove-remote",
    title: "Remove remote",
    about: "The cluster forgets the remote and its key. The repository stays, and only your copy of the key opens it.",
    is_harsh: true,
    row: &ops::RemoteRemove::ROW,
    fields: &[NAME],
    operation: |_, form| {
        Ok(Operation::RemoteRemove(v1::RemoteRemove { name: form.value("name").to_owned() }))
    },
};
