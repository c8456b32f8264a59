//! The network list and the page of a single network.

use maud::{Html, html};
use muster_proto::v1::{NetworkInfo, NetworkInstance};

use crate::{
    answer::Refusal,
    console::{
        actions::networks::{ADD, CONNECT, DISCONNECT, MODIFY, REMOVE},
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, facts, link, links, message, name, section,
            table, text, title,
        },
    },
};

const LIST: List<'static, NetworkInfo> = List {
    what: "network",
    columns: &[
        Column::new("name", "Network", |it| link("networks", &it.name), |it| Order::text(&it.name)),
        Column::new("subnet", "Subnet", |it| name(&it.subnet), |it| Order::address(Some(&it.subnet))),
        Column::new(
            "gateway",
            "Gateway",
            |it| name(it.gateway()),
            |it| Order::address(it.gateway.as_deref()),
        ),
        Column::new("free", "Addresses", addresses, |it| Order::number(it.free_count)),
        Column::new("groups", "Node groups", groups, |it| Order::number(it.groups.len())),
    ],
    found_by: |it| [&it.name, &it.subnet, it.subnet6(), &it.tags.join(" ")].join(" "),
};

const NICS: List<'static, NetworkInstance> = List {
    what: "NIC",
    columns: &[
        Column::new("name", "Instance", |it| link("instances", &it.name), |it| Order::text(&it.name)),
        Column::new("ip", "IP address", |it| name(it.ip()), |it| Order::address(it.ip.as_deref())),
        Column::new("nic", "NIC", |it| html! { (it.nic) }, |it| Order::number(it.nic)),
    ],
    found_by: |it| [&it.name, it.ip()].join(" "),
};

fn addresses(network: &NetworkInfo) -> Html {
    let (all, free) = (network.pool_count, network.free_count);
    html! { span .usage { meter max=(all) high=(all * 4 / 5) optimum="0" value=(all.saturating_sub(free)) {} span { (free) " of " (all) " free" } } }
}

fn groups(network: &NetworkInfo) -> Html {
    if network.groups.is_empty() {
        return badge(Severity::Warning, "not connected");
    }
    name(Vec::from_iter(network.groups.iter().map(|it| it.group.as_str())).join(", "))
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let rows = LIST.render(visit, &visit.data.networks().await?, |_| html! {});
    Ok(Page::live(
        "Networks",
        Tab::NETWORKS,
        vec![("title", title("Networks", ADD.button(visit, ""))), ("rows", rows)],
    ))
}

pub(super) async fn page(visit: &PageRequest, wanted: &str) -> Result<Page, Refusal> {
    let network = visit.data.network(wanted).await?;
    let head = html! {
        h1 { (network.name) }
        p .actions { (MODIFY.button(visit, wanted)) @if network.groups.is_empty() { (REMOVE.button(visit, wanted)) } }
    };
    let about = facts(vec![
        ("Subnet", text(&network.subnet)),
        ("Gateway", text(network.gateway())),
        ("IPv6 subnet", text(network.subnet6())),
        ("IPv6 gateway", text(network.gateway6())),
        ("Addresses", Some(addresses(&network))),
        ("Reserved", (!network.reserved.is_empty()).then(|| message(&network.reserved.join(", ")))),
        ("Name servers", text(network.dns.join(", "))),
        ("Spoof filter", text(if network.spoof_filter { "on" } else { "off" })),
        ("Security groups", links("firewall", &network.security_groups)),
        ("MAC prefix", text(network.mac_prefix())),
        ("Tags", text(network.tags.join(", "))),
    ]);
    // With several groups, only the master knows which of them use the network.
    let is_needed = network.groups.len() == 1 && !network.instances.is_empty();
    let connections = network.groups.iter().map(|it| {
        let disconnect = DISCONNECT.button_with(visit, wanted, DISCONNECT.title, &[("group", &it.group)]);
        [
            name(&it.group),
            name(&it.mode),
            name(&it.link),
            name(&it.vlan),
            html! { @if !is_needed { (disconnect) } },
        ]
    });
    let connections = table(["Node group", "Mode", "Link", "VLAN", ""], connections);
    let parts = vec![
        ("state", head),
        ("facts", about),
        ("groups", section("Connections", CONNECT.button(visit, wanted), connections)),
        ("rows", section("Instances", html! {}, NICS.render(visit, &network.instances, |_| html! {}))),
    ];
    Ok(Page::live(network.name, Tab::NETWORKS, parts))
}
