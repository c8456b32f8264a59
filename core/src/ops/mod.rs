//! The table of operations. Each operation has one file, one row in `operations!` and one protobuf message.
//!
//! Operations are grouped by object, as `<noun>/<verb>.rs`. They are built from `common`, and `rules` is applied to all of
//! them: imports run from `rules` to the operations to `common`. `needs` and `full_names` belong to this table, because
//! their types have variants for single operations. `desired` turns descriptions into operations.
//!
//! # Adding an operation
//!
//! Do the first three steps. The compiler or the named test then fails until each of the others is done.
//!
//! 1. In `core/src/ops/<noun>/<verb>.rs`, implement [`Operation`]: its [`Row`], locks, check, plan, hooks,
//!    redaction and examples. Override `placement` if it puts more on a node, `inquiry`, `os_use` or `adopted`
//!    if it needs more from nodes than its plan shows, and `properties` if any of [`Properties`] applies.
//!    Admission, effects, the guards and the engine follow from these: add nothing to the master.
//!    A project's operators may submit it only if its row has [`RequiredRole::Team`].
//! 2. Add the `mod` line to `core/src/ops/<noun>/mod.rs`.
//! 3. List it in `operations!` below. The property tests (laws) then run on its examples.
//! 4. List its fields in the table in `proto/src/convert/operation.rs` (compiler).
//! 5. Define its message in `proto/proto/muster/v1/operation.proto` (compiler).
//! 6. Add that message to `Operation` in the same file (compiler).
//! 7. Add its verb to `cli/src/args/<noun>.rs` (test `every_operation_has_its_verb`).
//! 8. Convert the verb to the operation in `cli/src/commands/<noun>.rs` (compiler).
//! 9. Write down the variables that its hooks must see in `core/src/ops/tests/hook_table_v2.rs`, taking them from
//!    Ganeti's behaviour rather than from this code (test `every_operation_with_hooks_does_what_its_rows_here_say`).
//!    List an operation without hooks in `hook_table_v2_rows.rs` instead.
//!
//! `docs/hooks/reference.md` is generated from the table; the test that compares them prints how to regenerate it. If the
//! operation introduces a hook variable, also describe the variable in `core/src/reference/v2.rs` and pass it to a real
//! script in `tests/it/hooks/variables.rs`. A test enforces each.

use serde::{Deserialize, Serialize};

use crate::{
    calls::Call,
    hooks::{EnvError, HookPhase, HooksVersion},
    locks::Locks,
    model::{Cluster, Instance},
    names::NodeName,
    params::ParamError,
    placement::Hosts,
    storage::VolumeId,
};

mod access;
mod backup;
mod burnin;
mod certificate;
mod cluster;
pub(crate) mod common;
pub mod desired;
mod disk;
pub mod examples;
mod firewall;
mod full_names;
mod ganeti;
mod group;
mod instance;
mod job;
mod mirror;
mod needs;
mod network;
mod node;
mod os;
mod remote;
mod rules;
mod schedule;
mod snapshot;
mod standby;
mod storage;
mod tags;
mod trash;
pub use schedule::settings::ScheduleSettings;

#[cfg(test)]
mod tests;

