//! Requests that start, stop, move, reinstall, rename or remove an instance.

use muster_client::request::SHUTDOWN_TIMEOUT_S;
use muster_core::{
    ops::SHUTDOWN_TIMEOUT_S_MAX,
    params::{BeParams, HvParams, OsParams, PrivateOsParams},
};
use muster_proto::v1::{
    InstanceFailover, InstanceMigrate, InstanceReboot, InstanceRebuild, InstanceReinstall, InstanceRemove,
    InstanceRename, InstanceShutdown, InstanceStart, operation::Operation,
};

use super::{Change, JobOptions, placement, settings};
use crate::{
    answer::Refusal,
    rapi::{ApiRequest, instances, params::Params},
};

const REMEMBERS: &str = "Muster always records the new state";
const OFFLINE: &str = "the remote API cannot change the state of an instance on an offline node";
const NO_CLEANUP: &str =
    "Muster undoes a failed job automatically; run gnt-job repair to clean up what is left";

pub(super) fn shutdown_timeout(params: &mut Params) -> Result<Option<u32>, Refusal> {
    let seconds = params.number("shutdown_timeout", 0..=SHUTDOWN_TIMEOUT_S_MAX)?;
    Ok(seconds.filter(|seconds| *seconds != SHUTDOWN_TIMEOUT_S))
}

pub(super) fn remove(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.only_flag(
        "ignore_failures",
        false,
        "failures cannot be ignored: mark the node offline instead",
    )?;
    let shutdown_timeout_s = shutdown_timeout(params)?;
    Ok(Operation::InstanceRemove(InstanceRemove { instance: name.to_owned(), shutdown_timeout_s }))
}

pub(super) fn start(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.only_flag("no_remember", false, REMEMBERS)?;
    params.only_flag("ignore_offline_nodes", false, OFFLINE)?;
    params.only_flag("startup_paused", false, "a guest cannot be started paused")?;
    params.only_number(
        "shutdown_timeout",
        SHUTDOWN_TIMEOUT_S.into(),
        "a shutdown timeout does not apply to a start",
    )?;
    Ok(Operation::InstanceStart(InstanceStart {
        instance: name.to_owned(),
        force: params.is_on("force")?,
        ignore_ipolicy: params.is_on("ignore_ipolicy")?,
        hv_params: settings::take::<HvParams>(params, "hvparams")?,
        be_params: settings::take::<BeParams>(params, "beparams")?,
        restart_generation: None,
    }))
}

pub(super) fn shutdown(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    let force = params.is_on("force")?;
    params.only_flag("no_remember", false, REMEMBERS)?;
    params.only_flag("ignore_offline_nodes", false, OFFLINE)?;
    params.only_text(
        "admin_state_source",
        &["admin"],
        "a shutdown is always recorded as requested by the administrator",
    )?;
    params.alias("shutdown_timeout", "timeout");
    let timeout_s = shutdown_timeout(params)?;
    Ok(Operation::InstanceShutdown(InstanceShutdown {
        instance: name.to_owned(),
        timeout_s,
        fenced: false,
        force,
    }))
}

pub(super) fn reboot(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // A guest starts whether or not its replicas can follow.
    params.without_effect(&["ignore_secondaries"])?;
    params.alias("type", "reboot_type");
    // Ganeti's `hard` is a clean shutdown and a new process. Muster's `hard`, the reset button, has no name there.
    let kind =
        params.choice("type", &[("soft", "soft"), ("hard", "full"), ("full", "full")])?.unwrap_or("full");
    Ok(Operation::InstanceReboot(InstanceReboot {
        instance: name.to_owned(),
        kind: kind.to_owned(),
        shutdown_timeout_s: shutdown_timeout(params)?,
    }))
}

pub(super) fn rename(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    // Muster neither resolves nor pings the names of instances.
    params.without_effect(&["name_check", "ip_check"])?;
    let new_name = params.required_text("new_name")?;
    Ok(Operation::InstanceRename(InstanceRename { instance: name.to_owned(), new_name }))
}

/// Takes the parameters that the migrations of an instance and of a node share.
pub(super) fn take_migration_mode(params: &mut Params) -> Result<(), Refusal> {
    const ALWAYS_LIVE: &str = "migrations are always live";
    params.only_text("mode", &["live"], ALWAYS_LIVE)?;
    params.only_flag("live", true, ALWAYS_LIVE)?;
    // The instance policy does not restrict migrations, and Muster never changes a migrating guest's memory.
    Ok(params.without_effect(&["ignore_ipolicy", "allow_runtime_changes"])?)
}

pub(super) async fn migrate(ask: &ApiRequest, name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    take_migration_mode(params)?;
    params.without_effect(&["ignore_hvversions"])?;
    params.only_flag("cleanup", false, NO_CLEANUP)?;
    let may_fail_over = params.is_on("allow_failover")?;
    let (instance, node, placement) =
        (name.to_owned(), params.text("target_node")?, placement::take(params)?);
    let migration = Operation::InstanceMigrate(InstanceMigrate {
        instance: instance.clone(),
        node: node.clone(),
        placement: placement.clone(),
        ..InstanceMigrate::default()
    });
    if !may_fail_over || placement::is_allowed(ask, &migration).await? {
        return Ok(migration);
    }
    Ok(Operation::InstanceFailover(InstanceFailover {
        instance,
        node,
        placement,
        ..InstanceFailover::default()
    }))
}

pub(super) fn failover(name: &str, params: &mut Params) -> Result<Operation, Refusal> {
    params.without_effect(&["ignore_ipolicy"])?;
    params.only_flag("cleanup", false, NO_CLEANUP)?;
    Ok(Operation::InstanceFailover(InstanceFailover {
        instance: name.to_owned(),
        ignore_consistency: params.is_on("ignore_consistency")?,
        shutdown_timeout_s: shutdown_timeout(params)?,
        node: params.text("target_node")?,
        placement: placement::take(params)?,
        fenced: false,
        recover_generation: None,
    }))
}

/// Parses a reinstallation. It is a workflow unless the instance is down and stays down.
pub(super) async fn reinstall(
    ask: &ApiRequest,
    name: &str,
    params: &mut Params,
    options: &JobOptions,
) -> Result<Change, Refusal> {
    let force_variant = params.is_on("force_variant")?;
    let os_params = settings::take::<OsParams>(params, "osparams")?;
    let private = settings::take::<PrivateOsParams>(params, "osparams_private")?;
    let secret = settings::take::<PrivateOsParams>(params, "osparams_secret")?;
    params.alias("os", "os_type");
    let os = params.text("os")?;
    let starts = match (params.flag("start")?, params.flag("nostartup")?) {
        (Some(start), Some(no_start)) if start == no_start => {
            return Err(Refusal::bad(format!("start is {start}; it conflicts with nostartup = {no_start}")));
        }
        (start, no_start) => start.unwrap_or(no_start != Some(true)),
    };
    let may_be_up = options.has_dependencies() || instances::one(ask, name).await?.admin_up;
    let install = InstanceReinstall {
        instance: name.to_owned(),
        os,
        after_shutdown: false,
        os_params,
        force_variant,
        cloud_init: None,
        os_params_private: private,
        os_params_secret: secret,
    };
    if !may_be_up && !starts {
        return Ok(Change::Job(Operation::InstanceReinstall(install)));
    }
    Ok(Change::Job(Operation::InstanceRebuild(InstanceRebuild { reinstall: Some(install), start: starts })))
}
