//! An instance's serial console in the browser. The server emulates the terminal; the browser shows the screen and sends
//! keystrokes.

use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use http::{Response, StatusCode};
use maud::{Markup, html};
use muster_client::answer;
use muster_host::{hex_bytes, lock};
use muster_proto::v1::{ConsoleOutput, InstanceConsoleInput, instance_console_input::Input};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    live::{RenderedPage, events},
    page::{Page, Tab, link, redirect},
    request::{PageRequest, encoded},
    screen,
    sessions::User,
};
use crate::answer::{Body, Refusal, whole};

/// Terminals at a time.
const TERMINALS_MAX: usize = 50;
/// Messages to the guest that may wait: it takes what is typed only as fast as its serial line.
const TYPED_MAX: usize = 64;
/// Between two pictures of a screen that changes all the time.
const PICTURE_PERIOD: Duration = Duration::from_millis(50);
/// A terminal that no browser shows is closed after so long.
const LEFT_LIMIT: Duration = Duration::from_secs(10);

/// The open terminals: one per instance and user, shared by all of that user's windows.
#[derive(Default)]
pub(crate) struct Terminals(Mutex<HashMap<(String, String), Terminal>>);

#[derive(Clone)]
struct Terminal {
    typed: mpsc::Sender<InstanceConsoleInput>,
    shown: watch::Receiver<RenderedPage>,
}

impl Terminals {
    /// The terminal of an instance; a new one where there is none, or it has ended.
    async fn open(&self, person: &User, visit: &PageRequest, name: &str) -> Result<Terminal, Refusal> {
        if !visit.may_change() {
            return Err(Refusal::new(StatusCode::FORBIDDEN, format!("{} has read-only access", person.name)));
        }
        let key = (person.name.clone(), name.to_owned());
        {
            let mut known = lock(&self.0);
            known.retain(|_, terminal| !terminal.typed.is_closed());
            if let Some(terminal) = known.get(&key) {
                return Ok(terminal.clone());
            }
            if known.len() >= TERMINALS_MAX {
                let why = format!("{TERMINALS_MAX} consoles are already open; try again later");
                return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
            }
        }
        let (typed, waiting) = mpsc::channel(TYPED_MAX);
        let first = InstanceConsoleInput { input: Some(Input::Instance(name.to_owned())) };
        drop(typed.try_send(first));
        let output = answer(visit.master.queries().instance_console(ReceiverStream::new(waiting))).await?;
        let (picture, shown) = watch::channel(RenderedPage::default());
        let terminal = Terminal { typed, shown };
        lock(&self.0).insert(key, terminal.clone());
        tokio::spawn(show(output, picture));
        Ok(terminal)
    }

    pub(crate) async fn page(&self, person: &User, visit: &PageRequest, name: &str) -> Result<Page, Refusal> {
        let terminal = self.open(person, visit, name).await?;
        let picture = terminal.shown.borrow().parts.first().map(|(_, picture)| picture.to_string());
        let parts = vec![
            ("title", html! { div .title { h1 { "Console of " (link("instances", name)) } } }),
            ("screen", maud::PreEscaped(picture.unwrap_or_default())),
            ("keys", keys(name)),
        ];
        Ok(Page::live(format!("Console of {name}"), Tab::Instances, parts))
    }

    pub(crate) async fn follow(
        &self,
        person: &User,
        visit: &PageRequest,
        name: &str,
    ) -> Result<Response<Body>, Refusal> {
        Ok(events(self.open(person, visit, name).await?.shown))
    }

    /// Sends what was typed: keys as they are, in hexadecimal digits, or a whole line.
    pub(crate) async fn type_in(
        &self,
        person: &User,
        visit: &PageRequest,
        name: &str,
    ) -> Result<Response<Body>, Refusal> {
        let terminal = self.open(person, visit, name).await?;
        let is_script = visit.has("keys");
        let data = if is_script {
            hex_bytes(visit.value("keys")).ok_or_else(|| Refusal::bad("keys must be hexadecimal digits"))?
        } else {
            format!("{}\r", visit.value("line")).into_bytes()
        };
        let full = |_| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the guest is not reading its input");
        terminal.typed.try_send(InstanceConsoleInput { input: Some(Input::Data(data)) }).map_err(full)?;
        if is_script {
            let mut done = whole("text/plain", "");
            *done.status_mut() = StatusCode::NO_CONTENT;
            return Ok(done);
        }
        Ok(redirect(&format!("/console/instances/{}/terminal", encoded(name)), None))
    }
}

fn keys(name: &str) -> Markup {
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
            let part = screen::render(terminal.screen()).into_string().into();
            picture.send_replace(RenderedPage { parts: vec![("screen", part)], trouble: String::new() });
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
