//! NIC parameters (`--net` and `-N`). A NIC's addresses, network and name are not parameters: see
//! [`crate::devices::NicSettings`].

mod addresses;
mod group_names;

use std::collections::BTreeSet;

pub use self::{
    addresses::{AllowedAddresses, IpPrefix},
    group_names::GroupNames,
};
use super::{
    Count, Overrides, ParamChange, ParamError, ParamValue, Params, ValueKind, resolve, table::params,
    value::choice,
};

/// Longest name of a network interface: Linux's IFNAMSIZ without its NUL.
const INTERFACE_BYTES_MAX: usize = 15;
/// Most tagged VLANs of a NIC.
const VLANS_MAX: usize = 128;

choice! {
    /// The way in which a NIC is connected on the node.
    NicMode { Bridged = "bridged", Routed = "routed", User = "user", None = "none" }
}

params! {
    /// The resolved parameters of a NIC.
    NicParams, kind: "NIC", others: &[], aliases: &[], complete: |_| ();

    /// Connection: a port of a bridge, a host route to the NIC's IP address, QEMU's user-mode NAT, or no device at all.
    mode: NicMode = "user", AtStart, for_teams;
    /// Bridge of a bridged NIC, or routing table of a routed one. Setting it turns `user` and `none` into `bridged`.
    link: Option<Link> = "", AtStart;
    /// VLANs of a bridged NIC: `100` is untagged, `:10:20` is tagged, and `100:10:20` is both.
    vlan: Option<Vlan> = "", AtStart;
    /// Isolates a `user` NIC: the guest reaches neither its node nor any other host.
    restrict: bool = "False", AtStart, for_teams;
    /// Port on the node's address 127.0.0.1 that is forwarded to port 22 of a `user` NIC.
    ssh_port: Option<Count<1024, 65_535>> = "", AtStart;
    /// Drops the frames of a bridged or routed NIC that have a foreign source address, and those of DHCP servers and routers.
    spoof_filter: bool = "False", AtStart;
    /// Source addresses that `spoof_filter` accepts besides the NIC's own.
    allowed_addresses: Option<AllowedAddresses> = "", AtStart;
    /// Security groups of a bridged or routed NIC, besides those of its network. They turn the spoof filter on.
    security_groups: GroupNames = "", Immediately, for_teams;
}

impl Overrides<NicParams> {
    /// Returns a layer that turns the spoof filter on, or an empty one.
    pub(crate) fn filter_if(is_on: bool) -> Self {
        Self::from_pairs(is_on.then_some(("spoof_filter", "true"))).expect("it is a valid value")
    }

    /// Returns the parameters of the spoof filter and the firewall.
    #[must_use]
    pub fn filter_only(&self) -> Self {
        self.without(|name| !NicParams::is_of_filter(name))
    }

    #[must_use]
    pub fn spoof_filter_only(&self) -> Self {
        self.without(|name| !NicParams::is_of_spoof_filter(name))
    }

    /// Returns a copy with these security groups.
    #[must_use]
    pub(crate) fn with_groups(&self, groups: &GroupNames) -> Self {
        let pair = (!groups.is_empty()).then(|| ("security_groups", groups.show()));
        self.without(|name| name == "security_groups")
            .under(&Self::from_pairs(pair).expect("the names are valid"))
    }
}

impl NicMode {
    /// Whether the node connects the NIC through a tap device.
    pub fn has_tap(self) -> bool {
        match self {
            NicMode::Bridged | NicMode::Routed => true,
            NicMode::User | NicMode::None => false,
        }
    }
}

impl NicParams {
    pub(crate) fn is_of_spoof_filter(name: &str) -> bool {
        ["spoof_filter", "allowed_addresses"].contains(&name)
    }

    /// Whether a parameter belongs to the spoof filter or the firewall. A NIC in a network can set only those.
    pub(crate) fn is_of_filter(name: &str) -> bool {
        Self::is_of_spoof_filter(name) || name == "security_groups"
    }

    /// Whether the NIC has the spoof filter. In user mode its frames reach no link.
    pub fn is_filtered(&self) -> bool {
        (self.spoof_filter || !self.security_groups.is_empty()) && self.mode.has_tap()
    }

    /// Returns the link, or an empty text.
    pub fn link_text(&self) -> &str {
        self.link.as_ref().map_or("", Link::as_str)
    }

