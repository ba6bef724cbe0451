//! The steps of the guide "When a host is lost".

use super::{RECORD_START, Site, volume};
use crate::support::cluster::{Cluster, free_address};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::process::Command;

/// An app whose volume `id` is on `host`, which is host 1 or 2.
struct Database {
    id: String,
    host: usize,
}

impl Site {
    fn definition(&self, id: &str) -> String {
        self.file(&json!({
            "id": id,
            "cmd": format!("{RECORD_START}; exec sleep 9999"),
            "cpus": 0.1,
            "mem": 32,
            "constraints": [["hostname", "UNLIKE", self.cluster.hosts[0].ip]],
            "container": { "type": "MESOS", "volumes": [volume(10)] },
        }))
    }

    fn database(&self, id: &str) -> Database {
        (self.cluster).says(&["run", &self.definition(id), "--yes"]);
        self.until_used(id, 1)
    }

    /// Waits until the app is running, and its volume records `starts` task starts.
    fn until_used(&self, app: &str, starts: usize) -> Database {
        until(&format!("{app} has started {starts} times"), || {
            let mut all = self.volumes().into_iter();
            let used = all.find(|one| one["appId"] == app && one["state"] == "used")?;
            let mut hosts = self.cluster.hosts.iter();
            let host = hosts.position(|host| used["host"] == *host.ip)?;
            let id = used["id"].as_str()?.to_owned();
            let found = self.starts(host, &id);
            let is_current = found.len() == starts && used["taskId"] == *found[starts - 1];
            is_current.then_some(Database { id, host })
        })
    }

    fn ip(&self, host: usize) -> String {
        self.cluster.hosts[host].ip.clone()
    }

    /// Waits until the host's agent has rejoined. An agent that was marked gone first exits, and
    /// then joins as a new agent.
    fn until_rejoined<T>(&mut self, host: usize, what: &str, found: impl Fn(&Site) -> Option<T>) {
        self.power_on(host);
        until(what, || {
            let node = self.cluster.hosts[host].node.running.as_mut().unwrap();
            if node.child.try_wait().unwrap().is_some() {
                self.power_on(host);
            }
            found(self)
        });
    }

    fn check_code(&self) -> Option<i32> {
        self.cluster.run(&["check"]).status.code()
    }
}

#[test]
fn a_host_that_is_drained_and_marked_gone_stays_empty() {
    let mut site = Site::start(2, &[]);
    let db = site.database("/db");
    let ip = site.ip(db.host);
    let preview = site.output(&["drain", &ip, "--mark-gone", "--dry-run"]);
    assert!(preview.contains("/db has its data there"), "{preview}");
    assert!(preview.contains("This cannot be undone."), "{preview}");

    (site.cluster).says(&["drain", &ip, "--mark-gone", "--yes", "--wait"]);
    site.power_off(db.host);
    site.until_rejoined(db.host, "the new agent is deactivated", |site| {
        let agents = site.output(&["agents", "--state", "deactivated", "--json"]);
        agents.contains("agent_id").then_some(())
    });
    assert_eq!(site.starts(db.host, &db.id).len(), 1);

    site.cluster.says(&["reactivate", &ip, "--yes"]);
    assert_eq!(site.until_used("/db", 2).id, db.id);
}

#[test]
fn an_app_waits_for_its_host_also_after_mark_gone() {
    let mut site = Site::start(2, &[]);
    let db = site.database("/db");
    let ip = site.ip(db.host);
    site.power_off(db.host);
    let waits = format!("Its data is on {ip}, which has been unreachable since 20");
    site.until_output(&["why", "/db"], &waits);
    let status = site.until_output(&["status"], "unreachable since");
    assert!(status.contains(&format!("set-aside {}", db.id)), "{status}");
    assert_eq!(site.check_code(), Some(2));

    let preview = site.output(&["mark-gone", &ip, "--dry-run"]);
    assert!(preview.contains("/db has its data there"), "{preview}");
    site.cluster.says(&["mark-gone", &ip, "--yes"]);
    site.until_output(&["why", "/db"], "was marked gone at 20");
    assert_eq!(site.volumes().len(), 1);

    site.until_rejoined(db.host, "the app starts again", |site| {
        (site.starts(db.host, &db.id).len() == 2).then_some(())
    });
    assert_eq!(site.until_used("/db", 2).id, db.id);
}

