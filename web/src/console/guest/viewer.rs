//! The pages that show a guest's screen or serial console, with whichever library is installed.

use http::{HeaderValue, Response, header, request::Parts};
use maud::{Html, html};

use super::{Device, connection::Slots, emulated::Terminals, socket::Relay, vendor::Vendor};
use crate::{
    answer::{Body, Refusal},
    console::{
        assets,
        request::PageRequest,
        ui::{Page, Tab, document, link},
    },
    settings::Settings,
};

/// The console's policy, except that xterm.js creates style sheets and noVNC decodes images from data URLs.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// The connections to guests.
pub(crate) struct Guests {
    pub(crate) emulated: Terminals,
    slots: Slots,
    settings: Settings,
}

impl Guests {
    pub(crate) fn new(settings: Settings) -> Self {
        let slots = Slots::new();
        Self { emulated: Terminals::new(slots.clone()), slots, settings }
    }

    pub(crate) fn vendor(&self) -> Vendor {
        let config = &self.settings.borrow().config;
        Vendor { novnc: config.novnc_dir.clone(), xterm: config.xterm_dir.clone() }
    }

    /// Upgrades a same-origin request to a WebSocket, which stays open while `is_allowed` holds.
    pub(crate) fn socket(
        &self,
        head: &Parts,
        visit: &PageRequest,
        instance: &str,
        device: Device,
        is_allowed: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<Response<Body>, Refusal> {
        visit.require_operator()?;
        tracing::info!(
            user = visit.data.rights.name,
            instance,
            device = device.name(),
            "connecting to a guest"
        );
        let (master, instance) = (visit.data.master.clone(), instance.to_owned());
        Relay { master, instance, device, is_allowed, _slot: self.slots.take(visit.roles())? }.accept(head)
    }

    pub(crate) async fn page(
        &self,
        visit: &PageRequest,
        name: &str,
        device: Device,
        address: &str,
    ) -> Result<Response<Body>, Refusal> {
        visit.require_operator()?;
        let full_name = &visit.data.instance(name).await?.name;
        let (what, other, library, package) = match device {
            Device::Screen => ("Screen", ("terminal", "Serial console"), "The screen needs noVNC", "novnc"),
            Device::Serial => {
                ("Console", ("screen", "Screen"), "A full terminal needs xterm.js", "node-xterm")
            }
        };
        let (title, is_installed) = (format!("{what} of {full_name}"), self.vendor().supports(device));
        let head = html! {
            div .title { h1 { (what) " of " (link("instances", full_name)) } a .button href=(other.0) { (other.1) } }
            @if !is_installed {
                p .notice { (library) ". Run " code { "apt install " (package) } " on the host of muster-web, and reload this page." }
            }
        };
        if device == Device::Serial && (!is_installed || visit.has("basic")) {
            let parts = [("title", head)].into_iter().chain(self.emulated.parts(visit, name).await?);
            return Ok(document(visit, &Page::live(title, Tab::INSTANCES, parts.collect()), address));
        }
        // A script cannot learn why a handshake was refused.
        drop(self.slots.take(visit.roles())?);
        let page = Page::still(title, Tab::INSTANCES, html! { (head) @if is_installed { (viewer(device)) } });
        let mut response = document(visit, &page, address);
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
        Ok(response)
    }
}

fn viewer(device: Device) -> Html {
    html! {
        noscript { p .notice { "This page needs JavaScript. The " a href="terminal?basic=1" { "basic serial console" } " does not." } }
        div .actions {
            span #connection .more role="status" { "Connecting…" }
            button #reconnect .primary hidden { "Reconnect" }
            @match device {
                Device::Screen => { button #reset { "Send Ctrl-Alt-Del" } button #fullscreen { "Full screen" } }
                Device::Serial => select #size aria-label="Terminal size" { @for size in ["80x24", "120x36", "160x48"] { option { (size) } } }
            }
        }
        div #viewer data-device=(device.name()) {}
        @match device {
            Device::Screen => form #typing .search {
                input #text aria-label="Text to type" placeholder="Type a line (US keyboard)" pattern="[ -~]*" title="ASCII only"
                    autocomplete="off" autocapitalize="off" spellcheck="false";
                button { "Send" }
            }
            Device::Serial => {
                link rel="stylesheet" href="/console/vendor/xterm.css";
                p .more {
                    "Press Enter to get a prompt. A serial line does not report its size: after changing it, run "
                    code #stty { "stty cols 80 rows 24" } " in the guest."
                }
            }
        }
        script type="module" src=(assets::address(&format!("{}.js", device.name()))) {}
    }
}
