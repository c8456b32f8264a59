//! `AuditGuards`: reads the request, and streams the audit's findings as its chunks end.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use muster_core::{
    hooks::{SET_BYTES_MAX, SET_ENTRIES_MAX},
    model::Cluster,
    rehearse::{Doubted, GuardDenial, GuardDoubt, GuardPlaces},
};
use muster_proto::v1::{self, guard_audit_event::Event, guard_audit_input::Input};
use prost::Message;
use tokio::{sync::Semaphore, time::timeout};
use tonic::{Status, Streaming};

use super::events::{EventSender, Events, count};
use crate::{
    leader::{
        health::guard_audit::{Audit, AuditRequest, record},
        state::LeaderState,
    },
    services::{access::ClientRequest, query::instances_named},
};

/// Audits at once. Each holds a hook set and a chunk of cases, and they take turns in the sandbox of the master's node.
const AT_ONCE_MAX: usize = 4;
static PLACES: Semaphore = Semaphore::const_new(AT_ONCE_MAX);
/// A client sends each message within this.
const INPUT_LIMIT: Duration = Duration::from_secs(30);
/// The most bytes of a set's messages: its contents, and as much again for the paths.
const SENT_BYTES_MAX: u64 = 2 * SET_BYTES_MAX;
/// The most messages of a set. A large file takes several.
const SENT_PARTS_MAX: usize = 2 * SET_ENTRIES_MAX;

/// Starts the audit that the client's messages describe.
pub(super) async fn open(
    term: Arc<LeaderState>,
    call: &ClientRequest,
    mut inputs: Streaming<v1::GuardAuditInput>,
) -> Result<Events<v1::GuardAuditEvent>, Status> {
    let place = PLACES.try_acquire().map_err(|_| {
        Status::resource_exhausted(format!("{AT_ONCE_MAX} audits are already running; try again later"))
    })?;
    let Some(Input::Begin(begin)) = next(&mut inputs).await? else {
        return Err(Status::invalid_argument("the first message must describe the audit"));
    };
    call.audit(|entry| entry.detail = begin.script.clone().unwrap_or_default());
    let set = receive_set(&mut inputs).await?;
    term.handle.confirm().await?;
    let cluster = term.handle.cluster()?;
    let is_full = begin.instances.is_empty() && begin.script.is_none() && set.is_empty();
    let instances = instances_named(&cluster, &begin.instances)?;
    let instances = Vec::from_iter(instances.into_iter().map(|instance| instance.name.clone()));
    let request = AuditRequest { user: call.user(), instances, script: begin.script, set };
    let (events, stream) = EventSender::new(term.handle.stop.clone());
    let task = AuditTask { term, cluster, is_full, events };
    tokio::spawn(async move {
        let ended = tokio::select! {
            ended = task.run(request) => ended,
            why = task.events.interrupted() => Err(why),
        };
        drop(place);
        task.events.end(ended.map(|done| event(Event::Done(done)))).await;
    });
    Ok(stream)
}

async fn next(inputs: &mut Streaming<v1::GuardAuditInput>) -> Result<Option<Input>, Status> {
    let message = timeout(INPUT_LIMIT, inputs.message()).await;
    let message =
        message.map_err(|_| Status::deadline_exceeded("timed out waiting for the next message"))??;
    let Some(message) = message else { return Ok(None) };
    message.input.map(Some).ok_or_else(|| Status::invalid_argument("a message is empty"))
}

async fn receive_set(inputs: &mut Streaming<v1::GuardAuditInput>) -> Result<Vec<v1::SentFile>, Status> {
    let (mut set, mut bytes) = (Vec::new(), 0);
    while let Some(input) = next(inputs).await? {
        let Input::File(file) = input else {
            return Err(Status::invalid_argument("only the first message may describe the audit"));
        };
        if !file.path.starts_with("set/") {
            return Err(Status::invalid_argument("the path of each file must start with set/"));
        }
        bytes += count(file.encoded_len());
        if bytes > SENT_BYTES_MAX || set.len() >= SENT_PARTS_MAX {
            return Err(Status::invalid_argument("the files exceed the limits of a hook set"));
        }
        set.push(file);
    }
    Ok(set)
}

struct AuditTask {
    term: Arc<LeaderState>,
    cluster: Arc<Cluster>,
    /// Whether it shows all instances to all installed scripts, as the scheduled audit does.
    is_full: bool,
    events: EventSender<v1::GuardAuditEvent>,
}

impl AuditTask {
    async fn run(&self, request: AuditRequest) -> Result<v1::GuardAuditDone, Status> {
        let script = request.script.clone();
        let mut audit = Audit::begin(self.term.handle.clone(), Arc::clone(&self.cluster), request).await;
        let instances = count(audit.instance_count());
        while !audit.is_finished() {
            let progress = v1::GuardAuditProgress { done: count(audit.done), instances };
            self.events.send(event(Event::Progress(progress))).await?;
            for (denial, places) in audit.next_chunk().await? {
                self.events.send(event(Event::Denial(self.denial_to_wire(denial, places)))).await?;
            }
        }
        // A misspelled name must not pass for a clean audit.
        if let Some(script) = script
            && audit.tally.answers == 0
            && audit.tally.doubts.is_empty()
        {
            return Err(Status::invalid_argument(format!(
                "no script {script} would run for the creation of these instances; gnt-hooks list shows the installed scripts"
            )));
        }
        for (doubted, doubt) in &audit.tally.doubts {
            self.events.send(event(Event::Doubt(doubt_to_wire(doubted, doubt)))).await?;
        }
        let mut notes = Vec::from_iter(audit.notes.iter().cloned());
        if self.is_full
            && let Err(status) = record(&self.term, &audit.tally).await
        {
            notes.push(format!("could not update the problems of the scheduled audit: {}", status.message()));
        }
        Ok(v1::GuardAuditDone { instances, answers: audit.tally.answers, notes })
    }

    fn denial_to_wire(&self, denial: GuardDenial, places: GuardPlaces) -> v1::GuardDenial {
        let mut modes = BTreeSet::new();
        for directory in &places.directories {
            modes.insert(self.cluster.hooks.mode_of(directory, &denial.script).to_string());
        }
        v1::GuardDenial {
            instance: denial.instance.into(),
            script: denial.script,
            directories: places.directories.into_iter().collect(),
            nodes: places.nodes.into_iter().map(String::from).collect(),
            modes: modes.into_iter().collect(),
            text: denial.text,
        }
    }
}

fn doubt_to_wire(doubted: &Doubted, doubt: &GuardDoubt) -> v1::GuardDoubt {
    v1::GuardDoubt {
        script: match doubted {
            Doubted::Node(_) => None,
            Doubted::Script(name) => Some(name.clone()),
        },
        directories: doubt.places.directories.iter().cloned().collect(),
        nodes: doubt.places.nodes.iter().map(ToString::to_string).collect(),
        instances: count(doubt.instances.len()),
        reason: doubt.reason.clone(),
        text: doubt.text(doubted),
    }
}

fn event(event: Event) -> v1::GuardAuditEvent {
    v1::GuardAuditEvent { event: Some(event) }
}
