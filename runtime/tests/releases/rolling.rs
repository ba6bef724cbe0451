//! Tests upgrading a running cluster one process at a time, and then downgrading it again.

use crate::nodes::{AGENTS, MASTERS, Nodes, SCHEDULERS, STANDBYS, comes_true};
use crate::{current, has_previous, previous, probe};
use std::fs;
use std::path::Path;

/// The workload: two apps and a long-running job that each record every start, a job that runs on
/// request, and a periodic job.
const WORKLOAD: &str = r#"
status 200 GET service-1 /v2/apps
change 201 POST service-1 /v2/apps {"id": "/web", "instances": 2, "cpus": 0.1, "mem": 32,
  "cmd": "echo web >> @folder@/starts; exec sleep 900", "constraints": [["rack", "UNIQUE"]],
  "healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}, "intervalSeconds": 1,
  "maxConsecutiveFailures": 0, "delaySeconds": 0}]}
status 0 tepui secret set name --file password
change 201 POST service-1 /v2/apps {"id": "/db", "cpus": 0.1, "mem": 32,
  "env": {"NAME": {"secret": "s"}}, "secrets": {"s": {"source": "name"}},
  "cmd": "echo $NAME | tee data/name >> @folder@/starts; exec sleep 900",
  "container": {"type": "MESOS",
  "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": 8}}]}}
change 201 POST service-1 /v2/apps {"id": "/waits", "cmd": "true", "cpus": 64, "mem": 32}
  => /deployments/0/id>deployment
status 200 GET cron-1 /scheduler/jobs
change 204 POST cron-1 /scheduler/iso8601 {"name": "long", "cpus": 0.1, "mem": 32, "command":
  "echo long >> @folder@/starts; until [ -e @folder@/go ]; do sleep 0.2; done"}
change 204 POST cron-1 /scheduler/iso8601 {"name": "step", "manual": true, "cpus": 0.1, "mem": 32,
  "command": "echo step >> @folder@/steps"}
change 204 POST cron-1 /scheduler/iso8601 {"name": "tick", "schedule": "R//PT2S", "cpus": 0.1,
  "mem": 32, "command": "true"}
status 200 GET service-1 /v2/apps/web => /app/tasksHealthy=2 /app/deployments=[]
status 200 GET service-1 /v2/apps/db => /app/tasksRunning=1 /app/deployments=[] /app/tasks/0/id>db
status 0 tepui volumes /db --json => /0/id>volume
status 0 tepui tasks --json long --until state:running --timeout 30s
"#;

/// Probes that pass once all nodes have joined and nothing was lost.
const SETTLED: &str = r#"
status 200 GET <master-1|master-2|master-3> /tepui/v1/ready
status 200 GET master-1 /masters => /masters/0/answers=true /masters/1/answers=true
  /masters/2/answers=true
status 200 GET <agent-1|agent-2> /metrics/snapshot => /slave~1registered=1.0
status 200 GET master-1 /slaves => /slaves/0/active=true /slaves/1/active=true
status 200 GET <service-1|service-2> /v2/apps/web => /app/tasksHealthy=2
status 200 GET service-1 /v2/apps/db => /app/tasksRunning=1
status 200 GET service-1 /v2/deployments/@deployment@
status 200 GET <cron-1|cron-2> /scheduler/job/step => /successCount=@steps@ /errorCount=0
"#;

/// More such probes, which need schedulers that the leading master can use.
const SERVED: &str = r#"
status 200 GET <master-1|master-2|master-3> /tepui/v1/<apps|jobs>
status 0 tepui volumes /db --json => /0/id="@volume@" /0/state="used"
status 0 tepui volumes /early --json => /0/state="kept"
status 0 tepui exec @db@ -- grep -q db data/name
"#;

/// Probes for upgraded masters whose schedulers all run the previous release.
const OUTDATED: &str = r#"
status 503 GET <master-1|master-2|master-3> /tepui/v1/<apps|jobs> => /code="unavailable"
status 503 POST master-1 /tepui/v1/change {"do": "scale", "app": "/web", "instances": 0}
status 4 tepui apps
status 3 tepui check volume_missing
"#;

/// The commands that the manual and the recipes run between two hosts.
const WATCHED: &str = "
status 0 tepui <status|masters|agents>
status 0 tepui check no_leader
";

/// The script that runs at each step of the rolling upgrade, while different releases run side by
/// side. It causes the masters, the agents and both schedulers to store new data.
const STEP: &str = r#"
status 0 tepui weights set step-@steps@ 2 --yes
status 200 POST service-1 /v2/deployments/@deployment@/pause
status 200 POST service-1 /v2/deployments/@deployment@/resume
status 201 POST service-1 /v2/apps {"id": "/step-@steps@", "cmd": "sleep 900", "cpus": 0.01,
  "mem": 32}
status 200 GET service-1 /v2/apps/step-@steps@ => /app/tasksRunning=1 /app/tasks/0/id>task-@steps@
"#;

/// Probes that create and destroy an app, leaving its volume retained. Each task of the app reports
/// how many tasks have used the volume.
const KEEP: &str = r#"
change 201 POST service-1 /v2/apps {"id": "/@kept@", "cpus": 0.1, "mem": 32, "cmd":
  "echo >> data/starts; echo @kept@ $(grep -c ^ data/starts) >> @folder@/uses; exec sleep 900",
  "container": {"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW",
  "persistent": {"size": 8}}]}}
