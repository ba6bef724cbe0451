use super::*;
use crate::spec::{Capabilities, DockerProfile};
use abi::{AARCH64, ARM, X86, X86_64};
use syscalls::Sysno;

/// Runs a filter as the kernel does, for a program without capabilities.
fn answer(filter: &Seccomp, number: u32, arguments: &[u64]) -> u32 {
    answer_with(0, filter, number, arguments)
}

/// Runs a filter as the kernel does, for a program with these capabilities.
fn answer_with(capabilities: u64, filter: &Seccomp, number: u32, arguments: &[u64]) -> u32 {
    let own = Abi::of_host().unwrap()[0];
    run(&filter.fit(capabilities), &own, number, arguments)
}

/// The filter's result for a program of this architecture that has no capabilities.
fn answer_on(abi: &Abi, filter: &Seccomp, name: &str, arguments: &[u64]) -> u32 {
    run(&filter.fit(0), abi, abi.calls()[name], arguments)
}

fn run(program: &[sock_filter], abi: &Abi, number: u32, arguments: &[u64]) -> u32 {
    let mut data = [0_u8; 64];
    data[..4].copy_from_slice(&number.to_le_bytes());
    data[4..8].copy_from_slice(&abi.audit.to_le_bytes());
    for (index, argument) in arguments.iter().enumerate() {
        data[16 + 8 * index..24 + 8 * index].copy_from_slice(&argument.to_le_bytes());
    }
    let mut place = 0;
    let mut accumulator = 0;
    loop {
        let one = &program[place];
        let branch = |holds| usize::from(if holds { one.jt } else { one.jf });
        place += 1 + match one.code {
            RETURN => return one.k,
            LOAD => {
                let from = one.k as usize;
                accumulator = u32::from_le_bytes(data[from..from + 4].try_into().unwrap());
                0
            }
            0x54 => {
                accumulator &= one.k;
                0
            }
            JUMP => one.k as usize,
            JUMP_IF_EQUAL => branch(accumulator == one.k),
            0x25 => branch(accumulator > one.k),
            JUMP_IF_AT_LEAST => branch(accumulator >= one.k),
            other => panic!("unexpected instruction {other:#x}"),
        };
    }
}

fn number(name: &str) -> u32 {
    name.parse::<Sysno>().unwrap().id().unsigned_abs()
}

const ALLOWED: u32 = 0x7fff_0000;
const NOT_PERMITTED: u32 = 0x5_0001;
const MISSING: u32 = 0x5_0026;
const KILLED: u32 = 0x8000_0000;

#[test]
fn every_call_gets_the_answer_of_its_rules() {
    let mut rules = Rules::new(Abi::of_host().unwrap(), SeccompAction::Errno(1), None);
    let allowed = ["read", "write", "openat", "futex", "clone3", "exit_group"];
    for name in allowed {
        rules
            .add(name, Scope::ANY, &SeccompAction::Allow, &[])
            .unwrap();
    }
    let condition = |comparison, value| Condition {
        index: 1,
        comparison,
        value,
        is_short: false,
    };
    let small = [
        condition(SeccompCmpOp::Lt, 10),
        condition(SeccompCmpOp::Ne, 5),
    ];
    let allow = SeccompAction::Allow;
    rules.add("socket", Scope::ANY, &allow, &small).unwrap();
    let large = [condition(SeccompCmpOp::Ge, 1 << 40)];
    rules
        .add("socket", Scope::ANY, &SeccompAction::Trap, &large)
        .unwrap();
    let filter = rules.compile().unwrap();
    for call in Sysno::iter().filter(|call| call.name() != "socket") {
        let expected = match allowed.contains(&call.name()) {
            true => ALLOWED,
            false => NOT_PERMITTED,
        };
        assert_eq!(
            answer(&filter, call.id().unsigned_abs(), &[]),
            expected,
            "{call}"
        );
    }
    let socket = |argument| answer(&filter, number("socket"), &[0, argument]);
    assert_eq!(
        [socket(4), socket(5), socket(10)],
        [ALLOWED, NOT_PERMITTED, NOT_PERMITTED]
    );
    assert_eq!(socket(1 << 41), 0x3_0000);
    assert_eq!(answer(&filter, 100_000, &[]), MISSING);
}

