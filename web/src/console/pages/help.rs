//! The parts of the manual that the help links lead to. They are embedded for hosts without the built manual.

use maud::{Html, html};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::{
    answer::Refusal,
    console::ui::{Page, Tab},
};

macro_rules! manual {
    ($($name:literal => $path:literal,)*) => {
        &[$(Embedded { name: $name, path: $path, text: include_str!(concat!("../../../../docs/", $path, ".md")) }),*]
    };
}

struct Embedded {
    /// The end of its URL, which stays the same when the page moves.
    name: &'static str,
    /// Its path below `docs`, without the extension.
    path: &'static str,
    text: &'static str,
}

const PAGES: &[Embedded] = manual! {
    "access" => "access/users",
    "audit" => "access/audit",
    "balancing" => "guests/balancing",
    "boot" => "guests/boot",
    "console-pages" => "monitoring/web-console",
    "firewall" => "guests/firewall",
    "trash" => "storage/trash",
    "hooks/policy" => "hooks/policy",
    "hooks/writing" => "hooks/writing",
    "images" => "guests/images",
    "instance-backups" => "backup/instance-backups",
    "instances" => "guests/instances",
    "jobs" => "cluster/jobs",
    "load" => "monitoring/load",
    "maintenance" => "cluster/maintenance",
    "networks" => "guests/networks",
    "nodes" => "cluster/nodes",
    "notifications" => "monitoring/problems",
    "pools" => "storage/pools",
    "problems" => "monitoring/problems",
    "teams" => "access/teams",
};

fn find(name: &[&str]) -> Option<&'static Embedded> {
    let name = name.join("/");
    PAGES.iter().find(|page| page.name == name)
}

/// Returns the path below `docs` of the page at `/console/help/NAME`, without its extension.
pub(crate) fn path_of(name: &[&str]) -> Option<&'static str> {
    find(name).map(|page| page.path)
}

pub(super) fn page(name: &[&str]) -> Result<Page, Refusal> {
    let page = find(name).ok_or_else(Refusal::not_found)?;
    let content = html! {
        article .manual { (Html::from_already_escaped(render(page.path, page.text))) }
        p .more {
            "The whole manual is in the directory " code { "docs" } " of Muster's source. To read and search it here, build it with "
            code { "deploy/book.sh" } " and set " code { "manual_dir" } " in " code { "web.toml" } ", or install the package."
        }
    };
    Ok(Page::still(Tab::HELP.title, Tab::HELP, content))
}

/// Renders Markdown without its pictures and raw HTML. A link to anything but an embedded page becomes its text.
fn render(name: &str, text: &str) -> String {
    let (mut parser, mut events) =
        (Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter(), Vec::new());
    let mut is_linked = false;
    while let Some((mut event, range)) = parser.next() {
        if let Event::Start(Tag::Heading { id, .. }) = &mut event {
            *id = Some(anchor(&text[range]).into());
        } else if let Event::Start(Tag::Link { dest_url, .. }) = &mut event {
            let address = address(name, dest_url);
            is_linked = address.is_some();
            *dest_url = address.unwrap_or_default().into();
        } else if let Event::Start(Tag::Image { .. }) = event {
            parser.find(|(event, _)| *event == Event::End(TagEnd::Image));
            continue;
        }
        let is_link = matches!(event, Event::Start(Tag::Link { .. }) | Event::End(TagEnd::Link));
        if (is_linked || !is_link) && !matches!(event, Event::Html(_) | Event::InlineHtml(_)) {
            events.push(event);
        }
    }
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events.into_iter());
    html
}

fn anchor(heading: &str) -> String {
    let words = heading.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    words.trim().to_lowercase().replace(' ', "-")
}

/// Resolves a link on the page `from`.
fn address(from: &str, link: &str) -> Option<String> {
    if link.starts_with('#') {
        return Some(link.to_owned());
    }
    let (file, section) = link.split_once(".md")?;
    let (folder, _) = from.split_once('/')?;
    let path = match file.strip_prefix("../") {
        Some(above) => above.to_owned(),
        None => format!("{folder}/{file}"),
    };
    let page = PAGES.iter().find(|page| page.path == path)?;
    Some(format!("/console/help/{}{section}", page.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_embedded_pages_remain() {
        let html = render(
            "hooks/policy",
            "## A `b`, c\n[1](../cluster/jobs.md#x) [2](jobs.md) ![3](a.png)<img src=x>",
        );
        let link = r#"<a href="/console/help/jobs#x">1</a>"#;
        assert_eq!(html, format!("<h2 id=\"a-b-c\">A <code>b</code>, c</h2>\n<p>{link} 2 </p>\n"));
    }
}
