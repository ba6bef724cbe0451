//! Test cases that must pass with any cgroup version.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use tepui_isolation::cgroup::{Controller, Device, Group, Groups, Limits};

const MIB: u64 = 1 << 20;

/// A timeout that is longer than any step in these tests takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The cgroups of one test case. Dropping the value removes them and checks that nothing is left.
struct Bed {
    name: String,
    groups: Groups,
}

impl Bed {
    /// Creates the cgroups for a test case. If the case cannot run on this host, prints the reason
    /// and returns `None`.
    fn new(case: &str, needed: &[Controller]) -> Option<Bed> {
        let name = format!("tepui-test-{}-{case}", std::process::id());
        let groups = Groups::find(&name);
        let bed = Bed { name, groups };
        if !bed.groups.is_usable() {
            tepui_needs::skip("this process may not create cgroups");
            return None;
        }
        let missing = needed.iter().find_map(|needed| bed.groups.missing(*needed));
        if let Some(reason) = missing {
            match std::env::var_os(super::hosts::REDUCED) {
                Some(_) => println!("{case} does not apply to this host: {reason}"),
                None => tepui_needs::skip(reason),
            }
            return None;
        }
        Some(bed)
    }

    fn create(&self, limits: &Limits) -> Group {
        self.groups.create("a.b", limits).unwrap()
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        for group in self.groups.all().values() {
            let ended = group.end(TIMEOUT).and_then(|()| group.remove());
            // Skip the checks if the test has already failed. A second panic would hide the first.
            if !thread::panicking() {
                ended.unwrap();
            }
        }
        let removed = self.groups.remove();
        if thread::panicking() {
            return;
        }
        removed.unwrap();
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        let points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
        for point in points.filter(|point| point.starts_with("/sys/")) {
            for name in [self.name.clone(), format!("{}-idle", self.name)] {
                assert!(!Path::new(point).join(name).exists(), "{point}");
            }
        }
    }
}

fn limits() -> Limits {
    Limits::new(1.0, 64 * MIB)
}

/// Starts a shell in the group.
fn start(group: &Group, script: &str) -> Child {
    let enter = "while [ \"$1\" != -- ]; do echo 0 > \"$1\" || exit 99; shift; done; eval \"$2\"";
    let mut command = Command::new("sh");
    command.args(["-c", enter, "sh"]).args(group.procs_files());
    command.args(["--", script]).spawn().unwrap()
}

fn run(group: &Group, script: &str) -> ExitStatus {
    start(group, script).wait().unwrap()
}

