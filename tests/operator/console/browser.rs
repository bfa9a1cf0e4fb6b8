//! Drives Chromium by its DevTools protocol, with the events of a real mouse and keyboard.

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_tests::process::{Process, written};
use baton_tests::{TIMEOUT, ask_within, debian, interposed, wait_for};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

pub struct Browser {
    process: Process,
    folder: TempDir,
    /// How many bytes of its answers were read.
    read: u64,
    calls: u64,
    session: Option<Value>,
}

impl Browser {
    /// `None`, after a warning, if this machine cannot have Chromium.
    pub fn start() -> Option<Browser> {
        let (chromium, folder) = (debian::chromium()?, tempfile::tempdir().expect("temporary folder"));
        // It reads calls from descriptor 3, and answers on 4.
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec "$0" "$@" 3<&0 4>answers"#]).arg(chromium.get_program());
        command.envs(chromium.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.current_dir(&folder).env("HOME", folder.path()).env("TMPDIR", folder.path());
        command.args(["--headless", "--remote-debugging-pipe", "--user-data-dir=profile", "--disable-gpu"]);
        command.args(["--hide-scrollbars", "--disable-lcd-text", "--font-render-hinting=none"]);
        // These prevent requests to the internet.
        command.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
        command.args(["--disable-quic", "--no-first-run", "--no-proxy-server"]);
        command.arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1");
        // Its sandbox needs rights that neither root nor an unpacked package has.
        command.arg("--no-sandbox");
        // It aborts its requests when the machine gets another address. A page that is loading then stays blank.
        interposed::hide_network_changes(&mut command);
        let process = Process::start_told("chromium", command, &folder.path().join("log"));
        let mut browser = Browser { process, folder, read: 0, calls: 0, session: None };
        let tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attached = browser.call("Target.attachToTarget", json!({ "targetId": tab["targetId"], "flatten": true }));
        browser.session = Some(attached["sessionId"].clone());
        browser.call("Runtime.enable", json!({}));
        browser.call("Log.enable", json!({}));
        browser.screen(1280, 800, "light");
        Some(browser)
    }

    /// Panics if the page has thrown an exception, or has broken its content security policy.
    fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": parameters });
        self.session.iter().for_each(|it| call["sessionId"] = it.clone());
        self.process.send_line(&format!("{call}\0"));
        wait_for(method, TIMEOUT, || {
            let unread = written(&self.folder.path().join("answers"), self.read);
            unread.split_inclusive('\0').find_map(|text| {
                let mut message: Value = text.strip_suffix('\0')?.parse().expect("JSON");
                self.read += text.len() as u64;
                if message["method"] == "Log.entryAdded" {
                    let entry = &message["params"]["entry"];
                    println!("Chromium: {} {}", entry["url"], entry["text"]);
                }
                assert_ne!(message["method"], "Runtime.exceptionThrown", "{message}");
                assert_ne!(message["params"]["entry"]["source"], "security", "{message}");
                (message["id"] == self.calls).then(|| message["result"].take())
            })
        })
    }

    pub fn screen(&mut self, width: u32, height: u32, scheme: &str) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.call("Emulation.setEmulatedMedia", json!({ "features": features }));
    }

    pub fn open(&mut self, address: &str, view: &str) {
        self.call("Page.navigate", json!({ "url": format!("http://{address}/#{view}") }));
    }

    /// The test has made the certificate, so the browser does not know it.
    pub fn open_with_tls(&mut self, address: &str) {
        self.call("Security.setIgnoreCertificateErrors", json!({ "ignore": true }));
        self.call("Page.navigate", json!({ "url": format!("https://{address}/") }));
    }

    pub fn reload(&mut self) {
        self.evaluate("window.isOld = true; location.reload()");
        wait_for("the page is loaded anew", TIMEOUT, || self.evaluate("window.isOld").is_null().then_some(()));
    }

    pub fn evaluate(&mut self, script: &str) -> Value {
        self.call("Runtime.evaluate", json!({ "expression": script, "returnByValue": true }))["result"]["value"].take()
    }

    /// Waits for an element that contains `text`, and for which the function `then` returns something.
    #[track_caller]
    fn find(&mut self, selector: &str, text: &str, then: &str) -> Value {
        let all = format!("[...document.querySelectorAll({})]", json!(selector));
        let script = format!("{all}.filter(it => it.textContent.includes({})).slice(0, 1).map({then})[0]", json!(text));
        let Some(found) = ask_within(TIMEOUT, || Some(self.evaluate(&script)).filter(|it| !it.is_null())) else {
            panic!("no `{selector}` with `{text}` in {}", self.evaluate("document.body.innerText"));
        };
        found
    }

    #[track_caller]
    pub fn sees(&mut self, selector: &str, text: &str) {
        self.find(selector, text, "() => true");
    }

    /// The page may move between the look and the click, so this repeats until the element has got it.
    #[track_caller]
    pub fn click(&mut self, selector: &str, text: &str) {
        const AIM: &str = "it => {
            it.scrollIntoView({ block: 'center' });
            const box = it.getClientRects()[0], x = box.x + box.width / 2, y = box.y + box.height / 2;
            window.wasHit = false;
            it.addEventListener('click', () => window.wasHit = true, { once: true });
            return it.contains(document.elementFromPoint(x, y)) ? { x, y, button: 'left', clickCount: 1 } : null;
        }";
        wait_for(selector, TIMEOUT, || {
            let mut event = self.find(selector, text, AIM);
            for kind in ["mousePressed", "mouseReleased"] {
                event["type"] = kind.into();
                self.call("Input.dispatchMouseEvent", event.clone());
            }
            (self.evaluate("wasHit") == true).then_some(())
        });
    }

    /// Replaces the text of a control.
    #[track_caller]
    pub fn types(&mut self, selector: &str, text: &str) {
        self.click(selector, "");
        self.evaluate("document.activeElement.select()");
        self.call("Input.insertText", json!({ "text": text }));
    }

    pub fn save_picture(&mut self, file: &Path) {
        let picture = self.call("Page.captureScreenshot", json!({}));
        let png = BASE64_STANDARD.decode(picture["data"].as_str().expect("a picture")).expect("Base64");
        std::fs::write(file, png).expect("room for a picture");
    }

    /// Checks that the view fits a phone and a desk. `BATON_PICTURES` names a folder for pictures of it.
    #[track_caller]
    pub fn fits(&mut self, view: &str) {
        const TOO_WIDE: &str = "[...document.querySelectorAll('html, dialog, .scroll')]
            .filter(it => it.scrollWidth > it.clientWidth).map(it => it.innerText)";
        for (width, scheme) in [(390, "light"), (1280, "dark"), (1280, "light")] {
            self.screen(width, 800, scheme);
            if let Some(folder) = std::env::var_os("BATON_PICTURES") {
                self.save_picture(&Path::new(&folder).join(format!("{view}-{width}-{scheme}.png")));
            }
            assert_eq!(self.evaluate(TOO_WIDE), json!([]), "{view} at {width} pixels");
        }
    }
}
