//! A Compose project through good and bad releases, with images from a registry.

use super::{Site, busybox};
use crate::installed::Registry;
use crate::support::{http_get, tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

const COMPOSE: &str = r#"
name: shop
x-common: &common
  image: $IMAGE
  x-tepui:
    networks: [{mode: host}]
    volumes: ["$OUT:/out"]
    rollout: {minUptimeSeconds: 0}
services:
  cache:
    <<: *common
    command: sh -c 'echo cache $$(cat /version) >>/out/log; exec sleep 600'
  migrate:
    <<: *common
    command: sh -c 'echo migrate $$(cat /version) >>/out/log; ! grep -q broken /version'
    depends_on: [cache]
  web:
    <<: *common
    command: sh -c 'echo web $$(cat /version) >>/out/log; exec sleep 600'
    depends_on: {migrate: {condition: service_completed_successfully}}
"#;

struct Shop<'a> {
    site: &'a Site,
    directory: &'a Path,
    out: PathBuf,
    image: String,
}

impl Shop<'_> {
    /// Runs `tepui` in the project, and returns both outputs.
    #[track_caller]
    fn tepui(&self, line: &str, code: i32) -> String {
        let mut command = tepui();
        command.args(line.split(' ')).current_dir(self.directory);
        command.env("TEPUI_MASTER", self.site.host.master());
        command.env("IMAGE", &self.image).env("OUT", &self.out);
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        text
    }

    #[track_caller]
    fn run(&self, code: i32) -> String {
        self.tepui("run . --yes --timeout=2m", code)
    }

    /// Waits until the tasks have logged these lines, and no others, since the last call.
    #[track_caller]
    fn has_started(&self, lines: &[&str]) {
        let log = self.out.join("log");
        let text = until("the tasks have logged their starts", || {
            let text = fs::read_to_string(&log).unwrap();
            (text.lines().count() >= lines.len()).then_some(text)
        });
        let mut logged = Vec::from_iter(text.lines());
        logged.sort_unstable();
        assert_eq!(logged, lines);
        fs::write(log, "").unwrap();
    }

    /// The newest release is first.
    fn releases(&self, project: &str) -> Vec<Value> {
        let listed = self.tepui(&format!("releases {project} --json"), 0);
        let listed: Value = listed.parse().unwrap();
        listed["items"].as_array().unwrap().clone()
    }
}

#[test]
fn a_project_ends_on_one_release() {
    if !super::is_apart(module_path!(), "a_project_ends_on_one_release") {
        return;
    }
    let registry = Registry::start();
    let builder = busybox();
    let push = |version: &str| registry.push(builder.write("/version", version), "lib/app:1", &[]);
    let site = Site::start();
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("compose.yaml"), COMPOSE).unwrap();
    let mut shop = Shop {
        site: &site,
        directory: directory.path(),
        out: site.output("shop"),
        image: push("one"),
    };
    until("the masters find the scheduler", || {
        site.host.run(0, &["apps"]).status.success().then_some(())
    });
    let first = shop.tepui("run . --yes --timeout=2m --message=first", 0);
    assert!(first.contains("release 1 of /shop"), "{first}");
    shop.has_started(&["cache one", "migrate one", "web one"]);
    shop.run(0);
    assert_eq!(shop.releases("/shop").len(), 1);

    // A crash keeps the version, and only a release follows the tag.
    push("two");
    site.service
        .api
        .delete("/v2/apps/shop/web/tasks")
        .expect(200);
    shop.has_started(&["web one"]);
    assert!(shop.run(0).contains("has moved"));
    shop.has_started(&["cache two", "migrate two", "web two"]);

    shop.image.push('0');
    assert!(shop.run(1).contains("cannot be used"));
    shop.image.pop();
    shop.has_started(&[]);

    push("broken");
    let failed = shop.run(6);
    assert!(failed.contains("/shop/migrate"), "{failed}");
    until("the release is rolled back", || {
        (shop.releases("/shop")[0]["state"] == "rolled back").then_some(())
    });
    shop.has_started(&["cache broken", "cache two", "migrate broken"]);

    push("three");
    let repaired = shop.run(0);
    assert!(!repaired.contains("a step whose failed"), "{repaired}");
    shop.has_started(&["cache three", "migrate three", "web three"]);
    builder.set("Volumes", json!({ "/data": {} }));
    let data = registry.push(&builder, "lib/data:1", &[]);
    a_declared_volume_is_kept(&site, &data);

    drop(registry);
    assert!(shop.run(0).contains("keeps its digest"));
    shop.tepui("run . --yes --project=copy --images-from=/shop:2", 0);
    shop.has_started(&["cache two", "migrate two", "web two"]);
    let back = shop.tepui("rollback /shop --to=1 --yes", 0);
    assert!(back.contains("/shop/migrate: this step has run"), "{back}");
    shop.has_started(&["cache one", "web one"]);

    let releases = shop.releases("/shop");
    let states = Vec::from_iter(releases.iter().map(|one| one["state"].as_str().unwrap()));
    let good = "succeeded";
    assert_eq!(states, [good, good, "rolled back", good, good]);
    assert_eq!(releases[0]["images"], releases[4]["images"]);
    assert!(shop.tepui("releases /shop 1", 0).contains("first"));
    let page = http_get(site.host.master(), "/ui/releases?project=/shop").unwrap();
    assert!(String::from_utf8(page).unwrap().contains("Rollback to 1."));
    shop.tepui("rollback /shop --to=", 2);
    let recording = site.host.path("recording");
    let replay = tepui().args(["sim", "replay"]).arg(recording).output();
    assert!(replay.as_ref().unwrap().status.success(), "{replay:?}");
}

fn a_declared_volume_is_kept(site: &Site, image: &str) {
    let mut app = json!({
        "id": "/store", "image": image, "cpus": 0.1, "mem": 32, "instances": 2,
        "cmd": "test -e /data/file && echo kept >>/out/log; touch /data/file; exec sleep 600",
        "networks": [{ "mode": "host" }],
    });
    let out = site.output("store");
    app["volumes"] = json!([format!("{}:/out", out.display())]);
    let refusal = String::from_utf8(site.run(&app, &[]).stderr).unwrap();
    assert!(refusal.contains("Mount a volume at /data"), "{refusal}");
    app["instances"] = json!(1);
    assert!(site.deploy(&app).contains("gets a named volume"));
    let restarted = site.host.run(0, &["restart", "/store", "--yes"]);
    assert!(restarted.status.success(), "{restarted:?}");
    assert_eq!(super::logged(&out), "kept\n");
}