    /// Returns the form of `gnt-cluster modify --nic`: `none`, `user` or `bridge:NAME`. That flag has no form for a routed
    /// NIC, which is `routed`.
    pub fn short_form(&self) -> String {
        match self.mode {
            NicMode::Bridged => format!("bridge:{}", self.link_text()),
            NicMode::Routed | NicMode::User | NicMode::None => self.mode.show(),
        }
    }
}

impl ParamChange<NicParams> {
    /// Parses the form of `gnt-cluster modify --nic`.
    pub fn from_short_form(text: &str) -> Option<Self> {
        let pairs = match text.split_once(':') {
            None if text == "none" || text == "user" => [("mode", text), ("link", super::RESET)],
            Some(("bridge", name)) if Link::parse(name).is_some() => [("mode", "bridged"), ("link", name)],
            None | Some(_) => return None,
        };
        Self::from_pairs(pairs).ok()
    }

    /// Applies the change to the layer `own`, which inherits from `inherited`, together with what it implies. A link
    /// makes a NIC bridged unless it has a tap device already, and a routed NIC does not keep a bridge as its table.
    pub fn apply(
        &self,
        inherited: &Overrides<NicParams>,
        own: &Overrides<NicParams>,
    ) -> Result<Overrides<NicParams>, ParamError> {
        let changed = own.changed(self)?;
        let (before, after) = (resolve(&[inherited, own]), resolve(&[inherited, &changed]));
        let sets_link =
            self.get("link").is_some() && changed.get("link").is_some_and(|link| !link.is_empty());
        let implied = if sets_link && self.get("mode").is_none() && !after.mode.has_tap() {
            ("mode", "bridged")
        } else if !sets_link
            && after.link.is_some()
            && after.mode == NicMode::Routed
            && before.mode != after.mode
        {
            ("link", "")
        } else {
            return Ok(changed);
        };
        changed.changed(&Self::from_pairs([implied])?)
    }
}

impl NicParams {
    /// Checks the parameters against each other.
    pub fn check(&self) -> Result<(), ParamError> {
        let wrong =
            |name, value: String, accepted| Err(ParamError::value(Self::NAME, name, &value, accepted));
        match self.mode {
            NicMode::Bridged if self.link.is_none() => {
                wrong("mode", self.mode.show(), "link=BRIDGE with it, as no default link is set")
            }
            NicMode::Routed | NicMode::User if self.vlan.is_some() => {
                wrong("vlan", self.vlan.show(), "an empty value unless the mode is bridged")
            }
            NicMode::Bridged | NicMode::Routed if self.ssh_port.is_some() => {
                wrong("ssh_port", self.ssh_port.show(), "an empty value unless the mode is user")
            }
            NicMode::Bridged | NicMode::Routed | NicMode::User | NicMode::None => Ok(()),
        }
    }
}

/// The name of a bridge or of a routing table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link(String);

impl Link {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl ParamValue for Link {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        "a bridge or routing table of at most 15 letters, digits, dots, hyphens and underscores".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        let is_name = (1..=INTERFACE_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
        (is_name && !text.starts_with(['-', '.'])).then(|| Link(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

/// The VLANs of a bridge port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vlan {
    pub untagged: Option<u16>,
    pub tagged: BTreeSet<u16>,
}

impl ParamValue for Vlan {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        "VLAN IDs from 1 to 4094, as 100 (untagged), :10:20 (tagged) or 100:10:20".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        let id = |text: &str| Count::<1, 4094>::parse(text).and_then(|id| u16::try_from(id.0).ok());
        let mut parts = text.split(':');
        let untagged = match parts.next()? {
            "" => None,
            first => Some(id(first.strip_prefix('.').unwrap_or(first))?),
        };
        let tagged: BTreeSet<u16> = parts.map(id).collect::<Option<_>>()?;
        let is_valid =
            tagged.len() <= VLANS_MAX && untagged.map_or(!tagged.is_empty(), |id| !tagged.contains(&id));
        is_valid.then_some(Vlan { untagged, tagged })
    }

    /// Uses the form that Ganeti stores and passes to scripts: `.100:10:20`.
    fn show(&self) -> String {
        let untagged = self.untagged.iter().map(|id| format!(".{id}"));
        untagged.chain(self.tagged.iter().map(|id| format!(":{id}"))).collect()
    }
}
