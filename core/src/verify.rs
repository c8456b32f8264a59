//! The codes of the findings of `gnt-cluster verify`, which docs/cluster.md explains.

macro_rules! codes {
    ($($variant:ident = $text:literal,)+) => {
        /// The kind of a finding. Scripts rely on its text, which is also its form on the wire.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum VerifyCode {
            $($variant,)+
        }

        impl VerifyCode {
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(VerifyCode::$variant => $text,)+
                }
            }

            /// Returns `None` for an unknown code. A newer master may send one, and clients still show it.
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(VerifyCode::$variant),)+
                    _ => None,
                }
            }
        }
    };
}

codes! {
    Blocked = "EBLOCKED",
    Undo = "EUNDO",
    Cleanup = "ECLEANUP",
    BackupNode = "EBACKUPNODE",
    BackupOwner = "EBACKUPOWNER",
    ClusterBackup = "ECLUSTERBACKUP",
    ClusterCertificate = "ECLUSTERCERT",
    ClusterEpoch = "ECLUSTEREPOCH",
    ClusterImage = "ECLUSTERIMAGE",
    ClusterRecovery = "ECLUSTERRECOVERY",
    ClusterRoll = "ECLUSTERROLL",
    ClusterWatcher = "ECLUSTERWATCHER",
    HookSet = "EHOOKSET",
    InstanceBackup = "EINSTANCEBACKUP",
    InstanceMirror = "EINSTANCEMIRROR",
    InstancePlacement = "EINSTANCEPLACEMENT",
    InstancePolicy = "EINSTANCEPOLICY",
    InstanceRecovery = "EINSTANCERECOVERY",
    InstanceRestart = "EINSTANCERESTART",
    InstanceState = "EINSTANCESTATE",
    InstanceUnconfirmed = "EINSTANCEUNCONFIRMED",
    InstanceWrongNode = "EINSTANCEWRONGNODE",
    NodeCertificate = "ENODECERT",
    NodeCopy = "ENODECOPY",
    NodeCpu = "ENODECPU",
    NodeDisk = "ENODEDISK",
    NodeEpoch = "ENODEEPOCH",
    NodeExport = "ENODEEXPORT",
    NodeHookBacklog = "ENODEHOOKBACKLOG",
    NodeHooks = "ENODEHOOKS",
    NodeHookSet = "ENODEHOOKSET",
    NodeHypervisor = "ENODEHV",
    NodeMaintenance = "ENODEMAINTENANCE",
    NodeMemory = "ENODEMEM",
    NodeNPlusOne = "ENODEN1",
    NodeNetwork = "ENODENET",
    NodeOffline = "ENODEOFFLINE",
    NodeOrphan = "ENODEORPHAN",
    NodeUnreachable = "ENODEREACH",
    NodeRecovery = "ENODERECOVERY",
    NodeSerial = "ENODESERIAL",
    NodeStopping = "ENODESTOPPING",
    NodeStorage = "ENODESTORAGE",
    NodeTask = "ENODETASK",
    NodeTime = "ENODETIME",
    NodeVersion = "ENODEVERSION",
}
