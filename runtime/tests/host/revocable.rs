//! Resources that tasks do not use are lent to other tasks, and revoked when the host needs them.

use super::Host;
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use tepui_isolation::cgroup::{Groups, Limits};

fn revocable(mut resources: Vec<Value>) -> Vec<Value> {
    for item in &mut resources {
        item["revocable"] = json!({});
    }
    resources
}

/// The parent cgroups of one test. Declare this before the host, so that it is dropped later.
struct Parents {
    name: String,
    groups: Groups,
}

impl Parents {
    fn new(case: &str) -> Parents {
        let name = format!("tepui-test-{case}-{}", std::process::id());
        let groups = Groups::find(&name);
        let limits = Limits {
            revocable: true,
            ..Limits::new(1.0, 64 << 20)
        };
        let probe = groups.create("probe", &limits).unwrap();
        let files = probe.procs_files();
        let mut directories = files.iter().flat_map(|file| file.ancestors());
        if let Some(idle) = directories.find(|path| path.ends_with(format!("{name}-idle"))) {
            // Other tests keep all CPUs busy, so borrowers need an ordinary weight to run at all.
            let values = [
                ("cpu.idle", "0"),
                ("cpu.shares", "1000"),
                ("cpu.weight", "99"),
            ];
            for (file, value) in values {
                if idle.join(file).exists() {
                    fs::write(idle.join(file), value).unwrap();
                }
            }
        }
        probe.remove().unwrap();
        Parents { name, groups }
    }

    fn flag(&self) -> String {
        format!("--cgroups_root={}", self.name)
    }
}

impl Drop for Parents {
    fn drop(&mut self) {
        // A second panic would hide the test's own failure.
        if !std::thread::panicking() {
            until("the test's cgroups are removed", || {
                self.groups.remove().ok()
            });
        }
    }
}

/// Starts an idle task, and returns its framework once the task's resources are lent.
fn lend(host: &Host) -> Framework {
    let mut owner = host.framework(true);
    // Request so many CPUs that the task's usage during startup is negligible.
    let large = [amount("cpus", 40.0), amount("mem", 1024.0)];
    owner.launch(&[task("idle", "exec sleep 1001", &large)]);
    owner.until("idle", "TASK_RUNNING");
    until("its CPUs are lent", || {
        (host.metric("slave/cpus_revocable_total") >= 30.0).then_some(())
    });
    owner
}

/// Subscribes a framework that accepts revocable resources.
fn borrow(host: &Host) -> Framework {
    let info = json!({
        "user": "root",
        "name": "borrower",
        "checkpoint": true,
        "capabilities": [{ "type": "PARTITION_AWARE" }, { "type": "REVOCABLE_RESOURCES" }],
    });
    Framework::subscribe(host.master(), &info)
}

#[test]
fn unused_resources_are_lent_and_taken_back() {
    // This test needs root, because the agent reads memory usage from cgroups.
    if !is_root() {
        return;
    }
    let parents = Parents::new("lent");
    let flags = [
        "--resources=cpus:80;mem:4096;disk:4096",
        "--resource_estimator=usage",
        "--oversubscribed_resources_interval=200ms",
        &parents.flag(),
    ];
    let mut host = Host(Cluster::pair(&[], &flags));
    let mut owner = lend(&host);
    let mut borrower = borrow(&host);
    borrower.launch(&[task("batch", "sleep 1000", &revocable(little()))]);
    borrower.until("batch", "TASK_RUNNING");
    // The host never has this much memory available, so it is always under pressure.
    let pressure = ["--qos_controller=pressure", "--min_available_memory=1.0"];
    host.start_agent(0, &[&flags[..], &pressure[..]].concat());
    let status = borrower.until("batch", "TASK_GONE");
    assert_eq!(status["reason"], "REASON_CONTAINER_PREEMPTED");
    assert_eq!(host.metric("slave/executors_preempted"), 1.0);
    // Disconnect the borrowing framework, because it may hold the offer that the owning framework
    // needs.
    drop(borrower);
    // Preemption must not have affected the owning framework: its first task still runs, and it can
    // launch another one.
    owner.launch(&[task("other", "true", &little())]);
    owner.until("other", "TASK_FINISHED");
    assert_eq!(host.metric("slave/tasks_running"), 1.0);
    until("the host under pressure lends nothing", || {
        (host.metric("slave/cpus_revocable_total") == 0.0).then_some(())
    });
}

