//! Reference data on each operation's hooks: directories, commands, nodes, and variables with their meanings. The variables
//! come from the operations' examples. The descriptions are here, and tests compare them with the operations table.
//!
//! `docs/hooks/reference.md`, `gnt-hooks init` and `gnt-hooks lint` are based on this data.

mod effects;
mod parameters;
mod points;
mod templates;
#[cfg(test)]
mod tests;
mod titles;
mod v2;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::{LazyLock, OnceLock},
};

use crate::{
    access::Caller,
    devices::DeviceName,
    hooks::{DELAY_VARIABLE, HookPhase, HooksVersion},
    model::Cluster,
    names::nearest,
    ops::{
        AFTER_VARIABLES, CheckInput, HookRow, JobFacts, ObjectKind, Prepared, ROWS, examples, examples_of,
    },
    params::Overrides,
};

pub use effects::{OperationEffects, operation_effects};
pub use points::{PointHooks, PointKind, PointVariable, after_in_global, points};
pub use titles::directory_title;

/// The condition under which a variable is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// In every run.
    Always,
    /// Where it is given or applies; absent else.
    Sometimes,
}

impl Presence {
    /// In words, for a variable of this name.
    pub fn words(self, name: &str) -> &'static str {
        match self {
            Presence::Always => "always",
            Presence::Sometimes if name.contains("NICn_NETWORK_") => "for each in a network",
            Presence::Sometimes if name.contains("NICn_BRIDGE") => "for each on a bridge",
            Presence::Sometimes
                if ["n_NAME", "n_DRIVER", "n_VG", "n_PROVIDER"].iter().any(|end| name.ends_with(end)) =>
            {
                "for each that has one"
            }
            Presence::Sometimes if name == parameters::OTHER_HV => "for each that is set",
            Presence::Sometimes if is_one_of_many(name) => "for each",
            Presence::Sometimes if name == DELAY_VARIABLE => "when redelivered",
            Presence::Sometimes => "when given",
        }
    }
}

/// A variable of one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variable {
    /// Without prefix; `n` stands for a number, from 0.
    pub name: &'static str,
    /// When it is there.
    pub presence: Presence,
    /// Post scripts have `POST_NAME` too: its value after the operation.
    pub restated: bool,
    /// A value that it may have.
    pub example: String,
    pub meaning: &'static str,
}

/// One operation with hooks.
#[derive(Debug, Clone)]
pub struct OperationHooks {
    /// `GANETI_OP_ID`.
    pub op_id: &'static str,
    /// `GANETI_OP_CODE`.
    pub op_code: &'static str,
    /// `GANETI_OBJECT_TYPE`.
    pub object: &'static str,
    pub prefix: &'static str,
    /// Whether it runs hooks before.
    pub has_pre: bool,
    /// The commands that ask for it.
    pub commands: &'static str,
    /// The nodes that are asked, in words.
    pub pre_on: &'static str,
    /// The nodes that are told, in words.
    pub post_on: &'static str,
    /// The operation's own variables, by name.
    pub own: Vec<Variable>,
    /// The first example as a job would have it.
    pub example: Prepared,
}

/// All operations with hooks in one interface version.
#[derive(Debug, Clone)]
pub struct Reference {
    pub version: HooksVersion,
    /// In the order of the operations table.
    pub operations: Vec<OperationHooks>,
    /// Directories beside the operations' own.
    pub points: Vec<PointHooks>,
}

