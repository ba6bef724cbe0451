//! Runs containers, and checks that they leave nothing behind.

use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{Read, pipe};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tepui_isolation::launch::{Helper, Started, first_process};
use tepui_isolation::spec::{Bind, ContainerSpec, IdMap, Namespace, Namespaces, Program, Root};

/// How long to wait for a condition. Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The id map for test containers.
pub const IDS: IdMap = IdMap {
    first: 100_000,
    count: 65_536,
};

/// Whether the test runs as root. If it does not, prints why the test is skipped.
pub fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        tepui_needs::skip("needs root");
    }
    is_root
}

/// The program that starts containers. `TEPUI_HELPER` chooses another one.
pub fn helper() -> &'static Helper {
    static HELPER: OnceLock<Helper> = OnceLock::new();
    HELPER.get_or_init(|| {
        let own = Path::new(env!("CARGO_BIN_EXE_tepui-container"));
        let other = std::env::var_os("TEPUI_HELPER").map(PathBuf::from);
        Helper::at(other.as_deref().unwrap_or(own))
    })
}

/// A container that runs a shell script.
pub fn shell(script: &str) -> ContainerSpec {
    ContainerSpec {
        program: Program {
            path: String::from("/bin/sh"),
            arguments: ["sh", "-c", script].map(str::to_owned).to_vec(),
            environment: vec![(String::from("PATH"), String::from("/usr/bin:/bin"))],
            working_dir: None,
        },
        ..ContainerSpec::default()
    }
}

/// A container with all its own namespaces, on the host's root file system.
pub fn separate(script: &str) -> ContainerSpec {
    ContainerSpec {
        namespaces: Namespaces {
            pid: Namespace::New,
            ipc: Namespace::New,
            uts: Namespace::New,
            network: Namespace::New,
        },
        ..shell(script)
    }
}

/// Describes a bind mount of the host's directory or file `source` at the path `target` in a
/// container.
pub fn bind(source: &Path, target: &str) -> Bind {
    Bind {
        source: source.to_owned(),
        target: target.into(),
        ..Bind::default()
    }
}

/// The directories of a container with an image.
pub struct Image {
    pub directory: TempDir,
    pub layers: Vec<PathBuf>,
    /// Keeps the shared base layer from being deleted.
    _base: Arc<TempDir>,
}

impl Image {
    pub fn new() -> Image {
        let directory = tempfile::tempdir().unwrap();
        for name in ["upper", "work"] {
            fs::create_dir(directory.path().join(name)).unwrap();
        }
        let base = base_layer();
        Image {
            directory,
            layers: vec![base.path().to_owned()],
            _base: base,
        }
    }

    pub fn upper(&self) -> PathBuf {
        self.directory.path().join("upper")
    }

    /// The spec of a container that runs `script` in this image, with an id map.
    pub fn run(&self, script: &str) -> ContainerSpec {
        ContainerSpec {
            root: Some(Root::Overlay {
                layers: self.layers.clone(),
                upper: self.upper(),
                work: self.directory.path().join("work"),
                read_only: false,
            }),
            id_map: Some(IDS),
            ..separate(script)
        }
    }
}

/// A small root file system with programs copied from this host. All test images share it, and it
/// is deleted when the last of them is dropped.
fn base_layer() -> Arc<TempDir> {
    const PROGRAMS: &str = "cat chown id ls mkdir readlink sh sleep stat stty touch tty unshare wc";
    static LAYER: Mutex<Weak<TempDir>> = Mutex::new(Weak::new());
    let mut layer = LAYER.lock().unwrap();
    if let Some(made) = layer.upgrade() {
        return made;
    }
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    for name in ["etc", "tmp", "bin", "root"] {
        fs::create_dir(root.join(name)).unwrap();
    }
    let users = "root:x:0:0::/root:\nweb:x:33:34::/www:\n";
    fs::write(root.join("etc/passwd"), users).unwrap();
    let groups = "root:x:0:\nweb:x:34:\nlog:x:4:web\n";
    fs::write(root.join("etc/group"), groups).unwrap();
    for program in PROGRAMS.split(' ') {
        copy_program(program, root);
    }
    let made = Arc::new(directory);
    *layer = Arc::downgrade(&made);
    made
}

