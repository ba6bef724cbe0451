//! Files mean what they mean to Compose.

use super::{Tree, app, deployed, read, translate, web};
use crate::{Deployed, Options, Project};
use serde_json::json;

fn notes(project: &Project) -> String {
    Vec::from_iter(project.notes.iter().map(ToString::to_string)).join("\n")
}

#[test]
fn the_last_file_decides_on_each_target() {
    let file = |name: &str, size: u32| {
        web(&format!(
            "volumes: [{name}:/data]\ntmpfs: /run:size={size}m\n\
             secrets: [{{source: {name}, target: key}}]\nconfigs: [{{source: {name}, target: /c}}]"
        ))
    };
    let declared = "volumes: {live: , scratch: }\n\
                    secrets: &all {live: {content: live}, scratch: {file: missing}}\nconfigs: *all";
    let text = [
        file("live", 1) + declared,
        file("scratch", 2),
        file("live", 1),
    ]
    .join("\n---\n");
    let project = read(&[("compose.yaml", &text)]).unwrap();
    let web = app(&project, "web");
    assert_eq!(web["volumes"], json!([{"volume": "live", "path": "/data"}]));
    assert_eq!(web["tmpfs"], json!(["/run:size=1m"]));
    assert_eq!(web["sealedFiles"][0]["content"], "live");
    assert_eq!(web["sealedFiles"][1]["content"], "live");
}

#[test]
fn an_empty_value_keeps_the_earlier_one_except_for_commands_and_variables() {
    let first = web("user: a\nread_only: true\nmem_limit: 256m\ncommand: a\nenvironment: {A: a}");
    let second = web("user:\nread_only:\nmem_limit:\ncommand:\nenvironment: {A: }");
    let project = read(&[("compose.yaml", &first), ("compose.override.yaml", &second)]).unwrap();
    let web = app(&project, "web");
    assert_eq!(
        (&web["user"], &web["readOnly"]),
        (&json!("a"), &json!(true))
    );
    assert_eq!(web["resourceLimits"]["mem"], 256);
    assert!(web["command"].is_null() && web["sealedEnv"].is_null());
}

#[test]
fn each_file_of_variables_is_read_once() {
    let project = read(&[
        (
            "compose.yaml",
            &web("env_file: [first, second, first, absent]"),
        ),
        (
            "compose.override.yaml",
            &web("env_file: [{path: absent, required: false}]"),
        ),
        ("first", "FROM=first"),
        ("second", "FROM=second"),
    ]);
    assert_eq!(app(&project.unwrap(), "web")["sealedEnv"]["FROM"], "second");
}

#[test]
fn rare_forms_are_read_as_compose_reads_them() {
    let text = web("mem_limit: -1\nenv_file: [a, /dev/null]\nenvironment: {DAY: 2024-1-5}")
        + "include: [{path: part.yaml, env_file: /dev/null}]";
    let mut tree = Tree::of(&[("compose.yaml", &text), ("part.yaml", "services: {}")]);
    let mut with_file = |bytes: &[u8]| {
        tree.0.insert("/shop/a".into(), bytes.into());
        translate(&tree, &Options::default(), &Deployed::default())
    };
    let project = with_file(b"#\xe9\nA=\"\\0101\" # caf\xe9\n").unwrap();
    let variables = json!({ "A": "A", "DAY": "2024-01-05 00:00:00 +0000 UTC" });
    assert_eq!(app(&project, "web")["sealedEnv"], variables);
    assert_eq!(app(&project, "web")["resourceLimits"]["mem"], "unlimited");
    assert!(notes(&project).contains("DAY: changes its spelling"));
    let refusal = with_file(b"\nA=caf\xe9\n").unwrap_err();
    assert!(refusal.starts_with("a:2: A: ") && refusal.contains("UTF-8"));
    for bytes in [&b"A=1\rB=2\r"[..], b"# note\rA=1\r\n", b"A\rB=2"] {
        assert!(with_file(bytes).unwrap_err().contains("CR alone"));
    }
}

#[test]
fn a_volume_that_docker_would_share_is_noted() {
    for (name, is_noted) in [("shared_media", true), ("shop_media", false)] {
        let text = web("volumes: [a:/a]") + &format!("volumes: {{a: {{name: {name}}}}}");
        let notes = notes(&read(&[("compose.yaml", &text)]).unwrap());
        assert_eq!(notes.contains("a.name: is not shared"), is_noted, "{notes}");
    }
}

