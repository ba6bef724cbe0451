//! Tests upgrading a secure cluster one host at a time, and then downgrading it again.

use crate::nodes::{MASTER_HOSTS, MASTERS, Nodes, comes_true};
use crate::{current, has_previous, previous, probe, releases};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tepui_testkit::support::needs::apart;

const INIT: &str = "
change 0 tepui init --ip 127.0.0.1 --work_dir host-1 --no_start --set agent.attributes=rack:r1
  --set agent.resources=cpus:4;mem:2048;disk:1024;ports:[31100-31199]
";

const JOIN: &str = "
status 0 tepui masters list --json => /0/masters/0/answers=true
change 0 tepui token create --join master --json => /0/token>join
change 0 tepui join 127.0.0.1:5050 @join@ --ip 127.0.0.@host@ --work_dir host-@host@ --no_start
  --set agent.attributes=rack:r@host@
  --set agent.resources=cpus:4;mem:2048;disk:1024;ports:[31@host@00-31@host@99]
";

const HAS_JOINED: &str = "
status 0 tepui agents --json --state in-use --until count=@host@ --timeout 2s
";

const HAVE_JOINED: &str = "
status 0 tepui masters list --json => /0/masters/0/answers=true /0/masters/1/answers=true
  /0/masters/2/answers=true
status 0 tepui agents --json --state in-use --until count=3 --timeout 2s
";

const WEB: &str = r#"{"id": "/shop/web", "instances": 3, "cpus": 0.1, "mem": 32,
"cmd": "exec sleep 900", "constraints": [["rack", "UNIQUE"]]}"#;
const LONG_JOB: &str = r#"{"name": "shop-long", "mem": 32, "command": "exec sleep 900"}"#;
const STEP_JOB: &str = r#"{"name": "shop-step", "manual": true, "mem": 32, "command": "true"}"#;

/// An app that starts only after its scheduler has received the secret of the same step.
const STEP_APP: &str = r#"{"id": "/shop/step-@steps@", "cpus": 0.01, "mem": 32,
"cmd": "echo $VALUE > seen; exec sleep 900", "env": {"VALUE": {"secret": "s"}},
"secrets": {"s": {"source": "shop/step-@steps@"}}}"#;

/// A team deploys an app on every host, an app with a volume and a secret, and two jobs.
const WORKLOAD: &str = r#"
change 0 tepui principal add shop --may run --apps /shop/% --jobs shop-% --secrets shop/%
  --users nobody --json => /0/token>shop
status 0 tepui <apps|jobs>
change 0 TEPUI_TOKEN=@shop@ tepui secret set shop/db --file password
change 0 TEPUI_TOKEN=@shop@ tepui run <db.yaml|web.json|long.json|step.json> --yes
status 0 tepui exec shop_db -- cp data/kept first
status 0 tepui volumes /shop/db --json => /0/id>volume /0/task_id>db
status 0 tepui tasks shop-long --json => /0/state="TASK_RUNNING" /0/task_id>long
status 0 tepui apps /shop/web --json => /0/instances/0/id>web-0 /0/instances/1/id>web-1
  /0/instances/2/id>web-2
"#;

/// Probes that pass once the schedulers are back, if nothing was lost or restarted.
const SETTLED: &str = r#"
status 0 tepui tasks <@db@|@long@|@web-0@|@web-1@|@web-2@> --json => /0/state="TASK_RUNNING"
status 0 tepui apps /shop/web --json => /0/app/running=3
status 0 tepui volumes /shop/db --json => /0/id="@volume@" /0/task_id="@db@"
status 0 TEPUI_TOKEN=@shop@ tepui exec @db@ -- cmp data/kept first
status 0 tepui jobs shop-step --json => /0/totals/succeeded=@steps@ /0/totals/failed=0
status 5 TEPUI_TOKEN=@shop@ tepui principal list
"#;

/// Makes the masters, an agent and both schedulers store new data.
const STEP: &str = r#"
change 0 tepui principal add viewer-@steps@ --may view --apps /shop/% --json
  => /0/token>viewer-@steps@
change 0 TEPUI_TOKEN=@shop@ tepui secret set shop/step-@steps@ --file password
change 0 TEPUI_TOKEN=@shop@ tepui run app.json --yes --timeout 60s
change 0 TEPUI_TOKEN=@shop@ tepui run --job shop-step --yes
status 0 tepui apps /shop/step-@steps@ --json => /0/app/running=1 /0/instances/0/id>task-@steps@
"#;

/// Commands that must work once all hosts are upgraded.
const NEW_FEATURES: [&str; 4] = [
    "notify ping http://127.0.0.1:9/ping",
    "run prefix.json --yes --timeout 60s",
    "run named.json --yes --timeout 60s",
    "backups enable @place@ --recovery-key-file recovery.key --yes --timeout 60s",
];

const PREFIX: &str = r#"{"id": "/shop/site", "instances": 0, "cmd": "true",
"publish": [{"domain": "shop.example", "path": "/api", "stripPrefix": true}]}"#;
const NAMED: &str = r#"{"id": "/store", "volumes": {"data": {"size": 8}},
"apps": [{"id": "api", "cpus": 0.01, "mem": 32, "cmd": "exec sleep 900",
"volumes": [{"path": "data", "volume": "data"}]}]}"#;

fn run(nodes: &mut Nodes, probes: &str) {
    probe::run(nodes, &probe::parse(probes));
}

fn write(nodes: &Nodes, file: &str, text: &str) {
    fs::write(nodes.directory().join(file), text).unwrap();
}

