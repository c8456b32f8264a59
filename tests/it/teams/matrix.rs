//! Every gRPC method and every operation, from their own tables, as each kind of caller. The expected rules are written
//! down here a second time, so that a new method or operation fails until somebody has decided on its rule.

use std::collections::BTreeSet;

use muster_core::{
    disk_template::DiskTemplate,
    ops::{self, Op, ROWS, all_examples, examples::label},
    tags::TagObject,
};
use muster_proto::{
    transport::{HEALTH_WATCH, METHODS},
    v1,
};
use prost::Message;
use tonic::Code;

use super::{ADD, Member, raw::Port};
use crate::harness::cluster::Cluster;

/// It is in every name and text of the owner's project.
const MARKER: &str = "crimson";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// It has its own token.
    Enrolment,
    /// The health watch, which load balancers call without credentials.
    Anyone,
    Authenticated,
    /// For every role, with a filtered answer.
    Listing,
    /// Reads or uses an object of the owner.
    Read,
    Use,
    /// For the operators of a project that may have its own images.
    Upload,
    /// For the operators of any project. The request must then name an object of theirs.
    Operators,
    ClusterReader,
    /// For the cluster's operators, admins, gateways or daemons.
    Closed,
}

/// Methods, and services that are only for daemons.
const RULES: [(Rule, &str); 9] = [
    (Rule::Upload, "CheckImageName UploadImage"),
    (Rule::Operators, "ListRemoteBackups DiscardUpload"),
    (Rule::Enrolment, "Enrol Collect"),
    (Rule::Authenticated, "GetCaller ListProjects ListAccess Logout Health ServerReflection"),
    (
        Rule::Listing,
        "GetCluster ListInstances ListExports ListTrash ListNetworks ListGroups ListPools ListNodeOses \
         ListTags WatchCluster SummarizeInstances FindInstances FindJobs FindExports ListJobs \
         GetStatus WatchEvents ListSchedules GetOffsiteStatus ListSecurityGroups ExplainConnection",
    ),
    (Rule::Read, "GetJob FollowJob"),
    (
        Rule::Use,
        "Submit Preview PlanChange CancelJob RetryJob DecideJob InstanceConsole InstanceScreen GetInstanceLog \
         ListBackupFiles GetBackupFile",
    ),
    (
        Rule::ClusterReader,
        "GetQueue ListJobFilters GetWatcher CompareWithNodes PlanBalance GetCapacity ExportState \
         ListNodes ListNodeHooks Explain Verify SummarizeNodes GetMetrics \
         DiffHookSets ListHookRuns ListPostRuns GetLoginMethods",
    ),
    (
        Rule::Closed,
        "CreateToken ListPending RejectPending ArchiveJobs SetQueue PutJobFilter DeleteJobFilter \
         SetWatcher Backup ExportKeys RunCommand CopyFile PlanOvfImport \
         SyncHookSet RunAgain ListHookCases DismissPostRuns Rehearse RehearseLoss EndSessions SearchAudit \
         BeginOidcLogin Login ReportLogin ReportCertificate MasterService \
         AgentService HookService NodeService HostShutdownService NodeImageService \
         TransferService NodeCommandService NotificationService AddSilence RemoveSilence \
         StoreRemoteSecrets CheckOidc NodeFirewallService NodeBackupFileService PresentStateService \
         NodeHookCopyService ForgetHookCopies",
    ),
];

const TEAM_OPERATIONS: &str = "BACKUP_DRILL BACKUP_UPLOAD INSTANCE_RESTORE OS_ADD OS_CAPTURE OS_REMOVE \
    BACKUP_EXPORT BACKUP_REMOVE BACKUP_VERIFY INSTANCE_ADD INSTANCE_GROW_DISK INSTANCE_MODIFY \
    INSTANCE_APPLY INSTANCE_MULTI_ALLOC INSTANCE_REBOOT INSTANCE_REBUILD INSTANCE_REINSTALL \
    INSTANCE_REMOVE INSTANCE_RENAME INSTANCE_ROLLBACK INSTANCE_SHUTDOWN \
    INSTANCE_SNAPSHOT INSTANCE_SNAPSHOT_REMOVE INSTANCE_START INSTANCE_WHILE_STOPPED TAGS_DEL TAGS_SET \
    SECURITY_GROUP_ADD SECURITY_GROUP_APPLY SECURITY_GROUP_MODIFY SECURITY_GROUP_REMOVE \
    TRASH_RESTORE TRASH_REVERT";
