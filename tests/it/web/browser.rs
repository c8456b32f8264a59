//! Debian's Chromium, driven as a person would use it, by the protocol of its driver: JSON over HTTP (WebDriver).

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::tools::not_run;

/// What a person would wait for; a page is there much earlier, but a guest may have to boot first.
const SEE_LIMIT: Duration = Duration::from_secs(60);
/// The driver's; a page has to load within it.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Without these Chromium looks for Google's hosts, and for a screen.
const ARGUMENTS: [&str; 8] = [
    "--window-size=1280,900",
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

/// A window; the browser ends with its value.
pub(crate) struct Browser {
    driver: Child,
    port: u16,
    session: String,
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The browser is told to end; the driver would leave it.
        let _ = self.try_ask("DELETE", "", &json!({}));
        self.driver.kill().unwrap();
        self.driver.wait().unwrap();
    }
}

/// Starts chromedriver and returns its port; `None` if it is not installed.
///
/// It takes a free IPv6 port, and exits if a parallel test has the same port for IPv4. Then it is started again.
fn start_driver() -> Option<(Child, u16)> {
    for _ in 0..10 {
        let mut driver = Command::new("chromedriver").arg("--port=0").stdout(Stdio::piped()).spawn().ok()?;
        let mut output = Vec::new();
        for line in BufReader::new(driver.stdout.take().unwrap()).lines().map_while(Result::ok) {
            if let Some((_, port)) = line.split_once("successfully on port ") {
                return Some((driver, port.trim_end_matches('.').parse().unwrap()));
            }
            output.push(line);
        }
        driver.wait().unwrap();
        assert!(
            output.iter().any(|line| line.contains("port not available")),
            "chromedriver exited: {output:?}"
        );
    }
    panic!("chromedriver finds no free port");
}

impl Browser {
    /// Opens an address; `None` where there is no browser.
    pub(crate) fn open(address: &str) -> Option<Self> {
        let Some((driver, port)) = start_driver() else {
            not_run(
                "the console in a browser: there is no chromedriver (on Debian: apt install chromium-driver)",
            );
            return None;
        };
        let mut arguments = ARGUMENTS.to_vec();
        if rustix::process::geteuid().is_root() {
            arguments.push("--no-sandbox");
        }
        let wanted = json!({ "acceptInsecureCerts": true, "goog:chromeOptions": { "args": arguments } });
        let mut browser = Browser { driver, port, session: String::new() };
        let session = browser.ask("POST", "", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session = format!("/{}", session["sessionId"].as_str().unwrap());
        browser.go(address);
        Some(browser)
    }

    #[track_caller]
    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        self.try_ask(method, path, body).unwrap_or_else(|error| panic!("{method} {path} {body}: {error}"))
    }

