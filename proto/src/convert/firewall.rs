//! Conversions of security groups, of the policies of nodes, and of the verdicts on connections.

use std::{net::IpAddr, sync::Arc};

use muster_core::{
    firewall::{
        Check, Endpoint, Explanation, GroupNames, NicKey, NodePolicy, SecurityGroup, Service, Side, TapModes,
    },
    names::SecurityGroupName,
};
use prost::Message;
use uuid::Uuid;

use super::{WireError, fields, message::Field};
use crate::v1::{self, firewall_policy};

/// Room for a policy with the members of a whole cluster, and for a guest's part of a very large connection table.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

pub fn address_bytes(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

pub fn address(field: &'static str, bytes: &[u8]) -> Result<IpAddr, WireError> {
    let parsed = <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    parsed.map_err(|_| WireError::wrong(field, &format!("{} bytes", bytes.len()), "expected 4 or 16 bytes"))
}

pub fn group_name(field: &'static str, text: &str) -> Result<SecurityGroupName, WireError> {
    SecurityGroupName::parse(text).map_err(|source| WireError::Name { field, source })
}

/// Converts a policy, and gives it its digest.
pub fn write_policy(policy: NodePolicy) -> v1::FirewallPolicy {
    let nic = |(key, groups): (NicKey, GroupNames)| firewall_policy::Nic {
        uuid: key.nic.write(),
        network_uuid: key.network.write(),
        groups: groups.write(),
    };
    let groups = policy.rules.into_iter().map(|(name, rules)| firewall_policy::Group {
        name: name.into(),
        rules: rules.into_iter().map(Into::into).collect(),
    });
    let members = policy.members.into_iter().map(|(name, addresses)| firewall_policy::Members {
        group: name.into(),
        addresses: addresses.iter().map(|it| address_bytes(*it)).collect(),
    });
    let mut wire = v1::FirewallPolicy {
        digest: String::new(),
        nics: policy.nics.into_iter().map(nic).collect(),
        groups: groups.collect(),
        members: members.collect(),
    };
    if policy.is_in_use {
        wire.digest = Uuid::new_v5(&Uuid::NAMESPACE_OID, &wire.encode_to_vec()).to_string();
    }
    wire
}

/// Parses a policy. Its names, rules and addresses are typed from here on, so none of its text reaches `nft`.
pub fn read_policy(wire: v1::FirewallPolicy) -> Result<NodePolicy, WireError> {
    let mut policy = NodePolicy { is_in_use: !wire.digest.is_empty(), ..NodePolicy::default() };
    for nic in wire.nics {
        let key = NicKey {
            nic: Field::read("uuid", nic.uuid)?,
            network: Field::read("network_uuid", nic.network_uuid)?,
        };
        policy.nics.insert(key, Field::read("groups", nic.groups)?);
    }
    for group in wire.groups {
        let rules: Vec<_> = Field::read("rules", group.rules)?;
        policy.rules.insert(group_name("name", &group.name)?, rules.into_iter().collect());
    }
    for members in wire.members {
        let addresses =
            members.addresses.iter().map(|it| address("addresses", it)).collect::<Result<_, _>>()?;
        policy.members.insert(group_name("group", &members.group)?, Arc::new(addresses));
    }
    Ok(policy)
}

/// Returns the modes in which a node cannot enforce security groups. One that only runs hooks reports no firewall.
pub fn lacking_modes(state: &v1::NodeState) -> TapModes {
    state.firewall.as_ref().map_or(TapModes::BOTH, |it| TapModes {
        bridged: it.lacks_bridged.is_some(),
        routed: it.lacks_routed.is_some(),
    })
}

/// Describes a group, without its networks, members and counters.
pub fn group_info(group: &SecurityGroup) -> v1::SecurityGroupInfo {
    let rules = group.rules.iter().map(|rule| v1::SecurityRule {
        text: rule.to_string(),
        packets: None,
        bytes: None,
    });
    v1::SecurityGroupInfo {
        name: group.name.to_string(),
        uuid: group.uuid.to_string(),
        serial: group.serial,
        project: group.name.project().map(Into::into),
        rules: rules.collect(),
        ..Default::default()
    }
}

pub fn group_description(group: &SecurityGroup) -> v1::SecurityGroupDescription {
    let items = group.rules.iter().map(ToString::to_string).collect();
    v1::SecurityGroupDescription { name: group.name.to_string(), rules: Some(v1::TextList { items }) }
}

pub fn endpoint(field: &'static str, text: &str) -> Result<Endpoint, WireError> {
    if text.contains(['/', ':']) || text.bytes().all(|it| it == b'.' || it.is_ascii_digit()) {
        return fields::ip(field, text).map(Endpoint::Address);
    }
    fields::instance(field, text).map(Endpoint::Instance)
}

pub fn service(field: &'static str, text: &str) -> Result<Service, WireError> {
    Service::parse_single(text).map_err(|source| WireError::Rule { field, source })
}

fn connection_end(side: Side) -> v1::ConnectionEnd {
    let verdict = |Check { tier, groups, rule }| {
        let (group, rule) = rule.unzip();
        v1::TierVerdict {
            tier: tier.as_str().to_owned(),
            groups: groups.write(),
            group: group.write(),
            rule: rule.write(),
        }
    };
    let (instance, nic) = side.nic.unzip();
    v1::ConnectionEnd {
        address: side.address.to_string(),
        instance: instance.write(),
        nic: nic.and_then(|index| index.try_into().ok()).unwrap_or(0),
        verdicts: side.checks.into_iter().map(verdict).collect(),
    }
}

pub fn verdict(explanation: Explanation, service: &Service) -> v1::ConnectionVerdict {
    v1::ConnectionVerdict {
        passes: explanation.passes(),
        source: Some(connection_end(explanation.source)),
        destination: Some(connection_end(explanation.destination)),
        service: service.to_string(),
        warnings: Vec::new(),
    }
}
