//! OP_INSTANCE_MODIFY: changes an instance's memory, vCPUs, address or network, effective from the guest's next start.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::bounds;
use crate::{
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{InstanceName, NetworkName},
    ops::{
        Change, CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, Row, Submitter,
        examples, hooks, lookup,
        network::allocation::{self, NicAssignment, NicRequest},
    },
};

impl InstanceModify {
    /// Returns a modification that changes nothing yet.
    pub fn new(instance: InstanceName) -> Self {
        InstanceModify {
            instance,
            disks: Vec::new(),
            nics: Vec::new(),
            os: None,
            hv: ParamChange::default(),
            be: ParamChange::default(),
            os_params: ParamChange::default(),
            force_variant: false,
            ignore_ipolicy: false,
            template: None,
            secondary: None,
            no_wait_for_sync: false,
            offline: None,
            expected_networks: Vec::new(),
        }
    }
}

/// The operation that modifies an instance. Absent fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceModify {
    pub instance: InstanceName,
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DeviceChange<DiskSettings>>,
    /// Applied in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nics: Vec<DeviceChange<NicSettings>>,
    /// The OS definition; nothing is reinstalled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os: Option<OsName>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub hv: ParamChange<HvParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub be: ParamChange<BeParams>,
    #[serde(default, skip_serializing_if = "ParamChange::is_empty")]
    pub os_params: ParamChange<OsParams>,
    /// Accepts a variant that the OS definition does not list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_variant: bool,
    /// Turns violations of the instance policy into warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_ipolicy: bool,
    /// Converts all disks between `file` and `mirror`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<DiskTemplate>,
    /// The secondary node of a conversion to `mirror`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secondary: Option<NodeName>,
    /// Leaves the new replicas of a conversion to be synced later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_wait_for_sync: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline: Option<bool>,
    /// The networks that the instance's NICs were in at submission. Locks are taken before the instance is read, so the
    /// master fills this in for changes that give such a NIC an address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_networks: Vec<NetworkName>,
}

impl InstanceModify {
    fn wanted(&self) -> NicRequest {
        match self.ip {
            Some(IpChange::Set(ip)) => NicRequest::Address(ip),
            Some(IpChange::Pool) => NicRequest::Pool,
            Some(IpChange::Clear) | None => NicRequest::None,
        }
    }

    /// The network that is named.
    fn network(&self) -> Option<&NetworkName> {
        match &self.network {
            Some(Change::Set(name)) => Some(name),
            Some(Change::Clear) | None => None,
        }
    }

    fn check_card(&self, given: CheckInput<'_>, before: &Instance) -> Result<NicAssignment, Refusal> {
        let mac = before.mac.clone();
        match (&self.network, self.wanted(), given.cluster.network_of(before)) {
            (None, NicRequest::None, _) | (Some(Change::Clear), NicRequest::None, None) => {
                let ip = before.ip.filter(|_| self.ip.is_none());
                Ok(NicAssignment { network: before.network, ip, mac })
            }
            (None, NicRequest::Address(_) | NicRequest::Pool, Some(network)) => Err(Refusal(format!(
                "instance {} is in network {}: specify the network with the address (--network {})",
                self.instance, network.name, network.name
            ))),
            (None | Some(Change::Clear), wanted, _) => {
                let ip = allocation::address(given, None, wanted, &self.instance)?;
                Ok(NicAssignment { network: None, ip, mac })
            }
            (Some(Change::Set(name)), wanted, _) => self.check_network(given, before, name, wanted),
        }
    }

    /// The network can be had on all nodes of the instance, and has the address: a new one, or the one it has.
    fn check_network(
        &self,
        given: CheckInput<'_>,
        before: &Instance,
        name: &NetworkName,
        wanted: NicRequest,
    ) -> Result<NicAssignment, Refusal> {
        let network = allocation::network(given.cluster, name)?;
        for node in before.secondaries().iter().chain([&before.primary]) {
            allocation::reaches(given.cluster, network, node)?;
        }
        let ip = match (self.ip, before.ip) {
            (None, Some(ip)) => {
                let advice = "also specify --ip ADDRESS, --ip pool or --ip none";
                allocation::fits(network, ip).map_err(|why| Refusal(format!("{why}; {advice}")))?;
                Some(ip)
            }
            (Some(_), _) | (None, None) => allocation::address(given, Some(network), wanted, &self.instance)?,
        };
        let is_new = before.network != Some(network.uuid);
        let mac = if is_new {
            allocation::mac(given.cluster, Some(network), &before.mac, &self.instance)?
        } else {
            before.mac.clone()
        };
        Ok(NicAssignment { network: Some(network.uuid), ip, mac })
    }
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
}

