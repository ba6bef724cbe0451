//! Tests how `tepui run` treats projects that are too large, and apps that are optional.

use super::pages::{file, run};
use crate::support::cluster::Cluster;
use crate::support::tepui;
use serde_json::json;
use std::process::Command;

const WEB: &str = "name: p\nservices:\n  web:\n    image: busybox\n";

fn cluster(agents: usize) -> (Cluster, impl Sized) {
    let site = Cluster::start(1, agents);
    let scheduler = site.service(&[]);
    let api = &site.masters[0].api;
    api.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    (site, scheduler)
}

/// A file with 500 services that have these keys.
fn services(keys: &str) -> String {
    let lines = (0..500).map(|index| format!("  s{index}: {{image: busybox, {keys}}}\n"));
    format!("name: p\nservices:\n{}", String::from_iter(lines))
}

/// Variables of which the last, `A16`, has 1 MiB.
fn doubling_variables() -> String {
    let lines = (0..16).map(|index| format!("A{}=$A{index}$A{index}\n", index + 1));
    format!("A0=0123456789abcdef\n{}", String::from_iter(lines))
}

#[test]
fn a_project_that_expands_is_refused_in_little_memory_and_time() {
    let (site, _scheduler) = cluster(0);
    let large = doubling_variables();
    let hosts = format!(
        "{WEB}    extra_hosts:\n      ? {}\n      : [{}]",
        "h".repeat(200_000),
        "1,".repeat(50_000)
    );
    let documents = |count| {
        let list = "1,".repeat(50_000);
        format!("{WEB}x-a: [{list}]\n{}", "---\nx-b: 1\n".repeat(count))
    };
    let config = services("configs: [a]") + "configs: {a: {content: $A16}}";
    let cases = [
        (services("env_file: .env"), &large, "32 MiB"),
        (services("environment: [A16]"), &large, "32 MiB"),
        (config, &large, "32 MiB"),
        (services("ports: [1001-2000]"), &large, "32 MiB"),
        (hosts, &large, "253 bytes"),
        (documents(150), &large, "32 MiB"),
        (documents(20_000), &large, "200 documents"),
        (WEB.into(), &"A=\"\"".repeat(260_000), "4 MiB"),
        (
            format!("{WEB}#{}", "a".repeat(2 << 20)),
            &large,
            "`include`",
        ),
    ];
    for (index, (text, variables, limit)) in cases.iter().enumerate() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("compose.yaml"), text).unwrap();
        std::fs::write(directory.path().join(".env"), variables).unwrap();
        // The limit on CPU time leaves room for a build without optimisations.
        let output = Command::new("sh")
            .args([
                "-c",
                "ulimit -v 524288; ulimit -t 15; exec \"$0\" run . --print",
            ])
            .arg(tepui().get_program())
            .env("TEPUI_MASTER", &site.masters[0].api.0)
            .current_dir(directory.path())
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        let is_refused = matches!(output.status.code(), Some(1 | 2));
        assert!(
            is_refused && errors.contains(limit),
            "{index}: {errors:.500}"
        );
    }
}

#[test]
fn a_definition_whose_aliases_outgrow_a_request_is_refused_as_too_large() {
    let (site, _scheduler) = cluster(0);
    let mut text = String::from("id: /a\ncmd: sleep 1\nx-0: &a0 [x, x, x, x, x, x, x, x, x]\n");
    for level in 1..=5 {
        let items = format!("*a{}, ", level - 1).repeat(9);
        text += &format!("x-{level}: &a{level} [{items}]\n");
    }
    let path = site.path("aliases.yaml");
    std::fs::write(&path, text).unwrap();
    let (code, _, errors) = run(&site, &["run", path.to_str().unwrap(), "--dry-run"]);
    assert!(code == 1 && errors.contains("/a is too large"), "{errors}");
}

#[test]
fn a_failed_optional_step_gives_a_warning_and_its_app_starts() {
    let (site, _scheduler) = cluster(1);
    let group = json!({ "id": "/shop", "apps": [
        { "id": "warm", "cmd": "exit 1", "step": true, "optional": true, "cpus": 0.1, "mem": 32 },
        {
            "id": "web", "cmd": "sleep 600", "dependsOn": { "warm": "completed" },
            "cpus": 0.1, "mem": 32,
        },
    ]});
    let path = file(&site, &group);
    for is_first in [true, false] {
        let (code, _, errors) = run(&site, &["run", &path, "--yes"]);
        assert_eq!(code, 0, "{errors}");
        assert!(
            errors.contains("optional app /shop/warm is not"),
            "{errors}"
        );
        assert_eq!(errors.contains("Done. /shop/web"), is_first, "{errors}");
    }
}
