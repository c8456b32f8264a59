//! Implementation of `gnt-cluster oidc`.

use std::path::Path;

use muster_client::{Master, answer};
use muster_host::{PEM_BYTES_MAX, UserFile, error_chain};
use muster_proto::v1::{GetCallerRequest, OidcProvider, OidcSet, operation::Operation};

use super::{
    operation::{self, OperationBatch},
    user::list_access,
};
use crate::{
    args::{
        ConnectionFlags,
        oidc::{OidcVerb, ProviderFlags},
    },
    exit::Failure,
    output::{
        access::OIDC_FIELDS,
        fields::{whole_object, whole_text},
        print, print_json,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: OidcVerb) -> Result<(), Failure> {
    let OidcVerb::Info(output) = verb else {
        return operation::carry_out(connection, asked(verb)?.expect("the other verbs are operations")).await;
    };
    let master = Master::connect(connection).await?;
    let provider = list_access(&master).await?.oidc;
    // The master omits the provider for others, which must not read as "off".
    if provider.is_none()
        && answer(master.access().get_caller(GetCallerRequest {})).await?.cluster_role != "admin"
    {
        return Err(Failure::Refused("the single sign-on settings need the role admin".to_owned()));
    }
    match provider {
        _ if output.json => print_json(&provider.map(|it| whole_object(OIDC_FIELDS, &it)).into()),
        Some(provider) => print(&format!("Single sign-on is on\n{}", whole_text(OIDC_FIELDS, &provider))),
        None => print("Single sign-on is off"),
    }
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: OidcVerb) -> Result<Option<OperationBatch>, Failure> {
    let set = |provider, flags| OperationBatch::message(Operation::OidcSet(OidcSet { provider }), flags);
    Ok(match verb {
        OidcVerb::Set { provider, operation } => Some(set(Some(to_wire(*provider)?), operation)),
        OidcVerb::Remove { force, operation } => {
            Some(set(None, operation).after("This turns single sign-on off and ends its sessions.", force))
        }
        OidcVerb::Info(_) => None,
    })
}

fn to_wire(flags: ProviderFlags) -> Result<OidcProvider, Failure> {
    Ok(OidcProvider {
        issuer: flags.issuer,
        client_id: flags.client_id,
        client_secret: flags
            .client_secret_file
            .map(|path| read("--client-secret-file", &path))
            .transpose()?,
        name_claim: flags.name_claim.unwrap_or_default(),
        groups_claim: flags.groups_claim.unwrap_or_default(),
        scopes: flags.scopes,
        ca_pem: flags.ca_file.map(|path| read("--ca-file", &path)).transpose()?,
    })
}

pub(super) fn read(flag: &str, path: &Path) -> Result<String, Failure> {
    let file = UserFile::read_or_stdin(path, PEM_BYTES_MAX)
        .map_err(|error| Failure::Usage(format!("{flag}: {}", error_chain(&error))))?;
    match file.text().trim() {
        "" => Err(Failure::Usage(format!("{flag}: {} is empty", path.display()))),
        text if text.contains(char::REPLACEMENT_CHARACTER) => {
            Err(Failure::Usage(format!("{flag}: {} is not valid UTF-8", path.display())))
        }
        text => Ok(text.to_owned()),
    }
}
