//! The keys of all records. A new kind of record has its line here.

use muster_core::{
    access::Key,
    model::CleanupId,
    names::{ClientName, InstanceName, NodeName, OsName, SecurityGroupName},
};
use muster_proto::transport::Fingerprint;
use uuid::Uuid;

/// Cluster-wide fields: uuid, name, serial, master, hooks.
pub const CLUSTER: &str = "cluster";
/// How often the group of master candidates was made anew of what was left. Masters of a later one count as newer.
pub const GENERATION: &str = "generation";
/// What an operator said of the queue: drained, paused.
pub const QUEUE: &str = "queue";
/// All job filters.
pub const JOB_FILTERS: &str = "job_filters";
/// The pause of automatic restarts, while there is one.
pub const WATCHER_PAUSE: &str = "watcher_pause";
/// Exists from a restore or a forced takeover until the engine has discarded the proofs for recovery.
pub const COMMITS_LOST: &str = "commits_lost";
/// Exists from then until an operator lets recovery continue.
pub const RECOVERY_SUSPENDED: &str = "recovery_suspended";
/// The parts of the configuration that have not been compared with the nodes since then.
pub const UNCONFIRMED: &str = "unconfirmed";
/// Exists from a restore until the master has withdrawn the access that was revoked after the backup.
pub const ACCESS_UNCONFIRMED: &str = "unconfirmed_access";
/// The nodes that have a known reason to be silent.
pub const RECOVERY_EXCUSES: &str = "recovery_excuses";
/// The progress of an unfinished roll.
pub const ROLL: &str = "roll";
/// The state of a move from Ganeti.
pub const TRANSITION: &str = "transition";
/// The added storage pools, and the default pools.
pub const POOLS: &str = "pools";
pub const BACKUP_SCHEDULES: &str = "backup_schedules";
pub const REMOTES: &str = "remotes";
/// The number that the next job gets, at the least. Written with every commit that archives jobs, since numbers are
/// otherwise drawn above the highest live job's, and the archive may hold a higher one. Kept when the cluster ends.
pub const NEXT_JOB: &str = "next_job";
/// When a master was last seen to run, in milliseconds since 1970.
pub const ALIVE: &str = "alive";
/// Which set of the cluster's own hooks the nodes are to have.
pub const HOOK_SET: &str = "hook_set";
/// The hosts whose hook scripts the master candidates copy, with the names of those scripts.
pub const HOOK_ORIGINS: &str = "hook_origins";
/// The cluster's running time, by which history expires.
pub const CALENDAR: &str = "calendar";
/// The last attempt of each scheduled check.
pub const CHECKS: &str = "checks";
/// The result of the last scheduled verification.
pub const VERIFICATION: &str = "verification";
/// The findings of the last audit of all instances by the guards.
pub const GUARD_AUDIT: &str = "guard_audit";
/// Since when each removed instance has been known to have backups.
pub const REMOVED_OWNERS: &str = "removed_owners";
/// When each API token was last used, by the hash of its secret.
pub const TOKEN_USE: &str = "token_use";
/// The cluster's keys: the one record that backups leave out.
pub const CLUSTER_KEYS: &str = "cluster_keys";
/// The store's own: format, commit counter, sum over all records. Never among the records that are loaded.
pub(super) const META: &str = "meta";

/// What the keys of nodes begin with.
pub const NODE: &str = "node/";
/// What the keys of instances begin with.
pub const INSTANCE: &str = "instance/";
/// What the keys of exports begin with.
pub const EXPORT: &str = "export/";
/// The prefix of the keys of uploaded images.
pub const IMAGE: &str = "image/";
/// What the keys of clients begin with.
pub const CLIENT: &str = "client/";
/// What the keys of cleanups begin with.
pub const CLEANUP: &str = "cleanup/";
/// What the keys of jobs begin with. The records of jobs that are done lie in the store's archive, which no start reads.
pub const JOB: &str = "job/";
/// What the keys begin with of what lists show of jobs that are done; those that are archived have none.
pub const FINISHED: &str = "finished/";
/// What the keys of tokens begin with.
pub const TOKEN: &str = "token/";
/// What the keys of pending hosts begin with.
pub const PENDING: &str = "pending/";
/// What the keys of certificates begin with that were signed and are not yet in the configuration.
pub const ISSUED: &str = "issued/";

/// What the keys of groups of nodes begin with.
pub const GROUP: &str = "group/";
/// What the keys of networks begin with.
pub const NETWORK: &str = "network/";
pub const SECURITY_GROUP: &str = "security_group/";
pub const TRASH: &str = "trash/";
/// The cluster's tags, where it has any.
pub const CLUSTER_TAGS: &str = "cluster_tags";

pub fn group(uuid: Uuid) -> String {
    format!("{GROUP}{uuid}")
}

