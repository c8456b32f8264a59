//! Arguments of `gnt-network`.

use std::net::{Ipv4Addr, Ipv6Addr};

use clap::{ArgGroup, Args, Subcommand};
use muster_core::{
    firewall::GroupNames,
    names::{GroupName, NetworkName},
    networks::{MacPrefix, Subnet, Subnet6},
    ops::Change,
    tags::Tag,
};

use super::{
    common::OperationFlags,
    ganeti::{NoConflictsCheck, NoPrompt},
    list::NetworkQuery,
    tags::TagsVerb,
    values::{self, NameServers, NicParameters},
};

/// Verbs of `gnt-network`.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkVerb {
    #[command(flatten)]
    Query(NetworkQuery),
    #[command(flatten)]
    Operation(NetworkOperation),
    #[command(flatten)]
    Tags(TagsVerb),
}

/// Verbs of `gnt-network` that submit operations.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum NetworkOperation {
    /// Create a network, not yet connected to any group
    #[command(after_help = r"Example:
  gnt-network add --network 198.51.100.0/24 --gateway 198.51.100.254 \
      --mac-prefix aa:00:55 lan")]
    Add {
        #[command(flatten)]
        new: NewNetwork,
        #[command(flatten)]
        conflicts: NoConflictsCheck,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change a network's gateways, IPv6 addresses, MAC prefix, name servers, spoof filter, security groups or reserved addresses
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(
        ["gateway", "network6", "gateway6", "mac_prefix", "dns", "spoof_filter", "security_groups",
        "add_reserved_ips", "remove_reserved_ips"]
    ))]
    Modify {
        #[command(flatten)]
        change: NetworkChanges,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a network that no group is connected to
    Remove {
        /// The network
        #[arg(value_parser = values::network)]
        name: NetworkName,
        #[command(flatten)]
        prompt: NoPrompt,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Rename a network; its instances and groups stay connected
    Rename {
        /// The network
        #[arg(value_parser = values::network)]
        name: NetworkName,
        /// Its new name
        #[arg(value_parser = values::network)]
        new_name: NetworkName,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Connect a network to groups, one job each, so that instances on their nodes can use it
    #[command(after_help = "Example: gnt-network connect -N mode=bridged,link=br0 lan default rack2")]
    Connect {
        /// The network
        #[arg(value_parser = values::network)]
        network: NetworkName,
        /// The groups [default: all that are not connected yet]
        #[arg(value_name = "GROUP", value_parser = values::group)]
        groups: Vec<GroupName>,
        /// How instances are connected there: mode=bridged (the default) with link=BRIDGE and optionally vlan=VLANS, or
        /// mode=routed and optionally link=TABLE
        #[arg(short = 'N', long, value_name = "mode=MODE,link=LINK", required = true, value_parser = values::nic_parameters)]
        nic_parameters: NicParameters,
        #[command(flatten)]
        conflicts: NoConflictsCheck,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Disconnect a network from groups, one job each; no instance on their nodes may be using it
    Disconnect {
        /// The network
        #[arg(value_parser = values::network)]
        network: NetworkName,
        /// The groups [default: all that are connected]
        #[arg(value_name = "GROUP", value_parser = values::group)]
        groups: Vec<GroupName>,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// Arguments of `gnt-network add`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NewNetwork {
    /// The network's name
    #[arg(value_parser = values::network)]
    pub(crate) name: NetworkName,
    /// IPv4 subnet, from /16 to /30, for example 198.51.100.0/24
    #[arg(long, value_name = "ADDRESS/LENGTH", value_parser = values::subnet)]
    pub(crate) network: Subnet,
    /// IPv4 gateway
    #[arg(long, value_name = "IP", value_parser = values::ipv4)]
    pub(crate) gateway: Option<Ipv4Addr>,
    /// IPv6 subnet
    #[arg(long, value_name = "ADDRESS/LENGTH", value_parser = values::subnet6)]
    pub(crate) network6: Option<Subnet6>,
    /// IPv6 gateway
    #[arg(long, value_name = "IP", requires = "network6", value_parser = values::ipv6)]
    pub(crate) gateway6: Option<Ipv6Addr>,
    /// The first three octets of its instances' MAC addresses, for example aa:00:55
    #[arg(short, long, value_name = "PREFIX", value_parser = values::mac_prefix)]
    pub(crate) mac_prefix: Option<MacPrefix>,
    /// Name servers that cloud-init configures in its instances, separated by commas
    #[arg(long, value_name = "IPS", value_parser = values::name_servers)]
    pub(crate) dns: Option<NameServers>,
    /// Whether to drop spoofed frames, DHCP replies and router advertisements from its instances
    #[arg(long, value_name = "yes|no", value_parser = values::yes_no)]
    pub(crate) spoof_filter: Option<bool>,
    /// Security groups for its NICs, separated by commas
    #[arg(long, value_name = "GROUPS", value_parser = super::firewall::names)]
    pub(crate) security_groups: Option<GroupNames>,
    /// Addresses to reserve so that no instance gets them, separated by commas
    #[arg(long, value_name = "IPS", value_delimiter = ',', value_parser = values::ipv4)]
    pub(crate) add_reserved_ips: Vec<Ipv4Addr>,
    /// Tags, separated by commas
    #[arg(long, value_name = "TAGS", value_delimiter = ',', value_parser = values::tag)]
    pub(crate) tags: Vec<Tag>,
}

/// Arguments of `gnt-network modify`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NetworkChanges {
    /// The network
    #[arg(value_parser = values::network)]
    pub(crate) name: NetworkName,
    /// New IPv4 gateway, or none
    #[arg(long, value_name = "IP", value_parser = values::or_none(values::ipv4))]
    pub(crate) gateway: Option<Change<Ipv4Addr>>,
    /// New IPv6 subnet, or none
    #[arg(long, value_name = "ADDRESS/LENGTH", value_parser = values::or_none(values::subnet6))]
    pub(crate) network6: Option<Change<Subnet6>>,
    /// New IPv6 gateway, or none
    #[arg(long, value_name = "IP", value_parser = values::or_none(values::ipv6))]
    pub(crate) gateway6: Option<Change<Ipv6Addr>>,
    /// New MAC prefix, or none; applies to instances that are connected from now on
    #[arg(short, long, value_name = "PREFIX", value_parser = values::or_none(values::mac_prefix))]
    pub(crate) mac_prefix: Option<Change<MacPrefix>>,
    /// New name servers, separated by commas, or none; cloud-init applies them at each instance's next start
    #[arg(long, value_name = "IPS", value_parser = values::name_servers)]
    pub(crate) dns: Option<NameServers>,
    /// Whether to drop spoofed frames, DHCP replies and router advertisements from its instances
    #[arg(long, value_name = "yes|no", value_parser = values::yes_no)]
    pub(crate) spoof_filter: Option<bool>,
    /// All security groups for its NICs, separated by commas, or none; applies at once
    #[arg(long, value_name = "GROUPS", value_parser = super::firewall::names)]
    pub(crate) security_groups: Option<GroupNames>,
    /// Addresses to reserve so that no instance gets them, separated by commas
    #[arg(long, value_name = "IPS", value_delimiter = ',', value_parser = values::ipv4)]
    pub(crate) add_reserved_ips: Vec<Ipv4Addr>,
    /// Reserved addresses to release, separated by commas
    #[arg(long, value_name = "IPS", value_delimiter = ',', value_parser = values::ipv4)]
    pub(crate) remove_reserved_ips: Vec<Ipv4Addr>,
}
