//! Detects that this daemon was frozen, and discards the requests that queued up in its connections meanwhile.
//!
//! A daemon that is stopped by a signal, or whose host is suspended, does not respond, and its master gives up on it:
//! calls fail as unreachable, their jobs finish, and newer jobs start. When the daemon resumes, the old requests are
//! still in its connections. The ticker or a call that is about to act, whichever comes first, detects the gap in the
//! ticks and closes all earlier connections. No call may then act until a master has repeated the handshake, which
//! cancels the runs of all finished jobs.
//!
//! The gap is measured with [`boot_clock`], which keeps running while the daemon or its host is suspended. The clock of
//! a paused virtual machine stops too, so a node inside one does not detect the freeze.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use muster_host::{boot_clock, lock, tasks};
use muster_proto::transport::{
    Connection, Connections, NODE_PING_INTERVAL, NODE_PING_LIMIT, NODE_RECONNECT_LIMIT,
};
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;

use crate::Access;

/// How often the daemon notes that it runs.
const TICK: Duration = Duration::from_secs(1);
/// A daemon that has not ticked for so long counts as frozen. A master gives a call up after 8 s of silence at the
/// soonest: a freeze that it may have taken for an end is always longer than this, also with a tick missing before it.
const FROZEN_AFTER: Duration = Duration::from_secs(5);
const _: () = assert!(
    FROZEN_AFTER.as_secs() + 2 * TICK.as_secs()
        < NODE_PING_INTERVAL.as_secs() + NODE_PING_LIMIT.as_secs() + NODE_RECONNECT_LIMIT.as_secs(),
    "a master must not give a node up before the node itself takes its silence for a freeze"
);

/// Tells the time since the host's start.
type Clock = Box<dyn Fn() -> Duration + Send + Sync>;

/// The freeze detector and its state.
pub(crate) struct FreezeWatch {
    connections: Connections,
    state: Mutex<State>,
}

struct State {
    clock: Clock,
    ticked: Duration,
    condition: Condition,
}

/// Whether calls may act.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    /// Nothing has happened since the start, or since a master's last hello.
    Normal,
    /// The daemon stood still for so long, and no master has said hello since.
    Frozen(Duration),
}

impl FreezeWatch {
    /// Watches over a daemon's connections; begins now.
    pub(crate) fn new(connections: Connections) -> Self {
        Self::with_clock(connections, Box::new(boot_clock))
    }

    fn with_clock(connections: Connections, clock: Clock) -> Self {
        let state = State { ticked: clock(), clock, condition: Condition::Normal };
        FreezeWatch { connections, state: Mutex::new(state) }
    }

    /// Puts another clock in the place of the host's.
    #[cfg(test)]
    pub(crate) fn set_clock(&self, clock: impl Fn() -> Duration + Send + Sync + 'static) {
        self.lock().clock = Box::new(clock);
    }

    pub(crate) fn connections(&self) -> &Connections {
        &self.connections
    }

