//! The actions on users, grants and API tokens.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Field, Kind, Suggest, optional, required, row},
    secrets::{PASSWORD, PASSWORD_HASH, PRESENT_PASSWORD, REPEATED, TOKEN_DIGEST},
};
use crate::{
    answer::Refusal,
    console::{request::PageRequest, ui::Tab},
};

pub(crate) const ALL: &[&Action] = &[
    &ADD_USER,
    &EDIT_USER,
    &SET_PASSWORD,
    &SET_POLICY,
    &REMOVE_USER,
    &ADD_GRANT,
    &REMOVE_GRANT,
    &ADD_TOKEN,
    &REMOVE_TOKEN,
    &RESUME_TOKEN,
];

const DAY_MS: u64 = 24 * 3600 * 1000;
const USER: Field = required("user", "User", "", Kind::Fixed);
const GROUPS_HINT: &str = "Separated by spaces";

/// Puts the form's project and a dot before a name that lacks them.
fn in_project(form: &PageRequest, name: &str) -> String {
    let prefix = form.text("project").map(|project| project + ".").unwrap_or_default();
    format!("{prefix}{}", name.strip_prefix(&prefix).unwrap_or(name))
}

pub(crate) const ADD_USER: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "new-user",
    title: "Add user",
    about: "A user has no role until you add a grant. One without a password can only use tokens.",
    is_harsh: false,
    row: &ops::UserAdd::ROW,
    fields: &[
        required("name", "Name", "", Kind::Text),
        row(&[PASSWORD, REPEATED]),
        optional(
            "project",
            "Project",
            "Its admins manage the user, whose name becomes PROJECT.NAME",
            Kind::Project,
        ),
        optional("groups", "Groups", GROUPS_HINT, Kind::Text).privileged(),
    ],
    operation: |_, form| {
        Ok(Operation::UserAdd(v1::UserAdd {
            name: in_project(form, form.value("name")),
            project: form.text("project"),
            password_hash: form.text(PASSWORD_HASH),
            groups: form.words("groups"),
            ..Default::default()
        }))
    },
};

pub(crate) const EDIT_USER: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "edit-user",
    title: "Edit user",
    about: "A disabled user can neither log in nor use tokens.",
    is_harsh: false,
    row: &ops::UserModify::ROW,
    fields: &[
        USER,
        row(&[
            optional("add_groups", "Groups to join", GROUPS_HINT, Kind::Text),
            optional("remove_groups", "Groups to leave", GROUPS_HINT, Kind::Text),
        ])
        .privileged(),
        optional(
            "second_factor",
            "Second factor",
            "",
            Kind::Choice(&[
                ("", "unchanged"),
                ("required", "required"),
                ("optional", "optional"),
                ("default", "as for the cluster"),
            ]),
        )
        .privileged(),
        optional(
            "reset_second_factor",
            "Reset the second factor",
            "For a lost authenticator. Ends the user's sessions.",
            Kind::Switch,
        ),
        optional(
            "status",
            "Status",
            "",
            Kind::Choice(&[("", "unchanged"), ("enabled", "enabled"), ("disabled", "disabled")]),
        ),
    ],
    operation: |_, form| {
        Ok(Operation::UserModify(v1::UserModify {
            name: form.value("user").to_owned(),
            password_hash: None,
            add_groups: form.words("add_groups"),
            remove_groups: form.words("remove_groups"),
            disabled: form.text("status").map(|status| status != "enabled"),
            second_factor: form.text("second_factor"),
            reset_second_factor: form.switch("reset_second_factor"),
        }))
    },
};

pub(crate) const SET_PASSWORD: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "set-password",
    title: "Set password",
    about: "Ends all sessions of the user. Tokens stay valid.",
    is_harsh: false,
    row: &ops::UserModify::ROW,
    fields: &[
        USER,
        PRESENT_PASSWORD,
        row(&[Field { is_required: true, ..PASSWORD }, Field { is_required: true, ..REPEATED }]),
    ],
    operation: |_, form| {
        Ok(Operation::UserModify(v1::UserModify {
            name: form.value("user").to_owned(),
            password_hash: form.text(PASSWORD_HASH),
            ..Default::default()
        }))
    },
};

pub(crate) const SET_POLICY: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "login-policy",
    title: "Set login policy",
    about: "A user who needs a second factor sets it up at the next login. Tokens need none.",
    is_harsh: false,
    row: &ops::LoginPolicySet::ROW,
    fields: &[optional(
        "second_factor",
        "Second factor",
        "",
        Kind::Choice(&[("required", "required"), ("optional", "optional")]),
    )],
    operation: |_, form| {
        Ok(Operation::LoginPolicySet(v1::LoginPolicySet {
            requires_second_factor: form.value("second_factor") != "optional",
        }))
    },
};

