//! Runs one task, and ends the process if it panics.

use std::{
    any::Any,
    fs,
    future::{pending, poll_fn},
    io,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::{Pin, pin},
    sync::{Arc, LazyLock, Mutex, mpsc},
    thread,
    time::{Duration, Instant},
};

use tokio::{task::JoinHandle, time::sleep};

use super::{
    record::Record,
    registry::{self, Class, Run},
};
use crate::{error_chain, lock, wall_clock_ms};

/// The environment variable that arms the failpoints.
const FAILPOINTS: &str = "MUSTER_TASK_FAILPOINTS";
/// `EX_SOFTWARE` of sysexits.h.
const EXIT_PANIC: i32 = 70;
/// A disk that hangs must not keep the daemon alive.
const RECORD_LIMIT: Duration = Duration::from_secs(5);
/// The interval at which a disabled task checks its record, and an armed one its failpoint.
const FILE_PERIOD: Duration = Duration::from_millis(500);

static IS_ARMED: LazyLock<bool> = LazyLock::new(|| std::env::var_os(FAILPOINTS).is_some());

tokio::task_local! {
    static CURRENT: Arc<Run>;
}

/// Boxed, so that the supervisor is compiled once and not for each task.
type Work<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// The name and the class of a long-lived task.
#[derive(Debug, Clone, Copy)]
pub struct Task {
    name: &'static str,
    class: Class,
}

impl Task {
    /// Declares a task without which the daemon is still safe. Repeated panics disable it.
    pub const fn optional(name: &'static str) -> Self {
        Task { name, class: Class::Optional }
    }

    /// Declares a task that is disabled in the same way, but then shows in [`super::disabled_safeguard`].
    pub const fn safeguard(name: &'static str) -> Self {
        Task { name, class: Class::Safeguard }
    }

    /// Declares a task without which the daemon must not run. It is never disabled.
    pub const fn essential(name: &'static str) -> Self {
        Task { name, class: Class::Essential }
    }

    /// Runs an essential task on a thread of its own.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn essential_thread(name: &'static str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let (task, run) = (Task::essential(name), registry::register(name, Class::Essential, None));
        let supervised = move || CURRENT.sync_scope(run, || task.catch(work));
        thread::Builder::new().name(name.to_owned()).spawn(supervised).map(drop)
    }

    /// Runs the task on the current runtime. Aborting it is not a failure.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(self.run(work))
    }

    /// Registers the task at once, and returns the future that runs it.
    pub fn run<'a>(self, work: impl Future<Output = ()> + Send + 'a) -> Work<'a> {
        self.run_boxed(Box::pin(work))
    }

    fn run_boxed(self, work: Work<'_>) -> Work<'_> {
        let disabled = self.why_disabled();
        let run = registry::register(self.name, self.class, disabled.clone());
        Box::pin(CURRENT.scope(run, async move {
            if let Some(why) = disabled {
                tracing::error!(task = self.name, "a background task is disabled: {why}");
                while self.why_disabled().is_some() {
                    sleep(FILE_PERIOD).await;
                }
                registry::enable(self.name);
            }
            let mut work = pin!(async {
                pass();
                tokio::select! {
                    () = work => {}
                    () = watch_failpoint(self.name) => {}
                }
            });
            poll_fn(|context| self.catch(|| work.as_mut().poll(context))).await;
        }))
    }

    fn why_disabled(self) -> Option<String> {
        Record::why_disabled(&registry::file(self.name, "json").filter(|_| self.class != Class::Essential)?)
    }

    fn catch<T>(self, work: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| self.exit(panic))
    }

    /// Ends the process like a crash, which every daemon is built to survive. An orderly shutdown would rely
    /// on state that the task may have left half changed.
    fn exit(self, panic: Box<dyn Any + Send>) -> ! {
        static EXITING: Mutex<()> = Mutex::new(());
        let Some(path) = registry::file(self.name, "json") else { resume_unwind(panic) };
        // Several copies of a task may panic for one cause, which counts once.
        let _first = lock(&EXITING);
        let message = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let message = message.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default();
        let (done, recorded) = mpsc::sync_channel::<()>(0);
        let _exits_in_any_case = thread::Builder::new().spawn(move || {
            tracing::error!("exiting, because the task {} panicked: {message}", self.name);
            if self.class != Class::Essential
                && let Err(error) = Record::add_panic(&path, &message, wall_clock_ms())
            {
                tracing::error!(error = error_chain(&error), "cannot record the panic");
            }
            drop(done);
        });
        let _done_or_hung = recorded.recv_timeout(RECORD_LIMIT);
        // SAFETY: it has no preconditions. Unlike `exit`, it runs no handlers under the other threads.
        unsafe { libc::_exit(EXIT_PANIC) }
    }
}

/// Records a pass of the calling task. Does nothing outside a task.
pub fn pass() {
    if let Ok(run) = CURRENT.try_with(Arc::clone) {
        *lock(&run.last_pass) = Some(Instant::now());
        pass_failpoint(run.name);
    }
}

/// Waits for work, without the calling task counting as stalled. The end of the wait is a pass.
pub async fn idle<T>(wait: impl Future<Output = T>) -> T {
    let _idle = CURRENT.try_with(Idle::begin);
    wait.await
}

/// An idle period, which also ends if its wait is dropped.
struct Idle(Arc<Run>);

impl Idle {
    fn begin(run: &Arc<Run>) -> Self {
        *lock(&run.last_pass) = None;
        Idle(Arc::clone(run))
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        *lock(&self.0.last_pass) = Some(Instant::now());
    }
}

fn pass_failpoint(name: &str) {
    let is_due = *IS_ARMED && registry::file(name, "panic").is_some_and(|path| fs::remove_file(path).is_ok());
    assert!(!is_due, "the failpoint of {name} was reached");
}

/// Lets a failpoint hit a task that is idle. Never returns.
async fn watch_failpoint(name: &str) {
    if !*IS_ARMED {
        return pending().await;
    }
    loop {
        sleep(FILE_PERIOD).await;
        pass_failpoint(name);
    }
}

#[cfg(test)]
mod tests {
    use tokio::{sync::oneshot, task::yield_now};

    use super::*;

    #[tokio::test]
    async fn a_task_ages_unless_it_is_idle() {
        let age = || registry::reports().iter().find(|it| it.name == "aging").map(|it| it.pass_age);
        let (wake, woken) = oneshot::channel();
        let task = Task::optional("aging").spawn(async {
            idle(woken).await.unwrap();
            pending().await
        });
        yield_now().await;
        assert_eq!(age(), Some(Duration::ZERO));
        wake.send(()).unwrap();
        sleep(Duration::from_millis(1)).await;
        assert!(age() > Some(Duration::ZERO));
        task.abort();
        task.await.unwrap_err();
        assert_eq!(age(), None);
    }
}
