//! The parts of Ganeti's `config.data` that an import reads.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::Value;
use uuid::Uuid;

use crate::{
    groups::AllocPolicy,
    ipolicy::{Bounds, Specs},
    names::{ClusterName, InstanceName, NodeName},
    text,
};

/// Formats 3.0 and 3.1, as `MAJOR * 100 + MINOR`.
const FORMATS: std::ops::RangeInclusive<u64> = 300..=301;

/// Parameters by name.
pub(super) type Values = BTreeMap<String, Value>;
/// Parameters whose values are skipped.
pub(super) type Names = BTreeMap<String, IgnoredAny>;

/// The configuration of a Ganeti cluster.
#[derive(Deserialize)]
pub struct GanetiConfig {
    pub(super) version: u64,
    pub(super) cluster: Cluster,
    pub(super) nodes: BTreeMap<Uuid, Node>,
    pub(super) nodegroups: BTreeMap<Uuid, Group>,
    pub(super) networks: BTreeMap<Uuid, Network>,
    pub(super) instances: BTreeMap<Uuid, Instance>,
    pub(super) disks: BTreeMap<Uuid, Disk>,
    #[serde(default)]
    pub(super) filters: Names,
    #[serde(skip)]
    pub(super) translated_networks: super::networks::Networks,
}

#[derive(Deserialize)]
pub(super) struct Cluster {
    pub(super) uuid: Uuid,
    pub(super) cluster_name: ClusterName,
    pub(super) master_node: Uuid,
    pub(super) master_ip: IpAddr,
    pub(super) highest_used_port: u32,
    pub(super) volume_group_name: Option<String>,
    pub(super) file_storage_dir: Option<String>,
    pub(super) shared_file_storage_dir: Option<String>,
    pub(super) hvparams: BTreeMap<String, Values>,
    pub(super) beparams: Defaults,
    pub(super) nicparams: Defaults,
    #[serde(default)]
    pub(super) os_hvp: BTreeMap<String, BTreeMap<String, Values>>,
    #[serde(default)]
    pub(super) osparams: BTreeMap<String, Values>,
    #[serde(default)]
    pub(super) osparams_private_cluster: BTreeMap<String, Names>,
    #[serde(default)]
    pub(super) diskparams: BTreeMap<String, Values>,
    #[serde(default)]
    pub(super) ipolicy: Policy,
    #[serde(default)]
    pub(super) tags: Vec<String>,
    #[serde(flatten)]
    pub(super) others: Values,
}

#[derive(Deserialize)]
pub(super) struct Defaults {
    pub(super) default: Values,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Policy {
    pub(super) minmax: Vec<Bounds>,
    pub(super) std: Specs,
    pub(super) disk_templates: Option<Vec<String>>,
    pub(super) vcpu_ratio: Option<f64>,
    pub(super) spindle_ratio: Option<f64>,
}

#[derive(Deserialize)]
pub(super) struct Node {
    pub(super) name: NodeName,
    pub(super) group: Uuid,
    pub(super) primary_ip: IpAddr,
    pub(super) secondary_ip: IpAddr,
    #[serde(default)]
    pub(super) offline: bool,
    #[serde(default)]
    pub(super) drained: bool,
    pub(super) vm_capable: Option<bool>,
    #[serde(default)]
    pub(super) ndparams: Names,
    #[serde(default)]
    pub(super) tags: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) alloc_policy: AllocPolicy,
    pub(super) ipolicy: Policy,
    pub(super) diskparams: BTreeMap<String, Values>,
    pub(super) ndparams: Names,
    /// The NIC parameters of each connected network.
    pub(super) networks: BTreeMap<Uuid, Values>,
    pub(super) tags: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Network {
    pub(super) name: String,
    pub(super) network: String,
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) network6: Option<String>,
    pub(super) gateway6: Option<Ipv6Addr>,
    pub(super) mac_prefix: Option<String>,
    /// A digit for each address: 1 if it is reserved for something other than an instance.
    pub(super) ext_reservations: Option<String>,
    pub(super) tags: Vec<String>,
}

/// The state in which an admin wants an instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminState {
    Up,
    #[default]
    Down,
    /// Ganeti refuses to start it.
    Offline,
}

/// An instance. A forthcoming one, which only reserves resources, may lack every field.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Instance {
    pub(super) name: Option<InstanceName>,
    pub(super) forthcoming: bool,
    pub(super) primary_node: Uuid,
    pub(super) os: String,
    pub(super) hypervisor: String,
    pub(super) hvparams: Values,
    pub(super) beparams: Values,
    pub(super) osparams: Values,
    pub(super) osparams_private: Option<Names>,
    pub(super) admin_state: Option<AdminState>,
    pub(super) disks_active: bool,
    pub(super) nics: Option<Vec<Nic>>,
    pub(super) disks: Option<Vec<Uuid>>,
    pub(super) network_port: Option<u32>,
    pub(super) ctime: f64,
    pub(super) tags: Vec<String>,
}

