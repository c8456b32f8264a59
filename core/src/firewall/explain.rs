//! Decides whether a connection passes the firewall, and by which rules.

use std::net::IpAddr;

use super::{Direction, GroupNames, Peer, Rule, Service, Tier};
use crate::{
    model::{Cluster, Instance, Nic},
    names::{InstanceName, SecurityGroupName},
    refusal::Refusal,
};

/// One end of a connection, as a user names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    Instance(InstanceName),
    Address(IpAddr),
}

/// The verdict of one tier of a NIC's groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub tier: Tier,
    pub groups: GroupNames,
    /// The first rule that allows the connection, which is the one that counts its packets.
    pub rule: Option<(SecurityGroupName, Rule)>,
}

/// One end of a connection, with the verdicts of its NIC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Side {
    pub address: IpAddr,
    /// The instance and the index of its NIC; `None` for a host that the caller does not see as an instance.
    pub nic: Option<(InstanceName, usize)>,
    /// Empty if no group filters the NIC.
    pub checks: Vec<Check>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    pub source: Side,
    pub destination: Side,
}

impl Explanation {
    pub fn passes(&self) -> bool {
        self.source.checks.iter().chain(&self.destination.checks).all(|check| check.rule.is_some())
    }
}

/// An address of an endpoint.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    address: IpAddr,
    nic: Option<(&'a Instance, usize)>,
}

impl Candidate<'_> {
    fn network(&self) -> Option<uuid::Uuid> {
        self.nic.and_then(|(instance, index)| instance.nics[index].network)
    }

    fn is_link_local(&self) -> bool {
        matches!(self.address, IpAddr::V6(ip) if ip.is_unicast_link_local())
    }
}

fn candidates<'a>(visible: &'a Cluster, endpoint: &Endpoint) -> Result<Vec<Candidate<'a>>, Refusal> {
    let of_instance = |instance: &'a Instance| {
        let of_nic = move |(index, nic): (usize, &Nic)| {
            let addresses = visible.member_addresses(nic).into_iter();
            addresses.map(move |address| Candidate { address, nic: Some((instance, index)) })
        };
        instance.nics.iter().enumerate().flat_map(of_nic)
    };
    match endpoint {
        Endpoint::Address(address) => {
            let address = address.to_canonical();
            let owner = visible.instances.values().flat_map(of_instance).find(|it| it.address == address);
            Ok(vec![owner.unwrap_or(Candidate { address, nic: None })])
        }
        Endpoint::Instance(name) => match name.meant(&visible.instances) {
            Some(name) => Ok(of_instance(&visible.instances[name]).collect()),
            None => {
                let known = visible.instances.keys().map(InstanceName::as_str);
                Err(Refusal::unknown("instance", name.as_str(), known))
            }
        },
    }
}

impl Cluster {
    /// Explains a connection. `visible` is the part of the configuration that the caller sees, and only its NICs are checked.
    ///
    /// Of two instances it takes the first addresses that can reach each other, and prefers those in one network.
    pub fn explain_connection(
        &self,
        visible: &Cluster,
        [from, to]: [&Endpoint; 2],
        service: &Service,
    ) -> Result<Explanation, Refusal> {
        let (sources, destinations) = (candidates(visible, from)?, candidates(visible, to)?);
        // An instance without an `ip` has only a link-local address, which is rarely the one that is meant.
        let names_address = matches!(from, Endpoint::Address(_)) || matches!(to, Endpoint::Address(_));
        let fits = |(source, destination): &(&Candidate<'_>, &Candidate<'_>)| {
            source.address.is_ipv4() == destination.address.is_ipv4()
                && source.is_link_local() == destination.is_link_local()
                && (names_address || !source.is_link_local())
        };
        let pairs = sources.iter().flat_map(|source| destinations.iter().map(move |it| (source, it)));
        let Some((source, destination)) =
            pairs.filter(fits).min_by_key(|(source, destination)| source.network() != destination.network())
        else {
            let why =
                "the two ends have no addresses of one IP version: give each NIC an ip, or name addresses";
            return Err(Refusal::invalid(why.to_owned()));
        };
        if source.address == destination.address {
            return Err(Refusal::invalid(format!("both ends have the address {}", source.address)));
        }
        Ok(Explanation {
            source: self.side(source, Direction::Out, destination.address, service),
            destination: self.side(destination, Direction::In, source.address, service),
        })
    }

    fn side(&self, end: &Candidate<'_>, direction: Direction, peer: IpAddr, service: &Service) -> Side {
        let Some((instance, index)) = end.nic else {
            return Side { address: end.address, nic: None, checks: Vec::new() };
        };
        let allows = |rule: &&Rule| {
            rule.direction == direction
                && rule.service.includes(service)
                && match &rule.peer {
                    Peer::Any => true,
                    Peer::Prefix(prefix) => prefix.contains(peer),
                    Peer::Group(name) => self.addresses_of(name).contains(&peer),
                }
        };
        let all = self.enforced_groups(instance, &instance.nics[index]);
        let mut checks = Vec::new();
        for tier in Tier::ALL {
            let groups = all.in_tier(tier);
            if !groups.is_empty() {
                let rule = groups
                    .iter()
                    .find_map(|name| Some((name.clone(), self.rules_of(name).find(allows)?.clone())));
                checks.push(Check { tier, groups, rule });
            }
        }
        Side { address: end.address, nic: Some((instance.name.clone(), index)), checks }
    }
}
