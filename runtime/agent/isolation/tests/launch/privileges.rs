//! Tests the users, capabilities, system call filters and resource limits of containers.

use crate::support::{Image, is_root, output, run, separate, shell};
use rustix::process::Uid;
use rustix::thread::{
    CapabilitySets, capabilities, configure_capability_in_ambient_set, set_capabilities,
    set_keep_capabilities, set_thread_res_uid,
};
use tepui_isolation::spec::{
    Capabilities, ContainerSpec, Ids, Namespace, Namespaces, Rlimit, Seccomp, User,
};

const STATUS: &str = "while read name value; do case $name in \
                      Cap*|NoNewPrivs:|Seccomp:) echo $name $value;; esac; done \
                      < /proc/self/status";

/// The value of a line in what [`STATUS`] prints.
fn value(status: &str, name: &str) -> String {
    let line = status.lines().find(|line| line.starts_with(name)).unwrap();
    let value = line.split(' ').nth(1).unwrap();
    value.trim_start_matches('0').to_owned()
}

fn www() -> User {
    User::Ids(Ids {
        uid: 33,
        gid: 33,
        groups: vec![33, 4],
    })
}

#[test]
fn a_program_has_all_groups_of_its_user() {
    if !is_root() {
        return;
    }
    for spec in [shell("id -u; id -G; cat"), separate("id -u; id -G; cat")] {
        let spec = ContainerSpec {
            user: www(),
            ..spec
        };
        assert_eq!(output(&spec), "33\n33 4\n");
    }
    let unknown = User::of_host("no-such-user").unwrap_err();
    assert_eq!(
        unknown.to_string(),
        "there is no user 'no-such-user' on this host"
    );
}

#[test]
fn capabilities_are_exactly_those_of_the_record() {
    if !is_root() {
        return;
    }
    // CHOWN is bit 0, KILL is bit 5, NET_RAW is bit 13.
    let narrow = Capabilities::named(["KILL"], None).unwrap();
    let wide = Capabilities::named(["KILL"], Some(&["KILL", "CHOWN", "NET_RAW"])).unwrap();
    for (capabilities, bounding) in [(narrow, "20"), (wide, "2021")] {
        for user in [User::Unchanged, www()] {
            let image = Image::new();
            for spec in [shell(STATUS), separate(STATUS), image.run(STATUS)] {
                let spec = ContainerSpec {
                    capabilities: Some(capabilities),
                    user: user.clone(),
                    ..spec
                };
                let status = output(&spec);
                for set in ["CapEff", "CapPrm", "CapInh", "CapAmb"] {
                    assert_eq!(value(&status, set), "20", "{set} of {user:?}");
                }
                assert_eq!(value(&status, "CapBnd"), bounding, "{user:?}");
            }
        }
    }
}

#[test]
fn only_root_has_the_usual_capabilities() {
    if !is_root() {
        return;
    }
    for (user, effective) in [(User::Unchanged, "a80425fb"), (www(), "")] {
        let spec = ContainerSpec {
            capabilities: Some(Capabilities::docker()),
            user,
            ..shell(STATUS)
        };
        let status = output(&spec);
        assert_eq!(value(&status, "CapEff"), effective);
        assert_eq!(value(&status, "CapBnd"), "a80425fb");
        // Inheritable capabilities could pass to other users through file capabilities.
        for set in ["CapInh", "CapAmb"] {
            assert_eq!(value(&status, set), "", "{set}");
        }
    }
}

#[test]
fn another_user_has_no_capabilities_by_default() {
    if !is_root() {
        return;
    }
    let spec = ContainerSpec {
        user: www(),
        no_new_privs: true,
        ..shell(STATUS)
    };
    let status = output(&spec);
    assert_eq!(value(&status, "CapEff"), "");
    assert_eq!(
        (value(&status, "NoNewPrivs"), value(&status, "Seccomp:")),
        ("1".into(), "".into())
    );
}