#[test]
fn a_saved_file_replaces_a_lost_host_whose_volume_stays() {
    let mut site = Site::start(2, &[]);
    let db = site.database("/db");
    let file = site.cluster.path("db.tar").display().to_string();
    (site.cluster).says(&["volumes", "save", "/db", &file, "--live"]);
    site.cluster.says(&["restart", "/db", "--yes"]);
    site.until_used("/db", 2);
    let newest = site.starts(db.host, &db.id);

    site.power_off(db.host);
    site.until_output(&["why", "/db"], "unreachable since");
    let other = format!("--agent={}", site.ip(3 - db.host));
    (site.cluster).says(&["volumes", "restore", "/db", &file, &other, "--yes"]);
    assert_eq!(site.until_used("/db", 2).host, 3 - db.host);
    (site.cluster).says(&["mark-gone", &site.ip(db.host), "--yes"]);
    assert!(site.output(&["volumes"]).contains(" lost "));
    let refusal = site.output(&["volumes", "take-back", &db.id, "--yes"]);
    assert!(refusal.contains("so /db would stop"), "{refusal}");

    site.until_rejoined(db.host, "the volume has returned", |site| {
        (site.output(&["status"]).contains("earlier volume returned")).then_some(())
    });
    let preview = site.output(&["volumes", "take-back", &db.id, "--dry-run"]);
    assert!(preview.contains("also has later writes"), "{preview}");
    (site.cluster).says(&["volumes", "take-back", &db.id, "--yes"]);
    assert_eq!(site.until_used("/db", 3).id, db.id);
    assert_eq!(site.starts(db.host, &db.id)[..2], newest);
}

#[test]
fn a_volume_that_is_replaced_while_its_host_is_only_disconnected_does_not_expire() {
    let flags = [
        "--set=master.max_agent_ping_timeouts=900",
        "--set=master.agent_reregister_timeout=15mins",
    ];
    let mut site = Site::start(2, &flags);
    let db = site.database("/db");
    let file = site.cluster.path("db.tar").display().to_string();
    (site.cluster).says(&["volumes", "save", "/db", &file, "--live"]);
    site.cluster.says(&["scale", "/db", "0", "--yes"]);

    site.power_off(db.host);
    site.until_output(&["agents"], "disconnected");
    let other = format!("--agent={}", site.ip(3 - db.host));
    let preview = site.output(&["volumes", "restore", "/db", &file, &other, "--dry-run"]);
    (site.cluster).says(&["volumes", "restore", "/db", &file, &other, "--yes"]);
    (site.cluster).says(&["mark-gone", &site.ip(db.host), "--yes"]);
    site.until_output(&["volumes"], " lost ");
    assert!(preview.contains("is kept until you wipe it"), "{preview}");
}

#[test]
fn take_back_warns_if_no_instance_uses_the_recovered_volume() {
    let site = Site::start(2, &[]);
    let first = site.database("/db");
    let file = site.cluster.path("db.tar").display().to_string();
    (site.cluster).says(&["volumes", "save", "/db", &file, "--live"]);
    (site.cluster).says(&["volumes", "restore", "/db", &file, "--yes"]);
    site.cluster.says(&["scale", "/db", "2", "--yes"]);
    site.cluster.says(&["scale", "/db", "1", "--yes"]);
    let take_back = |state: &str, consent: &str| {
        let replaced = until("the app has such a volume", || {
            site.volumes().into_iter().find(|one| one["state"] == state)
        });
        let replace = format!("--replace={}", replaced["id"].as_str().unwrap());
        (site.cluster).says(&["volumes", "take-back", &first.id, &replace, consent])
    };
    assert!(site.output(&["volumes"]).contains("does not expire"));
    assert!(take_back("used", "--dry-run").contains("is kept until you wipe it"));
    assert!(take_back("idle", "--dry-run").contains("stays IDLE"));
    assert!(!take_back("used", "--dry-run").contains("stays IDLE"));
    assert!(take_back("idle", "--yes").contains("is idle: /db runs on other data"));

    let preview = site.output(&["volumes", "set-aside", &first.id, "--dry-run"]);
    assert!(preview.contains("No instance uses it"), "{preview}");
    (site.cluster).says(&["volumes", "set-aside", &first.id, "--yes"]);
    assert!(!take_back("used", "--yes").contains("is idle"));
    assert_eq!(site.until_used("/db", 2).id, first.id);
}

