//! Runs the agent under a real systemd, with the unit file from the manual setup guide.

use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, little, task};
use crate::support::needs::apart;
use crate::support::{binary, until};
use serde_json::json;
use tepui_testkit::systemd::{Layout, SystemdHost};

const GUIDE: &str = include_str!("../../docs/cluster/manual-setup.md");

/// A test cluster whose agent runs as a systemd service. The order of the fields matters, because
/// they are dropped in this order.
struct Service {
    framework: Framework,
    host: SystemdHost,
    _cluster: Cluster,
}

impl Service {
    /// Starts a master outside the systemd host, and the agent inside it. `more` is appended to the
    /// unit file.
    fn start(test: &str, layout: Layout, more: &str) -> Option<Service> {
        if !apart(module_path!(), test, "") {
            return None;
        }
        let host = SystemdHost::boot("host", layout)?;
        // One test runs the agent as this user.
        let cluster = Cluster::with_masters(1, &["--open_to=user:daemon"]);
        host.install(&binary(), "/usr/local/bin/tepui");
        let unit = GUIDE.split("```ini\n").nth(1).unwrap();
        let unit = format!("{}[Service]\n{more}\n", unit.split("```").next().unwrap());
        host.write("/etc/systemd/system/tepui-agent.service", &unit);
        let variables = format!(
            "TEPUI_MASTER={}\nTEPUI_IP=127.0.0.1\nTEPUI_CONTAINERIZERS=mesos\n\
             TEPUI_RESOURCES='cpus:4;mem:1024;disk:1024'\n",
            cluster.master()
        );
        host.write("/etc/tepui/agent.env", &variables);
        let info = json!({
            "user": "nobody", "name": "test", "checkpoint": true, "failover_timeout": 600.0,
        });
        let service = Service {
            framework: Framework::subscribe(cluster.master(), &info),
            host,
            _cluster: cluster,
        };
        let verify = "systemd-analyze verify tepui-agent.service 2>&1";
        assert_eq!(service.host.run(verify), "");
        // Also run a master on this host first, so that the parent of the agent's work directory
        // already exists, created by the master.
        let master = "systemd-run tepui master --ip=127.0.0.1 --work_dir=/srv/master";
        service.host.run(master);
        until("the master has a mark", || {
            let mut test = service.host.shell("test -e /var/lib/tepui/marks");
            test.status().unwrap().success().then_some(())
        });
        service.host.run("systemctl enable --now tepui-agent");
        Some(service)
    }

    fn launch(&mut self, name: &str, line: &str, state: &str) -> serde_json::Value {
        self.framework.launch(&[task(name, line, &little())]);
        self.framework.until(name, state)
    }

    /// The pids of the tasks that sleep.
    fn sleeping(&self) -> String {
        self.host.run("pgrep -x sleep || true")
    }

    fn until_logged(&self, text: &str, times: usize) {
        until(&format!("the agent logs '{text}'"), || {
            let log = self.host.run("journalctl --unit=tepui-agent --output=cat");
            (log.matches(text).count() >= times).then_some(())
        });
    }
}

/// `tracking` is the prefix of the line in `/proc/PID/cgroup` that systemd uses to track a
/// service's processes.
fn tasks_and_their_watchdog_outlive_the_unit(test: &str, layout: Layout, tracking: &str) {
    let Some(mut service) = Service::start(test, layout, "") else {
        return;
    };
    service.launch(
        "kept",
        "cd $MESOS_SANDBOX && exec sleep 1000",
        "TASK_RUNNING",
    );
    let pid = until("it sleeps", || {
        Some(service.sleeping()).filter(|pid| !pid.is_empty())
    });
    let groups = service.host.run("cat /proc/1/cgroup");
    let has_unit = |start| groups.contains(&format!("{start}:/init.scope"));
    assert!(has_unit(tracking), "{groups}");
    assert_eq!(has_unit("\n0:"), layout != Layout::Legacy, "{groups}");

    let restart = "systemctl daemon-reload; systemctl restart tepui-agent; systemctl daemon-reload";
    service.host.run(restart);
    service.until_logged("agent serves", 2);
    assert_eq!(service.sleeping(), pid);
    // Wait until the restarted agent has registered, so that the previous agent's offers are
    // rescinded before the next task is launched.
    service.until_logged("registered", 2);
    let hungry = "head -c 100000000 /dev/zero | tail";
    let failed = service.launch("hungry", hungry, "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_CONTAINER_LIMITATION_MEMORY");
    assert_eq!(service.sleeping(), pid);

    service.host.run("systemctl stop tepui-agent");
    assert_eq!(service.sleeping(), pid);
    // Move the work directory away. The watchdog concludes that no agent will come back, and acts
    // as if --recovery_timeout had expired.
    service.host.run("mv /var/lib/tepui /var/lib/gone");
    until("the watchdog has killed the task", || {
        service.sleeping().is_empty().then_some(())
    });
}

#[test]
fn with_cgroup_v2() {
    tasks_and_their_watchdog_outlive_the_unit("with_cgroup_v2", Layout::Unified, "0:");
}

#[test]
fn with_both_versions() {
    tasks_and_their_watchdog_outlive_the_unit("with_both_versions", Layout::Hybrid, "0:");
}

#[test]
fn with_cgroup_v1() {
    tasks_and_their_watchdog_outlive_the_unit("with_cgroup_v1", Layout::Legacy, "name=systemd");
}

#[test]
fn an_ordinary_user_uses_what_is_delegated() {
    let test = "an_ordinary_user_uses_what_is_delegated";
    let more = "User=daemon\nDelegate=yes";
    let Some(mut service) = Service::start(test, Layout::Unified, more) else {
        return;
    };
    let line = "grep '^0::/system.slice/tepui-agent.service/mesos/' /proc/self/cgroup";
    service.launch("t", line, "TASK_FINISHED");
    service.until_logged("systemd kills the tasks when tepui-agent.service stops", 1);
}