pub use crate::{
    amounts::{DISK_MIB_MAX, MEMORY_MIB_MAX, VCPUS_MAX},
    change::{Change, IpChange},
    hooks::GLOBAL_PREFIX,
    refusal::Refusal,
};
pub use common::condition::Condition;
pub use common::context::{PendingNode, Repair, SubmitContext};
pub use common::effects::{
    DataKind, DataLocation, EffectKind, EffectSummary, InstanceChange, JobEffect, JobEffects, ObjectChange,
};
pub use common::hooks::points::{
    ADDRESS_GIVEN_UP, ADDRESS_TAKEN, ADDRESS_VARIABLES, AFTER_VARIABLES, AddressPoint, CONSOLE_PREFIX,
    CONSOLE_VARIABLES, EVENT_POINTS, EventPoint, PLACE_CANDIDATES, PLACE_NODES, PLACE_VARIABLES,
    PlaceSubject, SYNC_PREFIX, SYNC_VARIABLES, address_env, address_points, console_env, direct_env,
    event_env, job_env, place_env, point_directories, roll_env, sync_env,
};
pub use common::hooks::{HookObject, HookRow, Hooks};
pub use common::placing::{OpenRoles, PlacementOptions, Survey, resolved};
pub use common::plan::{FollowUp, HookNodes, Plan, Prepared, Step, StepKind};
pub use common::planned_trash::{PlannedEntry, PlannedTrash};
pub use common::precondition::Precondition;
pub use common::properties::{GlobalGuard, Properties, Rescue};
pub use common::replica_check::{ReplicaCheck, ReplicaSource};
pub use full_names::KnownName;
pub use needs::{AdmissionFacts, HostNeed, Inquiry, OsNodes, OsUse, Preview};

/// The kind of object on which an operation acts (`GANETI_OBJECT_TYPE`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectKind {
    Instance,
    Node,
    Cluster,
    Group,
    Network,
    SecurityGroup,
}

impl ObjectKind {
    /// As scripts see it.
    pub fn as_str(self) -> &'static str {
        match self {
            ObjectKind::Instance => "INSTANCE",
            ObjectKind::Node => "NODE",
            ObjectKind::Cluster => "CLUSTER",
            ObjectKind::Group => "GROUP",
            ObjectKind::Network => "NETWORK",
            ObjectKind::SecurityGroup => "SECURITY_GROUP",
        }
    }
}

/// The privilege required to submit an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredRole {
    /// Also the operators of the instance's project, who may set only these fields.
    Team(&'static [&'static str]),
    /// Admins, and the logged-in user whom it concerns.
    Owner,
    /// The cluster's operators and admins.
    Operator,
    Admin,
    /// The local socket's admins: it needs the host itself.
    Local,
}

/// The constant properties of an operation: its row in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// `GANETI_OP_ID`; never made from a Rust name.
    pub op_id: &'static str,
    /// In words, with the target after them: `start of` web1.
    pub title: &'static str,
    /// An imperative verb phrase that the target completes: `start` web1, `grow a disk of` web1.
    pub action: &'static str,
    /// `GANETI_OBJECT_TYPE`.
    pub object: ObjectKind,
    /// Who may ask for it.
    pub required_role: RequiredRole,
    /// The commands that ask for it, separated by commas; empty if `gnt` has none.
    pub command: &'static str,
    /// `None` for operations without hooks in version 1.
    pub hooks1: Option<HookRow>,
    /// `None` for operations without hooks in version 2.
    pub hooks2: Option<HookRow>,
}

impl Row {
    /// With its target, in a word: `INSTANCE_START(web1)`.
    pub fn summary(&self, target: &str) -> String {
        format!("{}({target})", self.op_id.strip_prefix("OP_").unwrap_or(self.op_id))
    }

    /// The same for messages: `start of web1`.
    pub fn title_of(&self, target: &str) -> String {
        format!("{} {}", self.title, target_or_cluster(target))
    }

    /// Returns the action with its target, to follow `cannot` in errors: `start web1`.
    pub fn action_on(&self, target: &str) -> String {
        format!("{} {}", self.action, target_or_cluster(target))
    }

    /// Returns the title for any object: `start of an instance`.
    pub fn title_of_any(&self) -> String {
        let (noun, any) = match self.object {
            ObjectKind::Instance => ("instance", "an instance"),
            ObjectKind::Node => ("node", "a node"),
            ObjectKind::Cluster => ("cluster", "the cluster"),
            ObjectKind::Group => ("group", "a group"),
            ObjectKind::Network => ("network", "a network"),
            ObjectKind::SecurityGroup => ("security group", "a security group"),
        };
        match (self.title.strip_suffix(noun), self.title.strip_suffix(" to")) {
            (Some(title), _) => format!("{title}{any}"),
            // Its target is no cluster.
            (None, Some(title)) if self.object == ObjectKind::Cluster => title.to_owned(),
            (None, _) => format!("{} {any}", self.title),
        }
    }

