//! The configuration as records, one for each object, so that a commit writes only what its edits touched.

use std::{collections::BTreeMap, sync::Arc};

use muster_core::{
    access::{Access, Record},
    edit::ConfigPart,
    engine::{Job, JobBrief},
    firewall::SecurityGroup,
    groups::Group,
    hooks::HookPolicy,
    hypervisor::HypervisorKind,
    master_address::MasterAddress,
    model::{CleanupId, Cluster, Defaults, TrashEntry},
    names::{ClusterName, NodeName},
    networks::Network,
    node_access::NodeAccess,
    offsite::{BackupHistory, Offsite},
    shared_map::SharedMap,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::{
    batch::{Batch, Records},
    keys,
    value::{ValueError, decode, encode},
};

/// The reason why a set of records is not a valid configuration.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterRecordError {
    /// A record can't be read.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A record stands under a key that isn't its own.
    #[error("record {0} contains an object with another name")]
    WrongKey(String),
    /// There is a part of a cluster without the cluster.
    #[error("record {0} exists, but the cluster record is missing")]
    NoCluster(String),
}

/// The cluster-wide fields.
#[derive(Serialize, Deserialize)]
struct Globals {
    uuid: Uuid,
    name: ClusterName,
    serial: u64,
    master: NodeName,
    hooks: HookPolicy,
    hypervisor: HypervisorKind,
    defaults: Defaults,
    ganeti_compat: bool,
    fence_command: Option<String>,
    master_address: Option<MasterAddress>,
    allowed: NodeAccess,
    resume_limit_ms: u64,
}

/// The records that a commit writes and deletes: those of what was touched, and the cluster-wide ones, since each
/// commit has a new serial. `cluster` is the configuration after the commit.
pub fn records_of<'a>(cluster: Option<&Cluster>, touched: impl IntoIterator<Item = &'a ConfigPart>) -> Batch {
    let mut changes: BTreeMap<String, Option<String>> = BTreeMap::new();
    for touched in touched {
        match cluster {
            Some(cluster) => {
                changes.insert(keys::CLUSTER.to_owned(), Some(encode_globals(cluster)));
                change(cluster, touched, &mut changes);
            }
            // The store takes all else with it.
            None => drop(changes.insert(keys::CLUSTER.to_owned(), None)),
        }
    }
    let mut batch = Batch::default();
    for (key, value) in changes {
        match value {
            Some(value) => batch.puts.push((key, value)),
            None => batch.deletes.push(key),
        }
    }
    batch
}

