//! OP_CLUSTER_MODIFY: changes cluster-wide parameters, such as the hook policy, instance defaults and master address.

use serde::{Deserialize, Serialize};

use super::{
    defaults::{self, DefaultsChange},
    hook_limits::{check_max, typed},
    hook_modes::ModeChange,
};
use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    hooks::{
        DirectoryPolicy, Env, ExitCodes, HookPolicy, HooksVersion, OnError, OnTimeout, OnUnreachable,
        ScriptMode,
    },
    locks::{LockName, Locks},
    master_address::{MasterAddress, MasterIp},
    model::Cluster,
    node_access::NodeAccessChange,
    ops::{
        Change, CheckInput, DirectoryChange, GlobalGuard, HookLimitsChange, HookRow, Hooks, ObjectKind,
        Operation, Plan, Properties, Refusal, RequiredRole, Row,
        common::{addresses, hooks},
        examples,
    },
    params::ParamChange,
};

/// The smallest bound of a script's kill limit: a second.
const TIMEOUT_MAX_MS_MIN: u64 = 1_000;
/// The largest: seven days. A script that may run for longer would hold its job's locks as good as for ever.
const TIMEOUT_MAX_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// A change of `hook_on_error`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnErrorChange {
    Set(OnError),
    /// It follows `exit_codes`.
    Default,
}

/// The operation that changes cluster parameters. Absent fields are left unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterModify {
    /// `hooks_version`.
    pub hooks_version: Option<HooksVersion>,
    /// `exit_codes`.
    pub exit_codes: Option<ExitCodes>,
    /// `hook_on_error`.
    pub on_error: Option<OnErrorChange>,
    /// `hook_unreachable`.
    pub unreachable: Option<OnUnreachable>,
    /// `hook_timeout`.
    pub timeout: Option<OnTimeout>,
    /// `hook_master_required`.
    pub master_required: Option<bool>,
    /// `hook_timeout_max` in milliseconds.
    pub timeout_max_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "DefaultsChange::is_empty")]
    pub defaults: DefaultsChange,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ganeti_compat: Option<bool>,
    /// The command that makes sure that a node is off; empty for none.
    pub fence_command: Option<String>,
    /// [`Cluster::resume_limit_ms`].
    pub resume_limit_ms: Option<u64>,
    /// The network device that has the master address.
    pub master_netdev: Option<String>,
    pub master_ip: Option<Change<MasterIp>>,
    /// Commands and files on nodes that are allowed, or no more.
    pub allowed: NodeAccessChange,
    /// Time limits of hooks, and what differs in single directories.
    pub hook_limits: HookLimitsChange,
}

/// The longest fence command in bytes.
const FENCE_BYTES_MAX: usize = 1024;

fn check_fence(command: &str) -> Result<Option<String>, Refusal> {
    if command.is_empty() {
        return Ok(None);
    }
    if !command.starts_with('/') || command.len() > FENCE_BYTES_MAX || command.contains(['\0', '\n']) {
        let words = "must be the absolute path of a program, at most 1024 bytes long";
        return Err(Refusal::invalid(format!("the fence_command {command:?} {words}")));
    }
    Ok(Some(command.to_owned()))
}

impl ClusterModify {
    /// Gives the master an address.
    pub(crate) fn of_address(address: MasterAddress) -> Self {
        ClusterModify {
            master_netdev: Some(address.netdev),
            master_ip: Some(Change::Set(address.ip)),
            ..ClusterModify::default()
        }
    }

    /// Whether it does nothing but set `unreachable=allow` on directories that only the master's node runs.
    fn only_lifts_guard(&self) -> bool {
        let directories = self.hook_limits.directories.clone();
        let lifts = !directories.is_empty() && directories.iter().all(DirectoryChange::only_lifts_guard);
        let hook_limits = HookLimitsChange { directories, ..HookLimitsChange::default() };
        lifts && *self == ClusterModify { hook_limits, ..ClusterModify::default() }
    }

    fn master_address(&self, cluster: &Cluster) -> Result<Option<MasterAddress>, Refusal> {
        let before = cluster.master_address.as_ref();
        let ip = match &self.master_ip {
            None => before.map(|before| before.ip),
            Some(Change::Set(ip)) => Some(*ip),
            Some(Change::Clear) if self.master_netdev.is_some() => {
                return Err(Refusal::invalid(
                    "--master-netdev has no effect with --master-ip none".to_owned(),
                ));
            }
            Some(Change::Clear) => return Ok(None),
        };
        let netdev = self.master_netdev.clone().or_else(|| before.map(|before| before.netdev.clone()));
        let (netdev, ip) = match (netdev, ip) {
            (None, None) => return Ok(None),
            (Some(netdev), Some(ip)) => (netdev, ip),
            (Some(_), None) | (None, Some(_)) => {
                return Err(Refusal::invalid(
                    "the cluster has no master address yet: specify both --master-netdev and --master-ip"
                        .to_owned(),
                ));
            }
        };
        let address = MasterAddress { netdev, ip };
        if before != Some(&address) {
            addresses::master_address_free(cluster, ip.ip())?;
        }
        Ok(Some(address))
    }
}

