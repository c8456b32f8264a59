//! Ganeti's verbs and flags that Muster refuses, each with the reason and the alternative.
//!
//! A text quotes flags and whole command lines in backquotes; a test in `hints` parses them.

/// The commands (each a group and a verb), the refused words (none for the verb itself), and the hint.
pub(super) type Hint = (&'static [&'static str], &'static [&'static str], &'static str);

const ANY_INSTANCE: &[&str] = &["instance add", "backup import", "instance modify"];
const CLUSTER: &[&str] = &["cluster init", "cluster modify"];
const START: &[&str] = &["instance start", "instance startup"];
const POWER: &[&str] = &["instance start", "instance startup", "instance shutdown", "instance stop"];

/// Required flags that Ganeti does not require, as clap names them.
pub(super) const MISSING: [(&str, &str); 1] = [(
    "--master-ip <IP[/PREFIX]>",
    "the cluster's name is not looked up in DNS; specify the address, or omit both flags",
)];

/// The verbs and groups of other tools, each with Muster's. The first one that the command has is offered.
pub(super) const SYNONYMS: &[(&[&str], &[&str])] = &[
    (&["create", "new", "launch"], &["add", "export", "init"]),
    (&["add"], &["create", "export"]),
    (&["delete", "rm"], &["remove"]),
    (&["remove", "rm"], &["delete"]),
    (&["restart"], &["reboot"]),
    (&["restore"], &["rollback"]),
    (&["ls"], &["list"]),
    (&["show", "status"], &["info"]),
    (&["image", "images"], &["os"]),
    (&["vm", "guest", "instances"], &["instance"]),
];

/// Words that many of Ganeti's commands take, with the hint for any command that refuses them.
pub(super) const COMMON: &[(&[&str], &str)] = &[
    (&["-d", "--debug"], "omit this flag; `gnt-job info 17` shows the steps and scripts of a job"),
    (&["-v", "--verbose"], "omit this flag: this command has no verbose mode"),
    (
        &["--reason", "--priority", "--submit", "--print-jobid", "--dry-run"],
        "omit this flag: this command takes no job options",
    ),
    (&["--roman"], "omit this flag: numbers are always decimal"),
    (
        &["debug"],
        "there is no gnt-debug; `gnt-job info 17` shows the lock that a job waits for, and \
         `gnt-hooks explain instance start web1` what an operation would do",
    ),
];

