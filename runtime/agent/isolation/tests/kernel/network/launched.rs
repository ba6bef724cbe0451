//! All parts together: a launched container with a network, its own files, and a cgroup.

use super::cases::{Bed, TIMEOUT};
use std::fs;
use std::io::{Read, pipe};
use std::path::{Path, PathBuf};
use tepui_isolation::cgroup::{Groups, Limits};
use tepui_isolation::launch::Helper;
use tepui_isolation::network::Dns;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount, Namespace, Namespaces, Program};

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn a_launched_container_has_its_network_and_group() {
    let bed = Bed::new();
    let attached = bed.join("web", &["front"]);
    let files = attached.etc_files("web-1", |_| Dns::default()).unwrap();
    let hosts = bed.directory.path().join("hosts");
    fs::write(&hosts, &files.hosts).unwrap();
    let groups = Groups::find(&format!("tepui-test-{}-launched", std::process::id()));
    let group = groups.create("web", &Limits::new(0.5, 64 << 20)).unwrap();
    let script = "ip -brief address show eth0; cat /etc/hosts /proc/self/cgroup; hostname";
    let spec = ContainerSpec {
        program: Program {
            path: String::from("/bin/sh"),
            arguments: ["sh", "-c", script].map(str::to_owned).to_vec(),
            environment: vec![(
                String::from("PATH"),
                String::from("/usr/sbin:/usr/bin:/bin"),
            )],
            working_dir: None,
        },
        cgroups: group.procs_files(),
        namespaces: Namespaces {
            pid: Namespace::New,
            uts: Namespace::New,
            network: Namespace::At(attached.namespace.clone()),
            ..Namespaces::default()
        },
        hostname: Some(String::from("web-1")),
        mounts: vec![Mount::Bind(Bind {
            source: hosts,
            target: PathBuf::from("/etc/hosts"),
            read_only: true,
            ..Bind::default()
        })],
        ..ContainerSpec::default()
    };
    let helper = Helper::at(Path::new(env!("CARGO_BIN_EXE_tepui-container")));
    let mut launch = helper.launch(&spec, None).unwrap();
    let (mut output, end) = pipe().unwrap();
    let mut supervisor = launch.command.stdout(end).spawn().unwrap();
    drop(launch.command);
    launch.report.wait().unwrap();
    let mut shown = String::new();
    output.read_to_string(&mut shown).unwrap();
    println!("{shown}");
    assert!(supervisor.wait().unwrap().success());
    let address = attached.interfaces[0].addresses[0];
    assert!(shown.contains(&format!(" {address}/24 ")));
    assert!(shown.contains(&format!("\n{address} web-1\n")));
    assert!(shown.contains("-launched/web"));
    assert!(shown.ends_with("\nweb-1\n"));
    group.end(TIMEOUT).unwrap();
    group.remove().unwrap();
    groups.remove().unwrap();
    bed.networks.detach("web").unwrap();
    bed.assert_clean();
}
