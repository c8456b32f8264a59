//! Every method against every role, by calls without content over TCP, on the master and on a node.
//!
//! A new method needs a row in [`TABLE`]: the test fails on one that is missing.

use std::collections::BTreeSet;
use std::fs;

use muster_proto::transport::{ClientRole, HEALTH_WATCH, METHODS};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::doors::{Door, Doors, Empty, Shown, call};
use crate::harness::cluster::Cluster;

/// Who may call a method.
type Callers = &'static [&'static str];

const ANYONE: Callers = &["none", "reader", "operator", "admin", "node", "master"];
const PROBES: Callers = &["reader", "operator", "admin", "node", "master"];
const REFLECTION: Callers = &["reader", "operator", "admin", "master"];
const READERS: Callers = &["reader", "operator", "admin"];
const OPERATORS: Callers = &["operator", "admin"];
const ADMINS: Callers = &["admin"];
const MASTERS: Callers = &["master"];
const ROLES: Callers = ANYONE;

/// All methods, and who may call them.
const TABLE: [(&str, Callers); 165] = [
    ("/grpc.health.v1.Health/Check", PROBES),
    ("/grpc.health.v1.Health/Watch", PROBES),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", REFLECTION),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", REFLECTION),
    ("/muster.v1.EnrolmentService/Enrol", ANYONE),
    ("/muster.v1.EnrolmentService/Collect", ANYONE),
    ("/muster.v1.TokenService/CreateToken", ADMINS),
    ("/muster.v1.TokenService/ListPending", OPERATORS),
    ("/muster.v1.TokenService/RejectPending", ADMINS),
    ("/muster.v1.OperationService/Submit", OPERATORS),
    ("/muster.v1.OperationService/Preview", OPERATORS),
    ("/muster.v1.DesiredStateService/PlanChange", OPERATORS),
    ("/muster.v1.AccessService/GetCaller", READERS),
    ("/muster.v1.AccessService/ListProjects", READERS),
    ("/muster.v1.AccessService/ListAccess", READERS),
    ("/muster.v1.AccessService/Logout", READERS),
    ("/muster.v1.AccessService/CheckOidc", ADMINS),
    ("/muster.v1.AccessService/EndSessions", ADMINS),
    ("/muster.v1.AccessService/SearchAudit", ADMINS),
    ("/muster.v1.HealthService/GetStatus", READERS),
    ("/muster.v1.HealthService/WatchEvents", READERS),
    ("/muster.v1.HealthService/AddSilence", OPERATORS),
    ("/muster.v1.HealthService/RemoveSilence", OPERATORS),
    ("/muster.v1.NotificationService/ListTargets", ADMINS),
    ("/muster.v1.NotificationService/SetTarget", ADMINS),
    ("/muster.v1.NotificationService/RemoveTarget", ADMINS),
    ("/muster.v1.NotificationService/TestTarget", ADMINS),
    ("/muster.v1.LoginService/GetLoginMethods", READERS),
    ("/muster.v1.LoginService/BeginOidcLogin", READERS),
    ("/muster.v1.LoginService/Login", READERS),
    ("/muster.v1.LoginService/ReportLogin", READERS),
    ("/muster.v1.LoginService/ReportCertificate", READERS),
    ("/muster.v1.JobService/GetJob", READERS),
    ("/muster.v1.JobService/ListJobs", READERS),
    ("/muster.v1.JobService/FollowJob", READERS),
    ("/muster.v1.JobService/CancelJob", OPERATORS),
    ("/muster.v1.JobService/RetryJob", OPERATORS),
    ("/muster.v1.JobService/DecideJob", OPERATORS),
    ("/muster.v1.JobService/ArchiveJobs", OPERATORS),
    ("/muster.v1.JobService/GetQueue", READERS),
    ("/muster.v1.JobService/SetQueue", ADMINS),
    ("/muster.v1.JobFilterService/ListJobFilters", READERS),
    ("/muster.v1.JobFilterService/PutJobFilter", ADMINS),
    ("/muster.v1.JobFilterService/DeleteJobFilter", ADMINS),
    ("/muster.v1.PlacementService/PlanBalance", READERS),
    ("/muster.v1.PlacementService/GetCapacity", READERS),
    ("/muster.v1.PlacementService/ExportState", READERS),
    ("/muster.v1.WatcherService/CompareWithNodes", READERS),
    ("/muster.v1.WatcherService/GetWatcher", READERS),
    ("/muster.v1.WatcherService/SetWatcher", ADMINS),
    ("/muster.v1.QueryService/GetCluster", READERS),
    ("/muster.v1.QueryService/ListNodes", READERS),
    ("/muster.v1.QueryService/ListGroups", READERS),
    ("/muster.v1.QueryService/ListNetworks", READERS),
    ("/muster.v1.QueryService/ListTags", READERS),
    ("/muster.v1.QueryService/ListInstances", READERS),
    ("/muster.v1.QueryService/ListExports", READERS),
    ("/muster.v1.QueryService/ListTrash", READERS),
    ("/muster.v1.QueryService/ListNodeHooks", READERS),
    ("/muster.v1.QueryService/Explain", READERS),
    ("/muster.v1.QueryService/Verify", READERS),
    ("/muster.v1.QueryService/ListNodeOses", READERS),
    ("/muster.v1.QueryService/ListPools", READERS),
    ("/muster.v1.SummaryService/SummarizeInstances", READERS),
    ("/muster.v1.SummaryService/SummarizeNodes", READERS),
    ("/muster.v1.SummaryService/FindJobs", READERS),
    ("/muster.v1.SummaryService/FindInstances", READERS),
    ("/muster.v1.SummaryService/FindExports", READERS),
    ("/muster.v1.ScheduleService/ListSchedules", READERS),
    ("/muster.v1.FirewallService/ListSecurityGroups", READERS),
    ("/muster.v1.FirewallService/ExplainConnection", READERS),
    ("/muster.v1.BackupFileService/ListBackupFiles", OPERATORS),
    ("/muster.v1.BackupFileService/GetBackupFile", OPERATORS),
    ("/muster.v1.OffsiteService/GetOffsiteStatus", READERS),
    ("/muster.v1.OffsiteService/ListRemoteBackups", OPERATORS),
    ("/muster.v1.OffsiteService/StoreRemoteSecrets", ADMINS),
    ("/muster.v1.QueryService/GetMetrics", READERS),
    ("/muster.v1.QueryService/WatchCluster", READERS),
    ("/muster.v1.QueryService/InstanceConsole", OPERATORS),
    ("/muster.v1.QueryService/InstanceScreen", OPERATORS),
    ("/muster.v1.QueryService/GetInstanceLog", OPERATORS),
    ("/muster.v1.BackupService/Backup", ADMINS),
    ("/muster.v1.BackupService/ExportKeys", ADMINS),
    ("/muster.v1.CommandService/RunCommand", ADMINS),
    ("/muster.v1.CommandService/CopyFile", ADMINS),
    ("/muster.v1.OvfService/PlanOvfImport", ADMINS),
    ("/muster.v1.ImageService/CheckImageName", OPERATORS),
    ("/muster.v1.ImageService/UploadImage", OPERATORS),
    ("/muster.v1.ImageService/DiscardUpload", OPERATORS),
    ("/muster.v1.HookSetService/SyncHookSet", ADMINS),
    ("/muster.v1.HookSetService/DiffHookSets", READERS),
    ("/muster.v1.HookSetService/ForgetHookCopies", ADMINS),
    ("/muster.v1.HookRunsService/RunAgain", ADMINS),
    ("/muster.v1.HookRunsService/ListHookRuns", READERS),
    ("/muster.v1.HookRunsService/ListPostRuns", READERS),
    ("/muster.v1.HookRunsService/ListHookCases", ADMINS),
    ("/muster.v1.HookRunsService/DismissPostRuns", ADMINS),
    ("/muster.v1.HookRunsService/RehearseLoss", ADMINS),
    ("/muster.v1.HookRunsService/Rehearse", ADMINS),
    ("/muster.v1.PresentStateService/AuditGuards", ADMINS),
    ("/muster.v1.PresentStateService/ReplayPresentState", ADMINS),
    ("/muster.v1.MasterService/Exchange", MASTERS),
    ("/muster.v1.MasterService/TakeCopy", MASTERS),
    ("/muster.v1.MasterService/Invite", MASTERS),
    ("/muster.v1.MasterService/Dismiss", MASTERS),
    ("/muster.v1.MasterService/TakeOver", ADMINS),
    ("/muster.v1.AgentService/Hello", MASTERS),
    ("/muster.v1.AgentService/EndJob", MASTERS),
    ("/muster.v1.AgentService/PutFacts", MASTERS),
    ("/muster.v1.AgentService/Watch", MASTERS),
    ("/muster.v1.AgentService/MakeSigningRequest", MASTERS),
    ("/muster.v1.AgentService/InstallCertificate", MASTERS),
    ("/muster.v1.AgentService/TrustMaster", MASTERS),
    ("/muster.v1.AgentService/Fence", MASTERS),
    ("/muster.v1.AgentService/HoldAddress", MASTERS),
    ("/muster.v1.AgentService/Leave", MASTERS),
    ("/muster.v1.HookService/RunHooks", MASTERS),
    ("/muster.v1.HookService/RunScript", MASTERS),
    ("/muster.v1.HookService/ListHooks", MASTERS),
    ("/muster.v1.HookService/SyncHooks", MASTERS),
    ("/muster.v1.HookService/CheckHookSet", MASTERS),
    ("/muster.v1.HookService/RehearseHooks", MASTERS),
    ("/muster.v1.NodeHookCopyService/ReadHookOrigin", MASTERS),
    ("/muster.v1.NodeHookCopyService/SetHookOrigins", MASTERS),
    ("/muster.v1.NodeHookCopyService/GetHookCopy", MASTERS),
    ("/muster.v1.NodeHookCopyService/PutHookCopy", MASTERS),
    ("/muster.v1.NodeHookCopyService/GetHookCopyFile", MASTERS),
    ("/muster.v1.NodeHookCopyService/PutHookCopyFile", MASTERS),
    ("/muster.v1.NodeHookCopyService/CheckHookCopies", MASTERS),
    ("/muster.v1.NodeService/Execute", MASTERS),
    ("/muster.v1.NodeService/ReadImage", MASTERS),
    ("/muster.v1.NodeService/WriteImage", MASTERS),
    ("/muster.v1.NodeService/ListOses", MASTERS),
    ("/muster.v1.NodeService/Console", MASTERS),
    ("/muster.v1.NodeService/Screen", MASTERS),
    ("/muster.v1.NodeService/ReadGuestLog", MASTERS),
    ("/muster.v1.NodeService/AskAgents", MASTERS),
    ("/muster.v1.NodeService/GrantPermits", MASTERS),
    ("/muster.v1.NodeFirewallService/SetPolicy", MASTERS),
    ("/muster.v1.NodeFirewallService/ReadCounters", MASTERS),
    ("/muster.v1.NodeFirewallService/ListConnections", MASTERS),
    ("/muster.v1.NodeFirewallService/AddConnections", MASTERS),
    ("/muster.v1.NodeService/ProbeHost", MASTERS),
    ("/muster.v1.NodeService/CheckRestart", MASTERS),
    ("/muster.v1.NodeService/InspectFirmware", MASTERS),
    ("/muster.v1.NodeService/ListLabels", MASTERS),
    ("/muster.v1.NodeService/SyncTrash", MASTERS),
    ("/muster.v1.NodeService/QueryPool", MASTERS),
    ("/muster.v1.NodeService/ReadGaneti", MASTERS),
    ("/muster.v1.NodeService/ReadManifest", MASTERS),
    ("/muster.v1.NodeService/QueryRemote", MASTERS),
    ("/muster.v1.NodeBackupFileService/Read", MASTERS),
    ("/muster.v1.NodeService/StageConfiguration", MASTERS),
    ("/muster.v1.NodeService/ListBackups", MASTERS),
    ("/muster.v1.HostShutdownService/StopGuests", MASTERS),
    ("/muster.v1.HostShutdownService/AllowGuests", MASTERS),
    ("/muster.v1.HostShutdownService/ReleaseGuests", MASTERS),
    ("/muster.v1.NodeImageService/StoreImage", MASTERS),
    ("/muster.v1.NodeImageService/SendImage", MASTERS),
    ("/muster.v1.NodeImageService/CheckImage", MASTERS),
    ("/muster.v1.NodeImageService/DeleteImage", MASTERS),
    ("/muster.v1.TransferService/Offer", MASTERS),
    ("/muster.v1.TransferService/Pull", MASTERS),
    ("/muster.v1.NodeCommandService/Run", MASTERS),
    ("/muster.v1.NodeCommandService/PutFile", MASTERS),
];

