//! Volumes whose disk is not mounted, and volumes that fill up.

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use crate::support::needs::is_root;
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use tepui_testkit::client::Api;

fn app(cmd: &str) -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 20 } });
    let container = json!({ "type": "MESOS", "volumes": [volume] });
    json!({ "id": "/db", "cmd": cmd, "cpus": 0.1, "mem": 64, "container": container })
}

/// A cluster with an app that adds a line to its volume at each start.
struct Site(Cluster);

impl Site {
    /// The id of the app's volume, and its directory.
    fn volume(&self) -> (String, PathBuf) {
        let listed = says(&self.0, &["volumes", "--json"]);
        let mut all = listed.lines().map(|line| line.parse::<Value>().unwrap());
        let own = all.find(|one| one["kept_until"].is_null()).unwrap();
        let id = own["id"].as_str().unwrap();
        let directory = self.0.path(format!("agent/volumes/roles/services/{id}.0"));
        (id.to_owned(), directory)
    }

    fn until_starts(&self, count: usize) {
        until("the app starts on the right data", || {
            let starts = fs::read_to_string(self.volume().1.join("starts")).ok()?;
            (starts.lines().count() == count).then_some(())
        });
    }

    /// Simulates an unmounted disk by leaving an empty directory.
    fn unmount(&self) {
        fs::rename(self.0.path("agent/volumes"), self.0.path("disk")).unwrap();
        fs::create_dir(self.0.path("agent/volumes")).unwrap();
    }

    fn mount(&self) {
        fs::rename(self.0.path("disk"), self.0.path("agent/volumes")).unwrap();
    }

    fn until_status(&self, is_missing: bool) {
        until("the status is right about the volume", || {
            let status = says(&self.0, &["status"]);
            (status.contains("The data of volume 'data' of /db") == is_missing).then_some(())
        });
    }

    /// Makes the app's task fail to start. The launch backoff after this failure is longer than the
    /// test's timeout.
    fn fail_to_start(&self, service: &Api) -> String {
        says(&self.0, &["scale", "db", "1", "--yes", "--no-wait"]);
        until("the launch fails", || {
            let app = service.get("/v2/apps/db").json();
            let message = app["app"]["lastTaskFailure"]["message"].as_str()?;
            Some(message.to_owned())
        })
    }