impl Operation for InstanceModify {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_MODIFY",
        title: "change of",
        action: "modify",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-instance modify",
        hooks1: Some(HookRow::both("instance-modify", "OP_INSTANCE_SET_PARMS", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-modify", "OP_INSTANCE_SET_PARAMS", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        allocation::lock(locks, self.network(), self.wanted())
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = lookup::instance(given.cluster, &self.instance)?.clone();
        let hardware = self.memory_mib.is_some() || self.vcpus.is_some();
        if !hardware && self.ip.is_none() && self.network.is_none() {
            let words = "specify memory, vCPUs, an address or a network";
            return Err(Refusal(format!("nothing to change: {words}")));
        }
        let NicAssignment { network, ip, mac } = self.check_card(given, &before)?;
        let memory_mib = self.memory_mib.unwrap_or(before.memory_mib);
        let vcpus = self.vcpus.unwrap_or(before.vcpus);
        bounds::memory(memory_mib)?;
        bounds::vcpus(vcpus)?;
        let after = Instance { memory_mib, vcpus, ip, network, mac, ..before.clone() };
        Ok(Checked { before, after })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::instance(given, &checked.before).with(
                Env::new()
                    .set("MEM_SIZE", checked.after.memory_mib.to_string())
                    .set("VCPUS", checked.after.vcpus.to_string())
                    .optional("INSTANCE_IP", checked.after.ip.map(|ip| ip.to_string())),
            ),
            HooksVersion::V2 => {
                // What is asked for stands in both phases: a script that limits memory could not see it before otherwise.
                let own = Env::new().set("NEW_DISK_TEMPLATE", "").set("RUNTIME_MEMORY", "");
                Hooks::instance(given, &checked.after).with(own)
            }
        }
    }

