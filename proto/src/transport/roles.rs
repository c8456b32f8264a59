//! Authorization: the roles, and one table of the roles that may call each method of each service.
//!
//! A new method needs a row in [`METHODS`], or it cannot be called. A test compares the table with the compiled
//! descriptors, and reports each method without a row and each row without a method.
use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    str::FromStr,
    sync::LazyLock,
};

use muster_core::{access::Need, certificates};
use serde::{Deserialize, Serialize};

/// Metadata by which a node that refuses a master, for its epoch or its key, says which epoch it has seen.
pub const EPOCH_SEEN: &str = "muster-epoch-seen";

/// A caller's role in this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A caller without a certificate: may enrol.
    None,
    /// Lists, shows, follows.
    Reader,
    /// Also submits and cancels.
    Operator,
    /// Also tokens, certificates, cluster parameters.
    Admin,
    /// A node daemon.
    Node,
    /// The master.
    Master,
}

/// The roles a client certificate can carry; each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientRole {
    /// Lists, shows, follows.
    Reader,
    /// Also submits and cancels.
    Operator,
    /// Also tokens, certificates, cluster parameters.
    Admin,
}

impl Role {
    const ALL: [Self; 6] = [Self::None, Self::Reader, Self::Operator, Self::Admin, Self::Node, Self::Master];

    const fn bit(self) -> u8 {
        match self {
            Self::None => 0b00_0001,
            Self::Reader => 0b00_0010,
            Self::Operator => 0b00_0100,
            Self::Admin => 0b00_1000,
            Self::Node => 0b01_0000,
            Self::Master => 0b10_0000,
        }
    }

    /// Returns the role of a client; `None` for daemons and strangers.
    pub fn of_client(self) -> Option<certificates::ClientRole> {
        match self {
            Self::Reader => Some(certificates::ClientRole::Reader),
            Self::Operator => Some(certificates::ClientRole::Operator),
            Self::Admin => Some(certificates::ClientRole::Admin),
            Self::None | Self::Node | Self::Master => None,
        }
    }

    /// Whether this is admin.
    pub fn is_admin(self) -> bool {
        self == Self::Admin
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::None => "none",
            Self::Reader => "reader",
            Self::Operator => "operator",
            Self::Admin => "admin",
            Self::Node => "node",
            Self::Master => "master",
        })
    }
}

impl From<ClientRole> for Role {
    fn from(role: ClientRole) -> Self {
        match role {
            ClientRole::Reader => Self::Reader,
            ClientRole::Operator => Self::Operator,
            ClientRole::Admin => Self::Admin,
        }
    }
}

impl fmt::Display for ClientRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Role::from(*self).fmt(f)
    }
}

/// An invalid client role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a client's role must be reader, operator or admin")]
pub struct ClientRoleError;

impl FromStr for ClientRole {
    type Err = ClientRoleError;

    fn from_str(text: &str) -> Result<Self, ClientRoleError> {
        match text {
            "reader" => Ok(Self::Reader),
            "operator" => Ok(Self::Operator),
            "admin" => Ok(Self::Admin),
            _ => Err(ClientRoleError),
        }
    }
}

/// A set of roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles(u8);

impl Roles {
    /// Whoever asks.
    pub const ANYONE: Self = Self(0b11_1111);
    /// Reader and above.
    pub const READER: Self = Self(Role::Reader.bit() | Self::OPERATOR.0);
    /// Operator and above.
    pub const OPERATOR: Self = Self(Role::Operator.bit() | Self::ADMIN.0);
    /// Admin.
    pub const ADMIN: Self = Self(Role::Admin.bit());
    /// Node daemons.
    pub const NODE: Self = Self(Role::Node.bit());
    /// The master.
    pub const MASTER: Self = Self(Role::Master.bit());

