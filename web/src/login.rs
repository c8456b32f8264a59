//! Password authentication, rate-limited so that guessing is impractical.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use http::StatusCode;
use muster_host::lock;
use muster_proto::transport::Role;
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{Instant, sleep_until},
};

use crate::{
    answer::Refusal,
    users::{Account, Stamp, Users},
};

/// Who guesses waits so long for each answer,
const GUESS_PAUSE: Duration = Duration::from_secs(1);
/// and so many guesses of one address wait at a time.
const GUESSES_MAX: usize = 16;
/// Concurrent Argon2 computations; each takes a processor and 19 MiB or more.
const HASHES_MAX: usize = 2;
/// The number of locks over which client addresses are spread.
const TURNS: usize = 64;

/// The password checker, which limits failed attempts per address.
pub(crate) struct Logins {
    /// A reload replaces it.
    users: Mutex<Arc<Users>>,
    guesses: Guesses,
    /// One check at a time for each address, so that a burst of right passwords does not use up its guesses.
    turns: [Arc<tokio::sync::Mutex<()>>; TURNS],
    hasher: RandomState,
    hashes: Arc<Semaphore>,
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
        Self {
            users: Mutex::new(Arc::new(users)),
            guesses: Guesses::default(),
            turns: std::array::from_fn(|_| Arc::default()),
            hasher: RandomState::new(),
            hashes: Arc::new(Semaphore::new(HASHES_MAX)),
        }
    }

    pub(crate) fn set_users(&self, users: Users) {
        *lock(&self.users) = Arc::new(users);
    }

    fn find(&self, name: &str) -> Result<Option<Arc<Account>>, Refusal> {
        let users = lock(&self.users).clone();
        Ok(users.find(name)?)
    }

    pub(crate) fn is_in_file(&self, name: &str) -> Result<bool, Refusal> {
        Ok(self.find(name)?.is_some())
    }

    /// Checks a password against the users file. `on_failure` runs even if the client has left.
    pub(crate) async fn login(
        &self,
        from: IpAddr,
        name: &str,
        password: &str,
        on_failure: impl FnOnce() + Send + 'static,
    ) -> Result<(Role, Stamp), Refusal> {
        let (account, password, hashes) = (self.find(name)?, password.to_owned(), self.hashes.clone());
        let check = async move {
            verify(account, password, &hashes).await.ok_or_else(wrong_password).inspect_err(|_| on_failure())
        };
        let account = self.throttled(from, check).await?;
        Ok((account.role(), account.stamp()))
    }

    /// Runs the check of a password within the limits of its address.
    pub(crate) async fn throttled<T: Send + 'static>(
        &self,
        from: IpAddr,
        check: impl Future<Output = Result<T, Refusal>> + Send + 'static,
    ) -> Result<T, Refusal> {
        let [byte, ..] = self.hasher.hash_one(from).to_le_bytes();
        let turn = self.turns[usize::from(byte) % TURNS].clone().lock_owned().await;
        // A right one has to wait for its turn, too: it would be known by its answer.
        let Some(guess) = self.guesses.begin(from) else {
            let why = format!("too many failed logins from {from}; try again later");
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
        };
        // A task, so that a guess counts whether the client waits for the answer or not.
        let checking = tokio::spawn(async move {
            // Measured from here, the pause hides whether there was a hash to compute, and so whether the user exists.
            let until = Instant::now() + GUESS_PAUSE;
            let accepted = check.await;
            if accepted.is_err() {
                drop(turn);
                sleep_until(until).await;
            }
            drop(guess);
            accepted
        });
        checking.await.unwrap_or_else(|_| Err(wrong_password()))
    }

    /// What a user may do who has logged in; `None` if he has left or has another password since.
    pub(crate) fn role_since(&self, name: &str, stamp: Stamp) -> Result<Option<Role>, Refusal> {
        Ok(self.find(name)?.filter(|account| account.stamp() == stamp).map(|account| account.role()))
    }
}

pub(crate) fn wrong_password() -> Refusal {
    Refusal::new(StatusCode::UNAUTHORIZED, "wrong username or password")
}

/// Returns the account if this is its password.
async fn verify(account: Option<Arc<Account>>, password: String, hashes: &Semaphore) -> Option<Arc<Account>> {
    let account = account?;
    if !account.is_slow_to_verify(&password) {
        return account.verify(&password).then_some(account);
    }
    let _permit = hashes.acquire().await.ok()?;
    spawn_blocking(move || account.verify(&password).then_some(account)).await.ok()?
}

#[cfg(test)]
mod tests {
    use muster_host::web::Password;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn a_burst_of_right_passwords_is_not_taken_for_guessing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("users");
        std::fs::write(&file, format!("alice {{ARGON2}}{}", Password::hash("right").unwrap().text()))
            .unwrap();
        let logins = Logins::new(Users::new(file));
        let burst =
            (0..3 * GUESSES_MAX).map(|_| logins.login([192, 0, 2, 1].into(), "alice", "right", || ()));
        assert!(futures::future::join_all(burst).await.iter().all(Result::is_ok));
    }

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
            let guess = tokio::spawn(async move { logins.login(here, "alice", "wrong", || ()).await });
            tokio::task::yield_now().await;
            guess.abort();
        }
        for password in ["wrong", "right"] {
            let refused = logins.login(here, "alice", password, || ()).await.unwrap_err();
            assert_eq!(refused.status, StatusCode::SERVICE_UNAVAILABLE, "{password}");
        }
        assert!(logins.login(elsewhere, "alice", "right", || ()).await.is_ok());
        while logins.login(here, "alice", "right", || ()).await.is_err() {
            sleep(GUESS_PAUSE / 20).await;
        }
    }
}
