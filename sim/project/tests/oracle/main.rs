//! Compares the reader with `docker-compose config` on images, commands, variables, mounts, ports
//! and dependencies.

use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_compose::{Deployed, Options, Service, Source};
use tepui_project::Disk;

const HOME: &str = "/home/user";

fn compose() -> Option<PathBuf> {
    let tools = std::env::var_os("TEPUI_TOOLS").map(PathBuf::from);
    let program = tools.map(|tools| tools.join("compose/bin/docker-compose"));
    let program = program.filter(|path| path.exists());
    if program.is_none() {
        tepui_needs::skip("Docker Compose is missing: run .ci/tools");
    }
    program
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

/// The compared facts of a service in Compose's output.
fn theirs(service: &Value) -> Value {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let set = entries(&service["environment"]).filter(|(_, value)| !value.is_null());
    let mounts = items(&service["volumes"]).iter().map(|one| {
        let source = text(&one["source"]);
        let target = text(&one["target"]);
        let (source, target) = (source.trim_end_matches('/'), target.trim_end_matches('/'));
        format!(
            "{} {source} {target} {}",
            text(&one["type"]),
            one["read_only"] == true
        )
    });
    let ports = items(&service["ports"]).iter().map(|one| {
        let published = text(&one["published"]);
        // Docker chooses one port of a range, and the reader takes the first.
        let published = published.split('-').next().unwrap().trim_start_matches('0');
        format!(
            "{}:{published}:{}/{}",
            text(&one["host_ip"]),
            one["target"],
            text(&one["protocol"])
        )
    });
    let awaited = entries(&service["depends_on"]).map(|(name, edge)| {
        (
            name.clone(),
            text(&edge["condition"])
                .split('_')
                .nth(1)
                .unwrap()
                .to_owned(),
        )
    });
    json!({
        "image": service["image"],
        "command": items(&service["command"]),
        "entrypoint": service["entrypoint"].as_array().map(|words| match &words[..] {
            [] => json!([""]),
            words => json!(words),
        }),
        "variables": BTreeMap::from_iter(set),
        "mounts": BTreeSet::from_iter(mounts),
        "ports": BTreeSet::from_iter(ports),
        "dependencies": BTreeMap::from_iter(awaited),
    })
}

fn ours(service: &Service, app: &Value, names: &BTreeMap<&str, &str>) -> Value {
    let mounts = service.mounts.iter().map(|one| {
        let source = match &one.source {
            Source::Volume(name) => format!("volume {name}"),
            Source::Anonymous => "volume ".into(),
            Source::Path(path) => {
                format!("bind {}", path.trim_end_matches('/'))
            }
            Source::Memory => "tmpfs ".into(),
        };
        format!(
            "{source} {} {}",
            one.target.trim_end_matches('/'),
            one.read_only
        )
    });
    let ports = service.ports.iter().map(|one| {
        let published = one
            .published
            .map(|port| port.to_string())
            .unwrap_or_default();
        format!(
            "{}:{published}:{}/{}",
            one.address, one.target, one.protocol
        )
    });
    let awaited = entries(&app["dependsOn"]).map(|(id, state)| (names[id.as_str()], state));
    json!({
        "image": app["image"],
        "command": items(&app["command"]),
        "entrypoint": app["entrypoint"],
        "variables": BTreeMap::from_iter(entries(&app["sealedEnv"])),
        "mounts": BTreeSet::from_iter(mounts),
        "ports": BTreeSet::from_iter(ports),
        "dependencies": BTreeMap::from_iter(awaited),
    })
}

/// The differences between both readings of `file`.
fn differences(compose: &Path, file: &Path) -> Vec<String> {
    let directory = file.parent().unwrap();
    let variables = [
        ("HOME", HOME),
        ("PWD", directory.to_str().unwrap()),
        ("FROM_SHELL", "shell"),
    ];
    let mut command = Command::new(compose);
    command.arg("--file").arg(file);
    let usual = directory.join("compose.override.yaml");
    if usual.exists() {
        command.arg("--file").arg(usual);
    }
    let output = command
        .args(["config", "--format=json"])
        .current_dir(directory)
        .env_clear()
        .envs(variables)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    // The output is a Compose file again, so it escapes dollar signs.
    let config: Value =
        serde_json::from_str(&String::from_utf8_lossy(&output.stdout).replace("$$", "$")).unwrap();
    let options = Options {
        environment: variables
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        allowed_paths: vec![
            directory
                .join("../..")
                .canonicalize()
                .unwrap()
                .display()
                .to_string(),
        ],
        ..Options::default()
    };
    let project = match tepui_compose::read(file.to_str().unwrap(), &Disk, &options) {
        Ok(loaded) => loaded.translate(&Deployed::default()),
        Err(refusal) => return vec![refusal.to_string()],
    };
    let services = project.services.iter().zip(items(&project.group["apps"]));
    let names = BTreeMap::from_iter(
        services
            .clone()
            .map(|(one, app)| (app["id"].as_str().unwrap(), &*one.name)),
    );
    let mut found = Vec::new();
    if names.len() != entries(&config["services"]).count() {
        found.push(format!("services: {names:?}"));
    }
    for (service, app) in services {
        let given = &config["services"][&service.name];
        let (mut theirs, ours) = (theirs(given), ours(service, app, &names));
        if theirs["image"].is_null() {
            // The registry decides on the name of a built image.
            theirs["image"] = ours["image"].clone();
        }
        // Compose adds dependencies for these keys, which are refused.
        if !given["volumes_from"].is_null()
            || given["network_mode"]
                .as_str()
                .is_some_and(|mode| mode.starts_with("service:"))
        {
            theirs["dependencies"] = ours["dependencies"].clone();
        }
        for (key, value) in entries(&theirs).filter(|(key, value)| ours[key] != **value) {
            found.push(format!(
                "{}.{key}: Compose has {value}, and the reader {}",
                service.name, ours[key]
            ));
        }
    }
    found
}

#[test]
fn the_rules_for_combining_files_agree() {
    let Some(compose) = compose() else { return };
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracle/project/compose.yaml");
    assert_eq!(differences(&compose, &file), Vec::<String>::new());
}

fn rows(path: &Path) -> Vec<Vec<String>> {
    let text = fs::read_to_string(path).unwrap();
    let rows = text
        .lines()
        .skip(1)
        .map(|line| line.split('\t').map(String::from).collect());
    rows.collect()
}

#[test]
#[ignore = "takes a minute, and needs the corpus in TEPUI_SHARED"]
fn public_files_agree() {
    let (compose, corpus) = (
        compose().unwrap(),
        tepui_needs::shared("compose/corpus").unwrap(),
    );
    let mut found = Vec::new();
    let valid = Vec::from_iter(
        rows(&corpus.join("ORACLE.tsv"))
            .into_iter()
            .filter(|row| row[1] == "yes"),
    );
    for row in &valid {
        let own = differences(&compose, &corpus.join(&row[0]));
        found.extend(own.iter().map(|text| format!("{}: {text}", row[0])));
    }
    println!("{} differences in {} files", found.len(), valid.len());
    assert!(
        found.is_empty() && !valid.is_empty(),
        "{}",
        found.join("\n")
    );
}