#[test]
fn the_default_filter_depends_on_capabilities() {
    let capabilities =
        |names: &[&str]| Some(Capabilities::named(names.iter().copied(), None).unwrap());
    let strict = Seccomp::docker_default(capabilities(&["CHOWN"])).unwrap();
    let admin = Seccomp::docker_default(capabilities(&["SYS_ADMIN"])).unwrap();
    let both = |name, arguments: &[u64]| {
        [&strict, &admin].map(|filter| answer(filter, number(name), arguments))
    };
    assert_eq!(both("mount", &[]), [NOT_PERMITTED, ALLOWED]);
    assert_eq!(both("clone", &[0x1000_0000]), [NOT_PERMITTED, ALLOWED]);
    assert_eq!(both("clone", &[17]), [ALLOWED, ALLOWED]);
    assert_eq!(both("clone3", &[]), [MISSING, ALLOWED]);
    assert_eq!(both("keyctl", &[]), [NOT_PERMITTED, NOT_PERMITTED]);
    assert_eq!(both("socket", &[2]), [ALLOWED, ALLOWED]);
    // The kernel ignores the upper 32 bits of the address family, so setting one of them must not
    // bypass the filter.
    assert_eq!(
        both("socket", &[40 | 1 << 40]),
        [NOT_PERMITTED, NOT_PERMITTED]
    );
    assert_eq!(both("personality", &[0xffff_ffff]), [ALLOWED, ALLOWED]);
    assert_eq!(
        both("personality", &[0x40_0000]),
        [NOT_PERMITTED, NOT_PERMITTED]
    );
    assert!(
        strict.program.len() < 500 * Abi::of_host().unwrap().len(),
        "{}",
        strict.program.len()
    );
}

#[test]
fn a_filter_without_given_capabilities_fits_each_program() {
    let general = Seccomp::docker_default(None).unwrap();
    assert!(
        general.program.len() < 500 * Abi::of_host().unwrap().len(),
        "{}",
        general.program.len()
    );
    for names in [&[][..], &["SYS_ADMIN"], &["SYS_TIME"], &["BPF", "KILL"]] {
        let exact = Capabilities::named(names.iter().copied(), None).unwrap();
        let bits = exact.effective(true).bits();
        let exact = Seccomp::docker_default(Some(exact)).unwrap();
        for call in Sysno::iter() {
            let number = call.id().unsigned_abs();
            for arguments in [[0], [0x1000_0000]] {
                assert_eq!(
                    answer_with(bits, &general, number, &arguments),
                    answer(&exact, number, &arguments),
                    "{call} with {names:?}"
                );
            }
        }
    }
}

#[test]
fn rules_of_profiles_depend_on_capabilities() {
    let json = br#"{"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [
        {"names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_KILL"]}},
        {"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "excludes": {"caps": ["CAP_KILL"]}},
        {"names": ["read"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_FLY"]}}]}"#;
    let filter = DockerProfile::parse(json).unwrap().compile(None).unwrap();
    let kill = Capabilities::named(["KILL"], None).unwrap();
    let kill = kill.effective(true).bits();
    let both = |name| [0, kill].map(|bits| answer_with(bits, &filter, number(name), &[]));
    assert_eq!(both("mount"), [NOT_PERMITTED, ALLOWED]);
    assert_eq!(both("bpf"), [ALLOWED, NOT_PERMITTED]);
    assert_eq!(both("read"), [NOT_PERMITTED, NOT_PERMITTED]);
}

#[test]
fn profiles_with_a_permissive_default_work_too() {
    let json = br#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["chmod", "fchmodat"], "action": "SCMP_ACT_ERRNO"},
        {"names": ["mkdirat"], "action": "SCMP_ACT_KILL_PROCESS"}]}"#;
    let filter = DockerProfile::parse(json).unwrap().compile(None).unwrap();
    assert_eq!(answer(&filter, number("fchmodat"), &[]), NOT_PERMITTED);
    assert_eq!(answer(&filter, number("mkdirat"), &[]), KILLED);
    assert_eq!(answer(&filter, number("read"), &[]), ALLOWED);
    assert_eq!(answer(&filter, 100_000, &[]), ALLOWED);
    assert_eq!(answer(&filter, number("fchmodat") | X32, &[]), MISSING);
}

#[test]
fn the_default_filter_is_the_same_for_all_programs_of_a_host() {
    for abis in [[X86_64, X86], [AARCH64, ARM]] {
        let filter = Seccomp::default_for(&abis, None).unwrap();
        for abi in &abis {
            let answer = |name, arguments: &[u64]| answer_on(abi, &filter, name, arguments);
            assert_eq!([answer("read", &[]), answer("socket", &[2])], [ALLOWED; 2]);
            for family in [38, 40, 46, 38 | 1 << 32] {
                assert_eq!(
                    answer("socket", &[family]),
                    NOT_PERMITTED,
                    "{abi:?} {family}"
                );
            }
            for name in ["keyctl", "mount", "clock_settime", "io_uring_setup"] {
                assert_eq!(answer(name, &[]), NOT_PERMITTED, "{abi:?} {name}");
            }
            assert_eq!(run(&filter.fit(0), abi, 0xf_0003, &[]), MISSING);
        }
    }
    let filter = Seccomp::default_for(&[X86_64, X86], None).unwrap();
    let multiplexed = [1, 3].map(|call| answer_on(&X86, &filter, "socketcall", &[call]));
    assert_eq!(multiplexed, [MISSING, ALLOWED]);
    for name in ["umount", "stime", "clock_settime64", "vm86"] {
        assert_eq!(answer_on(&X86, &filter, name, &[]), NOT_PERMITTED, "{name}");
    }
    assert_eq!(answer_on(&ARM, &filter, "read", &[]), KILLED);
    let filter = Seccomp::default_for(&[AARCH64, ARM], None).unwrap();
    assert_eq!(answer_on(&ARM, &filter, "set_tls", &[]), ALLOWED);
}

