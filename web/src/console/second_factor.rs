//! The pages of a login's second step: setting up an authenticator, entering its code, and the recovery codes.

use http::{Response, StatusCode, header};
use maud::{Html, html};
use muster_proto::v1::LoginChallenge;
use qrcodegen::{QrCode, QrCodeEcc};

use super::ui::{error, plain};
use crate::answer::{Body, Refusal};

/// The white margin that scanners need, in modules.
const QUIET_ZONE: i32 = 4;

fn qr_code(url: &str) -> Option<Html> {
    let code = QrCode::encode_text(url, QrCodeEcc::Medium).ok()?;
    let modules = (0..code.size()).flat_map(|y| (0..code.size()).map(move |x| (x, y)));
    let dark = modules.filter(|(x, y)| code.get_module(*x, *y));
    let path =
        Vec::from_iter(dark.map(|(x, y)| format!("M{},{}h1v1h-1z", x + QUIET_ZONE, y + QUIET_ZONE))).concat();
    let side = code.size() + 2 * QUIET_ZONE;
    Some(html! {
        svg .qr role="img" aria-label="QR code of the key" viewBox={ "0 0 " (side) " " (side) } shape-rendering="crispEdges" {
            rect width=(side) height=(side) fill="#fff" {}
            path d=(path) fill="#000" {}
        }
    })
}

fn form(title: &str, wrong: Option<&Refusal>, fields: &Html) -> Response<Body> {
    let content = html! {
        h1 { (title) }
        form .card method="post" action="/console/login" {
            @if let Some(wrong) = wrong { (error(&wrong.explain)) }
            (fields)
            button .primary { "Continue" }
        }
    };
    plain(wrong.map_or(StatusCode::OK, |it| it.status), title, &content)
}

/// Renders the login with which a user asks for a new second factor.
pub(super) fn enrolment_page(wrong: Option<&Refusal>) -> Response<Body> {
    let fields = html! {
        input type="hidden" name="enrols" value="yes";
        input type="hidden" name="next" value="/console/access";
        label { "Username" input name="name" autocomplete="username" required autofocus; }
        label { "Password" input name="password" type="password" autocomplete="current-password" required; }
        label { "Present code" input name="code" autocomplete="one-time-code"; small { "Only if you replace a second factor" } }
    };
    form("Set up a second factor", wrong, &fields)
}

/// Renders the request for a code, with the key if the authenticator is new.
pub(super) fn code_page(
    challenge: &LoginChallenge,
    user: &str,
    next: &str,
    wrong: Option<&Refusal>,
) -> Response<Body> {
    let LoginChallenge { ticket, new_key, new_url } = challenge;
    let carried = [
        ("ticket", ticket.as_str()),
        ("new_key", new_key),
        ("new_url", new_url),
        ("name", user),
        ("next", next),
    ];
    let fields = html! {
        @for (name, value) in carried { input type="hidden" name=(name) value=(value); }
        @if !new_key.is_empty() {
            p { "Scan this with an authenticator app, or enter the key " code #key { (new_key) } "." }
            (qr_code(new_url).unwrap_or_default())
        }
        label {
            "Code" input name="code" autocomplete="one-time-code" autocapitalize="off" required autofocus;
            small { "The six digits that the app shows" @if new_key.is_empty() { ", or a recovery code" } }
        }
    };
    form(if new_key.is_empty() { "Second factor" } else { "Set up a second factor" }, wrong, &fields)
}

/// Shows the recovery codes, and begins the session.
pub(super) fn recovery_page(codes: &[String], next: &str, cookie: &str) -> Response<Body> {
    let content = html! {
        h1 { "Recovery codes" }
        div .card {
            p { "Each replaces your authenticator for one login. Store them now; they cannot be shown again." }
            pre #codes { (codes.join("\n")) }
            a .button .primary href=(next) { "Continue" }
        }
    };
    let mut response = plain(StatusCode::OK, "Recovery codes", &content);
    response.headers_mut().extend(cookie.parse().ok().map(|it| (header::SET_COOKIE, it)));
    response
}