pub(super) const HINTS: &[Hint] = &[
    (
        ANY_INSTANCE,
        &["-t blockdev", "-t gluster", "--disk-template blockdev", "--disk-template gluster"],
        "use `-t ext` with an ExtStorage provider for block devices, and `-t sharedfile` for a mounted Gluster volume",
    ),
    (
        ANY_INSTANCE,
        &["-e", "--ext-params"],
        "give each disk its provider: `gnt-instance modify --disk 0:provider=san web1`",
    ),
    (
        &["instance add", "backup import", "instance modify", "cluster init", "cluster modify"],
        &["--file-storage-dir", "--shared-file-storage-dir", "--gluster-storage-dir", "--file-driver"],
        "each node's noded.toml sets the directories for disk files",
    ),
    (
        &["backup import", "instance modify", "os modify"],
        &["--os-parameters-secret"],
        "secret OS parameters are not stored, so only an installation takes them; \
         `--os-parameters-private name=value` stores a value without showing it",
    ),
    (&["instance add"], &["--forthcoming", "--commit"], "reservations are not supported; use `--no-install`"),
    (
        &["instance add", "instance modify"],
        &["-c", "--communication"],
        "instance communication is not supported; `--user-data FILE` passes data to cloud-init",
    ),
    (&["instance modify"], &["--new-primary"], "`gnt-instance move -n node2 web1` changes the primary node"),
    (POWER, &["--no-remember"], "Muster always records the requested state; omit this flag"),
    (
        POWER,
        &["--ignore-offline"],
        "an instance on an offline node cannot be started; `gnt-instance shutdown --fenced web1` records that it is down",
    ),
    (
        START,
        &["--paused"],
        "starting a guest paused is not supported; `gnt-instance console --log web1` prints its output from the start",
    ),
    (
        &["instance reboot"],
        &["--ignore-secondaries"],
        "shut it down, and start it despite its secondary node: `gnt-instance start -f web1`",
    ),
    (
        &["instance reinstall"],
        &[
            "--select-os",
            "--all",
            "--force-multiple",
            "--node",
            "--primary",
            "--secondary",
            "--tags",
            "--instance",
            "--node-tags",
            "--pri-node-tags",
            "--sec-node-tags",
        ],
        "specify one instance and its OS definition: `gnt-instance reinstall -o debian13 web1`",
    ),
    (
        &["instance remove"],
        &["--ignore-failures"],
        "omit this flag: the master keeps retrying the deletion of the disks",
    ),
    (
        &["instance failover", "instance migrate"],
        &["--cleanup"],
        "a failed migration or failover is rolled back automatically; `gnt-job repair 17` retries a failed rollback",
    ),
    (
        &["instance migrate", "node migrate"],
        &["--non-live", "--migration-mode"],
        "migrations are always live; `gnt-instance modify -H migration_downtime=5000 web1` allows a longer pause",
    ),
    (
        &["instance replace-disks"],
        &["--disks"],
        "all disks are replaced together; `gnt-instance add-mirror -b 0 -n node2 web1` adds a replica of one disk",
    ),
    (
        &["instance add", "backup import"],
        &["--helper-startup-timeout", "--helper-shutdown-timeout"],
        "omit this flag: OS scripts run on the node, without a helper guest",
    ),
    (
        &["instance move"],
        &["--ignore-consistency"],
        "a move reads the disks on the primary node; if that is lost, use `gnt-instance failover --ignore-consistency web1`",
    ),
    (
        &["instance activate-disks"],
        &["--ignore-size", "--wait-for-sync"],
        "omit this flag; `gnt-instance sync-mirrors --wait web1` waits for the replicas",
    ),
    (
        &["instance deactivate-disks"],
        &["-f", "--force"],
        "stop the guest first: `gnt-instance shutdown web1`",
    ),
    (
        &["instance restore"],
        &[],
        "`gnt-backup restore web1` restores a backup, and \
         `gnt-instance snapshot rollback web1` a snapshot",
    ),
    (&["instance import"], &[], "`gnt-backup import -t file -n node1 --src-node node2 web1`"),
    (
        &["instance change-group", "group evacuate"],
        &[],
        "move instances one by one: `gnt-instance move -g rack2 web1`; if mirrored, use \
         `gnt-instance replace-disks -g rack2 web1` and then `gnt-instance migrate web1`",
    ),
    (
        &["backup export"],
        &["--remove-instance", "--ignore-remove-failures"],
        "remove it after the export: `gnt-instance remove web1`",
    ),
    (
        &["backup export", "backup import", "instance move"],
        &[
            "--compress",
            "--transport-compression",
            "--zero-free-space",
            "--zeroing-timeout-fixed",
            "--zeroing-timeout-per-mib",
        ],
        "omit this flag: disks are copied as they are",
    ),
    (
        &["backup import"],
        &["--identify-defaults"],
        "omit this flag; `-B vcpus=default` makes a parameter follow the cluster's value",
    ),
    (
        &["node migrate", "node failover"],
        &["-n", "--target-node"],
        "omit this flag; `gnt-instance migrate -n node3 web1` chooses the target of one instance",
    ),
    (
        &["node modify-storage", "node repair-storage"],
        &[],
        "use LVM's own tools, such as pvchange and vgreduce; `gnt-node list-storage` shows each pool's state",
    ),
    (
        &["node power", "node powercycle", "node health", "cluster epo"],
        &[],
        "out-of-band management is not supported; `gnt-instance shutdown --all` stops all instances",
    ),
    (&["node list-drbd"], &[], "there is no DRBD; `gnt-instance info web1` shows the replicas of each disk"),
    (
        &["node add"],
        &["--force-join", "--no-node-setup"],
        "omit this flag: a host prepares itself when it joins with a token from `gnt-node token create`",
    ),
    (&["node modify"], &["--node-powered"], "the power state is not recorded; use `--offline yes`"),
    (&["storage diagnose"], &[], "`gnt-storage info` shows each pool with its problems"),
    (
        &["node restricted-command"],
        &[],
        "`gnt-cluster command -n node1 /bin/uname -r` runs a program that the cluster's parameters allow",
    ),
    (
        &["node add", "node modify"],
        &["--vm-capable"],
        "`gnt-node modify --drained yes node1` keeps new instances away from a node",
    ),
    (
        &["node add", "node modify", "cluster init", "cluster modify"],
        &["--master-capable", "--auto-promote", "--candidate-pool-size"],
        "there is no candidate pool; `gnt-node modify --master-candidate yes node2` lets a node become master",
    ),
    (
        &["node add", "node modify", "group add", "group modify", "cluster init", "cluster modify"],
        &["--node-parameters", "--hypervisor-state", "--disk-state"],
        "nodes have no parameters in the cluster's configuration; each node has its own noded.toml",
    ),
    (
        &["group add", "group modify"],
        &["-D", "--disk-parameters"],
        "groups have no disk parameters, and those of DRBD have no effect; omit this flag",
    ),
    (
        &["os modify"],
        &["--hidden", "--blacklisted"],
        "an OS definition cannot be hidden or blacklisted; remove it from the nodes instead",
    ),
    (
        CLUSTER,
        &["--default-iallocator-params"],
        "the built-in allocator has no parameters; `gnt-instance add -t file -I mine -s 10G -o none web1` runs a \
         program from the master's allocator_dir",
    ),
    (
        CLUSTER,
        &["-m", "--mac-prefix"],
        "networks have MAC prefixes: `gnt-network modify --mac-prefix aa:00:55 lan`",
    ),
    (
        CLUSTER,
        &["--master-netmask"],
        "the prefix length is a part of the address: `--master-ip 192.0.2.10/24`",
    ),
    (
        CLUSTER,
        &[
            "--reserved-lvs",
            "--drbd-usermode-helper",
            "--no-lvm-storage",
            "--no-drbd-storage",
            "--prealloc-wipe-disks",
        ],
        "omit this flag: new disks start out empty, LVM is used only where `gnt-storage list` shows it, and DRBD never",
    ),
    (
        CLUSTER,
        &["--uid-pool", "--add-uids", "--remove-uids", "--user-shutdown"],
        "omit this flag: each guest runs as a user of its own, and a shutdown from within is always detected",
    ),
    (
        CLUSTER,
        &["--modify-etc-hosts", "--ssh-key-type", "--ssh-key-bits", "--primary-ip-version"],
        "omit this flag: nodes reach each other by their addresses, without SSH or /etc/hosts",
    ),
    (
        &["cluster init"],
        &["-s", "--secondary-ip"],
        "set it after creating the cluster: `gnt-node modify -s 192.0.2.1 node1`",
    ),
    (
        &["cluster renew-crypto"],
        &[
            "--new-ssh-keys",
            "--new-confd-hmac-key",
            "--new-cluster-domain-secret",
            "--new-spice-certificate",
            "--new-rapi-certificate",
            "--rapi-certificate",
            "--cluster-domain-secret",
            "--spice-certificate",
            "--spice-ca-certificate",
            "--no-ssh-key-check",
            "--ssh-key-bits",
            "--ssh-key-type",
        ],
        "the cluster has only its CA and the nodes' certificates: `--new-cluster-certificate --new-node-certificates`; \
         the configuration of muster-web names the remote API's certificate",
    ),
    (
        &["cluster activate-master-ip", "cluster deactivate-master-ip"],
        &[],
        "the master always holds its address; `gnt-cluster modify --master-ip none` removes it from the cluster",
    ),
    (
        &["cluster show-ispecs-cmd", "group show-ispecs-cmd"],
        &[],
        "`gnt-cluster info` and `gnt-group info` show the instance policies",
    ),
    (
        &["cluster upgrade"],
        &[],
        "install the new packages host by host; `gnt-cluster version` shows the version in use",
    ),
    (CLUSTER, &["-C"], "there is no candidate pool; use `gnt-node modify --master-candidate yes node2`"),
    (CLUSTER, &["--maintain-node-health"], "omit this flag: an outdated copy of a guest is always stopped"),
    (
        CLUSTER,
        &["--use-external-mip-script"],
        "use hook scripts in master-ip-turnup-post.d and master-ip-turndown-pre.d",
    ),
    (
        CLUSTER,
        &["--install-image", "--zeroing-image", "--compression-tools"],
        "omit this flag: OS scripts run on the node, and disks are copied as they are",
    ),
    (
        &["cluster modify"],
        &["--max-running-jobs", "--max-tracked-jobs"],
        "a job filter with the action RATE_LIMIT limits the running jobs: see `gnt-filter add --help`",
    ),
    (
        &["cluster modify"],
        &["--instance-communication-network"],
        "use cloud-init to pass data to a guest: `gnt-instance modify --user-data FILE web1`",
    ),
    (
        &["cluster modify"],
        &["--enabled-data-collectors", "--data-collector-interval"],
        "there is no monitoring daemon; read /metrics of muster-web instead",
    ),
    (&["cluster destroy"], &["--ya-rly"], "use `--yes-do-it`"),
    (
        &["cluster redist-conf", "job cancel"],
        &["--yes-do-it", "--ya-rly"],
        "omit this flag: this command needs no confirmation",
    ),
    (
        &["cluster verify"],
        &["--debug-simulate-errors", "--verify-ssh-clutter"],
        "omit this flag: Muster neither simulates errors nor uses SSH",
    ),
    (
        &["cluster verify", "cluster verify-disks"],
        &["-g", "--node-group"],
        "omit this flag: all groups are checked",
    ),
    (
        &["cluster master-failover", "cluster masterfailover"],
        &["--ignore-offline-nodes"],
        "omit this flag: only the master candidates vote, and a majority of them is enough",
    ),
    (
        &["cluster copyfile"],
        &["--use-replication-network"],
        "omit this flag: files go to the nodes' primary addresses",
    ),
    (&["cluster repair-disk-sizes"], &[], "`gnt-cluster verify-disks` checks the disks"),
    (
        &["job cancel"],
        &["--pending", "--queued", "--waiting"],
        "specify the jobs; `gnt-job list --pending --no-headers -o id` prints their IDs",
    ),
    (&["job list"], &["--archived"], "archived jobs are not listed, but `gnt-job info 17` still finds one"),
    (
        &["job change-priority"],
        &[],
        "the priority is set when a job is submitted: `gnt-instance start --priority high web1`",
    ),
];
