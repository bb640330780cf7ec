//! Controls a headless Chromium through the DevTools protocol, over a pipe.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};
use support::scratch::Scratch;
use support::wait::LONG;

/// Chromium reads commands from file descriptor 3 and replies on 4. It can reach only loopback.
const COMMAND_LINE: &str = "exec chromium --headless --disable-gpu --disable-quic --no-first-run \
    --disable-background-networking --disable-component-update --disable-sync --no-proxy-server \
    --disable-dev-shm-usage --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \
    --remote-debugging-pipe \"$@\" about:blank 3<&0 4>&1 >/dev/null";

pub struct Browser {
    process: Child,
    messages: Receiver<Value>,
    session: Option<Value>,
    /// Uncaught JavaScript exceptions.
    pub exceptions: Vec<Value>,
    /// The URLs of all requests.
    pub requested: Vec<String>,
    _profile: Scratch,
}

impl Browser {
    pub fn start() -> Self {
        let profile = Scratch::folder("chromium");
        let mut process = Command::new("sh")
            .args(["-c", COMMAND_LINE, "sh", &format!("--user-data-dir={}", profile.0)])
            .args(geteuid().is_root().then_some("--no-sandbox"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, messages) = channel();
        let mut read = output.split(0).map_while(|text| serde_json::from_slice(&text.ok()?).ok());
        thread::spawn(move || read.try_for_each(|message| sender.send(message)));
        let (exceptions, requested) = (Vec::new(), Vec::new());
        let mut browser =
            Self { process, messages, session: None, exceptions, requested, _profile: profile };
        let tab = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        let tab = json!({"targetId": tab["targetId"], "flatten": true});
        browser.session = Some(browser.call("Target.attachToTarget", tab)["sessionId"].take());
        browser.call("Runtime.enable", json!({}));
        browser.call("Network.enable", json!({}));
        browser
    }

    pub fn call(&mut self, method: &str, parameters: Value) -> Value {
        let mut command = json!({"id": 1, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            command["sessionId"] = session.clone();
        }
        self.process.stdin.as_mut().unwrap().write_all(format!("{command}\0").as_bytes()).unwrap();
        loop {
            let mut message = self.messages.recv_timeout(4 * LONG).expect("chromium answers");
            match message["method"].as_str() {
                None => return message["result"].take(),
                Some("Runtime.exceptionThrown") => self.exceptions.push(message),
                Some("Network.requestWillBeSent") => {
                    let url = message["params"]["request"]["url"].as_str();
                    self.requested.push(url.unwrap().to_owned());
                }
                Some(_) => {}
            }
        }
    }

    pub fn open_on_phone(&mut self, url: &str) {
        let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", phone);
        self.call("Page.navigate", json!({"url": url}));
    }

    pub fn evaluate(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", json!({"expression": expression}))["result"]["value"].take()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Both calls fail only if the browser has already exited.
        let _ = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        let _ = self.process.wait();
    }
}
