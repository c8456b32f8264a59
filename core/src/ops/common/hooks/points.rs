//! Hook points other than an operation's own directories: the global hooks of every operation, the hooks of a failed
//! operation, and the hooks of events that are not operations, such as a host activating the master address.

use super::caller;
use crate::{
    access::Caller,
    disk_template::DiskTemplate,
    hooks::{DRILL_PREFIX, Env, GLOBAL_PREFIX, HookPhase, HooksVersion, PLACE_PREFIX, ROLL_PREFIX},
    master_address::MasterAddress,
    model::{Cluster, Instance},
    names::{InstanceName, NodeName, OsName},
    ops::{EffectKind, EffectSummary, JobFacts, ObjectKind, Op, OpenRoles, Row},
    params::BeParams,
    tags::Tags,
};

/// The prefix of the directory that may refuse a new set of the cluster's hooks on a node: `hooks-sync-pre.d`.
pub const SYNC_PREFIX: &str = "hooks-sync";
/// What its scripts see beside the common variables: name without prefix, and meaning.
pub const SYNC_VARIABLES: [(&str, &str); 3] = [
    ("HOOK_SET_OLD", "the digest of the set in use on this node; empty if there is none"),
    ("HOOK_SET_NEW", "the digest of the new set"),
    ("HOOK_SET_PATH", "the directory that contains the new set on this node"),
];

/// The prefix of `instance-console-pre.d`, which may deny access to a console, screen or log.
pub const CONSOLE_PREFIX: &str = "instance-console";
/// Its variables beside the common ones: name without prefix, and meaning.
pub const CONSOLE_VARIABLES: [(&str, &str); 6] = [
    ("CONSOLE_KIND", "console (the serial console), screen or log"),
    ("INSTANCE_NAME", "the instance"),
    ("INSTANCE_OS_TYPE", "its OS"),
    ("INSTANCE_PRIMARY", "its primary node"),
    ("INSTANCE_SECONDARIES", "its secondary nodes, separated by spaces; may be empty"),
    ("INSTANCE_TAGS", "its tags, separated by spaces"),
];

/// The variable that names the file with the candidates of `instance-place.d`.
pub const PLACE_CANDIDATES: &str = "PLACE_CANDIDATES_PATH";
/// The variable that names the file with their groups and tags.
pub const PLACE_NODES: &str = "PLACE_NODES_PATH";
/// The variables of `instance-place.d` beside the common ones: name without prefix, and meaning.
pub const PLACE_VARIABLES: [(&str, &str); 10] = [
    (PLACE_CANDIDATES, "a file with the candidate nodes, one per line, removed after the run"),
    (PLACE_NODES, "a JSON file with the `name`, `group` and `tags` of each candidate, removed after the run"),
    ("PLACE_ROLES", "the roles to fill: primary, secondary, or both separated by a space"),
    ("PLACE_DISK_TEMPLATE", "the instance's disk template"),
    ("PLACE_DISK_MIB", "the total size of its disks"),
    ("INSTANCE_NAME", "its name"),
    ("INSTANCE_MEMORY", "its memory in MiB"),
    ("INSTANCE_VCPUS", "its number of vCPUs"),
    ("INSTANCE_OS_TYPE", "its OS"),
    ("INSTANCE_TAGS", "its tags, separated by spaces"),
];

/// The hook point at which a host activates or releases the master address. Scripts run on that host before and after,
/// and their results are only logged. The operation codes are those that Ganeti exports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressPoint {
    /// `master-ip-turnup` means `master-ip-turnup-pre.d` and `master-ip-turnup-post.d`.
    pub prefix: &'static str,
    op_code: &'static str,
    /// What it does to the address, in words.
    pub does: &'static str,
}

pub const ADDRESS_TAKEN: AddressPoint =
    AddressPoint { prefix: "master-ip-turnup", op_code: "OP_CLUSTER_IP_TURNUP", does: "activates" };
pub const ADDRESS_GIVEN_UP: AddressPoint =
    AddressPoint { prefix: "master-ip-turndown", op_code: "OP_CLUSTER_IP_TURNDOWN", does: "releases" };