/// Kills the processes in a cgroup, waits until they have exited, and removes the cgroup. The wait
/// is needed because a killed process may exit later than the shell that started it.
fn end(group: &Group) {
    group.end(TIMEOUT).unwrap();
    group.remove().unwrap();
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "not in time: {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// A program that uses this much memory.
fn use_memory(mib: u64) -> String {
    format!("dd if=/dev/zero of=/dev/null bs={mib}M count=1 2>/dev/null")
}

#[test]
fn a_container_cannot_exceed_its_memory() {
    let Some(bed) = Bed::new("memory", &[Controller::Memory]) else {
        return;
    };
    let group = bed.create(&limits());
    assert!(run(&group, &use_memory(20)).success());
    assert_eq!(group.limitation(), None);
    let watch = group.out_of_memory().unwrap();
    let status = run(&group, &format!("{}; exit 7", use_memory(100)));
    match &watch {
        // cgroup v1 kills only one process, and the caller must kill the rest.
        Some(watch) => {
            assert!(watch.wait(Some(TIMEOUT)));
            assert_eq!(status.code(), Some(7));
        }
        None => assert_eq!(status.code(), None),
    }
    let limitation = group.limitation().unwrap();
    println!("{limitation:?}");
    let begin = "Memory limit exceeded: Requested: 64MB Maximum Used: ";
    assert!(limitation.message.starts_with(begin));
    assert!(limitation.message.contains("\nMEMORY STATISTICS"));
    assert!((32 * MIB..=64 * MIB).contains(&limitation.memory_bytes));
    end(&group);
    assert!(watch.is_none_or(|watch| !watch.wait(Some(Duration::ZERO))));
}

#[test]
fn memory_is_only_ever_raised() {
    let Some(bed) = Bed::new("raise", &[Controller::Memory]) else {
        return;
    };
    let group = bed.create(&limits());
    group.update(&Limits::new(1.0, 200 * MIB)).unwrap();
    assert!(run(&group, &use_memory(100)).success());
    group.update(&Limits::new(1.0, 32 * MIB)).unwrap();
    assert!(run(&group, &use_memory(100)).success());
    let unlimited = Limits {
        memory_max_bytes: None,
        ..limits()
    };
    group.update(&unlimited).unwrap();
    assert!(run(&group, &use_memory(220)).success());
    assert_eq!(group.limitation(), None);
}

#[test]
fn the_parent_protects_as_much_memory_as_its_containers() {
    let Some(bed) = Bed::new("low", &[Controller::Memory]) else {
        return;
    };
    let low = Path::new("/sys/fs/cgroup")
        .join(&bed.name)
        .join("memory.low");
    if !low.exists() {
        // Only cgroup v2 protects memory.
        return;
    }
    let protected = || std::fs::read_to_string(&low).unwrap().trim().parse::<u64>();
    let flexible = Limits {
        memory_bytes: 64 * MIB,
        memory_max_bytes: None,
        ..limits()
    };
    let first = bed.groups.create("first", &flexible).unwrap();
    bed.groups.create("second", &flexible).unwrap();
    bed.groups.create("fixed", &limits()).unwrap();
    assert_eq!(protected(), Ok(128 * MIB));
    end(&first);
    assert_eq!(protected(), Ok(64 * MIB));
}

#[test]
fn a_fork_bomb_is_stopped_and_ended() {
    let Some(bed) = Bed::new("pids", &[Controller::Pids]) else {
        return;
    };
    let limits = Limits {
        processes_max: Some(20),
        ..limits()
    };
    let group = bed.create(&limits);
    // Processes cannot escape by starting a new session or by becoming orphans.
    let bomb = "for i in $(seq 9); do setsid sleep 1000 & done; while :; do (sleep 1000 &); done";
    let mut shell = start(&group, &format!("{{ {bomb}; }} 2>/dev/null"));
    let count = || group.statistics(&limits).threads.unwrap();
    wait_until("20 processes", || count() >= 20);
    assert!(group.is_populated());
    assert!(count() <= 20);
    group.end(TIMEOUT).unwrap();
    shell.wait().unwrap();
    assert!(!group.is_populated());
}

#[test]
fn a_stored_group_can_be_recovered() {
    let Some(bed) = Bed::new("recover", &[]) else {
        return;
    };
    let group = bed.create(&limits());
    let mut child = start(&group, "sleep 1000");
    wait_until("a process", || group.is_populated());
    let text = serde_json::to_string(&group).unwrap();
    println!("{} bytes: {text}", text.len());
    let recovered: Group = serde_json::from_str(&text).unwrap();
    assert_eq!(recovered, group);
    let again = Groups::find(&bed.name);
    assert_eq!(again.all().keys().collect::<Vec<_>>(), ["a.b"]);
    let error = again.create("a.b", &limits()).unwrap_err().to_string();
    assert!(
        error.ends_with("has processes of another container"),
        "{error}"
    );
    assert!(again.remove().is_err());
    recovered.end(TIMEOUT).unwrap();
    child.wait().unwrap();
    recovered.remove().unwrap();
    assert!(!group.exists());
    recovered.remove().unwrap();
    recovered.kill().unwrap();
}

#[test]
fn revocable_cpus_have_an_idle_parent_and_are_recovered_from_it() {
    let Some(bed) = Bed::new("borrow", &[Controller::Cpu]) else {
        return;
    };
    let revocable = Limits {
        revocable: true,
        ..limits()
    };
    let idle_parent = |group: &Group| {
        let files = group.procs_files();
        let mut directories = files.iter().flat_map(|file| file.ancestors());
        let found = directories.find(|path| path.ends_with(format!("{}-idle", bed.name)));
        found.map(Path::to_owned)
    };
    let read = |file: &Path| std::fs::read_to_string(file).unwrap();
    let parent = idle_parent(&bed.create(&revocable)).unwrap();
    let weights = ["cpu.shares", "cpu.weight"].map(|name| parent.join(name));
    let weight = weights.iter().find(|file| file.exists()).unwrap();
    assert!(read(weight).trim().parse::<u32>().unwrap() <= 3);
    let flag = parent.join("cpu.idle");
    if flag.exists() {
        assert_eq!(read(&flag), "1\n");
        std::fs::write(&flag, "0").unwrap();
    }
    // An operator's weight is kept. It also lets the process below start on a busy host.
    std::fs::write(weight, "1000").unwrap();

    // Older agents put all containers into the usual parent. Those stay there.
    let older = bed.create(&limits());
    older.update(&revocable).unwrap();
    let again = Groups::find(&bed.name);
    assert_eq!(idle_parent(&again.all()["a.b"]), None);

    let group = bed.create(&revocable);
    assert_eq!(read(weight), "1000\n");
    let nested = again.create_nested(&group, "inner", Some(&revocable));
    let nested = nested.unwrap();
    let mut child = start(&nested, "while :; do :; done");
    let recovered = again.all().remove("a.b").unwrap();
    assert_eq!(idle_parent(&recovered), Some(parent.clone()));
    wait_until("some CPU time", || {
        let used = recovered.statistics(&revocable);
        used.processes > Some(0) && used.cpus_user_time_secs > Some(0.0)
    });
    assert!(again.create("a.b", &limits()).is_err());
    assert!(again.remove().is_err());
    recovered.end(TIMEOUT).unwrap();
    child.wait().unwrap();
    recovered.remove().unwrap();
    assert!(again.all().is_empty());
}

#[test]
fn a_quota_slows_the_container_down() {
    let Some(bed) = Bed::new("cpu", &[Controller::Cpu]) else {
        return;
    };
    let limits = Limits {
        cpus_max: Some(0.05),
        ..limits()
    };
    let group = bed.create(&limits);
    let mut child = start(&group, "while :; do :; done");
    wait_until("a pause", || {
        let used = group.statistics(&limits);
        used.cpus_nr_throttled.unwrap_or(0) > 0 && used.cpus_throttled_time_secs > Some(0.0)
    });
    group.update(&self::limits()).unwrap();
    group.end(TIMEOUT).unwrap();
    child.wait().unwrap();
}

#[test]
fn only_allowed_devices_can_be_opened() {
    let Some(bed) = Bed::new("devices", &[Controller::Devices]) else {
        return;
    };
    let open = ": < /dev/null && : > /dev/null && { : < /dev/kmsg; } 2>/dev/null";
    let with = |devices: Option<Vec<Device>>| {
        let limits = Limits {
            devices,
            ..limits()
        };
        let group = bed.create(&limits);
        let opened = run(&group, open).success();
        end(&group);
        opened
    };
    assert!(with(None));
    assert!(!with(Some(Vec::new())));
    assert!(with(Some(vec![
        Device::at(Path::new("/dev/kmsg")).unwrap()
    ])));
}

#[test]
fn the_devices_of_a_running_container_can_change() {
    let Some(bed) = Bed::new("changed", &[Controller::Devices]) else {
        return;
    };
    let group = bed.create(&Limits {
        devices: Some(Vec::new()),
        ..limits()
    });
    let limits = Limits {
        devices: None,
        ..limits()
    };
    let nested = bed
        .groups
        .create_nested(&group, "inner", Some(&limits))
        .unwrap();
    let opens = |group: &Group| run(group, "{ : < /dev/kmsg; } 2>/dev/null").success();
    let device = [Device::at(Path::new("/dev/kmsg")).unwrap()];
    assert!(!opens(&group) && !opens(&nested));
    bed.groups.change_devices(&group, &[], &device).unwrap();
    assert!(opens(&group));
    let late = bed
        .groups
        .create_nested(&group, "late", Some(&limits))
        .unwrap();
    assert!(opens(&late));
    bed.groups.change_devices(&group, &device, &[]).unwrap();
    assert!(!opens(&group) && !opens(&late));
    end(&group);
}

#[test]
fn nested_containers_share_limits_or_have_their_own() {
    let Some(bed) = Bed::new("nested", &[Controller::Memory]) else {
        return;
    };
    let outer = bed.create(&Limits::new(1.0, 200 * MIB));
    let own = bed
        .groups
        .create_nested(&outer, "own", Some(&limits()))
        .unwrap();
    run(&own, &use_memory(100));
    assert!(own.limitation().is_some());
    assert_eq!(outer.limitation(), None);
    end(&own);
    assert_eq!(outer.limitation(), None);

    let shared = bed.groups.create_nested(&outer, "shared", None).unwrap();
    let inner = bed.groups.create_nested(&shared, "inner", None).unwrap();
    assert!(
        bed.groups
            .create_nested(&shared, "x", Some(&limits()))
            .is_err()
    );
    let mut child = start(&inner, "sleep 1000");
    wait_until("a process", || shared.is_populated());
    assert!(outer.is_populated());
    shared.end(TIMEOUT).unwrap();
    child.wait().unwrap();
    run(&shared, &use_memory(300));
    assert_eq!(shared.limitation(), None);
    assert!(outer.limitation().is_some());
}

#[test]
fn statistics_have_mesos_names() {
    let Some(bed) = Bed::new("statistics", &[Controller::Memory]) else {
        return;
    };
    let group = bed.create(&limits());
    let mut child = start(&group, "while :; do :; done");
    wait_until("some CPU time", || {
        let used = group.statistics(&limits());
        used.processes > Some(0) && used.cpus_user_time_secs > Some(0.0)
    });
    let shown = serde_json::to_value(group.statistics(&limits())).unwrap();
    println!("{shown:#}");
    let names: BTreeSet<&str> = shown
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str)
        .collect();
    for name in [
        "timestamp",
        "processes",
        "cpus_user_time_secs",
        "cpus_system_time_secs",
        "cpus_soft_limit",
        "mem_total_bytes",
        "mem_rss_bytes",
        "mem_cache_bytes",
        "mem_mapped_file_bytes",
        "mem_unevictable_bytes",
        "mem_limit_bytes",
    ] {
        assert!(names.contains(name), "{name}");
    }
    assert_eq!(shown["mem_limit_bytes"], 64 * MIB);
    if let Some(mut pressure) = group.memory_pressure().unwrap() {
        assert_eq!(pressure.counts(), [0; 3]);
    }
    group.end(TIMEOUT).unwrap();
    child.wait().unwrap();
}