#[test]
fn capabilities_of_an_agent_that_is_not_root_stay_with_it() {
    if !is_root() {
        return;
    }
    // Simulate the agent in its own thread. A change of user or capabilities affects only that
    // thread and the processes that it starts.
    let agent = || {
        let other = Uid::from_raw(65_534);
        let own = capabilities(None).unwrap().permitted;
        let all = CapabilitySets {
            effective: own,
            permitted: own,
            inheritable: own,
        };
        set_keep_capabilities(true).unwrap();
        set_thread_res_uid(other, other, other).unwrap();
        set_capabilities(None, all).unwrap();
        for one in own.iter() {
            configure_capability_in_ambient_set(one, true).unwrap();
        }
        let spec = ContainerSpec {
            user: www(),
            ..separate(STATUS)
        };
        output(&spec)
    };
    let status = std::thread::spawn(agent).join().unwrap();
    for set in ["CapEff", "CapPrm", "CapInh", "CapAmb"] {
        assert_eq!(value(&status, set), "", "{set}");
    }
}

#[test]
fn refused_system_calls_fail_in_the_program() {
    let capabilities = is_root().then(Capabilities::docker);
    let filter = Seccomp::docker_default(Some(Capabilities::docker())).unwrap();
    let script = format!("{STATUS}; unshare -U true 2>&1; (sleep 0 & wait) && echo children work");
    let spec = ContainerSpec {
        capabilities,
        seccomp: Some(filter),
        ..shell(&script)
    };
    let found = output(&spec);
    assert_eq!(value(&found, "Seccomp:"), "2");
    assert!(
        found.contains("unshare failed: Operation not permitted"),
        "{found}"
    );
    assert!(found.ends_with("children work\n"), "{found}");
}

/// A 32-bit x86 program that makes one system call and exits with the negated result.
fn program_with_32_bits(call: u32, argument: u32) -> Vec<u8> {
    const START: u32 = 0x0804_8000;
    let words = |words: &[u32]| Vec::from_iter(words.iter().flat_map(|word| word.to_le_bytes()));
    let header = [
        0x464c_457f,
        0x1_0101,
        0,
        0,
        0x3_0002,
        1,
        START + 84,
        52,
        0,
        0,
        0x20_0034,
        1,
        0,
    ];
    let segment = [1, 0, START, START, 107, 107, 5, 0x1000];
    // mov eax, call; mov ebx, argument; int 0x80
    let code = [
        &[0xb8][..],
        &words(&[call]),
        &[0xbb],
        &words(&[argument]),
        &[0xcd, 0x80],
    ];
    // Exit with the negated result of the system call, which is its errno if it failed: neg eax;
    // mov ebx, eax; mov eax, 1; int 0x80
    let end = vec![0xf7, 0xd8, 0x89, 0xc3, 0xb8, 1, 0, 0, 0, 0xcd, 0x80];
    [words(&header), words(&segment), code.concat(), end].concat()
}

#[test]
fn programs_with_32_bits_run_under_the_same_rules() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("program");
    let code = |seccomp: Option<Seccomp>, call, argument| {
        // Write the program under a temporary name, and let the container run a copy. A file cannot
        // be executed while it is open for writing, and another test's child process may have
        // inherited this process's descriptor.
        std::fs::write(
            path.with_extension("new"),
            program_with_32_bits(call, argument),
        )
        .unwrap();
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(path.with_extension("new"), executable).unwrap();
        let script = format!("cp {0}.new {0} && {0}", path.display());
        run(&ContainerSpec {
            seccomp,
            ..shell(&script)
        })
        .code
    };
    let sched_yield = 158;
    let socketcall = 102;
    let socket = 359;
    if code(None, sched_yield, 0) != 0 {
        return tepui_needs::skip("needs a kernel that runs programs for 32-bit x86");
    }
    let filter = Seccomp::docker_default(None).unwrap();
    let calls = [(sched_yield, 0), (socket, 38), (socketcall, 1)];
    let codes = calls.map(|(call, argument)| code(Some(filter.clone()), call, argument));
    assert_eq!(codes, [0, nix::libc::EPERM, nix::libc::ENOSYS]);
}

