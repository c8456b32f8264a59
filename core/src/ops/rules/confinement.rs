//! The fields, parameters and names that a confined caller may put into a request. Whatever no row allows is refused.

use serde_json::Value;

use crate::{
    access::{Ability, Denial, Project},
    change::Change,
    devices::{DeviceSettings, DiskSettings, MacRequest, NicSettings},
    model::Cluster,
    names::{OsName, RemoteName},
    ops::{CheckInput, Op, PlacementOptions, Refusal, RequiredRole, common::volumes},
    params::{HvParams, ParamChange, ParamSet, RESET},
    storage::PoolName,
};

fn forbidden(what: &str) -> Denial {
    Denial::Forbidden(format!("{what} requires the role operator on the whole cluster"))
}

/// Names the use of a field in a refusal.
fn field_words(field: &str) -> String {
    match field {
        "primary" | "secondary" | "node" | "nodes" => "choosing a node",
        "be" => "changing backend parameters for one start",
        "force" => "forcing a start",
        "fenced" => "declaring a node fenced",
        "offline" => "marking an instance offline or online",
        "os_params" | "os_params_private" | "os_params_secret" => "setting OS parameters",
        "force_variant" => "forcing an OS variant",
        "ignore_ipolicy" => "ignoring the instance policy",
        "placement" => "overriding placement",
        "schedule" => "making a schedule's backup",
        "disk" | "disks" => "choosing disks",
        other => return format!("the option {}", other.replace('_', "-")),
    }
    .to_owned()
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
                return Err(forbidden(&field_words(field)));
            }
        }
        self.parts().iter().try_for_each(Op::check_confined_fields)
    }

    /// Keeps a request within its project's backups on a remote, and a drill on the node and pool of its instance.
    pub(crate) fn confine_backups(&mut self, cluster: &Cluster, project: &Project) {
        let sources = if let Op::InstanceAdd(op) = self {
            Vec::from_iter(op.source.as_mut())
        } else if let Op::InstanceMultiAlloc(batch) = self {
            batch.instances.iter_mut().filter_map(|op| op.source.as_mut()).collect()
        } else if let Op::InstanceRestore(op) = self {
            Vec::from_iter(op.backup.source.as_deref_mut())
        } else if let Op::BackupDrill(op) = self {
            let instance = &cluster.instances[&op.instance];
            op.node = Some(instance.primary.clone());
            op.pool = op.pool.take().or_else(|| instance.disks.first().map(|disk| disk.volume.pool.clone()));
            Vec::from_iter(op.backup.source.as_deref_mut())
        } else {
            Vec::new()
        };
        for source in sources {
            source.only_project = Some(project.uuid);
        }
    }

    /// Checks the values of the allowed fields.
    pub(crate) fn check_confined_values(&self, cluster: &Cluster, project: &Project) -> Result<(), Denial> {
        let team = Team { cluster, project };
        if let Op::InstanceAdd(op) = self {
            // A copy may not bring the PCI devices of its source, so a member must be able to leave them out.
            let drops_devices = |name: &str, value: &str| name == "pci_devices" && value.is_empty();
            params_except(&op.hv, drops_devices).and(params(&op.be))?;
            team.os(op.os.as_ref()).and(team.pool(op.pool.as_ref())).and(team.placement(&op.placement))?;
            team.cdroms(&op.hv).and(team.remote(op.source.as_ref().and_then(|it| it.remote.as_ref())))?;
            op.disks.iter().try_for_each(|disk| team.disk(disk))?;
            op.nics.iter().try_for_each(|nic| team.nic(nic))?;
        } else if let Op::InstanceModify(op) = self {
            params(&op.hv).and(params(&op.be)).and(team.cdroms(&op.hv))?;
            team.os(op.os.as_ref()).and(team.pool(op.pool.as_ref()))?;
            volumes::settings_of(&op.disks).try_for_each(|disk| team.disk(disk))?;
            op.nics.iter().filter_map(|change| change.parts().2).try_for_each(|nic| team.nic(nic))?;
        } else if let Op::InstanceStart(op) = self {
            params(&op.hv).and(team.cdroms(&op.hv))?;
        } else if let Op::InstanceReinstall(op) = self {
            team.os(op.os.as_ref().or(cluster.instances.get(&op.instance).map(|it| &it.os)))?;
        } else if let Op::BackupExport(op) = self {
            let is_allowed =
                cluster.group_of(&op.node).is_some_and(|it| project.node_groups.contains(&it.uuid));
            team.has(is_allowed, "node", op.node.as_str()).and(team.remote(op.remote.as_ref()))?;
        } else if let Op::BackupUpload(op) = self {
            team.remote(Some(&op.remote))?;
        } else if let Op::BackupDrill(op) = self {
            project.require(Ability::Drills).map_err(Denial::Unlisted)?;
            team.pool(op.pool.as_ref())?;
        }
        team.remote(self.backup_choice().and_then(|it| it.remote.as_ref()))?;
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
        os.map_or(Ok(()), |os| self.has(self.cluster.may_use_os(self.project, os), "OS", os.as_str()))
    }

    fn cdroms(&self, change: &ParamChange<HvParams>) -> Result<(), Denial> {
        for image in HvParams::CDROMS
            .iter()
            .filter_map(|drive| change.get(drive))
            .filter(|it| !it.is_empty() && *it != RESET)
        {
            let name =
                OsName::parse(image).map_err(|_| forbidden("a CD-ROM image that is a file on the node"))?;
            self.has(self.cluster.may_use_os(self.project, &name), "image", image)?;
        }
        Ok(())
    }

    fn remote(&self, name: Option<&RemoteName>) -> Result<(), Denial> {
        let Some(name) = name else { return Ok(()) };
        let remote = self.cluster.offsite.remotes.get(name);
        self.has(remote.is_some_and(|it| self.project.remotes.contains(&it.uuid)), "remote", name.as_str())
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
