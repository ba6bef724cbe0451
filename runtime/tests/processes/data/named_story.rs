//! Follows the named volumes of one group through the commands.

use super::{Site, volume};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// An app that runs `script`, and mounts `name` in its sandbox.
fn app(id: &str, script: &str, name: &str) -> Value {
    json!({
        "id": id, "cmd": format!("{script}; exec sleep 9999"), "cpus": 0.1, "mem": 32,
        "volumes": [{ "volume": name, "path": "files", "concurrent": true }],
    })
}

/// Two apps that share the volume `name`. Each records its start there.
fn shop(writer: &str, name: &str) -> Value {
    let apps = [writer, "web"].map(|id| app(id, &format!("touch files/{id}"), name));
    json!({ "id": "/shop", "volumes": { name: {} }, "apps": apps })
}

impl Site {
    fn deploy_shop(&self, definition: &Value) -> String {
        self.cluster.says(&["run", &self.file(definition), "--yes"])
    }

    /// Waits until a one-off command finds exactly these files in a volume.
    fn until_files(&self, name: &str, wanted: &[&str]) {
        let mount = format!("--volume={name}:files");
        until(&format!("{name} has {wanted:?}"), || {
            let output = self.cluster.run(&["run", &mount, "--", "ls files/"]);
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            text.lines().eq(wanted.iter().copied()).then_some(())
        });
    }

    /// The current copy of a named volume.
    fn named_row(&self, name: &str) -> Value {
        let rows = self.cluster.says(&["volumes", name, "--json"]);
        let mut rows = rows
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        rows.find(|row| row["named"]["current"] == true).unwrap()
    }
}

#[test]
fn the_data_of_a_group_survives_renames_removals_and_moves() {
    let site = Site::start(1, &[]);
    let cluster = &site.cluster;
    site.deploy_shop(&shop("api", "data"));
    site.until_files("/shop/data", &["api", "web"]);
    let list = site.until_output(&["volumes"], "/shop/api, /shop/web");
    assert!(!list.contains("versions"), "{list}");

    site.deploy_shop(&shop("backend", "data"));
    let all = ["api", "backend", "web"];
    site.until_files("/shop/data", &all);

    let renamed = site.file(&shop("backend", "files"));
    let dry_run = cluster.run(&["run", &renamed, "--dry-run"]);
    assert_eq!(
        (dry_run.status.code(), &*dry_run.stdout),
        (Some(5), &b""[..])
    );
    let refusal = site.output(&["run", &renamed, "--yes", "--force"]);
    assert!(refusal.contains("--start-empty /shop/files"), "{refusal}");
    assert!(
        refusal.contains("`tepui volumes rename /shop/data /shop/files`"),
        "{refusal}"
    );
    cluster.says(&["volumes", "rename", "/shop/data", "/shop/files", "--yes"]);
    site.deploy_shop(&shop("backend", "files"));
    site.until_files("/shop/files", &all);

    let empty = site.file(&json!({ "id": "/shop", "apps": [] }));
    let removal = site.output(&["run", &empty, "--yes"]);
    assert!(removal.contains("It stays unused"), "{removal}");
    site.until_output(&["status"], "No group defines the volume /shop/files");
    site.deploy_shop(&shop("backend", "files"));
    site.until_files("/shop/files", &all);

    let directory = cluster.path("import");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("imported"), "").unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
    let archive = cluster.path("files.tar.gz").display().to_string();
    let mut tar = Command::new("tar");
    let packed = tar.current_dir(&directory).args(["-czf", &archive, "."]);
    assert!(packed.status().unwrap().success());
    cluster.says(&["volumes", "import", "/shop/web", &archive, "--yes"]);
    let imported = ["backend", "imported", "web"];
    site.until_files("/shop/files", &imported);

    site.deploy_shop(&json!({
        "id": "/shop/db", "cpus": 0.1, "mem": 32,
        "cmd": "[ -e data/first ] && touch data/second; touch data/first; exec sleep 9999",
        "container": { "type": "MESOS", "volumes": [volume(10)] },
    }));
    let converted = cluster.says(&["volumes", "convert", "/shop/db", "--name=rows", "--yes"]);
    assert!(converted.contains("is now in /shop/rows"), "{converted}");
    site.until_files("/shop/rows", &["first", "second"]);

    let home = site.named_row("/shop/files")["host"].take();
    let other = cluster.hosts.iter().find(|host| home != *host.ip).unwrap();
    cluster.says(&["volumes", "move", "/shop/web", "--to", &other.ip, "--yes"]);
    assert_eq!(site.named_row("/shop/files")["host"], *other.ip);
    site.until_files("/shop/files", &imported);
}