pub(crate) const REMOVE_USER: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "remove-user",
    title: "Remove user",
    about: "Also removes the user's tokens and grants, ends open sessions and consoles, cancels waiting jobs, and \
            suspends the tokens that the user has made for others.",
    is_harsh: true,
    row: &ops::UserRemove::ROW,
    fields: &[USER],
    operation: |_, form| Ok(Operation::UserRemove(v1::UserRemove { name: form.value("user").to_owned() })),
};

pub(crate) const ADD_GRANT: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "new-grant",
    title: "Add grant",
    about: "Gives a user or a group a role, in place of the one that it has there.",
    is_harsh: false,
    row: &ops::GrantAdd::ROW,
    fields: &[
        row(&[
            optional("type", "For", "", Kind::Choice(&[("user", "a user"), ("group", "a group")]))
                .privileged(),
            required("subject", "Name", "Such as alice, or oidc:developers for single sign-on", Kind::Text),
        ]),
        row(&[
            optional(
                "role",
                "Role",
                "",
                Kind::Choice(&[("reader", "reader"), ("operator", "operator"), ("admin", "admin")]),
            ),
            optional(
                "project",
                "Project",
                "Without one, the role applies to the whole cluster",
                Kind::Project,
            ),
        ]),
    ],
    operation: |_, form| {
        Ok(Operation::GrantAdd(v1::GrantAdd {
            subject: form.value("subject").to_owned(),
            is_group: form.value("type") == "group",
            project: form.text("project"),
            role: form.value("role").to_owned(),
        }))
    },
};

pub(crate) const REMOVE_GRANT: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "remove-grant",
    title: "Remove grant",
    about: "Takes effect at once, also for open sessions and consoles.",
    is_harsh: true,
    row: &ops::GrantRemove::ROW,
    fields: &[
        optional("type", "For", "", Kind::Fixed),
        required("subject", "Name", "", Kind::Fixed),
        optional("project", "Project", "", Kind::Fixed),
    ],
    operation: |_, form| {
        Ok(Operation::GrantRemove(v1::GrantRemove {
            subject: form.value("subject").to_owned(),
            is_group: form.value("type") == "group",
            project: form.text("project"),
        }))
    },
};

pub(crate) const ADD_TOKEN: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "new-token",
    title: "Add token",
    about: "A token lets a program act for its user, with at most that user's roles.",
    is_harsh: false,
    row: &ops::TokenAdd::ROW,
    fields: &[
        USER,
        row(&[
            required("name", "Name", "", Kind::Text),
            optional("days", "Lifetime in days", "By default 90", Kind::Text),
        ]),
        row(&[
            optional(
                "role",
                "Highest role",
                "",
                Kind::Choice(&[("", "that of the user"), ("reader", "reader"), ("operator", "operator")]),
            ),
            optional(
                "project",
                "Project",
                "Leave empty for all of the user's",
                Kind::Name(Suggest::Projects),
            ),
        ]),
    ],
    operation: |_, form| {
        let days: Option<u32> = form.number("days")?;
        // In the request, zero would select the default.
        if days == Some(0) {
            return Err(Refusal::bad("the lifetime must be at least one day"));
        }
        Ok(Operation::TokenAdd(v1::TokenAdd {
            user: form.value("user").to_owned(),
            name: form.value("name").to_owned(),
            secret_sha256: form.value(TOKEN_DIGEST).to_owned(),
            lifetime_ms: days.map_or(0, u64::from) * DAY_MS,
            role: form.text("role"),
            project: form.text("project"),
        }))
    },
};

pub(crate) const RESUME_TOKEN: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "resume-token",
    title: "Resume token",
    about: "Everybody who knows the token's secret gets its access back, also a removed user who has made it.",
    is_harsh: true,
    row: &ops::TokenResume::ROW,
    fields: &[USER, required("name", "Token", "", Kind::Fixed)],
    operation: |_, form| {
        Ok(Operation::TokenResume(v1::TokenResume {
            user: form.value("user").to_owned(),
            name: form.value("name").to_owned(),
        }))
    },
};

pub(crate) const REMOVE_TOKEN: Action = Action {
    scope: Scope::Cluster(Tab::ACCESS),
    name: "remove-token",
    title: "Revoke token",
    about: "Programs that use the token lose their access at once.",
    is_harsh: true,
    row: &ops::TokenRemove::ROW,
    fields: &[USER, required("name", "Token", "", Kind::Fixed)],
    operation: |_, form| {
        Ok(Operation::TokenRemove(v1::TokenRemove {
            user: form.value("user").to_owned(),
            name: form.value("name").to_owned(),
        }))
    },
};
