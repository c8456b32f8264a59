//! The list of storage pools and the page of a single pool.

use maud::{Html, html};
use muster_client::words::text::{counted, size};
use muster_core::storage::PoolName;
use muster_proto::v1::{PoolInfo, PoolReport, StoragePool};

use crate::console::{
    actions::storage::{ADD_POOL, REMOVE_POOL},
    request::PageRequest,
    ui::{
        Column, List, Order, Page, Severity, Tab, badge, facts, is_empty, link, links, loaded, message, name,
        section, table, text, title, usage,
    },
};

const WAITING: &str = "Asking the nodes";

const REPORTS: List<'static, PoolReport> = List {
    what: "node",
    columns: &[
        Column::new("node", "Node", |it| link("nodes", &it.node), |it| Order::text(&it.node)),
        Column::new(
            "free",
            "Space",
            |it| space([it]),
            |it| Order::number(it.space.as_ref().map_or(0, |it| it.free_mib)),
        ),
        Column::new(
            "problems",
            "Problems",
            |it| message(&remarks(it)),
            |it| Order::number(remarks(it).len()),
        ),
    ],
    found_by: |it| format!("{} {}", it.node, remarks(it)),
};

fn failure(report: &PoolReport) -> Option<&String> {
    report.problem.as_ref().or_else(|| report.space.as_ref()?.full.as_ref())
}

fn remarks(report: &PoolReport) -> String {
    Vec::from_iter(failure(report).into_iter().chain(&report.warnings).map(String::as_str)).join("; ")
}

fn space<'a>(reports: impl IntoIterator<Item = &'a PoolReport>) -> Html {
    let sizes = reports.into_iter().filter_map(|it| it.space.as_ref()).map(|it| (it.total_mib, it.free_mib));
    let sums = sizes.reduce(|sum, it| (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1)));
    sums.map(|(total, free)| usage(total.saturating_sub(free), total)).unwrap_or_default()
}

/// Adds up the nodes' space. All nodes report the same space of a shared pool.
fn total_space(pool: &PoolInfo) -> Html {
    space(pool.reports.iter().filter(|it| it.space.is_some()).take(if pool.shared { 1 } else { usize::MAX }))
}

fn health(pool: &PoolInfo) -> Html {
    match pool.reports.iter().filter_map(failure).count() {
        0 if pool.reports.is_empty() => badge(Severity::Off, "on no node"),
        0 if pool.reports.iter().any(|it| !it.warnings.is_empty()) => badge(Severity::Warning, "warnings"),
        0 => badge(Severity::Good, "ok"),
        failed => badge(Severity::Bad, &format!("fails on {}", counted(failed, "node"))),
    }
}

fn kind(info: &PoolInfo, pool: &StoragePool) -> Html {
    name(format!("{}, {}", pool.kind, if info.shared { "shared" } else { "local" }))
}

fn defined(pools: &[PoolInfo]) -> impl Iterator<Item = (&PoolInfo, &StoragePool)> {
    pools.iter().filter_map(|info| Some((info, info.pool.as_ref()?)))
}

pub(super) async fn list(visit: &PageRequest) -> Page {
    let rows = loaded(&visit.data.pools().await, WAITING, |listed| {
        if visit.roles().is_confined() {
            let rows =
                defined(&listed.pools).map(|(info, pool)| [link("pools", &pool.name), kind(info, pool)]);
            return table(["Pool", "Kind"], rows);
        }
        let rows = defined(&listed.pools).map(|(info, pool)| {
            [
                link("pools", &pool.name),
                health(info),
                kind(info, pool),
                total_space(info),
                name(size(info.committed_mib)),
                html! { (info.instances.len()) },
            ]
        });
        table(["Pool", "Status", "Kind", "Space", "Assigned to disks", "Instances"], rows)
    });
    let head = title("Storage pools", ADD_POOL.button(visit, ""));
    Page::live(
        "Storage pools",
        Tab::POOLS,
        vec![("title", head), ("rows", rows), ("note", ADD_POOL.admin_note(visit))],
    )
}

pub(super) async fn page(visit: &PageRequest, wanted: &str) -> Page {
    let content = loaded(&visit.data.pools().await, WAITING, |listed| {
        match defined(&listed.pools).find(|(_, pool)| pool.name == wanted) {
            Some((info, pool)) => details(visit, info, pool),
            None => html! { h1 { (wanted) } p .empty { "The last survey of the nodes found no such pool." } },
        }
    });
    Page::live(wanted, Tab::POOLS, vec![("content", content)])
}

fn details(visit: &PageRequest, info: &PoolInfo, pool: &StoragePool) -> Html {
    if visit.roles().is_confined() {
        let about =
            facts(vec![("Kind", Some(kind(info, pool))), ("Instances", links("instances", &info.instances))]);
        return html! { h1 { (pool.name) } (about) };
    }
    let is_removable =
        info.instances.is_empty() && PoolName::parse(&pool.name).is_ok_and(|it| !it.is_built_in());
    let mut about = vec![
        ("Kind", Some(kind(info, pool))),
        ("Space", Some(total_space(info)).filter(|space| !is_empty(space))),
        ("Assigned to disks", text(size(info.committed_mib))),
        ("Default for", text(info.default_for.join(", "))),
        ("Node groups", text(info.groups.join(", ")).or(text("all"))),
    ];
    about.extend(pool.params.iter().map(|(name, value)| (name.as_str(), text(value))));
    html! {
        (title(&pool.name, html! { (health(info)) @if is_removable { (REMOVE_POOL.button(visit, &pool.name)) } }))
        (facts(about))
        (section("Nodes", html! {}, REPORTS.render(visit, &info.reports, |_| html! {})))
        (section("Instances", html! {}, links("instances", &info.instances).unwrap_or_default()))
    }
}
