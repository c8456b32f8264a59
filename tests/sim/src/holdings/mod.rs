//! The model of a node's backends: its guests, exports and generations, and what calls make of them and of the
//! [`Storage`]. Every call may come twice.

mod backups;
mod calls;
mod guests;
mod mirrors;
mod volumes;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use muster_core::{
    model::{Cluster, CopyState, Export},
    names::{GenerationName, NodeName},
    spec::GuestSpec,
};
use uuid::Uuid;

pub(crate) use self::guests::{Guest, RunState};
use self::{
    backups::{Capture, Generation},
    mirrors::Mirror,
};
use crate::storage::{Content, Storage};

/// A plain export.
#[derive(Debug, Clone, Default)]
pub(crate) struct Directory {
    pub(crate) published: bool,
    images: BTreeMap<String, Content>,
}

/// The state of a node's backends. A daemon's crash takes only the captures.
#[derive(Debug)]
pub(crate) struct Holdings {
    node: NodeName,
    storage: Rc<RefCell<Storage>>,
    pub(crate) guests: BTreeMap<Uuid, Guest>,
    pub(crate) exports: BTreeMap<Uuid, Directory>,
    pub(crate) generations: BTreeMap<GenerationName, Generation>,
    /// By instance.
    pub(crate) captures: BTreeMap<Uuid, Capture>,
    /// The volumes that are attached for use on the host.
    pub(crate) active: BTreeSet<Uuid>,
    /// By replica.
    mirrors: BTreeMap<Uuid, Mirror>,
}

impl Holdings {
    /// Creates what a configuration says that a node holds, with the replicas of its instances.
    pub(crate) fn new(cluster: &Cluster, node: &NodeName, storage: &Rc<RefCell<Storage>>) -> Self {
        let mut holdings = Holdings {
            node: node.clone(),
            storage: Rc::clone(storage),
            guests: BTreeMap::new(),
            exports: BTreeMap::new(),
            generations: BTreeMap::new(),
            captures: BTreeMap::new(),
            active: BTreeSet::new(),
            mirrors: BTreeMap::new(),
        };
        let mut storage = storage.borrow_mut();
        for instance in cluster.primaries_on(node) {
            for (_, disk) in instance.snapshot_disks() {
                storage.create(node, &disk.volume, disk.size_mib).content = storage.acknowledge(disk.id);
            }
            for disk in &instance.disks {
                let content = storage.acknowledge(disk.id);
                storage.create(node, &disk.volume, disk.size_mib).content = content;
                for replica in &disk.mirrors {
                    let volume = storage.create(&replica.node, &replica.volume, disk.size_mib);
                    if replica.state == CopyState::Consistent {
                        (volume.content, volume.served) =
                            (content, Some((replica.node.clone(), node.clone())));
                        let mirror =
                            Mirror { instance: instance.uuid, source: disk.volume.name, runs: instance.up };
                        holdings.mirrors.insert(replica.volume.name, mirror);
                    }
                }
            }
            if instance.up {
                let guest = Guest::new(&GuestSpec::of(cluster, instance), RunState::Running);
                holdings.guests.insert(instance.uuid, guest);
            }
        }
        for export in cluster.exports.values().filter(|export| export.node == *node) {
            let disks = 0..export.disks.len();
            if let Some(name) = export.generation_name() {
                let layers = disks.map(|index| (index, Content::default())).collect();
                holdings.generations.insert(name, Generation { published: true, parent: None, layers });
            } else {
                let images = disks.map(|index| (Export::image(index), Content::default())).collect();
                holdings.exports.insert(export.uuid, Directory { published: true, images });
            }
        }
        holdings
    }

    /// Ends all processes and attachments, and returns the guests that were among them.
    pub(crate) fn lose_power(&mut self) -> Vec<Uuid> {
        for volume in self.storage.borrow_mut().volumes.values_mut() {
            volume.served.take_if(|(server, _)| *server == self.node);
        }
        self.active.clear();
        let guests = Vec::from_iter(self.guests.keys().copied());
        guests.iter().for_each(|guest| self.stop(*guest));
        guests
    }

    fn content(&self, volume: Uuid) -> Result<Content, String> {
        Ok(self.storage.borrow_mut().on(&self.node, volume)?.content)
    }

    fn fill(&self, volume: Uuid, content: Content) -> Result<(), String> {
        self.storage.borrow_mut().on(&self.node, volume)?.content = content;
        Ok(())
    }
}