#[test]
fn without_a_keep_time_an_app_also_starts_empty_only_on_an_order() {
    let mut site = Site::start(2, &["--set=service.keep_volumes=0secs"]);
    let db = site.database("/db");
    site.power_off(db.host);
    site.until_output(&["why", "/db"], "unreachable since");
    let preview = site.output(&["mark-gone", &site.ip(db.host), "--dry-run"]);
    assert!(
        preview.contains("waits until the host returns"),
        "{preview}"
    );
    (site.cluster).says(&["mark-gone", &site.ip(db.host), "--yes"]);
    site.until_output(&["why", "/db"], "set-aside");
    (site.cluster).says(&["volumes", "set-aside", &db.id, "--yes"]);
    until("the app has a new volume", || {
        (site.until_used("/db", 1).id != db.id).then_some(())
    });

    site.until_rejoined(db.host, "the volume has returned", |site| {
        (site
            .output(&["why", "/db"])
            .contains("earlier volume returned"))
        .then_some(())
    });
    for verb in ["set-aside", "wipe"] {
        let refusal = site.output(&["volumes", verb, "/db", "--yes"]);
        assert!(refusal.contains("requires a volume's full ID"), "{refusal}");
    }
    (site.cluster).says(&["volumes", "set-aside", &db.id, "--yes"]);
    assert!(!site.output(&["status"]).contains("earlier volume"));
    assert_eq!(site.starts(db.host, &db.id).len(), 1);
}

#[test]
fn a_rescue_keeps_the_volumes_that_are_newer_than_its_backup() {
    let mut site = Site::start(2, &[]);
    let stale = site.database("/moved");
    site.save_masters();
    let new = site.database("/new");
    let to = format!("--to={}", site.ip(3 - stale.host));
    (site.cluster).says(&["volumes", "move", "/moved", &to, "--yes"]);
    let moved = site.until_used("/moved", 2);

    site.rescue();
    until("all three volumes are unknown", || {
        let all = site.volumes().into_iter();
        (all.filter(|one| one["state"] == "unknown").count() == 3).then_some(())
    });
    let status = site.until_output(&["status"], "/moved");
    assert!(status.contains("choose its data") && status.contains(&new.id));
    assert_eq!(site.check_code(), Some(2));
    let unclear = site.output(&["volumes", "take-back", "/moved", "--yes"]);
    assert!(unclear.contains("specify one by its ID"), "{unclear}");

    (site.cluster).says(&["run", &site.definition("/new"), "--yes", "--no-wait"]);
    (site.cluster).says(&["volumes", "take-back", &moved.id, "--yes"]);
    (site.cluster).says(&["volumes", "take-back", "/new", "--yes"]);
    assert_eq!(site.until_used("/moved", 3).id, moved.id);
    assert_eq!(site.until_used("/new", 2).id, new.id);
    assert_eq!(site.starts(stale.host, &stale.id).len(), 1);
}

#[test]
fn a_volume_outlives_a_teardown_and_its_wipe_is_recorded() {
    let site = Site::start(2, &[]);
    let db = site.database("/db");
    site.cluster.says(&["teardown", "marathon", "--yes"]);
    assert_eq!(site.until_used("/db", 2).id, db.id);

    site.until_scheduler_leads();
    site.cluster.says(&["scale", "/db", "0", "--yes"]);
    let wiped = site.cluster.says(&["volumes", "wipe", &db.id, "--yes"]);
    assert!(wiped.contains("Wiped"), "{wiped}");
    until("the directory is deleted", || {
        (!site.directory(db.host, &db.id).exists()).then_some(())
    });
    let event = format!("{} (persistent volume) was deleted: operation wiped", db.id);
    site.until_output(&["events"], &event);
    let line = format!(
        "volume {} of /db on {}, because a user wiped it",
        db.id,
        site.ip(db.host)
    );
    site.until_output(&["audit", "--json"], &line);
    let listed = (site.cluster.operator()).get(site.cluster.service(), "/v2/volumes");
    assert_eq!(listed.json()["reclaimsEarly"], false);
}

#[test]
fn status_says_how_to_free_a_volume_after_a_rescue_from_before_a_teardown() {
    let mut site = Site::start(1, &[]);
    let db = site.database("/db");
    site.save_masters();
    site.cluster.says(&["teardown", "marathon", "--yes"]);
    site.until_used("/db", 2);

    site.rescue();
    let newer = until("status names the newer framework", || {
        site.replaced_framework()
    });
    site.cluster.says(&["teardown", &newer, "--yes"]);
    assert_eq!(site.until_used("/db", 3).id, db.id);
}