/// Copies a program with its libraries.
fn copy_program(name: &str, root: &Path) {
    let path = ["/usr/bin", "/bin"].map(|directory| Path::new(directory).join(name));
    let path = path.iter().find(|path| path.exists()).unwrap();
    fs::copy(path, root.join("bin").join(name)).unwrap();
    let libraries = Command::new("ldd").arg(path).output().unwrap().stdout;
    let libraries = String::from_utf8(libraries).unwrap();
    for library in libraries
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
    {
        let to = root.join(library.trim_start_matches('/'));
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(library, to).unwrap();
    }
}

/// The result of running a container in a test: its error, exit code and output.
#[derive(Debug)]
pub struct Outcome {
    /// The reason why the program was not started.
    pub error: Option<String>,
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// A running container.
pub struct Running {
    pub supervisor: Child,
    pub started: Result<Started, String>,
    stdout: File,
    stderr: File,
    has_own_pids: bool,
}

pub fn start(spec: &ContainerSpec, stdin: Option<OwnedFd>) -> Running {
    let mut launch = helper().launch(spec, stdin).unwrap();
    let (out, stdout) = pipe().unwrap();
    let (err, stderr) = pipe().unwrap();
    launch.command.stdout(stdout).stderr(stderr);
    let supervisor = launch.command.spawn().unwrap();
    drop(launch.command);
    Running {
        supervisor,
        started: launch.report.wait().map_err(|error| error.to_string()),
        stdout: OwnedFd::from(out).into(),
        stderr: OwnedFd::from(err).into(),
        has_own_pids: spec.namespaces.pid == Namespace::New,
    }
}

/// Runs a container to its end.
pub fn run(spec: &ContainerSpec) -> Outcome {
    start(spec, None).finish()
}

/// Runs a container that must succeed with an empty stderr. Returns its stdout.
pub fn output(spec: &ContainerSpec) -> String {
    let outcome = run(spec);
    assert_eq!((&outcome.error, outcome.code), (&None, 0), "{outcome:?}");
    assert_eq!(outcome.stderr, "");
    outcome.stdout
}

impl Running {
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.supervisor)
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// Waits until the program has printed a line.
    pub fn line(&mut self) -> String {
        let mut line = Vec::new();
        let mut byte = [0];
        while self.stdout.read(&mut byte).unwrap() == 1 && byte != *b"\n" {
            line.push(byte[0]);
        }
        String::from_utf8(line).unwrap()
    }

    pub fn finish(mut self) -> Outcome {
        let init = if self.has_own_pids {
            first_process(self.supervisor.id())
        } else {
            None
        };
        let namespace = init.and_then(|init| namespace(init.pid));
        let mut stdout = String::new();
        let mut stderr = String::new();
        self.stdout.read_to_string(&mut stdout).unwrap();
        self.stderr.read_to_string(&mut stderr).unwrap();
        let status = self.supervisor.wait().unwrap();
        if let Some(namespace) = namespace {
            until("a process of the container is left", || {
                !is_inhabited(&namespace)
            });
        }
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let mut devices = mounts.lines().filter_map(|line| line.split(" - ").nth(1));
        assert!(
            !devices.any(|device| device.contains(" tepui ")),
            "{mounts}"
        );
        Outcome {
            error: self.started.as_ref().err().cloned(),
            code: status.code().unwrap_or(-1),
            stdout,
            stderr,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Kill the container, so that a failing test does not leave it behind. In a passing test,
        // it has already exited.
        let _ = self.supervisor.kill();
        let _ = self.supervisor.wait();
    }
}

/// Waits until `condition` is true. Panics with the message `otherwise` after `TIMEOUT`.
pub fn until(otherwise: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "{otherwise}");
        thread::sleep(Duration::from_millis(2));
    }
}

fn namespace(pid: u32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/pid")).ok()
}

fn is_inhabited(namespace: &Path) -> bool {
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let mut links = processes.map(|process| fs::read_link(process.path().join("ns/pid")));
    links.any(|link| link.is_ok_and(|link| link == namespace))
}
