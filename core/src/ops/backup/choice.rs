//! The choice of one backup of an instance, for an upload, a drill or a restore in place.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    catalogue::{Catalogue, Purpose, Request},
    locks::Locks,
    model::{Cluster, Export},
    names::{InstanceName, NodeName, RemoteName},
    ops::{ImportSource, Inquiry, Refusal, common::lookup},
};

/// A choice among an instance's backups, by default of its newest one on any node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupChoice {
    pub remote: Option<RemoteName>,
    /// The node that has the backup, or reads the remote.
    pub node: Option<NodeName>,
    pub generation: Option<u32>,
    /// Names any backup, even one of another instance.
    pub id: Option<Uuid>,
    /// The result, which the locks need. The master fills it in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Box<ImportSource>>,
}

impl BackupChoice {
    /// Finds the backup on a node. If no instance has the name, it means one that had it.
    pub(super) fn find_local<'a>(
        &self,
        cluster: &'a Cluster,
        name: &InstanceName,
        purpose: Purpose,
    ) -> Result<&'a Export, Refusal> {
        self.node.iter().try_for_each(|node| lookup::node(cluster, node).map(drop))?;
        let catalogue = Catalogue::of(cluster, &self.id.map_or_else(|| name.to_string(), String::from));
        let request =
            Request { purpose, remote: None, node: self.node.as_ref(), generation: self.generation };
        Ok(&cluster.exports[&catalogue.choose(&request)?.id])
    }

    pub(super) fn find(
        &self,
        cluster: &Cluster,
        name: &InstanceName,
        purpose: Purpose,
    ) -> Result<ImportSource, Refusal> {
        let Some(remote) = &self.remote else {
            let export = self.find_local(cluster, name, purpose)?;
            let source = ImportSource::new(export.node.clone(), export.uuid.to_string());
            return Ok(ImportSource { expected_instance: Some(export.instance.clone()), ..source });
        };
        let node = self.node.as_ref().unwrap_or(&cluster.offsite.remote(remote)?.node).clone();
        let source = ImportSource::new(node, self.id.map_or_else(|| name.to_string(), String::from));
        Ok(ImportSource { remote: Some(remote.clone()), generation: self.generation, ..source })
    }

    /// Settles the choice, unless that has been done.
    pub(in crate::ops) fn resolve(&mut self, cluster: &Cluster, name: &InstanceName, purpose: Purpose) {
        self.source = self.source.take().or_else(|| self.find(cluster, name, purpose).ok().map(Box::new));
    }

    pub(in crate::ops) fn inquiry(
        &mut self,
        cluster: &Cluster,
        name: &InstanceName,
        purpose: Purpose,
    ) -> Option<Inquiry<'_>> {
        self.resolve(cluster, name, purpose);
        self.source
            .as_deref_mut()
            .filter(|it| it.remote.is_some())
            .map(|it| Inquiry::RemoteBackup(it, purpose))
    }

    pub(in crate::ops) fn lock(&self, locks: Locks) -> Locks {
        self.source.iter().fold(locks, |locks, source| source.lock(locks, &[]))
    }

    /// Returns the source, with its backup.
    pub(in crate::ops) fn check(
        &self,
        cluster: &Cluster,
        name: &InstanceName,
        purpose: Purpose,
    ) -> Result<(ImportSource, Export), Refusal> {
        let Some(source) = self.source.as_deref() else {
            self.find(cluster, name, purpose)?;
            return Err(Refusal::conflict(
                "the backups changed after this job was submitted: submit it again".to_owned(),
            ));
        };
        Ok((source.clone(), source.check(cluster, None)?.clone()))
    }
}
