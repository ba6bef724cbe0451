//! Tests how `tepui run` handles a new definition: which user its tasks run as, and which hints are
//! shown.

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::json;

fn find_schedulers(site: &Cluster) {
    for path in ["/tepui/v1/apps", "/tepui/v1/jobs"] {
        site.masters[0]
            .api
            .until(path, "the scheduler is found", |_| true);
    }
}

/// The user of a new app's task.
fn user_of_app(site: &Cluster, id: &str, flags: &[&str]) -> String {
    let app = json!({ "id": id, "cmd": "id -un; sleep 600", "cpus": 0.1, "mem": 32 });
    says(site, &[&["run", &file(site, &app)], flags].concat());
    until("the app has printed its user", || {
        let output = says(site, &["logs", id]);
        output.split_whitespace().last().map(str::to_owned)
    })
}

#[test]
fn schedulers_that_are_root_run_plain_tasks_but_not_as_root() {
    if !is_root() {
        return;
    }
    let site = Cluster::pair(&[], &["--task_users=ordinary"]);
    let first = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    assert_eq!(user_of_app(&site, "/one", &[]), "nobody");
    assert_eq!(user_of_app(&site, "/two", &["--user=bin"]), "bin");
    assert_eq!(says(&site, &["run", "--", "id -un"]), "nobody\n");
    assert_eq!(says(&site, &["run", "--user=bin", "--", "id -un"]), "bin\n");
    let (code, _, errors) = run(&site, &["run", "--user=root", "--", "id -un"]);
    assert!(
        code != 0 && errors.contains("cannot run as root"),
        "{errors}"
    );

    // `disable` and `enable` read the job and post it back, which must not change its user.
    let job = json!({ "name": "who", "command": "id -un", "manual": true, "retries": 0 });
    says(&site, &["run", &file(&site, &job)]);
    says(&site, &["disable", "who", "--yes"]);
    says(&site, &["enable", "who", "--yes"]);
    assert_eq!(says(&site, &["run", "--job=who"]), "nobody\n");

    drop(first);
    let flags = ["--mesos_user=daemon"];
    let _second = [site.service(&flags), site.cron(&flags)];
    find_schedulers(&site);
    assert_eq!(user_of_app(&site, "/three", &[]), "daemon");
    assert_eq!(says(&site, &["run", "--job=who"]), "daemon\n");
}

#[test]
fn a_command_whose_output_has_a_gap_fails_in_a_pipe() {
    let site = Cluster::start(1, 1);
    let _schedulers = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    // The file grows by a gigabyte at once, so rotation deletes output before it can be read.
    let script = "truncate -s 1G stdout; until test -e stdout.4; do sleep 0.02; done";
    let small_files = "--env=TEPUI_OUTPUT_FILE_SIZE=4KB";
    for (end, expected) in [("true", 123), ("exit 3", 3)] {
        let script = format!("{script}; {end}");
        let (code, _, errors) = run(&site, &["run", small_files, "--", &script]);
        assert!(errors.contains("no longer kept"), "{errors}");
        assert_eq!(code, expected, "{errors}");
    }
}

#[test]
fn run_reads_a_file_from_windows_and_prints_the_hints() {
    let site = Cluster::start(1, 0);
    let _schedulers = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    let app = |id| json!({ "id": id, "cmd": "x", "ports": [80], "dependencies": ["/bd"] });
    let group = json!({ "id": "g", "apps": [app("a"), app("b")] });
    let container = json!({ "image": "i", "parameters": [{ "key": "pid", "value": "host" }] });
    let job = json!({ "name": "j", "schedule": "0 0 1 1 *", "container": container });
    for (definition, hints) in [
        (group, &["dependency /bd", "service port 80"][..]),
        (job, &["'pid=host' is not allowed"]),
    ] {
        let text = format!("\u{feff}{definition}");
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let path = site.path("wide.json");
        std::fs::write(&path, bytes).unwrap();
        let (code, _, errors) = run(&site, &["run", path.to_str().unwrap(), "--no-wait"]);
        assert_eq!(code, 0, "{errors}");
        assert!(hints.iter().all(|hint| errors.contains(hint)), "{errors}");
    }
}

