//! Reads Ganeti's configuration and runtime files through the nodes, so that a job can lock and check what they describe.

use muster_core::{
    ganeti::SourceInstance,
    model::Cluster,
    names::{InstanceName, NodeName},
    ops::{GanetiFinish, Op},
    text::visible_line,
};
use muster_proto::v1::read_ganeti_request::Part;
use serde::de::DeserializeOwned;
use tonic::Status;

use crate::leader::cluster_handle::ClusterHandle;

struct Reader<'a> {
    handle: &'a ClusterHandle,
    cluster: &'a Cluster,
}

pub(super) async fn read(handle: &ClusterHandle, cluster: &Cluster, op: &mut Op) -> Result<(), Status> {
    let read = Reader { handle, cluster }.complete(op).await;
    read.map_err(|why| {
        Status::failed_precondition(format!(
            "cannot {}: {}",
            op.row().action_on(&op.target()),
            visible_line(&why)
        ))
    })
}

impl Reader<'_> {
    async fn complete(&self, op: &mut Op) -> Result<(), String> {
        if let Op::GanetiClusterImport(op) = op {
            let master = self
                .master(op.node.as_ref())
                .await
                .map_err(|why| format!("{why}; --node names another node of the Ganeti cluster"))?;
            op.found = self.ask(&master, Some(Part::Cluster(true))).await?;
        } else if self.cluster.transition.is_none() {
            // The job says so.
        } else if let Op::GanetiInstanceImport(op) = op {
            let source = self.instance(&op.instance).await?;
            (op.instance, op.found) = (source.record.name.clone(), Some(source));
        } else if let Op::GanetiGiveBack(op) = op {
            op.master = Some(self.master(None).await?);
        } else if let Op::GanetiFinish(GanetiFinish { abandon: false, found, .. }) = op {
            let read = async { self.ask(&self.master(None).await?, Some(Part::Cluster(true))).await };
            *found = read.await.map_err(|why| format!("{why}; if Ganeti is gone, use --abandon"))?;
        }
        Ok(())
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
    async fn master(&self, asked: Option<&NodeName>) -> Result<NodeName, String> {
        let last = || self.node(&self.cluster.transition.as_ref()?.master).ok();
        let asked = asked
            .map(|name| self.node(name))
            .transpose()?
            .or_else(last)
            .unwrap_or_else(|| self.cluster.master.clone());
        self.node(&self.ask(&asked, None).await?)
    }

    async fn instance(&self, name: &InstanceName) -> Result<Box<SourceInstance>, String> {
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