    /// A role in a project is enough. The handler must then show and change only what belongs to that project.
    const IN_PROJECTS: Self = Self(0b0100_0000);
    /// Every authenticated client, even one without a role.
    const CLIENT: Self = Self(0b1000_0000).or(Self::READER);

    /// Returns what a client needs; `None` if being authenticated is enough.
    pub fn need(self) -> Option<Need> {
        let least = Role::ALL.into_iter().filter(|role| self.contains(*role)).find_map(Role::of_client);
        let least = least.unwrap_or(certificates::ClientRole::Admin);
        let need =
            if self.0 & Self::IN_PROJECTS.0 == 0 { Need::Cluster(least) } else { Need::Somewhere(least) };
        (self != Self::CLIENT).then_some(need)
    }

    /// Both sets.
    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the role is in the set.
    pub const fn contains(self, role: Role) -> bool {
        self.0 & role.bit() != 0
    }
}

impl fmt::Display for Roles {
    /// The least role of a client that will do, and the daemons' roles: `operator`, `reader, node or master`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = Vec::new();
        let mut client = false;
        for role in Role::ALL.into_iter().filter(|role| self.contains(*role)) {
            let of_client = matches!(role, Role::Reader | Role::Operator | Role::Admin);
            if !(of_client && client) {
                names.push(role.to_string());
            }
            client |= of_client;
        }
        match names.split_last() {
            None => f.write_str("nobody"),
            Some((last, [])) => f.write_str(last),
            Some((last, rest)) => write!(f, "{} or {last}", rest.join(", ")),
        }
    }
}

/// The stream by which a client's load balancer learns which master candidate serves it.
pub const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";

const TEAM_READER: Roles = Roles::READER.or(Roles::IN_PROJECTS);
const TEAM_OPERATOR: Roles = Roles::OPERATOR.or(Roles::IN_PROJECTS);
const PROBE: Roles = Roles::READER.or(Roles::NODE).or(Roles::MASTER);
const REFLECTION: Roles = Roles::READER.or(Roles::MASTER);

