//! Implementation of `gnt-os`.

use muster_core::{names::OsName, ops::OsModify};

use super::{
    operation::{self, OperationBatch},
    show,
};
use crate::{
    args::{ConnectionFlags, HvFlag, OperationFlags, OsFlag, OsVerb, merged},
    exit::Failure,
};

pub(super) async fn run(connection: &ConnectionFlags, verb: OsVerb) -> Result<(), Failure> {
    match verb {
        OsVerb::Query(query) => show::oses(connection, query).await,
        OsVerb::Modify { name, hv, os_params, operation } => {
            operation::carry_out(connection, modify(name, &hv, &os_params, operation)?).await
        }
    }
}

/// Returns the operation of a verb, or `None` for a query.
pub(super) fn asked(verb: OsVerb) -> Result<Option<OperationBatch>, Failure> {
    match verb {
        OsVerb::Query(_) => Ok(None),
        OsVerb::Modify { name, hv, os_params, operation } => {
            modify(name, &hv, &os_params, operation).map(Some)
        }
    }
}

fn modify(
    os: OsName,
    hv: &HvFlag,
    params: &OsFlag,
    flags: OperationFlags,
) -> Result<OperationBatch, Failure> {
    Ok(OperationBatch::one(
        OsModify {
            os,
            hv: merged(&hv.hv)?,
            os_params: merged(&params.os_params)?,
            os_params_private: Default::default(),
        },
        flags,
    ))
}
