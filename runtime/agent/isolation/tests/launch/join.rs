//! Tests running additional programs in a container that is already running.

use crate::support::{IDS, Image, is_root, output, run, separate, shell, start};
use rustix::process::Signal;
use tepui_isolation::launch::first_process;
use tepui_isolation::spec::{
    Capabilities, ContainerSpec, IdMap, Namespace, Namespaces, Process, Seccomp, User,
};

fn joining(supervisor: u32, id_map: Option<IdMap>, script: &str) -> ContainerSpec {
    ContainerSpec {
        join: first_process(supervisor),
        id_map,
        ..shell(script)
    }
}

#[test]
fn a_program_that_is_process_1_is_joined_and_stopped() {
    if !is_root() {
        return;
    }
    for id_map in [Some(IDS), None] {
        let image = Image::new();
        let script = "trap 'exit 7' TERM; sleep 1000 & read pid rest </proc/self/stat; \
                      echo $$ $pid; wait";
        let spec = ContainerSpec {
            is_process_1: true,
            id_map,
            ..image.run(script)
        };
        let mut container = start(&spec, None);
        assert_eq!(container.line(), "1 1");
        let script = "cat /proc/1/comm /proc/$$/comm";
        assert_eq!(
            output(&joining(container.supervisor.id(), id_map, script)),
            "sh\nsh\n"
        );
        container.signal(Signal::TERM);
        assert_eq!(container.finish().code, 7);
    }
}

#[test]
fn a_joined_program_shares_everything() {
    if !is_root() {
        return;
    }
    let script = "for kind in cgroup ipc mnt net pid user uts; do readlink /proc/self/ns/$kind; \
                  done; cat /mark; id -u; set -- /proc/[0-9]*; echo $#; pwd";
    let image = Image::new();
    let wait = "echo here > /mark; echo up; exec sleep 1000";
    let mut container = start(&image.run(wait), None);
    assert_eq!(container.line(), "up");
    let supervisor = container.supervisor.id();
    let capabilities = Some(Capabilities::docker());
    let spec = ContainerSpec {
        capabilities,
        seccomp: Some(Seccomp::docker_default(capabilities).unwrap()),
        user: User::OfImage(String::from("web")),
        ..joining(supervisor, Some(IDS), script)
    };
    let found = output(&spec);
    let init = first_process(supervisor).unwrap();
    for (kind, line) in ["cgroup", "ipc", "mnt", "net", "pid", "user", "uts"]
        .iter()
        .zip(found.lines())
    {
        let own = std::fs::read_link(format!("/proc/{}/ns/{kind}", init.pid)).unwrap();
        assert_eq!(own.to_str(), Some(line));
    }
    // The joined shell sees three processes: the container's two, and itself.
    assert!(found.ends_with("here\n33\n3\n/\n"), "{found}");
    // Root in the container may signal its processes. The main program may exit before this one
    // does.
    let kill = run(&joining(supervisor, Some(IDS), "kill -TERM 1"));
    assert!([0, 128 + 9].contains(&kill.code), "{kill:?}");
    assert_eq!(container.finish().code, 128 + 15);
}

#[test]
fn a_container_on_the_hosts_files_can_be_joined() {
    if !is_root() {
        return;
    }
    let mut container = start(&separate("echo up; exec sleep 1000"), None);
    assert_eq!(container.line(), "up");
    let supervisor = container.supervisor.id();
    let found = output(&joining(supervisor, None, "cat /proc/1/comm; exit 0"));
    assert_eq!(found, "tepui-init\n");
    assert_eq!(run(&joining(supervisor, None, "exit 4")).code, 4);
    let program = joining(supervisor, None, "exec sleep 1000");
    let joined = start(&program, None);
    // A joined program is killed together with the container.
    container.signal(Signal::KILL);
    assert_eq!(joined.finish().code, 128 + 9);
    container.finish();
}

#[test]
fn an_ended_container_cannot_be_joined() {
    if !is_root() {
        return;
    }
    let me = Process::read(std::process::id()).unwrap();
    let stranger = Process {
        start_ticks: me.start_ticks + 1,
        ..me
    };
    let spec = ContainerSpec {
        join: Some(stranger),
        ..shell("true")
    };
    let error = run(&spec).error.unwrap();
    assert_eq!(
        error,
        format!("the container of process {} has ended", me.pid)
    );
}

#[test]
fn a_nested_container_shares_single_namespaces() {
    if !is_root() {
        return;
    }
    let mut outer = start(&separate("echo up; exec sleep 1000"), None);
    assert_eq!(outer.line(), "up");
    let init = first_process(outer.supervisor.id()).unwrap().pid;
    let at = |kind: &str| Namespace::At(format!("/proc/{init}/ns/{kind}").into());
    let namespaces = Namespaces {
        pid: at("pid"),
        ipc: at("ipc"),
        uts: at("uts"),
        network: at("net"),
    };
    let image = Image::new();
    let nested = ContainerSpec {
        namespaces,
        ..image.run("cat /proc/1/comm; readlink /proc/self/ns/net; ls /")
    };
    let found = output(&nested);
    let network = std::fs::read_link(format!("/proc/{init}/ns/net")).unwrap();
    let expected = format!("tepui-init\n{}\nbin\n", network.display());
    assert!(found.starts_with(&expected), "{found}");
    outer.signal(Signal::TERM);
    outer.finish();
}