    fn with_stopped_app(&self) -> String {
        let mut app = app("echo start >> data/starts; exec sleep 600");
        app["backoffSeconds"] = json!(250);
        (self.0.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
        says(&self.0, &["run", &file(&self.0, &app)]);
        self.until_starts(1);
        says(&self.0, &["scale", "db", "0", "--yes"]);
        let saved = self.0.path("db.tar").display().to_string();
        says(&self.0, &["volumes", "save", "db", &saved]);
        saved
    }
}

const SERVICE: [&str; 2] = ["--mesos_role=services", "--task_min_uptime=0"];

#[test]
fn an_app_waits_for_a_disk_that_is_not_mounted() {
    let mut site = Site(Cluster::pair(&[], &[]));
    let service = site.0.service(&SERVICE);
    let saved = site.with_stopped_app();
    let (archive, (id, directory)) = (fs::read(&saved).unwrap(), site.volume());
    let problem = format!("{} does not exist", directory.display());
    site.0.agents[0].kill();
    site.unmount();
    site.0.agents[0].start();
    site.0.until_agents();

    let (code, _, errors) = run(&site.0, &["volumes", "save", "db", &saved, "--force"]);
    assert!(code == 1 && errors.contains(&problem), "{errors}");
    assert!(fs::read(&saved).unwrap() == archive);
    site.until_status(true);
    let (code, checked, _) = run(&site.0, &["check"]);
    assert!(code == 2 && checked.contains(&problem), "{checked}");
    assert!(says(&site.0, &["why", "/db"]).contains("Mount its disk"));
    assert!(says(&site.0, &["volumes"]).contains("missing"));
    assert!(site.0.agents[0].log_text().contains(&problem));
    let preview = until("predictions know of the missing data", || {
        let (code, preview, _) = run(&site.0, &["scale", "db", "1", "--dry-run", "--must-fit"]);
        (code == 8 && preview.contains("Does not fit")).then_some(preview)
    });
    assert!(preview.contains("persistent volume on"), "{preview}");
    let (code, out, _) = run(
        &site.0,
        &["rehearse", "--scale=/db=1", "--runs=1", "--within=1min"],
    );
    assert!(
        code == 1 && out.contains("volume of /db is missing"),
        "{out}"
    );

    let message = site.fail_to_start(&service.api);
    assert!(message.contains(&problem), "{message}");
    site.mount();
    site.until_starts(2);
    site.until_status(false);

    says(&site.0, &["scale", "db", "0", "--yes"]);
    site.unmount();
    let wipe = format!("/v2/volumes/{id}");
    service.api.send("DELETE", &wipe, &[], "").expect(200);
    until("the agent has the operation", || {
        let log = site.0.agents[0].log_text();
        log.contains("is deleted as soon as").then_some(())
    });
    site.0.agents[0].kill();
    site.mount();
    site.0.agents[0].start();
    until("the deletion is audited", || {
        let audit = fs::read_to_string(site.0.path("agent/audit.jsonl")).ok()?;
        audit
            .contains(&format!("deleted volume {id}.0"))
            .then_some(())
    });
    assert!(!directory.exists());
}

#[test]
fn a_restore_or_a_wipe_ends_the_wait_for_lost_data() {
    let site = Site(Cluster::pair(&[], &[]));
    let service = site.0.service(&SERVICE);
    let saved = site.with_stopped_app();
    fs::remove_dir_all(site.volume().1).unwrap();
    site.fail_to_start(&service.api);
    site.until_status(true);
    says(
        &site.0,
        &["volumes", "restore", "db", &saved, "--yes", "--force"],
    );
    site.until_starts(2);

    says(&site.0, &["scale", "db", "0", "--yes"]);
    let (id, directory) = site.volume();
    fs::remove_dir_all(directory).unwrap();
    site.until_status(true);
    says(&site.0, &["volumes", "wipe", &id, "--yes"]);
    says(&site.0, &["scale", "db", "1", "--yes"]);
    site.until_starts(1);
    site.until_status(false);
}

#[test]
fn a_volume_that_fills_up_is_shown_before_its_task_is_killed() {
    if !is_root() {
        return;
    }
    let site = SecureCluster::start(&["--set=agent.container_disk_watch_interval=200ms"]);
    until("the scheduler is found", || {
        site.run(&["apps"]).status.success().then_some(())
    });
    let path = site.path("db.json");
    let mut app = app("head -c 19000000 /dev/urandom > data/file; exec sleep 600");
    app["enforceVolumeSize"] = json!(true);
    fs::write(&path, app.to_string()).unwrap();
    site.says(&["run", path.to_str().unwrap(), "--yes"]);
    let volume = until("the volume is measured", || {
        let volume: Value = site.says(&["volumes", "--json"]).parse().unwrap();
        (volume["paths"][0]["used_mib"] == 19).then_some(volume)
    });
    assert!(site.says(&["volumes"]).contains("19M (95%)"));
    assert!(site.says(&["status"]).contains("Volume 'data' of /db"));
    let checked = site.run(&["check"]);
    assert_eq!(checked.status.code(), Some(1), "{checked:?}");
    let page = site.operator().get(site.master(), "/ui/apps/db");
    let page = page.text();
    assert!(page.contains("data (19 of 20 MiB used)"), "{page}");
    until("the task's page counts its volume", || {
        let tasks = site.operator().get(site.master(), "/tepui/v1/tasks").json();
        let framework = tasks["items"][0]["framework_id"].as_str()?;
        let path = format!(
            "/tepui/v1/tasks/{framework}/{}",
            volume["task_id"].as_str()?
        );
        let task = site.operator().get(site.master(), &path).json();
        (task["used"]["disk"].as_f64()? >= 18.0).then_some(())
    });
    let permissions = json!({ "may": ["view"], "apps": ["/other/%"] });
    let other = site.bearer(&site.principal("other", &permissions));
    assert_eq!(other.get(site.agent(), "/volumes").json(), json!([]));

    let id = volume["paths"][0]["persistence_id"].as_str().unwrap();
    let more = site.hosts[0].path(format!("agent/volumes/roles/services/{id}/more"));
    fs::write(more, vec![1; 3 << 20]).unwrap();
    until("the kill names the volume", || {
        let app = site.operator().get(site.service(), "/v2/apps/db").json();
        let message = app["app"]["lastTaskFailure"]["message"].as_str()?;
        message
            .contains(&format!("for volume '{id}'"))
            .then_some(())
    });
}
