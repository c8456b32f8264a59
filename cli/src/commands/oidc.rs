//! Implementation of `gnt-cluster oidc`.

use muster_client::{Master, answer};
use muster_core::text::visible_line;
use muster_proto::v1::{
    CheckOidcRequest, CheckOidcResponse, GetCallerRequest, OidcProvider, OidcSet, operation::Operation,
};

use super::{
    flag_files,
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
        failed_logins,
        fields::{whole_object, whole_text},
        note, print, print_json,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: OidcVerb) -> Result<(), Failure> {
    let checks_afterwards = match &verb {
        OidcVerb::Info(output) => return info(connection, output.json).await,
        OidcVerb::Test(output) => return test(connection, output.json).await,
        OidcVerb::Set { operation, .. } => !operation.submit && !operation.dry_run,
        OidcVerb::Remove { .. } => false,
    };
    operation::carry_out(connection, asked(verb)?.expect("the other verbs are operations")).await?;
    // The setting is stored, so a provider that is down is only a warning.
    if checks_afterwards && let Ok(checked) = check(connection).await {
        let error = Some(&checked.error).filter(|it| !it.is_empty());
        error
            .into_iter()
            .chain(&checked.warnings)
            .for_each(|it| note(&format!("warning: {}", visible_line(it))));
    }
    Ok(())
}

async fn check(connection: &ConnectionFlags) -> Result<CheckOidcResponse, Failure> {
    let master = Master::connect(connection).await?;
    Ok(answer(master.access().check_oidc(CheckOidcRequest {})).await?)
}

async fn test(connection: &ConnectionFlags, json: bool) -> Result<(), Failure> {
    let checked = check(connection).await?;
    if json {
        print_json(&failed_logins::json(&checked))?
    } else {
        print(&failed_logins::text(&checked))?
    }
    if checked.error.is_empty() { Ok(()) } else { Err(Failure::Refused(checked.error)) }
}

async fn info(connection: &ConnectionFlags, json: bool) -> Result<(), Failure> {
    let master = Master::connect(connection).await?;
    let provider = list_access(&master).await?.oidc;
    // The master omits the provider for others, which must not read as "off".
    if provider.is_none()
        && answer(master.access().get_caller(GetCallerRequest {})).await?.cluster_role != "admin"
    {
        return Err(Failure::Refused("the single sign-on settings need the role admin".to_owned()));
    }
    match provider {
        _ if json => print_json(&provider.map(|it| whole_object(OIDC_FIELDS, &it)).into()),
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
        OidcVerb::Info(_) | OidcVerb::Test(_) => None,
    })
}

fn to_wire(flags: ProviderFlags) -> Result<OidcProvider, Failure> {
    Ok(OidcProvider {
        issuer: flags.issuer,
        client_id: flags.client_id,
        client_secret: flags
            .client_secret_file
            .map(|path| flag_files::secret("--client-secret-file", &path))
            .transpose()?,
        name_claim: flags.name_claim.unwrap_or_default(),
        groups_claim: flags.groups_claim.unwrap_or_default(),
        scopes: flags.scopes,
        ca_pem: flags.ca_file.map(|path| flag_files::certificates("--ca-file", &path)).transpose()?,
        other_audiences: flags.other_audiences,
        trust_email: flags.trust_email,
        lowercase_names: flags.lowercase_names,
        no_userinfo: flags.no_userinfo,
        require_groups: flags.require_groups,
    })
}