fn change(cluster: &Cluster, touched: &ConfigPart, changes: &mut BTreeMap<String, Option<String>>) {
    match touched {
        // The cluster-wide record is written in any case.
        ConfigPart::Globals | ConfigPart::Destroyed => {}
        ConfigPart::Node(name) => {
            changes.insert(keys::node(name), cluster.nodes.get(name).map(encode));
        }
        ConfigPart::Instance(name) => {
            changes.insert(keys::instance(name), cluster.instances.get(name).map(encode));
        }
        ConfigPart::Export(uuid) => {
            changes.insert(keys::export(*uuid), cluster.exports.get(uuid).map(encode));
        }
        ConfigPart::Image(name) => {
            changes.insert(keys::image(name), cluster.images.get(name).map(encode));
        }
        ConfigPart::Client(name) => {
            changes.insert(keys::client(name), cluster.clients.get(name).map(encode));
        }
        ConfigPart::Access(key) => {
            changes.insert(keys::access(key), cluster.access.get(key).as_ref().map(encode));
        }
        ConfigPart::Cleanup(id) => {
            changes.insert(keys::cleanup(*id), cluster.cleanups.get(id).map(encode));
        }
        ConfigPart::Trash(uuid) => {
            drop(changes.insert(keys::trash(*uuid), cluster.trash.get(uuid).map(encode)))
        }
        ConfigPart::Group(uuid) => {
            changes.insert(keys::group(*uuid), cluster.groups.get(uuid).map(encode));
        }
        ConfigPart::Network(uuid) => {
            changes.insert(keys::network(*uuid), cluster.networks.get(uuid).map(encode));
        }
        ConfigPart::SecurityGroup(name) => {
            changes.insert(keys::security_group(name), cluster.security_groups.get(name).map(encode));
        }
        ConfigPart::ClusterTags => {
            changes.insert(keys::CLUSTER_TAGS.to_owned(), encode_tags(cluster));
        }
        ConfigPart::Transition => {
            drop(changes.insert(keys::TRANSITION.to_owned(), cluster.transition.as_ref().map(encode)))
        }
        ConfigPart::Unconfirmed => {
            drop(changes.insert(keys::UNCONFIRMED.to_owned(), encode_unconfirmed(cluster)))
        }
        ConfigPart::Roll => drop(changes.insert(keys::ROLL.to_owned(), cluster.roll.as_ref().map(encode))),
        ConfigPart::Pools => drop(changes.insert(keys::POOLS.to_owned(), encode_pools(cluster))),
        ConfigPart::BackupSchedules => {
            drop(changes.insert(keys::BACKUP_SCHEDULES.to_owned(), encode_schedules(cluster)))
        }
        ConfigPart::Remotes => drop(changes.insert(keys::REMOTES.to_owned(), encode_remotes(cluster))),
        ConfigPart::BackupHistory(uuid) => {
            changes.insert(keys::backup_history(*uuid), cluster.offsite.histories.get(uuid).map(encode));
        }
        ConfigPart::All => change_all(cluster, changes),
    }
}

fn change_all(cluster: &Cluster, changes: &mut BTreeMap<String, Option<String>>) {
    changes.extend(cluster.nodes.iter().map(|(name, node)| (keys::node(name), Some(encode(node)))));
    changes.extend(cluster.instances.iter().map(|(name, it)| (keys::instance(name), Some(encode(it)))));
    changes.extend(cluster.exports.iter().map(|(uuid, export)| (keys::export(*uuid), Some(encode(export)))));
    changes.extend(cluster.images.iter().map(|(name, image)| (keys::image(name), Some(encode(image)))));
    changes.extend(cluster.clients.iter().map(|(name, client)| (keys::client(name), Some(encode(client)))));
    changes.extend(cluster.cleanups.iter().map(|(id, cleanup)| (keys::cleanup(*id), Some(encode(cleanup)))));
    changes.extend(cluster.trash.iter().map(|(uuid, entry)| (keys::trash(*uuid), Some(encode(entry)))));
    changes.extend(cluster.groups.iter().map(|(uuid, group)| (keys::group(*uuid), Some(encode(group)))));
    changes.extend(cluster.networks.iter().map(|(uuid, it)| (keys::network(*uuid), Some(encode(it)))));
    changes.extend(
        cluster.security_groups.iter().map(|(name, it)| (keys::security_group(name), Some(encode(it)))),
    );
    changes.extend(cluster.transition.iter().map(|it| (keys::TRANSITION.to_owned(), Some(encode(it)))));
    changes.extend(encode_unconfirmed(cluster).map(|it| (keys::UNCONFIRMED.to_owned(), Some(it))));
    changes.extend(cluster.roll.iter().map(|roll| (keys::ROLL.to_owned(), Some(encode(roll)))));
    changes.extend(encode_pools(cluster).map(|pools| (keys::POOLS.to_owned(), Some(pools))));
    changes.extend(encode_schedules(cluster).map(|all| (keys::BACKUP_SCHEDULES.to_owned(), Some(all))));
    changes.extend(encode_remotes(cluster).map(|all| (keys::REMOTES.to_owned(), Some(all))));
    changes.extend(
        cluster.offsite.histories.iter().map(|(uuid, it)| (keys::backup_history(*uuid), Some(encode(it)))),
    );
    changes.extend(encode_tags(cluster).map(|tags| (keys::CLUSTER_TAGS.to_owned(), Some(tags))));
    let access = Vec::from(cluster.access.clone());
    changes.extend(access.iter().map(|record| (keys::access(&record.key()), Some(encode(record)))));
}

