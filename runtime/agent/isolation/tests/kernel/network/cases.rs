//! Test cases for containers with networks.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tepui_isolation::network::{Attached, Dns, Join, Networks, OwnChildren, PortMapping};
use tepui_isolation::network::{Children, Running, Settings, within};

/// A timeout that is longer than any plugin takes, even on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A typical network: a bridge with NAT and port mappings.
const FRONT: &str = r#"{"cniVersion": "1.0.0", "name": "front", "plugins": [
    {"type": "bridge", "bridge": "test-front", "isGateway": true, "ipMasq": true,
     "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.77.1.0/24",
     "routes": [{"dst": "0.0.0.0/0"}]}, "dns": {"nameservers": ["10.77.1.1"]}},
    {"type": "portmap", "capabilities": {"portMappings": true}}
]}"#;

/// A CNI network configuration in the old format, with a single plugin and no version.
const BACK: &str = r#"{"name": "back", "type": "bridge", "bridge": "test-back",
    "ipam": {"type": "host-local", "subnet": "10.77.2.0/24"}}"#;

/// A temporary directory with network configurations and plugins. It is removed when the test
/// finishes, and by then no trace of any container may be left.
pub struct Bed {
    pub directory: tempfile::TempDir,
    pub networks: Networks,
}

impl Bed {
    pub fn new() -> Bed {
        assert!(
            std::env::var_os(super::BED).is_some(),
            "run the test that starts these"
        );
        let directory = tempfile::tempdir().unwrap();
        for name in ["net", "plugins"] {
            fs::create_dir(directory.path().join(name)).unwrap();
        }
        let networks = networks(directory.path(), TIMEOUT);
        let bed = Bed {
            directory,
            networks,
        };
        bed.configure("10-front.conflist", FRONT);
        bed.configure("20-back.conf", BACK);
        bed
    }

    pub fn configure(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join("net").join(name), text).unwrap();
    }

    /// Installs a shell script as a plugin.
    pub fn install(&self, name: &str, script: &str) {
        let path = self.directory.path().join("plugins").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub fn join(&self, container: &str, networks: &[&str]) -> Attached {
        self.networks.attach(container, &joins(networks)).unwrap()
    }

    /// Checks that no trace of any container is left.
    pub fn assert_clean(&self) {
        let state = self.directory.path().join("state");
        let names = |path: &Path| {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            let names = entries.map(|entry| entry.file_name().into_string().unwrap());
            names.collect::<Vec<String>>()
        };
        assert_eq!(names(&state), [""; 0]);
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(state.to_str().unwrap()), "{mounts}");
        for network in ["front", "back"] {
            let leases = names(&Path::new("/var/lib/cni/networks").join(network));
            let leases = leases.iter().filter(|name| name.starts_with("10."));
            assert_eq!(leases.count(), 0);
        }
        let links = output("ip", &["-brief", "link"]);
        assert!(!links.contains("veth"), "{links}");
        let rules = output("iptables-save", &[]);
        assert!(!rules.contains("id: "), "{rules}");
        assert!(!rules.contains("-A CNI-FORWARD -s"), "{rules}");
    }
}

fn networks(directory: &Path, plugin_timeout: Duration) -> Networks {
    let settings = Settings {
        config_dir: directory.join("net"),
        plugins_dirs: vec![directory.join("plugins"), PathBuf::from("/usr/lib/cni")],
        state_dir: directory.join("state"),
        plugin_timeout,
    };
    Networks::new(settings, Arc::new(OwnChildren))
}

/// Detaches the containers for which `is_over` is true, and returns the error messages.
fn sweep(networks: &Networks, is_over: impl Fn(&str) -> bool) -> Vec<String> {
    let left = networks.leftovers(is_over).into_iter();
    left.filter_map(|left| left.finish().err())
        .map(|error| error.to_string())
        .collect()
}

pub fn joins(names: &[&str]) -> Vec<Join> {
    let join = |name: &&str| Join {
        name: (*name).to_owned(),
        ..Join::default()
    };
    names.iter().map(join).collect()
}

