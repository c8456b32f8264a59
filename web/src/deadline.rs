//! The time at which the listener closes a connection. A handler finds it among the extensions of its request.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_host::lock;
use tokio::time::{Instant, sleep_until};

/// A deadline that can be postponed.
#[derive(Clone)]
pub(crate) struct Deadline(Arc<Mutex<Instant>>);

impl Deadline {
    pub(crate) fn after(limit: Duration) -> Self {
        Self(Arc::new(Mutex::new(Instant::now() + limit)))
    }

    pub(crate) fn postpone(&self, by: Duration) {
        *lock(&self.0) += by;
    }

    pub(crate) async fn reached(&self) {
        let end = || *lock(&self.0);
        while Instant::now() < end() {
            sleep_until(end()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_deadline_can_be_postponed_while_it_is_awaited() {
        let (began, deadline) = (Instant::now(), Deadline::after(Duration::from_millis(50)));
        let postpone = async {
            deadline.postpone(Duration::from_millis(50));
        };
        tokio::join!(deadline.reached(), postpone);
        assert!(began.elapsed() >= Duration::from_millis(100));
    }
}