#[test]
fn only_old_empty_groups_are_swept() {
    let Some(bed) = Bed::new("sweep", &[]) else {
        return;
    };
    let create = |id: &str| bed.groups.create(id, &limits()).unwrap();
    let [young, empty, busy] = ["young", "empty", "busy"].map(create);
    let mut child = start(&busy, "sleep 1000");
    wait_until("a process", || busy.is_populated());
    for group in [&empty, &busy] {
        let files = group.procs_files();
        let directories = files.iter().flat_map(|file| file.ancestors());
        let directory =
            directories.filter(|path| path.ends_with("empty") || path.ends_with("busy"));
        for directory in directory {
            let hours_ago = SystemTime::now() - Duration::from_secs(7_200);
            File::open(directory)
                .unwrap()
                .set_modified(hours_ago)
                .unwrap();
        }
    }
    bed.groups.sweep();
    assert_eq!(
        [&young, &empty, &busy].map(Group::exists),
        [true, false, true]
    );
    busy.end(TIMEOUT).unwrap();
    child.wait().unwrap();
}

#[test]
#[ignore = "all_cases_hold_with_only_version_2 runs it"]
fn entering_can_be_sped_up() {
    // The option affects the whole host, so change it only on a kernel that was booted for the
    // test.
    if std::env::var_os("OWN_KERNEL").is_none() {
        return tepui_needs::skip("needs a kernel of its own");
    }
    let Some(bed) = Bed::new("option", &[]) else {
        return;
    };
    bed.groups.speed_up_entry().unwrap();
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    assert!(mounts.contains("favordynmods"), "{mounts}");
}

