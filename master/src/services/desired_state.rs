//! The service that compares a description with the cluster, without a job.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    names::{InstanceName, SecurityGroupName},
    ops::{
        CheckInput, ObjectKind, Op, SubmitContext,
        desired::{InstanceDescription, NetworkDescription},
    },
};
use muster_proto::{
    convert::{fields, firewall, group::network_info, operation::desired},
    transport::refusal_status,
    v1::{self, desired_state_service_server::DesiredStateService},
};
use tonic::{Code, Request, Response, Status};
use uuid::Uuid;

use super::{
    access::{ClientRequest, denied},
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
        let (call, request, term) = (ClientRequest::of(&request)?, request.into_inner(), &self.0);
        let (mut op, cluster) = (desired::change(request.change)?, &*term.handle.cluster()?);
        let uuid = request.uuid.map(|text| fields::uuid("uuid", &text)).transpose()?;
        call.audit(|it| it.target = op.target());
        let authorize =
            |op: &mut Op| op.authorize(Some(cluster), &call.who).map_err(|why| named(op, denied(why)));
        if op.object_kind() != ObjectKind::Instance {
            // The role does not depend on whether the object exists, which a denial must not reveal.
            authorize(&mut op)?;
        }
        uuid.map_or(Ok(()), |uuid| op.locate(uuid, cluster, &call.who.rights))
            .map_err(|why| named(&op, refusal_status(Code::NotFound, why)))?;
        let project = authorize(&mut op)?.confined_to;
        let context = &SubmitContext {
            seed: Uuid::new_v4(),
            is_confined: project.is_some(),
            project,
            ..SubmitContext::default()
        };
        let (local, hosts) = (term.handle.nodes.local(), term.hosts());
        let given = CheckInput { cluster, context, local: local.name(), undone: &[], hosts: Some(&hosts) };
        let compared = op.compare(given).expect("the request has a description");
        let network = compared.object.and_then(|uuid| cluster.networks.get(&uuid));
        let instance = InstanceName::parse(&op.target()).ok().and_then(|name| cluster.instances.get(&name));
        let instance = instance.filter(|it| compared.object == Some(it.uuid));
        let group =
            SecurityGroupName::parse(&op.target()).ok().and_then(|name| cluster.security_groups.get(&name));
        let group = group.filter(|it| compared.object == Some(it.uuid));
        let mut plan = v1::ChangePlan {
            current_security_group: group.map(firewall::group_description),
            security_group: group.map(firewall::group_info),
            current_instance: instance
                .map(|it| desired::instance_description(&it.name, InstanceDescription::of(cluster, it))),
            current_network: network
                .map(|it| desired::network_description(&it.name, NetworkDescription::of(cluster, it))),
            instance: instance.and_then(|it| instance_infos(term, cluster, vec![it], &BTreeMap::new()).pop()),
            network: network.map(|it| network_info(cluster, it)),
            ..desired::plan(op.clone(), compared)
        };
        if let Some(running) =
            plan.instance.as_ref().and_then(|it| it.running.as_ref()).filter(|_| !plan.restarts)
        {
            plan.warnings.extend(op.pending_warning(running.pending.iter().map(|it| it.field.as_str())));
        }
        Ok(Response::new(plan))
    }
}
