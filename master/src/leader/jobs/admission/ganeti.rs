//! Reads Ganeti's configuration and runtime files through the nodes, so that a job can lock and check what they describe.

use muster_core::{
    ganeti::{SourceCluster, SourceInstance},
    model::Cluster,
    names::{InstanceName, NodeName},
};
use muster_proto::v1::read_ganeti_request::Part;
use serde::de::DeserializeOwned;

use crate::leader::cluster_handle::ClusterHandle;

pub(super) struct Reader<'a> {
    pub(super) handle: &'a ClusterHandle,
    pub(super) cluster: &'a Cluster,
}

impl Reader<'_> {
    pub(super) async fn configuration(
        &self,
        asked: Option<&NodeName>,
    ) -> Result<Option<Box<SourceCluster>>, String> {
        self.ask(&self.master(asked).await?, Some(Part::Cluster(true))).await
    }

    async fn ask<T: DeserializeOwned>(&self, node: &NodeName, part: Option<Part>) -> Result<T, String> {
        let json = async { self.handle.nodes.node(node)?.read_ganeti(part).await }
            .await
            .map_err(|why| format!("{node}: {why}"))?;
        serde_json::from_str(&json).map_err(|why| format!("the answer of {node} is not valid: {why}"))
    }

    /// Returns Muster's name for a node of Ganeti.
    fn node(&self, name: &NodeName) -> Result<NodeName, String> {
        let own = self
            .cluster
            .ganeti_node(name)
            .ok_or_else(|| format!("Ganeti's node {name} has not joined this cluster"))?;
        let node = &self.cluster.nodes[own];
        if node.offline || node.hooks_only {
            Err(format!("node {own} is marked offline, or runs hooks only"))
        } else {
            Ok(own.clone())
        }
    }

    /// Finds Ganeti's present master node.
    pub(super) async fn master(&self, asked: Option<&NodeName>) -> Result<NodeName, String> {
        let last = || self.node(&self.cluster.transition.as_ref()?.master).ok();
        let asked = asked
            .map(|name| self.node(name))
            .transpose()?
            .or_else(last)
            .unwrap_or_else(|| self.cluster.master.clone());
        self.node(&self.ask(&asked, None).await?)
    }

    pub(super) async fn instance(&self, name: &InstanceName) -> Result<Box<SourceInstance>, String> {
        let master = self.master(None).await?;
        let mut source: Box<SourceInstance> =
            self.ask(&master, Some(Part::Instance(name.to_string()))).await?;
        (source.master, source.primary) = (master, self.node(&source.primary)?);
        for drbd in source.disks.iter_mut().filter_map(|disk| disk.drbd.as_mut()) {
            drbd.secondary = self.node(&drbd.secondary)?;
        }
        source.set_guest(self.ask(&source.primary, Some(Part::Guest(source.record.name.to_string()))).await?);
        Ok(source)
    }
}
