//! What the store has of a configuration, in tests: only what was said to have changed.

use muster_core::{edit::ConfigPart, model::Cluster};

/// Copies one record from the engine's configuration to the stored one.
pub(crate) fn store_record(stored: &mut Option<Cluster>, cluster: Option<&Cluster>, touched: &ConfigPart) {
    let Some(cluster) = cluster else {
        *stored = None;
        return;
    };
    let stored = stored.as_mut().expect("the cluster was stored before a part of it");
    macro_rules! store_entry {
        ($part:ident, $key:expr) => {
            match cluster.$part.get($key) {
                Some(value) => {
                    stored.$part.insert($key.clone(), value.clone());
                }
                None => {
                    stored.$part.remove($key);
                }
            }
        };
    }
    match touched {
        ConfigPart::All | ConfigPart::Destroyed => {}
        ConfigPart::Globals => {
            stored.serial = cluster.serial;
            stored.name = cluster.name.clone();
            stored.master = cluster.master.clone();
            stored.hooks = cluster.hooks.clone();
            stored.hypervisor = cluster.hypervisor;
            stored.defaults = cluster.defaults.clone();
            stored.ganeti_compat = cluster.ganeti_compat;
            stored.fence_command.clone_from(&cluster.fence_command);
            stored.allowed = cluster.allowed.clone();
            stored.resume_limit_ms = cluster.resume_limit_ms;
            stored.master_address.clone_from(&cluster.master_address);
        }
        ConfigPart::Node(key) => store_entry!(nodes, key),
        ConfigPart::Instance(key) => store_entry!(instances, key),
        ConfigPart::Export(key) => store_entry!(exports, key),
        ConfigPart::Image(key) => store_entry!(images, key),
        ConfigPart::SecurityGroup(key) => store_entry!(security_groups, key),
        ConfigPart::Access(key) => match cluster.access.get(key) {
            Some(record) => stored.access.put(record),
            None => stored.access.remove(key),
        },
        ConfigPart::Client(key) => store_entry!(clients, key),
        ConfigPart::Cleanup(key) => store_entry!(cleanups, key),
        ConfigPart::Trash(key) => store_entry!(trash, key),
        ConfigPart::Group(key) => store_entry!(groups, key),
        ConfigPart::Network(key) => store_entry!(networks, key),
        ConfigPart::Pools => stored.pools = cluster.pools.clone(),
        ConfigPart::BackupSchedules => stored.backup_schedules = cluster.backup_schedules.clone(),
        ConfigPart::Remotes => stored.offsite.remotes = cluster.offsite.remotes.clone(),
        ConfigPart::BackupHistory(key) => match cluster.offsite.histories.get(key) {
            Some(history) => stored.offsite.histories.insert(*key, history.clone()),
            None => drop(stored.offsite.histories.remove(key)),
        },
        ConfigPart::Unconfirmed => stored.unconfirmed = cluster.unconfirmed.clone(),
        ConfigPart::Transition => stored.transition = cluster.transition.clone(),
        ConfigPart::Roll => stored.roll = cluster.roll.clone(),
        ConfigPart::ClusterTags => stored.tags = cluster.tags.clone(),
    }
}