/// What must become of a call.
#[derive(Debug, Clone, Copy)]
enum Expected {
    /// The method answers, or refuses it for another reason than the caller's role.
    Passes,
    /// No daemon of this kind accepts such a certificate.
    NotAccepted,
    /// The caller must show a certificate.
    NoCertificate,
    /// The caller's role is too small.
    Role,
}

fn expected(door: Door, role: &str, callers: Callers) -> Expected {
    match (door, role) {
        (Door::Node(_), "node") => Expected::NotAccepted,
        (Door::Master | Door::Node(_), _) if callers.contains(&role) => Expected::Passes,
        (Door::Master | Door::Node(_), "none") => Expected::NoCertificate,
        (Door::Master | Door::Node(_), _) => Expected::Role,
    }
}

fn is_as_expected(path: &str, role: &str, expected: Expected, answer: &Result<(), Status>) -> bool {
    let (code, message) = match answer {
        Ok(()) => (Code::Ok, ""),
        Err(status) => (status.code(), status.message()),
    };
    match expected {
        Expected::Passes if path.ends_with("/Enrol") && code == Code::PermissionDenied => {
            // Whoever may ask must have a token to get anything.
            message.starts_with("the token is invalid")
        }
        Expected::Passes if path.ends_with("Login") || path.ends_with("/ReportCertificate") => {
            code == Code::Unimplemented || message.ends_with("signed without --gateway")
        }
        // Only the host's own socket may stop all of its guests. A master daemon does not have the service.
        Expected::Passes if path.contains("HostShutdownService") => {
            code == Code::Unimplemented || message.starts_with("only root on this host")
        }
        // An operator may add images only for a project that may have its own.
        Expected::Passes
            if path.contains(".ImageService/") && role == "operator" && code == Code::PermissionDenied =>
        {
            message.contains("requires the role admin")
        }
        // A node takes no call of a master without its context, and a master is no node.
        Expected::Passes if role == "master" && of_a_node(path) => {
            matches!(code, Code::InvalidArgument | Code::Unimplemented)
        }
        Expected::Passes => !matches!(
            code,
            Code::Unauthenticated
                | Code::PermissionDenied
                | Code::Internal
                | Code::Unknown
                | Code::Unavailable
        ),
        Expected::NotAccepted => code == Code::Unauthenticated && message.contains("was rejected: "),
        Expected::NoCertificate => {
            code == Code::Unauthenticated
                && message.contains(" requires the role ")
                && message.ends_with("the caller has no certificate")
        }
        Expected::Role => {
            code == Code::PermissionDenied
                && message.contains(" requires the role ")
                && message.ends_with(&format!("has {role}"))
        }
    }
}