impl Operation for ClusterModify {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_MODIFY",
        title: "change of parameters of",
        action: "modify",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster modify",
        hooks1: None,
        hooks2: Some(HookRow::both("cluster-modify", "OP_CLUSTER_SET_PARAMS", hooks::MASTER)),
    };
    /// The cluster after the change.
    type Checked = Cluster;

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        let global_guard =
            if self.only_lifts_guard() { GlobalGuard::IfReachable } else { GlobalGuard::Applies };
        Properties { global_guard, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::ClusterParameters);
        // No node or instance may get the address in the meantime.
        if matches!(self.master_ip, Some(Change::Set(_))) {
            locks.exclusive(LockName::NodeAddresses)
        } else {
            locks
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Cluster, Refusal> {
        if *self == ClusterModify::default() {
            return Err(Refusal::invalid("nothing to change: specify at least one parameter".to_owned()));
        }
        if let Some(ms) = self.timeout_max_ms
            && !(TIMEOUT_MAX_MS_MIN..=TIMEOUT_MAX_MS_MAX).contains(&ms)
        {
            return Err(Refusal::invalid(format!(
                "hook_timeout_max is {}, but must be from 1s to 168h",
                typed(ms)
            )));
        }
        let before = &given.cluster.hooks;
        let hooks = HookPolicy {
            exit_codes: self.exit_codes.unwrap_or(before.exit_codes),
            on_error: match self.on_error {
                None => before.on_error,
                Some(OnErrorChange::Set(value)) => Some(value),
                Some(OnErrorChange::Default) => None,
            },
            unreachable: self.unreachable.unwrap_or(before.unreachable),
            timeout: self.timeout.unwrap_or(before.timeout),
            master_required: self.master_required.unwrap_or(before.master_required),
            timeout_max_ms: self.timeout_max_ms.unwrap_or(before.timeout_max_ms),
            version: self.hooks_version.unwrap_or(before.version),
            ..before.clone()
        };
        let hooks = self.hook_limits.apply(hooks)?;
        if self.timeout_max_ms.is_some() {
            check_max(&hooks)?;
        }
        let fence_command = match &self.fence_command {
            None => given.cluster.fence_command.clone(),
            Some(command) => check_fence(command)?,
        };
        let allowed = self.allowed.apply(&given.cluster.allowed).map_err(Refusal::invalid)?;
        let master_address = self.master_address(given.cluster)?;
        let after = Cluster {
            hooks,
            defaults: self.defaults.apply(&given.cluster.defaults)?,
            pools: self.defaults.pools(&given.cluster.pools)?,
            ganeti_compat: self.ganeti_compat.unwrap_or(given.cluster.ganeti_compat),
            fence_command,
            master_address,
            allowed,
            ..given.cluster.clone()
        };
        defaults::check(given.cluster, &after)?;
        Ok(after)
    }

    fn hooks(&self, given: CheckInput<'_>, _after: &Cluster) -> Hooks {
        Hooks::cluster(given)
            .with(Env::new().set("NEW_VG_NAME", self.defaults.volume_group().unwrap_or_default()))
    }

    fn plan(&self, given: CheckInput<'_>, after: &Cluster) -> Plan {
        let Cluster { hooks, defaults, ganeti_compat, fence_command, master_address, allowed, .. } = after;
        let mut plan = Plan { warnings: self.defaults.warnings(given.cluster, after), ..Plan::new() };
        plan.warnings
            .extend(self.hook_limits.modes.iter().filter_map(|change| change.warning(given.cluster)));
        if *master_address != given.cluster.master_address {
            let take = |address: &Option<MasterAddress>| {
                Call::Master(MasterCall::TakeAddress { address: address.clone() })
            };
            plan = plan
                .step(take(master_address), take(&given.cluster.master_address))
                .edit(Edit::MasterAddressSet { address: master_address.clone() });
        }
        if *hooks != given.cluster.hooks {
            plan = plan.edit(Edit::HooksSet { hooks: hooks.clone() });
        }
        if *defaults != given.cluster.defaults {
            plan = plan.edit(Edit::DefaultsSet { defaults: Box::new(defaults.clone()) });
        }
        if after.pools != given.cluster.pools {
            plan = plan.edit(Edit::PoolsSet { pools: after.pools.clone() });
        }
        if *ganeti_compat != given.cluster.ganeti_compat {
            plan = plan.edit(Edit::GanetiCompatSet { ganeti_compat: *ganeti_compat });
        }
        if *fence_command != given.cluster.fence_command {
            plan = plan.edit(Edit::FenceCommandSet { fence_command: fence_command.clone() });
        }
        if let Some(ms) = self.resume_limit_ms.filter(|ms| *ms != given.cluster.resume_limit_ms) {
            plan = plan.edit(Edit::ResumeLimitSet { ms });
        }
        if *allowed != given.cluster.allowed {
            plan = plan.edit(Edit::AllowedSet { allowed: allowed.clone() });
        }
        plan
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let graded = ClusterModify {
            exit_codes: Some(ExitCodes::Graded),
            on_error: Some(OnErrorChange::Set(OnError::Continue)),
            ..ClusterModify::default()
        };
        let guests = ClusterModify {
            defaults: DefaultsChange {
                hv: ParamChange::parse("accel=tcg").expect("it is a valid list"),
                nic: ParamChange::parse("link=br0").expect("it is a valid list"),
                ..DefaultsChange::default()
            },
            ganeti_compat: Some(true),
            fence_command: Some("/usr/local/sbin/fence".to_owned()),
            resume_limit_ms: Some(0),
            ..ClusterModify::default()
        };
        let row = DirectoryChange {
            directory: "global-pre.d".to_owned(),
            reset: true,
            set: DirectoryPolicy { kill_ms: Some(5_000), ..DirectoryPolicy::default() },
        };
        let limits = ClusterModify {
            hook_limits: HookLimitsChange {
                budget_ms: Some(10_000),
                directories: vec![row],
                ..HookLimitsChange::default()
            },
            ..ClusterModify::default()
        };
        let allowed = ClusterModify {
            allowed: NodeAccessChange {
                allow_commands: vec!["/bin/echo *".parse().expect("it is a pattern")],
                allow_files: vec!["/etc/motd".parse().expect("it is a path")],
                allow_paths: vec!["/srv/kernels".parse().expect("it is a path")],
                ..NodeAccessChange::default()
            },
            ..ClusterModify::default()
        };
        let mode = ModeChange { script: "20-hold".to_owned(), mode: ScriptMode::Approve("dba".to_owned()) };
        let modes = ClusterModify {
            hook_limits: HookLimitsChange { modes: vec![mode], ..HookLimitsChange::default() },
            ..ClusterModify::default()
        };
        let version = ClusterModify { hooks_version: Some(HooksVersion::V2), ..ClusterModify::default() };
        let address = ClusterModify::of_address(examples::master_address());
        [graded, guests, limits, allowed, version, address, modes]
            .map(|op| (examples::cluster(), examples::context(), op))
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |op: ClusterModify, text: &str| {
            let cluster = examples::cluster();
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check(ClusterModify::default(), "nothing to change");
        for ms in [0, 999, TIMEOUT_MAX_MS_MAX + 1, u64::MAX] {
            check(
                ClusterModify { timeout_max_ms: Some(ms), ..ClusterModify::default() },
                "must be from 1s to 168h",
            );
        }
    }

    #[test]
    fn the_master_address_changes_in_parts() {
        let change = |cluster: &Cluster, netdev: Option<&str>, ip: Option<&str>| {
            let ip = ip.map(|ip| ip.parse().map_or(Change::Clear, Change::Set));
            let netdev = netdev.map(str::to_owned);
            ClusterModify { master_netdev: netdev, master_ip: ip, ..ClusterModify::default() }
                .master_address(cluster)
                .map(|address| address.map(|address| address.to_string()))
                .map_err(|refusal| refusal.to_string())
        };
        let none = examples::cluster();
        let both = "the cluster has no master address yet: specify both --master-netdev and --master-ip";
        assert_eq!(change(&none, Some("eth0"), None), Err(both.to_owned()));
        assert_eq!(change(&none, None, Some("192.0.2.9")), Err(both.to_owned()));
        assert_eq!(change(&none, None, Some("none")), Ok(None));
        let of_node = none.nodes[&examples::node_name("node2")].primary_ip.to_string();
        let taken = format!("node node2 already has the address {of_node}");
        assert_eq!(change(&none, Some("eth0"), Some(&of_node)), Err(taken));
        let address = MasterAddress { netdev: "eth0".to_owned(), ip: "192.0.2.9/24".parse().unwrap() };
        let some = Cluster { master_address: Some(address), ..none };
        for (netdev, ip, right) in [
            (None, None, Some("192.0.2.9/24 on eth0")),
            (Some("br0"), None, Some("192.0.2.9/24 on br0")),
            (None, Some("192.0.2.8"), Some("192.0.2.8/32 on eth0")),
            (None, Some("none"), None),
        ] {
            assert_eq!(change(&some, netdev, ip), Ok(right.map(str::to_owned)));
        }
    }

    #[test]
    fn what_is_absent_stays() {
        let mut cluster = examples::cluster();
        cluster.hooks.on_error = Some(OnError::Stop);
        cluster.hooks.master_required = false;
        let op = ClusterModify { on_error: Some(OnErrorChange::Default), ..ClusterModify::default() };
        let plan = examples::prepared(&op, &cluster, &examples::context(), &cluster.master).plan;
        let hooks = HookPolicy { on_error: None, ..cluster.hooks };
        assert_eq!(plan.edits, [Edit::HooksSet { hooks }]);
    }
}