#[derive(Deserialize)]
pub(super) struct Nic {
    pub(super) uuid: Uuid,
    pub(super) name: Option<String>,
    pub(super) mac: String,
    pub(super) ip: Option<IpAddr>,
    pub(super) network: Option<Uuid>,
    #[serde(default)]
    pub(super) nicparams: Values,
    #[serde(default)]
    pub(super) hvinfo: BusAddress,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Disk {
    pub(super) uuid: Uuid,
    pub(super) name: Option<String>,
    pub(super) dev_type: String,
    pub(super) logical_id: Option<LogicalId>,
    pub(super) children: Option<Vec<Disk>>,
    pub(super) size: u64,
    pub(super) mode: String,
    pub(super) params: Option<Values>,
    pub(super) spindles: Option<u32>,
    pub(super) hvinfo: BusAddress,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum LogicalId {
    /// A driver, volume group or provider, and a name or path.
    Named(String, String),
    /// Two nodes, the port, the minor on each node, and the shared secret.
    Drbd(Uuid, Uuid, IgnoredAny, u32, u32, IgnoredAny),
}

/// The address of a device, which only runtime files have.
#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct BusAddress {
    pub(super) addr: Option<String>,
    pub(super) scsi_id: Option<u8>,
}

/// Parses JSON. An error has the place and never the value, which may be a secret.
pub(super) fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    if let Err(error) = serde_json::from_slice::<IgnoredAny>(json) {
        return Err(format!("it is not valid JSON: {error}"));
    }
    serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_slice(json)).map_err(|error| {
        let (path, cause) = (text::visible_line(&error.path().to_string()), error.inner().to_string());
        let place = if path == "." { "it" } else { &path };
        match cause.strip_prefix("missing field `").and_then(|rest| rest.split('`').next()) {
            Some(field) => format!("{place} lacks the field {field}"),
            None => format!("{place} has an unexpected value"),
        }
    })
}

impl GanetiConfig {
    /// Parses `config.data`.
    ///
    /// # Errors
    /// If it is damaged, or has another format than 3.0 or 3.1.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u64,
        }

        let damaged = |why| format!("it is damaged, or not a Ganeti configuration: {why}");
        let format = decode::<Versioned>(json).map_err(damaged)?.version / 10_000;
        if !FORMATS.contains(&format) {
            let advice = if format < *FORMATS.start() {
                "; upgrade Ganeti to 3.0, whose cfgupgrade converts the file"
            } else {
                ""
            };
            return Err(format!(
                "it has the format of Ganeti {}.{}, but only 3.0 and 3.1 are supported{advice}",
                format / 100,
                format % 100
            ));
        }
        let mut config: GanetiConfig = decode(json).map_err(damaged)?;
        config.check_references().map_err(damaged)?;
        config.translated_networks = config.translate_networks();
        Ok(config)
    }

    fn check_references(&self) -> Result<(), String> {
        if !self.nodes.contains_key(&self.cluster.master_node) {
            return Err(format!("it lacks the master node {}", self.cluster.master_node));
        }
        if let Some(node) = self.nodes.values().find(|node| !self.nodegroups.contains_key(&node.group)) {
            return Err(format!("it lacks the group of node {}", node.name));
        }
        for (uuid, instance) in self.instances.iter().filter(|(_, it)| !it.forthcoming) {
            let parts = [
                ("name", instance.name.is_some()),
                ("state", instance.admin_state.is_some()),
                ("primary node", self.nodes.contains_key(&instance.primary_node)),
                ("NICs", instance.nics.is_some()),
                (
                    "disks",
                    instance
                        .disks
                        .as_ref()
                        .is_some_and(|all| all.iter().all(|it| self.disks.contains_key(it))),
                ),
            ];
            if let Some((part, _)) = parts.iter().find(|(_, is_there)| !is_there) {
                return Err(format!("it lacks the {part} of instance {}", instance.name_or(*uuid)));
            }
        }
        Ok(())
    }
}

impl Instance {
    pub(super) fn name_or(&self, uuid: Uuid) -> InstanceName {
        self.name
            .clone()
            .unwrap_or_else(|| InstanceName::parse(&uuid.to_string()).expect("a UUID is a valid name"))
    }
}
