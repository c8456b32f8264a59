//! The fields, parameters and names that a confined caller may put into a request. Whatever no row allows is refused.

use serde_json::Value;

use crate::{
    access::{Denial, Project},
    change::Change,
    devices::{DeviceSettings, DiskSettings, MacRequest, NicSettings},
    model::Cluster,
    names::OsName,
    ops::{CheckInput, Op, PlacementOptions, Refusal, RequiredRole, common::volumes},
    params::{ParamChange, ParamSet},
    storage::PoolName,
};

fn forbidden(what: &str) -> Denial {
    Denial::Forbidden(format!("{what} requires the role operator on the whole cluster"))
}

impl Op {
    /// Refuses a step of a description that the caller could not have submitted itself.
    pub(crate) fn check_as_child(&self, given: CheckInput<'_>) -> Result<(), Denial> {
        if self.required_role() == RequiredRole::Admin {
            return Err(Denial::Forbidden(format!("this {} requires the role admin", self.title())));
        }
        let Some(own) = given.context.confined_to() else {
            return Ok(());
        };
        let project = given.cluster.project(own.uuid).ok_or_else(|| forbidden(&self.title()))?;
        self.check_confined_fields().and_then(|()| self.check_confined_values(given.cluster, project))
    }

    /// Returns the operations that a request contains.
    fn parts(&self) -> Vec<Op> {
        if let Op::InstanceRebuild(op) = self {
            return vec![op.reinstall.clone().into()];
        }
        let is_batch = matches!(self, Op::InstanceMultiAlloc(_));
        self.creations().iter().filter(|_| is_batch).cloned().map(Op::from).collect()
    }

    /// Checks the request as it arrived, before the master adds fields of its own.
    pub(crate) fn check_confined_fields(&self) -> Result<(), Denial> {
        let RequiredRole::Team(allowed) = self.required_role() else { return Err(forbidden(&self.title())) };
        let fields = serde_json::to_value(self).expect("a job stores its operation as JSON");
        for (field, value) in fields.as_object().expect("an operation is a struct") {
            let is_set = !matches!(value, Value::Null | Value::Bool(false));
            if is_set && field != "operation" && !allowed.contains(&field.as_str()) {
                let field = if ["primary", "secondary"].contains(&field.as_str()) { "a node" } else { field };
                return Err(forbidden(&format!("setting {field}")));
            }
        }
        self.parts().iter().try_for_each(Op::check_confined_fields)
    }

    /// Checks the values of the allowed fields.
    pub(crate) fn check_confined_values(&self, cluster: &Cluster, project: &Project) -> Result<(), Denial> {
        let team = Team { cluster, project };
        if let Op::InstanceAdd(op) = self {
            // A copy may not bring the PCI devices of its source, so a member must be able to leave them out.
            let drops_devices = |name: &str, value: &str| name == "pci_devices" && value.is_empty();
            params_except(&op.hv, drops_devices).and(params(&op.be))?;
            team.os(op.os.as_ref()).and(team.pool(op.pool.as_ref())).and(team.placement(&op.placement))?;
            op.disks.iter().try_for_each(|disk| team.disk(disk))?;
            op.nics.iter().try_for_each(|nic| team.nic(nic))?;
        } else if let Op::InstanceModify(op) = self {
            params(&op.hv).and(params(&op.be))?;
            team.os(op.os.as_ref()).and(team.pool(op.pool.as_ref()))?;
            volumes::settings_of(&op.disks).try_for_each(|disk| team.disk(disk))?;
            op.nics.iter().filter_map(|change| change.parts().2).try_for_each(|nic| team.nic(nic))?;
        } else if let Op::InstanceStart(op) = self {
            params(&op.hv)?;
        } else if let Op::InstanceReinstall(op) = self {
            team.os(op.os.as_ref().or(cluster.instances.get(&op.instance).map(|it| &it.os)))?;
        } else if let Op::BackupExport(op) = self {
            let is_allowed =
                cluster.group_of(&op.node).is_some_and(|it| project.node_groups.contains(&it.uuid));
            team.has(is_allowed, "node", op.node.as_str())?;
        }
        self.parts().iter().try_for_each(|part| part.check_confined_values(cluster, project))
    }
}

fn params<T: ParamSet>(change: &ParamChange<T>) -> Result<(), Denial> {
    params_except(change, |_, _| false)
}

fn params_except<T: ParamSet>(
    change: &ParamChange<T>,
    is_exempt: fn(&str, &str) -> bool,
) -> Result<(), Denial> {
    let is_allowed = |name, value| is_exempt(name, value) || T::def(name).is_some_and(|def| def.is_for_teams);
    match change.iter().find(|&(name, value)| !is_allowed(name, value)) {
        Some((name, _)) => Err(forbidden(&format!("setting the {} parameter {name}", T::KIND))),
        None => Ok(()),
    }
}

struct Team<'a> {
    cluster: &'a Cluster,
    project: &'a Project,
}

impl Team<'_> {
    /// Gives one answer for what does not exist and for what belongs to others.
    fn has(&self, is_allowed: bool, kind: &str, name: &str) -> Result<(), Denial> {
        let project = &self.project.name;
        let denial = || {
            let why = format!("project {project} may not use {kind} {name}: see gnt-project info {project}");
            Denial::Unlisted(Refusal::policy_violation(why).about("project", project))
        };
        is_allowed.then_some(()).ok_or_else(denial)
    }

    fn os(&self, os: Option<&OsName>) -> Result<(), Denial> {
        os.map_or(Ok(()), |os| self.has(self.project.allows_os(os), "OS", os.as_str()))
    }

    fn pool(&self, pool: Option<&PoolName>) -> Result<(), Denial> {
        pool.map_or(Ok(()), |pool| self.has(self.project.pools.contains(pool), "pool", pool.as_str()))
    }

    fn placement(&self, options: &PlacementOptions) -> Result<(), Denial> {
        let others = PlacementOptions { allocator: None, group: None, best_effort: false, ..options.clone() };
        if options.program().is_some() || !others.is_default() {
            return Err(forbidden("choosing an allocator or overriding placement"));
        }
        let Some(name) = &options.group else { return Ok(()) };
        let group = self.cluster.group_named(name);
        self.has(
            group.is_some_and(|it| self.project.node_groups.contains(&it.uuid)),
            "node group",
            name.as_str(),
        )
    }

    fn disk(&self, disk: &DiskSettings) -> Result<(), Denial> {
        // Selectors and a provider's parameters reach the host's storage tools.
        let storage = DiskSettings { volume: disk.volume.clone(), ..DiskSettings::default() }.to_pairs();
        if let Some(key) = storage.keys().find(|key| *key != "pool") {
            return Err(forbidden(&format!("setting the disk parameter {key}")));
        }
        params(&disk.params).and(self.pool(disk.volume.pool.as_ref()))
    }

    fn nic(&self, nic: &NicSettings) -> Result<(), Denial> {
        let NicSettings { mac, network, params: change, ip: _, name: _ } = nic;
        if let Some(MacRequest::Address(mac)) = mac {
            return Err(forbidden(&format!("choosing the MAC address {mac}")));
        }
        if let Some(Change::Set(name)) = network {
            let network = self.cluster.network_named(name);
            self.has(
                network.is_some_and(|it| self.project.networks.contains(&it.uuid)),
                "network",
                name.as_str(),
            )?;
        }
        params(change)
    }
}