/// Variables of every operation, of the daemon's making included: when they are there and what they are.
const COMMON: [(&str, Presence, &str); 31] = [
    (
        "CALLER_ADDRESS",
        Presence::Always,
        "the caller's IP address, or the node of a local caller; may be empty",
    ),
    (
        "CALLER_GATEWAY",
        Presence::Always,
        "the gateway that passed the request on, as KIND:NAME; may be empty",
    ),
    ("CALLER_GROUPS", Presence::Always, "the caller's groups, separated by commas; may be empty"),
    ("CALLER_KIND", Presence::Always, "local, certificate, token, password, oidc or system"),
    (
        "CALLER_LOGIN_USER",
        Presence::Always,
        "a local caller's login user, which sudo does not change; may be empty",
    ),
    (
        "CALLER_NAME",
        Presence::Always,
        "the caller's name, unique only within its kind; USER/TOKEN for a token",
    ),
    ("CALLER_ROLE", Presence::Always, "the caller's role for this request: reader, operator or admin"),
    ("CHANGES_NOTHING", Presence::Always, "True if the operation only reads or checks, else False"),
    ("CLUSTER", Presence::Always, "the cluster's name"),
    ("DATA_DIR", Presence::Always, "directory with cluster data in plain files, such as ssconf_node_list"),
    ("DRY_RUN", Presence::Sometimes, "True in a dry run, in which the operation is not carried out"),
    (
        "EFFECTS",
        Presence::Always,
        "the kinds of the job's effects, separated by spaces; empty before it has a plan",
    ),
    (
        "HOOKS_DELAY_S",
        Presence::Sometimes,
        "in a post run that a node missed and gets later: seconds since the commit",
    ),
    ("HOOKS_PATH", Presence::Always, "the directory's prefix"),
    ("HOOKS_PHASE", Presence::Always, "PRE before the operation, POST after it; pre and post in version 2"),
    (
        "HOOKS_VERSION",
        Presence::Always,
        "1 or 2; a script that supports only another version should do nothing",
    ),
    ("HOOK_KILL_TIMEOUT_S", Presence::Always, "seconds until this script is killed"),
    ("HOST_NAME", Presence::Always, "the node on which the script runs"),
    ("HOST_TYPE", Presence::Always, "that node's role: MASTER or NODE"),
    ("JOB_ID", Presence::Always, "the job ID"),
    ("JOB_REASON", Presence::Always, "the reason given with --reason; may be empty"),
    (
        "JOB_USER",
        Presence::Always,
        "who submitted the job, for display; decide by CALLER_KIND and CALLER_NAME",
    ),
    ("MASTER", Presence::Always, "the master node's name"),
    ("OBJECT_TYPE", Presence::Always, "INSTANCE, NODE, CLUSTER, GROUP, NETWORK or SECURITY_GROUP"),
    (
        "OPERATION_PATH",
        Presence::Always,
        "a JSON file with the request, the user, the effects, and the object before and after",
    ),
    ("OP_CODE", Presence::Always, "the operation's name in Ganeti's source code"),
    ("OP_ID", Presence::Always, "the operation"),
    (
        "OP_TARGET",
        Presence::Always,
        "the instance, node, cluster, group or network that the operation acts on",
    ),
    (
        "PRESENT_STATE",
        Presence::Sometimes,
        "True if an existing instance is shown as a creation, by gnt-hooks audit or run --present",
    ),
    ("PROJECT", Presence::Always, "the project of the instance; empty if the job concerns none"),
    ("REPAIR", Presence::Always, "True if the master has submitted the job to mend a failure, else False"),
];

/// What the operations' own variables are.
const MEANINGS: [(&str, &str); 40] = [
    ("DISK_ID", "the mirror component's number, as gnt-instance info prints it"),
    ("DISK_NAME", "the disk's name, such as sda, or its index if it has none"),
    ("DISK_SIZE", "size of the first disk in MiB; 0 if there is none"),
    ("EXPORT_DO_SHUTDOWN", "True if the guest is shut down during the export, else False"),
    ("EXPORT_NODE", "the node that receives the export"),
    ("FORCE", "True if --force was given"),
    ("IGNORE_CONSISTENCY", "True if --ignore-consistency was given"),
    ("INSTANCE_ADD_MODE", "create, import (a backup or an OVF package), clone or restore (the trash)"),
    ("INSTANCE_DISK_SIZE", "size of the first disk in MiB; 0 if there is none"),
    ("INSTANCE_IP", "the instance's IP address after the operation, if it has one"),
    ("INSTANCE_NAME", "the instance"),
    ("INSTANCE_OS", "its OS definition, or none"),
    ("INSTANCE_PRIMARY", "its primary node before the operation"),
    ("INSTANCE_SECONDARIES", "its secondary nodes before the operation, separated by spaces; may be empty"),
    ("MEM_SIZE", "memory in MiB, after any change"),
    ("NEW_MASTER", "the master after the operation"),
    ("NEW_PRIMARY", "the primary node after the operation"),
    ("NEW_SECONDARY", "the node that receives the new component; may be the same node as before"),
    ("NODE_IPS", "its host's addresses, separated by spaces; empty if unknown"),
    ("NODE_NAME", "the node that the operation acts on, not the one on which the script runs"),
    ("NODE_OS_NAME", "its host's operating system, such as debian; empty if unknown"),
    ("NODE_OS_SP", "the system's service pack or patch level; empty if it has none"),
    ("NODE_OS_STRING", "the system's name and version on one line; empty if unknown"),
    ("NODE_OS_VERSION", "the system's version, such as 12; empty if unknown"),
    ("NODE_PIP", "that node's address for traffic between nodes"),
    ("NODE_SIP", "its address for disk replication; may equal NODE_PIP"),
    ("OLD_MASTER", "the master before the operation"),
    ("OLD_PRIMARY", "the primary node before the operation"),
    ("OLD_SECONDARY", "the node that had the component"),
    ("SNAPSHOT_NAME", "the snapshot that is taken, rolled back to or removed"),
    ("SRC_IMAGE", "for an import: the disk image file in the export; empty for an OVF package"),
    ("SRC_INSTANCE", "for a clone: the instance that is copied"),
    ("SRC_NODE", "for an import: the node that has the export or the uploaded disks"),
    ("SRC_PATH", "for an import: the export's directory or repository; empty for an OVF package"),
    ("SRC_SNAPSHOT", "for a clone of a snapshot: its name"),
    ("STANDBY_AGE", "the age of the standby instance's data, in seconds"),
    ("STANDBY_GENERATION", "the generation that it holds"),
    ("STANDBY_REMOTE", "the remote that it has followed"),
    ("SWAP_SIZE", "size of the second disk in MiB; 0 if there is none"),
    ("VCPUS", "number of vCPUs, after any change"),
];