    /// What it has of hooks in a version.
    pub fn hooks_in(&self, version: HooksVersion) -> Option<HookRow> {
        match version {
            HooksVersion::V1 => self.hooks1,
            HooksVersion::V2 => self.hooks2,
        }
    }

    /// The directory prefix in a version; `None` for an operation without hooks there.
    pub fn prefix_in(&self, version: HooksVersion) -> Option<&'static str> {
        self.hooks_in(version).map(|hooks| hooks.prefix)
    }

    /// `GANETI_OP_CODE` in a version: the operation's own identifier where it has no hooks there.
    pub fn code_in(&self, version: HooksVersion) -> &'static str {
        self.hooks_in(version).map_or(self.op_id, |hooks| hooks.op_code)
    }

    /// Whether it runs hooks in a phase, in a version.
    pub fn runs_in(&self, version: HooksVersion, phase: HookPhase) -> bool {
        self.hooks_in(version).is_some_and(|hooks| hooks.runs_in(phase))
    }
}

/// Returns the target as messages name it: an operation without one applies to the whole cluster.
fn target_or_cluster(target: &str) -> &str {
    if target.is_empty() { "the cluster" } else { target }
}

impl From<EnvError> for Refusal {
    fn from(error: EnvError) -> Self {
        Refusal::invalid(error.to_string())
    }
}

impl From<ParamError> for Refusal {
    fn from(error: ParamError) -> Self {
        Refusal::invalid(error.0)
    }
}

/// The inputs available to an operation's check and plan.
#[derive(Debug, Clone, Copy)]
pub struct CheckInput<'a> {
    /// The configuration, locks held.
    pub cluster: &'a Cluster,
    /// Drawn at submit.
    pub context: &'a SubmitContext,
    /// The node whose master daemon executes the job.
    pub local: &'a NodeName,
    /// Undos of ended jobs that could not be carried out and were not made good since.
    pub undone: &'a [Call],
    /// The nodes' resources, if they are known.
    pub hosts: Option<&'a Hosts>,
}