    /// One call; an error in the driver's words.
    fn try_ask(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let body = if method == "POST" { body.to_string() } else { String::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(ANSWER_LIMIT)).unwrap();
        let (path, length) = (format!("/session{}{path}", self.session), body.len());
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        // The driver keeps its connections open.
        let mut answer = BufReader::new(stream);
        let (mut status, mut length) = (String::new(), 0);
        answer.read_line(&mut status).map_err(|error| error.to_string())?;
        for line in answer.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
            if let Some((name, value)) = line.split_once(':')
                && name.eq_ignore_ascii_case("content-length")
            {
                length = value.trim().parse().unwrap();
            }
        }
        let mut body = vec![0; length];
        answer.read_exact(&mut body).map_err(|error| error.to_string())?;
        let answer: Value = serde_json::from_slice(&body).unwrap();
        let value = answer["value"].clone();
        if status.starts_with("HTTP/1.1 200") { Ok(value) } else { Err(value["message"].to_string()) }
    }

    pub(crate) fn go(&self, address: &str) {
        self.ask("POST", "/url", &json!({ "url": address }));
    }

    pub(crate) fn address(&self) -> String {
        self.ask("GET", "/url", &Value::Null).as_str().unwrap().to_owned()
    }

    /// Runs a script in the page, for what it returns.
    pub(crate) fn run(&self, script: &str) -> Value {
        self.ask("POST", "/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Runs none of the pages' own scripts from now on.
    pub(crate) fn ignore_scripts(&self) {
        let command = json!({ "cmd": "Emulation.setScriptExecutionDisabled", "params": { "value": true } });
        self.ask("POST", "/goog/cdp/execute", &command);
    }

    /// What the page shows, as a person reads it.
    pub(crate) fn text(&self) -> String {
        self.run("return document.body.innerText").as_str().unwrap_or_default().to_owned()
    }

    /// Tries again until it succeeds: pages load, and change.
    #[track_caller]
    fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T, String>) -> T {
        let began = Instant::now();
        loop {
            match attempt() {
                Ok(found) => return found,
                Err(error) if began.elapsed() > SEE_LIMIT => {
                    panic!("{error}\non {}:\n{}", self.address(), self.text())
                }
                Err(_) => sleep(LOOK_EVERY),
            }
        }
    }

    /// Waits until the page shows all of these.
    #[track_caller]
    pub(crate) fn see(&self, texts: &[&str]) {
        self.retry(|| {
            let shown = self.text();
            let missing: Vec<_> = texts.iter().filter(|text| !shown.contains(**text)).collect();
            if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?} are not there")) }
        });
    }

    /// Does something with the element of an XPath.
    #[track_caller]
    fn with(&self, xpath: &str, what: &str, body: &Value) {
        self.retry(|| {
            let found = self.try_ask("POST", "/element", &json!({ "using": "xpath", "value": xpath }))?;
            let id = found.as_object().and_then(|found| found.values().next()?.as_str()).unwrap();
            self.try_ask("POST", &format!("/element/{id}/{what}"), body)
        });
    }

    /// Enters a text in the field of this name, in the place of what is there.
    #[track_caller]
    pub(crate) fn enter(&self, field: &str, text: &str) {
        let field = format!("//*[@name='{field}']");
        self.run(&format!("const e = document.evaluate(\"{field}\", document, null, 9).singleNodeValue; if (e?.tagName === 'INPUT') e.value = ''"));
        self.type_into(&field, text);
    }

    /// Presses the button, or follows the link, that shows exactly this.
    #[track_caller]
    pub(crate) fn press(&self, title: &str) {
        let button = format!("//*[self::a or self::button][normalize-space()='{title}']");
        self.click(&button);
    }

    #[track_caller]
    pub(crate) fn click(&self, xpath: &str) {
        self.with(xpath, "click", &json!({}));
    }

    #[track_caller]
    pub(crate) fn type_into(&self, xpath: &str, text: &str) {
        self.with(xpath, "value", &json!({ "text": text }));
    }

    /// Waits until a script returns true.
    #[track_caller]
    pub(crate) fn until(&self, script: &str) {
        self.retry(|| {
            let value = self.try_ask("POST", "/execute/sync", &json!({ "script": script, "args": [] }))?;
            if value == true { Ok(()) } else { Err(format!("{script} returns {value}")) }
        });
    }

    /// Fills in the form of an action, submits it, and waits for the success of its job.
    #[track_caller]
    pub(crate) fn confirm(&self, values: &[(&str, &str)]) {
        self.until("return !!document.querySelector('form[data-check]')");
        values.iter().for_each(|(field, text)| self.enter(field, text));
        // By key: the preview may move the button at any time.
        self.type_into("//form[@data-check]//button", "\n");
        self.until("return document.querySelector('#outcome .badge, #state .badge').innerText == 'success'");
    }

    /// Opens the page of the job that the last form submitted.
    pub(crate) fn open_job(&self) {
        self.click("//*[@id='outcome']//a");
    }

    /// Presses a button on a page, or in its part `PAGE#PART`, and submits its form.
    #[track_caller]
    pub(crate) fn act(&self, page: &str, button: &str, values: &[(&str, &str)]) {
        let (page, part) = page.split_once('#').unwrap_or((page, "main"));
        self.visit(page);
        self.click(&format!("//*[@id='{part}']//a[.='{button}']"));
        self.confirm(values);
    }

    /// Checks that the page fits 1280 and 400 pixels. With `MUSTER_SCREENSHOTS=DIRECTORY`, also saves both views.
    #[track_caller]
    pub(crate) fn fits(&self, name: &str) {
        for width in [400, 1280] {
            self.resize(width);
            let excess =
                self.run("const it = document.documentElement; return it.scrollWidth - it.clientWidth");
            if let Some(directory) = std::env::var_os("MUSTER_SCREENSHOTS") {
                let height = self.run("return document.documentElement.scrollHeight");
                let clip = json!({ "x": 0, "y": 0, "width": width, "height": height, "scale": 1 });
                let command = json!({ "cmd": "Page.captureScreenshot", "params": { "captureBeyondViewport": true, "clip": clip } });
                let image = self.ask("POST", "/goog/cdp/execute", &command);
                let png = base64::Engine::decode(
                    &base64::prelude::BASE64_STANDARD,
                    image["data"].as_str().unwrap(),
                );
                std::fs::write(
                    std::path::Path::new(&directory).join(format!("{name}-{width}.png")),
                    png.unwrap(),
                )
                .unwrap();
            }
            assert_eq!(excess, 0, "{name} is wider than {width} pixels");
        }
    }

    /// Starts the upload of an image, under the name that the form suggests.
    pub(crate) fn upload(&self, path: &str, sha256: &str) {
        self.visit("upload-image");
        self.type_into("//input[@type='file']", path);
        self.enter("sha256", sha256);
        self.press("Upload");
    }

    pub(crate) fn resize(&self, width: u32) {
        let params = json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        self.ask(
            "POST",
            "/goog/cdp/execute",
            &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": params }),
        );
    }

    /// Opens a path below `/console` on the current server.
    pub(crate) fn visit(&self, path: &str) {
        self.go(&format!("{}/console/{path}", self.address().split("/console").next().unwrap()));
    }

    /// Opens the overview as a user; `None` where there is no browser.
    pub(crate) fn logged_in(web: &super::Web, user: &str) -> Option<Self> {
        Self::open(&format!("https://{}/console", web.address)).inspect(|browser| browser.log_in(user))
    }

    #[track_caller]
    pub(crate) fn log_in(&self, name: &str) {
        self.enter("name", name);
        self.enter("password", name);
        self.press("Log in");
        self.see(&["Log out"]);
    }
}