#[test]
fn a_confirmation_says_whether_a_replaced_volume_can_be_deleted_early() {
    let mut cluster = Cluster::pair(&[], &["--resources=cpus:1;mem:256;disk:99"]);
    let service = cluster.service(&["--mesos_role=db", "--reclaim_volumes"]);
    let app = json!({
        "id": "/db", "cmd": "exec sleep 9999", "cpus": 0.1, "mem": 32,
        "container": { "type": "MESOS", "volumes": [volume(10)] },
    });
    until("the app is stored", || {
        (service.api.post("/v2/apps", &app).status == 201).then_some(())
    });
    let file = cluster.path("db.tar").display().to_string();
    until("the volume is saved", || {
        let saved = cluster.run(0, &["volumes", "save", "/db", &file, "--live"]);
        saved.status.success().then_some(())
    });
    let preview = cluster.says(0, &["volumes", "restore", "/db", &file, "--dry-run"]);
    let warning = "is deleted earlier if an app needs its disk space";
    assert!(!preview.contains(warning), "{preview}");
    cluster.add_agent(&["--resources=cpus:1;mem:256;disk:99"]);
    let to = &cluster.agents[1].api.0;
    let preview = cluster.says(0, &["volumes", "move", "/db", "--to", to, "--dry-run"]);
    assert!(preview.contains(warning), "{preview}");
}

#[test]
fn commands_pass_over_a_revoked_master() {
    let mut cluster = SecureCluster::start(&[]);
    let joined = [(); 2].map(|()| cluster.join("master", &[]));
    until("there are three masters", || {
        (cluster.says(&["masters"]).contains("1 of 3 may fail")).then_some(())
    });
    let leader = cluster.leader();
    let mut followers = joined.iter().map(|host| &cluster.hosts[*host]);
    let revoked = followers.find(|host| host.master != leader).unwrap();
    cluster.says(&["hosts", "revoke", &revoked.ip, "--yes"]);
    let masters = format!("--master={},{leader}", revoked.master);
    cluster.says(&["agents", &masters]);
}

#[test]
fn a_refused_clone_joins_with_its_volumes_only_by_order() {
    let resources = "--resources=cpus:1;mem:256;disk:99";
    let mut cluster = Cluster::pair(&[], &[resources]);
    let service = cluster.service(&["--mesos_role=db", "--keep_volumes=1days"]);
    let app = json!({
        "id": "/db", "cmd": "exec sleep 9999", "cpus": 0.1, "mem": 32,
        "container": { "type": "MESOS", "volumes": [volume(10)] },
    });
    until("the app is stored", || {
        (service.api.post("/v2/apps", &app).status == 201).then_some(())
    });
    let says = |cluster: &Cluster, words: &[&str], part: &str| {
        until(&format!("{words:?} prints {part}"), || {
            let output = cluster.run(0, words).stdout;
            String::from_utf8_lossy(&output)
                .contains(part)
                .then_some(())
        });
    };
    says(&cluster, &["apps"], "running");
    cluster.says(0, &["scale", "/db", "0", "--yes"]);
    let [from, to] = [0, 1].map(|index| cluster.work_dir("agent", index));
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
    let address = free_address();
    let mut clone = cluster.agent_node(&address, 1, &[resources]);
    clone.start();
    says(&cluster, &["status"], "is refused");

    let id = cluster.agent_id();
    cluster.agents[0].kill();
    cluster.says(0, &["mark-gone", &id, "--yes"]);
    // An agent exits when it learns that it was marked gone.
    clone.wait();
    clone.start();
    says(&cluster, &["status"], "--join_with_cloned_volumes");
    clone.kill();
    let mut clone = cluster.agent_node(&address, 1, &[resources, "--join_with_cloned_volumes"]);
    clone.start();
    cluster.run(0, &["scale", "/db", "1", "--yes", "--no-wait"]);
    says(&cluster, &["status"], "offers a copy");
}

#[test]
fn a_volume_moves_to_a_host_that_has_joined_under_a_new_id() {
    let mut site = Site::start(2, &[]);
    let db = site.database("/db");
    let other = 3 - db.host;
    site.power_off(other);
    std::fs::remove_dir_all(site.cluster.hosts[other].path("agent")).unwrap();
    site.power_on(other);
    until("the host is listed twice, and only once in use", || {
        let count = |words: &[&str]| site.output(words).matches(&site.ip(other)).count();
        let in_use = count(&["agents", "--state=in-use"]);
        (count(&["agents"]) == 2 && in_use == 1 && count(&["agents", "--state=away"]) == 1)
            .then_some(())
    });
    (site.cluster).says(&["volumes", "move", "/db", "--to", &site.ip(other), "--yes"]);
    assert_eq!(site.until_used("/db", 2).host, other);
}
