//! Login sessions. They are in the store, so every gateway and every later master accepts them.

use std::{collections::BTreeMap, sync::RwLock};

use muster_core::access::{Access, Caller, CallerKind, Subject};
use muster_host::{lock_read, lock_write, wall_clock_ms, web::new_session};
use serde::{Deserialize, Serialize};
use tonic::Status;
use uuid::Uuid;

use super::{cluster_handle::ClusterHandle, second_factor::Factors};
use crate::{
    driver::Command,
    store::{Batch, Records, ValueError, decode, encode, keys, with_prefix},
};

pub(crate) const LIFETIME_MS: u64 = 12 * 3_600_000;
/// Beyond these, the oldest session ends.
const USER_SESSIONS_MAX: usize = 20;
const SESSIONS_MAX: usize = 10_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Session {
    subject: Subject,
    /// As the provider reported them. Those of a stored user are looked up for each call.
    groups: Vec<String>,
    /// That of the user or the provider at the login.
    stamp: Uuid,
    expires_ms: u64,
    /// Whether its login had a second factor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_factor: bool,
}

pub(crate) struct Sessions {
    pub(crate) factors: Factors,
    /// By the key of the record.
    all: RwLock<BTreeMap<String, Session>>,
    /// Keeps memory and store in the same order.
    writing: tokio::sync::Mutex<()>,
}

fn key(hash: &str) -> String {
    format!("{}{hash}", keys::SESSION)
}

impl Sessions {
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        let all =
            with_prefix(records, keys::SESSION).map(|(key, text)| Ok((key.clone(), decode(key, text)?)));
        Ok(Sessions {
            factors: Factors::load(records)?,
            all: RwLock::new(all.collect::<Result<_, ValueError>>()?),
            writing: Default::default(),
        })
    }

    /// Returns the user of a session that is still valid.
    pub(crate) fn caller(&self, access: &Access, hash: &str) -> Option<Caller> {
        let Session { subject, groups, stamp, expires_ms, has_factor } =
            lock_read(&self.all).get(&key(hash))?.clone();
        let (caller, present) = if subject.kind == CallerKind::Oidc {
            (Caller { groups, ..Caller::new(subject.kind, subject.name) }, access.oidc.as_ref()?.1)
        } else {
            let user = access.user(&subject.name)?;
            if !has_factor && self.factors.is_needed(access, user) {
                return None;
            }
            (user.caller()?, user.stamp)
        };
        (stamp == present && wall_clock_ms() < expires_ms).then_some(caller)
    }

    /// Starts a session, and returns its secret.
    pub(crate) async fn begin(
        &self,
        handle: &ClusterHandle,
        caller: &Caller,
        stamp: Uuid,
        has_factor: bool,
    ) -> Result<String, Status> {
        let (secret, hash) =
            new_session().map_err(|error| Status::internal(format!("cannot draw a secret: {error}")))?;
        let (subject, now_ms) = (caller.subject(), wall_clock_ms());
        let _turn = self.writing.lock().await;
        let mut ended = self.keys(|it| it.expires_ms <= now_ms);
        ended.extend(
            self.oldest_of(USER_SESSIONS_MAX, |it| it.subject == subject)
                .or_else(|| self.oldest_of(SESSIONS_MAX, |_| true)),
        );
        let session = Session {
            subject,
            groups: caller.groups.clone(),
            stamp,
            expires_ms: now_ms + LIFETIME_MS,
            has_factor,
        };
        self.commit(handle, ended, Some((key(&hash), session))).await.map(|()| secret)
    }

    pub(crate) async fn end(&self, handle: &ClusterHandle, hash: &str) -> Result<(), Status> {
        let _turn = self.writing.lock().await;
        self.commit(handle, vec![key(hash)], None).await
    }

    /// Ends all sessions of a user, and returns how many were valid.
    pub(crate) async fn end_all(&self, handle: &ClusterHandle, subject: &Subject) -> Result<usize, Status> {
        let _turn = self.writing.lock().await;
        let ended = self.keys(|it| it.subject == *subject);
        let cluster = handle.cluster()?;
        let count = ended
            .iter()
            .filter_map(|key| self.caller(&cluster.access, key.strip_prefix(keys::SESSION)?))
            .count();
        self.commit(handle, ended, None).await.map(|()| count)
    }

    /// Ends all sessions of these users.
    pub(crate) async fn end_of(&self, handle: &ClusterHandle, users: &[Subject]) -> Result<(), Status> {
        let _turn = self.writing.lock().await;
        let ended = self.keys(|it| users.contains(&it.subject));
        if ended.is_empty() { Ok(()) } else { self.commit(handle, ended, None).await }
    }

    fn keys(&self, is_meant: impl Fn(&Session) -> bool) -> Vec<String> {
        lock_read(&self.all).iter().filter(|(_, it)| is_meant(it)).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the oldest of some sessions, if they have reached their limit.
    fn oldest_of(&self, limit: usize, is_meant: impl Fn(&Session) -> bool) -> Option<String> {
        let all = lock_read(&self.all);
        let meant = Vec::from_iter(all.iter().filter(|(_, it)| is_meant(it)));
        meant
            .iter()
            .filter(|_| meant.len() >= limit)
            .min_by_key(|(_, it)| it.expires_ms)
            .map(|(key, _)| (*key).clone())
    }

    /// Changes the memory as soon as the driver has the batch, so that a client that leaves cannot part the two.
    async fn commit(
        &self,
        handle: &ClusterHandle,
        ended: Vec<String>,
        new: Option<(String, Session)>,
    ) -> Result<(), Status> {
        (handle.no_majority)().map_or(Ok(()), |why| Err(Status::failed_precondition(why)))?;
        let puts = new.iter().map(|(key, session)| (key.clone(), encode(session))).collect();
        handle
            .send(Command::Write(Batch { deletes: ended.clone(), puts, ..Batch::default() }, Box::new(|| ())))
            .await?;
        {
            let mut all = lock_write(&self.all);
            ended.iter().for_each(|key| drop(all.remove(key)));
            all.extend(new);
        }
        handle.ask(|reply| Command::Write(Batch::default(), Box::new(move || reply(())))).await
    }
}
