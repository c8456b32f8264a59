//! The frame that all pages share.

use http::{HeaderValue, Response, StatusCode, header};
use maud::{DOCTYPE, Html, html};
use muster_client::words::text::{visible_line, without_layout_controls};
use muster_proto::transport::Role;

use super::widgets::without_links;
use crate::{
    answer::{Body, whole},
    console::{
        assets,
        request::{PageRequest, encoded},
        rights::Roles,
    },
};

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tab {
    pub(crate) title: &'static str,
    pub(crate) path: &'static str,
}

impl Tab {
    pub(crate) const OVERVIEW: Tab = Tab { title: "Overview", path: "/console" };
    pub(crate) const INSTANCES: Tab = Tab { title: "Instances", path: "/console/instances" };
    pub(crate) const NODES: Tab = Tab { title: "Nodes", path: "/console/nodes" };
    pub(crate) const NETWORKS: Tab = Tab { title: "Networks", path: "/console/networks" };
    pub(crate) const TRASH: Tab = Tab { title: "Trash", path: "/console/trash" };
    pub(crate) const FIREWALL: Tab = Tab { title: "Firewall", path: "/console/firewall" };
    pub(crate) const POOLS: Tab = Tab { title: "Storage", path: "/console/pools" };
    pub(crate) const IMAGES: Tab = Tab { title: "Images", path: "/console/images" };
    pub(crate) const BACKUPS: Tab = Tab { title: "Backups", path: "/console/backups" };
    pub(crate) const BALANCE: Tab = Tab { title: "Balancing", path: "/console/balance" };
    pub(crate) const MAINTENANCE: Tab = Tab { title: "Maintenance", path: "/console/maintenance" };
    pub(crate) const JOBS: Tab = Tab { title: "Jobs", path: "/console/jobs" };
    pub(crate) const DEFERRED: Tab = Tab { title: "Deferred", path: "/console/deferred" };
    pub(crate) const HOOKS: Tab = Tab { title: "Hooks", path: "/console/hooks" };
    pub(crate) const PROJECTS: Tab = Tab { title: "Projects", path: "/console/projects" };
    pub(crate) const ACCESS: Tab = Tab { title: "Access", path: "/console/access" };
    pub(crate) const AUDIT: Tab = Tab { title: "Audit", path: "/console/audit" };
    pub(crate) const PROBLEMS: Tab = Tab { title: "Problems", path: "/console/problems" };
    pub(crate) const NOTIFICATIONS: Tab = Tab { title: "Notifications", path: "/console/notifications" };
    pub(crate) const SEARCH: Tab = Tab { title: "Search", path: "/console/search" };
    pub(crate) const HELP: Tab = Tab { title: "Help", path: "/console/help/console-pages" };

    /// Finds the tab at `/console/NAME`.
    pub(crate) fn named(name: &str) -> Option<Tab> {
        NAVIGATION
            .into_iter()
            .chain([Tab::NOTIFICATIONS, Tab::SEARCH])
            .find(|tab| tab.path.strip_prefix("/console/") == Some(name))
    }

    /// Returns the page of the manual that explains it, and perhaps a section.
    fn help(self) -> &'static str {
        match self {
            Tab::INSTANCES => "console-pages#instances",
            Tab::PROBLEMS => "console-pages#problems",
            Tab::SEARCH => "console-pages#search",
            Tab::NODES => "nodes",
            Tab::NETWORKS => "networks",
            Tab::FIREWALL => "firewall",
            Tab::TRASH => "trash",
            Tab::POOLS => "pools",
            Tab::IMAGES => "images",
            Tab::BACKUPS => "instance-backups",
            Tab::BALANCE => "balancing",
            Tab::MAINTENANCE => "maintenance",
            Tab::JOBS => "jobs",
            Tab::DEFERRED => "hooks/policy",
            Tab::HOOKS => "hooks/writing",
            Tab::PROJECTS => "teams",
            Tab::ACCESS => "access",
            Tab::AUDIT => "audit",
            _ => "console-pages",
        }
    }

    /// Whether the master answers the queries of its pages for a user.
    pub(crate) fn is_open_to(self, roles: &Roles) -> bool {
        match self {
            Tab::OVERVIEW => true,
            Tab::AUDIT | Tab::NOTIFICATIONS => roles.cluster.is_admin(),
            Tab::NODES | Tab::BALANCE | Tab::MAINTENANCE | Tab::HOOKS => !roles.is_confined(),
            _ => roles.highest() != Role::None,
        }
    }
}

const NAVIGATION: [Tab; 18] = [
    Tab::OVERVIEW,
    Tab::PROBLEMS,
    Tab::INSTANCES,
    Tab::NODES,
    Tab::NETWORKS,
    Tab::FIREWALL,
    Tab::POOLS,
    Tab::IMAGES,
    Tab::BACKUPS,
    Tab::TRASH,
    Tab::BALANCE,
    Tab::MAINTENANCE,
    Tab::JOBS,
    Tab::DEFERRED,
    Tab::HOOKS,
    Tab::PROJECTS,
    Tab::ACCESS,
    Tab::AUDIT,
];

