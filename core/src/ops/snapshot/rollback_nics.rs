//! Restores the NICs of a snapshot or of an entry of the trash, whose addresses other instances may have taken since.

use super::{common, rollback::SnapshotRollback};
use crate::{
    firewall::GroupNames,
    locks::{LockName, Locks},
    model::{Cluster, ExportedNic, Instance, Nic},
    ops::{
        CheckInput, IpChange, Refusal, backup::export::exported_nics, common::allocation,
        instance::add::import::current, network::spoof_filter,
    },
};

/// Whether the instance still has a NIC's addresses, so that they need neither locks nor checks.
fn is_held(held: &[ExportedNic], saved: &ExportedNic) -> bool {
    held.iter().any(|nic| (nic.mac, nic.ip, &nic.network) == (saved.mac, saved.ip, &saved.network))
}

impl SnapshotRollback {
    /// Records, at submission, the NICs whose addresses the rollback must claim.
    pub(crate) fn expect_nics(&mut self, cluster: &Cluster) {
        let Some(instance) = cluster.instances.get(&self.instance) else { return };
        let (held, snapshot) = (exported_nics(cluster, instance), common::find(instance, self.name.as_ref()));
        let saved = snapshot.iter().flat_map(|it| &it.nics).map(|(_, nic)| current(cluster, nic));
        self.expected_nics = saved.filter(|nic| !is_held(&held, nic)).collect();
    }
}

pub(crate) fn lock(locks: Locks, nics: &[ExportedNic]) -> Locks {
    nics.iter().fold(locks, |locks, nic| {
        allocation::lock(locks, nic.network.as_ref().map(|(_, name)| name), nic.ip.map(IpChange::Set))
            .exclusive(LockName::Mac(nic.mac))
    })
}

/// Replaces the instance's NICs, and returns warnings about the addresses that it cannot have back.
pub(crate) fn restore(
    given: CheckInput<'_>,
    saved_nics: &[(uuid::Uuid, ExportedNic)],
    locked: &[ExportedNic],
    instance: &mut Instance,
) -> Result<Vec<String>, Refusal> {
    let (cluster, held) = (given.cluster, exported_nics(given.cluster, instance));
    let (mut nics, mut warnings) = (Vec::new(), Vec::new());
    for (index, (id, saved)) in saved_nics.iter().enumerate() {
        let mut nic = current(cluster, saved);
        let refuse =
            |why: Refusal| why.reworded(format!("NIC {index} of the snapshot cannot be restored: {why}"));
        let network = nic
            .network
            .as_ref()
            .map(|(_, name)| allocation::network(cluster, name))
            .transpose()
            .map_err(refuse)?;
        if !is_held(&held, &nic) {
            if !locked.contains(&nic) {
                return Err(Refusal::conflict(
                    "a NIC changed after this job was submitted: submit it again".to_owned(),
                ));
            }
            for node in instance.secondaries().iter().chain([&instance.primary]) {
                network
                    .map_or(Ok(()), |network| allocation::reaches(cluster, network, node))
                    .map_err(refuse)?;
            }
            if let Some(other) =
                cluster.instances.with_mac(nic.mac).filter(|other| other.uuid != instance.uuid)
            {
                warnings.push(format!(
                    "NIC {index} gets a new MAC address: {} has {}",
                    other.named_for(instance.project),
                    nic.mac
                ));
                nic.mac = allocation::free_mac(network, given.context.mac(index), |mac| {
                    cluster.instances.with_mac(mac).is_some()
                })?;
            }
            if let Some(Err(why)) = nic.ip.map(|ip| {
                allocation::check_address(cluster, network, ip, instance)
                    .and(given.context.pending_addresses.check_ip(ip))
            }) {
                warnings.push(format!("NIC {index} gets no IP address: {why}"));
                nic.ip = None;
            }
        }
        let ExportedNic { name, slot, mac, ip, params, network: _, inherited_groups: _ } = nic;
        nics.push(Nic { id: *id, name, slot, mac, ip, network: network.map(|it| it.uuid), params });
    }
    if given.context.is_confined {
        nics.iter_mut().for_each(|nic| spoof_filter::confine(cluster, instance, nic));
    }
    warnings.extend(keep_groups(cluster, instance, &mut nics));
    instance.nics = nics;
    Ok(warnings)
}

/// Leaves each NIC that stays its present security groups, so that no rollback reopens a port. Returns warnings.
fn keep_groups(cluster: &Cluster, instance: &Instance, nics: &mut [Nic]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, nic) in nics.iter_mut().enumerate() {
        let Some(present) = instance.nics.iter().find(|it| it.id == nic.id) else { continue };
        let (groups, saved) = (present.own_groups(), nic.own_groups());
        if groups != saved {
            warnings.push(format!(
                "NIC {index} keeps security_groups={groups}, and the snapshot has security_groups={saved}"
            ));
            nic.params = nic.params.with_groups(&groups);
        }
    }
    let all =
        |nics: &[Nic]| GroupNames::from_iter(nics.iter().flat_map(|nic| cluster.groups_of(instance, nic).0));
    let lost = all(&instance.nics).without(&all(nics));
    if !lost.is_empty() {
        warnings.push(format!("the NICs of the snapshot do not have the security groups {lost}"));
    }
    warnings
}
