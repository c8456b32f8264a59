//! The rules that every network obeys, whether it is added, modified or imported from Ganeti.

use std::net::Ipv4Addr;

use super::{DNS_MAX, Network, RESERVED_MAX};

impl Network {
    /// Refuses what a network can't be by itself: routers and reserved addresses that are not its own.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (name, subnet) = (&self.name, self.subnet);
        let host = |ip: Ipv4Addr| subnet.contains(ip) && ip != subnet.first() && ip != subnet.last();
        if let Some(gateway) = self.gateway.filter(|gateway| !host(*gateway)) {
            return Err(format!("the gateway {gateway} is not a host address in network {name} ({subnet})"));
        }
        if self.dns.len() > DNS_MAX {
            return Err(format!("network {name} can have at most {DNS_MAX} name servers"));
        }
        if let Some(server) = self.dns.iter().find(|ip| ip.is_unspecified() || ip.is_multicast()) {
            return Err(format!("the name server {server} is not a host address"));
        }
        match (self.gateway6, self.subnet6) {
            (Some(gateway), None) => {
                return Err(format!("network {name} has no IPv6 subnet for the gateway {gateway}"));
            }
            // Unlike in IPv4, routers also answer at their link-local address and at the first one of the subnet (RFC 4291).
            (Some(gateway), Some(range)) if !range.contains(gateway) && !gateway.is_unicast_link_local() => {
                return Err(format!(
                    "the gateway {gateway} is not link-local, and not in network {name} ({range})"
                ));
            }
            (Some(_), Some(_)) | (None, _) => {}
        }
        if let Some(ip) = self.reserved.iter().find(|ip| !subnet.contains(**ip)) {
            return Err(format!("the reserved address {ip} is not in network {name} ({subnet})"));
        }
        if self.reserved.len() > RESERVED_MAX {
            return Err(format!(
                "network {name} would have {} reserved addresses; at most {RESERVED_MAX} are allowed",
                self.reserved.len()
            ));
        }
        Ok(())
    }

    /// Refuses addresses that another network has.
    pub(crate) fn check_overlap<'a>(&self, others: impl Iterator<Item = &'a Network>) -> Result<(), String> {
        for other in others.filter(|other| other.uuid != self.uuid) {
            if other.subnet.overlaps(self.subnet) {
                let (ours, theirs) = (self.subnet, other.subnet);
                return Err(format!("{ours} and {theirs} of network {} overlap", other.name));
            }
            if let (Some(ours), Some(theirs)) = (self.subnet6, other.subnet6)
                && ours.overlaps(theirs)
            {
                return Err(format!("{ours} and {theirs} of network {} overlap", other.name));
            }
        }
        Ok(())
    }
}