/// Every method of every service, and who may call it.
pub const METHODS: &[(&str, Roles)] = &[
    // Every daemon. A master daemon's port also serves these to tokens, and the watch to anyone: see `gate`.
    ("/grpc.health.v1.Health/Check", PROBE),
    (HEALTH_WATCH, PROBE),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", REFLECTION),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", REFLECTION),
    // Master daemon, for hosts that are to become nodes.
    ("/muster.v1.EnrolmentService/Enrol", Roles::ANYONE),
    ("/muster.v1.EnrolmentService/Collect", Roles::ANYONE),
    // Master daemon, for people and programs.
    ("/muster.v1.TokenService/CreateToken", Roles::ADMIN),
    ("/muster.v1.TokenService/ListPending", Roles::OPERATOR),
    ("/muster.v1.TokenService/RejectPending", Roles::ADMIN),
    ("/muster.v1.OperationService/Submit", TEAM_OPERATOR),
    ("/muster.v1.OperationService/Preview", TEAM_OPERATOR),
    ("/muster.v1.DesiredStateService/PlanChange", TEAM_OPERATOR),
    ("/muster.v1.JobService/GetJob", TEAM_READER),
    ("/muster.v1.JobService/ListJobs", TEAM_READER),
    ("/muster.v1.JobService/FollowJob", TEAM_READER),
    ("/muster.v1.JobService/CancelJob", TEAM_OPERATOR),
    ("/muster.v1.JobService/RetryJob", TEAM_OPERATOR),
    ("/muster.v1.JobService/DecideJob", TEAM_OPERATOR),
    ("/muster.v1.JobService/ArchiveJobs", Roles::OPERATOR),
    ("/muster.v1.JobService/GetQueue", Roles::READER),
    ("/muster.v1.JobService/SetQueue", Roles::ADMIN),
    ("/muster.v1.JobFilterService/ListJobFilters", Roles::READER),
    ("/muster.v1.JobFilterService/PutJobFilter", Roles::ADMIN),
    ("/muster.v1.JobFilterService/DeleteJobFilter", Roles::ADMIN),
    ("/muster.v1.WatcherService/GetWatcher", Roles::READER),
    ("/muster.v1.WatcherService/CompareWithNodes", Roles::READER),
    ("/muster.v1.WatcherService/SetWatcher", Roles::ADMIN),
    ("/muster.v1.PlacementService/PlanBalance", Roles::READER),
    ("/muster.v1.PlacementService/GetCapacity", Roles::READER),
    ("/muster.v1.PlacementService/ExportState", Roles::READER),
    ("/muster.v1.QueryService/GetCluster", TEAM_READER),
    ("/muster.v1.QueryService/ListNodes", Roles::READER),
    ("/muster.v1.QueryService/ListInstances", TEAM_READER),
    ("/muster.v1.QueryService/ListExports", TEAM_READER),
    ("/muster.v1.QueryService/ListTrash", TEAM_READER),
    ("/muster.v1.QueryService/ListGroups", TEAM_READER),
    ("/muster.v1.QueryService/ListNetworks", TEAM_READER),
    ("/muster.v1.QueryService/ListTags", TEAM_READER),
    ("/muster.v1.QueryService/ListNodeHooks", Roles::READER),
    ("/muster.v1.QueryService/Explain", Roles::READER),
    ("/muster.v1.QueryService/Verify", Roles::READER),
    ("/muster.v1.QueryService/ListNodeOses", TEAM_READER),
    ("/muster.v1.QueryService/ListPools", TEAM_READER),
    ("/muster.v1.SummaryService/SummarizeInstances", TEAM_READER),
    ("/muster.v1.SummaryService/SummarizeNodes", Roles::READER),
    ("/muster.v1.SummaryService/FindJobs", TEAM_READER),
    ("/muster.v1.SummaryService/FindInstances", TEAM_READER),
    ("/muster.v1.SummaryService/FindExports", TEAM_READER),
    ("/muster.v1.ScheduleService/ListSchedules", TEAM_READER),
    ("/muster.v1.FirewallService/ListSecurityGroups", TEAM_READER),
    ("/muster.v1.FirewallService/ExplainConnection", TEAM_READER),
    ("/muster.v1.OffsiteService/GetOffsiteStatus", TEAM_READER),
    ("/muster.v1.OffsiteService/ListRemoteBackups", TEAM_OPERATOR),
    ("/muster.v1.OffsiteService/StoreRemoteSecrets", Roles::ADMIN),
    ("/muster.v1.BackupFileService/ListBackupFiles", TEAM_OPERATOR),
    ("/muster.v1.BackupFileService/GetBackupFile", TEAM_OPERATOR),
    ("/muster.v1.QueryService/GetMetrics", Roles::READER),
    ("/muster.v1.QueryService/WatchCluster", TEAM_READER),
    ("/muster.v1.QueryService/InstanceConsole", TEAM_OPERATOR),
    ("/muster.v1.QueryService/InstanceScreen", TEAM_OPERATOR),
    ("/muster.v1.QueryService/GetInstanceLog", TEAM_OPERATOR),
    ("/muster.v1.BackupService/Backup", Roles::ADMIN),
    ("/muster.v1.BackupService/ExportKeys", Roles::ADMIN),
    ("/muster.v1.CommandService/RunCommand", Roles::ADMIN),
    ("/muster.v1.CommandService/CopyFile", Roles::ADMIN),
    ("/muster.v1.ImageService/CheckImageName", TEAM_OPERATOR),
    ("/muster.v1.ImageService/UploadImage", TEAM_OPERATOR),
    ("/muster.v1.ImageService/DiscardUpload", TEAM_OPERATOR),
    ("/muster.v1.OvfService/PlanOvfImport", Roles::ADMIN),
    ("/muster.v1.HookSetService/SyncHookSet", Roles::ADMIN),
    ("/muster.v1.HookSetService/DiffHookSets", Roles::READER),
    ("/muster.v1.HookSetService/ForgetHookCopies", Roles::ADMIN),
    ("/muster.v1.HookRunsService/RunAgain", Roles::ADMIN),
    ("/muster.v1.HookRunsService/ListHookRuns", Roles::READER),
    ("/muster.v1.HookRunsService/ListPostRuns", Roles::READER),
    ("/muster.v1.HookRunsService/DismissPostRuns", Roles::ADMIN),
    ("/muster.v1.HookRunsService/ListHookCases", Roles::ADMIN),
    ("/muster.v1.HookRunsService/RehearseLoss", Roles::ADMIN),
    ("/muster.v1.HookRunsService/Rehearse", Roles::ADMIN),
    ("/muster.v1.PresentStateService/AuditGuards", Roles::ADMIN),
    ("/muster.v1.PresentStateService/ReplayPresentState", Roles::ADMIN),
    ("/muster.v1.AccessService/GetCaller", Roles::CLIENT),
    ("/muster.v1.AccessService/ListProjects", Roles::CLIENT),
    ("/muster.v1.AccessService/ListAccess", Roles::CLIENT),
    ("/muster.v1.AccessService/Logout", Roles::CLIENT),
    ("/muster.v1.AccessService/CheckOidc", Roles::ADMIN),
    ("/muster.v1.AccessService/EndSessions", Roles::ADMIN),
    ("/muster.v1.AccessService/SearchAudit", Roles::ADMIN),
    ("/muster.v1.HealthService/GetStatus", TEAM_READER),
    ("/muster.v1.HealthService/WatchEvents", TEAM_READER),
    ("/muster.v1.HealthService/AddSilence", Roles::OPERATOR),
    ("/muster.v1.HealthService/RemoveSilence", Roles::OPERATOR),
    ("/muster.v1.NotificationService/ListTargets", Roles::ADMIN),
    ("/muster.v1.NotificationService/SetTarget", Roles::ADMIN),
    ("/muster.v1.NotificationService/RemoveTarget", Roles::ADMIN),
    ("/muster.v1.NotificationService/TestTarget", Roles::ADMIN),
    ("/muster.v1.LoginService/GetLoginMethods", Roles::READER),
    ("/muster.v1.LoginService/BeginOidcLogin", Roles::READER),
    ("/muster.v1.LoginService/Login", Roles::READER),
    ("/muster.v1.LoginService/ReportLogin", Roles::READER),
    ("/muster.v1.LoginService/ReportCertificate", Roles::READER),
    // Master daemons of master candidates, for each other.
    ("/muster.v1.MasterService/Exchange", Roles::MASTER),
    ("/muster.v1.MasterService/TakeCopy", Roles::MASTER),
    ("/muster.v1.MasterService/Invite", Roles::MASTER),
    ("/muster.v1.MasterService/Dismiss", Roles::MASTER),
    // And for people on the same host.
    ("/muster.v1.MasterService/TakeOver", Roles::ADMIN),
    // Node daemons, for the master.
    ("/muster.v1.AgentService/Hello", Roles::MASTER),
    ("/muster.v1.AgentService/EndJob", Roles::MASTER),
    ("/muster.v1.AgentService/PutFacts", Roles::MASTER),
    ("/muster.v1.AgentService/Watch", Roles::MASTER),
    ("/muster.v1.AgentService/MakeSigningRequest", Roles::MASTER),
    ("/muster.v1.AgentService/InstallCertificate", Roles::MASTER),
    ("/muster.v1.AgentService/Leave", Roles::MASTER),
    ("/muster.v1.AgentService/TrustMaster", Roles::MASTER),
    ("/muster.v1.AgentService/Fence", Roles::MASTER),
    ("/muster.v1.AgentService/HoldAddress", Roles::MASTER),
    ("/muster.v1.HookService/RunHooks", Roles::MASTER),
    ("/muster.v1.HookService/RunScript", Roles::MASTER),
    ("/muster.v1.HookService/ListHooks", Roles::MASTER),
    ("/muster.v1.HookService/SyncHooks", Roles::MASTER),
    ("/muster.v1.HookService/CheckHookSet", Roles::MASTER),
    ("/muster.v1.HookService/RehearseHooks", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/ReadHookOrigin", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/SetHookOrigins", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/GetHookCopy", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/PutHookCopy", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/GetHookCopyFile", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/PutHookCopyFile", Roles::MASTER),
    ("/muster.v1.NodeHookCopyService/CheckHookCopies", Roles::MASTER),
    ("/muster.v1.NodeService/Execute", Roles::MASTER),
    ("/muster.v1.NodeService/ReadImage", Roles::MASTER),
    ("/muster.v1.NodeService/WriteImage", Roles::MASTER),
    ("/muster.v1.NodeService/ListOses", Roles::MASTER),
    ("/muster.v1.NodeService/Console", Roles::MASTER),
    ("/muster.v1.NodeService/Screen", Roles::MASTER),
    ("/muster.v1.NodeService/ReadGuestLog", Roles::MASTER),
    ("/muster.v1.NodeService/AskAgents", Roles::MASTER),
    ("/muster.v1.NodeService/GrantPermits", Roles::MASTER),
    ("/muster.v1.NodeFirewallService/SetPolicy", Roles::MASTER),
    ("/muster.v1.NodeFirewallService/ReadCounters", Roles::MASTER),
    ("/muster.v1.NodeFirewallService/ListConnections", Roles::MASTER),
    ("/muster.v1.NodeFirewallService/AddConnections", Roles::MASTER),
    ("/muster.v1.NodeBackupFileService/Read", Roles::MASTER),
    ("/muster.v1.NodeService/ProbeHost", Roles::MASTER),
    ("/muster.v1.NodeService/CheckRestart", Roles::MASTER),
    ("/muster.v1.NodeService/InspectFirmware", Roles::MASTER),
    ("/muster.v1.NodeService/ListLabels", Roles::MASTER),
    ("/muster.v1.NodeService/SyncTrash", Roles::MASTER),
    ("/muster.v1.NodeService/QueryPool", Roles::MASTER),
    ("/muster.v1.NodeService/ReadGaneti", Roles::MASTER),
    ("/muster.v1.NodeService/ReadManifest", Roles::MASTER),
    ("/muster.v1.NodeService/QueryRemote", Roles::MASTER),
    ("/muster.v1.NodeService/StageConfiguration", Roles::MASTER),
    ("/muster.v1.NodeService/ListBackups", Roles::MASTER),
    ("/muster.v1.HostShutdownService/StopGuests", Roles::MASTER),
    ("/muster.v1.HostShutdownService/AllowGuests", Roles::MASTER),
    ("/muster.v1.HostShutdownService/ReleaseGuests", Roles::MASTER),
    ("/muster.v1.NodeImageService/StoreImage", Roles::MASTER),
    ("/muster.v1.NodeImageService/SendImage", Roles::MASTER),
    ("/muster.v1.NodeImageService/CheckImage", Roles::MASTER),
    ("/muster.v1.NodeImageService/DeleteImage", Roles::MASTER),
    ("/muster.v1.TransferService/Offer", Roles::MASTER),
    ("/muster.v1.TransferService/Pull", Roles::MASTER),
    ("/muster.v1.NodeCommandService/Run", Roles::MASTER),
    ("/muster.v1.NodeCommandService/PutFile", Roles::MASTER),
];

