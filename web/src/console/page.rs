//! The layout that all pages share, and small components that several of them use.

use http::{Response, StatusCode, header};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use muster_client::words::text::without_layout_controls;
use muster_client::words::text::{rfc3339, size, visible_line};

use super::{
    assets,
    request::{PageRequest, encoded},
    sessions::User,
};
use crate::answer::{Body, whole};

/// The navigation tab that a page belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tab {
    Overview,
    Jobs,
    Instances,
    Nodes,
    Hooks,
}

const TABS: [(Tab, &str, &str); 5] = [
    (Tab::Overview, "/console", "Overview"),
    (Tab::Jobs, "/console/jobs", "Jobs"),
    (Tab::Instances, "/console/instances", "Instances"),
    (Tab::Nodes, "/console/nodes", "Nodes"),
    (Tab::Hooks, "/console/hooks", "Hooks"),
];

/// A page's own content.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) tab: Tab,
    /// By the names that browsers replace them by.
    pub(crate) parts: Vec<(&'static str, Markup)>,
    /// Whether it changes by itself.
    pub(crate) is_live: bool,
}

impl Page {
    /// A page that changes by itself.
    pub(crate) fn live(title: impl Into<String>, tab: Tab, parts: Vec<(&'static str, Markup)>) -> Self {
        Self { title: title.into(), tab, parts, is_live: true }
    }

    /// A page that stays as it is.
    pub(crate) fn still(title: impl Into<String>, tab: Tab, content: Markup) -> Self {
        Self { title: title.into(), tab, parts: vec![("content", content)], is_live: false }
    }
}

/// The whole document; `address` is the page's own.
pub(crate) async fn document(
    visit: &PageRequest,
    page: &Page,
    person: &User,
    address: &str,
) -> Response<Body> {
    // So that nobody works on another cluster than he means to.
    let cluster = visit.cluster().await.map(|cluster| cluster.name).unwrap_or_default();
    let live = page.is_live.then(|| format!("/console/live?page={}", encoded(address)));
    let content = html! {
        a .skip href="#main" { "Skip to content" }
        header {
            a .brand href="/console" { "Muster" @if !cluster.is_empty() { " · " (cluster) } }
            nav aria-label="Main" {
                @for (tab, address, name) in TABS {
                    a href=(address) aria-current=[(tab == page.tab).then_some("page")] { (name) }
                }
            }
            form .person method="post" action="/console/logout" {
                span { (visible_line(&person.name)) }
                button .quiet { "Log out" }
            }
        }
        p #trouble role="status" hidden {}
        main #main data-live=[live] {
            @for (id, part) in &page.parts {
                div id=(id) { (part) }
            }
        }
    };
    html_response(StatusCode::OK, &page.title, &content)
}

/// A page without the frame: to log in, or to say that something went wrong.
pub(crate) fn plain(status: StatusCode, title: &str, content: &Markup) -> Response<Body> {
    html_response(status, title, &html! { main #main .plain { (content) } })
}

/// Renders markup for the browser. HTML escaping leaves direction overrides alone, and they can make a text read as another.
pub(crate) fn markup_text(markup: &Markup) -> String {
    without_layout_controls(&markup.0)
}

fn html_response(status: StatusCode, title: &str, content: &Markup) -> Response<Body> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Muster" }
                link rel="stylesheet" href=(assets::STYLE.address());
                link rel="icon" href=(assets::ICON.address());
                script src=(assets::SCRIPT.address()) defer {}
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
    let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?.parse().ok()?)));
    response.headers_mut().extend(headers.map(|(name, value)| (Some(name), value)));
    response
}

/// A time, without fractions of a second.
pub(crate) fn moment(ms: u64) -> Markup {
    let exact = rfc3339(ms / 1000 * 1000);
    html! { time datetime=(exact) { (exact.replace('T', " ").trim_end_matches('Z')) } }
}

/// A part of something in the unit in which the whole is told, so that nobody has to calculate.
fn in_unit_of(part_mib: u64, whole_mib: u64) -> String {
    let (unit, letter) = match whole_mib {
        0..0x400 => return size(part_mib),
        0x400..0x10_0000 => (0x400, 'G'),
        0x10_0000.. => (0x10_0000, 'T'),
    };
    match (part_mib.saturating_mul(10) + unit / 2) / unit {
        0 => size(part_mib),
        tenths => format!("{}.{}{letter}", tenths / 10, tenths % 10),
    }
}

/// How much of something is used: a bar, and the same in words.
pub(crate) fn usage(used_mib: u64, total_mib: u64) -> Markup {
    // A bar turns yellow, and then red.
    let (high, full) = (total_mib / 100 * 80, total_mib / 100 * 92);
    html! {
        span .usage {
            meter min="0" max=(total_mib.max(1)) high=(high) optimum="0" value=(used_mib) data-full[used_mib > full && total_mib > 0] {}
            span { (in_unit_of(used_mib, total_mib)) " of " (size(total_mib)) " used" }
        }
    }
}

/// The severity of a status, which sets the colour of its badge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Severity {
    Good,
    Busy,
    Warning,
    Bad,
    /// Nothing to say: off, or not there.
    Off,
}

impl Severity {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Severity::Good => "good",
            Severity::Busy => "busy",
            Severity::Warning => "warning",
            Severity::Bad => "bad",
            Severity::Off => "off",
        }
    }
}

pub(crate) fn badge(mood: Severity, text: &str) -> Markup {
    html! { span .badge .(mood.class()) { (visible_line(text)) } }
}

/// A text that begins a line.
pub(crate) fn capitalized(text: &str) -> String {
    let text = visible_line(text);
    let mut rest = text.chars();
    rest.next().map(|first| first.to_uppercase().chain(rest).collect()).unwrap_or_default()
}

/// Names and values, one below the other; what has no value is left out.
pub(crate) fn facts(rows: Vec<(&str, Option<Markup>)>) -> Markup {
    html! {
        dl .facts {
            @for (name, value) in rows {
                @if let Some(value) = value {
                    div { dt { (name) } dd { (value) } }
                }
            }
        }
    }
}

pub(crate) fn text(value: impl AsRef<str>) -> Option<Markup> {
    let value = visible_line(value.as_ref());
    (!value.is_empty()).then(|| html! { (value) })
}

/// Links to objects of a kind, separated by commas.
pub(crate) fn links<'a>(kind: &str, names: impl IntoIterator<Item = &'a String>) -> Option<Markup> {
    let links: Vec<String> = names.into_iter().map(|name| link(kind, name).into_string()).collect();
    (!links.is_empty()).then(|| PreEscaped(links.join(", ")))
}

pub(crate) fn link(kind: &str, name: &str) -> Markup {
    html! { a href={ "/console/" (kind) "/" (encoded(name)) } { (name) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direction_overrides_are_escaped_wherever_they_are() {
        let text = markup_text(&html! { p title="a\u{2066}" { "no\u{202e}sey <b>" } });
        assert_eq!(text, r#"<p title="a\u{2066}">no\u{202e}sey &lt;b&gt;</p>"#);
    }
}
