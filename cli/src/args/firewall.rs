//! Arguments of `gnt-firewall`.

use clap::{ArgGroup, Subcommand};
use muster_core::{
    firewall::{GroupNames, Rule, Service},
    names::{SecurityGroupName, is_none},
};

use super::{AsJson, ListFlags, OperationFlags};

const RULES: &str = "\
A rule allows connections, and whatever no rule allows is dropped:
  in  SERVICE from PEER
  out SERVICE to PEER
SERVICE is tcp or udp with optional ports (tcp/80,443,8000-8080), icmp, any, or a protocol number.
PEER is any, an address, a prefix, or group:NAME for the members of a group.

Example:
  gnt-firewall add web --rule 'in tcp/80,443 from any' --rule 'out any to any'
  gnt-instance modify --net 0:security_groups=web web1";

/// Verbs of `gnt-firewall`.
#[derive(Debug, Subcommand)]
pub(crate) enum FirewallVerb {
    /// List security groups
    List {
        /// Only these groups
        #[arg(value_name = "GROUP", value_parser = name)]
        names: Vec<SecurityGroupName>,
        #[command(flatten)]
        list: ListFlags,
    },
    /// Show security groups with their rules, counters and members
    Info {
        /// Only these groups
        #[arg(value_name = "GROUP", value_parser = name)]
        names: Vec<SecurityGroupName>,
        #[command(flatten)]
        json: AsJson,
    },
    /// Say whether a connection passes, and by which rules; exits with 1 if it is dropped
    #[command(
        after_help = "Examples:\n  gnt-firewall explain web1 db1 tcp/5432\n  gnt-firewall explain 203.0.113.9 web1 icmp"
    )]
    Explain {
        /// The instance or IP address that opens the connection
        #[arg(value_name = "INSTANCE")]
        source: String,
        /// The instance or IP address at the other end
        #[arg(value_name = "INSTANCE")]
        destination: String,
        /// The protocol and port, such as tcp/22, udp/53 or icmp
        #[arg(value_name = "SERVICE", value_parser = service)]
        service: Service,
        #[command(flatten)]
        json: AsJson,
    },
    #[command(flatten)]
    Operation(FirewallOperation),
}

/// Verbs of `gnt-firewall` that submit operations.
#[derive(Debug, Subcommand)]
pub(crate) enum FirewallOperation {
    /// Create a security group; it filters the NICs and networks that you attach it to
    #[command(after_help = RULES)]
    Add {
        /// The group's name; PROJECT.NAME makes it a project's group
        #[arg(value_name = "NAME", value_parser = name)]
        name: SecurityGroupName,
        /// A rule; may be repeated
        #[arg(long = "rule", value_name = "RULE", value_parser = Rule::parse)]
        rules: Vec<Rule>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Add and remove rules; a removal ends the connections that only its rule allowed
    #[command(after_help = RULES, group = ArgGroup::new("change").required(true).multiple(true).args(["add_rules", "remove_rules"]))]
    Modify {
        /// The group
        #[arg(value_name = "GROUP", value_parser = name)]
        name: SecurityGroupName,
        /// A rule to add; may be repeated
        #[arg(long = "add-rule", value_name = "RULE", value_parser = Rule::parse)]
        add_rules: Vec<Rule>,
        /// A rule to remove; may be repeated
        #[arg(long = "remove-rule", value_name = "RULE", value_parser = Rule::parse)]
        remove_rules: Vec<Rule>,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove a security group that no NIC, network or other group uses
    Remove {
        /// The group
        #[arg(value_name = "GROUP", value_parser = name)]
        name: SecurityGroupName,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

fn name(text: &str) -> Result<SecurityGroupName, String> {
    SecurityGroupName::parse(text).map_err(|error| error.why().to_owned())
}

fn service(text: &str) -> Result<Service, String> {
    // clap names the whole value itself.
    Service::parse_single(text).map_err(|error| error.to_string().replacen(&format!(" {text:?}"), "", 1))
}

/// Parses names that are separated by commas, or by `+` as on a NIC, or `none`.
pub(super) fn names(text: &str) -> Result<GroupNames, String> {
    if is_none(text) {
        return Ok(GroupNames::default());
    }
    text.split([',', '+']).map(|it| name(it.trim())).collect()
}
