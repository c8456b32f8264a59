//! A model of the node that updates the standby instances.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    calls::BackupCall,
    model::Instance,
    ops::{self, StandbyUpdate, examples},
};
use uuid::Uuid;

use super::{Simulated, Site, instance_name};
use crate::backup_model::{Command, Content, FOLLOWER, Follower, Lab, SiteId};

/// The content of a volume that is half written. No backup that a standby instance takes is blank.
const TORN: Content = 0;

#[derive(Default)]
pub(super) struct Node {
    /// The next content of volumes.
    staged: BTreeMap<Uuid, Content>,
    /// Whether it dies while it writes to them.
    dies: bool,
    waiting: Option<StandbyUpdate>,
}

pub(super) fn digest(content: Content) -> String {
    format!("{content:064x}")
}

impl Simulated {
    pub(super) fn add_follower(&mut self) {
        let mut cluster = self.sites[0].cluster().clone();
        cluster.uuid = Uuid::from_u128(0xb);
        Arc::make_mut(&mut cluster.offsite.remotes).values_mut().for_each(|it| it.is_read_only = true);
        self.sites.push(Site::new(cluster, examples::context().now_ms));
        let follow =
            ops::StandbyFollow { remote: examples::remote_name(), settings: Default::default(), stop: false };
        self.submit(FOLLOWER, follow.into()).unwrap();
    }

    pub(super) fn standby_call(&mut self, call: &BackupCall) -> Result<(), String> {
        let (node, volumes) = (&mut self.follower, &mut self.sites[FOLLOWER].volumes);
        if let BackupCall::StageUpdate { snapshot, updates, copy, .. } = call {
            // As the real node, it first completes an interrupted update.
            let torn =
                Vec::from_iter(copy.disks.iter().map(|it| it.volume.name).filter(|it| volumes[it] == TORN));
            volumes.extend(torn.iter().filter_map(|it| node.staged.remove_entry(it)));
            let content = self.repository.snapshots.get(snapshot).ok_or("it is pruned")?.content;
            node.staged.extend(updates.iter().map(|it| (it.volume, content)));
        } else if let BackupCall::SettleStandby { copy } = call {
            for disk in &copy.disks {
                let (name, is_recorded) =
                    (disk.volume.name, |it: &Content| digest(*it) == disk.segments.sha256);
                if node.dies && node.staged.contains_key(&name) {
                    volumes.insert(name, TORN);
                    return Err("the node has died".to_owned());
                }
                volumes.extend(node.staged.remove(&name).filter(is_recorded).map(|it| (name, it)));
                if !is_recorded(&volumes[&name]) {
                    return Err("the volume holds another backup".to_owned());
                }
            }
        }
        Ok(())
    }

    fn standby(&self, source: Uuid) -> Option<Instance> {
        let mut all = self.sites[FOLLOWER].cluster().instances.values();
        all.find(|it| it.standby.as_ref().is_some_and(|held| held.source == source)).cloned()
    }
}

impl Follower for Simulated {
    fn uuid(&mut self, site: SiteId, name: &str) -> Uuid {
        self.sites[site].instance(name).uuid
    }

    fn begin_update(&mut self, source: Uuid, name: &str) {
        let cluster = self.sites[FOLLOWER].cluster();
        let name = self.standby(source).map_or_else(|| instance_name(name), |it| it.name);
        let mut update = StandbyUpdate {
            source: Some(source),
            node: Some(cluster.master.clone()),
            ..StandbyUpdate::new(name)
        };
        let selection = update.selection(cluster);
        let chosen = update.choose(cluster, &self.repository.catalog().list(&selection, 0)).ok();
        self.follower.waiting = chosen.map(|chosen| {
            let record = &self.repository.snapshots[&chosen.backup.snapshot].record;
            update.accept(cluster, chosen, record).unwrap();
            update
        });
    }

    fn end_update(&mut self, kills_node: bool) -> bool {
        self.follower.dies = kills_node;
        let update = self.follower.waiting.take();
        let has_succeeded = update.is_some_and(|it| self.run_admitted(FOLLOWER, it.into()).is_ok());
        self.follower.dies = false;
        self.restart_master(FOLLOWER);
        has_succeeded
    }

    fn held(&mut self, source: Uuid) -> Option<(Uuid, Content)> {
        let instance = self.standby(source)?;
        let (volumes, staged) = (self.sites[FOLLOWER].volumes.clone(), self.follower.staged.clone());
        self.sites[FOLLOWER].plain.clear();
        self.run(FOLLOWER, &Command::Export(instance.name.to_string(), None)).unwrap();
        // The next job must also cope with a volume that is half written.
        (self.sites[FOLLOWER].volumes, self.follower.staged) = (volumes, staged);
        Some((instance.standby?.backup, self.sites[FOLLOWER].plain.pop_first()?.1))
    }

    fn promote(&mut self, source: Uuid) -> Content {
        let instance = self.standby(source).unwrap().name;
        let name = instance.to_string();
        let promote = ops::InstancePromote {
            instance,
            source_is_stopped: true,
            planned: false,
            ignore_consistency: false,
        };
        self.submit(FOLLOWER, promote.into()).unwrap();
        let content = self.read(FOLLOWER, &name);
        self.run(FOLLOWER, &Command::Remove(name)).unwrap();
        content
    }
}
