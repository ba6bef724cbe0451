//! `tepui volumes`, and the resizing of volumes on real agents.

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::{WAIT_TIMEOUT, tepui, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use tepui_testkit::client::Api;
use tepui_testkit::http::{Connection, Response};

fn app(id: &str, cmd: &str, mem: u32, size: u32) -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": size } });
    let container = json!({ "type": "MESOS", "volumes": [volume] });
    json!({ "id": id, "cmd": cmd, "cpus": 1, "mem": mem, "container": container })
}

/// The volumes in this state, from the output of `tepui volumes --json`.
fn in_state(listed: &str, state: &str) -> Vec<Value> {
    let all = listed.lines().map(|line| line.parse::<Value>().unwrap());
    all.filter(|one| one["state"] == state).collect()
}

/// A volume's address at its agent.
fn endpoint(volume: &Value) -> String {
    let id = volume["id"].as_str().unwrap();
    format!("/volumes/archive?role=services&ids={id}.0")
}

/// A PostgreSQL database that runs as an app in a secure test cluster.
struct Database {
    site: SecureCluster,
    /// The directory with PostgreSQL's programs.
    programs: String,
}

impl Database {
    fn deploy(&self, mem: u32, size: u32) {
        let programs = &self.programs;
        let cmd = format!(
            "[ -e data/pg ] || {programs}/initdb -N -U test --wal-segsize=1 data/pg; exec \
             {programs}/postgres -D data/pg -p $PORT0 -h 127.0.0.1 -k '' -B 128"
        );
        let mut app = app("/shop/db", &cmd, mem, size);
        let check =
            json!({ "value": format!("{programs}/pg_isready -h 127.0.0.1 -p $PORT0 -U test") });
        app["healthChecks"] =
            json!([{ "protocol": "COMMAND", "command": check, "intervalSeconds": 1 }]);
        app["healthChecks"][0]["delaySeconds"] = json!(0);
        let path = self.site.path("db.json");
        fs::write(&path, app.to_string()).unwrap();
        (self.site).says(&["run", path.to_str().unwrap(), "--yes", "--timeout=90s"]);
    }

