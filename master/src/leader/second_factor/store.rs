//! The stored factors, and the two steps of a login that needs one.

use std::{
    collections::BTreeMap,
    io,
    sync::{Mutex, RwLock},
    time::Instant,
};

use muster_core::{
    access::{Access, User},
    model::Cluster,
    text,
};
use muster_host::{
    lock, lock_read, lock_write, wall_clock_ms,
    web::{new_session, secret_hash},
};
use muster_proto::v1;
use tonic::Status;

use super::{
    challenges::{Challenge, Challenges},
    factor::{self, Factor},
};
use crate::{
    driver::Command,
    leader::cluster_handle::ClusterHandle,
    store::{Batch, Records, ValueError, decode, encode, keys, with_prefix},
};

pub(crate) struct Factors {
    /// By the key of the record.
    all: RwLock<BTreeMap<String, Factor>>,
    challenges: Mutex<Challenges>,
    /// Held from the check of a code until it is recorded as used.
    turn: tokio::sync::Mutex<()>,
}

/// The result of a right code.
pub(crate) struct Proved {
    pub(crate) user: User,
    /// Empty unless the factor is new.
    pub(crate) recovery_codes: Vec<String>,
}

fn key(user: &User) -> String {
    format!("{}{}", keys::SECOND_FACTOR, user.name)
}

fn no_randomness(error: io::Error) -> Status {
    Status::internal(format!("cannot draw a secret: {error}"))
}

impl Factors {
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        let all = with_prefix(records, keys::SECOND_FACTOR)
            .map(|(key, text)| Ok((key.clone(), decode(key, text)?)));
        let all = RwLock::new(all.collect::<Result<_, ValueError>>()?);
        Ok(Factors { all, challenges: Mutex::default(), turn: Default::default() })
    }

    fn of(&self, user: &User) -> Option<Factor> {
        lock_read(&self.all).get(&key(user)).filter(|it| it.stamp == user.factor_stamp).cloned()
    }

    pub(crate) fn has(&self, user: &User) -> bool {
        self.of(user).is_some()
    }

    /// Whether a user's password is not enough.
    pub(crate) fn is_needed(&self, access: &Access, user: &User) -> bool {
        access.requires_second_factor(user) || self.has(user)
    }

    /// Challenges a user whose password is right. One who has no factor, or asks for a new one, gets a key.
    pub(crate) async fn challenge(
        &self,
        handle: &ClusterHandle,
        cluster: &Cluster,
        user: &User,
        proof: &v1::PasswordProof,
    ) -> Result<v1::LoginChallenge, Status> {
        let _turn = self.turn.lock().await;
        let present = self.of(user);
        if let Some(present) = present.as_ref().filter(|_| proof.enrols) {
            self.commit(handle, user, self.check(user, present, &proof.present_code)?).await?;
        }
        let new_key =
            (present.is_none() || proof.enrols).then(factor::new_key).transpose().map_err(no_randomness)?;
        let (ticket, hash) = new_session().map_err(no_randomness)?;
        let challenge = v1::LoginChallenge {
            ticket,
            new_key: new_key.as_ref().map(|it| it.0.clone()).unwrap_or_default(),
            new_url: new_key
                .as_ref()
                .map(|it| factor::url(it, cluster.name.as_str(), user.name.as_str()))
                .unwrap_or_default(),
        };
        let open = Challenge { user: user.name.clone(), stamp: user.stamp, new_key, issued: Instant::now() };
        lock(&self.challenges).add(hash, open);
        Ok(challenge)
    }

    /// Returns the name of the user whom a ticket is for.
    pub(crate) fn user_of(&self, ticket: &str) -> Option<String> {
        lock(&self.challenges).get(&secret_hash(ticket), Instant::now()).map(|it| it.user.to_string())
    }

    /// Checks the code for a challenge. FAILED_PRECONDITION means that the login must start again.
    pub(crate) async fn answer(
        &self,
        handle: &ClusterHandle,
        proof: &v1::CodeProof,
    ) -> Result<Proved, Status> {
        let _turn = self.turn.lock().await;
        let expired = || Status::failed_precondition("the login has expired: start again");
        let challenge =
            lock(&self.challenges).get(&secret_hash(&proof.ticket), Instant::now()).ok_or_else(expired)?;
        let cluster = handle.cluster()?;
        let user = cluster
            .access
            .users
            .get(&challenge.user)
            .filter(|it| it.stamp == challenge.stamp)
            .ok_or_else(expired)?;
        let is_new = challenge.new_key.is_some();
        let factor =
            challenge.new_key.map(|key| Factor::new(user.factor_stamp, key)).or_else(|| self.of(user));
        let mut used = self.check(user, &factor.ok_or_else(expired)?, &proof.code)?;
        let recovery_codes =
            if is_new { used.draw_recovery_codes().map_err(no_randomness)? } else { Vec::new() };
        self.commit(handle, user, used).await?;
        lock(&self.challenges).succeed(&user.name);
        Ok(Proved { user: user.clone(), recovery_codes })
    }

    fn check(&self, user: &User, factor: &Factor, code: &str) -> Result<Factor, Status> {
        let (mut challenges, now) = (lock(&self.challenges), Instant::now());
        if let Some(pause) = challenges.pause(&user.name, factor.stamp, now) {
            let pause = text::duration(pause.as_secs().saturating_add(1) * 1000);
            return Err(Status::unauthenticated(format!("too many wrong codes: try again in {pause}")));
        }
        factor.after(code, wall_clock_ms()).ok_or_else(|| {
            challenges.fail(&user.name, factor.stamp, now);
            Status::unauthenticated("the code is wrong, or has been used already")
        })
    }

    /// Stores a factor, and deletes those that were reset or whose users are gone. The memory changes as soon as the driver
    /// has the batch, so that a client that leaves cannot part the two.
    async fn commit(&self, handle: &ClusterHandle, user: &User, factor: Factor) -> Result<(), Status> {
        (handle.no_majority)().map_or(Ok(()), |why| Err(Status::unavailable(why)))?;
        let cluster = handle.cluster()?;
        let is_stale = |other: &String, factor: &Factor| {
            let owner = cluster.access.user(other.trim_start_matches(keys::SECOND_FACTOR));
            *other != key(user) && owner.is_none_or(|it| it.factor_stamp != factor.stamp)
        };
        let deletes = Vec::from_iter(
            lock_read(&self.all).iter().filter(|(key, it)| is_stale(key, it)).map(|(key, _)| key.clone()),
        );
        let batch =
            Batch { deletes: deletes.clone(), puts: vec![(key(user), encode(&factor))], ..Batch::default() };
        handle.send(Command::Write(batch, Box::new(|| ()))).await?;
        {
            let mut all = lock_write(&self.all);
            all.retain(|key, _| !deletes.contains(key));
            all.insert(key(user), factor);
        }
        handle.ask(|reply| Command::Write(Batch::default(), Box::new(move || reply(())))).await
    }
}