const OTHER_OPERATIONS: &str = "ADD_NODE BACKUP_SCHEDULE_ADD BACKUP_SCHEDULE_MODIFY BACKUP_SCHEDULE_REMOVE \
    BACKUP_PROMOTE BACKUP_STANDBY_FOLLOW BACKUP_STANDBY_UPDATE INSTANCE_PROMOTE \
    BURNIN_CHECK CLUSTER_BURNIN INSTANCE_FSTRIM INSTANCE_TRIM \
    LOGIN_POLICY_SET BACKUP_REMOTE_ADD BACKUP_REMOTE_CHECK BACKUP_REMOTE_MODIFY \
    BACKUP_REMOTE_PRUNE BACKUP_REMOTE_REMOVE BACKUP_REMOTE_SAVE BACKUP_RESTORE_SITE \
    CERTIFICATES_RENEW CLIENT_CERTIFICATE_REVOKE CLIENT_CERTIFICATE_SIGN \
    CLUSTER_BALANCE CLUSTER_DESTROY CLUSTER_MODIFY CLUSTER_RECONCILE CLUSTER_RENAME \
    CLUSTER_ROLL CLUSTER_VERIFY GANETI_CLUSTER_IMPORT GANETI_FINISH GANETI_GIVE_BACK \
    GANETI_INSTANCE_IMPORT GRANT_ADD GRANT_REMOVE GROUP_ADD GROUP_ASSIGN_NODES \
    GROUP_MODIFY GROUP_REMOVE GROUP_RENAME INIT_CLUSTER INSTANCE_ACTIVATE_DISKS \
    INSTANCE_ADD_MDDRBD INSTANCE_DEACTIVATE_DISKS INSTANCE_FAILOVER INSTANCE_MIGRATE \
    INSTANCE_MIRRORS_SETTLE INSTANCE_MIRRORS_SYNC INSTANCE_MOVE \
    INSTANCE_RECREATE_DISKS INSTANCE_REMOVE_MDDRBD INSTANCE_REPLACE_DISKS JOB_REPAIR \
    MASTER_FAILOVER NETWORK_ADD NETWORK_CONNECT NETWORK_DISCONNECT NETWORK_MODIFY \
    NETWORK_REMOVE NETWORK_RENAME NODE_EVACUATE NODE_FAILOVER NODE_FENCE \
    NODE_MAINTENANCE NODE_MIGRATE NODE_MODIFY NODE_RECOVER NODE_REJOIN NODE_ROLL \
    OIDC_SET OS_MODIFY PROJECT_ADD PROJECT_MODIFY PROJECT_REMOVE \
    REMOVE_NODE STORAGE_ADD STORAGE_MODIFY STORAGE_REMOVE TOKEN_ADD TOKEN_REMOVE \
    TOKEN_RESUME TRASH_PURGE EXTERNAL_USER_REMOVE NETWORK_APPLY USER_ADD USER_MODIFY USER_REMOVE";

fn lists(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|it| it == name)
}

/// Returns the tokens of a stranger, a user without grants, a reader, another project's operator and the owner.
fn callers(cluster: &Cluster) -> [String; 5] {
    cluster.ok("network add --network 10.66.0.0/24 crimson-net");
    cluster.ok("network add --network 10.67.0.0/24 shared");
    cluster.ok("network connect shared -N mode=bridged,link=br0");
    cluster.ok("group add crimson-group");
    let owner = Member::team(
        cluster,
        MARKER,
        "--networks crimson-net,shared --description crimson-text --allow all --remotes all",
    );
    let other = Member::team(cluster, "blue", "--networks shared --node-groups default");
    other.ok(&format!("{ADD} --net 0:network=shared,ip=pool blue1"));
    cluster.script(1, "instance-add-post.d", "10-tell", "echo crimson-output");
    for name in ["web1", "db1", "mail1", "crimson1"] {
        owner.ok(&format!(
            "{ADD} --net 0:network=shared,ip=pool --tags crimson-tag --reason crimson-reason {name}"
        ));
    }
    owner.ok(&format!("{ADD} crimson2"));
    owner.ok("instance remove -f crimson2");
    owner.ok("instance snapshot create db1 crimson-old");
    owner.ok("instance snapshot remove -f db1 crimson-old");
    owner.ok("firewall add crimson.web");
    owner.ok("instance modify --net 0:security_groups=crimson.web web1");
    cluster.ok("network modify --security-groups crimson.web shared");
    std::fs::write(cluster.dir().join("disk.raw"), [1; 1 << 16]).unwrap();
    owner.ok(&format!("os add crimson.base {}/disk.raw", cluster.dir().display()));
    cluster.ok(&format!("backup remote add --new-key {0}/key vault {0}/repo", cluster.dir().display()));
    owner.ok("backup export -n node2 --incremental web1");
    owner.ok("instance snapshot create crimson1 crimson-snapshot");
    for name in ["crimson1", "web1", "mail1"] {
        owner.ok(&format!("backup export -n node2 {name}"));
    }
    let (nobody, reader) =
        (Member::new(cluster, "nobody", ""), Member::new(cluster, "reader", "--role reader"));
    [String::new(), nobody.token, reader.token, other.token, owner.token]
}

