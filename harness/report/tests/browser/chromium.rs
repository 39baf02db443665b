//! Starts a headless Chromium browser and controls it with the DevTools protocol. The test and the browser
//! communicate through two pipes.
//!
//! The browser reads commands from file descriptor 3 and writes answers to file descriptor 4. Each message ends with a
//! zero byte. A shell connects the pipes to the file descriptors 3 and 4 of the browser. The browser exits when the
//! pipes are closed. If the browser hangs, the program `timeout` kills it.
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

pub struct Chromium {
    child: Child,
    commands: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
    dir: PathBuf,
    session: String,
    next: u64,
    /// Exceptions and errors that the browser has logged.
    pub errors: Vec<String>,
    loaded: bool,
}

/// With reduced motion, the page scrolls without animation. An animation could move an element after a test has read
/// its position.
const SHELL: &str = "exec timeout --kill-after=5 300 \"$CHROMIUM\" --headless --no-sandbox --disable-gpu \
    --no-first-run --hide-scrollbars --disable-dev-shm-usage --remote-debugging-pipe \
    --force-prefers-reduced-motion --user-data-dir=\"$PROFILE\" about:blank \
    3<&0 4>&1 </dev/null >/dev/null 2>\"$PROFILE/stderr\"";

impl Chromium {
    /// Starts a browser. `name` must be unique among the tests. Panics if Debian's package chromium is not installed.
    pub fn start(name: &str) -> Chromium {
        let program = "/usr/bin/chromium";
        assert!(
            Path::new(program).exists(),
            "{program} is missing: apt-get install chromium"
        );
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let mut child = Command::new("sh")
            .args(["-c", SHELL])
            .env("CHROMIUM", program)
            .env("PROFILE", &dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut chromium = Chromium {
            commands: child.stdin.take(),
            answers: BufReader::new(child.stdout.take().unwrap()),
            child,
            dir,
            session: String::new(),
            next: 0,
            errors: Vec::new(),
            loaded: false,
        };
        let target = chromium.call("Target.createTarget", json!({"url": "about:blank"}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        chromium.session = chromium.call("Target.attachToTarget", attach)["sessionId"]
            .as_str()
            .unwrap()
            .to_string();
        for domain in ["Page", "Runtime", "Log"] {
            chromium.call(&format!("{domain}.enable"), json!({}));
        }
        chromium
    }

    /// Sends a command to the browser and waits for its result. Events that arrive before the result are also
    /// processed.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.next += 1;
        let id = self.next;
        let mut message = json!({"id": id, "method": method, "params": params});
        if !self.session.is_empty() {
            message["sessionId"] = self.session.clone().into();
        }
        let commands = self.commands.as_mut().unwrap();
        commands
            .write_all(message.to_string().as_bytes())
            .and_then(|()| commands.write_all(b"\0"))
            .unwrap();
        commands.flush().unwrap();
        loop {
            let mut answer = self.read(method);
            if answer["id"] == id {
                assert!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return answer["result"].take();
            }
            self.told(&answer);
        }
    }

    fn read(&mut self, waiting_for: &str) -> Value {
        let mut bytes = Vec::new();
        self.answers.read_until(0, &mut bytes).unwrap();
        if bytes.pop() != Some(0) {
            let said = std::fs::read_to_string(self.dir.join("stderr")).unwrap_or_default();
            panic!("the browser ended while it was asked for {waiting_for}; it said:\n{said}");
        }
        serde_json::from_slice(&bytes).unwrap()
    }

    fn told(&mut self, event: &Value) {
        match event["method"].as_str() {
            Some("Page.loadEventFired") => self.loaded = true,
            Some("Runtime.exceptionThrown") => self.errors.push(event["params"]["exceptionDetails"].to_string()),
            Some("Log.entryAdded") if event["params"]["entry"]["level"] == "error" => {
                self.errors.push(event["params"]["entry"]["text"].to_string());
            }
            _ => {}
        }
    }

    /// Sets the size of the browser window. If `mobile` is true, the browser emulates a phone with a touch screen.
    pub fn window(&mut self, width: u32, height: u32, mobile: bool) {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": mobile});
        self.call("Emulation.setDeviceMetricsOverride", size);
        self.call(
            "Emulation.setTouchEmulationEnabled",
            json!({"enabled": mobile, "maxTouchPoints": 2}),
        );
    }

    /// Writes a page to a file, opens it, and waits for its `load` event.
    pub fn open(&mut self, html: &str) {
        let path = self.dir.join("report.html");
        std::fs::write(&path, html).unwrap();
        self.visit(&format!("file://{}", path.display()));
    }

    /// Opens an address, and waits for the `load` event of its page.
    pub fn visit(&mut self, url: &str) {
        self.loaded = false;
        self.call("Page.navigate", json!({"url": url}));
        self.await_load();
    }

    /// Evaluates an expression that opens another page, and waits for the `load` event of this page.
    pub fn follow(&mut self, expression: &str) {
        self.loaded = false;
        self.eval(&format!("void setTimeout(() => {{ {expression} }})"));
        self.await_load();
    }

    fn await_load(&mut self) {
        while !self.loaded {
            let event = self.read("a page to load");
            self.told(&event);
        }
    }

    /// Evaluates a JavaScript expression. If the result is a promise, the function waits for its value.
    pub fn eval(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let mut result = self.call("Runtime.evaluate", params);
        assert!(
            result["exceptionDetails"].is_null(),
            "{expression}: {}",
            result["exceptionDetails"]
        );
        result["result"]["value"].take()
    }

    /// Waits until the page's script has finished. Returns the measurements that the script has stored.
    pub fn ready(&mut self) -> Value {
        self.eval(
            "new Promise((done) => {
                const look = () => document.body.dataset.ready && done({...document.body.dataset});
                new MutationObserver(look).observe(document.body, {attributes: true});
                look();
            })",
        )
    }

    /// Waits for the next animation frame.
    pub fn frame(&mut self) {
        self.eval("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done(0))))");
    }

    /// Saves a screenshot of the whole page if the environment variable `REPORT_SHOTS` contains a folder.
    pub fn shot(&mut self, name: &str) {
        let Ok(folder) = std::env::var("REPORT_SHOTS") else {
            return;
        };
        let size = self.eval("[document.documentElement.clientWidth, document.documentElement.scrollHeight]");
        const PIECE: u64 = 2_400;
        let height = size[1].as_u64().unwrap();
        for (i, y) in (0..height).step_by(PIECE as usize).enumerate() {
            let clip = json!({"x": 0, "y": y, "width": size[0], "height": PIECE.min(height - y), "scale": 1});
            let params = json!({"captureBeyondViewport": true, "clip": clip});
            let timeline = self.call("Page.captureScreenshot", params);
            let bytes = STANDARD.decode(timeline["data"].as_str().unwrap()).unwrap();
            std::fs::write(Path::new(&folder).join(format!("{name}-{i}.png")), bytes).unwrap();
        }
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        self.commands = None;
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