    fn ask(&self, sql: &str) -> String {
        let app = (self.site.operator()).get(self.site.service(), "/v2/apps/shop/db");
        let port = app.json()["app"]["tasks"][0]["ports"][0].to_string();
        let mut psql = Command::new(format!("{}/psql", self.programs));
        psql.args(["-XAtq", "-h", "127.0.0.1", "-U", "test", "-d", "postgres"]);
        let output = psql.args(["-p", &port, "-c", sql]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The count and the digest of all rows.
    fn rows(&self) -> String {
        self.ask("select count(*), md5(string_agg(text, '' order by n)) from rows")
    }

    fn volumes(&self, state: &str) -> Vec<Value> {
        in_state(&self.site.says(&["volumes", "--json"]), state)
    }

    /// Waits until the first agent has reserved this much memory and disk space.
    fn until_reserved(&self, amounts: [f64; 2]) {
        until("the reservation has its size", || {
            let agents = self.site.operator().get(self.site.master(), "/slaves");
            let reserved = &agents.json()["slaves"][0]["reserved_resources"]["services"];
            let found = ["mem", "disk"].map(|name| reserved[name].as_f64().unwrap_or(0.0));
            (found == amounts).then_some(())
        });
    }

    /// Rolls back to the app's first version, which specifies a smaller volume. The volume must
    /// keep its current size.
    fn visit_the_first_version(&self) {
        let versions = (self.site.operator()).get(self.site.service(), "/v2/apps/shop/db/versions");
        let first = json!({ "version": versions.json()["versions"][2] });
        let back =
            (self.site.operator()).call(self.site.service(), "PUT", "/v2/apps/shop/db", &first);
        back.expect(200);
        self.until_reserved([256.0, 128.0]);
        until("the return has ended", || {
            let running = self
                .site
                .operator()
                .get(self.site.service(), "/v2/deployments");
            (running.json() == json!([])).then_some(())
        });
        let listed = self.site.operator().get(self.site.service(), "/v2/volumes");
        assert_eq!(listed.json()["volumes"][0]["paths"][0]["sizeMiB"], 128);
        self.deploy(384, 128);
    }

    /// After a restore, uses the web UI to switch back to the replaced volume, and then to the
    /// restored volume again.
    fn recover_twice_in_the_web_ui(&self) {
        for count in ["0", "20000"] {
            let id = self.volumes("replaced")[0]["id"].take();
            let change = json!({ "do": "take-back", "app": "/shop/db", "volumes": id });
            let operator = self.site.operator();
            (operator.post(self.site.master(), "/tepui/v1/change", &change)).expect(200);
            until("the other volume serves", || {
                // Read the volume's state before the app's tasks. The single task seen afterwards
                // then cannot be the old task on the replaced volume.
                let is_used = self.volumes("used").iter().any(|one| one["id"] == id);
                let app = operator.get(self.site.service(), "/v2/apps/shop/db").json();
                (is_used
                    && app["app"]["tasks"][1].is_null()
                    && app["app"]["deployments"] == json!([])
                    && app["app"]["tasksHealthy"] == 1)
                    .then_some(())
            });
            assert_eq!(self.ask("select count(*) from rows").trim(), count);
        }
    }

    /// Runs a command with the token of a team.
    fn as_team(&self, token: &str, words: &[&str]) {
        let mut command = self.site.command();
        let output = command.env("TEPUI_TOKEN", token).args(words).output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    }
}

#[test]
fn postgresql_keeps_its_rows() {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let newest = versions.map(|one| one.unwrap().path()).max();
    let programs = newest.unwrap_or_default().join("bin").display().to_string();
    if !available(&[&format!("{programs}/initdb")]) {
        return;
    }
    let site = SecureCluster::start(&["--set=service.task_drain_time=0"]);
    until("the scheduler is found", || {
        site.run(&["apps"]).status.success().then_some(())
    });
    let mut db = Database { site, programs };
    db.deploy(256, 64);
    db.ask("create table rows as select n, md5(n::text) as text from generate_series(1, 20000) n");
    let rows = db.rows();
    assert!(rows.starts_with("20000|"), "{rows}");

    for (mem, size) in [(512, 128), (384, 128)] {
        db.deploy(mem, size);
        assert_eq!(db.rows(), rows);
        db.until_reserved([mem.into(), size.into()]);
    }
    db.visit_the_first_version();

    db.site.says(&["destroy", "/shop/db", "--yes"]);
    db.until_reserved([0.0, 128.0]);
    let kept = db.volumes("kept").remove(0);
    let listed = db.site.operator().get(db.site.service(), "/v2/volumes");
    assert_eq!(listed.json()["keepSeconds"], 7 * 24 * 3600);

    let permissions = |may, apps| json!({ "may": [may], "apps": [apps], "users": ["nobody"] });
    let shop = db.site.principal("shop", &permissions("run", "/shop/%"));
    for (name, may, apps) in [("bank", "run", "/bank/%"), ("guest", "view", "%")] {
        let other = db
            .site
            .bearer(&db.site.principal(name, &permissions(may, apps)));
        for method in ["GET", "PUT"] {
            (other.send(db.site.agent(), method, &endpoint(&kept), &[], b"")).expect(403);
        }
    }
    let saved = db.site.path("db.tar").display().to_string();
    db.as_team(&shop, &["volumes", "save", "/shop/db", &saved]);
    let audit = (db.site.operator()).get(db.site.agent(), "/security/audit?principal=shop");
    assert!(audit.text().contains("volume shop_db."), "{}", audit.text());
    db.as_team(&shop, &["volumes", "take-back", "/shop/db", "--yes"]);
    assert_eq!(db.rows(), rows);

    db.ask("delete from rows");
    db.as_team(&shop, &["volumes", "restore", "/shop/db", &saved, "--yes"]);
    assert_eq!(db.rows(), rows);

    let small = db.site.join("agent", &["--set=agent.resources=mem:300"]);
    let to = &db.site.hosts[small].agent;
    let refused = (db.site).run(&["volumes", "move", "/shop/db", "--to", to, "--yes"]);
    let errors = String::from_utf8_lossy(&refused.stderr);
    assert!(errors.contains("lacks free memory"), "{errors}");
    db.recover_twice_in_the_web_ui();

    db.ask("insert into rows values (0, 'after the backup')");
    let rows = db.rows();
    let second = db.site.join("agent", &[]);
    let to = &db.site.hosts[second].agent;
    db.as_team(&shop, &["volumes", "move", "/shop/db", "--to", to, "--yes"]);
    assert_eq!(db.rows(), rows);
    assert_ne!(db.volumes("used")[0]["agent_id"], kept["agent_id"]);

    for replaced in db.volumes("replaced") {
        let id = replaced["id"].as_str().unwrap();
        db.as_team(&shop, &["volumes", "wipe", id, "--yes"]);
    }
    db.until_reserved([0.0, 0.0]);
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

/// Restarts the agent while it is filling a spare volume, and returns that volume.
fn kill_during_a_fill(site: &mut Cluster, service: &Api, archive: &[u8]) -> Value {
    let volumes = site.path("agent/volumes");
    let wanted = json!({ "appId": "/notes", "agentId": site.agent_id() });
    service.post("/v2/volumes", &wanted).expect(201);
    let spare = until("the spare exists", || {
        in_state(&says(site, &["volumes", "--json"]), "spare").pop()
    });
    until("the agent is ready", || {
        (site.agents[0].api.get(&endpoint(&spare)).status == 200).then_some(())
    });
    until("nothing is staged", || {
        is_empty(&volumes.join("doomed")).then_some(())
    });
    let mut filling = Connection::open(site.agent(), WAIT_TIMEOUT).unwrap();
    let head = filling.head("PUT", &endpoint(&spare), &[], Some(archive.len()));
    filling
        .write_all(&[head.as_bytes(), &archive[..1 << 20]].concat())
        .unwrap();
    until("data has arrived", || {
        volumes.join("doomed/0/data/large").metadata().ok()
    });
    site.agents[0].kill();
    site.agents[0].start();
    until("the rest is deleted", || {
        is_empty(&volumes.join("doomed")).then_some(())
    });
    spare
}

fn begin_a_save(site: &Cluster, path: &str) -> Option<(Connection, Response)> {
    let mut connection = Connection::open(site.agent(), WAIT_TIMEOUT).unwrap();
    connection.send("GET", path, &[], b"");
    let head = Response::read_head(&mut connection.reader).unwrap();
    (head.status == 200).then_some((connection, head))
}

/// Checks that interrupting a save with Ctrl-C leaves no file behind.
fn interrupt_a_save(site: &Cluster, volume: &Value) {
    let directory = tempfile::tempdir().unwrap();
    // Occupy all of the agent's transfer slots, so that the save blocks until it is interrupted.
    let live = format!("{}&live=true", endpoint(volume));
    let _stalled = [(); 4].map(|()| until("a transfer begins", || begin_a_save(site, &live)));
    let mut save = tepui();
    save.args(["volumes", &site.master_flag(), "save", "notes", "--live"]);
    let mut save = save
        .arg(directory.path().join("notes.tar"))
        .spawn()
        .unwrap();
    until("the file is begun", || {
        (!is_empty(directory.path())).then_some(())
    });
    kill(Pid::from_raw(save.id().cast_signed()), Signal::SIGINT).unwrap();
    assert_eq!(save.wait().unwrap().code(), Some(130));
    assert!(is_empty(directory.path()));
}

#[test]
fn interrupted_transfers_leave_the_data_whole() {
    if !is_root() {
        return;
    }
    let mut site = Cluster::pair(&[], &["--task_users=ordinary"]);
    let service = site.service(&["--mesos_role=services", "--task_min_uptime=0"]);
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let mut app = app("notes", "touch data/$(id -un); exec sleep 600", 32, 64);
    says(&site, &["run", &file(&site, &app)]);
    let listed = |site: &Cluster, state| in_state(&says(site, &["volumes", "--json"]), state);
    let old = listed(&site, "used").remove(0);
    let volumes = site.path("agent/volumes");
    let directory = |id: &Value| volumes.join(format!("roles/services/{}.0", id.as_str().unwrap()));
    until("the task writes", || {
        directory(&old["id"]).join("nobody").metadata().ok()
    });
    // Write more than a connection's buffers can hold.
    fs::write(directory(&old["id"]).join("large"), vec![7; 40 << 20]).unwrap();

    let saved = site.path("notes.tar").display().to_string();
    let (code, _, errors) = run(&site, &["volumes", "save", "notes", &saved]);
    assert!(
        code == 1 && errors.contains("tepui scale /notes 0"),
        "{errors}"
    );
    site.agents[0].api.get(&endpoint(&old)).expect(409);
    says(&site, &["volumes", "save", "notes", &saved, "--live"]);
    let archive = fs::read(&saved).unwrap();

    interrupt_a_save(&site, &old);

    // Test a task that starts while the volume is being saved.
    says(&site, &["scale", "notes", "0", "--yes"]);
    let (mut saving, mut answer) = until("the volume is free", || {
        begin_a_save(&site, &endpoint(&old))
    });
    says(&site, &["scale", "notes", "1", "--yes"]);
    answer.read_body(&mut saving.reader).unwrap();
    assert!(answer.body.ends_with(b"a task has started on the volume"));

    // Test a truncated archive.
    fs::write(site.path("half.tar"), &archive[..archive.len() / 2]).unwrap();
    let half = site.path("half.tar").display().to_string();
    let (code, _, errors) = run(&site, &["volumes", "restore", "notes", &half, "--yes"]);
    assert!(code == 1 && errors.contains("truncated"), "{errors}");
    assert_eq!(says(&site, &["volumes", "--json"]).lines().count(), 1);

    let spare = kill_during_a_fill(&mut site, &service.api, &archive);
    assert!(!directory(&spare["id"]).exists());
    assert_eq!(listed(&site, "used")[0]["id"], old["id"]);

    // Now the restore succeeds. A task that runs as another user must then own the restored
    // directory.
    site.until_agents();
    says(&site, &["volumes", "restore", "notes", &saved, "--yes"]);
    app["user"] = json!("daemon");
    says(&site, &["run", &file(&site, &app), "--yes"]);
    let new = directory(&listed(&site, "used")[0]["id"]);
    let written = until("the task writes", || new.join("daemon").metadata().ok());
    assert_eq!(written.uid(), new.metadata().unwrap().uid());
    assert_eq!(fs::read(new.join("large")).unwrap(), vec![7; 40 << 20]);
    let refill = site.agents[0].api.send("PUT", &endpoint(&old), &[], "");
    assert!(refill.expect(409).text().contains("not empty"));

    let (code, _, hints) = run(&site, &["destroy", "notes", "--wipe", "--yes"]);
    let stays = format!("tepui volumes wipe {}", old["id"].as_str().unwrap());
    assert!(code == 0 && hints.contains(&stays), "{hints}");
}
