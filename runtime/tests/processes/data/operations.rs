//! Moves and restores through the app scheduler's `/v2/operations`.

use super::{RECORD_START, Site, volume};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;

const OPERATIONS: &str = "/v2/operations";

impl Site {
    fn until_operation(&self, id: &str, field: &str) -> Value {
        let path = format!("{OPERATIONS}/{id}");
        until(&format!("{id} has its {field}"), || {
            let answer = self.cluster.operator().get(self.cluster.service(), &path);
            let operation = (answer.status == 200).then(|| answer.json())?;
            assert!(
                field == "result" || operation["result"].is_null(),
                "{operation}"
            );
            Some(operation[field].clone()).filter(|value| !value.is_null())
        })
    }

    /// The id of the volume in use, and the index of its host.
    fn volume_in_use(&self) -> (String, usize) {
        until("a task has started on its volume", || {
            let used = self
                .volumes()
                .into_iter()
                .find(|one| one["state"] == "used")?;
            let mut hosts = self.cluster.hosts.iter();
            let host = hosts.position(|one| used["host"] == *one.ip)?;
            let id = used["id"].as_str()?.to_owned();
            (used["taskId"] == *self.starts(host, &id).pop()?).then_some((id, host))
        })
    }
}

#[test]
fn the_scheduler_moves_and_restores_a_volume_without_a_client() {
    let site = Site::start(1, &[]);
    let cluster = &site.cluster;
    let file = site.file(&json!({
        "id": "/db", "cmd": format!("{RECORD_START}; exec sleep 9999"), "cpus": 0.1, "mem": 32,
        "container": { "type": "MESOS", "volumes": [volume(10)] },
    }));
    cluster.says(&["run", &file, "--yes"]);
    let (first, home) = site.volume_in_use();
    let program = site.directory(home, &first).join("program");
    fs::write(&program, "").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o4755)).unwrap();
    let saved = cluster.path("db.tar").display().to_string();
    cluster.says(&["volumes", "save", "/db", &saved, "--live"]);
    cluster.says(&["volumes", "backup", "/db"]);
    let admin = cluster.operator();
    let principal = |name, may, apps| {
        cluster.bearer(&cluster.principal(name, &json!({ "may": [may], "apps": [apps] })))
    };
    let owner = principal("owner", "run", "/db");
    let stranger = principal("stranger", "run", "/other");
    let service = cluster.service();
    let backups = admin.get(service, "/v2/backups").json();
    let other_agent = &backups["backups"][0]["agentId"];
    let succeeds = |id: &str| {
        let result = site.until_operation(id, "result");
        assert_eq!(result["outcome"], "succeeded", "{result}");
        let (volume, host) = site.volume_in_use();
        let program = site.directory(host, &volume).join("program");
        let has_set_id = program.metadata().unwrap().permissions().mode() & 0o4000 != 0;
        (host, site.starts(host, &volume).len(), has_set_id)
    };

    let order = json!({ "id": "move", "kind": "move", "volumeId": first, "agentId": other_agent });
    assert_eq!(stranger.post(service, OPERATIONS, &order).status, 403);
    for _ in 0..2 {
        let started = owner.post(service, OPERATIONS, &order);
        assert_eq!(started.status, 201, "{}", started.text());
    }
    assert_eq!(succeeds("move"), (1 - home, 2, false));
    let listed = stranger.get(service, OPERATIONS).json();
    assert_eq!(listed["operations"], json!([]));
    assert_eq!(stranger.get(service, "/v2/operations/move").status, 404);
    let audit = admin.get(service, "/security/audit").text();
    assert!(
        audit.contains("operation move: move a volume of /db"),
        "{audit}"
    );

    let order = json!({ "id": "backup", "kind": "restore", "appId": "/db" });
    let plan = admin
        .post(service, "/v2/operations?dryRun=true", &order)
        .json();
    assert_eq!(plan["backup"]["volumeId"], first, "{plan}");
    assert!(plan["volumes"][0]["replaces"]["keepSeconds"].is_null());
    assert_eq!(admin.post(service, OPERATIONS, &order).status, 201);
    assert_eq!(succeeds("backup"), (1 - home, 2, true));
    site.until_output(&["status"], "may have data that the app lacks");

    let control = |path: &str| owner.post(service, &format!("{OPERATIONS}/{path}"), &json!({}));
    let upload = |id: &str| {
        let order = json!({ "id": id, "kind": "restore", "appId": "/db", "upload": true });
        assert_eq!(owner.post(service, OPERATIONS, &order).status, 201);
        site.until_operation(id, "upload")
    };
    upload("cancelled");
    assert_eq!(
        control("cancelled/cancel").json()["result"]["outcome"],
        "cancelled"
    );
    upload("empty");
    assert_eq!(control("empty/uploaded").status, 200);
    assert_eq!(site.until_operation("empty", "result")["outcome"], "failed");
    let target = upload("file");
    assert_eq!(control("file/renew").status, 200);
    let agent = format!(
        "{}:{}",
        target["host"].as_str().unwrap(),
        target["agentPort"]
    );
    let path = target["path"].as_str().unwrap();
    until("the agent accepts the file", || {
        let sent = owner.send(&agent, "PUT", path, &[], &fs::read(&saved).unwrap());
        (sent.status == 200).then_some(())
    });
    assert_eq!(control("file/uploaded").status, 200);
    assert_eq!(succeeds("file"), (1 - home, 2, false));
    assert!(site.volumes().iter().all(|one| one["state"] != "spare"));
}