/// What scripts of [`AddressPoint`]s see beside the common variables: name without prefix, and meaning.
pub const ADDRESS_VARIABLES: [(&str, &str); 4] = [
    ("MASTER_NETDEV", "the network device that has the master address"),
    ("MASTER_IP", "the master address"),
    ("MASTER_NETMASK", "its prefix length, such as 24"),
    ("CLUSTER_IP_VERSION", "4 or 6"),
];

/// The hook point of an event that is not an operation. Its scripts run on the master, and their results are only
/// logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventPoint {
    /// `config-update` means `config-update-post.d`.
    pub prefix: &'static str,
    /// When it runs, in words.
    pub when: &'static str,
    /// Variables of its own, without prefix, with what they are.
    pub own: &'static [(&'static str, &'static str)],
}

const NODE_NAME: (&str, &str) = ("NODE_NAME", "the node");
const FACTS_PATH: (&str, &str) =
    ("FACTS_PATH", "a JSON file with the facts that the node reported, removed after the run");
const OS_NAME: (&str, &str) = ("NODE_OS_NAME", "its host's operating system; may be empty");
const OS_VERSION: (&str, &str) = ("NODE_OS_VERSION", "the system's version; may be empty");
const OS_SP: (&str, &str) = ("NODE_OS_SP", "the system's service pack or patch level; may be empty");
const OS_STRING: (&str, &str) = ("NODE_OS_STRING", "the system and its version on one line; may be empty");
const IPS: (&str, &str) = ("NODE_IPS", "its host's addresses, separated by spaces; may be empty");

/// All events that run a directory.
pub const EVENT_POINTS: [EventPoint; 6] = [
    EventPoint {
        prefix: "config-update",
        when: "after a change of the configuration was committed; changes in quick succession share one run",
        own: &[("CONFIG_SERIAL", "the configuration's serial number")],
    },
    EventPoint {
        prefix: "node-pending",
        when: "when a node has asked to join",
        own: &[
            NODE_NAME,
            ("NODE_PIP", "its address"),
            OS_NAME,
            OS_VERSION,
            OS_SP,
            OS_STRING,
            IPS,
            FACTS_PATH,
        ],
    },
    EventPoint {
        prefix: "node-enrol-failed",
        when: "when a node's request to join could not be processed",
        own: &[
            ("NODE_NAME", "the name that it requested; may be empty"),
            ("NODE_PIP", "the source address of the request"),
            FACTS_PATH,
            ("ERROR_MESSAGE_PATH", "a file with the reason, removed after the run"),
        ],
    },
    EventPoint {
        prefix: "node-facts",
        when: "when a node's facts have changed",
        own: &[NODE_NAME, OS_NAME, OS_VERSION, OS_SP, OS_STRING, IPS, FACTS_PATH],
    },
    EventPoint {
        prefix: "problem-open",
        when: "when a problem opens or becomes an error; at least once",
        own: PROBLEM,
    },
    EventPoint { prefix: "problem-close", when: "when a problem closes; at least once", own: PROBLEM },
];

const PROBLEM: &[(&str, &str)] = &[
    ("EVENT_ID", "the same if the run is repeated"),
    ("EVENT_PATH", "a file with the event as JSON, removed after the run"),
    ("PROBLEM_ID", "the same in all events of the problem"),
    ("PROBLEM_CODE", "its code, such as ENODEREACH"),
    ("PROBLEM_SEVERITY", "error or warning"),
    ("PROBLEM_OBJECT", "the name of its object"),
    ("PROBLEM_SUMMARY", "one line for people"),
];

/// What scripts see after every operation, beside what it tells before: name without prefix, meaning, and whether it is
/// there after a success too. Global scripts, and those of a failed operation, see all of them; an operation's own post
/// scripts those of a success, where the interface version tells them ([`HooksVersion::tells_of_job`]).
pub const AFTER_VARIABLES: [(&str, &str, bool); 6] = [
    ("JOB_STARTED", "when the job started, ISO 8601 in UTC", true),
    ("JOB_ENDED", "when the operation's work was completed or undone", true),
    ("POST_NODES_COUNT", "the number of nodes on which the operation acted", true),
    ("POST_NODES_PATH", "a file with the names of these nodes, one per line, removed after the run", true),
    ("POST_STATUS", "success, error, canceled or disappeared", false),
    ("ERROR_MESSAGE_PATH", "a file with the error message, removed after the run", false),
];

