//! The parts of the manual that the help links lead to. They are embedded, so they match this release and need no network.

use maud::{PreEscaped, html};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::{
    answer::Refusal,
    console::ui::{Page, Tab},
};

macro_rules! manual {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../../../docs/", $name, ".md")))),*] };
}

/// Each page's path below `docs`, and its Markdown.
const PAGES: &[(&str, &str)] = manual! {
    "access" "audit" "balancing" "boot" "console-pages" "hooks/writing" "hooks/policy" "images" "instance-backups"
    "instances" "jobs" "load" "maintenance" "networks" "nodes" "notifications" "pools" "problems" "teams"
};

pub(super) fn page(path: &[&str]) -> Result<Page, Refusal> {
    let name = path.join("/");
    let (_, text) = PAGES.iter().find(|(known, _)| *known == name).ok_or_else(Refusal::not_found)?;
    let content = html! {
        article .manual { (PreEscaped(render(&name, text))) }
        p .more { "The whole manual is in " code { "/usr/share/doc/muster/docs" } " on each node." }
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
    let name = match (from.split_once('/'), file.strip_prefix("../")) {
        (Some(_), Some(above)) => above.to_owned(),
        (Some((directory, _)), None) => format!("{directory}/{file}"),
        (None, _) => file.to_owned(),
    };
    PAGES.iter().any(|(known, _)| *known == name).then(|| format!("/console/help/{name}{section}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_embedded_pages_remain() {
        let html =
            render("hooks/policy", "## A `b`, c\n[1](../jobs.md#x) [2](jobs.md) ![3](a.png)<img src=x>");
        let link = r#"<a href="/console/help/jobs#x">1</a>"#;
        assert_eq!(html, format!("<h2 id=\"a-b-c\">A <code>b</code>, c</h2>\n<p>{link} 2 </p>\n"));
    }
}