/// An operation. If it relies on a default method that it should override, the table's tests name its row.
pub trait Operation: Sized {
    /// The constant part of its row.
    const ROW: Row;
    type Checked;
    /// `GANETI_OP_TARGET`, and the part in brackets of a job's summary.
    fn target(&self) -> String;
    /// The instances and nodes in its record that the cluster has already.
    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        Vec::new()
    }
    /// Returns the options of an operation that can put more on a node. The engine checks the capacity for exactly those.
    fn placement(&self) -> Option<&PlacementOptions> {
        None
    }
    /// Returns the roles for which placement must choose nodes before the check.
    fn open_roles(&self, _cluster: &Cluster) -> Option<OpenRoles> {
        None
    }
    /// Names the nodes of the open roles, and replaces any that were chosen before.
    fn set_nodes(&mut self, _primary: Option<NodeName>, _secondary: Option<NodeName>) {}
    /// Returns what sets it apart for the engine and the master.
    fn properties(&self) -> Properties {
        Properties::default()
    }
    /// Lists the existing volumes that it adopts.
    fn adopted(&self) -> Vec<&VolumeId> {
        Vec::new()
    }
    /// Returns what the master must read from nodes before the operation can be locked and planned.
    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        None
    }
    /// Returns the OS definition that it relies on. `after` is the instance that it would commit.
    fn os_use(&self, _cluster: &Cluster, _after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
        None
    }
    /// Removes what readers of the job must not see: secrets, and what the master has read from nodes for it.
    /// There is no default, so that a new operation cannot show a secret by omission.
    fn redact(&mut self);
    /// Names only.
    fn locks(&self) -> Locks;
    /// Changes nothing.
    ///
    /// # Errors
    /// When the operation can't be begun, in words for the operator.
    fn check(&self, given: CheckInput<'_>) -> Result<Self::Checked, Refusal>;
    /// Whose scripts run and what they see, in the cluster's version of the hook interface; not asked of an operation that has no
    /// hooks there.
    fn hooks(&self, _given: CheckInput<'_>, _checked: &Self::Checked) -> Hooks {
        Hooks::none()
    }
    /// Steps with undo, then edits, then cleanups.
    fn plan(&self, given: CheckInput<'_>, checked: &Self::Checked) -> Plan;
    /// The laws run on these; at least one, more where plans differ in shape.
    fn examples() -> Vec<(Cluster, SubmitContext, Self)>;
}

macro_rules! operations {
    ($($object:ident :: $module:ident :: $name:ident),+ $(,)?) => {
        $(pub use $object::$module::$name;)+

        /// An operation with its parameters.
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "operation")]
        #[expect(clippy::large_enum_variant, reason = "a job holds one, and a box would hinder every pattern")]
        pub enum Op {
            $(#[doc = concat!("See `", stringify!($name), "`.")] $name($name),)+
        }

        $(impl From<$name> for Op {
            fn from(op: $name) -> Op {
                Op::$name(op)
            }
        })+

        impl Op {
            /// The constant part of the row.
            pub fn row(&self) -> &'static Row {
                match self { $(Op::$name(_) => &$name::ROW,)+ }
            }

            /// `GANETI_OP_TARGET`.
            pub fn target(&self) -> String {
                match self { $(Op::$name(op) => op.target(),)+ }
            }

            /// The operation in words, for messages: `start of web1`.
            pub fn title(&self) -> String {
                self.row().title_of(&self.target())
            }

            /// See [`Operation::properties`].
            pub fn properties(&self) -> Properties {
                match self { $(Op::$name(op) => op.properties(),)+ }
            }

            /// See [`Operation::adopted`].
            pub fn adopted(&self) -> Vec<&VolumeId> {
                match self { $(Op::$name(op) => op.adopted(),)+ }
            }

            /// See [`Operation::inquiry`].
            pub fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
                match self { $(Op::$name(op) => op.inquiry(cluster),)+ }
            }

            /// See [`Operation::os_use`].
            pub fn os_use(&self, cluster: &Cluster, after: Option<&Instance>) -> Option<(OsNodes, OsUse)> {
                match self { $(Op::$name(op) => op.os_use(cluster, after),)+ }
            }

            /// Returns the operation as readers may see it.
            #[must_use]
            pub fn redacted(&self) -> Op {
                let mut shown = self.clone();
                match &mut shown { $(Op::$name(op) => op.redact(),)+ }
                shown
            }

            fn known_names(&mut self) -> Vec<KnownName<'_>> {
                match self { $(Op::$name(op) => op.known_names(),)+ }
            }

            /// See [`Operation::placement`].
            pub fn placement(&self) -> Option<&PlacementOptions> {
                match self { $(Op::$name(op) => op.placement(),)+ }
            }

            /// See [`Operation::open_roles`].
            pub fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
                match self { $(Op::$name(op) => op.open_roles(cluster),)+ }
            }

            fn set_nodes(&mut self, primary: Option<NodeName>, secondary: Option<NodeName>) {
                match self { $(Op::$name(op) => op.set_nodes(primary, secondary),)+ }
            }

            /// Checks and plans it, without the rules that hold for all operations.
            fn own_plan(&self, given: CheckInput<'_>) -> Result<Plan, Refusal> {
                Ok(match self { $(Op::$name(op) => op.plan(given, &op.check(given)?),)+ })
            }

            /// The names that it locks.
            pub fn locks(&self) -> Locks {
                match self { $(Op::$name(op) => op.locks(),)+ }
            }

            /// Check, node sets, environment and plan, computed once.
            ///
            /// # Errors
            /// When the operation can't be begun.
            pub fn prepare(&self, given: CheckInput<'_>, job: &JobFacts<'_>) -> Result<Prepared, Refusal> {
                match self { $(Op::$name(op) => rules::prepare::prepare(op, given, job),)+ }
            }
        }

        pub const ROWS: &[Row] = &[$($name::ROW),+];

        /// The examples of the row with this index in [`ROWS`].
        pub(crate) fn examples_of(index: usize) -> Vec<(Cluster, SubmitContext, Op)> {
            let of_rows: [fn() -> Vec<(Cluster, SubmitContext, Op)>; ROWS.len()] = [$(|| {
                $name::examples().into_iter().map(|(cluster, context, op)| (cluster, context, Op::$name(op))).collect()
            }),+];
            of_rows[index]()
        }

        /// The examples of all rows.
        pub fn all_examples() -> Vec<(Cluster, SubmitContext, Op)> {
            (0..ROWS.len()).flat_map(examples_of).collect()
        }
    };
}