/// The points of the master address that a version has, each with its phases.
pub fn address_points(version: HooksVersion) -> impl Iterator<Item = (AddressPoint, HookPhase)> {
    let points = match version {
        HooksVersion::V1 => &[][..],
        HooksVersion::V2 => &[ADDRESS_TAKEN, ADDRESS_GIVEN_UP][..],
    };
    points.iter().flat_map(|point| [HookPhase::Pre, HookPhase::Post].map(|phase| (*point, phase)))
}

/// The directories of [`GLOBAL_PREFIX`], [`EVENT_POINTS`], [`address_points`], [`SYNC_PREFIX`], [`PLACE_PREFIX`],
/// [`ROLL_PREFIX`], [`DRILL_PREFIX`], [`CONSOLE_PREFIX`] and the kinds of effect.
pub fn point_directories(version: HooksVersion) -> impl Iterator<Item = String> {
    let global = [HookPhase::Pre, HookPhase::Post].map(|phase| phase.directory(GLOBAL_PREFIX));
    let events = EVENT_POINTS.iter().map(|point| HookPhase::Post.directory(point.prefix));
    let address = address_points(version).map(|(point, phase)| phase.directory(point.prefix));
    let others = [SYNC_PREFIX, PLACE_PREFIX, ROLL_PREFIX, DRILL_PREFIX, CONSOLE_PREFIX]
        .map(|it| HookPhase::Pre.directory(it));
    let effects = EffectKind::ALL
        .map(|kind| [HookPhase::Pre, HookPhase::Post].map(|phase| phase.directory(kind.prefix())));
    global.into_iter().chain(events).chain(address).chain(others).chain(effects.into_iter().flatten())
}

/// What every script sees, whatever it is run for.
fn cluster_env(cluster: Option<&Cluster>, object: ObjectKind, prefix: &str) -> Env {
    let version = cluster.map_or(HooksVersion::default(), |cluster| cluster.hooks.version);
    Env::new()
        .set("HOOKS_VERSION", version.value())
        .set("HOOKS_PATH", prefix)
        .set("CLUSTER", cluster.map(|cluster| cluster.name.as_str()).unwrap_or_default())
        .set("MASTER", cluster.map(|cluster| cluster.master.as_str()).unwrap_or_default())
        .set("OBJECT_TYPE", object.as_str())
}

/// What every script of an operation sees, its own or a global one, but for the phase. Without a target the operation is
/// about the cluster.
pub(crate) fn operation_env(row: &Row, target: String, cluster: Option<&Cluster>, job: &JobFacts<'_>) -> Env {
    let version = cluster.map_or(HooksVersion::default(), |cluster| cluster.hooks.version);
    let env = cluster_env(cluster, row.object, row.prefix_in(version).unwrap_or(GLOBAL_PREFIX));
    let target = match env.get("CLUSTER") {
        Some(cluster) if target.is_empty() => cluster.to_owned(),
        Some(_) | None => target,
    };
    env.set("OP_ID", row.op_id)
        .set("OP_CODE", row.code_in(version))
        .set("OP_TARGET", target)
        .set("JOB_ID", job.id.to_string())
        .set("JOB_USER", job.user)
        .set("JOB_REASON", job.reason)
        .flag("DRY_RUN", job.dry_run)
        .boolean("REPAIR", job.is_repair)
        .with(EffectSummary::default().env())
        .with(caller::env(job.caller, job.project))
}

/// Builds the environment of the guards of a change that is no job, without its effects.
pub fn direct_env(
    cluster: &Cluster,
    op_id: &str,
    target: &str,
    (caller, project): (&Caller, Option<&str>),
    reason: &str,
) -> Env {
    cluster_env(Some(cluster), ObjectKind::Cluster, GLOBAL_PREFIX)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Pre))
        .set("OP_ID", op_id)
        .set("OP_CODE", op_id)
        .set("OP_TARGET", target)
        .set("JOB_ID", "0")
        .set("JOB_USER", caller.job_user())
        .set("JOB_REASON", reason)
        .boolean("REPAIR", false)
        .with(caller::env(Some(caller), project))
}

