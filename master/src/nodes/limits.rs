//! Timeouts for calls to nodes.

use std::time::Duration;

use muster_core::text;
use muster_proto::transport::{CONNECT_LIMIT, Keepalive, NODE_RECONNECT_LIMIT, PROBE_LIMIT};

/// The most nodes that are pinged every second.
pub(super) const SMALL_CLUSTER_NODES_MAX: usize = 100;

/// All timeouts for calls to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Making a connection: TCP, TLS and HTTP/2 settings together; never more than the transport's own limit.
    pub connect: Duration,
    /// The greeting on a new connection. A node that has runs to end gives them 2 s first.
    pub hello: Duration,
    /// A ping before a call on an idle connection; also a whole probe, its connection included.
    pub probe: Duration,
    /// A node that was given up says something within this, or is not waited for (hook rule R3).
    pub again: Duration,
    /// A node that answered within this is waited for when it does not answer now, once.
    pub recent: Duration,
    /// A connection that had an answer within this is not idle: a ping would tell nothing new.
    pub fresh: Duration,
    /// How an open call's connection is watched.
    pub keepalive: Keepalive,
    /// From the loss of a connection until no more reconnect is begun. A daemon that restarts refuses for a moment.
    pub reconnect: Duration,
    /// What a phase of hooks may take besides what its scripts may.
    pub scripts: Duration,
    /// How fast an answer is read in the long run. Healthy nodes say some KiB; disks are exempt.
    pub answer_bytes_per_s: u32,
    /// Facts before a hook call.
    pub facts: Duration,
    /// Every call that does not stream. The longest ends a job's runs: 2 s of grace, 5 s after the kill, and the journal,
    /// 12 s in all.
    pub unary: Duration,
    /// The end of a job's runs, with all connecting and one repeat: who waits for it has an answer within this.
    pub end_job: Duration,
    /// A disk copy that has begun waits so long for a node, or for the network between its nodes.
    pub outage: Duration,
    /// The shortest and longest pause of the watch between attempts to reach a node.
    pub watch_pause: (Duration, Duration),
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            connect: CONNECT_LIMIT,
            hello: Duration::from_secs(5),
            probe: PROBE_LIMIT,
            again: Duration::from_secs(1),
            recent: Duration::from_secs(60),
            fresh: Duration::from_secs(1),
            keepalive: Keepalive::default(),
            reconnect: NODE_RECONNECT_LIMIT,
            scripts: Duration::from_secs(60),
            answer_bytes_per_s: 1024 * 1024,
            facts: Duration::from_secs(3),
            unary: Duration::from_secs(15),
            end_job: Duration::from_secs(20),
            outage: Duration::from_secs(30),
            watch_pause: (Duration::from_secs(1), Duration::from_secs(10)),
        }
    }
}

impl Limits {
    /// Returns the limits for a cluster of more than [`SMALL_CLUSTER_NODES_MAX`] nodes. A ping to each node every second
    /// would keep an idle master busy, and one before each call would double a fan-out. The state that a node sends every
    /// 10 s shows that it is there.
    pub(super) fn for_large_cluster(self) -> Self {
        let keepalive = Keepalive { interval: self.keepalive.interval * 12, ..self.keepalive };
        Limits { keepalive, fresh: keepalive.interval, ..self }
    }
}

/// A duration in words: `3 s`, `250 ms`.
pub(super) fn words(duration: Duration) -> String {
    text::duration(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As docs/cluster/nodes.md promises: 8 s for a node that has stopped answering, and 1 s from then on.
    #[test]
    fn r3_a_silent_node_costs_8_s_once_and_then_1_s() {
        let Limits { keepalive, reconnect, probe, again, .. } = Limits::default();
        let once = Duration::from_secs(8);
        // In the middle of a call, and before one.
        assert!(keepalive.interval + keepalive.limit + reconnect <= once, "{keepalive:?} {reconnect:?}");
        assert!(probe + reconnect <= once, "{probe:?} {reconnect:?}");
        assert!(again <= Duration::from_secs(1), "{again:?}");
    }
}