/// In a record of their own: the cluster-wide one is written with each commit, and tags may be many.
fn encode_tags(cluster: &Cluster) -> Option<String> {
    (!cluster.tags.is_empty()).then(|| encode(&cluster.tags))
}

fn encode_remotes(cluster: &Cluster) -> Option<String> {
    (!cluster.offsite.remotes.is_empty()).then(|| encode(&cluster.offsite.remotes))
}

fn encode_unconfirmed(cluster: &Cluster) -> Option<String> {
    (!cluster.unconfirmed.is_empty()).then(|| encode(&cluster.unconfirmed))
}

fn encode_pools(cluster: &Cluster) -> Option<String> {
    (!cluster.pools.is_empty()).then(|| encode(&cluster.pools))
}

fn encode_schedules(cluster: &Cluster) -> Option<String> {
    (!cluster.backup_schedules.is_empty()).then(|| encode(&cluster.backup_schedules))
}

fn encode_globals(cluster: &Cluster) -> String {
    encode(&Globals {
        uuid: cluster.uuid,
        name: cluster.name.clone(),
        serial: cluster.serial,
        master: cluster.master.clone(),
        hooks: cluster.hooks.clone(),
        hypervisor: cluster.hypervisor,
        defaults: cluster.defaults.clone(),
        ganeti_compat: cluster.ganeti_compat,
        fence_command: cluster.fence_command.clone(),
        master_address: cluster.master_address.clone(),
        allowed: cluster.allowed.clone(),
        resume_limit_ms: cluster.resume_limit_ms,
    })
}

/// The configuration that the records hold; `None` where there is no cluster. Other records are passed over.
pub fn cluster_from(records: &Records) -> Result<Option<Cluster>, ClusterRecordError> {
    let Some(globals) = records.get(keys::CLUSTER) else {
        return check_no_parts(records).map(|()| None);
    };
    let globals: Globals = decode(keys::CLUSTER, globals)?;
    let Globals {
        uuid,
        name,
        serial,
        master,
        hooks,
        hypervisor,
        defaults,
        ganeti_compat,
        fence_command,
        master_address,
        allowed,
        resume_limit_ms,
    } = globals;
    let cluster = Cluster {
        uuid,
        name,
        serial,
        master,
        hooks,
        hypervisor,
        defaults,
        ganeti_compat,
        fence_command,
        master_address,
        allowed,
        resume_limit_ms,
        nodes: objects(records, keys::NODE, |node: &muster_core::model::Node| {
            (keys::node(&node.name), node.name.clone())
        })?,
        images: objects(records, keys::IMAGE, |it: &muster_core::os_image::OsImage| {
            (keys::image(&it.name), it.name.clone())
        })?,
        instances: objects(records, keys::INSTANCE, |it: &muster_core::model::Instance| {
            (keys::instance(&it.name), it.name.clone())
        })?,
        exports: objects(records, keys::EXPORT, |export: &muster_core::model::Export| {
            (keys::export(export.uuid), export.uuid)
        })?,
        clients: objects(records, keys::CLIENT, |client: &muster_core::model::Client| {
            (keys::client(&client.name), client.name.clone())
        })?,
        cleanups: cleanups(records)?,
        trash: objects(records, keys::TRASH, |entry: &TrashEntry| (keys::trash(entry.uuid), entry.uuid))?,
        access: access(records)?,
        tags: optional(records, keys::CLUSTER_TAGS)?.unwrap_or_default(),
        transition: optional(records, keys::TRANSITION)?,
        unconfirmed: optional(records, keys::UNCONFIRMED)?.unwrap_or_default(),
        is_upgrading: false,
        roll: optional(records, keys::ROLL)?,
        backup_schedules: optional(records, keys::BACKUP_SCHEDULES)?.unwrap_or_default(),
        offsite: offsite(records)?,
        pools: optional(records, keys::POOLS)?.unwrap_or_default(),
        groups: objects(records, keys::GROUP, |group: &Group| (keys::group(group.uuid), group.uuid))?,
        networks: objects(records, keys::NETWORK, |it: &Network| (keys::network(it.uuid), it.uuid))?,
        security_groups: objects(records, keys::SECURITY_GROUP, |it: &SecurityGroup| {
            (keys::security_group(&it.name), it.name.clone())
        })?,
    };
    Ok(Some(cluster))
}

