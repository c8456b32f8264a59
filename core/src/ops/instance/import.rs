//! The part of an import that differs from a creation: finding the export, and restoring its NIC and tags.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::add::check_nic;
use crate::{
    locks::{LockName, Locks},
    model::{Cluster, Export, ExportedNic},
    names::{NetworkName, NodeName},
    ops::{
        CheckInput, InstanceAdd, Refusal,
        backup::remove,
        lookup,
        network::allocation::{self, NicAssignment, NicRequest},
    },
    tags::Tags,
};

/// The export that an import reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportSource {
    /// The node that has the export.
    pub node: NodeName,
    /// The exported instance's name, or the export's UUID.
    pub export: String,
    #[serde(default)]
    pub omitted: Omitted,
    /// The NICs that the export may have when the job starts. Locks are taken before the export is read, so they come from here.
    #[serde(default)]
    pub expected_nics: Vec<ExportedNic>,
}

/// The parts of an export that the user does not want restored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omitted {
    pub network: bool,
    pub ip: bool,
    pub tags: bool,
}

/// The NIC and tags of a new instance, with a warning for each exported value that it could not get.
pub(crate) struct Restored {
    pub(crate) nic: NicAssignment,
    pub(crate) tags: Tags,
    pub(crate) warnings: Vec<String>,
}

/// Gives an exported NIC the present name of its network.
fn current(cluster: &Cluster, nic: &ExportedNic) -> ExportedNic {
    let renamed = |(uuid, name): &(Uuid, NetworkName)| {
        (*uuid, cluster.networks.get(uuid).map_or(name, |network| &network.name).clone())
    };
    ExportedNic { network: nic.network.as_ref().map(renamed), ..nic.clone() }
}

impl ImportSource {
    /// Names an export, of which everything is to be restored.
    pub fn new(node: NodeName, export: String) -> Self {
        ImportSource { node, export, omitted: Omitted::default(), expected_nics: Vec::new() }
    }

    /// Records the export's NIC at submission, and that of the instance, which an earlier job in the queue may export again.
    pub fn expect_nics(&mut self, cluster: &Cluster) {
        let exported = self.find(cluster).and_then(|export| export.nic.as_ref());
        let instance = self.export.clone().try_into().ok().and_then(|name| cluster.instances.get(&name));
        let live = instance.map(|instance| ExportedNic::of(cluster, instance));
        self.expected_nics = exported.map(|nic| current(cluster, nic)).into_iter().chain(live).collect();
        self.expected_nics.dedup();
    }

    fn find<'a>(&self, cluster: &'a Cluster) -> Option<&'a Export> {
        let on_node = || cluster.exports.values().filter(|export| export.node == self.node);
        let by_uuid =
            Uuid::try_parse(&self.export).ok().and_then(|uuid| on_node().find(|it| it.uuid == uuid));
        by_uuid.or_else(|| on_node().find(|export| export.instance.as_str() == self.export))
    }

    /// Returns the export, if its node can be used.
    pub(crate) fn check<'a>(&self, cluster: &'a Cluster) -> Result<&'a Export, Refusal> {
        lookup::node_with_disks(cluster, &self.node)?;
        self.find(cluster).ok_or_else(|| remove::no_export(cluster, &self.node, &self.export))
    }

    /// Returns the exported network, unless the user left it out.
    fn network<'a>(&self, nic: &'a ExportedNic) -> Option<&'a NetworkName> {
        nic.network.as_ref().filter(|_| !self.omitted.network).map(|(_, name)| name)
    }

    /// Returns the exported address, unless the user left it out or asked for another.
    fn address(&self, nic: &ExportedNic, wanted: NicRequest) -> Option<NicRequest> {
        nic.ip
            .filter(|_| wanted == NicRequest::None && !self.omitted.ip)
            .map(|ip| NicRequest::Address(ip.to_canonical()))
    }

    /// Adds the locks on the export, the network and the addresses. `network` and `wanted` are the user's overrides.
    pub(crate) fn lock(&self, locks: Locks, network: Option<&NetworkName>, wanted: NicRequest) -> Locks {
        let mut locks = allocation::lock(locks, network, wanted).shared(LockName::Node(&self.node));
        for nic in &self.expected_nics {
            let wanted = self.address(nic, wanted).unwrap_or(wanted);
            locks = allocation::lock(locks, network.or(self.network(nic)), wanted)
                .exclusive(LockName::Mac(&nic.mac));
        }
        if Uuid::try_parse(&self.export).is_ok() {
            // An export that is named by its UUID could be replaced under any instance's name.
            return locks.exclusive(LockName::Exports(&self.node));
        }
        locks.shared(LockName::Exports(&self.node)).shared(LockName::Export(&self.export, &self.node))
    }
}

/// Restores the export's NIC and tags, except for what the user overrides and for addresses that are in use.
pub(crate) fn restore(
    op: &InstanceAdd,
    given: CheckInput<'_>,
    source: &ImportSource,
    export: &Export,
) -> Result<Restored, Refusal> {
    let (cluster, name) = (given.cluster, &export.instance);
    let is_overridden = source.omitted.tags || op.tags != Tags::default();
    let tags = if is_overridden { &op.tags } else { &export.tags }.clone();
    let Some(saved) = export.nic.as_ref().map(|nic| current(cluster, nic)) else {
        let nic = check_nic(op, given, op.network.as_ref(), &given.context.mac)?;
        let warning =
            format!("the export of {name} is from an earlier release, which saved no NIC and no tags");
        return Ok(Restored { nic, tags, warnings: vec![warning] });
    };
    if !source.expected_nics.contains(&saved) {
        return Err(Refusal(format!(
            "the NIC in the export of {name} changed after this job was submitted: submit the import again"
        )));
    }
    let mut warnings = Vec::new();
    let mac = match cluster.instances.with_mac(&saved.mac) {
        None => &saved.mac,
        Some(other) => {
            let (mac, other) = (&saved.mac, &other.name);
            warnings.push(format!("{} gets a new MAC address: instance {other} has {mac}", op.name));
            &given.context.mac
        }
    };
    let inherited = source.network(&saved).filter(|_| op.network.is_none());
    let mut nic = check_nic(op, given, op.network.as_ref().or(inherited), mac).map_err(|why| match inherited {
        Some(network) => Refusal(format!(
            "{name} was exported in network {network} (--network NAME or --network none overrides it): {why}"
        )),
        None => why,
    })?;
    if *mac == saved.mac && op.network.is_none() {
        // The network's prefix may have changed since; it only applies to NICs that are new in it.
        nic.mac.clone_from(mac);
    }
    if let Some(wanted) = source.address(&saved, op.wanted()) {
        let network = nic.network.and_then(|uuid| cluster.networks.get(&uuid));
        match allocation::address(given, network, wanted, &op.name) {
            Ok(ip) => nic.ip = ip,
            Err(why) => warnings.push(format!("{} gets no IP address: {why}", op.name)),
        }
    }
    Ok(Restored { nic, tags, warnings })
}
