//! A headless Chromium, driven by keyboard and mouse.
//!
//! The browser and its driver exit with the test process (`troupe_cluster::Process`) and connect only to loopback.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use fantoccini::actions::{
    InputSource, KeyAction, KeyActions, MOUSE_BUTTON_LEFT, MouseActions, PointerAction,
};
use fantoccini::wd::WebDriverCompatibleCommand;
use fantoccini::{Client, ClientBuilder};
use serde_json::{Map, Value, json};
use tokio::sync::{Mutex, MutexGuard};
use troupe_cluster::{Process, debian_program, free_port, until_async};

use crate::dashboard::server::Server;

/// Disables the window, background activity and name resolution. `ops.test` is loopback under a name that Chromium does not trust,
/// so that it sends no `Sec-Fetch-Site`.
const FLAGS: [&str; 12] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    "--window-size=1280,900",
    "--host-resolver-rules=MAP ops.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.*",
];

/// The browser between two tests. They take turns, because only one tab has the keyboard.
static IDLE: Mutex<Option<Chromium>> = Mutex::const_new(None);

/// The processes of the browser and its driver.
struct Chromium {
    port: u16,
    driver_port: u16,
    _driver: Process,
    _chromium: Process,
}

impl Chromium {
    /// Starts both, installing them from Debian if needed.
    async fn start() -> Self {
        // an installation can outlast the sessions of members that run on this thread
        let installed = tokio::task::spawn_blocking(|| {
            debian_program("chromium", "chromium").expect("Chromium");
            debian_program("chromedriver", "chromium-driver").expect("Chromium's driver");
        });
        installed.await.unwrap();
        let profile = profile();
        let (port, driver_port) = (free_port().unwrap(), free_port().unwrap());
        let folder = format!("--user-data-dir={}", profile.display());
        let debugging = format!("--remote-debugging-port={port}");
        let command =
            ["chromium"].into_iter().chain(FLAGS).chain([folder.as_str(), &debugging, "about:blank"]);
        let chromium = Process::start(command, &profile.join("chromium.log")).unwrap();
        let listen = format!("--port={driver_port}");
        let log = profile.join("chromedriver.log");
        let driver = Process::start(["chromedriver", &listen], &log).unwrap();
        for (name, port) in [("chromium", port), ("chromedriver", driver_port)] {
            let listens = async || TcpStream::connect(("127.0.0.1", port)).is_ok();
            until_async(&format!("{name} to listen on {port}; see {}", profile.display()), listens).await;
        }
        Self { port, driver_port, _driver: driver, _chromium: chromium }
    }
}

/// A test's turn at the browser, in a new tab. A test that fails ends the browser, and the next starts another.
pub struct Browser {
    pub client: Client,
    chromium: Chromium,
    turn: MutexGuard<'static, Option<Chromium>>,
}

impl Browser {
    /// Waits until no other test uses the browser.
    pub async fn start() -> Self {
        let mut turn = IDLE.lock().await;
        let chromium = match turn.take() {
            Some(chromium) => chromium,
            None => Chromium::start().await,
        };

        let client = connect(chromium.driver_port, chromium.port).await;
        Self { client, chromium, turn }
    }

    /// Opens the server's page on a desktop's screen.
    pub async fn visit(server: &Server) -> Self {
        let browser = Self::start().await;
        browser.screen(1280, 900, false).await;
        browser.open(&server.page()).await;
        browser
    }

    pub async fn open(&self, url: &str) {
        self.client.goto(url).await.unwrap();
    }