pub fn output(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Connects from the current network namespace to the address `to`, and sends a message. Returns
/// what `listener` received.
fn send(listener: TcpListener, to: SocketAddr) -> String {
    let receiving = thread::spawn(move || {
        let mut received = String::new();
        let (mut peer, _) = listener.accept().unwrap();
        peer.read_to_string(&mut received).unwrap();
        received
    });
    let mut stream = TcpStream::connect_timeout(&to, TIMEOUT).unwrap();
    stream.write_all(b"hello").unwrap();
    drop(stream);
    receiving.join().unwrap()
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn a_mapped_port_leads_to_the_container() {
    let bed = Bed::new();
    let mut requests = joins(&["front"]);
    requests[0].port_mappings.push(PortMapping {
        host_port: 31_080,
        container_port: 80,
        protocol: None,
        internal: false,
    });
    let began = Instant::now();
    let web = bed.networks.attach("web", &requests).unwrap();
    println!("attached after {:?}", began.elapsed());
    let address = web.interfaces[0].addresses[0];
    let listen = || {
        let bound = within(&web.namespace, || TcpListener::bind("0.0.0.0:80"));
        bound.unwrap().unwrap()
    };
    assert_eq!(send(listen(), SocketAddr::new(address, 80)), "hello");
    assert_eq!(send(listen(), "10.77.1.1:31080".parse().unwrap()), "hello");
    assert_eq!(send(listen(), "127.0.0.1:31080".parse().unwrap()), "hello");
    bed.networks.check("web").unwrap();
    let files = web.etc_files("web-1", |_| Dns::default()).unwrap();
    assert!(files.hosts.ends_with(&format!("\n{address} web-1\n")));
    assert_eq!(files.resolv_conf, "nameserver 10.77.1.1\n");
    bed.networks.detach("web").unwrap();
    bed.networks.detach("web").unwrap();
    bed.assert_clean();
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn a_container_has_one_interface_for_each_network() {
    let bed = Bed::new();
    let both = bed.join("both", &["back", "front"]);
    let inside = within(&both.namespace, || output("ip", &["-brief", "address"])).unwrap();
    assert!(inside.contains("127.0.0.1/8"), "{inside}");
    let expected = [("back", "eth0", "10.77.2."), ("front", "eth1", "10.77.1.")];
    for (found, (network, name, subnet)) in both.interfaces.iter().zip(expected) {
        assert_eq!((&found.network[..], &found.name[..]), (network, name));
        let address = found.addresses[0].to_string();
        assert!(address.starts_with(subnet), "{address}");
        let line = inside.lines().find(|line| line.starts_with(name)).unwrap();
        assert!(line.contains(&format!(" {address}/24 ")), "{inside}");
    }
    let none = bed.join("none", &[]);
    let inside = within(&none.namespace, || output("ip", &["-brief", "link"])).unwrap();
    assert_eq!(inside.lines().count(), 1, "{inside}");
    assert!(bed.networks.attach("both", &joins(&["back"])).is_err());
    assert_eq!(sweep(&bed.networks, |_| true), [""; 0]);
    bed.assert_clean();
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn failures_are_explained_and_leave_nothing() {
    let bed = Bed::new();
    bed.install(
        "refuses",
        "echo '{\"code\": 100, \"msg\": \"no such rack\"}'; exit 1",
    );
    bed.install("hangs", "sleep 1000 & sleep 1000");
    for name in ["refuses", "hangs", "absent"] {
        let text = FRONT.replace("portmap", name).replace("front", name);
        bed.configure(&format!("{name}.conflist"), &text);
    }
    let impatient = networks(bed.directory.path(), Duration::from_millis(1_500));
    for (requested, expected) in [
        (&["nope"][..], "Unknown CNI network 'nope'"),
        (
            &["front", "front"],
            "Attempted to join CNI network 'front' multiple times",
        ),
        (
            &["back", "refuses"],
            "the plugin 'refuses' cannot attach container x, network 'refuses': no such rack",
        ),
        (&["absent"], "the plugin 'absent' is not in"),
        (&["hangs"], "did not end within 1.5 s and was killed"),
    ] {
        // Use the short timeout only where it is needed, because the real plugins may also exceed
        // it on a busy host.
        let agent = match requested {
            ["hangs"] => &impatient,
            _ => &bed.networks,
        };
        let error = agent
            .attach("x", &joins(requested))
            .unwrap_err()
            .to_string();
        println!("{error}");
        assert!(error.contains(expected), "{error}");
        // The failing plugins also fail to detach the container. Replace them with plugins that
        // succeed, so that the sweep can clean up.
        for name in ["refuses", "hangs", "absent"] {
            bed.install(name, "exit 0");
        }
        assert_eq!(sweep(&bed.networks, |_| true), [""; 0]);
        bed.assert_clean();
        bed.install(
            "refuses",
            "echo '{\"code\": 100, \"msg\": \"no such rack\"}'; exit 1",
        );
        bed.install("hangs", "sleep 1000 & sleep 1000");
        fs::remove_file(bed.directory.path().join("plugins/absent")).unwrap();
    }
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn the_next_agent_recovers_and_sweeps() {
    let bed = Bed::new();
    let kept = bed.join("kept", &["front"]);
    bed.join("over", &["front", "back"]);
    let next = networks(bed.directory.path(), TIMEOUT);
    assert_eq!(next.recover("kept").unwrap(), Some(kept));
    assert_eq!(next.recover("unknown").unwrap(), None);
    assert_eq!(sweep(&next, |id| id != "kept"), [""; 0]);
    assert!(next.recover("over").unwrap().is_none());
    next.check("kept").unwrap();
    next.detach("kept").unwrap();
    bed.assert_clean();
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn nothing_is_left_if_the_agent_dies_while_a_plugin_runs() {
    let bed = Bed::new();
    let at = |name: &str| bed.directory.path().join(name);
    // This plugin behaves like `firewall`, but after a delay.
    let script = format!(
        "cd {}; test $CNI_COMMAND = DEL || {{ touch began; sleep 1; }}\n\
         /usr/lib/cni/firewall; test $CNI_COMMAND = DEL || touch ended",
        bed.directory.path().display()
    );
    bed.install("slow", &script);
    bed.configure("10-front.conflist", &FRONT.replace("portmap", "slow"));
    // Simulate an agent that crashes while the plugin is still running.
    let settings = bed.networks.settings().clone();
    let first = Networks::new(settings, Arc::new(Dying(at("plugins/slow"))));
    let attaching = thread::spawn(move || first.attach("x", &joins(&["front"])));
    assert!(attaching.join().is_err());
    let waits = |name: &str| {
        let began = Instant::now();
        while !at(name).exists() {
            assert!(began.elapsed() < TIMEOUT, "{name}");
            thread::sleep(Duration::from_millis(5));
        }
    };
    waits("began");
    assert_eq!(sweep(&bed.networks, |_| true), [""; 0]);
    waits("ended");
    bed.assert_clean();
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn a_plugin_that_hangs_while_it_detaches_is_killed_by_the_next_agent() {
    let bed = Bed::new();
    let at = |name: &str| bed.directory.path().join(name);
    // The plugin hangs on the first detach call, and keeps a pipe open. Its script avoids `exec`,
    // because the agent finds plugins by their environment, which is briefly empty during `exec`.
    let script = format!(
        "cd {}; test $CNI_COMMAND = DEL && mkdir hangs && {{ sleep 1000 >pipe; exit; }}\n\
         exec /usr/lib/cni/firewall",
        bed.directory.path().display()
    );
    output("mkfifo", &[at("pipe").to_str().unwrap()]);
    bed.install("stuck", &script);
    bed.configure("10-front.conflist", &FRONT.replace("portmap", "stuck"));
    let name = format!("stuck-{}", std::process::id());
    bed.join(&name, &["front"]);
    let settings = bed.networks.settings().clone();
    let first = Networks::new(settings, Arc::new(Dying(at("plugins/stuck"))));
    let own = name.clone();
    assert!(thread::spawn(move || first.detach(&own)).join().is_err());
    let pipe = fs::File::open(at("pipe")).unwrap();
    let reading = thread::spawn(move || std::io::read_to_string(pipe));
    // Ignore the result. On a busy host, this timeout is also too short for the plugin's next,
    // normal call, so the detach is repeated below.
    let _ = networks(bed.directory.path(), Duration::from_millis(500)).detach(&name);
    let began = Instant::now();
    while !reading.is_finished() {
        assert!(began.elapsed() < TIMEOUT, "the plugin still runs");
        thread::sleep(Duration::from_millis(5));
    }
    bed.networks.detach(&name).unwrap();
    bed.assert_clean();
}

/// Simulates an agent that dies during a network operation: the calling thread exits right after it
/// has started the program at this path.
#[derive(Debug)]
struct Dying(PathBuf);

impl Children for Dying {
    fn start(&self, command: &mut Command) -> std::io::Result<Running> {
        let running = OwnChildren.start(command);
        if Path::new(command.get_program()) == self.0 {
            std::panic::resume_unwind(Box::new(()));
        }
        running
    }
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn a_container_waits_until_its_predecessor_is_detached() {
    let bed = Bed::new();
    bed.join("again", &["front"]);
    let next = networks(bed.directory.path(), TIMEOUT);
    let left = next.leftovers(|_| true);
    assert_eq!(next.recover("again").unwrap(), None);
    let starting = next.clone();
    let started = thread::spawn(move || starting.attach("again", &joins(&["front"])));
    thread::sleep(Duration::from_millis(200));
    assert!(!started.is_finished());
    for previous in left {
        previous.finish().unwrap();
    }
    started.join().unwrap().unwrap();
    next.check("again").unwrap();
    next.detach("again").unwrap();
    bed.assert_clean();
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn nothing_is_left_of_a_container_without_namespace() {
    let bed = Bed::new();
    let mut requests = joins(&["front"]);
    requests[0].port_mappings.push(PortMapping {
        host_port: 31_081,
        container_port: 80,
        protocol: Some(String::from("udp")),
        internal: false,
    });
    let lost = bed.networks.attach("lost", &requests).unwrap();
    bed.join("other", &["front"]);
    output("umount", &[lost.namespace.to_str().unwrap()]);
    assert_eq!(bed.networks.recover("lost").unwrap(), None);
    bed.networks.detach("lost").unwrap();
    let rules = output("iptables-save", &["-t", "nat"]);
    assert!(
        !rules.contains("lost") && rules.contains("other"),
        "{rules}"
    );
    bed.networks.check("other").unwrap();
    bed.networks.detach("other").unwrap();
    bed.assert_clean();
}
