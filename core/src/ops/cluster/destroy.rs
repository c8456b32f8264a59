//! OP_CLUSTER_DESTROY: destroys an empty single-node cluster.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    locks::Locks,
    model::Cluster,
    names::{ClusterName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        backup::remove,
        common::{hooks, trash},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterDestroy {
    /// Its name, so that none is destroyed by mistake.
    pub name: ClusterName,
}

impl Operation for ClusterDestroy {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_DESTROY",
        title: "destruction of cluster",
        action: "destroy cluster",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster destroy",
        hooks1: None,
        hooks2: Some(HookRow::post_only("cluster-destroy", "OP_CLUSTER_DESTROY", hooks::MASTER)),
    };
    type Checked = ();

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::cluster()
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        if given.cluster.roll.is_some() {
            return Err(Refusal::wrong_state(
                "a roll is unfinished: run gnt-cluster roll --abort first".to_owned(),
            ));
        }
        let cluster = given.cluster;
        if self.name != cluster.name {
            return Err(Refusal::invalid(format!(
                "this cluster is named {}, not {}",
                cluster.name, self.name
            )));
        }
        let instances: Vec<&str> = cluster.instances.keys().map(crate::names::InstanceName::as_str).collect();
        if !instances.is_empty() {
            return Err(Refusal::in_use(format!(
                "the cluster still has instances: {}",
                instances.join(", ")
            )));
        }
        let others = cluster.nodes.keys().filter(|name| **name != cluster.master);
        let others: Vec<&str> = others.map(NodeName::as_str).collect();
        if !others.is_empty() {
            return Err(Refusal::in_use(format!(
                "the cluster still has nodes other than the master: {}",
                others.join(", ")
            )));
        }
        trash::refuse_pinned(&trash::on_node(cluster, &cluster.master))?;
        remove::refuse_exports(cluster, &cluster.master)
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &()) -> Hooks {
        Hooks::cluster(given)
    }

    fn plan(&self, given: CheckInput<'_>, _checked: &()) -> Plan {
        // Without cluster there is no record of a cleanup: what is to be destroyed is destroyed by steps, and what
        // follows the final one may fail no more.
        let take = |address| Call::Master(MasterCall::TakeAddress { address });
        let plan = match &given.cluster.master_address {
            Some(address) => Plan::new().step(take(None), take(Some(address.clone()))),
            None => Plan::new(),
        };
        trash::plan_discard(plan, given.cluster, &trash::on_node(given.cluster, &given.cluster.master))
            .last(Call::Master(MasterCall::LocalNodeLeave))
            .optional(Call::Master(MasterCall::CaRemove), Vec::new())
            .edit(Edit::ClusterDestroy)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let cluster = examples::new_cluster();
        let with_address =
            Cluster { master_address: Some(examples::master_address()), ..examples::new_cluster() };
        [cluster, with_address]
            .map(|cluster| {
                let name = cluster.name.clone();
                (cluster, examples::context(), ClusterDestroy { name })
            })
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = ClusterDestroy { name: ClusterName::parse(name).unwrap() };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let mut cluster = examples::cluster();
        check(&cluster, "prod", "this cluster is named dev, not prod");
        check(&cluster, "dev", "the cluster still has instances: db1, mail1, null1, web1");
        cluster.instances = Default::default();
        check(&cluster, "dev", "the cluster still has nodes other than the master: node2, node3");
        let mut cluster = examples::new_cluster();
        let export = examples::export("web1", "node1");
        cluster.exports.insert(export.uuid, export);
        check(
            &cluster,
            "dev",
            "node node1 stores exports of web1; to remove them: gnt-backup remove -n node1 web1",
        );
    }
}