status 200 GET service-1 /v2/apps/@kept@ => /app/tasksRunning=1 /app/deployments=[]
change 0 tepui destroy /@kept@ --yes
status 0 tepui volumes /@kept@ --json => /0/state="kept" /0/task_id=null
"#;

fn run(nodes: &mut Nodes, probes: &str) {
    probe::run(nodes, &probe::parse(probes));
}

fn lines(nodes: &Nodes, file: &str) -> Vec<String> {
    let text = fs::read_to_string(nodes.directory().join(file)).unwrap();
    let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
    lines.sort();
    lines
}

fn keep_volume(nodes: &mut Nodes, app: &str) {
    nodes.variables.insert("kept".into(), app.into());
    run(nodes, KEEP);
}

/// Recovers the retained volumes of these apps, and checks that they still have their data.
fn take_back(nodes: &mut Nodes, apps: &[&str]) {
    for app in apps {
        run(
            nodes,
            &format!("change 0 tepui volumes take-back /{app} --yes"),
        );
        let second_use = format!("{app} 2");
        let has_data = comes_true(|| lines(nodes, "uses").contains(&second_use));
        assert!(has_data, "{:?}", lines(nodes, "uses"));
    }
}

/// Checks what the current release's commands report while the `upgraded` nodes run it. Returns
/// whether any leading master serves apps and jobs.
fn check_api(nodes: &mut Nodes, upgraded: &[&str]) -> bool {
    nodes.client = current().to_owned();
    run(nodes, WATCHED);
    let has_new_schedulers = STANDBYS.iter().all(|name| upgraded.contains(name));
    if upgraded.is_empty() || has_new_schedulers || !has_previous() {
        run(nodes, "status 0 tepui check volume_missing");
        return true;
    }
    if upgraded == MASTERS {
        run(nodes, OUTDATED);
    }
    false
}

#[test]
fn a_rolling_upgrade_and_back_loses_and_restarts_nothing() {
    let previous: &Path = &previous();
    let mut nodes = Nodes::new(previous);
    let directory = nodes.directory().display().to_string();
    nodes.variables.insert("folder".into(), directory);
    nodes.variables.insert("steps".into(), "0".into());
    nodes.start_all(previous);
    nodes.start(&STANDBYS, previous);
    fs::write(nodes.directory().join("password"), "db").unwrap();
    run(&mut nodes, WORKLOAD);
    keep_volume(&mut nodes, "early");
    run(&mut nodes, SETTLED);

    run(&mut nodes, SERVED);

    // The standby instances come first, and must take over while the old leaders still run.
    let order = [&MASTERS[..], &STANDBYS, &AGENTS, &SCHEDULERS].concat();
    let forth = order.iter().map(|name| (*name, current()));
    let back = order.iter().rev().map(|name| (*name, previous));
    let steps = Vec::from_iter(forth.chain(back));
    for (done, (name, binary)) in steps.iter().enumerate() {
        println!("{name} becomes {}", binary.display());
        nodes.stop(&[name]);
        nodes.start(&[name], binary);
        run(&mut nodes, SETTLED);
        let upgraded = &order[..(done + 1).min(steps.len() - done - 1)];
        let is_served = check_api(&mut nodes, upgraded);
        // The previous release's commands also work with upgraded masters.
        let has_new_masters = upgraded.len() >= MASTERS.len();
        nodes.client = match has_new_masters && done % 2 == 1 {
            true => current().to_owned(),
            false => previous.to_owned(),
        };
        let count = (done + 1).to_string();
        nodes.variables.insert("steps".into(), count);
        if is_served {
            run(&mut nodes, SERVED);
            run(&mut nodes, "change 0 tepui run --job step --yes");
        } else {
            run(&mut nodes, "change 204 PUT cron-1 /scheduler/job/step");
        }
        run(&mut nodes, STEP);
        if done + 1 == order.len() {
            // Let the current release retain a volume, to check that the previous release finds it
            // after the downgrade.
            keep_volume(&mut nodes, "late");
        }
    }

    run(&mut nodes, SETTLED);
    for step in 1..=steps.len() {
        let kept = format!(
            "status 0 tepui roles step-{step} --json => /0/weight=2.0\n\
             status 200 GET service-1 /v2/apps/step-{step} => /app/tasks/0/id=\"@task-{step}@\""
        );
        run(&mut nodes, &kept);
    }
    fs::write(nodes.directory().join("go"), "").unwrap();
    let jobs = "status 200 GET cron-1 /scheduler/job/long => /successCount=1 /errorCount=0\n\
                status 200 GET cron-1 /scheduler/job/tick => /errorCount=0 /lastSuccess>tick";
    run(&mut nodes, jobs);
    assert_ne!(nodes.variables["tick"], "", "the periodic job never ran");
    assert_eq!(lines(&nodes, "starts"), ["db", "long", "web", "web"]);
    assert_eq!(lines(&nodes, "steps").len(), steps.len());
    take_back(&mut nodes, &["early", "late"]);
}
