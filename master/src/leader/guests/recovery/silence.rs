//! Decides when a silent node may be declared lost. Pure: the time is an input.
//!
//! *Witnesses* are other nodes that look for a sign of life of a suspect. The *brakes* delay a recovery while the silence
//! may have another cause than a dead host, such as a failure of the network or a reboot.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use muster_core::{
    model::{Cluster, Node, NodeMode},
    names::NodeName,
    text::duration,
};
use serde::{Deserialize, Serialize};

use crate::leader::reconcile::millis;

/// A node that has missed heartbeats for this long is a suspect.
const SUSPECT_AFTER: Duration = Duration::from_secs(5);
/// From this much silence of a watched node on, all other nodes get heartbeats too, because the brakes count them.
const ALARM_AFTER: Duration = Duration::from_secs(2);
/// The silence from which on the brakes count a node. It is reached before the first suspect's witnesses have answered.
const COUNTED_AFTER: Duration = Duration::from_secs(3);
/// The age at which witnesses are asked again, and up to which their answer is acted on.
const TESTIMONY_AGE_MAX: Duration = Duration::from_secs(6);
const WITNESSES_MAX: usize = 3;
/// Several silent nodes point to the network.
const SEVERAL_WAIT: Duration = Duration::from_secs(60);
/// A longer time without a master points to a failure of the whole site.
pub const OUTAGE_LIMIT: Duration = Duration::from_secs(10);
/// Hosts boot unevenly after a power cut.
const OUTAGE_WAIT: Duration = Duration::from_secs(300);
/// The time for a reboot. It is also how long a lost node counts for the brakes and keeps its replicas, and how long one
/// that has returned stays drained.
pub(super) const REBOOT_WAIT: Duration = Duration::from_secs(600);

/// A known reason for which a node may be silent for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Excuse {
    /// It has announced an orderly shutdown.
    Shutdown,
    /// It has not answered since the cluster was without a master.
    Outage,
}

/// The combined answer of the witnesses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Testimony {
    /// At least one has answered, and none has found a sign of life.
    Silent,
    /// The sign of life that one has found.
    Alive(String),
    NoWitness,
}

#[derive(Debug)]
struct Track {
    /// Its last answer, or the start of the observation.
    heard: Instant,
    answers_since: Option<Instant>,
    /// The last question to witnesses during this silence.
    asked: Option<Instant>,
    testimony: Option<(Instant, Testimony)>,
}

/// The heartbeats of the nodes, as one master has observed them.
#[derive(Debug, Default)]
pub struct Silences {
    tracks: BTreeMap<NodeName, Track>,
    last_return: Option<Instant>,
    /// The part that the next master needs.
    pub excuses: BTreeMap<NodeName, Excuse>,
}

/// Whether a node should answer, or is awaited back.
fn is_observed(node: &Node) -> bool {
    (!node.offline || node.lost_since_ms().is_some()) && node.mode() != Some(NodeMode::Maintenance)
}

impl Silences {
    /// Returns the nodes that get heartbeats now.
    pub fn tracked(&self) -> impl Iterator<Item = &NodeName> {
        self.tracks.keys()
    }

    /// Chooses those nodes. `watched` are the primaries of instances that want recovery.
    pub(super) fn track(&mut self, cluster: &Cluster, watched: &BTreeSet<NodeName>, now: Instant) {
        let is_alarm = watched
            .iter()
            .any(|node| self.silent_for(node, now) >= ALARM_AFTER && !cluster.nodes[node].offline);
        let is_tracked = |node: &Node| {
            is_observed(node) && (is_alarm || node.mode().is_some() || watched.contains(&node.name))
        };
        self.tracks.retain(|name, _| cluster.nodes.get(name).is_some_and(is_tracked));
        self.excuses.retain(|name, _| watched.contains(name));
        for node in cluster.nodes.values().filter(|node| is_tracked(node)) {
            let new = Track { heard: now, answers_since: None, asked: None, testimony: None };
            self.tracks.entry(node.name.clone()).or_insert(new);
        }
    }

    /// Starts the observation anew, after a time in which there was no master or this one could not observe.
    pub fn resume(&mut self, cluster: &Cluster, gap: Duration) {
        self.tracks.clear();
        if gap > OUTAGE_LIMIT {
            for name in cluster.nodes.keys() {
                self.excuses.entry(name.clone()).or_insert(Excuse::Outage);
            }
        }
    }

    /// Whether a node that gets heartbeats has yet to answer one.
    pub fn is_unheard(&self, node: &NodeName) -> bool {
        self.tracks.get(node).is_some_and(|track| track.answers_since.is_none())
    }

    /// Notes the answer to a heartbeat.
    pub fn heard(&mut self, node: &NodeName, is_stopping: bool, now: Instant) {
        let Some(track) = self.tracks.get_mut(node) else { return };
        let has_returned = now - track.heard >= SUSPECT_AFTER;
        if has_returned {
            self.last_return = Some(now);
            track.answers_since = None;
        }
        let answers_since = track.answers_since.unwrap_or(now);
        *track = Track { heard: now, answers_since: Some(answers_since), asked: None, testimony: None };
        if is_stopping {
            self.excuses.insert(node.clone(), Excuse::Shutdown);
        } else {
            self.excuses.remove(node);
        }
    }

