//! Backups in a directory outside the cluster, with the real restic.

use super::Site;
use crate::support::needs::available;
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_security::api;

struct Place {
    directory: tempfile::TempDir,
}

impl Place {
    fn new() -> Place {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("place")).unwrap();
        Place { directory }
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn enable(&self, site: &Site, more: &[&str]) -> String {
        let key = format!("--recovery-key-file={}", self.path("key"));
        site.output(
            &[
                &["backups", "enable", &self.path("place"), &key, "--yes"],
                more,
            ]
            .concat(),
        )
    }

    /// Reads a file with restic alone, as the guide does. `None` if the password is wrong.
    fn dump(&self, repository: &str, password: &str, file: &str) -> Option<String> {
        let mut restic = Command::new("restic");
        restic.env("RESTIC_PASSWORD", password.trim());
        restic.args([
            "--no-cache",
            "-r",
            &self.path(&format!("place/{repository}")),
        ]);
        let output = restic
            .args(["dump", "--no-lock", "latest", file])
            .output()
            .unwrap();
        (output.status.success()).then(|| String::from_utf8(output.stdout).unwrap())
    }
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory)
        .unwrap()
        .map(|one| one.unwrap().path());
    let nested = entries.map(|path| match path.is_dir() {
        true => files_below(&path),
        false => vec![path],
    });
    nested.flatten().collect()
}

impl Site {
    fn data(&self) -> PathBuf {
        let used = self.used_volume();
        self.directory(self.index_of(&used["host"]), used["id"].as_str().unwrap())
    }
}

#[test]
fn a_cluster_that_has_lost_all_hosts_is_restored_from_its_place() {
    if !available(&["restic"]) {
        return;
    }
    let place = Place::new();
    let mut lost = Site::start(1, &[]);
    let secret = lost.file(&json!("sesame"));
    lost.cluster
        .says(&["secret", "set", "db/password", "--file", &secret]);
    let viewer = lost
        .cluster
        .principal("viewer", &json!({ "may": ["view"], "apps": ["%"] }));
    let said = place.enable(&lost, &[]);
    assert!(said.contains("the cluster's state is saved"), "{said}");
    let cmd = "echo $PASSWORD >> data/rows; exec sleep 9999";
    let more = json!({ "backup": "daily", "env": { "PASSWORD": { "secret": "db/password" } } });
    lost.deploy_db(cmd, &more);
    until("the first backup is made", || lost.backups().pop());
    let data = lost.data();
    fs::write(data.join("late"), "row").unwrap();
    fs::set_permissions(data.join("late"), PermissionsExt::from_mode(0o640)).unwrap();
    fs::hard_link(data.join("late"), data.join("same")).unwrap();
    symlink("/etc", data.join("link")).unwrap();
    let owner = data.join("rows").metadata().unwrap().uid();
    lost.cluster.says(&["volumes", "backup", "/db"]);
    let host = lost.cluster.master();
    let page = lost.cluster.operator().get(host, "/ui/apps/db").text();
    assert!(
        page.contains("outside the cluster") && page.contains("do=back-up"),
        "{page}"
    );
    let dry_run = ["volumes", "restore", "/db", "--dry-run"];
    assert!(!lost.output(&dry_run).contains("db/password"));
    lost.cluster.says(&[
        "secret",
        "set",
        "db/password",
        "--file",
        &lost.file(&json!("sesame-2")),
    ]);
    assert!(
        lost.output(&dry_run)
            .contains("have changed since the backup: db/password")
    );
    lost.cluster.says(&["backups", "save"]);

    let key = fs::read_to_string(place.path("key")).unwrap();
    let password = place.dump("cluster", &key, "/passwords/apps/db").unwrap();
    assert_eq!(
        place.dump("apps/db", &password, "/data/late").unwrap(),
        "row"
    );
    assert_eq!(place.dump("cluster", &password, "/keys"), None);
    for host in &lost.cluster.hosts {
        for part in ["master", "agent", "service"] {
            let log = host.log(part);
            assert!(
                !log.contains(key.trim()) && !log.contains(&password),
                "{part}"
            );
        }
    }
    (0..2).for_each(|host| lost.power_off(host));

    let mut cluster = SecureCluster::new(None);
    let key_file = format!("--recovery-key-file={}", place.path("key"));
    cluster.init(&["--restore", &place.path("place"), &key_file, "--yes"]);
    let printed = cluster.hosts[0].printed();
    assert!(
        printed.contains("/db ") && printed.contains(" old ("),
        "{printed}"
    );
    let site = &mut Site { cluster };
    site.until_output(&["backups"], "waits for 1 more agent");
    site.cluster.join("agent", &[]);
    site.until_output(&["operations"], "succeeded");
    let data = site.data();
    until("the app has started again, with its secret", || {
        let rows = fs::read_to_string(data.join("rows")).unwrap();
        (rows.matches("sesame").count() == 2).then_some(())
    });
    let late = data.join("late").metadata().unwrap();
    assert_eq!((late.mode() & 0o7777, late.nlink()), (0o640, 2));
    assert_eq!(data.join("rows").metadata().unwrap().uid(), owner);
    assert_eq!(fs::read_link(data.join("link")).unwrap(), Path::new("/etc"));
    let as_viewer = site.cluster.bearer(&viewer);
    as_viewer
        .get(site.cluster.service(), "/v2/apps/db")
        .expect(200);

    lost.power_on(0);
    lost.until_output(
        &["backups", "save"],
        "another cluster has taken the place over",
    );
}

