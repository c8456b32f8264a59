//! The serial console without xterm.js. The server emulates the terminal; the browser shows the screen and sends keystrokes.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use http::{Response, StatusCode};
use maud::{Html, html};
use muster_host::{hex_bytes, lock};
use muster_proto::v1::ConsoleOutput;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tonic::Streaming;

use super::{
    connection::{Device, Slots},
    emulated_screen,
};
use crate::{
    answer::{Body, Refusal, whole},
    auth::Credential,
    console::{
        live::{RenderedPage, events},
        request::{PageRequest, encoded},
        ui::redirect,
    },
};

/// Between two pictures of a screen that changes all the time.
const PICTURE_PERIOD: Duration = Duration::from_millis(50);
/// A terminal that no browser shows is closed after so long.
const LEFT_LIMIT: Duration = Duration::from_secs(10);

/// The open terminals: one per instance and credential, shared by all of its windows.
pub(crate) struct Terminals {
    open: Arc<Mutex<HashMap<(Credential, String), Terminal>>>,
    slots: Slots,
}

#[derive(Clone)]
struct Terminal {
    typed: mpsc::Sender<Vec<u8>>,
    shown: watch::Receiver<RenderedPage>,
}

impl Terminals {
    pub(super) fn new(slots: Slots) -> Self {
        Self { open: Arc::default(), slots }
    }

    /// The terminal of an instance; a new one where there is none, or it has ended.
    async fn open(&self, visit: &PageRequest, name: &str) -> Result<Terminal, Refusal> {
        visit.require_operator()?;
        let key = (visit.user.credential.clone(), name.to_owned());
        if let Some(terminal) = lock(&self.open).get(&key) {
            return Ok(terminal.clone());
        }
        let slot = self.slots.take(visit.roles())?;
        let (typed, output) = Device::Serial.connect(&visit.data.master, name).await?;
        let (picture, shown) = watch::channel(RenderedPage::default());
        lock(&self.open).insert(key, Terminal { typed: typed.clone(), shown: shown.clone() });
        let open = self.open.clone();
        tokio::spawn(async move {
            show(output, picture).await;
            // Dropping the input releases the guest's console.
            lock(&open).retain(|_, terminal| terminal.shown.has_changed().is_ok());
            drop(slot);
        });
        Ok(Terminal { typed, shown })
    }

    /// Returns the parts of the page that show the terminal.
    pub(super) async fn parts(
        &self,
        visit: &PageRequest,
        name: &str,
    ) -> Result<[(&'static str, Html); 2], Refusal> {
        let terminal = self.open(visit, name).await?;
        let picture = terminal.shown.borrow().parts.first().map(|(_, picture)| picture.to_string());
        Ok([("screen", Html::from_already_escaped(picture.unwrap_or_default())), ("keys", keys(name))])
    }

    pub(crate) async fn follow(&self, visit: &PageRequest, name: &str) -> Result<Response<Body>, Refusal> {
        Ok(events(self.open(visit, name).await?.shown, None))
    }

    /// Sends what was typed: keys as they are, in hexadecimal digits, or a whole line.
    pub(crate) async fn type_in(&self, visit: &PageRequest, name: &str) -> Result<Response<Body>, Refusal> {
        let terminal = self.open(visit, name).await?;
        let is_script = visit.has("keys");
        let data = if is_script {
            hex_bytes(visit.value("keys")).ok_or_else(|| Refusal::bad("keys must be hexadecimal digits"))?
        } else {
            format!("{}\r", visit.value("line")).into_bytes()
        };
        let full = |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the guest is not reading its input");
        terminal.typed.try_send(data).map_err(full)?;
        if is_script {
            let mut done = whole("text/plain", "");
            *done.status_mut() = StatusCode::NO_CONTENT;
            return Ok(done);
        }
        Ok(redirect(&format!("/console/instances/{}/terminal?basic=1", encoded(name)), None))
    }
}

fn keys(name: &str) -> Html {
    html! {
        form .search method="post" action={ "/console/instances/" (encoded(name)) "/terminal" } {
            label { "Type here " input name="line" autocomplete="off" autocapitalize="off" spellcheck="false" autofocus data-keys; }
            button data-key="0d" { "Enter" }
            button type="button" data-key="03" hidden { "Ctrl-C" }
            button type="button" data-key="09" hidden { "Tab" }
            button type="button" data-key="1b" hidden { "Esc" }
        }
        p .more { "Screen empty? Press Enter to get the login prompt. On a phone, swipe the screen sideways to see long lines." }
    }
}

/// Keeps the picture of a terminal up to date until the guest's side ends, or nobody looks any more.
async fn show(mut output: Streaming<ConsoleOutput>, picture: watch::Sender<RenderedPage>) {
    let mut terminal = vt100::Parser::default();
    let (mut drawn, mut seen, mut is_new) = (Instant::now(), Instant::now(), true);
    let end = loop {
        match timeout(PICTURE_PERIOD, output.message()).await {
            Ok(Ok(Some(ConsoleOutput { data }))) => {
                terminal.process(&data);
                is_new = true;
            }
            Ok(Ok(None)) => {
                break "The guest closed the console. Reload the page to reconnect.".to_owned();
            }
            Ok(Err(status)) => break Refusal::from(status).explain,
            Err(_) => {}
        }
        if is_new && drawn.elapsed() >= PICTURE_PERIOD {
            let part = emulated_screen::render(terminal.screen()).into_string().into();
            picture.send_replace(RenderedPage { parts: vec![("screen", part)], ..RenderedPage::default() });
            (drawn, is_new) = (Instant::now(), false);
        }
        // One receiver is the terminal's own.
        if picture.receiver_count() > 1 {
            seen = Instant::now();
        } else if seen.elapsed() > LEFT_LIMIT {
            return;
        }
    };
    picture.send_modify(|shown| shown.trouble = end);
}
