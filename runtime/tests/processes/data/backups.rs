//! Scheduled backups of volumes, in a secure cluster.

use super::{Site, volume};
use crate::support::needs::available;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

impl Site {
    /// Deploys `/db` on a host without the master.
    pub(super) fn deploy_db(&self, cmd: &str, more: &Value) {
        let file = self.file(&self.db(cmd, more));
        self.cluster.says(&["run", &file, "--yes", "--timeout=90s"]);
    }

    fn db(&self, cmd: &str, more: &Value) -> Value {
        let mut app = json!({
            "id": "/db", "cmd": cmd, "cpus": 0.5, "mem": 256,
            "constraints": [["hostname", "UNLIKE", self.cluster.hosts[0].ip]],
            "container": { "type": "MESOS", "volumes": [volume(200)] },
        });
        (app.as_object_mut().unwrap()).extend(more.as_object().unwrap().clone());
        app
    }

    /// The backups that are not being deleted, the newest first.
    pub(super) fn backups(&self) -> Vec<Value> {
        let listed = until("the backups are listed", || {
            let output = self.cluster.run(&["volumes", "backups", "--json"]);
            output.status.success().then_some(output.stdout)
        });
        let listed = String::from_utf8(listed).unwrap();
        let all = listed.lines().map(|line| line.parse::<Value>().unwrap());
        all.filter(|one| one["state"] != "deleting").collect()
    }

    pub(super) fn index_of(&self, host: &Value) -> usize {
        let mut hosts = self.cluster.hosts.iter();
        hosts.position(|one| *host == *one.ip).unwrap()
    }

    pub(super) fn used_volume(&self) -> Value {
        let mut all = self.volumes().into_iter();
        all.find(|one| one["state"] == "used").unwrap()
    }

    fn archives(&self) -> usize {
        let directories = self
            .cluster
            .hosts
            .iter()
            .map(|one| one.path("agent/backups"));
        let files = directories.flat_map(|one| fs::read_dir(one).into_iter().flatten());
        let names = files.map(|file| file.unwrap().path());
        names
            .filter(|name| name.extension().unwrap() == "tar")
            .count()
    }