/// A page's own content.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) tab: Tab,
    /// By the names that browsers replace them by.
    pub(crate) parts: Vec<(&'static str, Html)>,
    /// Whether it changes by itself.
    pub(crate) is_live: bool,
}

impl Page {
    /// A page that changes by itself.
    pub(crate) fn live(title: impl Into<String>, tab: Tab, parts: Vec<(&'static str, Html)>) -> Self {
        Self { title: title.into(), tab, parts, is_live: true }
    }

    /// A page that stays as it is.
    pub(crate) fn still(title: impl Into<String>, tab: Tab, content: Html) -> Self {
        Self { title: title.into(), tab, parts: vec![("content", content)], is_live: false }
    }
}

/// Renders the whole document; `address` is the page's own.
pub(crate) fn document(visit: &PageRequest, page: &Page, address: &str) -> Response<Body> {
    let live = page.is_live.then(|| format!("/console/live?page={}", encoded(address)));
    let content = html! {
        a .skip href="#main" { "Skip to content" }
        header {
            a .brand href="/console" { "Muster" @if !visit.data.cluster.name.is_empty() { " · " (visit.data.cluster.name) } }
            @if Tab::SEARCH.is_open_to(visit.roles()) {
                form .find action=(Tab::SEARCH.path) role="search" {
                    input type="search" name="find" value=(visit.value("find")) placeholder="Search the cluster" aria-label="Search the cluster";
                }
            }
            a href={ "/console/help/" (page.tab.help()) } { "Help" }
            form .person method="post" action="/console/logout" {
                span { (visible_line(&visit.data.rights.name)) span .role { " (" (visit.roles().summary()) ")" } }
                button .quiet { "Log out" }
            }
            nav aria-label="Main" {
                @for tab in NAVIGATION.into_iter().filter(|tab| tab.is_open_to(visit.roles())) {
                    a href=(tab.path) aria-current=[(tab == page.tab).then_some("page")] { (tab.title) }
                }
            }
        }
        p #trouble role="status" hidden {}
        main #main data-live=[live] {
            @for (id, part) in &page.parts {
                div id=(id) { (Html::from_already_escaped(markup_for(visit.roles(), part))) }
            }
        }
    };
    html_response(StatusCode::OK, &page.title, &content)
}

/// A page without the frame: to log in, or to say that something went wrong.
pub(crate) fn plain(status: StatusCode, title: &str, content: &Html) -> Response<Body> {
    html_response(status, title, &html! { main #main .plain { (content) } })
}

/// Renders markup for the browser. HTML escaping leaves direction overrides alone, and they can make a text read as another.
fn markup_text(markup: &Html) -> String {
    without_layout_controls(&markup.clone().into_string())
}

/// Renders a part of a page for a user. One who cannot open the pages of nodes gets their names without links.
pub(crate) fn markup_for(roles: &Roles, part: &Html) -> String {
    if Tab::NODES.is_open_to(roles) { markup_text(part) } else { markup_text(&without_links("nodes", part)) }
}

fn html_response(status: StatusCode, title: &str, content: &Html) -> Response<Body> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Muster" }
                link rel="stylesheet" href=(assets::address("style.css"));
                link rel="icon" href=(assets::address("icon.svg"));
                script type="module" src=(assets::address("script.js")) {}
            }
            body { (content) }
        }
    };
    let mut response = whole("text/html; charset=utf-8", markup_text(&document));
    *response.status_mut() = status;
    response
}

/// Sends the browser elsewhere, after a form was sent.
pub(crate) fn redirect(to: &str, cookie: Option<&str>) -> Response<Body> {
    let mut response = whole("text/plain", String::new());
    *response.status_mut() = StatusCode::SEE_OTHER;
    let headers = [(header::LOCATION, Some(to)), (header::SET_COOKIE, cookie)];
    let headers = headers
        .into_iter()
        .filter_map(|(name, value)| Some((name, HeaderValue::from_bytes(value?.as_bytes()).ok()?)));
    response.headers_mut().extend(headers.map(|(name, value)| (Some(name), value)));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direction_overrides_are_escaped_wherever_they_are() {
        let text = markup_text(&html! { p title="a\u{2066}" { "no\u{202e}sey <b>" } });
        assert_eq!(text, r#"<p title="a\u{2066}">no\u{202e}sey &lt;b&gt;</p>"#);
    }

    #[test]
    fn a_redirect_keeps_non_ascii_text() {
        let response = redirect("/users/jürgen", Some("notice=geändert"));
        assert_eq!(response.headers()[header::LOCATION].as_bytes(), "/users/jürgen".as_bytes());
        assert_eq!(response.headers()[header::SET_COOKIE].as_bytes(), "notice=geändert".as_bytes());
    }
}
