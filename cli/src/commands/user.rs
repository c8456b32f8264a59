//! Implementation of `gnt-user`. Passwords are hashed here, and never reach a job.

use std::io::{self, IsTerminal};

use muster_client::{Master, answer};
use muster_proto::v1::{
    EndSessionsRequest, ExternalUserRemove, GetCallerRequest, ListAccessRequest, ListAccessResponse,
    LoginPolicySet, UserAdd, UserModify, UserRemove, operation::Operation,
};
use serde_json::json;

use super::{
    operation::{self, OperationBatch},
    user_namesakes,
    web_users::new_password,
};
use crate::{
    args::{
        ConnectionFlags,
        user::{UserOperation, UserVerb},
    },
    exit::Failure,
    output::{
        access::{ROLE_FIELDS, USER_DEFAULT, USER_FIELDS, caller_json, caller_text},
        fields::{select, whole_text},
        print, print_json,
        text::{counted, visible_line},
    },
};

pub(super) async fn run(connection: &ConnectionFlags, verb: UserVerb) -> Result<(), Failure> {
    match verb {
        UserVerb::Operation(verb) => operation::carry_out(connection, batch(verb)?).await,
        UserVerb::List(flags) => {
            let selection = select(USER_FIELDS, USER_DEFAULT, &flags)?;
            print(&selection.render(&list_access(&Master::connect(connection).await?).await?.users)?)
        }
        UserVerb::Logout { subject, json } => {
            let master = Master::connect(connection).await?;
            let ended = answer(master.access().end_sessions(EndSessionsRequest { subject })).await?.ended;
            if json.json {
                print_json(&json!({ "ended": ended }))
            } else {
                print(&format!("ended {}", counted(ended, "session")))
            }
        }
        UserVerb::Whoami(output) => {
            let master = Master::connect(connection).await?;
            let found = answer(master.access().get_caller(GetCallerRequest {})).await?;
            let caller = found.caller.clone().unwrap_or_default();
            if output.json {
                let mut object = caller_json(&caller);
                object["cluster_role"] = Some(found.cluster_role).filter(|role| !role.is_empty()).into();
                object["project_roles"] = json!(found.project_roles);
                object["administered_projects"] = json!(found.administered_projects);
                return print_json(&object);
            }
            let has_role = !found.cluster_role.is_empty() || !found.project_roles.is_empty();
            let hint = if has_role { "" } else { "  no role; an admin can give you one with gnt-grant add" };
            print(&format!(
                "{}\n{}{hint}",
                visible_line(&caller_text(&caller)),
                whole_text(ROLE_FIELDS, &found)
            ))
        }
    }
}

pub(super) async fn list_access(master: &Master) -> Result<ListAccessResponse, Failure> {
    Ok(answer(master.access().list_access(ListAccessRequest {})).await?)
}

/// Returns the operation that a verb asks for; `None` for one that shows something.
pub(super) fn asked(verb: UserVerb) -> Result<Option<OperationBatch>, Failure> {
    if let UserVerb::Operation(verb) = verb { batch(verb).map(Some) } else { Ok(None) }
}

fn batch(verb: UserOperation) -> Result<OperationBatch, Failure> {
    Ok(match verb {
        UserOperation::Add {
            name,
            groups,
            password_stdin,
            no_password,
            project,
            second_factor,
            operation,
        } => {
            // Before the prompt, at which the command can still be interrupted.
            user_namesakes::warn_if_in_file(&name);
            if !password_stdin && !no_password {
                require_terminal("--password-stdin or --no-password")?;
            }
            let password_hash = (!no_password).then(|| read_hash(&name)).transpose()?;
            let (project, second_factor) = (project.map(Into::into), second_factor.second_factor);
            OperationBatch::message(
                Operation::UserAdd(UserAdd { name, password_hash, groups, project, second_factor }),
                operation,
            )
        }
        UserOperation::Modify {
            name,
            password,
            password_stdin,
            add_groups,
            remove_groups,
            disable,
            enable,
            second_factor,
            reset_second_factor,
            operation,
        } => {
            if password {
                require_terminal("--password-stdin")?;
            }
            let password_hash = (password || password_stdin).then(|| read_hash(&name)).transpose()?;
            let disabled = (disable || enable).then_some(disable);
            let modify = UserModify {
                name,
                password_hash,
                add_groups,
                remove_groups,
                disabled,
                second_factor: second_factor.second_factor,
                reset_second_factor,
            };
            OperationBatch::message(Operation::UserModify(modify), operation)
        }
        UserOperation::Policy { second_factor, operation } => {
            let policy = LoginPolicySet { requires_second_factor: second_factor == "required" };
            OperationBatch::message(Operation::LoginPolicySet(policy), operation)
        }
        UserOperation::Remove { name, force, operation } => {
            let question = format!(
                "This removes user {} with all tokens and grants, cancels the user's waiting jobs, and suspends the \
                 tokens that the user has made for others.",
                visible_line(&name)
            );
            let removal = if name.contains(':') {
                Operation::ExternalUserRemove(ExternalUserRemove { subject: name })
            } else {
                Operation::UserRemove(UserRemove { name })
            };
            OperationBatch::message(removal, operation).after(question, force)
        }
    })
}

/// Keeps a script's unrelated input from becoming a password.
fn require_terminal(alternatives: &str) -> Result<(), Failure> {
    if io::stdin().is_terminal() {
        return Ok(());
    }
    Err(Failure::Usage(format!("there is no terminal to prompt for the password; use {alternatives}")))
}

fn read_hash(name: &str) -> Result<String, Failure> {
    Ok(new_password(name, None)?.text().to_owned())
}