#[test]
fn a_service_without_restart_stays_stopped_after_it_has_succeeded() {
    let tree = Tree::of(&[("compose.yaml", &web("restart: always"))]);
    let always = translate(&tree, &Options::default(), &Deployed::default()).unwrap();
    assert!(app(&always, "web")["restartPolicy"].is_null());
    let running = deployed(&always, &tree);
    let tree = Tree::of(&[("compose.yaml", &web("tty: false"))]);
    let project = translate(&tree, &Options::default(), &running).unwrap();
    assert_eq!(app(&project, "web")["restartPolicy"], "on-failure");
    assert!(project.changes[0].text.contains("`restart: always`"));
    let again = translate(&tree, &Options::default(), &deployed(&project, &tree)).unwrap();
    assert!(again.changes.is_empty() && again.notes.is_empty());
    // The scheduler would refuse these with a restart policy.
    for lines in [
        "deploy: {mode: global}",
        "x-tepui: {step: true}",
        "x-tepui: {stableIdentity: true}",
        "x-tepui: {autoscale: {maxInstances: 2, cpu: 0.5}}",
        "x-tepui: {volumes: [{path: /data, size: 1Gi}]}",
    ] {
        let project = read(&[("compose.yaml", &web(lines))]).unwrap();
        assert!(app(&project, "web")["restartPolicy"].is_null(), "{lines}");
    }
}

#[test]
fn a_dependency_is_optional_unless_a_service_requires_it() {
    for condition in ["started", "healthy", "completed_successfully"] {
        let edge =
            format!("depends_on: {{a: {{condition: service_{condition}, required: false}}}}");
        let text = web(&edge) + "  a: {image: a}\n";
        let tree = Tree::of(&[("compose.yaml", &text)]);
        let project = translate(&tree, &Options::default(), &Deployed::default()).unwrap();
        assert_eq!(
            deployed(&project, &tree).apps["/shop/a"]
                .to_string()
                .matches("optional")
                .count(),
            1
        );
        assert_eq!(app(&project, "a")["optional"], true);
        for more in [
            "services: {b: {image: b, depends_on: [a]}}",
            "services: {web: {depends_on: [a]}}",
        ] {
            let project = read(&[("compose.yaml", &text), ("compose.override.yaml", more)]);
            assert!(app(&project.unwrap(), "a")["optional"].is_null(), "{more}");
        }
    }
}

#[test]
fn a_forgotten_profile_removes_no_service() {
    let text = web("tty: false") + "  mailer: {image: a, profiles: [workers]}";
    let tree = Tree::of(&[("compose.yaml", &text)]);
    let options = Options {
        profiles: vec!["workers".into()],
        ..Options::default()
    };
    let first = translate(&tree, &options, &Deployed::default()).unwrap();
    let refusal = translate(&tree, &Options::default(), &deployed(&first, &tree)).unwrap_err();
    assert!(refusal.contains("`--profile workers`"), "{refusal}");
    assert!(
        refusal.contains("`tepui destroy /shop/mailer`"),
        "{refusal}"
    );
}

#[test]
fn a_service_can_read_its_private_secret() {
    let with = |user: &str, keys: &str| {
        let text = web(&format!("user: {user}\nsecrets: [{{source: a, {keys}}}]"));
        read(&[("compose.yaml", &(text + "secrets: {a: {content: a}}"))]).unwrap()
    };
    for (keys, owner) in [
        ("mode: 0400", json!("1000:1000")),
        ("mode: 0400, gid: 5", json!("1000:5")),
        ("mode: 0440, gid: 5", json!("0:5")),
        ("mode: 0400, uid: 7", json!("7:0")),
        ("mode: 0444", json!(null)),
    ] {
        let project = with("'1000:1000'", keys);
        assert_eq!(
            app(&project, "web")["sealedFiles"][0]["owner"],
            owner,
            "{keys}"
        );
    }
    assert!(notes(&with("", "mode: 0400")).contains("only by root"));
}

#[test]
fn suggested_flags_can_be_pasted_into_a_shell() {
    for (lines, word) in [
        ("volumes: ['/srv/my data:/a']", "/srv/my data=volume"),
        (
            "volumes: ['./x$$(touch y);z:/a:ro']",
            "./x$(touch y);z=skip",
        ),
        ("env_file: \"../it's here\"", "/it's here"),
        ("profiles: [a b]", "a b"),
    ] {
        let text = web(lines) + "  other: {image: a}";
        let message = read(&[("compose.yaml", &text)]).map_or_else(|why| why, |one| notes(&one));
        let flag = message.split('`').nth(1).unwrap();
        assert_eq!(shlex::split(flag).unwrap()[1..], [word], "{message}");
    }
}

#[test]
fn many_services_can_extend_one_file() {
    let line = |index| format!("  s{index}: {{extends: {{file: base.yaml, service: web}}}}\n");
    let text = format!("services:\n{}", String::from_iter((0..250).map(line)));
    let project = read(&[("compose.yaml", &text), ("base.yaml", &web("tty: true"))]).unwrap();
    assert_eq!((project.services.len(), project.files.len()), (250, 2));
}

