//! Implementation of `gnt-token`. The secret is generated here, and the job has only its hash.

use muster_client::Master;
use muster_host::web::new_token;
use muster_proto::v1::{self, TokenAdd, TokenRemove, TokenResume, operation::Operation};
use serde_json::json;

use super::{
    operation::{self, OperationBatch},
    user::list_access,
};
use crate::{
    args::{
        ConnectionFlags,
        token::{ApiTokenVerb, NewToken},
    },
    exit::Failure,
    output::{
        access::{TOKEN_DEFAULT, TOKEN_FIELDS},
        denial,
        fields::select,
        jobs::job_json,
        note, print, print_json,
        progress::Detail,
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: ApiTokenVerb) -> Result<(), Failure> {
    match verb {
        ApiTokenVerb::Add(new) => add(&Master::connect(connection).await?, &new).await,
        ApiTokenVerb::Remove { .. } | ApiTokenVerb::Resume { .. } => {
            operation::carry_out(connection, asked(verb)?.expect("it is an operation")).await
        }
        ApiTokenVerb::List(flags) => {
            let selection = select(TOKEN_FIELDS, TOKEN_DEFAULT, &flags)?;
            print(&selection.render(&list_access(&Master::connect(connection).await?).await?.tokens)?)
        }
    }
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: ApiTokenVerb) -> Result<Option<OperationBatch>, Failure> {
    let (message, flags) = match verb {
        ApiTokenVerb::Add(new) => (generate(&new)?.1, new.operation),
        ApiTokenVerb::Remove { user, name, operation } => {
            (Operation::TokenRemove(TokenRemove { user, name }), operation)
        }
        ApiTokenVerb::Resume { user, name, operation } => {
            (Operation::TokenResume(TokenResume { user, name }), operation)
        }
        ApiTokenVerb::List(_) => return Ok(None),
    };
    Ok(Some(OperationBatch::message(message, flags)))
}

/// Returns a new secret, and the operation that makes it valid.
fn generate(new: &NewToken) -> Result<(String, Operation), Failure> {
    let (secret, secret_sha256) =
        new_token().map_err(|error| Failure::Refused(format!("cannot generate a token: {error}")))?;
    let add = TokenAdd {
        user: new.user.clone(),
        name: new.name.clone(),
        secret_sha256,
        lifetime_ms: new.expires.map_or(0, |it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
        role: new.role.map(|role| role.as_str().to_owned()),
        project: new.project.clone().map(Into::into),
    };
    Ok((secret, Operation::TokenAdd(add)))
}

async fn add(master: &Master, new: &NewToken) -> Result<(), Failure> {
    let ((secret, message), flags) = (generate(new)?, &new.operation);
    let id = operation::submit(master, v1::Operation { operation: Some(message) }, flags).await?;
    let mut result = if flags.submit {
        note(&format!("JobID: {id}"));
        json!({ "id": id })
    } else {
        let detail = if flags.verbose { Detail::Everything } else { Detail::Brief };
        let job = operation::follow_or_leave(master, id, detail).await?;
        if !denial::succeeded(&job) || job.dry_run {
            return operation::tell_ends(&[job], false, flags);
        }
        job_json(&job)
    };
    let secret = (!flags.dry_run).then_some(secret);
    result["secret"] = json!(secret);
    if flags.json { print_json(&result) } else { print(&secret.unwrap_or_default()) }
}