/// Variables of every operation.
pub fn common_variables() -> impl Iterator<Item = (&'static str, Presence, &'static str)> {
    COMMON.into_iter()
}

fn is_common(name: &str) -> bool {
    COMMON.iter().any(|(common, ..)| *common == name)
}

/// A variable by the name that it is described under: `INSTANCE_NIC0_IP` is `INSTANCE_NICn_IP`, and a node's name is `name`.
pub fn described_name(name: &str) -> Cow<'_, str> {
    for stem in ["INSTANCE_NIC", "INSTANCE_DISK"] {
        let Some(rest) = name.strip_prefix(stem) else { continue };
        let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        if after.len() < rest.len() && after.starts_with('_') {
            return Cow::Owned(format!("{stem}n{after}"));
        }
    }
    if name.starts_with("NODE_TAGS_") {
        return Cow::Borrowed("NODE_TAGS_name");
    }
    if parameters::is_other_hv(name) {
        return Cow::Borrowed(parameters::OTHER_HV);
    }
    Cow::Borrowed(name)
}

/// Whether a described name stands for one variable for each disk, NIC, node or parameter.
pub fn is_one_of_many(described: &str) -> bool {
    described.contains("NICn_")
        || described.contains("DISKn_")
        || ["NODE_TAGS_name", parameters::OTHER_HV].contains(&described)
}

/// What a variable is in a version, and its name.
fn meaning_of(version: HooksVersion, name: &str) -> Option<(&'static str, &'static str)> {
    let newer = match version {
        HooksVersion::V1 => [].iter(),
        HooksVersion::V2 => v2::MEANINGS.iter(),
    };
    newer
        .chain(&MEANINGS)
        .copied()
        .chain(parameters::meanings())
        .chain(templates::meanings())
        .find(|(known, _)| *known == name)
}

/// The variables that examples of one operation have beyond the common ones.
fn own_variables(version: HooksVersion, examples: &[Prepared]) -> Vec<Variable> {
    let mut values: BTreeMap<Cow<'_, str>, Vec<&str>> = BTreeMap::new();
    for example in examples {
        // Of an example's NICs, disks and tags, the first one counts.
        let mut first = BTreeMap::new();
        for (name, value) in example.env.iter() {
            first.entry(described_name(name)).or_insert(value);
        }
        for (name, value) in first {
            values.entry(name).or_default().push(value);
        }
    }
    let post = examples.iter().flat_map(|example| example.env_post.iter());
    let restated: BTreeSet<Cow<'_, str>> =
        post.filter_map(|(name, _)| name.strip_prefix("POST_")).map(described_name).collect();
    values.retain(|name, _| !is_common(name) || restated.contains(name));
    let variable = |(name, values): (Cow<'_, str>, Vec<&str>)| {
        let (name, meaning) = meaning_of(version, &name)?;
        let is_always = values.len() == examples.len() && !is_one_of_many(name);
        Some(Variable {
            name,
            presence: if is_always { Presence::Always } else { Presence::Sometimes },
            restated: restated.contains(name),
            example: values.into_iter().find(|value| !value.is_empty()).unwrap_or_default().to_owned(),
            meaning,
        })
    };
    values.into_iter().filter_map(variable).collect()
}