/// What scripts see of a job that was not prepared: it was refused, or was over before it began.
pub fn job_env(op: &Op, cluster: Option<&Cluster>, job: &JobFacts<'_>) -> Env {
    operation_env(op.row(), op.target(), cluster, job)
}

/// An instance as `instance-place.d` sees it.
#[derive(Debug, Clone)]
pub struct PlaceSubject {
    pub name: InstanceName,
    pub template: DiskTemplate,
    pub disk_mib: u64,
    pub be: BeParams,
    pub os: OsName,
    pub tags: Tags,
}

impl PlaceSubject {
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        PlaceSubject {
            name: instance.name.clone(),
            template: instance.template,
            disk_mib: instance.data_disks().iter().map(|disk| disk.size_mib).sum(),
            be: cluster.be_of(instance),
            os: instance.os.clone(),
            tags: instance.tags.clone(),
        }
    }
}

/// Builds the environment of `instance-place.d` from that of the job, without the file variables.
pub fn place_env(job: Env, cluster: &Cluster, instance: &PlaceSubject, roles: OpenRoles) -> Env {
    job.set("HOOKS_PATH", PLACE_PREFIX)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Pre))
        .set("PLACE_ROLES", roles.as_str())
        .set("PLACE_DISK_TEMPLATE", instance.template.as_str())
        .set("PLACE_DISK_MIB", instance.disk_mib.to_string())
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_MEMORY", instance.be.memory_mib().to_string())
        .set("INSTANCE_VCPUS", instance.be.vcpus.0.to_string())
        .set("INSTANCE_OS_TYPE", instance.os.as_str())
        .list("INSTANCE_TAGS", &instance.tags.to_texts())
}

/// Builds the environment of `node-roll.d` from that of the job.
pub fn roll_env(job: Env, version: HooksVersion, node: &NodeName) -> Env {
    job.set("HOOKS_PATH", ROLL_PREFIX)
        .set("HOOKS_PHASE", version.phase(HookPhase::Pre))
        .set("NODE_NAME", node.as_str())
}

/// What scripts see of an event.
pub fn event_env(prefix: &str, cluster: &Cluster, own: Env) -> Env {
    let object = if own.get("NODE_NAME").is_some() { ObjectKind::Node } else { ObjectKind::Cluster };
    cluster_env(Some(cluster), object, prefix)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Post))
        .with(own)
}

/// What scripts see of the master address.
pub fn address_env(
    point: AddressPoint,
    phase: HookPhase,
    cluster: &Cluster,
    MasterAddress { netdev, ip }: &MasterAddress,
) -> Env {
    cluster_env(Some(cluster), ObjectKind::Cluster, point.prefix)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(phase))
        .set("OP_ID", point.op_code)
        .set("OP_CODE", point.op_code)
        .set("OP_TARGET", cluster.name.as_str())
        .set("MASTER_NETDEV", netdev)
        .set("MASTER_IP", ip.ip().to_string())
        .set("MASTER_NETMASK", ip.prefix().to_string())
        .set("CLUSTER_IP_VERSION", if ip.ip().is_ipv4() { "4" } else { "6" })
}

/// What `hooks-sync-pre.d` sees as the operation, which is none.
const SYNC_OP_ID: &str = "OP_HOOKS_SYNC";

/// What scripts of [`SYNC_PREFIX`] see, without what the node adds ([`SYNC_VARIABLES`] among it).
pub fn sync_env(cluster: &Cluster, user: &str, caller: &Caller, reason: &str) -> Env {
    cluster_env(Some(cluster), ObjectKind::Cluster, SYNC_PREFIX)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Pre))
        .set("OP_ID", SYNC_OP_ID)
        .set("OP_CODE", SYNC_OP_ID)
        .set("OP_TARGET", cluster.name.as_str())
        .set("JOB_ID", "0")
        .set("JOB_USER", user)
        .set("JOB_REASON", reason)
        .with(caller::env(Some(caller), None))
}