    /// Notes the answer to a question that was asked at that time.
    pub fn testified(&mut self, node: &NodeName, asked: Instant, testimony: Testimony) {
        if let Some(track) = self.tracks.get_mut(node).filter(|track| track.asked == Some(asked)) {
            track.testimony = Some((asked, testimony));
        }
    }

    pub(super) fn silent_for(&self, node: &NodeName, now: Instant) -> Duration {
        self.tracks.get(node).map_or(Duration::ZERO, |track| now - track.heard)
    }

    pub(super) fn is_suspect(&self, node: &NodeName, now: Instant) -> bool {
        self.silent_for(node, now) >= SUSPECT_AFTER
    }

    /// Returns for how long a node has been answering, if it does.
    pub(super) fn answers_for(&self, node: &NodeName, now: Instant) -> Option<Duration> {
        let track = self.tracks.get(node).filter(|track| now - track.heard < ALARM_AFTER)?;
        Some(now - track.answers_since?)
    }

    /// Returns the witnesses to ask about a suspect, if that is due. The secondaries of its guests come first.
    pub(super) fn witnesses(
        &mut self,
        cluster: &Cluster,
        node: &NodeName,
        now: Instant,
    ) -> Option<Vec<NodeName>> {
        let track =
            self.tracks.get_mut(node).filter(|it| it.asked.is_none_or(|at| now - at >= TESTIMONY_AGE_MAX))?;
        track.asked = Some(now);
        let secondaries: BTreeSet<&NodeName> =
            cluster.primaries_on(node).flat_map(|it| it.replicas().map(|replica| &replica.node)).collect();
        let can_testify =
            |it: &&Node| !it.offline && !it.hooks_only && self.answers_for(&it.name, now).is_some();
        let mut others: Vec<&Node> = cluster.nodes.values().filter(can_testify).collect();
        others.sort_by_key(|it| (!secondaries.contains(&it.name), it.group != cluster.nodes[node].group));
        Some(others.into_iter().take(WITNESSES_MAX).map(|it| it.name.clone()).collect())
    }

    /// Checks that a suspect may be declared lost now, or says what that waits for.
    pub(super) fn check(&self, cluster: &Cluster, node: &NodeName, now: Instant) -> Result<(), String> {
        let testimony = self.tracks.get(node).and_then(|track| track.testimony.as_ref());
        if let Some((_, Testimony::Alive(sign))) = testimony {
            return Err(format!("its host is alive ({sign}), so nothing is moved"));
        }
        self.check_brakes(cluster, node, now)
            .map_err(|why| format!("{why}; `gnt-node recover {node}` starts it now"))?;
        match testimony {
            Some((asked, Testimony::Silent)) if now - *asked < TESTIMONY_AGE_MAX => Ok(()),
            Some((_, Testimony::NoWitness)) => Err("no other node can confirm its silence".to_owned()),
            Some(_) | None => Err("other nodes are asked to confirm its silence".to_owned()),
        }
    }

    /// Counts the nodes whose silence is unexplained.
    fn count_silent(&self, cluster: &Cluster, now: Instant) -> usize {
        let mut count = 0;
        for (name, track) in &self.tracks {
            let silence = now - track.heard;
            // An earlier loss must not hold up every later recovery.
            let is_settled = cluster.nodes[name].offline && silence >= REBOOT_WAIT;
            let is_alive = matches!(track.testimony, Some((_, Testimony::Alive(_))));
            if silence >= COUNTED_AFTER && !is_settled && !is_alive {
                count += 1;
            }
        }
        count
    }

    fn check_brakes(&self, cluster: &Cluster, node: &NodeName, now: Instant) -> Result<(), String> {
        let silent = self.count_silent(cluster, now);
        let all = cluster.nodes.values().filter(|node| is_observed(node)).count();
        if silent > 1 && silent * 3 > all {
            return Err(format!("{silent} of {all} nodes are silent, so recovery waits for an operator"));
        }
        let (wait, why) = match self.excuses.get(node) {
            Some(Excuse::Shutdown) => (REBOOT_WAIT, "its host has shut down in order"),
            Some(Excuse::Outage) => (OUTAGE_WAIT, "the cluster was without a master"),
            None if silent > 1 => (SEVERAL_WAIT, "several nodes are silent"),
            None => return Ok(()),
        };
        // The wait starts anew whenever another node returns, because this one may be next.
        let mut waited = self.silent_for(node, now);
        if let Some(returned) = self.last_return {
            waited = waited.min(now - returned);
        }
        match millis(wait.saturating_sub(waited)) {
            0 => Ok(()),
            rest_ms => {
                Err(format!("{why}, so recovery waits another {}", duration(rest_ms.next_multiple_of(1000))))
            }
        }
    }
}
