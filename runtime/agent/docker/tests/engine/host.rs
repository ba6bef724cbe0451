//! One engine for all tests, in its own namespaces, so that the host's network stays as it is.

use bollard::Docker;
use bollard::query_parameters::CreateImageOptions;
use futures_util::StreamExt;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use std::fs;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use tepui_testkit::docker::SCRIPT;
use tepui_testkit::registry::available;

/// The image of all tests: busybox.
pub const IMAGE: &str = "test:1";

/// Prepares the namespaces of the engine.
const PREPARE: &str = "ip link set lo up && mount -t tmpfs tmpfs /run || exit 1";

/// Delays the engine's start while the file `hold` exists.
const HOLD: &str = r#"dockerd() {
    while [ -e "$folder/hold" ] && [ ! -e "$folder/stop" ]; do sleep 0.02; done
    [ -e "$folder/stop" ] || command dockerd "$@"
}"#;

/// The running engine.
pub struct Host {
    pub directory: PathBuf,
    /// The script that runs the engine. When this test binary exits, the script's stdin closes, and
    /// the script stops the engine.
    script: Child,
}

/// The engine that all tests share. If this machine cannot run one, prints the reason and returns
/// `None`.
pub fn host() -> Option<&'static Host> {
    static HOST: OnceLock<Host> = OnceLock::new();
    if !geteuid().is_root() {
        tepui_needs::skip("Docker Engine needs root");
        return None;
    }
    if !available(&["dockerd", "busybox", "unshare", "ip"]) {
        return None;
    }
    Some(HOST.get_or_init(start))
}

fn start() -> Host {
    let directory = tempfile::tempdir().unwrap().keep();
    let group = format!("tepui-docker-test-{}", std::process::id());
    let line = format!("{PREPARE}\n{HOLD}\n{SCRIPT}");
    let script = Command::new("unshare")
        .args(["--net", "--mount", "sh", "-c", &line, "sh"])
        .args([directory.as_os_str(), group.as_ref()])
        // Use a separate process group, so that Ctrl-C stops this test binary but not the script,
        // which must clean up.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let host = Host { directory, script };
    let start = Instant::now();
    while UnixStream::connect(host.socket()).is_err() {
        let log = || fs::read_to_string(host.directory.join("log")).unwrap_or_default();
        assert!(
            start.elapsed() < Duration::from_secs(120),
            "no engine: {}",
            log()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    let client = host.client();
    // Use another thread, because the calling test's thread is already inside a tokio runtime.
    let importing = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(import(&client, "test", &[]));
    });
    importing.join().unwrap();
    host
}

impl Host {
    /// The pid of a process in the engine's network namespace.
    pub fn pid(&self) -> u32 {
        self.script.id()
    }

    pub fn socket(&self) -> PathBuf {
        self.directory.join("docker.sock")
    }

    pub fn client(&self) -> Docker {
        // Without a version in its requests, so that every engine accepts them.
        let address = format!("unix://{}", self.socket().display());
        let client = Docker::connect_with_host(&address).unwrap();
        client.with_timeout(Duration::from_mins(10))
    }

    /// Stops the engine. It stays down until [`Host::start_again`], so that no health check can
    /// miss the outage.
    pub fn stop(&self) {
        fs::write(self.directory.join("hold"), "").unwrap();
        self.signal(Signal::TERM);
    }

    pub fn start_again(&self) {
        fs::remove_file(self.directory.join("hold")).unwrap();
    }

    /// Sends `signal` to the Docker engine's process.
    pub fn signal(&self, signal: Signal) {
        let pid = fs::read_to_string(self.directory.join("pid")).unwrap();
        let pid = Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }
}

/// Creates the image `repository:1` with busybox and one more file.
pub async fn import(client: &Docker, repository: &str, more: &[u8]) {
    let options = CreateImageOptions {
        from_src: Some(String::from("-")),
        repo: Some(repository.to_owned()),
        tag: Some(String::from("1")),
        ..CreateImageOptions::default()
    };
    let body = bollard::body_full(archive(more).into());
    let mut steps = client.create_image(Some(options), Some(body), None);
    while let Some(step) = steps.next().await {
        step.unwrap();
    }
}

fn archive(more: &[u8]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut add = |name: &str, kind: tar::EntryType, mode, bytes: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, bytes).unwrap();
    };
    let busybox = ["/bin/busybox", "/usr/bin/busybox"].map(Path::new);
    let busybox = busybox.iter().find(|path| path.exists()).unwrap();
    add("bin/", tar::EntryType::Directory, 0o755, b"");
    add("tmp/", tar::EntryType::Directory, 0o777, b"");
    add("etc/", tar::EntryType::Directory, 0o755, b"");
    add(
        "bin/busybox",
        tar::EntryType::Regular,
        0o755,
        &fs::read(busybox).unwrap(),
    );
    add(
        "etc/passwd",
        tar::EntryType::Regular,
        0o644,
        b"root:x:0:0::/:/bin/sh\nweb:x:7:8::/:\n",
    );
    add("more", tar::EntryType::Regular, 0o644, more);
    for name in [
        "cat", "dd", "echo", "env", "false", "head", "httpd", "id", "ls", "printf", "ps", "seq",
        "sh", "sleep", "true", "usleep", "wget", "yes",
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_size(0);
        archive
            .append_link(&mut header, format!("bin/{name}"), "busybox")
            .unwrap();
    }
    archive.into_inner().unwrap()
}
