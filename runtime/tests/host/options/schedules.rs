//! Compose services that run on a schedule, or once.

use crate::support::{tepui, until};
use std::fs;

const COMPOSE: &str = r#"
name: shop
services:
  web:
    image: $IMAGE
    command: sleep 600
    x-tepui: {networks: [{mode: host}], rollout: {minUptimeSeconds: 0}}
  seed:
    image: $IMAGE
    profiles: [tools]
    command: sh -c 'echo seeded with $$PASSWORD; exit 3'
    environment: {PASSWORD: hunter2}
    x-tepui: {networks: [{mode: host}]}
"#;

const REPORT: &str = r#"
  report:
    image: $IMAGE
    command: sh -c 'echo report $$VERSION'
    environment: {VERSION: one}
    x-tepui: {networks: [{mode: host}], schedule: "0 3 1 1 *"}
"#;

#[test]
fn jobs_follow_the_releases_of_their_project() {
    let name = "jobs_follow_the_releases_of_their_project";
    super::with_server_in(module_path!(), name, |site, image, _| {
        let directory = tempfile::tempdir().unwrap();
        let run = |line: &str, code: i32| {
            let mut command = tepui();
            command.args(line.split(' ')).current_dir(directory.path());
            command.env("TEPUI_MASTER", site.host.master());
            let output = command.env("IMAGE", image).output().unwrap();
            assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        };
        let deploy = |more: &str, code: i32| {
            let text = format!("{COMPOSE}{more}");
            fs::write(directory.path().join("compose.yaml"), text).unwrap();
            run("run . --timeout=2m --yes", code)
        };
        until("the masters find the schedulers", || {
            let lists = ["apps", "jobs"].map(|list| site.host.run(0, &[list]));
            lists.iter().all(|list| list.status.success()).then_some(())
        });

        let refusal = deploy(&REPORT.replace("0 3 1 1 *", "often"), 1);
        assert!(refusal.contains("x-tepui.schedule"), "{refusal}");
        deploy(REPORT, 0);
        assert!(run("run --job shop-report --yes", 0).contains("report one"));
        assert!(run("jobs shop-report --json", 0).contains("@sha256:"));

        assert!(run("run . --service seed", 3).contains("seeded with hunter2"));
        assert!(run("run . --service seed -- echo other", 0).contains("other"));
        assert!(run("run . -- true", 2).contains("--service"));
        assert!(!run("apps", 0).contains("seed"));

        run("disable shop-report --yes", 0);
        deploy(&REPORT.replace("one", "two"), 0);
        assert!(run("jobs", 0).contains("disabled"));
        run("enable shop-report --yes", 0);
        assert!(run("run --job shop-report --yes", 0).contains("report two"));

        deploy("", 0);
        assert!(!run("jobs", 0).contains("shop-report"));
        run("rollback /shop --yes", 0);
        assert!(run("run --job shop-report --yes", 0).contains("report two"));

        run("destroy --group /shop --yes", 0);
        until("the job is removed", || {
            (!run("jobs", 0).contains("shop-report")).then_some(())
        });
    });
}