/// Gives the example cluster all that has optional variables: named NICs in a network, and a parameter without effect.
fn with_optional_variables(mut cluster: Cluster) -> Cluster {
    let lan = examples::networked().networks.into_values().next().expect("the example has networks");
    cluster.instances.update(|instance| {
        for (index, nic) in instance.nics.iter_mut().enumerate() {
            nic.network = Some(lan.uuid);
            nic.name = nic.name.take().or_else(|| DeviceName::parse(&format!("eth{index}")));
        }
    });
    let ignored = Overrides::from_pairs([("migration_port", "8102")]).expect("it is a valid parameter");
    cluster.defaults.hv = cluster.defaults.hv.under(&ignored);
    cluster.networks.insert(lan.uuid, lan);
    cluster
}

/// The examples of all operations with hooks in a version, prepared as a job would have them, with the `OP_ID`. Those on
/// instances are there once more with their optional variables, where the operation can be done so.
pub fn prepared_examples(version: HooksVersion, dry_run: bool) -> Vec<(&'static str, Prepared)> {
    let mut all = Vec::new();
    for (index, row) in ROWS.iter().enumerate() {
        all.extend(
            prepared_examples_of(index, version, dry_run).into_iter().map(|prepared| (row.op_id, prepared)),
        );
    }
    all
}

/// The same for the row with this index in the operations table.
fn prepared_examples_of(index: usize, version: HooksVersion, dry_run: bool) -> Vec<Prepared> {
    let row = &ROWS[index];
    if row.prefix_in(version).is_none() {
        return Vec::new();
    }
    let mut all = Vec::new();
    let caller = Caller::example();
    for (mut cluster, context, op) in examples_of(index) {
        cluster.hooks.version = version;
        let prepare = |cluster: &Cluster| {
            let given =
                CheckInput { cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
            let project = (row.object == ObjectKind::Instance).then_some("default");
            op.prepare(given, &JobFacts { dry_run, caller: Some(&caller), project, ..JobFacts::example(17) })
        };
        all.push(prepare(&cluster).expect("an operation's own examples pass its check"));
        if row.object == ObjectKind::Instance {
            all.extend(prepare(&with_optional_variables(cluster)).ok());
        }
    }
    all
}

impl Reference {
    /// An interface version, from the operations table and its examples.
    pub fn new(version: HooksVersion) -> Self {
        Reference::of(version).clone()
    }

    /// Returns the same without a copy.
    pub fn of(version: HooksVersion) -> &'static Self {
        // Deriving it plans every example, and a daemon needs it for each hook set that it checks.
        static V1: LazyLock<Reference> = LazyLock::new(|| Reference::derive(HooksVersion::V1));
        static V2: LazyLock<Reference> = LazyLock::new(|| Reference::derive(HooksVersion::V2));
        match version {
            HooksVersion::V1 => &V1,
            HooksVersion::V2 => &V2,
        }
    }

    fn derive(version: HooksVersion) -> Self {
        let operations = (0..ROWS.len()).filter_map(|index| OperationHooks::of(index, version));
        Reference { version, operations: operations.cloned().collect(), points: points(version) }
    }

    /// The operation and the phase of a directory's name; `None` for one that no operation uses.
    pub fn of_directory(&self, name: &str) -> Option<(&OperationHooks, HookPhase)> {
        let mut all = self.operations.iter().flat_map(|operation| {
            let phases = operation.phases().into_iter().chain([HookPhase::Failed]);
            phases.map(move |phase| (operation, phase))
        });
        all.find(|(operation, phase)| phase.directory(operation.prefix) == name)
    }

    /// The point that a directory belongs to; `None` for those of operations.
    pub fn point(&self, directory: &str) -> Option<&PointHooks> {
        self.points.iter().find(|point| point.directory == directory)
    }

    /// Whether a variable (its name without prefix) is there in some directories only: a script that is run in several has
    /// to look where it is.
    pub fn is_set_somewhere(&self, name: &str) -> bool {
        let of_point = |point: &PointHooks| point.variables.iter().any(|(own, ..)| *own == name);
        !self.setters(name).is_empty() || self.points.iter().any(of_point)
    }

    /// Identifiers of the operations that set a variable (its name without prefix) of their own.
    pub fn setters(&self, name: &str) -> Vec<&'static str> {
        let name = described_name(name);
        let sets = |operation: &&OperationHooks| operation.own.iter().any(|variable| variable.name == name);
        self.operations.iter().filter(sets).map(|operation| operation.op_id).collect()
    }
}

