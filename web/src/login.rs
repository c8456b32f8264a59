//! Password authentication, rate-limited so that guessing is impractical.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use http::StatusCode;
use muster_host::lock;
use muster_proto::transport::Role;
use tokio::time::sleep;

use crate::{
    answer::Refusal,
    users::{Stamp, Users},
};

/// Who guesses waits so long for each answer,
const GUESS_PAUSE: Duration = Duration::from_secs(1);
/// and so many guesses of one address wait at a time.
const GUESSES_MAX: usize = 16;

/// The password checker, which limits failed attempts per address.
pub(crate) struct Logins {
    users: Users,
    guesses: Guesses,
}

/// Passwords that are looked at, or were wrong a moment ago, by the address that they came from.
#[derive(Clone, Default)]
struct Guesses(Arc<Mutex<HashMap<IpAddr, usize>>>);

/// One of them.
struct Guess {
    all: Guesses,
    from: IpAddr,
}

impl Guesses {
    fn begin(&self, from: IpAddr) -> Option<Guess> {
        let mut counts = lock(&self.0);
        let count = counts.entry(from).or_default();
        (*count < GUESSES_MAX).then(|| {
            *count += 1;
            Guess { all: self.clone(), from }
        })
    }
}

impl Drop for Guess {
    fn drop(&mut self) {
        let mut counts = lock(&self.all.0);
        if let Some(count) = counts.get_mut(&self.from) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.from);
            }
        }
    }
}

impl Logins {
    pub(crate) fn new(users: Users) -> Self {
        Self { users, guesses: Guesses::default() }
    }

    /// What a user may do.
    pub(crate) async fn login(
        &self,
        from: IpAddr,
        name: &str,
        password: &str,
    ) -> Result<(Role, Stamp), Refusal> {
        // A right one has to wait for its turn, too: it would be known by its answer.
        let Some(guess) = self.guesses.begin(from) else {
            let why = format!("too many failed logins from {from}; try again later");
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
        };
        if let Some(known) = self.users.login(name, password)? {
            return Ok(known);
        }
        // Whether the client waits for the answer or not.
        let pause = tokio::spawn(async move {
            sleep(GUESS_PAUSE).await;
            drop(guess);
        });
        pause.await.ok();
        Err(Refusal::new(StatusCode::UNAUTHORIZED, "wrong username or password"))
    }

    /// What a user may do who has logged in; `None` if he has left or has another password since.
    pub(crate) fn role_since(&self, name: &str, stamp: Stamp) -> Result<Option<Role>, Refusal> {
        Ok(self.users.role_since(name, stamp)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// While others waited for their answers, a wrong password was refused at once, and a right one was not.
    #[tokio::test]
    async fn a_right_password_is_not_known_by_its_answer_while_many_are_tried() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("users");
        std::fs::write(&file, "alice right\n").unwrap();
        let logins = Arc::new(Logins::new(Users::new(file)));
        let (here, elsewhere): (IpAddr, IpAddr) =
            ("192.0.2.1".parse().unwrap(), "192.0.2.2".parse().unwrap());
        for _ in 0..GUESSES_MAX {
            let logins = logins.clone();
            // Who does not wait for the answer has used his guess all the same.
            let guess = tokio::spawn(async move { logins.login(here, "alice", "wrong").await });
            tokio::task::yield_now().await;
            guess.abort();
        }
        for password in ["wrong", "right"] {
            let refused = logins.login(here, "alice", password).await.unwrap_err();
            assert_eq!(refused.status, StatusCode::SERVICE_UNAVAILABLE, "{password}");
        }
        assert!(logins.login(elsewhere, "alice", "right").await.is_ok());
        while logins.login(here, "alice", "right").await.is_err() {
            sleep(GUESS_PAUSE / 20).await;
        }
    }
}