#[test]
fn run_names_the_line_of_a_mistake_and_deploys_nothing() {
    let site = Cluster::start(1, 0);
    let _schedulers = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    let path = site.path("web.yaml");
    let run_file = |text: &str, flags: &[&str]| {
        std::fs::write(&path, text.replace('\n', "\r\n")).unwrap();
        let words = ["run", path.to_str().unwrap(), "--yes", "--no-wait"];
        run(&site, &[&words, flags].concat())
    };
    let app = "\u{feff}id: /web\nimage: nginx:1.27\nmem: 0.5 GiB\ninstances: \"0\"\nx-team: shop\n";
    for (more, wanted) in [
        (
            "replicas: 3\n",
            "web.yaml:6: replicas is unknown: an app has no such setting. Did you mean instances?",
        ),
        (
            "backup: {evry: daily}\n",
            "web.yaml:6: backup.evry is unknown",
        ),
        ("health: yes\n", "web.yaml:6: health would have no effect"),
        (
            "autoscale: true\n",
            "web.yaml:6: autoscale would have no effect",
        ),
        (
            "---\nname: j\ncmd: x\nschedul: '@daily'\n",
            "web.yaml:9: schedul is unknown",
        ),
        (
            "---\nid: g\napps: [{id: a, cmd: x, volume: '1Gi:/data'}]\n",
            "web.yaml:8: apps[0].volume is unknown",
        ),
        ("cpus: 0,5\n", "web.yaml:6: cpus: \"0,5\" has a comma"),
        ("labels: [a]\n", "web.yaml:6: labels: must have keys"),
        (
            "port: 80\nhealth: /a b\n",
            "web.yaml:7: health: must not contain spaces",
        ),
        (
            "---\nname: j\nmem: 536870912\n",
            "web.yaml:8: mem: 536870912 is read as MiB",
        ),
        (
            "---\nname: j\ncmd: x\nschedule: daily\n",
            "web.yaml:9: schedule: ",
        ),
    ] {
        let (code, _, errors) = run_file(&format!("{app}{more}"), &[]);
        assert!(code == 1 && errors.contains(wanted), "{errors}");
    }
    assert!(!says(&site, &["apps"]).contains("/web"));

    let (code, _, errors) = run_file(app, &["--strict"]);
    assert_eq!(code, 0, "{errors}");
    let (_, output, _) = run_file(app, &["--dry-run"]);
    assert!(!output.contains("Changes"), "{output}");
    let (_, output, _) = run_file(&app.replace("1.27", "1.28"), &["--dry-run"]);
    assert!(output.contains("nginx:1.28"), "{output}");
}

#[test]
fn only_the_apis_of_marathon_and_chronos_accept_a_misspelt_key() {
    let site = Cluster::start(1, 0);
    let [service, cron] = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    let app = json!({ "id": "/a", "cmd": "x", "instances": 0, "backups": "daily" });
    let container = json!({ "name": "c", "resources": { "cpus": 1, "mem": 32, "memory": 1 } });
    let pod = json!({ "id": "/p", "containers": [container] });
    let group = json!({ "id": "/g", "apps": [], "volume": { "data": {} } });
    let job = json!({ "name": "j", "command": "x", "manual": true, "retrys": 0 });
    let twice = json!({ "name": "w", "command": "x", "cmd": "y" });
    for (verb, definition, key) in [
        ("put-app", &app, "backups"),
        ("put-pod", &pod, "memory"),
        ("put-group", &group, "volume"),
        ("put-job", &job, "retrys"),
        ("submit", &job, "retrys"),
        ("submit", &twice, "cmd"),
    ] {
        let change = json!({ "do": verb, "definition": definition });
        let answer = site.masters[0].api.post("/tepui/v1/change", &change);
        let text = answer.expect(400).text();
        assert!(text.contains(key), "{text}");
    }
    service.api.post("/v2/apps", &app).expect(201);
    assert!(cron.api.post("/scheduler/jobs", &json!([job])).status < 300);
}

#[test]
fn the_preview_of_a_job_uses_the_defaults_of_its_scheduler() {
    let site = Cluster::with_masters(1, &[]);
    let _schedulers = [site.service(&[]), site.cron(&[])];
    find_schedulers(&site);
    let plain = json!({ "name": "report", "cmd": "true", "schedule": "@yearly" });
    let mut larger = plain.clone();
    larger["cpus"] = json!(0.5);
    says(&site, &["run", &file(&site, &larger)]);
    let preview = says(&site, &["run", &file(&site, &plain), "--dry-run"]);
    assert!(preview.contains("cpus from 0.5 to 0.1"), "{preview}");
}

#[test]
fn an_app_gains_a_volume_beside_its_data() {
    let site = Cluster::start(1, 1);
    let service = site.service(&["--mesos_role=apps"]);
    let api = &site.masters[0].api;
    api.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let deploy = |cmd: &str, paths: &[&str]| {
        let volumes = paths
            .iter()
            .map(|path| json!({ "path": path, "size": "5Mi" }));
        let app = json!({
            "id": "/db", "cmd": format!("{cmd} && sleep 600"), "cpus": "100m", "mem": "32Mi",
            "volumes": Vec::from_iter(volumes), "rollout": { "minUptimeSeconds": 0 },
        });
        says(&site, &["run", &file(&site, &app), "--yes"]);
    };
    let prints = |word: &str| {
        until(&format!("the app prints {word}"), || {
            says(&site, &["logs", "/db"]).contains(word).then_some(())
        });
    };
    deploy("echo precious >data/file && echo written", &["data"]);
    prints("written");
    deploy("cp data/file more/ && cat more/file", &["data", "more"]);
    prints("precious");

    let tasks = service.api.get("/v2/apps/db/tasks").json();
    let added = &tasks["tasks"][0]["localVolumes"][1];
    let uuid = added["uuid"].as_str().unwrap();
    assert_eq!(added["runSpecId"], "/db");
    assert_eq!(added["persistenceId"], format!("db.{uuid}.1"));
}
