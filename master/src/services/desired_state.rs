//! The service that compares a description with the cluster, without a job.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    model::Cluster,
    ops::{
        CheckInput, Op, Refusal, SubmitContext,
        desired::{InstanceDescription, NetworkDescription},
    },
};
use muster_proto::{
    convert::{fields, group::network_info, operation::desired},
    transport::refusal_status,
    v1::{self, desired_state_service_server::DesiredStateService},
};
use tonic::{Code, Request, Response, Status};
use uuid::Uuid;

use super::{
    access::{Call, denied},
    operation::named,
    query::instance_infos,
};
use crate::leader::state::LeaderState;

pub(crate) struct DesiredState(pub(crate) Arc<LeaderState>);

impl DesiredStateService for DesiredState {
    async fn plan_change(
        &self,
        request: Request<v1::PlanChangeRequest>,
    ) -> Result<Response<v1::ChangePlan>, Status> {
        let (call, request, term) = (Call::of(&request)?, request.into_inner(), &self.0);
        let (mut op, cluster) = (desired::change(request.change)?, &*term.handle.cluster()?);
        let uuid = request.uuid.map(|text| fields::uuid("uuid", &text)).transpose()?;
        call.audit(|it| it.target = op.target());
        let authorize =
            |op: &mut Op| op.authorize(Some(cluster), &call.who).map_err(|why| named(op, denied(why)));
        if matches!(op, Op::NetworkApply(_)) {
            // A network's role does not depend on its name, which a denial must not reveal.
            authorize(&mut op)?;
        }
        uuid.map_or(Ok(()), |uuid| locate(&mut op, uuid, cluster, &call))?;
        let project = authorize(&mut op)?.confined_to;
        let context = &SubmitContext {
            seed: Uuid::new_v4(),
            is_confined: project.is_some(),
            project,
            ..SubmitContext::default()
        };
        let (local, hosts) = (term.handle.nodes.local(), term.hosts());
        let given = CheckInput { cluster, context, local: local.name(), undone: &[], hosts: Some(&hosts) };
        let mut plan = v1::ChangePlan::default();
        if let Op::InstanceApply(apply) = &op {
            let instance = given.visible_instance(apply.present_name());
            plan = desired::plan(op.clone(), apply.compare(given));
            plan.current_instance = instance
                .map(|it| desired::instance_description(&it.name, InstanceDescription::of(cluster, it)));
            plan.instance =
                instance_infos(term, &call, cluster, Vec::from_iter(instance), &BTreeMap::new()).pop();
        } else if let Op::NetworkApply(apply) = &op {
            let network = cluster.network_named(apply.present_name());
            plan = desired::plan(op.clone(), apply.compare(given));
            plan.current_network =
                network.map(|it| desired::network_description(&it.name, NetworkDescription::of(cluster, it)));
            plan.network = network.map(|it| network_info(cluster, it));
        }
        call.conceal(
            &op.target(),
            plan.warnings.iter_mut().chain(plan.refusal.as_mut().map(|it| &mut it.message)),
        );
        Ok(Response::new(plan))
    }
}

/// Directs an operation at the object that has a UUID.
fn locate(op: &mut Op, uuid: Uuid, cluster: &Cluster, call: &Call) -> Result<(), Status> {
    let unknown = |kind: &str, name: &str| {
        let refusal = Refusal::not_found(format!("there is no {kind} with the UUID {uuid}"));
        refusal_status(Code::NotFound, refusal.about(kind, name))
    };
    if let Op::InstanceApply(op) = op {
        // It usually still has its name.
        let found = cluster
            .instances
            .get(&op.name)
            .into_iter()
            .chain(cluster.instances.values())
            .find(|it| it.uuid == uuid);
        let found = found.filter(|it| call.who.rights.role_in(it.project).is_some());
        let name = &found.ok_or_else(|| unknown("instance", op.name.as_str()))?.name;
        op.rename_from = (*name != op.name).then(|| name.clone());
    } else if let Op::NetworkApply(op) = op {
        let name = &cluster.networks.get(&uuid).ok_or_else(|| unknown("network", op.name.as_str()))?.name;
        op.rename_from = (*name != op.name).then(|| name.clone());
    }
    Ok(())
}