/// Ganeti's code for opening a console, which is not an operation here.
const CONSOLE_OP_ID: &str = "OP_INSTANCE_CONSOLE";

/// Builds the environment of `instance-console-pre.d`, without what the node adds.
pub fn console_env(cluster: &Cluster, instance: &Instance, caller: &Caller, kind: &str, reason: &str) -> Env {
    cluster_env(Some(cluster), ObjectKind::Instance, CONSOLE_PREFIX)
        .set("HOOKS_PHASE", cluster.hooks.version.phase(HookPhase::Pre))
        .set("OP_ID", CONSOLE_OP_ID)
        .set("OP_CODE", CONSOLE_OP_ID)
        .set("OP_TARGET", instance.name.as_str())
        .set("JOB_ID", "0")
        .set("JOB_USER", caller.job_user())
        .set("JOB_REASON", reason)
        .set("CONSOLE_KIND", kind)
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_OS_TYPE", instance.os.as_str())
        .set("INSTANCE_PRIMARY", instance.primary.as_str())
        .list("INSTANCE_SECONDARIES", &instance.secondaries())
        .list("INSTANCE_TAGS", &instance.tags.to_texts())
        .with(caller::env(Some(caller), Some(cluster.project_name(instance.project))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn directories_of_points() {
        let split = |version| point_directories(version).partition(|name| name.starts_with("effect-"));
        let (effects, names): (Vec<String>, Vec<String>) = split(HooksVersion::V2);
        assert_eq!(effects[16..18], ["effect-destroy-data-pre.d", "effect-destroy-data-post.d"]);
        let all = [
            "global-pre.d",
            "global-post.d",
            "config-update-post.d",
            "node-pending-post.d",
            "node-enrol-failed-post.d",
            "node-facts-post.d",
            "problem-open-post.d",
            "problem-close-post.d",
            "master-ip-turnup-pre.d",
            "master-ip-turnup-post.d",
            "master-ip-turndown-pre.d",
            "master-ip-turndown-post.d",
            "hooks-sync-pre.d",
            "instance-place.d",
            "node-roll.d",
            "backup-drill.d",
            "instance-console-pre.d",
        ];
        assert_eq!(names, all);
        let (effects_of_both, of_both) = split(HooksVersion::V1);
        assert_eq!(effects_of_both, effects);
        let of_both_right: Vec<&str> =
            all.into_iter().filter(|name| !name.starts_with("master-ip-")).collect();
        assert_eq!(of_both, of_both_right);
    }

    #[test]
    fn scripts_see_the_master_address_as_in_ganeti() {
        let mut cluster = examples::cluster();
        cluster.hooks.version = HooksVersion::V2;
        let mut address = examples::master_address();
        let env = address_env(ADDRESS_TAKEN, HookPhase::Pre, &cluster, &address);
        for (name, right) in [
            ("CLUSTER", "dev"),
            ("MASTER", "node1"),
            ("OBJECT_TYPE", "CLUSTER"),
            ("HOOKS_PATH", "master-ip-turnup"),
            ("HOOKS_PHASE", "pre"),
            ("HOOKS_VERSION", "2"),
            ("OP_CODE", "OP_CLUSTER_IP_TURNUP"),
            ("MASTER_NETDEV", "eth0"),
            ("MASTER_IP", "192.0.2.100"),
            ("MASTER_NETMASK", "24"),
            ("CLUSTER_IP_VERSION", "4"),
        ] {
            assert_eq!(env.get(name), Some(right), "{name}");
        }
        address.ip = "2001:db8::a".parse().unwrap();
        let env = address_env(ADDRESS_GIVEN_UP, HookPhase::Post, &cluster, &address);
        let seen =
            ["HOOKS_PATH", "HOOKS_PHASE", "MASTER_NETMASK", "CLUSTER_IP_VERSION"].map(|name| env.get(name));
        assert_eq!(seen, ["master-ip-turndown", "post", "128", "6"].map(Some));
    }
}