fn submission(op: Op) -> Vec<u8> {
    v1::SubmitRequest { operation: Some(op.into()), dry_run: true, ..Default::default() }.encode_to_vec()
}

/// Asks for an instance by its UUID alone.
fn plan_request(uuid: String) -> Vec<u8> {
    let description = Some(v1::InstanceDescription { name: "x".to_owned(), ..Default::default() });
    let change =
        v1::plan_change_request::Change::Instance(v1::InstanceApply { description, ..Default::default() });
    v1::PlanChangeRequest { change: Some(change), uuid: Some(uuid) }.encode_to_vec()
}

/// Makes a call as each caller, checks that nothing leaks, and returns who was let through.
#[track_caller]
fn admitted(port: &Port, tokens: &[String; 5], path: &str, message: &[u8]) -> ([bool; 5], String) {
    let answers = tokens.each_ref().map(|token| port.call(token, path, message.to_vec()));
    for (_, text) in [&answers[0], &answers[1], &answers[3]] {
        assert!(
            !text.contains(MARKER) || String::from_utf8_lossy(message).contains(MARKER),
            "{path}: {text}"
        );
    }
    let is_refusal = |(code, text): &(Code, String)| {
        [Code::Unauthenticated, Code::PermissionDenied].contains(code)
            || (*code == Code::NotFound
                && (text.starts_with("there is no")
                    || text.contains("has no export")
                    || text.starts_with("the trash has no entry")))
    };
    (answers.each_ref().map(|answer| !is_refusal(answer)), format!("{answers:?}"))
}

#[test]
fn every_method_follows_its_rule_and_shows_nothing_of_another_project() {
    let cluster = Cluster::up(2);
    let (tokens, port) = (callers(&cluster), Port::of(&cluster));
    let job = cluster.jobs().iter().find(|job| job.summary == "INSTANCE_ADD(crimson1)").unwrap().id;
    // Field 1 of these requests is the job's ID or the instance's name.
    let named = |name: &str| {
        v1::GetInstanceLogRequest { instance: name.to_owned(), ..Default::default() }.encode_to_vec()
    };
    let mut with_marker = 0;
    for (path, _) in METHODS {
        let (service, method) = path.rsplit('.').next().unwrap().split_once('/').unwrap();
        let rule = RULES.iter().find(|(_, names)| lists(names, method) || lists(names, service));
        let rule = rule.unwrap_or_else(|| panic!("{path} has no rule in this test")).0;
        let rule = if *path == HEALTH_WATCH { Rule::Anyone } else { rule };
        let message = match rule {
            Rule::Use if service == "OperationService" => {
                submission(ops::InstanceStart::new(label("web1")).into())
            }
            Rule::Use if method == "PlanChange" => plan_request(cluster.instance("crimson1").uuid),
            Rule::Read | Rule::Use if service == "JobService" => {
                v1::GetJobRequest { id: job }.encode_to_vec()
            }
            Rule::Upload => named("crimson.new"),
            Rule::Read | Rule::Use => named("web1"),
            Rule::Enrolment
            | Rule::Anyone
            | Rule::Authenticated
            | Rule::Listing
            | Rule::Operators
            | Rule::ClusterReader
            | Rule::Closed => Vec::new(),
        };
        let (found, answers) = admitted(&port, &tokens, path, &message);
        let expected = match rule {
            Rule::Enrolment => [found[0]; 5],
            Rule::Anyone => [true; 5],
            Rule::Authenticated => [false, true, true, true, true],
            Rule::Listing => [false, false, true, true, true],
            Rule::Read => [false, false, true, false, true],
            Rule::Use | Rule::Upload => [false, false, false, false, true],
            Rule::Operators => [false, false, false, true, true],
            Rule::ClusterReader => [false, false, true, false, false],
            Rule::Closed => [false; 5],
        };
        assert_eq!(found, expected, "{path}: {answers}");
        with_marker += usize::from(answers.contains(MARKER) && expected[4]);
        if expected[4] && rule != Rule::Enrolment {
            for typo in ["crimsom1", "crimsom-net", "crimsom-group", "crimsom"] {
                admitted(&port, &tokens, path, &named(typo));
            }
        }
    }
    assert!(with_marker >= 13, "only {with_marker} methods show the marker to those who may see it");

    let mut changes = port.open(&tokens[3], "/muster.v1.QueryService/WatchCluster", Vec::new()).unwrap();
    let [foreign, own] = ["crimson1", "blue1"].map(|name| cluster.submit(&format!("instance start {name}")));
    let mut seen = Vec::new();
    while !seen.contains(&own) {
        seen.extend(v1::ClusterChange::decode(&*port.next(&mut changes).unwrap().unwrap()).unwrap().jobs);
    }
    assert!(!seen.contains(&foreign));
}