impl Default for Reference {
    fn default() -> Self {
        Reference::new(HooksVersion::default())
    }
}

impl OperationHooks {
    /// Describes the row with this index in the operations table, if it has hooks in that version.
    fn of(index: usize, version: HooksVersion) -> Option<&'static Self> {
        type Derived = [OnceLock<Option<OperationHooks>>; ROWS.len()];
        static V1: Derived = [const { OnceLock::new() }; ROWS.len()];
        static V2: Derived = [const { OnceLock::new() }; ROWS.len()];
        let derived = match version {
            HooksVersion::V1 => &V1[index],
            HooksVersion::V2 => &V2[index],
        };
        derived.get_or_init(|| OperationHooks::derive(index, version)).as_ref()
    }

    fn derive(index: usize, version: HooksVersion) -> Option<Self> {
        let row = &ROWS[index];
        let hooks = row.hooks_in(version)?;
        let examples = prepared_examples_of(index, version, false);
        Some(OperationHooks {
            op_id: row.op_id,
            op_code: hooks.op_code,
            object: row.object.as_str(),
            prefix: hooks.prefix,
            has_pre: hooks.runs_in(HookPhase::Pre),
            commands: row.command,
            pre_on: hooks.pre_on.unwrap_or("no node"),
            post_on: hooks.post_on,
            own: own_variables(version, &examples),
            example: examples.into_iter().next()?,
        })
    }

    /// Finds the operation that has this pre directory. Unlike [`Reference::of`], it plans no other operation's examples.
    pub(crate) fn of_pre_directory(version: HooksVersion, name: &str) -> Option<&'static Self> {
        let has_it =
            |hooks: HookRow| hooks.runs_in(HookPhase::Pre) && HookPhase::Pre.directory(hooks.prefix) == name;
        OperationHooks::of(ROWS.iter().position(|row| row.hooks_in(version).is_some_and(has_it))?, version)
    }

    /// The phases that have a directory.
    pub fn phases(&self) -> Vec<HookPhase> {
        let pre = self.has_pre.then_some(HookPhase::Pre);
        pre.into_iter().chain([HookPhase::Post]).collect()
    }

    /// The nodes of a phase, in words.
    pub fn nodes_of(&self, phase: HookPhase) -> &'static str {
        match phase {
            HookPhase::Pre | HookPhase::Failed => self.pre_on,
            HookPhase::Post => self.post_on,
        }
    }

    /// Whether the operation sets a variable in a phase, its name without prefix.
    pub fn presence(&self, phase: HookPhase, name: &str) -> Option<Presence> {
        let after = AFTER_VARIABLES.iter().find(|(after, ..)| *after == name);
        if let Some((.., with_success)) = after {
            let is_there = self.example.policy.version.tells_of_job(phase)
                && (phase == HookPhase::Failed || *with_success);
            return is_there.then_some(Presence::Always);
        }
        let restated = name.strip_prefix("POST_").filter(|_| phase == HookPhase::Post);
        let described = described_name(restated.unwrap_or(name));
        let own = self.own.iter().find(|variable| variable.name == described);
        if restated.is_some() {
            return own.filter(|variable| variable.restated).map(|variable| variable.presence);
        }
        let own = own.map(|variable| variable.presence);
        own.or_else(|| COMMON.iter().find(|(common, ..)| *common == name).map(|(_, presence, _)| *presence))
    }

    /// The variable that was probably meant by a name that the operation does not set.
    pub fn nearest_variable(&self, name: &str) -> Option<&'static str> {
        let known = self.own.iter().map(|variable| variable.name);
        nearest(name, known.chain(COMMON.iter().map(|(common, ..)| *common)))
    }
}
