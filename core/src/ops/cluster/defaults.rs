//! Changes of the cluster's parameter defaults and instance policy, at init and later.

use std::{num::NonZeroU32, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    cloud_init::SshKey,
    ipolicy::PolicyChange,
    model::{Cluster, Defaults},
    ops::Refusal,
    params::{
        BeParams, DiskParams, HvParams, Memory, NicParams, OnFailure, Overrides, ParamChange, ParamError,
        ParamValue, Params, RESET, UpkeepParams, resolve,
    },
    recovery,
    spec::GuestSpec,
    storage::Pools,
};

/// A change of [`Defaults`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DefaultsChange {
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub nic: ParamChange<NicParams>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub disk: ParamChange<DiskParams>,
    #[serde(skip_serializing_if = "PolicyChange::is_empty")]
    pub ipolicy: PolicyChange,
    /// Replaces the default SSH keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ssh_keys: Option<Vec<SshKey>>,
    /// In MiB/s; 0 removes the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_bandwidth: Option<u32>,
    #[serde(skip_serializing_if = "ParamChange::is_empty")]
    pub upkeep: ParamChange<UpkeepParams>,
}

impl DefaultsChange {
    pub fn is_empty(&self) -> bool {
        *self == DefaultsChange::default()
    }

    /// Returns the defaults after the change.
    pub(super) fn apply(&self, before: &Defaults) -> Result<Defaults, Refusal> {
        self.changed(before).map_err(|why| Refusal::invalid(why.0))
    }

    /// Returns the value of Ganeti's `--vg-name`.
    pub(super) fn volume_group(&self) -> Option<&str> {
        self.disk.get("vg").filter(|vg| !vg.is_empty() && *vg != RESET)
    }

    /// Returns the storage pools after the change.
    pub(super) fn pools(&self, before: &Arc<Pools>) -> Result<Arc<Pools>, Refusal> {
        let mut pools = Arc::clone(before);
        if let Some(vg) = self.volume_group() {
            Arc::make_mut(&mut pools).set_volume_group(vg)?;
        }
        Ok(pools)
    }

    fn changed(&self, before: &Defaults) -> Result<Defaults, ParamError> {
        let given = |name| self.be.get(name).and_then(Memory::parse);
        if let (Some(minmem), Some(maxmem)) = (given("minmem"), given("maxmem"))
            && minmem > maxmem
        {
            let accepted = format!("at most maxmem={}", maxmem.show());
            return Err(ParamError::value(BeParams::NAME, "minmem", &minmem.show(), &accepted));
        }
        let nic = self.nic.apply(&Overrides::default(), &before.nic)?;
        resolve(&[&nic]).check()?;
        if let Some(groups) = nic.get("security_groups").filter(|it| !it.is_empty()) {
            let accepted =
                "no default: attach groups to a network, with gnt-network modify --security-groups";
            return Err(ParamError::value(NicParams::NAME, "security_groups", groups, accepted));
        }
        Ok(Defaults {
            hv: before.hv.changed(&self.hv)?,
            be: before.be.changed(&self.be)?,
            nic,
            disk: before.disk.changed(&self.disk)?.without(|name| name == "vg"),
            os: before.os.clone(),
            ipolicy: before.ipolicy.changed(&self.ipolicy)?,
            ssh_keys: SshKey::unique(self.ssh_keys.as_ref().unwrap_or(&before.ssh_keys)),
            copy_bandwidth: self.copy_bandwidth.map_or(before.copy_bandwidth, NonZeroU32::new),
            upkeep: before.upkeep.changed(&self.upkeep)?,
        })
    }

    /// Returns warnings about parameters without effect, and about instances that no longer fit their policy.
    pub(super) fn warnings(&self, before: &Cluster, after: &Cluster) -> Vec<String> {
        let mut warnings =
            [self.hv.warnings(), self.be.warnings(), self.nic.warnings(), self.disk.warnings()].concat();
        if !self.ipolicy.is_empty() || !self.be.is_empty() {
            warnings.extend(after.new_policy_violations(before));
        }
        let has_seeds = || before.instances.values().any(|instance| instance.cloud_init.is_some());
        if before.defaults.ssh_keys != after.defaults.ssh_keys && has_seeds() {
            let warning = "running guests accept their previous SSH keys until their next start";
            warnings.push(warning.to_owned());
        }
        let upkeep = after.defaults.upkeep();
        let deletes = upkeep.delete_jobs_after.0.is_some() || upkeep.delete_jobs_above.0.is_some();
        if !self.upkeep.is_empty() && deletes && upkeep.archive_jobs_after.0.is_none() {
            warnings.push("only archived jobs are deleted, and archive_jobs_after is never".to_owned());
        }
        warnings
    }
}

/// Refuses defaults and allowed directories that contradict each other, or with which a guest could no longer start.
pub(in crate::ops) fn check(before: &Cluster, after: &Cluster) -> Result<(), Refusal> {
    check_recovery(before, after)?;
    let Defaults { hv, be, nic, disk, os, ipolicy: _, ssh_keys: _, copy_bandwidth: _, upkeep: _ } =
        &after.defaults;
    let (old, roots) = (&before.defaults, &after.allowed.directories);
    let is_same = (hv, be, nic, disk, os) == (&old.hv, &old.be, &old.nic, &old.disk, &old.os);
    if is_same && roots.is_superset(&before.allowed.directories) {
        return Ok(());
    }
    resolve(&[hv]).check(roots.iter()).map_err(|why| Refusal::invalid(why.0))?;
    for name in os.keys() {
        let layers: Vec<_> = std::iter::once(hv).chain(after.defaults.of_os(name).map(|os| &os.hv)).collect();
        resolve(&layers)
            .check(roots.iter())
            .map_err(|why| Refusal::invalid(format!("defaults of OS {name}: {why}")))?;
    }
    for instance in after.instances.values() {
        let check =
            |cluster: &Cluster| GuestSpec::of(cluster, instance).check(cluster.allowed.directories.iter());
        if let Err(why) = check(after)
            && check(before).is_ok()
        {
            return Err(Refusal::invalid(format!("instance {} could no longer start: {why}", instance.name)));
        }
    }
    Ok(())
}

/// Refuses a default or the removal of the fence command if an instance could then not be recovered as configured.
fn check_recovery(before: &Cluster, after: &Cluster) -> Result<(), Refusal> {
    let is_default = |cluster: &Cluster| resolve(&[&cluster.defaults.be]).on_failure == OnFailure::Recover;
    if is_default(after) && !is_default(before) {
        recovery::check_candidates(after)
            .map_err(|why| Refusal::invalid(format!("on_failure=recover is not possible: {why}")))?;
    } else if before.fence_command == after.fence_command {
        return Ok(());
    }
    for instance in after.instances.values() {
        let obstacle =
            |it: &Cluster| it.wants_recovery(instance).then(|| recovery::check_storage(it, instance))?.err();
        if let (None, Some(why)) = (obstacle(before), obstacle(after)) {
            let name = &instance.name;
            return Err(Refusal::invalid(format!(
                "{name} could not have on_failure=recover: {why}; to exempt it, run gnt-instance modify -B \
                 on_failure=restart {name}"
            )));
        }
    }
    Ok(())
}