/// Who may call the method with this path; `None` for what is no method.
pub fn roles_for(path: &str) -> Option<Roles> {
    static BY_PATH: LazyLock<HashMap<&str, Roles>> = LazyLock::new(|| METHODS.iter().copied().collect());
    BY_PATH.get(path).copied()
}

/// Whether a method is one that the elected master serves to clients, and authorizes by their grants.
pub fn is_for_clients(path: &str) -> bool {
    let is_of_leader = path.starts_with("/muster.v1.") && !path.starts_with("/muster.v1.MasterService/");
    is_of_leader && roles_for(path).is_some_and(|it| it.contains(Role::Admin) && !it.contains(Role::None))
}

/// Whether a method is one of gRPC's own: health or reflection.
pub fn is_standard(path: &str) -> bool {
    path.starts_with("/grpc.")
}

/// Lists the services of a master daemon. Those of node daemons have no method for an admin.
pub(super) fn master_service_names() -> BTreeSet<&'static str> {
    let paths = METHODS.iter().filter(|(_, roles)| roles.contains(Role::Admin)).map(|(path, _)| *path);
    paths.filter_map(|path| path.split('/').nth(1)).collect()
}

/// Describes a method, for refusals.
pub fn purpose(path: &str) -> Option<&'static str> {
    Some(match path.strip_prefix("/muster.v1.")? {
        "TokenService/CreateToken" => "creating a token",
        "TokenService/ListPending" => "listing join requests",
        "TokenService/RejectPending" => "rejecting a join request",
        "OperationService/Submit" => "submitting an operation",
        "OperationService/Preview" => "previewing an operation",
        "DesiredStateService/PlanChange" => "planning a change",
        "JobService/CancelJob" => "canceling a job",
        "JobService/RetryJob" => "retrying a job",
        "JobService/DecideJob" => "approving or rejecting a job",
        "HookRunsService/DismissPostRuns" => "dismissing failed post hooks",
        "JobService/ArchiveJobs" => "archiving jobs",
        "JobFilterService/PutJobFilter" | "JobFilterService/DeleteJobFilter" => "changing the job filters",
        "JobService/SetQueue" => "changing the job queue",
        "WatcherService/SetWatcher" => "pausing or continuing the watcher",
        "QueryService/InstanceConsole" => "opening an instance's console",
        "QueryService/InstanceScreen" => "opening an instance's screen",
        "QueryService/GetInstanceLog" => "reading an instance's console log",
        "BackupService/Backup" => "backing up the cluster's configuration",
        "BackupService/ExportKeys" => "exporting the cluster's keys",
        "CommandService/RunCommand" => "running a command on nodes",
        "CommandService/CopyFile" => "copying a file to nodes",
        "ImageService/CheckImageName" | "ImageService/UploadImage" => "uploading an image",
        "ImageService/DiscardUpload" => "discarding an upload",
        "OvfService/PlanOvfImport" => "importing an OVF package",
        "MasterService/TakeOver" => "making another host the master",
        "HookSetService/SyncHookSet" => "syncing the hook set",
        "HookSetService/ForgetHookCopies" => "ending copies of hook scripts",
        "HookRunsService/RunAgain" => "rerunning hooks",
        "HookRunsService/RehearseLoss" => "rehearsing the loss of a node",
        "HookRunsService/ListHookCases" => "listing recorded hook environments",
        "HookRunsService/Rehearse" => "rehearsing hooks on nodes",
        "PresentStateService/AuditGuards" => "auditing instances",
        "PresentStateService/ReplayPresentState" => "replaying the present state to a script",
        "AccessService/CheckOidc" => "testing single sign-on",
        "AccessService/EndSessions" => "ending a user's sessions",
        "AccessService/SearchAudit" => "reading the audit trail",
        "HealthService/AddSilence" | "HealthService/RemoveSilence" => "changing silences",
        "OffsiteService/ListRemoteBackups" => "listing the backups on a remote",
        "BackupFileService/ListBackupFiles" | "BackupFileService/GetBackupFile" => {
            "reading the files of a backup"
        }
        "OffsiteService/StoreRemoteSecrets" => "storing the secrets of a remote",
        "NotificationService/ListTargets" => "listing notification targets",
        "NotificationService/SetTarget" | "NotificationService/RemoveTarget" => {
            "changing notification targets"
        }
        "NotificationService/TestTarget" => "sending a test notification",
        "QueryService/ListNodes" | "SummaryService/SummarizeNodes" => "listing nodes",
        "QueryService/Verify" => "verifying the cluster",
        "QueryService/GetMetrics" => "reading the master's metrics",
        "QueryService/Explain"
        | "QueryService/ListNodeHooks"
        | "HookSetService/DiffHookSets"
        | "HookRunsService/ListPostRuns"
        | "HookRunsService/ListHookRuns" => "looking at hooks",
        "JobService/GetQueue" => "looking at the job queue",
        "JobFilterService/ListJobFilters" => "listing job filters",
        "WatcherService/GetWatcher" => "looking at the watcher",
        "WatcherService/CompareWithNodes" => "comparing the configuration with the nodes",
        "PlacementService/PlanBalance" | "PlacementService/GetCapacity" | "PlacementService/ExportState" => {
            "looking at the cluster's capacity"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    fn methods_of(descriptors: &[u8]) -> BTreeSet<String> {
        let set = FileDescriptorSet::decode(descriptors).unwrap();
        let mut methods = BTreeSet::new();
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    methods.insert(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
                }
            }
        }
        methods
    }

    #[test]
    fn every_method_has_one_row_and_every_row_a_method() {
        let mut methods = methods_of(crate::DESCRIPTORS);
        assert!(!methods.is_empty());
        methods.extend(methods_of(tonic_health::pb::FILE_DESCRIPTOR_SET));
        methods.extend(methods_of(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET));
        methods.extend(methods_of(tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET));
        let rows: BTreeSet<String> = METHODS.iter().map(|(path, _)| (*path).to_owned()).collect();
        let missing: Vec<_> = methods.difference(&rows).collect();
        let surplus: Vec<_> = rows.difference(&methods).collect();
        assert!(missing.is_empty(), "methods without a row: {missing:?}");
        assert!(surplus.is_empty(), "rows without a method: {surplus:?}");
        assert_eq!(rows.len(), METHODS.len(), "a method has two rows");
    }

    #[test]
    fn only_enrolment_is_open_to_callers_without_a_certificate() {
        for (path, roles) in METHODS {
            assert_eq!(roles.contains(Role::None), path.contains("EnrolmentService"), "{path}");
        }
    }

    #[test]
    fn the_master_lists_its_own_services_and_none_of_a_node() {
        let names = master_service_names();
        for own in ["grpc.health.v1.Health", "muster.v1.JobService", "muster.v1.MasterService"] {
            assert!(names.contains(own), "{own}");
        }
        assert!(
            names.iter().all(|name| !name.contains(".Node") && !name.ends_with(".AgentService")),
            "{names:?}"
        );
    }

    #[test]
    fn a_clients_role_includes_those_below_it() {
        for (path, roles) in METHODS {
            assert!(!roles.contains(Role::Reader) || roles.contains(Role::Operator), "{path}");
            assert!(!roles.contains(Role::Operator) || roles.contains(Role::Admin), "{path}");
        }
        assert!(Roles::READER.contains(Role::Admin) && !Roles::READER.contains(Role::Node));
        assert!(!Roles::OPERATOR.contains(Role::Reader) && !Roles::ADMIN.contains(Role::Operator));
        assert!(!Roles::ADMIN.contains(Role::Master) && !Roles::MASTER.contains(Role::Admin));
    }

    #[test]
    fn sets_read_as_an_operator_would_say_them() {
        assert_eq!(Roles::OPERATOR.to_string(), "operator");
        assert_eq!(PROBE.to_string(), "reader, node or master");
        assert_eq!(REFLECTION.to_string(), "reader or master");
    }
}
