//! The programs that people watch clusters with: Prometheus, Grafana and Nagios.

use super::subscribe;
use crate::support::cluster::Cluster;
use crate::support::framework::{little, task};
use crate::support::needs::available;
use crate::support::secure::SecureCluster;
use crate::support::{Running, http_get, until};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

#[test]
fn prometheus_accepts_the_metrics() {
    let cluster = super::start();
    let mut launches = 0;
    // Retry, because the leader can change on a loaded host, and the new leader has not timed the
    // earlier launch.
    let text = until("the leader has timed a launch", || {
        launches += 1;
        let name = format!("--name=t{launches}");
        cluster.run(
            0,
            &[
                "execute",
                "--master",
                cluster.address(0),
                &name,
                "--command=true",
            ],
        );
        let text = http_get(cluster.leading(), "/metrics")?;
        let is_zero = String::from_utf8_lossy(&text).contains("task_launch_seconds_count 0");
        (!is_zero).then_some(text)
    });
    let shown = String::from_utf8(text.clone()).unwrap();
    assert!(
        shown.contains("tepui_task_launch_seconds_count "),
        "{shown}"
    );
    assert!(shown.contains("tepui_master_elected 1"), "{shown}");
    if !available(&["promtool"]) {
        return;
    }
    let mut check = Command::new("promtool");
    let started = check
        .args(["check", "metrics"])
        .stdin(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn();
    let mut child = started.unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), &text).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// The files for Prometheus and Grafana that the guide offers.
const WATCHING: [&str; 2] = [
    include_str!("../../../docs/alerts/tepui.rules.yml"),
    include_str!("../../../docs/alerts/dashboard.json"),
];

#[test]
fn rules_and_dashboard_name_existing_metrics() {
    let cluster = super::start();
    let mut shop = subscribe(&cluster);
    shop.launch(&[task("t", "sleep 1000", &little())]);
    shop.until("t", "TASK_RUNNING");
    let service = cluster.service(&[]);
    let mut text = until("the scheduler leads", || {
        let text = service.api.get("/metrics/prometheus").text();
        text.contains("tepui_app_").then_some(text)
    });
    for node in [cluster.leading(), cluster.agent()] {
        text += &String::from_utf8(http_get(node, "/metrics").unwrap()).unwrap();
    }
    let known: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .collect();
    let mut named = BTreeSet::new();
    for file in WATCHING {
        let words = file.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let names = words.filter(|word| word.starts_with("tepui_"));
        named.extend(names.map(|name| name.trim_end_matches("_bucket")));
    }
    assert!(named.len() > 20, "{named:?}");
    let unknown: Vec<&&str> = named.difference(&known).collect();
    assert!(unknown.is_empty(), "{unknown:?} are not in {known:?}");
    assert!(text.contains("tepui_faults{condition=\"agents_away\",severity=\"critical\"} 0"));
}

#[test]
fn alerts_come_when_they_should() {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/alerts/tepui.test.yml");
    if !available(&["promtool"]) {
        return;
    }
    let mut promtool = Command::new("promtool");
    let output = promtool
        .args(["test", "rules"])
        .arg(rules)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    let shown = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{shown}");
}

/// The Nagios definitions that the package ships.
const SHIPPED: &str = include_str!("../../../deploy/nagios/tepui.cfg");

/// The objects that Nagios' sample configuration defines.
const SAMPLE: &str = "
define timeperiod {
  timeperiod_name 24x7
  alias always
  monday 00:00-24:00
  tuesday 00:00-24:00
  wednesday 00:00-24:00
  thursday 00:00-24:00
  friday 00:00-24:00
  saturday 00:00-24:00
  sunday 00:00-24:00
}
define contact {
  contact_name operator
  host_notifications_enabled 0
  service_notifications_enabled 0
  host_notification_period 24x7
  service_notification_period 24x7
  host_notification_commands check_tepui
  service_notification_commands check_tepui
}
define contactgroup {
  contactgroup_name admins
  members operator
}
";

/// The example in the comment of [`SHIPPED`], with another name and other flags.
fn nagios_host(name: &str, flags: &str) -> String {
    let lines = SHIPPED
        .lines()
        .filter_map(|line| line.strip_prefix("#   "))
        .map(|line| match line.split_once("--master") {
            Some((variable, _)) => format!("{variable}{flags}\n"),
            None => line.replace("production", name) + "\n",
        });
    lines.collect()
}

/// A template for Nagios' main configuration file. The test replaces `DIR` with the path of its own
/// directory.
const SETTINGS: &str = "
cfg_file=DIR/objects.cfg
check_result_path=DIR
lock_file=DIR/lock
log_file=DIR/log
object_cache_file=DIR/cache
query_socket=DIR/socket
state_retention_file=DIR/retention
status_file=DIR/status
status_update_interval=1
temp_file=DIR/temporary
temp_path=DIR
check_external_commands=0
check_for_updates=0
illegal_object_name_chars=`~!$%^&*|'\"<>?,()=
interval_length=1
host_inter_check_delay_method=n
service_inter_check_delay_method=n
";

#[test]
fn nagios_runs_the_check() {
    if !available(&["nagios4"]) {
        return;
    }
    let open = Cluster::start(1, 1);
    let secure = SecureCluster::start(&[]);
    let token = secure.path("nagios.token");
    fs::write(
        &token,
        secure.says(&["principal", "add", "nagios", "--may", "view"]),
    )
    .unwrap();
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().to_str().unwrap();
    let owner = fs::metadata(directory.path()).unwrap();
    let owner = format!(
        "nagios_user={}\nnagios_group={}\n",
        owner.uid(),
        owner.gid()
    );
    let settings = directory.path().join("nagios.cfg");
    fs::write(&settings, SETTINGS.replace("DIR", place) + &owner).unwrap();
    let with_token = format!(
        "--master={} --token_file={}",
        secure.master(),
        token.display()
    );
    let objects = [
        SHIPPED.replace("/usr/bin/tepui", env!("CARGO_BIN_EXE_tepui")),
        SAMPLE.to_owned(),
        nagios_host("open", &format!("--master={}", open.master())),
        nagios_host("secure", &with_token),
    ];
    // The shipped file checks every minute. Shorten the intervals to seconds for the test.
    let objects = objects.concat().replace("interval        1", "interval 5");
    fs::write(directory.path().join("objects.cfg"), objects).unwrap();
    let mut nagios = Command::new("nagios4");
    nagios.arg(&settings).stdout(std::process::Stdio::null());
    let _running = Running::start(&mut nagios, &directory.path().join("errors"));
    let until_shown = |text: &str, times: usize| {
        until(&format!("Nagios shows {text} {times} times"), || {
            let status = fs::read_to_string(directory.path().join("status")).ok()?;
            (status.matches(text).count() == times).then_some(())
        });
    };
    // In the Nagios configuration, each cluster is one host with three services.
    until_shown("\tplugin_output=TEPUI OK", 8);
    until_shown("performance_data=no_leader=0", 4);
    open.says(0, &["deactivate", &open.agent_id(), "--yes"]);
    until_shown("\tplugin_output=TEPUI CRITICAL - No task can start", 1);
}
