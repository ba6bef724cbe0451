//! A Compose project with a build, a step and uploaded files, through its releases.

use super::Site;
use crate::support::needs::available;
use crate::support::{tepui, until};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use tepui_testkit::docker::Engine;

const COMPOSE: &str = r#"
name: shop
x-common: &common
  build: {context: app, args: {BASE: $BASE}}
  environment: {PASSWORD: $PASSWORD}
  x-tepui: {networks: [{mode: host}], volumes: ["$OUT:/out"], rollout: {minUptimeSeconds: 0}}
services:
  migrate:
    <<: *common
    command: sh -c 'echo migrating; cat /version; ! grep -q broken /version'
  web_app:
    <<: *common
    user: web
    command: /conf/link
    volumes: [./conf:/conf:ro, ./cache:/conf/cache]
    depends_on: {migrate: {condition: service_completed_successfully}}
"#;

const START: &str = "#!/bin/sh
    touch /conf/new 2>/dev/null && exit; touch /conf/cache/new || exit
    echo $(cat /version /conf/deep/text) $PASSWORD >>/out/log; exec sleep 600";

struct Project<'a> {
    site: &'a Site,
    directory: &'a Path,
    engine: Engine,
    registry: &'a str,
}

impl Project<'_> {
    fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Runs `tepui` in the project, and returns both outputs.
    #[track_caller]
    fn tepui(&self, line: &str, code: i32) -> String {
        let mut command = tepui();
        command.args(line.split(' ')).current_dir(self.directory);
        command
            .env("TEPUI_MASTER", self.site.host.master())
            .env("TEPUI_REGISTRY", self.registry);
        command
            .env("DOCKER_HOST", format!("unix://{}", self.engine.socket()))
            .env("DOCKER_BUILDKIT", "0");
        let output = command.env("HOME", self.directory).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

#[test]
fn a_project_is_built_released_and_rolled_back() {
    if !available(&["dockerd", "docker"]) {
        return;
    }
    super::with_server_in(
        module_path!(),
        "a_project_is_built_released_and_rolled_back",
        |site, image, _| {
            let directory = tempfile::tempdir().unwrap();
            let project = Project {
                site,
                directory: directory.path(),
                engine: Engine::start(false).unwrap(),
                registry: image.split('/').next().unwrap(),
            };
            let out = site.output("shop");
            project.write("compose.yaml", COMPOSE);
            project.write(
                ".env",
                &format!("BASE={image}\nOUT={}\nPASSWORD=hunter2\n", out.display()),
            );
            project.write("app/Dockerfile", "ARG BASE\nFROM $BASE\nCOPY version /\n");
            project.write("app/version", "one\n");
            project.write("conf/start", START);
            project.write("conf/deep/text", "first\n");
            project.write("cache/seed", "");
            let start = project.directory.join("conf/start");
            fs::set_permissions(start, fs::Permissions::from_mode(0o700)).unwrap();
            symlink("start", project.directory.join("conf/link")).unwrap();
            until("the masters find the schedulers", || {
                let lists = ["apps", "jobs"].map(|list| site.host.run(0, &[list]));
                lists.iter().all(|list| list.status.success()).then_some(())
            });
            releases(&project, &out.join("log"));
        },
    );
}

fn releases(project: &Project<'_>, log: &Path) {
    const RUN: &str = "run . --mount ./cache=scratch --timeout=2m --yes";
    let has_started = |lines: &str| {
        until(lines, || {
            (fs::read_to_string(log).unwrap() == lines).then_some(())
        });
    };
    let preview = project.tepui(&format!("{RUN} --dry-run"), 0);
    assert!(
        preview.contains("Runs the step /shop/migrate") && !preview.contains("Building"),
        "{preview}"
    );
    project.tepui(RUN, 0);
    has_started("one first hunter2\n");
    let again = project.tepui(RUN, 0);
    assert!(
        again.contains("is unchanged") && !again.contains("Building"),
        "{again}"
    );
    let printed = project.tepui(&format!("{RUN} --print"), 0);
    project.write(
        "printed.json",
        &printed[..=printed.rfind("\n}").unwrap() + 1],
    );
    assert!(
        project
            .tepui("run printed.json --yes", 0)
            .contains("is unchanged")
    );
    let shown = project.tepui("apps /shop/web-app --json", 0);
    assert!(
        shown.contains("@sha256:") && shown.contains("PASSWORD") && !shown.contains("hunter2"),
        "{shown}"
    );
    let command = project.tepui("run --app /shop/web-app -- /bin/env", 0);
    assert!(command.contains("PASSWORD=hunter2"), "{command}");
    let command = project.tepui(
        "run --app /shop/web-app --env PASSWORD=other -- /bin/env",
        0,
    );
    assert!(command.contains("PASSWORD=other"), "{command}");

    let rehearsal = project.tepui("rehearse --restart /shop/web-app --runs 1 --at-least 0", 0);
    assert!(!rehearsal.contains("secret"), "{rehearsal}");

    project.write("conf/deep/text", "second\n");
    project.tepui(RUN, 0);
    project.tepui("rollback /shop/web-app --yes", 0);
    let history = "one first hunter2\none second hunter2\none first hunter2\n";
    has_started(history);

    project.write("app/version", "broken\n");
    let failure = project.tepui(RUN, 6);
    assert!(failure.contains("| migrating\n  | broken\n"), "{failure}");
    has_started(history);
    assert!(project.tepui("logs /shop", 0).contains("migrating"));
    project.tepui("destroy --group /shop --yes", 0);
    project.tepui("apps /shop", 3);
}