#[test]
fn profiles_have_dockers_names_on_arm() {
    let json = br#"{"defaultAction": "SCMP_ACT_ERRNO", "archMap": [
        {"architecture": "SCMP_ARCH_AARCH64", "subArchitectures": ["SCMP_ARCH_ARM"]}], "syscalls": [
        {"names": ["newfstatat", "sync_file_range2", "set_tls"], "action": "SCMP_ACT_ALLOW",
         "includes": {"arches": []}}]}"#;
    let profile = DockerProfile::parse(json).unwrap();
    let filter = profile.compile_for(&[AARCH64, ARM], None).unwrap().fit(0);
    for (abi, number) in [(AARCH64, 79), (ARM, 341), (ARM, 0xf_0005)] {
        assert_eq!(run(&filter, &abi, number, &[]), ALLOWED, "{number}");
    }
    assert_eq!(run(&filter, &AARCH64, 80, &[]), NOT_PERMITTED);
    let filter = profile.compile_for(&[X86_64, X86], None).unwrap();
    assert_eq!(answer_on(&X86, &filter, "read", &[]), KILLED);
}

#[test]
fn what_a_profile_refuses_stays_refused_in_other_forms() {
    let json = br#"{"defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86"],
        "syscalls": [{"names": ["shmget"], "action": "SCMP_ACT_ERRNO"},
        {"names": ["socket", "kill"], "action": "SCMP_ACT_ERRNO",
         "args": [{"index": 0, "value": 38, "op": "SCMP_CMP_EQ"}]}]}"#;
    let filter = DockerProfile::parse(json)
        .unwrap()
        .compile_for(&[X86_64, X86], None)
        .unwrap();
    for (abi, name, argument, expected) in [
        (X86_64, "socket", 38 | 1 << 32, NOT_PERMITTED),
        (X86, "kill", 38 | 1 << 32, NOT_PERMITTED),
        (X86, "socket", 2, ALLOWED),
        (X86, "socketcall", 1, NOT_PERMITTED),
        (X86, "ipc", 23 | 1 << 16, NOT_PERMITTED),
        (X86, "ipc", 22, ALLOWED),
    ] {
        assert_eq!(
            answer_on(&abi, &filter, name, &[argument]),
            expected,
            "{name} {argument}"
        );
    }
}

#[test]
fn a_shortened_filter_gives_the_same_answers() {
    let admin = Scope {
        with: 1,
        without: 0,
    };
    // Try 2, 7 and 90 distinct results. With many distinct results, some return instructions are
    // too far away for a jump to reach, so rules cannot share them.
    for kinds in [2, 7, 90] {
        let mut rules = Rules::new(&[X86_64, X86], SeccompAction::Errno(1), None);
        for (place, name) in (0_u32..).zip(X86_64.calls().into_keys()) {
            let scope = if place % 5 == 0 { admin } else { Scope::ANY };
            let seven = [Condition::first(SeccompCmpOp::Eq, 7)];
            let conditions = if place % 11 == 0 { &seven[..] } else { &[] };
            let action = SeccompAction::Errno(place % kinds);
            rules.add(name, scope, &action, conditions).unwrap();
        }
        let short = rules.compile().unwrap();
        let long = Seccomp {
            program: rules.search().iter().map(pack).collect(),
            ..short.clone()
        };
        assert!(short.program.len() < long.program.len());
        for (capabilities, argument) in [(0, 0), (0, 7), (1, 0), (1, 7)] {
            let both = [&short, &long].map(|filter| filter.fit(capabilities));
            for abi in [X86_64, X86, ARM] {
                for number in (0..600).chain([X32]) {
                    let answer = |filter: &BpfProgram| run(filter, &abi, number, &[argument]);
                    assert_eq!(answer(&both[0]), answer(&both[1]), "{abi:?} {number}");
                }
            }
        }
    }
}

#[test]
fn instructions_survive_the_record() {
    let jump = sock_filter {
        jt: 3,
        jf: 4,
        ..instruction(JUMP_IF_AT_LEAST, 0xdead_beef)
    };
    assert_eq!(unpack(&pack(&jump)), jump);
}