#[test]
fn the_usual_filter_fits_the_programs_capabilities() {
    if !is_root() {
        return;
    }
    let named = |name| Some(Capabilities::named([name], None).unwrap());
    let filter = Seccomp::docker_default(None).unwrap();
    let cases = [
        (User::Unchanged, None, "made\n"),
        (User::Unchanged, named("SYS_ADMIN"), "made\n"),
        (User::Unchanged, named("KILL"), ""),
        (User::Unchanged, Some(Capabilities::docker()), ""),
        (www(), None, ""),
        (www(), named("NET_RAW"), ""),
    ];
    for (user, capabilities, expected) in cases {
        let spec = ContainerSpec {
            user: user.clone(),
            capabilities,
            seccomp: Some(filter.clone()),
            ..separate("unshare -U true && echo made")
        };
        let found = run(&spec);
        assert_eq!(
            found.stdout, expected,
            "{user:?} {capabilities:?} {found:?}"
        );
    }
    for (user, expected) in [("web", ""), ("", "made\n")] {
        let image = Image::new();
        let spec = ContainerSpec {
            user: User::OfImage(String::from(user)),
            seccomp: Some(filter.clone()),
            ..image.run("unshare -U sh -c 'echo made'")
        };
        assert_eq!(run(&spec).stdout, expected, "'{user}' of an image");
    }
}

#[test]
fn resource_limits_are_the_programs() {
    let limit = |name, soft, hard| Rlimit::named(name, Some(soft), Some(hard)).unwrap();
    let mut spec = shell("ulimit -Sn; ulimit -Hn; ulimit -c");
    spec.rlimits = vec![limit("RLMT_NOFILE", 100, 200), limit("RLMT_CORE", 0, 0)];
    assert_eq!(output(&spec), "100\n200\n0\n");
    spec.rlimits = vec![limit("RLMT_NOFILE", 1 << 40, 1 << 40)];
    let error = run(&spec).error.unwrap();
    assert!(error.starts_with("cannot set RLMT_NOFILE: "), "{error}");
    assert!(error.contains("Lower it"), "{error}");
}

#[test]
fn namespaces_are_separate_only_if_the_record_says_so() {
    if !is_root() {
        return;
    }
    let script =
        "for kind in cgroup ipc mnt net pid user uts; do readlink /proc/self/ns/$kind; done";
    let host = output(&shell(script));
    let different = |spec: &ContainerSpec| {
        let own = output(spec);
        let pairs = host
            .lines()
            .zip(own.lines())
            .filter(|(host, own)| host != own);
        let kinds = pairs.map(|(host, _)| host.split(':').next().unwrap().to_owned());
        kinds.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(different(&shell(script)), "");
    assert_eq!(different(&separate(script)), "ipc mnt net pid uts");
    let image = Image::new();
    assert_eq!(
        different(&image.run(script)),
        "cgroup ipc mnt net pid user uts"
    );
    let namespaces = Namespaces {
        ipc: Namespace::New,
        ..Namespaces::default()
    };
    let spec = ContainerSpec {
        namespaces,
        ..shell(script)
    };
    // A private IPC namespace also needs a mount namespace, for a private `/dev/shm`.
    assert_eq!(different(&spec), "ipc mnt");
}

#[test]
fn a_container_has_its_host_name_and_loopback_interface() {
    if !is_root() {
        return;
    }
    let script = "cat /proc/sys/kernel/hostname /sys/class/net/lo/flags; ls /sys/class/net; \
                  cat /proc/sys/net/ipv4/ip_unprivileged_port_start";
    let image = Image::new();
    let spec = ContainerSpec {
        hostname: Some(String::from("web-1")),
        ..image.run(script)
    };
    // The interface flags 0x9 mean "up" and "loopback".
    assert_eq!(output(&spec), "web-1\n0x9\nlo\n0\n");
}

#[test]
fn a_victim_for_the_end_of_memory_can_be_chosen() {
    let script = "cat /proc/self/oom_score_adj";
    let image = Image::new();
    let mut specs = vec![shell(script)];
    if is_root() {
        specs.extend([separate(script), image.run(script)]);
    }
    for spec in specs {
        let spec = ContainerSpec {
            oom_score_adj: Some(700),
            ..spec
        };
        assert_eq!(output(&spec), "700\n");
    }
}