#[test]
fn creating_and_entering_is_fast() {
    let Some(bed) = Bed::new("speed", &[]) else {
        return;
    };
    let restricted = bed.groups.missing(Controller::Devices).is_none();
    let limits = Limits {
        devices: restricted.then(Vec::new),
        ..limits()
    };
    let mut times = [const { Vec::new() }; 4];
    for _ in 0..50 {
        let began = Instant::now();
        let group = bed.create(&limits);
        times[0].push(began.elapsed());
        let files: Vec<PathBuf> = group.procs_files();
        let entered = thread::spawn(move || {
            // Only cgroup v1 can move a single thread, through its `tasks` files.
            let files = files.iter().filter(|file| file.ends_with("tasks"));
            let began = Instant::now();
            files.for_each(|file| std::fs::write(file, "0").unwrap());
            let time = began.elapsed();
            (time, std::fs::canonicalize("/proc/thread-self").unwrap())
        });
        let (time, task) = entered.join().unwrap();
        times[1].push(time);
        // `join` can return before the kernel has removed the thread from its cgroups.
        wait_until("the thread's end", || !task.exists());
        let began = Instant::now();
        let _ = group.statistics(&limits);
        times[2].push(began.elapsed());
        let began = Instant::now();
        group.remove().unwrap();
        times[3].push(began.elapsed());
    }
    for (what, times) in ["create", "enter", "statistics", "remove"]
        .iter()
        .zip(&mut times)
    {
        times.sort();
        println!("{what}: median {:?}, longest {:?}", times[25], times[49]);
    }
}