/// Creates three hosts that each run a master, an agent and both schedulers, and fills them.
fn create(binary: &Path) -> Nodes {
    let mut nodes = Nodes::new(binary);
    // The volumes are inside this directory, so the tasks' user `nobody` must be able to enter it.
    fs::set_permissions(nodes.directory(), PermissionsExt::from_mode(0o755)).unwrap();
    for (number, master) in (1..).zip(MASTERS) {
        let address = format!("127.0.0.{number}:5050");
        nodes.variables.insert(master.into(), address);
    }
    for (number, host) in (1..).zip(MASTER_HOSTS) {
        nodes.variables.insert("host".into(), format!("{number}"));
        run(&mut nodes, if number == 1 { INIT } else { JOIN });
        nodes.start(&[host], binary);
        run(&mut nodes, HAS_JOINED);
    }
    let db = fs::read_to_string(releases().join("probes/db.yaml")).unwrap();
    write(&nodes, "db.yaml", &db);
    write(&nodes, "web.json", WEB);
    write(&nodes, "long.json", LONG_JOB);
    write(&nodes, "step.json", STEP_JOB);
    write(&nodes, "prefix.json", PREFIX);
    write(&nodes, "named.json", NAMED);
    write(&nodes, "password", "value");
    let place = nodes.directory().join("place");
    fs::create_dir(&place).unwrap();
    let place = place.display().to_string();
    nodes.variables.insert("place".into(), place);
    nodes.variables.insert("steps".into(), "0".into());
    run(&mut nodes, WORKLOAD);
    run(&mut nodes, HAVE_JOINED);
    run(&mut nodes, SETTLED);
    nodes
}

fn replace(nodes: &mut Nodes, host: &'static str, binary: &Path) {
    println!("{host} becomes {}", binary.display());
    nodes.stop(&[host]);
    nodes.start(&[host], binary);
    run(nodes, HAVE_JOINED);
    run(nodes, SETTLED);
}

/// Runs the two upgraded hosts without their schedulers, so that an upgraded master leads beside
/// the last host's old ones. Those refuse a team's unknown request as if it lacked a permission.
fn separate_schedulers(nodes: &mut Nodes, previous: &Path) {
    let [upgraded @ .., old] = MASTER_HOSTS;
    let mut files = Vec::new();
    for host in upgraded {
        let path = nodes.directory().join(host).join("node.toml");
        let whole = fs::read_to_string(&path).unwrap();
        let is_kept = |table: &&str| !table.starts_with("service]") && !table.starts_with("cron]");
        let tables = Vec::from_iter(whole.split("\n[").filter(is_kept));
        fs::write(&path, tables.join("\n[")).unwrap();
        files.push((host, path, whole));
        nodes.stop(&[host]);
        nodes.start(&[host], current());
        run(nodes, HAVE_JOINED);
    }
    nodes.stop(&[old]);
    run(nodes, "status 0 tepui check no_leader");
    nodes.start(&[old], previous);
    for list in ["apps", "jobs"] {
        let mut command = nodes.command(current());
        command
            .arg(list)
            .env("TEPUI_TOKEN", &nodes.variables["shop"]);
        let mut said = String::new();
        let is_explained = comes_true(|| {
            said = String::from_utf8(command.output().unwrap().stderr).unwrap();
            said.contains("runs an earlier release than the master")
        });
        assert!(is_explained, "{said}");
    }
    for (host, path, whole) in files {
        run(nodes, HAVE_JOINED);
        fs::write(path, whole).unwrap();
        replace(nodes, host, current());
    }
}

fn use_new_features(nodes: &mut Nodes, features: &[&str]) {
    nodes.client = current().to_owned();
    for arguments in features {
        run(nodes, &format!("status 0 tepui {arguments}"));
    }
}

#[test]
#[ignore = "restarts nine hosts; run it before a release"]
fn a_secure_rolling_upgrade_and_back_loses_and_restarts_nothing() {
    let name = "a_secure_rolling_upgrade_and_back_loses_and_restarts_nothing";
    if !apart(module_path!(), name, "") {
        return;
    }
    let previous: &Path = &previous();
    let mut nodes = create(previous);

    let forth = MASTER_HOSTS.map(|host| (host, current()));
    let back = MASTER_HOSTS.map(|host| (host, previous));
    let steps = Vec::from_iter(forth.into_iter().chain(back.into_iter().rev()));
    for (count, (host, binary)) in (1..).zip(&steps) {
        // The previous release's commands work with masters of either release. The current ones
        // need an upgraded leader.
        nodes.client = previous.to_owned();
        replace(&mut nodes, host, binary);
        if count == MASTER_HOSTS.len() - 1 && has_previous() {
            separate_schedulers(&mut nodes, previous);
        }
        if count == MASTER_HOSTS.len() {
            use_new_features(&mut nodes, &NEW_FEATURES[..1]);
        }
        let count = count.to_string();
        write(&nodes, "app.json", &STEP_APP.replace("@steps@", &count));
        nodes.variables.insert("steps".into(), count);
        run(&mut nodes, STEP);
    }
    run(&mut nodes, SETTLED);

    for host in MASTER_HOSTS {
        replace(&mut nodes, host, current());
    }
    for step in 1..=steps.len() {
        let kept = format!(
            "status 0 TEPUI_TOKEN=@viewer-{step}@ tepui apps /shop/step-{step} --json \
             => /0/instances/0/id=\"@task-{step}@\"\n\
             status 0 tepui exec @task-{step}@ -- grep -q value seen"
        );
        run(&mut nodes, &kept);
    }
    use_new_features(&mut nodes, &NEW_FEATURES);
}