pub fn security_group(name: &SecurityGroupName) -> String {
    format!("{SECURITY_GROUP}{name}")
}

pub fn trash(uuid: Uuid) -> String {
    format!("{TRASH}{uuid}")
}

pub fn network(uuid: Uuid) -> String {
    format!("{NETWORK}{uuid}")
}

/// What the keys of nodes' facts begin with.
pub const HOST_FACTS: &str = "host_facts/";

/// The record of a node's facts.
pub fn host_facts(name: &NodeName) -> String {
    format!("{HOST_FACTS}{name}")
}

/// The prefix of the keys of the histories of automatic restarts.
pub const RESTART: &str = "restart/";

pub fn restart(name: &InstanceName) -> String {
    format!("{RESTART}{name}")
}

/// The prefix of the keys of post runs that nodes have missed.
pub const MISSED_RUN: &str = "missed_run/";
/// The prefix of the keys of the nodes' queues of such runs.
pub const BACKLOG: &str = "backlog/";

/// The prefix of the keys of the post runs of effects that have not ended.
pub const EFFECT_RUN: &str = "effect_run/";
/// The prefix of the keys of those that have failed.
pub const FAILED_RUN: &str = "failed_run/";

pub fn effect_run(order: u64) -> String {
    format!("{EFFECT_RUN}{order:020}")
}

pub fn failed_run(job: u64) -> String {
    format!("{FAILED_RUN}{job:020}")
}

pub fn missed_run(job: u64) -> String {
    format!("{MISSED_RUN}{job:020}")
}

pub fn backlog(name: &NodeName) -> String {
    format!("{BACKLOG}{name}")
}

pub fn node(name: &NodeName) -> String {
    format!("{NODE}{name}")
}

pub fn instance(name: &InstanceName) -> String {
    format!("{INSTANCE}{name}")
}

pub fn export(uuid: Uuid) -> String {
    format!("{EXPORT}{uuid}")
}

/// The prefix of the keys of instances' last uploads and drills.
pub const BACKUP_HISTORY: &str = "backup_history/";

pub fn backup_history(instance: Uuid) -> String {
    format!("{BACKUP_HISTORY}{instance}")
}

pub fn image(name: &OsName) -> String {
    format!("{IMAGE}{name}")
}

pub fn client(name: &ClientName) -> String {
    format!("{CLIENT}{name}")
}

pub fn cleanup(id: CleanupId) -> String {
    format!("{CLEANUP}{}", String::from(id))
}

/// A job's record; the order of keys is the order of numbers.
pub fn job(id: u64) -> String {
    format!("{JOB}{id:020}")
}

/// What lists show of a job that is done.
pub fn finished(id: u64) -> String {
    format!("{FINISHED}{id:020}")
}

/// The finished job that a record is of; `None` for other records.
pub fn finished_id(key: &str) -> Option<u64> {
    key.strip_prefix(FINISHED)?.parse().ok()
}

/// The job that a record is of; `None` for other records.
pub fn job_id(key: &str) -> Option<u64> {
    key.strip_prefix(JOB)?.parse().ok()
}

/// The record of the token whose secret has this SHA-256.
pub fn token(hash: &str) -> String {
    format!("{TOKEN}{hash}")
}

/// A pending host's record.
pub fn pending(name: &NodeName) -> String {
    format!("{PENDING}{name}")
}

/// A signed certificate's record.
pub fn issued(fingerprint: &Fingerprint) -> String {
    format!("{ISSUED}{fingerprint}")
}

/// The prefix of the keys of projects, users, API tokens, grants and the OpenID provider.
pub const ACCESS: &str = "access/";
/// The prefix of the keys of login sessions, which the hash of the secret follows.
pub const SESSION: &str = "session/";
/// The prefix of the keys of second factors, which the user's name follows.
pub const SECOND_FACTOR: &str = "second_factor/";
/// The number of entries that each ring of the audit trail has received. The entries are in the archive, below this key.
pub const AUDIT: &str = "audit";

pub fn access(key: &Key) -> String {
    match key {
        Key::Project(uuid) => format!("{ACCESS}project/{uuid}"),
        Key::User(name) => format!("{ACCESS}user/{name}"),
        Key::Token(hash) => format!("{ACCESS}token/{hash}"),
        Key::Grants(grantee) => format!("{ACCESS}grants/{grantee}"),
        Key::Oidc => format!("{ACCESS}oidc"),
        Key::LoginPolicy => format!("{ACCESS}login_policy"),
    }
}

/// Open problems, by their keys.
pub const PROBLEM: &str = "problem/";
pub const SILENCES: &str = "silences";
/// The last event of each guest, by its instance's UUID.
pub const GUEST_STATUS: &str = "guest_status/";
pub const TARGETS: &str = "notification_targets";
/// Each target's position in the ring of problem events.
pub const DELIVERED: &str = "notification_positions";