    fn plan(&self, _given: CheckInput<'_>, checked: &Checked) -> Plan {
        Plan::new().edit(Edit::InstancePut { instance: Box::new(checked.after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let instance = examples::instance_name("web1");
        let memory =
            InstanceModify { instance, memory_mib: Some(1024), vcpus: None, ip: None, network: None };
        let address = InstanceModify {
            instance: examples::instance_name("mail1"),
            memory_mib: None,
            vcpus: Some(4),
            ip: Some(IpChange::Set(IpAddr::from([198, 51, 100, 77]))),
            network: None,
        };
        let cleared = InstanceModify { memory_mib: None, ip: Some(IpChange::Clear), ..memory.clone() };
        let into = InstanceModify {
            instance: examples::instance_name("db1"),
            memory_mib: None,
            ip: Some(IpChange::Pool),
            network: Some(Change::Set(examples::network_name("lan"))),
            ..memory.clone()
        };
        let out = InstanceModify { memory_mib: None, network: Some(Change::Clear), ..memory.clone() };
        let mut all: Vec<_> =
            [memory, address, cleared].map(|op| (examples::cluster(), examples::context(), op)).into();
        all.extend([into, out].map(|op| (examples::networked(), examples::context(), op)));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl FnOnce(&mut InstanceModify), text: &str) {
        let cluster = examples::cluster();
        let instance = examples::instance_name("mail1");
        let mut op = InstanceModify { instance, memory_mib: None, vcpus: None, ip: None, network: None };
        change(&mut op);
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        check(|_| (), "nothing to change");
        check(|op| op.instance = examples::instance_name("mail11"), "there is no instance mail11");
        check(|op| op.memory_mib = Some(0), "memory must be from 1M to 16T, not 0");
        check(|op| op.vcpus = Some(0), "vCPUs, not 0");
        check(
            |op| op.ip = Some(IpChange::Set(IpAddr::from([198, 51, 100, 1]))),
            "instance web1 already has the address",
        );
    }

    fn networked(name: &str, network: &str, ip: Option<IpChange>) -> InstanceModify {
        let network = Some(Change::Set(examples::network_name(network)));
        InstanceModify { instance: examples::instance_name(name), memory_mib: None, vcpus: None, ip, network }
    }

    #[test]
    fn refusals_of_networks() {
        let check = |op: InstanceModify, text: &str| {
            let cluster = examples::networked();
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        let ip = |last: u8| Some(IpChange::Set(IpAddr::from([198, 51, 100, last])));
        let outside = Some(IpChange::Set(IpAddr::from([203, 0, 113, 5])));
        let unnamed = |name: &str, ip| InstanceModify { network: None, ..networked(name, "lan", ip) };
        check(networked("null1", "lam", None), "there is no network lam; did you mean la");
        check(
            networked("null1", "lab", None),
            "network lab is not connected to group default, which contains node node1",
        );
        check(
            networked("null1", "lan", outside),
            "the address 203.0.113.5 is not in network lan (198.51.100.0/24)",
        );
        check(
            networked("null1", "lan", ip(254)),
            "an instance cannot use the address 198.51.100.254 of network lan: it is the gateway",
        );
        check(
            networked("null1", "lan", ip(255)),
            "address 198.51.100.255 of network lan: it is the broadcast address",
        );
        check(networked("null1", "lan", ip(2)), "address 198.51.100.2 of network lan: it is reserved");
        check(networked("null1", "lan", ip(1)), "instance web1 already has the address 198.51.100.1");
        check(
            unnamed("web1", ip(9)),
            "instance web1 is in network lan: specify the network with the address (--network lan)",
        );
        check(unnamed("web1", Some(IpChange::Pool)), "instance web1 is in network lan");
        check(unnamed("null1", ip(9)), "the address 198.51.100.9 belongs to network lan: specify");
        check(
            unnamed("null1", Some(IpChange::Pool)),
            "an address from the pool requires a network: specify one",
        );
    }

    #[test]
    fn a_network_gives_address_and_mac_and_takes_its_address_back() {
        let after = |index: usize| {
            let (cluster, context, op) = InstanceModify::examples().remove(index);
            let local = &cluster.master;
            let given = CheckInput { cluster: &cluster, context: &context, local, undone: &[] };
            op.check(given).unwrap().after
        };
        let into = after(3);
        // .1 and .7 are other instances', .2 is reserved.
        assert_eq!(into.ip, Some(IpAddr::from([198, 51, 100, 3])));
        assert_eq!(into.mac, "aa:00:55:00:00:03");
        let out = after(4);
        assert_eq!((out.network, out.ip, out.mac.as_str()), (None, None, "aa:00:00:00:00:01"));
    }

    #[test]
    fn an_instance_in_no_network_keeps_its_address_when_it_is_taken_out_of_none() {
        let cluster = examples::cluster();
        let instance = examples::instance_name("web1");
        let network = Some(Change::Clear);
        let op = InstanceModify { instance, memory_mib: None, vcpus: None, ip: None, network };
        let (context, local) = (examples::context(), &cluster.master);
        let checked =
            op.check(CheckInput { cluster: &cluster, context: &context, local, undone: &[] }).unwrap();
        assert_eq!((checked.after.ip, checked.before.ip.is_some()), (checked.before.ip, true));
    }

    #[test]
    fn variables_are_those_after_the_change() {
        let expected =
            [("1024", "2", Some("198.51.100.1")), ("256", "4", Some("198.51.100.77")), ("512", "2", None)];
        for ((cluster, context, op), (memory, vcpus, ip)) in
            InstanceModify::examples().into_iter().zip(expected)
        {
            let env = examples::prepared(&op, &cluster, &context, &cluster.master).env;
            let found = (env.get("MEM_SIZE"), env.get("VCPUS"), env.get("INSTANCE_IP"));
            assert_eq!(found, (Some(memory), Some(vcpus), ip));
        }
    }
}