operations! {
    cluster::init::ClusterInit,
    cluster::master_failover::MasterFailover,
    node::add::NodeAdd,
    node::remove::NodeRemove,
    instance::add::InstanceAdd,
    backup::export::BackupExport,
    instance::start::InstanceStart,
    instance::shutdown::InstanceShutdown,
    instance::modify::InstanceModify,
    instance::failover::InstanceFailover,
    instance::remove::InstanceRemove,
    mirror::add::MirrorAdd,
    mirror::remove::MirrorRemove,
    disk::replace::DisksReplace,
    cluster::modify::ClusterModify,
    cluster::destroy::ClusterDestroy,
    node::modify::NodeModify,
    certificate::renew::CertificatesRenew,
    certificate::client_sign::ClientCertificateSign,
    certificate::client_revoke::ClientCertificateRevoke,
    job::repair::JobRepair,
    instance::reboot::InstanceReboot,
    instance::reinstall::InstanceReinstall,
    instance::rename::InstanceRename,
    disk::grow::DiskGrow,
    instance::migrate::InstanceMigrate,
    mirror::settle::MirrorsSettle,
    mirror::sync::MirrorsSync,
    group::add::GroupAdd,
    group::modify::GroupModify,
    group::remove::GroupRemove,
    group::rename::GroupRename,
    group::assign_nodes::GroupAssignNodes,
    network::add::NetworkAdd,
    network::remove::NetworkRemove,
    network::modify::NetworkModify,
    network::rename::NetworkRename,
    network::connect::NetworkConnect,
    network::disconnect::NetworkDisconnect,
    tags::set::TagsSet,
    tags::del::TagsDel,
    node::migrate::NodeMigrate,
    node::evacuate::NodeEvacuate,
    instance::multi_alloc::InstanceMultiAlloc,
    instance::r#move::InstanceMove,
    disk::recreate::DisksRecreate,
    cluster::rename::ClusterRename,
    cluster::verify::ClusterVerify,
    backup::remove::BackupRemove,
    os::modify::OsModify,
    os::add::OsAdd,
    os::remove::OsRemove,
    node::recover::NodeRecover,
    node::fence::NodeFence,
    node::rejoin::NodeRejoin,
    node::maintenance::NodeMaintenance,
    node::roll::NodeRoll,
    cluster::roll::ClusterRoll,
    storage::add::StorageAdd,
    storage::modify::StorageModify,
    storage::remove::StorageRemove,
    disk::activate::DisksActivate,
    disk::deactivate::DisksDeactivate,
    snapshot::create::SnapshotCreate,
    snapshot::rollback::SnapshotRollback,
    snapshot::remove::SnapshotRemove,
    backup::verify::BackupVerify,
    schedule::add::ScheduleAdd,
    schedule::modify::ScheduleModify,
    schedule::remove::ScheduleRemove,
    ganeti::cluster::GanetiClusterImport,
    ganeti::import::GanetiInstanceImport,
    ganeti::give_back::GanetiGiveBack,
    ganeti::finish::GanetiFinish,
    cluster::reconcile::ClusterReconcile,
    cluster::balance::ClusterBalance,
    node::failover::NodeFailover,
    instance::rebuild::InstanceRebuild,
    access::project_add::ProjectAdd,
    access::project_modify::ProjectModify,
    access::project_remove::ProjectRemove,
    access::grant_add::GrantAdd,
    access::grant_remove::GrantRemove,
    access::user_add::UserAdd,
    access::user_modify::UserModify,
    access::user_remove::UserRemove,
    access::token_add::TokenAdd,
    access::token_remove::TokenRemove,
    access::token_resume::TokenResume,
    access::external_user_remove::ExternalUserRemove,
    access::oidc_set::OidcSet,
    instance::apply::InstanceApply,
    network::apply::NetworkApply,
    remote::add::RemoteAdd,
    remote::modify::RemoteModify,
    remote::remove::RemoteRemove,
    remote::check::RemoteCheck,
    remote::prune::RemotePrune,
    remote::save::RemoteSave,
    backup::upload::BackupUpload,
    backup::drill::BackupDrill,
    instance::restore::InstanceRestore,
    backup::site::SiteRestore,
    access::login_policy_set::LoginPolicySet,
    os::capture::OsCapture,
    instance::while_stopped::InstanceWhileStopped,
    disk::trim::InstanceTrim,
    disk::fstrim::InstanceFstrim,
    burnin::workflow::ClusterBurnin,
    burnin::check::BurninCheck,
    firewall::add::SecurityGroupAdd,
    firewall::modify::SecurityGroupModify,
    firewall::remove::SecurityGroupRemove,
    firewall::apply::SecurityGroupApply,
    standby::follow::StandbyFollow,
    standby::update::StandbyUpdate,
    standby::promote::InstancePromote,
    standby::promote_all::BackupPromote,
    trash::restore::TrashRestore,
    trash::revert::TrashRevert,
    trash::purge::TrashPurge,
}

