//! Calls to a site's allocator program. They run one at a time, so that each sees the nodes that the last one chose.

use std::collections::BTreeMap;

use crate::{
    disk_template::DiskTemplate,
    engine::{Awaited, CallId, CallStep, Effect, Engine, Now},
    model::Instance,
    names::{AllocatorName, NodeName},
    ops::{OpenRoles, Refusal},
    placement::{
        Nodes,
        iallocator::{Question, Task},
    },
};

/// One run of an allocator program.
#[derive(Debug, Clone, PartialEq)]
pub struct AllocatorCall {
    pub id: CallId,
    pub program: AllocatorName,
    pub question: Question,
}

impl Engine {
    /// Asks the allocator for the first job in the queue, unless it is being asked. Returns whether a job ended instead.
    pub(in crate::engine) fn ask_allocator(&mut self, now: Now) -> bool {
        let Some(&id) = self.allocations.front().filter(|id| !self.awaited.contains_key(id)) else {
            return false;
        };
        let question = match self.question(id) {
            Ok(question) => question,
            Err(refusal) => {
                self.refuse(id, &refusal, now);
                return true;
            }
        };
        let program = self.program(id);
        let placement = self.job_mut(id).placement_mut();
        placement.calls += 1;
        let call = CallId { job: id, step: CallStep::Allocator, attempt: placement.calls };
        self.awaited.insert(id, Awaited::call(call, now.mono_ms));
        self.output.effects.push(Effect::RunAllocator(Box::new(AllocatorCall {
            id: call,
            program,
            question,
        })));
        false
    }

    fn program(&self, id: u64) -> AllocatorName {
        let program = self.jobs[&id].submission.op.placement().and_then(|options| options.program());
        program.expect("only a job that names a program waits for one").clone()
    }

    fn question(&mut self, id: u64) -> Result<Question, Refusal> {
        let survey = self.survey(id, &BTreeMap::new())?;
        let job = &self.jobs[&id];
        let group = job.submission.op.placement().and_then(|options| options.group.clone());
        let (roles, is_new) = (job.open_roles(), job.submission.op.properties().allocates);
        let (cluster, ledger, claims) = self.claims(id);
        let (mut cluster, hosts) = (cluster.clone(), ledger.hosts().clone());
        claims.for_each(|claim| cluster.instances.insert(claim.name.clone(), claim.clone()));
        let before = cluster.instances.get(&survey.instance.name);
        let task = match (roles, before) {
            (Some(OpenRoles::Secondary), _) => {
                before.and_then(|it| it.secondaries().pop()).map_or(Task::AllocateSecondary, Task::Relocate)
            }
            (_, Some(before)) if !is_new => Task::Relocate(before.primary.clone()),
            _ => Task::Allocate,
        };
        if task == Task::AllocateSecondary && before.is_none() {
            // The protocol can only add a secondary to an instance that exists.
            let mut single = Instance { template: DiskTemplate::File, ..survey.instance.clone() };
            single.disks.iter_mut().for_each(|disk| disk.mirrors.clear());
            cluster.instances.insert(single.name.clone(), single);
        }
        Ok(Question { cluster, hosts, candidates: survey.nodes(), instance: survey.instance, task, group })
    }

    pub(in crate::engine) fn allocator_answered(
        &mut self,
        call: &CallId,
        answer: Result<Vec<NodeName>, String>,
        now: Now,
    ) {
        if self.awaited.get(&call.job).is_none_or(|awaited| awaited.call != *call) {
            self.stale_answers += 1;
            return;
        }
        let id = call.job;
        self.awaited.remove(&id);
        self.allocations.retain(|waiting| *waiting != id);
        let program = self.program(id);
        let nodes = answer
            .and_then(|nodes| self.allocated(id, &nodes))
            .map_err(|why| Refusal::other(format!("allocator {program} {why}")));
        if let Err(refusal) = nodes.and_then(|nodes| self.take_nodes(id, &nodes, now)) {
            self.refuse(id, &refusal, now);
        }
    }

    /// Checks that an allocator has chosen a candidate for each open role.
    fn allocated(&self, id: u64, chosen: &[NodeName]) -> Result<Nodes, String> {
        let survey =
            self.survey(id, &BTreeMap::new()).map_err(|refusal| format!("answered too late: {refusal}"))?;
        let (kept, candidates) = (Nodes::of(&survey.instance), survey.nodes());
        if let Some(node) = chosen.iter().find(|node| !candidates.contains(node)) {
            let why = survey.request.excluded.get(node.as_str()).map_or("is not a candidate", String::as_str);
            return Err(format!("chose {node}, which {why}"));
        }
        match (self.jobs[&id].open_roles(), chosen) {
            (Some(OpenRoles::Primary), [primary]) => Ok(Nodes { primary: primary.to_string(), ..kept }),
            (Some(OpenRoles::Secondary), [secondary]) => {
                Ok(Nodes { secondary: Some(secondary.to_string()), ..kept })
            }
            (Some(OpenRoles::Both), [primary, secondary]) => {
                Ok(Nodes { primary: primary.to_string(), secondary: Some(secondary.to_string()) })
            }
            (roles, _) => Err(format!(
                "chose {} nodes, not {}",
                chosen.len(),
                1 + u8::from(roles == Some(OpenRoles::Both))
            )),
        }
    }
}