/// The `/proc` directory of the task's process with this command line.
fn process(host: &Host, line: &str) -> PathBuf {
    until("the task's program runs", || {
        let mut all = host.processes().into_iter();
        let (pid, _) = all.find(|(_, own)| own.starts_with(line))?;
        Some(PathBuf::from(format!("/proc/{pid}")))
    })
}

/// A file of a process's cgroup. `None` unless the host mounts cgroups in the usual places.
fn cgroup_file(process: &Path, controller: &str, name: &str) -> Option<PathBuf> {
    let groups = fs::read_to_string(process.join("cgroup")).unwrap();
    groups.lines().find_map(|line| {
        let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>().try_into().ok()?;
        let is_meant = controllers.is_empty() || controllers.split(',').any(|it| it == controller);
        let directory = PathBuf::from(format!("/sys/fs/cgroup/{controllers}{path}"));
        // In cgroup v2, a container's processes are in a cgroup below the one with its limits.
        let file = directory.to_str()?.trim_end_matches("/leaf").to_owned() + "/" + name;
        (is_meant && Path::new(&file).exists()).then(|| PathBuf::from(file))
    })
}

#[test]
fn a_borrower_yields_the_cpu_and_is_killed_before_a_service() {
    if !is_root() {
        return;
    }
    let parents = Parents::new("borrowers");
    let flags = [
        "--oversubscribe",
        "--oversubscribed_resources_interval=200ms",
        &parents.flag(),
    ];
    let host = Host::with_resources("cpus:80;mem:4096;disk:4096", &flags);
    let mut owner = lend(&host);
    // Keep the ordinary resources for later. Otherwise they could stay in the borrower's offer.
    let offer = owner.offer();
    let mut borrower = borrow(&host);
    let resources = revocable(vec![amount("cpus", 1.0), amount("mem", 256.0)]);
    borrower.launch(&[task("batch", "exec sleep 1002", &resources)]);
    borrower.until("batch", "TASK_RUNNING");
    let service = process(&host, "sleep 1001");
    let batch = process(&host, "sleep 1002");
    let read = |file: PathBuf| fs::read_to_string(file).unwrap();
    assert_eq!(read(batch.join("oom_score_adj")), "1000\n");
    assert_ne!(read(service.join("oom_score_adj")), "1000\n");
    if let Some(idle) = cgroup_file(&batch, "cpu", "cpu.idle") {
        let parent = idle.ancestors().nth(2).unwrap();
        assert!(parent.ends_with(format!("{}-idle", parents.name)));
        assert_eq!(read(idle), "1\n");
        let idle = cgroup_file(&service, "cpu", "cpu.idle").unwrap();
        assert_eq!(read(idle), "0\n");
    }

    // A limit on the parent of all containers stands for the memory of a small host.
    let names = ["memory.limit_in_bytes", "memory.max"];
    let mut limits = names.iter();
    let limit = limits.find_map(|name| cgroup_file(&batch, "memory", name));
    let limit = limit.expect("the agent measures memory, so the cgroup has a limit");
    let Some(parent) = limit.ancestors().find(|path| path.ends_with(&parents.name)) else {
        // In cgroup v2, borrowers and services have no common parent.
        return tepui_needs::skip("needs the memory controller of cgroup v1");
    };
    fs::write(parent.join(limit.file_name().unwrap()), "100M").unwrap();
    // `dd` keeps its buffer while the pipe is full, and `sleep` starts once the buffer is filled.
    let hold = |megabytes| {
        let reader = format!("head -c 1 >/dev/null; exec sleep {megabytes}00");
        format!("dd if=/dev/zero bs={megabytes}M count=1 | ({reader})")
    };
    borrower.launch(&[task("large", &hold(40), &resources)]);
    process(&host, "sleep 4000");
    let resources = [amount("cpus", 1.0), amount("mem", 512.0)];
    let mut growing = task("growing", &hold(70), &resources);
    growing["agent_id"] = offer["agent_id"].clone();
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [growing] } });
    owner.accept(&offer, &json!([launch]));
    let status = borrower.until("large", "TASK_FAILED");
    assert_eq!(status["reason"], "REASON_CONTAINER_PREEMPTED", "{status}");
    process(&host, "sleep 7000");
    assert!(service.exists());
}
