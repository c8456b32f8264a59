//! The table of pool kinds. Operations read its columns, and never match on a kind.
//!
//! A new kind takes a row here, a directory in `noded/src/storage/` and an arm in `noded/src/storage/factory.rs`. A test
//! there fails until the arm exists.

use std::ops::Deref;

use serde::{Deserialize, Serialize};

use super::params::{PoolParam, Syntax};
use crate::{disk_template::DiskTemplate, params::ParamError};

/// The properties of a kind of pool.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    pub name: &'static str,
    /// The template of its unmirrored disks, which also says whether nodes share the pool.
    pub template: DiskTemplate,
    /// Ganeti's storage type.
    pub storage_type: &'static str,
    /// Whether the storage can cut off the guest of a lost node.
    pub fences: bool,
    /// Whether a node can list the volumes.
    pub lists: bool,
    /// Whether a node can tell how full the pool is.
    pub reports_space: bool,
    pub params: &'static [PoolParam],
    /// Whether pools and disks may have other parameters, which the node passes on.
    pub passes_params: bool,
    /// The parameter by which a disk can select a pool. Hooks get it as `INSTANCE_DISKn_<PARAMETER>`.
    pub selector: Option<&'static str>,
    /// The hook variable `INSTANCE_DISKn_DRIVER`.
    pub driver: Option<&'static str>,
    /// The name of a new volume, with the placeholders `{cluster}`, `{uuid}` and `{index}`.
    pub(super) volume_name: &'static str,
}

const TIMEOUT: PoolParam =
    PoolParam::optional("timeout", Syntax::Seconds, "60", "Time limit of each call to a tool, in seconds.");

const FILE: Kind = Kind {
    name: "file",
    template: DiskTemplate::File,
    storage_type: "file",
    fences: false,
    lists: true,
    reports_space: true,
    params: &[PoolParam::required("dir", Syntax::Path, "An existing directory on each node.")],
    passes_params: false,
    selector: None,
    driver: Some("loop"),
    volume_name: "{uuid}.raw",
};

/// All kinds. The built-in pools have the first two.
pub const KINDS: &[Kind] = &[
    FILE,
    Kind { name: "sharedfile", template: DiskTemplate::SharedFile, storage_type: "sharedfile", ..FILE },
    Kind {
        name: "lvm",
        template: DiskTemplate::Plain,
        storage_type: "lvm-vg",
        fences: false,
        lists: true,
        reports_space: true,
        params: &[
            PoolParam::required("vg", Syntax::Name, "The volume group on each node."),
            PoolParam::optional(
                "thinpool",
                Syntax::Name,
                "",
                "A thin pool in that group. Without it, volumes are thick.",
            )
            .fixed(),
            PoolParam::optional(
                "devices",
                Syntax::Path,
                "",
                "The only devices that LVM scans, separated by spaces.",
            ),
            TIMEOUT,
        ],
        passes_params: false,
        selector: Some("vg"),
        driver: None,
        volume_name: "{uuid}.disk{index}",
    },
    Kind {
        name: "rbd",
        template: DiskTemplate::Rbd,
        storage_type: "rados",
        fences: true,
        lists: true,
        reports_space: true,
        params: &[
            PoolParam::optional("pool", Syntax::Name, "rbd", "The Ceph pool.").fixed(),
            PoolParam::optional("namespace", Syntax::Name, "", "An RBD namespace in that pool.").fixed(),
            PoolParam::optional(
                "conf",
                Syntax::Path,
                "/etc/ceph/ceph.conf",
                "Ceph's configuration file on each node.",
            ),
            PoolParam::optional(
                "user",
                Syntax::Name,
                "muster",
                "The Ceph user of the node daemons, without `client.`.",
            ),
            PoolParam::optional(
                "keyring",
                Syntax::Path,
                "",
                "A keyring, or a file with just the key. By default, the one that Ceph would use.",
            ),
            PoolParam::optional("guest_user", Syntax::Name, "", "The Ceph user of QEMU. By default, `user`."),
            PoolParam::optional(
                "guest_keyring",
                Syntax::Path,
                "",
                "The file with that user's key. By default, as for `user`.",
            ),
            TIMEOUT,
        ],
        passes_params: false,
        selector: None,
        driver: Some("rbd"),
        volume_name: "muster.{cluster}.{uuid}",
    },
    Kind {
        name: "ext",
        template: DiskTemplate::Ext,
        storage_type: "ext",
        fences: false,
        lists: false,
        reports_space: false,
        params: &[
            PoolParam::required(
                "provider",
                Syntax::Name,
                "The name of the provider's directory in `extstorage_dirs`.",
            ),
            PoolParam::optional(
                "keep_trash",
                Syntax::YesNo,
                "no",
                "Whether removed volumes go to the trash, although nothing frees them when the storage fills up.",
            ),
            TIMEOUT,
        ],
        passes_params: true,
        selector: Some("provider"),
        driver: None,
        volume_name: "{uuid}.ext.disk{index}",
    },
];

/// A row of [`KINDS`], stored as its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PoolKind(usize);

impl PoolKind {
    pub const FILE: PoolKind = PoolKind(0);
    pub const SHARED_FILE: PoolKind = PoolKind(1);

    pub fn all() -> impl Iterator<Item = PoolKind> {
        (0..KINDS.len()).map(PoolKind)
    }

    /// Parses the name of a kind, or of its Ganeti storage type.
    pub fn parse(text: &str) -> Result<Self, ParamError> {
        PoolKind::all().find(|kind| [kind.name, kind.storage_type].contains(&text)).ok_or_else(|| {
            let names = Vec::from_iter(KINDS.iter().map(|kind| kind.name)).join(", ");
            ParamError(format!("unknown kind of pool {text:?}: expected one of {names}"))
        })
    }

    /// Whether all nodes that reach such a pool see the same volumes.
    pub fn is_shared(self) -> bool {
        self.template.is_shared()
    }
}

impl Deref for PoolKind {
    type Target = Kind;

    fn deref(&self) -> &Kind {
        &KINDS[self.0]
    }
}

impl TryFrom<String> for PoolKind {
    type Error = ParamError;

    fn try_from(text: String) -> Result<Self, ParamError> {
        PoolKind::parse(&text)
    }
}

impl From<PoolKind> for String {
    fn from(kind: PoolKind) -> String {
        kind.name.to_owned()
    }
}
