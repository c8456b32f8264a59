//! `ReplayPresentState`: runs one post script of an effect for real, once for each existing instance.
//!
//! The replay takes turns with the post runs of jobs. It reads each instance during its turn, so no run carries a state that
//! is older than one which the script has seen.

use muster_core::{
    engine::{HookRerun, PresentState},
    hooks::{HookPhase, ScriptResult},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::EffectKind,
};
use muster_host::wall_clock_ms;
use muster_proto::v1::{self, replay_event::Event};
use tonic::Status;
use uuid::Uuid;

use super::events::{EventSender, Events, count};
use crate::{
    leader::cluster_handle::ClusterHandle,
    services::{
        access::ClientRequest,
        command::PLACES,
        hook_runs::{call as hooks_call, told},
        query::{instances_named, nodes_named},
    },
};

/// An instance as it was known at the start.
struct Listed {
    name: InstanceName,
    uuid: Uuid,
}

impl Listed {
    /// Finds the instance, also after a rename.
    fn find<'a>(&self, cluster: &'a Cluster) -> Option<&'a Instance> {
        let named = cluster.instances.get(&self.name).filter(|instance| instance.uuid == self.uuid);
        named.or_else(|| cluster.instances.values().find(|instance| instance.uuid == self.uuid))
    }
}

struct Replay {
    handle: ClusterHandle,
    kind: EffectKind,
    script: String,
    events: EventSender<v1::ReplayEvent>,
}

/// Checks the request, and starts the replay.
pub(super) fn open(
    handle: ClusterHandle,
    call: &ClientRequest,
    request: v1::ReplayRequest,
) -> Result<Events<v1::ReplayEvent>, Status> {
    let v1::ReplayRequest { node, directory, script, instances } = request;
    call.audit(|entry| {
        entry.target.clone_from(&node);
        entry.detail = format!("{directory}/{script}");
    });
    let cluster = handle.cluster()?;
    if script.is_empty() || script.contains('/') {
        return Err(Status::invalid_argument("specify the script by its file name within its directory"));
    }
    let kind = kind_of(&directory)?;
    let master = &cluster.master;
    if nodes_named(&cluster, std::slice::from_ref(&node))?.remove(0).name != *master {
        return Err(Status::failed_precondition(format!(
            "cannot run {directory} on {node}: it runs only on the master's node, which is {master}"
        )));
    }
    let mut listed = Vec::new();
    for instance in instances_named(&cluster, &instances)? {
        listed.push(Listed { name: instance.name.clone(), uuid: instance.uuid });
    }
    let place = PLACES.try_acquire().map_err(|_| {
        Status::resource_exhausted("too many commands are in progress on nodes; try again later")
    })?;
    tracing::info!(user = call.user(), directory, script, "replaying the present state to a hook script");
    let (events, stream) = EventSender::new(handle.stop.clone());
    let replay = Replay { handle, kind, script, events };
    tokio::spawn(async move {
        let ended = replay.run_all(listed).await;
        drop(place);
        replay.events.end(ended.map(|()| event(Event::Done(v1::ReplayDone {})))).await;
    });
    Ok(stream)
}

fn kind_of(directory: &str) -> Result<EffectKind, Status> {
    let directory_of = |kind: EffectKind| HookPhase::Post.directory(kind.prefix());
    PresentState::KINDS.into_iter().find(|kind| directory_of(*kind) == directory).ok_or_else(|| {
        let known = PresentState::KINDS.map(directory_of).join(", ");
        Status::invalid_argument(format!(
            "cannot replay the present state to {directory}: an instance is shown as a creation, so use one of {known}"
        ))
    })
}

impl Replay {
    async fn run_all(&self, instances: Vec<Listed>) -> Result<(), Status> {
        self.events.send(event(Event::Begun(v1::ReplayBegun { instances: count(instances.len()) }))).await?;
        for listed in instances {
            let replayed = self.run_in_turn(&listed).await?;
            // Not during the turn, or a caller that does not read would hold up the post runs of jobs.
            self.events.send(event(Event::Instance(replayed))).await?;
        }
        Ok(())
    }

    async fn run_in_turn(&self, listed: &Listed) -> Result<v1::ReplayedInstance, Status> {
        let _turn = tokio::select! {
            // A caller that has left gets no further run.
            biased;
            why = self.events.interrupted() => return Err(why),
            turn = self.handle.nodes.post_turn().lock() => turn,
        };
        // Scripts order changes by JOB_ENDED. After this commit, the view has every job that ended before that time.
        let now_ms = wall_clock_ms();
        self.handle.confirm().await?;
        let cluster = self.handle.cluster()?;
        let skipped = v1::ReplayedInstance { instance: listed.name.to_string(), ..Default::default() };
        let Some(instance) = listed.find(&cluster) else { return Ok(skipped) };
        let state = PresentState { cluster: &cluster, instance };
        let Some(run) = state.post_run(self.kind, now_ms) else { return Ok(skipped) };
        let script = self.run_script(&run).await?;
        Ok(v1::ReplayedInstance {
            instance: instance.name.to_string(),
            class: v1::ScriptClass::from(run.policy.class(&script.outcome)).into(),
            script: Some(script.into()),
        })
    }

    /// Runs the script to its end, or kills it if the replay is interrupted.
    async fn run_script(&self, run: &HookRerun) -> Result<ScriptResult, Status> {
        let client = self.handle.nodes.local();
        let (node, call) = (client.name(), hooks_call(Uuid::new_v4(), run));
        let why = tokio::select! {
            ended = client.run_script(&call, &self.script) => {
                return ended.map_err(|error| told(node.as_str(), error));
            }
            why = self.events.interrupted() => why,
        };
        if let Err(error) =
            self.handle.nodes.end_job(node, call.job, std::slice::from_ref(&call.call_id)).await
        {
            tracing::warn!(%node, script = self.script, %error, "could not terminate a replayed script");
        }
        Err(why)
    }
}

fn event(event: Event) -> v1::ReplayEvent {
    v1::ReplayEvent { event: Some(event) }
}
