//! Implementation of `gnt-os`.

mod add;
mod digests;
mod download;
mod meter;
mod source;
pub(super) mod upload;

use muster_core::ops::{OsCapture, OsModify, OsRemove};

use self::source::Source;
use super::{
    operation::{self, OperationBatch},
    show,
};
use crate::{
    args::{ConnectionFlags, OsVerb, merged},
    exit::Failure,
};

pub(super) async fn run(connection: &ConnectionFlags, verb: OsVerb) -> Result<(), Failure> {
    match verb {
        OsVerb::Query(query) => show::oses(connection, query).await,
        OsVerb::Add { name, source, checks, owner, operation } => {
            add::run(connection, &name, owner.project, Source(source), checks, &operation).await
        }
        OsVerb::Capture { .. } | OsVerb::Remove { .. } | OsVerb::Modify { .. } => {
            operation::carry_out(connection, asked(verb)?.expect("these verbs are operations")).await
        }
    }
}

/// Returns the operation of a verb, or `None` for a query.
pub(super) fn asked(verb: OsVerb) -> Result<Option<OperationBatch>, Failure> {
    match verb {
        OsVerb::Query(_) => Ok(None),
        OsVerb::Add { .. } => Err(Failure::Usage(
            "gnt-os add has no hooks of its own, and its operation needs an upload: try it with --dry-run"
                .to_owned(),
        )),
        OsVerb::Capture { instance, name, owner, operation } => {
            Ok(Some(OperationBatch::one(OsCapture { instance, name, project: owner.project }, operation)))
        }
        OsVerb::Remove { name, force, operation } => {
            let question = format!("This deletes image {name} from all nodes.");
            Ok(Some(
                OperationBatch::one(OsRemove { name, project: None }, operation)
                    .on_terminal_after(question, force),
            ))
        }
        OsVerb::Modify { name, hv, os_params, private, operation } => {
            let modify = OsModify {
                os: name,
                hv: merged(&hv.hv)?,
                os_params: merged(&os_params.os_params)?,
                os_params_private: merged(&private.os_parameters_private)?,
            };
            Ok(Some(OperationBatch::one(modify, operation)))
        }
    }
}
