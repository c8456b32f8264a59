//! The commands that read and change a guest's run state.

use serde_json::Value;

use crate::qmp::{
    Qmp, QmpError,
    command::Command,
    reply::{StatusInfo, VmStatus},
};

pub(super) async fn query(client: &Qmp) -> Result<VmStatus, QmpError> {
    Ok(client.run(Command::<StatusInfo>::query("query-status", Value::Null)).await?.status)
}

pub(super) fn stop() -> Command {
    Command::action("stop", Value::Null)
}

pub(super) fn cont() -> Command {
    Command::action("cont", Value::Null)
}