fn offsite(records: &Records) -> Result<Offsite, ClusterRecordError> {
    let key = |it: &BackupHistory| (keys::backup_history(it.instance), it.instance);
    Ok(Offsite {
        remotes: optional(records, keys::REMOTES)?.unwrap_or_default(),
        histories: objects(records, keys::BACKUP_HISTORY, key)?,
    })
}

fn access(records: &Records) -> Result<Access, ClusterRecordError> {
    let ((), all): ((), Vec<Record>) =
        objects(records, keys::ACCESS, |it: &Record| (keys::access(&it.key()), ()))?;
    Ok(all.into())
}

fn check_no_parts(records: &Records) -> Result<(), ClusterRecordError> {
    let parts = [
        keys::NODE,
        keys::INSTANCE,
        keys::EXPORT,
        keys::IMAGE,
        keys::BACKUP_HISTORY,
        keys::CLIENT,
        keys::ACCESS,
        keys::CLEANUP,
        keys::TRASH,
        keys::GROUP,
        keys::NETWORK,
        keys::SECURITY_GROUP,
        keys::CLUSTER_TAGS,
    ];
    match parts.iter().find_map(|prefix| with_prefix(records, prefix).next()) {
        Some((key, _)) => Err(ClusterRecordError::NoCluster(key.clone())),
        None => Ok(()),
    }
}

fn optional<T: Serialize + DeserializeOwned>(records: &Records, key: &str) -> Result<Option<T>, ValueError> {
    records.get(key).map(|text| decode(key, text)).transpose()
}

/// The jobs that the records hold, and what lists show of those that are finished.
pub fn jobs_from(records: &Records) -> Result<(Vec<Job>, Vec<Arc<JobBrief>>), ValueError> {
    let jobs = with_prefix(records, keys::JOB).map(|(key, text)| decode(key, text));
    let finished = with_prefix(records, keys::FINISHED).map(|(key, text)| decode(key, text).map(Arc::new));
    Ok((jobs.collect::<Result<_, _>>()?, finished.collect::<Result<_, _>>()?))
}

/// The records whose keys begin so; cost follows their number.
pub(crate) fn with_prefix<'a>(
    records: &'a Records,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a String)> {
    records.range(prefix.to_owned()..).take_while(move |(key, _)| key.starts_with(prefix))
}

/// All objects of a kind. `named` gives an object's key and its name; the key must be the record's.
fn objects<T: Serialize + DeserializeOwned, N: Ord, M: FromIterator<(N, T)>>(
    records: &Records,
    prefix: &str,
    named: impl Fn(&T) -> (String, N),
) -> Result<M, ClusterRecordError> {
    let object = |(key, text): (&String, &String)| {
        let object = decode(key, text)?;
        let (own_key, name) = named(&object);
        if own_key != *key {
            return Err(ClusterRecordError::WrongKey(key.clone()));
        }
        Ok((name, object))
    };
    with_prefix(records, prefix).map(object).collect()
}

/// Cleanups don't hold their own number: it is in the key alone.
fn cleanups(
    records: &Records,
) -> Result<SharedMap<CleanupId, muster_core::calls::Cleanup>, ClusterRecordError> {
    let mut found = SharedMap::default();
    for (key, text) in with_prefix(records, keys::CLEANUP) {
        let id = CleanupId::try_from(key[keys::CLEANUP.len()..].to_owned());
        let id = id.map_err(|_| ClusterRecordError::WrongKey(key.clone()))?;
        found.insert(id, decode(key, text)?);
    }
    Ok(found)
}
