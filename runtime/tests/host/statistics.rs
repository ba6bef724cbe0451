//! Tests that the agent reports each container's resource usage along with its limits.

use super::Host;
use crate::support::framework::{amount, default_executor, little, task};
use crate::support::needs::is_root;
use crate::support::{http_json, until};
use serde_json::{Value, json};

/// Writes a file of 5 MB, keeps 20 MB in memory, and uses some CPU time.
const BUSY: &str = "head -c 5000000 /dev/zero > file; \
                    head -c 20000000 /dev/zero | tail -c 20000000 | (sleep 1000; cat) & \
                    number=0; while test $number -lt 100000; do number=$((number + 1)); done; \
                    touch ready; wait";

fn is_ready(host: &Host) {
    until("the task is ready", || {
        let sandboxes = super::sandboxes(&host.path("agent"));
        sandboxes[0].join("ready").exists().then_some(())
    });
}

/// Waits until the first container in `/containers` satisfies `is_complete`, and returns it.
fn statistics(host: &Host, is_complete: impl Fn(&Value) -> bool) -> Value {
    until("the container is measured", || {
        let containers = http_json(host.agent(), "/containers")?;
        let used = containers[0]["statistics"].clone();
        is_complete(&used).then_some(used)
    })
}

#[test]
fn the_use_of_a_task_is_shown_beside_its_limits() {
    if !is_root() {
        return;
    }
    let host = Host::start(&["--cgroups_enable_cfs"]);
    let mut framework = host.framework(false);
    let resources = [
        amount("cpus", 0.5),
        amount("mem", 128.0),
        amount("disk", 64.0),
    ];
    let mut busy = task("t", BUSY, &resources);
    busy["limits"] = json!({ "mem": { "value": 256.0 } });
    framework.launch(&[busy]);
    framework.until("t", "TASK_RUNNING");
    is_ready(&host);
    let used = statistics(&host, |used| {
        used["disk_used_bytes"].as_u64() >= Some(5_000_000)
            && used["mem_rss_bytes"].as_u64() >= Some(20_000_000)
    });
    let number = |name: &str| {
        used[name]
            .as_f64()
            .unwrap_or_else(|| panic!("{name}: {used}"))
    };
    assert_eq!(number("cpus_soft_limit"), 0.5);
    assert_eq!(number("mem_soft_limit_bytes"), f64::from(128 << 20));
    assert_eq!(number("mem_limit_bytes"), f64::from(256 << 20));
    assert_eq!(number("disk_limit_bytes"), f64::from(64 << 20));
    assert!(number("mem_total_bytes") >= number("mem_rss_bytes"));
    assert!(number("cpus_user_time_secs") + number("cpus_system_time_secs") > 0.0);
    assert!(number("processes") >= 3.0 && number("threads") >= 3.0);
    for name in [
        "cpus_nr_periods",
        "cpus_throttled_time_secs",
        "mem_cache_bytes",
    ] {
        number(name);
    }
    let disk = &used["disk_statistics"][0];
    assert_eq!(disk["used_bytes"], used["disk_used_bytes"]);
}

/// This test also works without root.
#[test]
fn the_processes_of_a_task_are_measured_without_cgroups() {
    let host = Host::without_groups();
    let mut framework = host.framework(false);
    framework.launch(&[task("t", BUSY, &little())]);
    framework.until("t", "TASK_RUNNING");
    is_ready(&host);
    let used = statistics(&host, |used| {
        used["mem_rss_bytes"].as_u64() >= Some(20_000_000)
    });
    assert!(used["processes"].as_u64() >= Some(3), "{used}");
    assert!(used["cpus_user_time_secs"].as_f64() >= Some(0.0), "{used}");
}

#[test]
fn the_tasks_of_a_group_have_limits_of_their_own() {
    if !is_root() {
        return;
    }
    for host in [Host::start(&[]), Host::without_groups()] {
        let mut framework = host.framework(false);
        let executor = default_executor("group");
        let mut own = task(
            "own",
            "sleep 1000",
            &[amount("cpus", 0.2), amount("mem", 48.0)],
        );
        own["container"] = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
        let mut other = task("other", "sleep 1000", &little());
        other["container"] = own["container"].clone();
        framework.launch_group(&executor, &[own, other]);
        framework.until("own", "TASK_RUNNING");
        framework.until("other", "TASK_RUNNING");
        let asked = json!({ "type": "GET_CONTAINERS", "get_containers": { "show_nested": true } });
        let answer: Value = serde_json::from_slice(&host.call_agent(&asked).body).unwrap();
        let containers = answer["get_containers"]["containers"].as_array().unwrap();
        let mut limits = Vec::new();
        for container in containers {
            let used = &container["resource_statistics"];
            assert!(used["mem_rss_bytes"].is_u64(), "{container}");
            assert!(used["processes"].as_u64() >= Some(1), "{container}");
            limits.push(
                used["mem_soft_limit_bytes"]
                    .as_u64()
                    .map(|bytes| bytes >> 20),
            );
        }
        limits.sort_unstable();
        assert_eq!(limits, [Some(32), Some(48), Some(32 + 48 + 32)]);
    }
}
