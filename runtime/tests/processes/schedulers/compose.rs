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
    assert_refused(&site, &cases);
}

#[test]
fn a_project_that_repeats_a_name_or_a_word_is_refused_in_little_memory_and_time() {
    let (site, _scheduler) = cluster(0);
    let large = doubling_variables();
    let words = format!("A={}", "a ".repeat(450_000));
    let escaped = large.replace("0123456789abcdef", &"\x01".repeat(16));
    let list = |count: usize, start: &str, end: &str| {
        String::from_iter((0..count).map(|index| format!("{start}{index}{end},")))
    };
    let thirty = |keys: &str| {
        format!(
            "services: {{{}}}",
            list(30, "s", &format!(": {{image: a, {keys}}}"))
        )
    };
    let long = "a".repeat(400_000);
    let secrets = list(3_000, "{source: a, mode: 0400, target: t", "}");
    let secrets = format!("{WEB}    secrets: [{secrets}]\n");
    let owners = format!("{secrets}    user: $A15\nsecrets: {{a: {{content: a}}}}");
    let project = secrets.replace("name: p", "name: $A15") + "secrets: {a: {external: true}}";
    let volumes = list(5_000, "/", "");
    let service = format!("services:\n  ? {long}\n  : {{image: a, volumes: [{volumes}]}}");
    let network = services("networks: [z]").replacen("[z]", "[default]", 1);
    let network =
        format!("{network}networks:\n  z: {{name: n}}\n  ? {long}{long}\n  : {{name: n}}");
    let upload = format!("{WEB}    volumes: [./files:/x:ro]\n");
    let deep = format!("{upload}    tmpfs: /x{}", "/a".repeat(200_000));
    let points = format!("{upload}    tmpfs: [{}]", list(20_000, "/", ""));
    let cases = [
        (thirty("command: $A"), &words, "32 MiB"),
        (thirty("command: [$A15]"), &escaped, "1 MiB"),
        (owners, &large, "32 MiB"),
        (project, &large, "255 bytes"),
        (service, &large, "255 bytes"),
        (network, &large, "255 bytes"),
        (deep, &large, "32 MiB"),
        (points, &large, "32 MiB"),
        (
            WEB.to_owned() + &"--- {}\n".repeat(300),
            &large,
            "200 documents",
        ),
        (
            WEB.to_owned() + &"...\n{}\n".repeat(300),
            &large,
            "200 documents",
        ),
    ];
    assert_refused(&site, &cases);
}

/// Each case has a Compose file, its `.env`, and the limit that its refusal must name.
fn assert_refused(site: &Cluster, cases: &[(String, &String, &str)]) {
    for (index, (text, variables, limit)) in cases.iter().enumerate() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("files")).unwrap();
        std::fs::write(directory.path().join("files/one"), "").unwrap();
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
