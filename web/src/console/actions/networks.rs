//! The actions on networks.

use muster_core::{
    ops::{self, Operation as _},
    params::ParamValue,
};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Field, Kind, Suggest, optional, required},
};
use crate::{answer::Refusal, console::ui::Tab};

pub(crate) const ALL: &[&Action] = &[&ADD, &MODIFY, &CONNECT, &DISCONNECT, &REMOVE];

const GATEWAY: Field = optional("gateway", "Gateway", "", Kind::Text);
const DNS: Field = optional("dns", "Name servers", "Separated by spaces", Kind::Text);
const SUBNET6: Field = optional("subnet6", "IPv6 subnet", "", Kind::Text);
const GATEWAY6: Field = optional("gateway6", "IPv6 gateway", "", Kind::Text);
const RESERVE: Field = optional("reserve", "Addresses to reserve", "No instance gets these", Kind::Text);
const GROUPS: Field =
    optional("security_groups", "Security groups", "For all its NICs; separated by spaces", Kind::Text);

const FILTER_HINT: &str = "Guests can send only from their own addresses";

pub(crate) const ADD: Action = Action {
    scope: Scope::Cluster(Tab::NETWORKS),
    name: "new-network",
    title: "Add network",
    about: "Instances can use the network once you connect it to their node group.",
    is_harsh: false,
    row: &ops::NetworkAdd::ROW,
    fields: &[
        required("name", "Name", "", Kind::Text),
        required("subnet", "Subnet", "Such as 198.51.100.0/24", Kind::Text),
        GATEWAY,
        DNS,
        SUBNET6,
        GATEWAY6,
        RESERVE,
        optional("spoof_filter", "Spoof filter", FILTER_HINT, Kind::Switch),
        GROUPS,
    ],
    operation: |_, form| {
        Ok(Operation::NetworkAdd(v1::NetworkAdd {
            name: form.value("name").to_owned(),
            subnet: form.value("subnet").to_owned(),
            gateway: form.text("gateway"),
            subnet6: form.text("subnet6"),
            gateway6: form.text("gateway6"),
            dns: form.words("dns"),
            spoof_filter: form.switch("spoof_filter"),
            security_groups: form.words(GROUPS.name),
            reserved: form.words("reserve"),
            ..Default::default()
        }))
    },
};

pub(crate) const MODIFY: Action = Action {
    scope: Scope::Object(Tab::NETWORKS),
    name: "modify",
    title: "Modify",
    about: "An empty field keeps its value, and \"none\" removes it.",
    is_harsh: false,
    row: &ops::NetworkModify::ROW,
    fields: &[
        GATEWAY,
        DNS,
        SUBNET6,
        GATEWAY6,
        RESERVE,
        optional("release", "Reserved addresses to release", "", Kind::Text),
        optional(
            "spoof_filter",
            "Spoof filter",
            FILTER_HINT,
            Kind::Choice(&[("", "unchanged"), ("on", "on"), ("off", "off")]),
        ),
        GROUPS,
    ],
    operation: |name, form| {
        let list = |field| {
            let items = if form.value(field) == "none" { Vec::new() } else { form.words(field) };
            form.switch(field).then_some(v1::TextList { items })
        };
        let parse = |text: String| {
            bool::parse(&text)
                .ok_or_else(|| Refusal::bad(format!("the spoof filter is on or off, not {text:?}")))
        };
        let spoof_filter = form.text("spoof_filter").map(parse).transpose()?;
        Ok(Operation::NetworkModify(v1::NetworkModify {
            name,
            gateway: form.text("gateway"),
            subnet6: form.text("subnet6"),
            gateway6: form.text("gateway6"),
            dns: list("dns"),
            security_groups: list(GROUPS.name),
            spoof_filter,
            reserve: form.words("reserve"),
            release: form.words("release"),
            mac_prefix: None,
        }))
    },
};

pub(crate) const CONNECT: Action = Action {
    scope: Scope::Object(Tab::NETWORKS),
    name: "connect",
    title: "Connect",
    about: "Lets the instances on a group's nodes use the network.",
    is_harsh: false,
    row: &ops::NetworkConnect::ROW,
    fields: &[
        required("group", "Node group", "", Kind::Name(Suggest::Groups)),
        optional("mode", "Mode", "", Kind::Choice(&[("bridged", "bridged"), ("routed", "routed")])),
        optional("link", "Link", "The bridge on each node, or the routing table", Kind::Text),
        optional("vlan", "VLAN", "Optional; only for a bridge", Kind::Text),
    ],
    operation: |network, form| {
        Ok(Operation::NetworkConnect(v1::NetworkConnect {
            network,
            group: form.value("group").to_owned(),
            mode: form.value("mode").to_owned(),
            link: form.value("link").to_owned(),
            vlan: form.value("vlan").to_owned(),
        }))
    },
};

pub(crate) const DISCONNECT: Action = Action {
    scope: Scope::Object(Tab::NETWORKS),
    name: "disconnect",
    title: "Disconnect",
    about: "No instance on the group's nodes may be in the network.",
    is_harsh: true,
    row: &ops::NetworkDisconnect::ROW,
    fields: &[required("group", "Node group", "", Kind::Fixed)],
    operation: |network, form| {
        Ok(Operation::NetworkDisconnect(v1::NetworkDisconnect {
            network,
            group: form.value("group").to_owned(),
        }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::NETWORKS),
    name: "remove",
    title: "Remove",
    about: "Deletes the network and its reservations.",
    is_harsh: true,
    row: &ops::NetworkRemove::ROW,
    fields: &[],
    operation: |name, _| Ok(Operation::NetworkRemove(v1::NetworkRemove { name })),
};