    /// The value of a script's `return`.
    pub async fn eval(&self, script: &str) -> Value {
        self.client.execute(script, Vec::new()).await.unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    pub async fn text(&self, selector: &str) -> String {
        let selector = json!(selector);
        let text = self.eval(&format!("return document.querySelector({selector})?.innerText ?? ''")).await;
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the element's text has all of `parts`.
    pub async fn until_text(&self, selector: &str, parts: &[&str]) -> String {
        until_async(&format!("{parts:?} in {selector}"), async || {
            let text = self.text(selector).await;
            if parts.iter().all(|part| text.contains(part)) { Ok(text) } else { Err(text) }
        })
        .await
    }

    /// Waits until the page shows `words` exactly once.
    pub async fn until_once(&self, words: &str) {
        until_async(&format!("{words:?} once"), async || {
            let text = self.text("body").await;
            if text.matches(words).count() == 1 { Ok(()) } else { Err(text) }
        })
        .await;
    }

    /// Types into the focused element. Special keys use WebDriver's key codes.
    pub async fn type_keys(&self, keys: &str) {
        let press = |actions: KeyActions, value| {
            actions.then(KeyAction::Down { value }).then(KeyAction::Up { value })
        };
        let actions = keys.chars().fold(KeyActions::new("keys".to_owned()), press);
        self.client.perform_actions(actions).await.unwrap();
    }

    /// Scrolls an element to the middle of the screen, if it is outside, and returns its centre.
    pub async fn centre_of(&self, selector: &str) -> (f64, f64) {
        let script = format!(
            "const element = document.querySelector({});
             const {{ top, bottom }} = element.getBoundingClientRect();
             if (top < 200 || bottom > innerHeight - 100) element.scrollIntoView({{ block: 'center' }});
             const box = element.getBoundingClientRect();
             return [box.x + box.width / 2, box.y + box.height / 2].map(Math.round)",
            json!(selector)
        );
        serde_json::from_value(self.eval(&script).await).unwrap()
    }

    /// Clicks whatever is at this point of the screen.
    pub async fn click_at(&self, (x, y): (f64, f64)) {
        let actions = MouseActions::new("mouse".to_owned())
            .then(PointerAction::MoveTo { duration: None, x, y })
            .then(PointerAction::Down { button: MOUSE_BUTTON_LEFT })
            .then(PointerAction::Up { button: MOUSE_BUTTON_LEFT });
        self.client.perform_actions(actions).await.unwrap();
    }

    /// Presses Tab until an element has the focus, and returns the number of presses.
    pub async fn tab_to(&self, selector: &str) -> usize {
        let is_there = format!("return document.activeElement.matches({})", json!(selector));
        for presses in 0..200 {
            if self.eval(&is_there).await == true {
                return presses;
            }
            self.type_keys("\u{e004}").await;
        }
        panic!("Tab does not lead to {selector}");
    }

    /// The size of a screen, and whether it is a phone's.
    pub async fn screen(&self, width: u32, height: u32, is_phone: bool) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone });
        self.devtools("Emulation.setDeviceMetricsOverride", size).await;
    }

    /// Emulates media features, such as `prefers-color-scheme: dark`.
    pub async fn prefer(&self, features: &[(&str, &str)]) {
        let features: Vec<_> =
            features.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
        self.devtools("Emulation.setEmulatedMedia", json!({ "features": features })).await;
    }

    /// With `TROUPE_SCREENSHOTS`, saves a full-page screenshot as `target/dashboard/<name>.png`.
    pub async fn shoot(&self, name: &str) {
        if std::env::var_os("TROUPE_SCREENSHOTS").is_none() {
            return;
        }

        let size = self.eval("return [innerWidth, document.documentElement.scrollHeight, innerHeight]").await;
        let number =
            |index: usize| u32::try_from(size[index].as_u64().unwrap_or_default()).unwrap_or(u32::MAX);
        let (width, whole, height) = (number(0), number(1).min(8000), number(2));
        self.screen(width, whole.max(height), width < 500).await;
        let picture = self.client.screenshot().await.unwrap();
        self.screen(width, height, width < 500).await;
        let folder = target().join("dashboard");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(format!("{name}.png")), picture).unwrap();
    }

    pub async fn devtools(&self, command: &str, parameters: Value) -> Value {
        let body = json!({ "cmd": command, "params": parameters });
        self.client.issue_cmd(Vendor { path: "goog/cdp/execute", body }).await.unwrap()
    }

    async fn log(&self, kind: &str) -> Vec<Value> {
        let body = json!({ "type": kind });
        let entries = self.client.issue_cmd(Vendor { path: "se/log", body }).await.unwrap();
        entries.as_array().cloned().unwrap_or_default()
    }

    /// Every request since the last call went to 127.0.0.1; nothing was forbidden by the page's policy, and no script
    /// has failed.
    pub async fn check_requests(&self) {
        let mut requests = 0;
        for entry in self.log("performance").await {
            let message: Value = serde_json::from_str(entry["message"].as_str().unwrap_or_default()).unwrap();
            let message = &message["message"];
            if message["method"] == "Network.requestWillBeSent" {
                let url = message["params"]["request"]["url"].as_str().unwrap_or_default();
                let host = url::Url::parse(url).ok().and_then(|it| it.host_str().map(str::to_owned));
                assert!(matches!(host.as_deref(), Some("127.0.0.1" | "ops.test")), "a request to {url}");
                requests += 1;
            }
        }
        assert!(requests > 0, "the log of requests is empty");
        for entry in self.log("browser").await {
            let said = entry["message"].as_str().unwrap_or_default();
            // failed reconnections to a stopped server are expected
            let is_away = said.contains("ERR_CONNECTION_REFUSED") || said.contains("ERR_INCOMPLETE");
            assert!(is_away, "the browser says: {said}");
        }
    }

    /// Drops the console's messages so far, after a request that was meant to fail.
    pub async fn forget_log(&self) {
        self.log("browser").await;
    }

    /// Replaces the tab, and with it all emulations, and leaves the browser to the next test.
    pub async fn close(mut self) {
        self.client.new_window(true).await.unwrap();
        self.client.close_window().await.unwrap();
        self.client.close().await.unwrap();

        *self.turn = Some(self.chromium);
    }

    /// Closes the page, and then stops its server.
    pub async fn end(self, server: Server) {
        self.close().await;
        server.stop().await;
    }
}

async fn connect(driver: u16, chromium: u16) -> Client {
    let options = json!({ "debuggerAddress": format!("127.0.0.1:{chromium}") });
    let mut capabilities = Map::new();
    capabilities.insert("goog:chromeOptions".to_owned(), options);
    capabilities.insert("goog:loggingPrefs".to_owned(), json!({ "performance": "ALL", "browser": "ALL" }));
    let connector = hyper_util::client::legacy::connect::HttpConnector::new();
    let mut client = ClientBuilder::new(connector);
    client.capabilities(capabilities);
    client.connect(&format!("http://127.0.0.1:{driver}")).await.expect("a session of chromedriver")
}

/// A new empty folder, below target.
fn profile() -> PathBuf {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("browser-{number}"));
    // an earlier run may have left it behind
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Cargo's target folder.
fn target() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap()
}

/// A chromedriver extension command.
#[derive(Debug)]
struct Vendor {
    path: &'static str,
    body: Value,
}

impl WebDriverCompatibleCommand for Vendor {
    fn endpoint(&self, base: &url::Url, session: Option<&str>) -> Result<url::Url, url::ParseError> {
        base.join(&format!("session/{}/{}", session.unwrap_or_default(), self.path))
    }

    fn method_and_body(&self, _: &url::Url) -> (http::Method, Option<String>) {
        (http::Method::POST, Some(self.body.to_string()))
    }
}