/// Whether the method is one that a master calls on nodes.
fn of_a_node(path: &str) -> bool {
    [
        "AgentService",
        "HookService",
        "NodeHookCopyService",
        "NodeService",
        "NodeImageService",
        "TransferService",
        "NodeCommandService",
    ]
    .iter()
    .any(|service| path.contains(service))
}

/// What a caller of each role shows; all of them are known everywhere where they ever will be.
fn callers(doors: &Doors<'_>) -> Vec<(&'static str, Shown)> {
    let mut callers = vec![("none", Shown::Nothing)];
    for role in [ClientRole::Reader, ClientRole::Operator, ClientRole::Admin] {
        let name = match role {
            ClientRole::Reader => "reader",
            ClientRole::Operator => "operator",
            ClientRole::Admin => "admin",
        };
        let own = doors.client(name, role);
        doors.known_at(Door::Master, &own);
        doors.known_at(Door::Node(2), &own);
        callers.push((name, Shown::Certificate(own)));
    }
    callers.push(("node", Shown::Certificate(doors.node_certificate(3))));
    let master = doors.master(&doors.ca, time::OffsetDateTime::now_utc());
    callers.push(("master", Shown::Certificate(master)));
    callers
}

/// Calls every method as one caller at one door; what is not as expected, in words.
fn wrong_answers(doors: &Doors<'_>, door: Door, role: &str, channel: &Channel) -> Vec<String> {
    let mut wrong = Vec::new();
    for (path, callers) in TABLE {
        let answer = doors.wait(call(channel, path, Empty {}));
        // Load balancers watch a master's health without credentials.
        let callers = if door == Door::Master && path == HEALTH_WATCH { ANYONE } else { callers };
        let expected = expected(door, role, callers);
        if !is_as_expected(path, role, expected, &answer) {
            wrong.push(format!("{path} as {role} at {door:?}: expected {expected:?}, found {answer:?}"));
        }
    }
    // What is no method is one for nobody.
    let unknown = doors.wait(call(channel, "/muster.v1.JobService/Unknown", Empty {}));
    if unknown.as_ref().map_err(Status::code) != Err(Code::Unimplemented) {
        wrong.push(format!("an unknown method as {role} at {door:?}: {unknown:?}"));
    }
    wrong
}

