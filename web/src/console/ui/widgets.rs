//! Small components that several pages use.

use maud::{Html, html};
use muster_client::words::text::{rfc3339, size, visible, visible_line};

use crate::console::{
    data::cache::Cached,
    request::{address, encoded},
};

/// A longer message is collapsed to this length.
const SUMMARY_CHARS: usize = 140;
/// Names in one enumeration; the others are counted.
const LINKS_MAX: usize = 50;

/// A time, without fractions of a second.
pub(crate) fn moment(ms: u64) -> Html {
    let exact = rfc3339(ms / 1000 * 1000);
    html! { time datetime=(exact) { (utc(ms)) } }
}

/// Returns a time as pages show it: `2026-03-01 12:00:00`.
pub(crate) fn utc(ms: u64) -> String {
    rfc3339(ms / 1000 * 1000).replace('T', " ").replace('Z', "")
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
pub(crate) fn usage(used_mib: u64, total_mib: u64) -> Html {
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

pub(crate) fn badge(mood: Severity, text: &str) -> Html {
    html! { span .badge .(mood.class()) { (visible_line(text)) } }
}

/// A text that begins a line.
pub(crate) fn capitalized(text: &str) -> String {
    let text = visible_line(text);
    let mut rest = text.chars();
    rest.next().map(|first| first.to_uppercase().chain(rest).collect()).unwrap_or_default()
}

/// Names and values, one below the other; what has no value is left out.
pub(crate) fn facts(rows: Vec<(&str, Option<Html>)>) -> Html {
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

pub(crate) fn text(value: impl AsRef<str>) -> Option<Html> {
    let value = visible_line(value.as_ref());
    (!value.is_empty()).then(|| html! { (value) })
}

/// Links to objects of a kind, separated by commas.
pub(crate) fn links(kind: &str, names: &[String]) -> Option<Html> {
    (!names.is_empty()).then(|| html! {
        @for (index, name) in names.iter().take(LINKS_MAX).enumerate() { @if index > 0 { ", " } (link(kind, name)) }
        @if names.len() > LINKS_MAX { " and " (names.len() - LINKS_MAX) " more" }
    })
}

pub(crate) fn link(kind: &str, name: &str) -> Html {
    html! { a .name href={ "/console/" (kind) "/" (encoded(name)) } { (name) } }
}

/// Returns whether a piece of HTML has no content.
pub(crate) fn is_empty(content: &Html) -> bool {
    // The library lends no view of the text.
    content.clone().into_string().is_empty()
}

/// Turns each [`link`] to a kind of object into its name. Text cannot imitate one, because it is escaped.
pub(super) fn without_links(kind: &str, markup: &Html) -> Html {
    let start = format!(r#"<a class="name" href="/console/{kind}/"#);
    let markup = markup.clone().into_string();
    let mut pieces = markup.split(&start);
    let escaped = |piece: &str| Html::from_already_escaped(piece.to_owned());
    html! {
        (escaped(pieces.next().unwrap_or_default()))
        @for (name, rest) in pieces.filter_map(|piece| piece.split_once('>')?.1.split_once("</a>")) {
            span .name { (escaped(name)) } (escaped(rest))
        }
    }
}

/// Renders a short text that a table keeps on one line, unless it is very long.
pub(crate) fn name(value: impl AsRef<str>) -> Html {
    html! { @if let Some(value) = text(value) { span .name { (value) } } }
}

/// Renders an instance's tags, each as a link to the instances that have it.
pub(crate) fn tags(tags: &[String]) -> Option<Html> {
    (!tags.is_empty()).then(|| html! {
        @for tag in tags { a .tag href=(address("/console/instances", &[("tag", tag)])) title=(tag) { (tag) } " " }
    })
}

/// Renders a message of any length. A long one shows its start, and can be expanded.
pub(crate) fn message(text: &str) -> Html {
    let text = visible(text.trim());
    let start: String = text.chars().take_while(|c| *c != '\n').take(SUMMARY_CHARS).collect();
    html! {
        @if start.len() < text.len() {
            details .message { summary { span { (start.trim_end()) "… " } } div { (text) } }
        } @else if !text.is_empty() {
            div .message { (text) }
        }
    }
}

/// Renders the error of the user's own request, in full.
pub(crate) fn error(text: &str) -> Html {
    html! { p .error .message role="alert" { (visible(text)) } }
}

/// Renders a page's heading, with its badges and buttons.
pub(crate) fn title(heading: &str, beside: Html) -> Html {
    html! { div .title { h1 { (heading) } (beside) } }
}

/// Renders a section with its buttons. One without content says so.
pub(crate) fn section(heading: &str, buttons: Html, content: Html) -> Html {
    html! {
        div .heading { h2 { (heading) } (buttons) }
        @if is_empty(&content) { p .more { "None." } } @else { (content) }
    }
}

/// Renders a table, or nothing without rows. A column without a title holds buttons.
pub(crate) fn table<const N: usize>(columns: [&str; N], rows: impl IntoIterator<Item = [Html; N]>) -> Html {
    let mut rows = rows.into_iter().peekable();
    html! {
        @if rows.peek().is_some() {
            div .wide { table .list {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { @for row in rows { tr { @for (column, cell) in columns.iter().zip(row) { td data-title=(column) { (cell) } } } } }
            } }
        }
    }
}

/// Renders the result of a slow query, its error, or the note `waiting`.
pub(crate) fn loaded<T>(cached: &Cached<T>, waiting: &str, render: impl FnOnce(&T) -> Html) -> Html {
    match cached {
        Some(Ok(result)) => render(result),
        Some(Err(refusal)) => error(&refusal.explain),
        None => html! { p .empty aria-busy="true" { (waiting) "…" } },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_one_kind_become_names() {
        let linked = html! { "on " (link("nodes", "a>b")) ", " (link("jobs", "1")) };
        assert_eq!(
            without_links("nodes", &linked).into_string(),
            html! { "on " (name("a>b")) ", " (link("jobs", "1")) }.into_string()
        );
    }

    #[test]
    fn a_long_message_is_collapsed_and_complete() {
        assert_eq!(message("a <b>").into_string(), r#"<div class="message">a &lt;b&gt;</div>"#);
        assert!(message("one\ntwo").into_string().contains("one… </span></summary><div>one\ntwo<"));
        let (start, all) = ("ä".repeat(SUMMARY_CHARS), "ä".repeat(999));
        assert!(
            message(&all).into_string().contains(&format!("<span>{start}… </span></summary><div>{all}<"))
        );
    }
}
