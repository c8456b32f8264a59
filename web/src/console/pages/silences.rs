//! The list of silences, and the form that adds one.

use maud::{Html, html};
use muster_core::verify::VerifyCode;
use muster_proto::v1::Silence;

use super::problems::Entry;
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, address},
        ui::{Page, Tab, message, moment, name, section, table},
    },
};

const PATH: &str = "/console/silence";
const HOURS: [(u32, &str); 4] = [(1, "1 hour"), (8, "8 hours"), (24, "1 day"), (168, "1 week")];

fn kind(code: &str) -> &str {
    VerifyCode::parse(code).map_or(if code.is_empty() { "All problems" } else { code }, |code| code.title())
}

/// Renders the link to the form. A consequence is silenced with its cause.
pub(super) fn button(visit: &PageRequest, entry: &Entry<'_>) -> Html {
    let it = entry.finding;
    let values = [("code", it.code.as_str()), ("object_type", &it.object_type), ("object", &it.object)];
    html! {
        @if visit.on_cluster().may_change() && entry.needs_attention() && entry.cause.is_none() {
            a .button href=(address(PATH, &values)) { "Silence" }
        }
    }
}

pub(super) fn list(visit: &PageRequest, silences: &[Silence]) -> Html {
    let rows = silences.iter().map(|it| {
        let end = html! {
            @if visit.on_cluster().may_change() {
                form method="post" action="/console/unsilence" {
                    input name="reason" aria-label="Reason" placeholder="Reason" size="12" maxlength="1024"; " "
                    button name="id" value=(it.id) { "Unsilence" }
                }
            }
        };
        let object = if it.object.is_empty() { "all" } else { &it.object };
        [name(kind(&it.code)), name(object), moment(it.until_ms), name(&it.user), message(&it.reason), end]
    });
    let rows = table(["Problem", "Object", "Until (UTC)", "Set by", "Reason", ""], rows);
    html! { @if !silences.is_empty() { (section("Silences", html! {}, rows)) } }
}

pub(super) fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    visit.on_cluster().require_operator()?;
    let content = html! {
        h1 { "Silence a problem" }
        p { "It stays in the list of problems with its consequences, but is not announced and does not count against the cluster's health." }
        form .card method="post" action=(PATH) {
            b { (kind(visit.value("code"))) @if visit.switch("object") { ": " (name(visit.value("object"))) } }
            @for field in ["code", "object_type", "object"] { input type="hidden" name=(field) value=(visit.value(field)); }
            label { "Duration" select name="hours" { @for (hours, words) in HOURS { option value=(hours) { (words) } } } }
            label { "Reason" input name="reason" maxlength="200"; }
            div .actions { button .primary { "Silence" } a .button href=(Tab::PROBLEMS.path) { "Back" } }
        }
    };
    Ok(Page::still("Silence a problem", Tab::PROBLEMS, content))
}