#[test]
fn each_revocation_is_saved_at_once_and_survives_a_restore() {
    if !available(&["restic"]) {
        return;
    }
    let place = Place::new();
    let mut lost = Site::start(1, &[]);
    let rights = json!({ "may": ["view"], "apps": ["%"] });
    let [kept, deleted, _] =
        ["kept", "deleted", "limited"].map(|name| lost.cluster.principal(name, &rights));
    place.enable(&lost, &[]);
    let master = lost.cluster.master();
    let hosts = lost.cluster.operator().get(master, api::HOSTS).json();
    let mut hosts = hosts.as_array().unwrap().iter();
    let agent = hosts.find(|host| host["master"].is_null()).unwrap();
    let states = || files_below(Path::new(&place.path("place/cluster/snapshots"))).len();
    for (path, body) in [
        (api::REVOKE, json!({ "id": agent["id"] })),
        (
            api::PRINCIPALS,
            json!([{ "name": "limited", "rights": {} }]),
        ),
        (api::DELETE_TOKEN, json!({ "id": deleted })),
    ] {
        let before = states();
        lost.cluster.post(path, &body);
        until("the revocation is saved", || {
            (states() > before).then_some(())
        });
    }
    (0..2).for_each(|host| lost.power_off(host));

    let mut cluster = SecureCluster::new(None);
    let key_file = format!("--recovery-key-file={}", place.path("key"));
    cluster.init(&["--restore", &place.path("place"), &key_file, "--yes"]);
    let status = |token: &str| {
        cluster
            .bearer(token)
            .get(cluster.master(), api::WHOAMI)
            .status
    };
    assert_eq!([status(&kept), status(&deleted)], [200, 401]);
}

#[test]
fn a_damaged_repository_is_left_and_no_task_gets_the_recovery_key() {
    if !available(&["restic"]) {
        return;
    }
    let place = Place::new();
    let site = Site::start(1, &[]);
    place.enable(&site, &[]);
    let command = "cat data/rows | gzip >$TEPUI_BACKUP_DIR/rows.gz";
    let policy = json!({ "backup": { "every": "daily", "command": command } });
    site.deploy_db("seq 50000 >data/rows; exec sleep 9999", &policy);
    until("the first backup is made", || site.backups().pop());

    for pack in files_below(Path::new(&place.path("place/apps/db/data"))) {
        fs::remove_file(pack).unwrap();
    }
    let said = site.output(&["backups", "verify"]);
    assert!(
        said.contains("restic cannot read the stored data"),
        "{said}"
    );
    let backups = until("the backup is replaced", || {
        Some(site.backups()).filter(|all| all.len() == 2)
    });
    assert_eq!(backups[0]["repository"], "apps/db__1");
    assert_eq!(backups[1]["state"], "damaged");

    fs::remove_file(site.data().join("rows")).unwrap();
    let said = site.output(&["volumes", "backup", "/db"]);
    assert!(said.contains("the command exited with status 1"), "{said}");
    let page = site
        .cluster
        .operator()
        .get(site.cluster.master(), "/ui/apps/db")
        .text();
    assert!(page.contains(r#"<b class="problem">Backups:"#), "{page}");
    site.cluster.says(&["volumes", "restore", "/db", "--yes"]);
    assert!(site.data().join("rows.gz").metadata().unwrap().len() > 1000);

    let name = "tepui-backups/_place";
    let said = site.output(&["secret", "delete", name, "--yes"]);
    assert!(said.contains("tepui backups enable"), "{said}");
    let thief =
        json!({ "id": "/thief", "cmd": "sleep 9999", "env": { "KEY": { "secret": name } } });
    site.cluster
        .says(&["run", &site.file(&thief), "--yes", "--no-wait"]);
    site.until_output(&["why", "/thief"], "have these secrets");
}