    /// Ticks for ever.
    pub(crate) async fn run(&self) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.begin();
        loop {
            tasks::pass();
            ticks.tick().await;
            self.tick();
        }
    }

    /// What came before the daemon served is no freeze.
    fn begin(&self) {
        let mut state = self.lock();
        state.ticked = (state.clock)();
    }

    fn tick(&self) {
        let mut state = self.lock();
        self.look(&mut state);
        state.ticked = (state.clock)();
    }

    /// Says whether a call may go on. To be asked as the last thing before it acts.
    ///
    /// # Errors
    /// UNAVAILABLE for a call that came by a connection from before a freeze, and for one that acts before a master has
    /// said hello again: the caller connects anew, says hello and repeats the call.
    pub(crate) fn check(&self, by: Option<&Connection>, access: Access) -> Result<(), Status> {
        self.check_with(&mut self.lock(), by, access)
    }

    /// A master has said hello: calls may act again.
    ///
    /// # Errors
    /// As [`FreezeWatch::check`], should the daemon have been frozen since the hello came.
    pub(crate) fn greeted(&self, by: Option<&Connection>) -> Result<(), Status> {
        let mut state = self.lock();
        self.check_with(&mut state, by, Access::Greet)?;
        state.condition = Condition::Normal;
        Ok(())
    }

    fn check_with(&self, state: &mut State, by: Option<&Connection>, access: Access) -> Result<(), Status> {
        self.look(state);
        if by.is_some_and(Connection::is_closed) {
            return Err(Status::unavailable("the node daemon has closed the connection of this call"));
        }
        match (state.condition, access) {
            (Condition::Normal, _) | (Condition::Frozen(_), Access::Greet | Access::Read) => Ok(()),
            (Condition::Frozen(gap), Access::Write) => Err(Status::unavailable(format!(
                "the node daemon was frozen for {} s and refuses changes until its master repeats the handshake",
                gap.as_secs()
            ))),
        }
    }

    /// Closes what is from before a freeze.
    fn look(&self, state: &mut State) {
        let now = (state.clock)();
        let gap = now.saturating_sub(state.ticked);
        if gap <= FROZEN_AFTER {
            return;
        }
        // A connection that was opened later than this was opened after the freeze: before it, a tick was due.
        let closed = self.connections.close_opened_before(state.ticked + FROZEN_AFTER);
        tracing::warn!(
            ?gap,
            closed,
            "the node daemon was frozen; refusing changes until its master repeats the handshake"
        );
        state.condition = Condition::Frozen(gap);
        state.ticked = now;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    };

    use tonic::Code;

    use super::*;

    struct Bench {
        now_ms: Arc<AtomicU64>,
        watch: FreezeWatch,
    }

    impl Bench {
        fn new() -> Self {
            let now_ms = Arc::new(AtomicU64::new(1_000_000));
            let clock = now_ms.clone();
            let clock = move || Duration::from_millis(clock.load(Ordering::Relaxed));
            Bench { now_ms, watch: FreezeWatch::with_clock(Connections::default(), Box::new(clock)) }
        }

        fn pass(&self, duration: Duration) {
            self.now_ms.fetch_add(u64::try_from(duration.as_millis()).unwrap(), Ordering::Relaxed);
        }

        fn may_act(&self) -> bool {
            let checked = self.watch.check(None, Access::Write);
            if let Err(status) = &checked {
                assert_eq!(status.code(), Code::Unavailable, "what lets a master connect anew");
            }
            checked.is_ok()
        }
    }

    #[test]
    fn a_late_call_sees_the_freeze_also_before_the_ticker_does() {
        let bench = Bench::new();
        bench.watch.tick();
        bench.pass(FROZEN_AFTER + Duration::from_millis(1));
        assert!(!bench.may_act());
        bench.watch.check(None, Access::Read).unwrap();
        bench.watch.tick();
        assert!(!bench.may_act(), "a tick is no greeting");
        bench.watch.greeted(None).unwrap();
        assert!(bench.may_act());
    }

    #[test]
    fn the_ticker_sees_it_too_and_a_busy_host_is_no_freeze() {
        let bench = Bench::new();
        for _ in 0..100 {
            bench.pass(FROZEN_AFTER);
            bench.watch.tick();
        }
        assert!(bench.may_act());
        bench.pass(2 * FROZEN_AFTER);
        bench.watch.tick();
        assert!(!bench.may_act());
    }

    #[test]
    fn a_greeting_counts_only_if_no_freeze_came_after_it() {
        let bench = Bench::new();
        bench.pass(2 * FROZEN_AFTER);
        bench.watch.greeted(None).unwrap();
        assert!(bench.may_act(), "the greeting sees the freeze itself");
        bench.pass(2 * FROZEN_AFTER);
        assert!(!bench.may_act());
    }

    #[test]
    fn a_daemon_that_served_late_was_not_frozen() {
        let bench = Bench::new();
        bench.pass(2 * FROZEN_AFTER);
        bench.watch.begin();
        assert!(bench.may_act());
    }
}