#[test]
fn the_table_has_every_method() {
    let rows: BTreeSet<&str> = TABLE.iter().map(|(path, _)| *path).collect();
    let methods: BTreeSet<&str> = METHODS.iter().map(|(path, _)| *path).collect();
    assert_eq!(rows, methods);
    assert_eq!(rows.len(), TABLE.len(), "a method has two rows");
}

#[test]
fn each_role_may_call_what_the_table_says_and_no_empty_call_does_anything() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t file -n node2 -s 1M -o none --no-start web1");
    let doors = Doors::new(&cluster);
    let callers = callers(&doors);
    assert_eq!(callers.iter().map(|(role, _)| *role).collect::<Vec<_>>(), ROLES);
    let certificates =
        || [1, 2, 3].map(|node| fs::read(cluster.node_dir(node).join("state/node/node.pem")).unwrap());
    let jobs = || cluster.jobs().len();
    let before = (cluster.snapshot(), cluster.info().epoch, certificates(), jobs());

    let mut wrong = Vec::new();
    for door in [Door::Master, Door::Node(2)] {
        for (role, shown) in &callers {
            let channel = doors.knock(door, shown).unwrap();
            wrong.extend(wrong_answers(&doors, door, role, &channel));
        }
    }
    assert!(wrong.is_empty(), "{} wrong answers: {wrong:#?}", wrong.len());

    assert_eq!((cluster.snapshot(), cluster.info().epoch, certificates(), jobs()), before);
    cluster.ok("node pending").does_not_say("node");
    cluster.ok("instance start web1");
}