#[test]
fn another_spelling_reads_a_file_of_variables_again() {
    let project = read(&[
        ("compose.yaml", &web("env_file: [first, second]")),
        ("compose.override.yaml", &web("env_file: ./first")),
        ("first", "FROM=\u{a0}first"),
        ("second", "FROM=second"),
    ]);
    assert_eq!(app(&project.unwrap(), "web")["sealedEnv"]["FROM"], "first");
}

#[test]
fn an_item_with_reset_affects_no_other_item() {
    let first = web("volumes: [live:/data, !reset scratch:/data]") + "volumes: {live: , scratch: }";
    let project = read(&[("compose.yaml", &first)]).unwrap();
    assert_eq!(app(&project, "web")["volumes"][0]["volume"], "live");
    let second = web("volumes: [scratch:/data, !reset live:/data]");
    let project = read(&[("compose.yaml", &first), ("compose.override.yaml", &second)]).unwrap();
    assert_eq!(app(&project, "web")["volumes"][0]["volume"], "scratch");
}

#[test]
fn a_service_extends_all_of_another_file_and_can_replace_an_earlier_service() {
    let base = "\
services:
  inner: {image: base, volumes: [live:/data]}
  outer: {extends: inner, volumes: [scratch:/data], user: root}
---
services:
  outer: {user: app, read_only: true}";
    let first = web("tty: true") + "volumes: {live: , scratch: }";
    let second = "\
services:
  web: !override {extends: {file: base.yaml, service: outer}, volumes: [live:/data]}";
    let project = read(&[
        ("compose.yaml", &first),
        ("compose.override.yaml", second),
        ("base.yaml", base),
    ])
    .unwrap();
    let web = app(&project, "web");
    let found = json!([web["image"], web["user"], web["readOnly"], web["tty"]]);
    assert_eq!(found, json!(["base", "app", true, null]));
    assert_eq!(web["volumes"], json!([{"volume": "live", "path": "/data"}]));
}

#[test]
fn services_are_separate_if_their_networks_differ_in_docker() {
    let is_separate = |own: &str, networks: &str| {
        let text = web(own) + "  db: {image: db, networks: [back]}\nnetworks: " + networks;
        let project = read(&[("compose.yaml", &text)]).unwrap();
        !app(&project, "db")["segments"].is_null()
    };
    assert!(!is_separate("", "{back: {name: shop_default}}"));
    for networks in [
        "{front: , back: {name: shop_front}}",
        "{front: {external: true}, back: {name: front}}",
        "{front: {external: {name: all}}, back: {external: {name: all}}}",
    ] {
        assert!(!is_separate("networks: [front]", networks), "{networks}");
    }
    assert!(is_separate(
        "networks: [front]",
        "{front: , back: {name: front}}"
    ));
    assert!(is_separate(
        "network_mode: bridge",
        "{back: {name: shop_default}}"
    ));
}

#[test]
fn a_misspelt_network_or_optional_dependency_is_refused() {
    for (lines, why) in [
        ("networks: [frnt]", "networks have no frnt"),
        ("networks: {default: {alias: [a]}}", "Did you mean aliases?"),
        (
            "networks: [default]\nnetwork_mode: bridge",
            "cannot be combined",
        ),
        (
            "depends_on: {a: {required: false}}",
            "there is no service a",
        ),
    ] {
        let refusal = read(&[("compose.yaml", &web(lines))]).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn volumes_are_neither_joined_nor_split() {
    let with = |volumes: &str| {
        let text = web("volumes: [one:/a, two:/b]") + "volumes: " + volumes;
        read(&[("compose.yaml", &text)])
    };
    let joined = with("{one: , two: {name: one}}").unwrap_err();
    assert!(joined.contains("would share the volume one"), "{joined}");
    let split = with("{one: , two: {name: shop_one}}").unwrap_err();
    assert!(split.contains("is one volume with one"), "{split}");
    let same = with("{one: {name: all}, two: {name: all}}").unwrap();
    assert_eq!(same.group["volumes"], json!({ "all": {} }));
}

#[test]
fn the_run_that_separates_running_services_says_so() {
    let tree = |lines: &str| {
        let text = web(lines) + "  db: {image: db}\nnetworks: {front: }";
        Tree::of(&[("compose.yaml", &text)])
    };
    let (connected, separate) = (tree(""), tree("networks: [front]"));
    let options = Options::default();
    let first = translate(&connected, &options, &Deployed::default()).unwrap();
    let second = translate(&separate, &options, &deployed(&first, &connected)).unwrap();
    assert!(second.changes[0].text.contains("stop reaching each other"));
    for running in [deployed(&second, &separate), Deployed::default()] {
        let project = translate(&separate, &options, &running).unwrap();
        assert!(project.changes.is_empty());
    }
}
