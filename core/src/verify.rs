//! The codes of findings and problems, each with its title and remedy. docs/cluster/settings.md explains them.

macro_rules! codes {
    (#[$doc:meta] $name:ident: $($variant:ident = $text:literal, $title:literal, $remedy:literal;)+) => {
        #[$doc]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $(#[serde(rename = $text)] $variant,)+
        }

        impl $name {
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// Returns `None` for an unknown code. A newer master may send one, and clients still show it.
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Self::$variant),)+
                    _ => None,
                }
            }

            pub const fn title(self) -> &'static str {
                match self {
                    $(Self::$variant => $title,)+
                }
            }

            pub const fn remedy(self) -> &'static str {
                match self {
                    $(Self::$variant => $remedy,)+
                }
            }
        }
    };
}

codes! {
    /// The kind of a finding. Scripts rely on its text, which is also its form on the wire.
    VerifyCode:
    Blocked = "EBLOCKED", "Blocked job",
        "Bring its node back. If the host is off for good, a repair frees the locks.";
    Undo = "EUNDO", "Failed undo",
        "Remove the cause on the node, then repair the job.";
    Cleanup = "ECLEANUP", "Failed cleanup",
        "Remove the cause on the node. The master retries by itself.";
    BackupNode = "EBACKUPNODE", "Backups on the instance's own node",
        "Move the instance, or add it to a schedule on another node.";
    BackupOwner = "EBACKUPOWNER", "Backups of an unknown owner",
        "Verify them, and remove the damaged ones.";
    ClientCertificate = "ECLIENTCERT", "Client certificate expiring",
        "Revoke it with gnt-cluster client-cert revoke, and sign a new one if it is still needed.";
    ClusterBackup = "ECLUSTERBACKUP", "Outdated backup schedule",
        "Correct its instances and tags, or remove it.";
    ClusterCertificate = "ECLUSTERCERT", "Cluster keys",
        "Run the command in the message as root on the master.";
    ClusterRemote = "ECLUSTERREMOTE", "Backup remote",
        "Remove the cause; the master retries. A restored cluster must take its remotes over.";
    ClusterEpoch = "ECLUSTEREPOCH", "The master takes no jobs",
        "Remove the cause in the message. Most master candidates must run and reach each other.";
    ClusterImage = "ECLUSTERIMAGE", "Missing image",
        "Bring back a node that has it, or remove it and add it again.";
    ClusterRecovery = "ECLUSTERRECOVERY", "No automatic recovery",
        "Until you remove the cause, fail over by hand if a node dies.";
    ClusterRoll = "ECLUSTERROLL", "Stopped roll",
        "Resume the roll, skip the node, or abort.";
    ClusterSecureBoot = "ECLUSTERSECUREBOOT", "Outdated Secure Boot keys",
        "Suspend BitLocker or get the recovery keys, then set -H secure_boot_2023=true on each guest and run reboot -t full.";
    ClusterVerify = "ECLUSTERVERIFY", "Failed site check",
        "Correct what the script reports, then run gnt-cluster verify.";
    ClusterWatcher = "ECLUSTERWATCHER", "Automatic restarts paused",
        "End the pause when your work is done.";
    GuardAudit = "EGUARDAUDIT", "Finding of the guards' audit",
        "Change the instance or the script. The next audit closes the problem, and an admin can run it with gnt-hooks audit.";
    HookSet = "EHOOKSET", "Hook set not distributed",
        "Correct the master's hook source, then run gnt-hooks sync.";
    InstanceBackup = "EINSTANCEBACKUP", "Failed or missed backup",
        "Remove the cause; the schedule retries. A manual backup covers the gap.";
    InstanceDrill = "EINSTANCEDRILL", "Failed or overdue restore drill",
        "The backup may not boot. Read the drill's job, remove the cause, and run the drill again.";
    InstanceStandby = "EINSTANCESTANDBY", "Standby instance out of date",
        "Remove the cause in the message; the master retries. Check that the other site still uploads its backups.";
    InstanceUpload = "EINSTANCEUPLOAD", "Failed or overdue upload",
        "Remove the cause; the master retries. The local backups are unaffected.";
    InstanceVerify = "EINSTANCEVERIFY", "Backups not checked",
        "Remove the cause, then run gnt-backup verify.";
    InstanceFirewall = "EINSTANCEFIREWALL", "Unknown security group",
        "Add the group with gnt-firewall add, or change the NIC's security_groups.";
    InstanceMirror = "EINSTANCEMIRROR", "Replica out of sync",
        "A failover would lose writes. Once the secondary node is up, resync.";
    InstancePlacement = "EINSTANCEPLACEMENT", "Broken placement rule",
        "Move the instance, or change the rule.";
    InstancePolicy = "EINSTANCEPOLICY", "Outside the instance policy",
        "Resize the instance, or widen the policy.";
    InstanceRecovery = "EINSTANCERECOVERY", "Instance not recoverable",
        "Remove the obstacle, or fail over by hand if its node is dead.";
    InstanceRestart = "EINSTANCERESTART", "Restart loop",
        "Find the cause with gnt-instance console --log. A shutdown ends the attempts.";
    InstanceState = "EINSTANCESTATE", "Unexpected instance status",
        "The instance's page has its current status and its jobs.";
    InstanceUnconfirmed = "EINSTANCEUNCONFIRMED", "Unconfirmed after a restore",
        "Run gnt-cluster reconcile to see how the nodes differ, and to adopt their state.";
    InstanceWrongNode = "EINSTANCEWRONGNODE", "Guest on the wrong node",
        "The master kills the older generation. If it stays, run gnt-cluster reconcile.";
    JobApproval = "EJOBAPPROVAL", "Job waits for an approval",
        "Read the job's effects, and run gnt-job approve or gnt-job reject, or decide on its page in the console.";
    HookPost = "EHOOKPOST", "Post hooks of effects have not run",
        "Remove the cause, and run gnt-hooks post repeat. Or bring the outside record up to date, and run gnt-hooks post dismiss.";
    NodeCertificate = "ENODECERT", "Node certificate",
        "Renew it. A node that can no longer connect must be added again.";
    NodeCopy = "ENODECOPY", "Master candidate out of date",
        "Check muster-masterd on that host, its disk and its network.";
    NodeCpu = "ENODECPU", "vCPUs overcommitted",
        "Move instances away, or raise the policy's vCPU ratio.";
    NodeDisk = "ENODEDISK", "Node disks",
        "Check the node's pools: restore what is missing, or make room.";
    NodeEpoch = "ENODEEPOCH", "Node obeys a newer master",
        "Find the current master with gnt-cluster getmaster on that node.";
    NodeExport = "ENODEEXPORT", "Missing, damaged or unlisted backups",
        "Check that the node's export directory is mounted, then run gnt-cluster reconcile.";
    NodeFilter = "ENODEFILTER", "Spoof filter not restored",
        "Install or repair nftables on the node, or migrate its instances away.";
    NodeFirewall = "ENODEFIREWALL", "Firewall not up to date",
        "Remove the cause in the message; the master retries. Or migrate the node's instances away.";
    NodeHookBacklog = "ENODEHOOKBACKLOG", "Missed post hooks",
        "Bring the node back; runs that still wait are then delivered.";
    NodeHooks = "ENODEHOOKS", "Hook scripts",
        "Correct the file on the node. gnt-hooks lint checks it there.";
    NodeHookSet = "ENODEHOOKSET", "Different hook set",
        "Compare with gnt-hooks diff, then run gnt-hooks sync.";
    NodeHypervisor = "ENODEHV", "Node cannot run instances",
        "Install or enable what it lacks.";
    NodeLoad = "ENODELOAD", "Node overloaded",
        "Find the busy guests or processes. gnt-cluster balance --load can move guests away.";
    NodeMaintenance = "ENODEMAINTENANCE", "Node in maintenance",
        "End the maintenance when your work is done.";
    NodeMemory = "ENODEMEM", "Memory overcommitted",
        "Move instances away, or give them less memory.";
    NodeNPlusOne = "ENODEN1", "No room for a node failure (N+1)",
        "Balance the cluster. If that does not help, add memory or a node.";
    NodeNetwork = "ENODENET", "Duplicate master address",
        "Remove it from the node's network configuration.";
    NodeOffline = "ENODEOFFLINE", "Node offline",
        "Mark it online once it is repaired, or evacuate and remove it.";
    NodeOrphan = "ENODEORPHAN", "Leftovers on a node",
        "Check that nothing needs them, then remove them on the node.";
    NodeUnreachable = "ENODEREACH", "Node unreachable",
        "Check the host and muster-noded. If it is dead, let automatic recovery finish, as \
         marking it offline ends that. Then mark it offline and evacuate it.";
    NodeRecovery = "ENODERECOVERY", "Node in recovery",
        "The master continues by itself. Find out why the host became unreachable.";
    NodeSerial = "ENODESERIAL", "Commits may be lost",
        "Compare the node's guests and disks with the instance list before any change.";
    NodeSpace = "ENODESPACE", "Directory nearly full",
        "Free space on that file system, or enlarge it.";
    NodeStopping = "ENODESTOPPING", "Node shutting down",
        "Wait for its reboot, or run the command in the message.";
    NodeTrash = "ENODETRASH", "Writes that may exist nowhere else",
        "Restore the entry of the trash, in place or as a new instance, or purge it.";
    NodeStorage = "ENODESTORAGE", "Node storage",
        "Check the node's free space, mounts and pools.";
    NodeTask = "ENODETASK", "Background task not running",
        "Read the daemon's log. Enable the task as the message says, or restart a stalled daemon.";
    NodeTime = "ENODETIME", "Wrong clock",
        "Synchronize the node and the master with NTP.";
    NodeVersion = "ENODEVERSION", "Different version",
        "Install the same release on all nodes, and restart their daemons.";
    Notification = "ENOTIFY", "Notifications not delivered",
        "Check the receiver and the target's format, then run gnt-cluster notify test.";
    Token = "ETOKEN", "API token expiring or suspended",
        "Give its program a new token from gnt-token add, then remove the old one with gnt-token remove.";
    WebCertificate = "EWEBCERT", "Web console's certificate expiring",
        "Install a new cert.pem and key.pem on that host, then run systemctl reload muster-web.";
}

codes! {
    /// A case of [`VerifyCode::InstanceState`] with a remedy of its own.
    GuestCondition:
    Down = "down", "Instance down",
        "Start it, or shut it down to record that it should stay off.";
    Up = "up", "Instance should be down",
        "Shut it down again.";
    Paused = "paused", "Instance paused",
        "If its storage is full or failing, make room or repair it.";
    Recovering = "recovering", "Instance awaiting recovery",
        "The master starts it elsewhere once its host is proved dead. Do not mark its node offline.";
    NodeUnreachable = "node_unreachable", "Instance on an unreachable node",
        "It may still be running. Deal with its node first.";
    NodeOffline = "node_offline", "Instance on an offline node",
        "Make sure that the host is off, then fail over.";
    DisksOffline = "disks_offline", "Disks on an offline node",
        "Bring the node back, or restore a backup.";
}