    fn sql(&self, programs: &str, sql: &str) -> String {
        let app = (self.cluster.operator()).get(self.cluster.service(), "/v2/apps/db");
        let tasks = app.json()["app"]["tasks"].take();
        let mut tasks = tasks.as_array().unwrap().iter();
        let task = tasks.find(|one| one["state"] == "TASK_RUNNING").unwrap();
        let port = task["ports"][0].to_string();
        let mut psql = Command::new(format!("{programs}/psql"));
        psql.args(["-XAtq", "-h", "127.0.0.1", "-U", "test", "-d", "postgres"]);
        let output = psql.args(["-p", &port, "-c", sql]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn one_command_restores_postgresql_after_the_loss_of_its_host() {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let newest = versions.map(|one| one.unwrap().path()).max();
    let programs = newest.unwrap_or_default().join("bin").display().to_string();
    if !available(&[&format!("{programs}/initdb")]) {
        return;
    }
    let mut site = Site::start(2, &[]);
    let cmd = format!(
        "[ -e data/pg ] || {programs}/initdb -N -U test --wal-segsize=1 data/pg; exec \
         {programs}/postgres -D data/pg -p $PORT0 -h 127.0.0.1 -k '' -B 128 -F"
    );
    let server = "-h 127.0.0.1 -p $PORT0 -U test";
    let command = format!("{programs}/pg_basebackup {server} -N -c fast -D $TEPUI_BACKUP_DIR/pg");
    let check = json!({
        "protocol": "COMMAND", "command": { "value": format!("{programs}/pg_isready {server}") },
        "intervalSeconds": 1, "delaySeconds": 0,
    });
    let backup = json!({ "every": "daily", "command": command });
    site.deploy_db(&cmd, &json!({ "backup": backup, "healthChecks": [check] }));
    until("the first backup is made", || site.backups().pop());

    site.sql(
        &programs,
        "create table rows as select generate_series(1, 20000) n",
    );
    site.cluster.says(&["volumes", "backup", "/db"]);
    site.sql(&programs, "insert into rows values (0)");
    let original = site.used_volume();
    let lost = site.index_of(&original["host"]);
    assert!(
        site.backups()
            .iter()
            .all(|one| one["host"] != original["host"])
    );

    site.power_off(lost);
    site.until_output(
        &["why", "/db"],
        "`tepui volumes restore /db` starts the app",
    );
    let said = site.cluster.says(&["volumes", "restore", "/db", "--yes"]);
    assert!(
        said.contains("from the backup of") && said.contains(" old."),
        "{said}"
    );
    assert_eq!(site.sql(&programs, "select count(*) from rows"), "20000\n");

    site.power_on(lost);
    site.until_output(&["status"], "Its earlier volume returned");
    let directory = site.directory(lost, original["id"].as_str().unwrap());
    assert!(directory.join("pg/PG_VERSION").exists());
}

#[test]
fn only_newer_backups_or_an_order_delete_a_backup() {
    let site = Site::start(1, &[]);
    let cmd = "echo row >> data/rows; exec sleep 9999";
    let command =
        "cp data/rows $TEPUI_BACKUP_DIR; test ! -e data/fail || { echo full >&2; false; }";
    let policy = |keep| json!({ "backup": { "every": "1s", "keep": keep, "command": command } });
    site.deploy_db(cmd, &policy(2));
    let audit = "/security/audit";
    until("the retention deletes a backup", || {
        let lines = site.cluster.operator().get(site.cluster.service(), audit);
        lines.text().contains("as many newer ones").then_some(())
    });

    let used = site.used_volume();
    let data = site.directory(1, used["id"].as_str().unwrap());
    fs::write(data.join("fail"), "").unwrap();
    site.until_output(&["status"], "the command exited with status 1: full");
    let check = site.cluster.run(&["check", "backup_problem"]);
    assert_eq!(check.status.code(), Some(1), "{check:?}");
    let good = site.backups();
    assert_eq!(good.len(), 2);
    let refusal = site.output(&["volumes", "backup", "/db"]);
    assert!(refusal.contains("status 1: full"), "{refusal}");

    let id = good[0]["id"].as_str().unwrap();
    let saved = site.cluster.path("db.tar").display().to_string();
    let permissions = json!({ "may": ["deploy"], "apps": ["%"], "users": ["nobody"] });
    let token = site.cluster.principal("ci", &permissions);
    let lowered = site.file(&site.db(cmd, &policy(1)));
    for words in [
        &["run", &lowered, "--yes"][..],
        &["volumes", "wipe-backup", id, "--yes"],
        &["volumes", "save-backup", id, &saved],
        &["volumes", "restore", "/db", "--yes"],
    ] {
        let mut command = site.cluster.command();
        let output = command
            .env("TEPUI_TOKEN", &token)
            .args(words)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(5), "{words:?}: {output:?}");
    }
    let agent = &site.cluster.hosts[1].agent;
    let guess = json!({ "ticket": "none" });
    (site
        .cluster
        .as_host(0)
        .post(agent, "/backups/transfer", &guess))
    .expect(403);

    let said = site.output(&["destroy", "/db", "--wipe", "--yes"]);
    assert!(said.contains("/db still has 2 backups"), "{said}");
    assert_eq!(site.backups(), good);
    site.cluster
        .says(&["volumes", "save-backup", "/db", &saved]);
    let content = Command::new("tar")
        .args(["-xOf", &saved, "data/rows"])
        .output();
    assert_eq!(content.unwrap().stdout, b"row\n");
    (site.cluster).says(&["volumes", "wipe-backup", "/db", "--all", "--yes"]);
    until("the files are deleted", || {
        (site.archives() == 0).then_some(())
    });
}

#[test]
fn a_rescue_finds_the_backups_and_no_restore_picks_an_older_one_by_itself() {
    let mut site = Site::start(1, &[]);
    site.deploy_db("echo row >> data/rows; exec sleep 9999", &json!({}));
    site.cluster.says(&["volumes", "backup", "/db"]);
    site.save_masters();
    site.cluster.says(&["volumes", "backup", "/db"]);
    let before = site.backups();
    site.rescue();
    let found = until("both backups are listed", || {
        let all = site.backups();
        (all.len() == 2 && all.iter().all(|one| one["state"] == "available")).then_some(all)
    });
    assert_eq!(
        (&found[0]["id"], &found[0]["origin"]),
        (&before[0]["id"], &json!("found"))
    );

    let newest = format!("agent/backups/{}.tar", found[0]["id"].as_str().unwrap());
    let newest = site.cluster.hosts[0].path(newest);
    let older = &found[1]["id"].as_str().unwrap()[..8];
    let advice = format!("tepui volumes restore /db --backup {older}");
    let mut bytes = fs::read(&newest).unwrap();
    bytes[600] ^= 1;
    fs::write(&newest, bytes).unwrap();
    site.until_output(&["volumes", "restore", "/db", "--yes"], &advice);
    site.until_output(&["status"], "is damaged");
    assert_eq!(site.backups()[0]["state"], "damaged");

    fs::remove_file(newest).unwrap();
    site.until_output(&["volumes", "restore", "/db", "--yes"], &advice);
    until("the spares are deleted", || {
        (site.volumes().len() == 1).then_some(())
    });
}