/// Returns the table's examples, and requests of the owner for those whose examples all need more rights.
fn operations() -> Vec<Op> {
    let add = ops::InstanceAdd {
        project: Some(label(MARKER)),
        ..ops::InstanceAdd::new(label("new1"), DiskTemplate::File, 1)
    };
    let (object, tags) =
        (TagObject::Instance(label("web1")), muster_core::tags::Tags::from_iter([label("a")]));
    let own = [
        ops::InstanceMultiAlloc::new(vec![add.clone()]).into(),
        add.into(),
        ops::BackupDrill::new(label("web1")).into(),
        ops::BackupUpload::new(label("web1"), label("vault")).into(),
        ops::OsRemove { name: label("crimson.base"), project: None }.into(),
        ops::InstanceRebuild { reinstall: ops::InstanceReinstall::new(label("web1")), start: true }.into(),
        ops::TagsSet { object: object.clone(), tags: tags.clone() }.into(),
        ops::TagsDel { object, tags }.into(),
    ];
    let mut all = Vec::from_iter(all_examples().into_iter().map(|(.., op)| op).chain(own));
    for op in &mut all {
        if let Op::InstanceAdd(add) = op {
            add.project = Some(label(MARKER));
        } else if let Op::OsAdd(ops::OsAdd { project, .. })
        | Op::OsRemove(ops::OsRemove { project, .. })
        | Op::OsCapture(ops::OsCapture { project, .. }) = op
        {
            *project = Some(label(MARKER));
        } else if let Op::InstanceApply(apply) = op {
            apply.description.project = Some(label(MARKER));
        } else if let Op::SecurityGroupAdd(ops::SecurityGroupAdd { name, .. })
        | Op::SecurityGroupModify(ops::SecurityGroupModify { name, .. })
        | Op::SecurityGroupRemove(ops::SecurityGroupRemove { name })
        | Op::SecurityGroupApply(ops::SecurityGroupApply { name, .. }) = op
        {
            *name = label("crimson.web");
        } else if let Op::InstanceMultiAlloc(batch) = op {
            batch.instances.iter_mut().for_each(|add| add.project = Some(label(MARKER)));
        }
    }
    all
}

#[test]
fn every_operation_follows_its_rule() {
    let cluster = Cluster::up(3);
    let (tokens, port) = (callers(&cluster), Port::of(&cluster));
    let (mut tried, mut allowed) = (BTreeSet::new(), BTreeSet::new());
    let entry =
        |name| cluster.ok(&format!("trash list --no-headers -o uuid {name}")).stdout.trim().parse().unwrap();
    let trash = [
        ops::TrashRestore::new(entry("crimson2"), label("crimson2")).into(),
        ops::TrashRevert::new(entry("db1"), label("db1")).into(),
        ops::TrashPurge { entry: entry("crimson2") }.into(),
    ];
    // The entries of the examples are not in this cluster.
    let others = operations().into_iter().filter(|op| !op.row().op_id.starts_with("OP_TRASH_"));
    for op in others.chain(trash) {
        let name = op.row().op_id.strip_prefix("OP_").unwrap();
        assert!(
            lists(TEAM_OPERATIONS, name) || lists(OTHER_OPERATIONS, name),
            "{name} has no rule in this test"
        );
        let (found, answers) =
            admitted(&port, &tokens, "/muster.v1.OperationService/Submit", &submission(op));
        assert_eq!(found[..4], [false; 4], "{name}: {answers}");
        tried.insert(name);
        allowed.extend(found[4].then_some(name));
    }
    assert_eq!(tried.len(), ROWS.len());
    assert_eq!(allowed, TEAM_OPERATIONS.split_whitespace().collect());
}