pub use access::{login_policy_set::FactorRule, project_settings::ProjectSettings};
pub use backup::choice::BackupChoice;
pub use backup::export::ExportContext;
pub use backup::files::{FileAccess, FileRequest};
pub use backup::{listed::Listed, site::SiteSurvey};
pub use cluster::balance::BalanceStep;
pub use cluster::defaults::DefaultsChange;
pub use cluster::hook_limits::{DirectoryChange, HookLimitsChange};
pub use cluster::hook_modes::ModeChange;
pub(crate) use cluster::master_failover::master_edits;
pub use cluster::modify::OnErrorChange;
pub use cluster::reconcile::Reconciliation;
pub use cluster::roll::RollAction;
pub use common::hooks::directories::{follows_master, hook_directories, is_master_only, used_directories};
pub use common::hooks::job_facts::JobFacts;
pub use common::hooks::unused_directory::UnusedDirectory;
pub use common::pending_addresses::PendingAddresses;
pub use ganeti::trial::try_import;
pub use instance::add::clone::CloneSource;
pub use instance::add::import::{ImportSource, Omitted};
pub use instance::parts::hotplug::Hotplug;
pub use instance::reboot::RebootKind;
pub use instance::shutdown::TIMEOUT_S_MAX as SHUTDOWN_TIMEOUT_S_MAX;
pub use node::evacuate::EvacuationScope;
pub use node::fencing::{lost_host_steps, steps_for_guests};
pub use os::disk_upload::DiskUpload;
pub use remote::settings::RemoteSettings;
pub use rules::prepare::cluster_for;
pub use rules::{authorize::Authorized, delegation::image_owner};
pub use standby::{follow::StandbySettings, update::ChosenOffer};
pub use trash::common::TrashNeeds;
