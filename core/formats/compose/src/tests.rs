//! What becomes of projects. `tepui-project` compares the reading of their files with Compose's.

mod builds;
mod domains;
mod jobs;
mod meaning;

use crate::{Deployed, FileError, FileKind, Files, Options, Project, Scope, sealing};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Files by their paths below `/shop`. A text `-> TARGET` is a link, and `untracked` is unknown to
/// Git.
struct Tree(BTreeMap<String, Vec<u8>>);

impl Tree {
    fn of(files: &[(&str, &str)]) -> Tree {
        let file = |(name, text): &(&str, &str)| {
            (crate::files::join("/shop", name), text.as_bytes().to_vec())
        };
        Tree(files.iter().map(file).collect())
    }

    fn below<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a str> {
        let prefix = format!("{path}/");
        self.0
            .keys()
            .filter_map(move |name| name.strip_prefix(&prefix))
    }

    fn link(&self, path: &str) -> Option<String> {
        String::from_utf8(self.0.get(path)?.strip_prefix(b"-> ")?.to_vec()).ok()
    }
}

impl Files for Tree {
    fn real_path(&self, path: &str) -> String {
        self.link(path).unwrap_or_else(|| path.into())
    }

    fn kind(&self, path: &str) -> Result<FileKind, FileError> {
        Ok(match self.link(path) {
            Some(target) => FileKind::Link(target),
            None if self.0.contains_key(path) => FileKind::File {
                is_executable: false,
            },
            None if self.below(path).next().is_some() => FileKind::Directory,
            None => FileKind::Missing,
        })
    }

    fn read(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, FileError> {
        let bytes = self
            .0
            .get(&self.real_path(path))
            .ok_or(FileError::Missing(path.into()))?;
        Ok(bytes[..bytes.len().min(bytes_max)].to_vec())
    }

    fn list(&self, path: &str, _: usize) -> Result<Vec<String>, FileError> {
        let mut names = Vec::from_iter(
            self.below(path)
                .map(|rest| rest.split('/').next().unwrap().to_owned()),
        );
        names.dedup();
        Ok(names)
    }

    fn has_untracked(&self, path: &str) -> bool {
        self.below(path).any(|name| name == "untracked")
    }
}

fn translate(tree: &Tree, options: &Options, deployed: &Deployed) -> Result<Project, String> {
    let loaded = crate::read("/shop/compose.yaml", tree, options).map_err(|one| one.to_string())?;
    let project = loaded.translate(deployed);
    match project.refusals.first() {
        Some(refusal) => Err(refusal.to_string()),
        None => Ok(project),
    }
}

fn read(files: &[(&str, &str)]) -> Result<Project, String> {
    translate(&Tree::of(files), &Options::default(), &Deployed::default())
}

/// A file whose service `web` has these lines, from line 4.
fn web(lines: &str) -> String {
    format!(
        "services:\n  web:\n    image: nginx\n    {}\n",
        lines.replace('\n', "\n    ")
    )
}

fn app<'a>(project: &'a Project, id: &str) -> &'a Value {
    project.group["apps"]
        .as_array()
        .unwrap()
        .iter()
        .find(|app| app["id"] == id)
        .unwrap()
}

/// The project after it was sealed and read as a scheduler reads it.
fn deployed(project: &Project, tree: &Tree) -> Deployed {
    let mut group = project.group.clone();
    let scope = Scope::around("/shop/compose.yaml", tree, &[]);
    for unsealed in sealing::take(&mut group, &scope).unwrap() {
        unsealed.insert(&mut group, &unsealed.stand_in());
    }
    let apps = tepui_formats::apps(&group).unwrap();
    Deployed {
        apps: apps
            .iter()
            .map(|app| (app.id.to_string(), tepui_formats::write_app(app)))
            .collect(),
        volumes: group["volumes"]
            .as_object()
            .unwrap()
            .keys()
            .cloned()
            .collect(),
    }
}

const SHOP: &str = "\
services:
  db:
    image: postgres
    environment: {POSTGRES_PASSWORD: $PASSWORD}
    volumes: [./data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready}
  migrate:
    image: shop
    depends_on: {db: {condition: service_healthy}}
  web_app:
    image: shop
    ports: [8080:80]
    volumes: [./conf:/etc/shop:ro]
    depends_on: {migrate: {condition: service_completed_successfully}, db: {}}
";
const FILES: [(&str, &str); 3] = [
    ("compose.yaml", SHOP),
    (".env", "PASSWORD=hunter2\n"),
    ("conf/a.conf", "a\n"),
];

#[test]
fn a_project_becomes_a_valid_group_that_hides_its_variables() {
    let project = read(&FILES).unwrap();
    assert_eq!((project.id(), project.has_own_name), ("/shop", false));
    assert_eq!(app(&project, "migrate")["step"], true);
    let web = app(&project, "web-app");
    assert_eq!(
        web["dependsOn"],
        json!({ "db": "started", "migrate": "completed" })
    );
    assert_eq!(web["aliases"], json!(["web_app"]));
    assert_eq!(web["publish"], json!([{ "tcpPort": 8080, "port": 80 }]));
    assert_eq!(app(&project, "db")["volumes"][0]["volume"], "dir-data");
    let apps = deployed(&project, &Tree::of(&FILES)).apps;
    assert_eq!(
        apps["/shop/db"]["sealed"]["variables"],
        json!(["POSTGRES_PASSWORD"])
    );
    assert_eq!(
        apps["/shop/web-app"]["sealed"]["paths"],
        json!(["/etc/shop"])
    );
    assert!(!format!("{apps:?}").contains("hunter2"));
}

#[test]
fn files_as_people_save_them_give_the_same_group() {
    let clean = read(&FILES).unwrap().group;
    let utf16 = |text: &str| {
        "\u{feff}"
            .encode_utf16()
            .chain(text.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    let variants: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.replace('\n', "\r\n").into(),
        |text| format!("\u{feff}{text}").into(),
        |text| text.trim_end().into(),
        |text| format!("# note\n\n{}\n\n", text.replace('\n', "  \n")).into(),
        utf16,
    ];
    for (index, variant) in variants.iter().enumerate() {
        let mut tree = Tree::of(&FILES);
        for (name, text) in &FILES[..2] {
            tree.0.insert(format!("/shop/{name}"), variant(text));
        }
        let project = translate(&tree, &Options::default(), &Deployed::default());
        assert_eq!(project.unwrap().group, clean, "variant {index}");
    }
}

#[test]
fn each_refusal_has_its_place_and_an_alternative() {
    for (lines, key, advice) in [
        ("privileged: true", "privileged", "Remove it"),
        (
            "volumes: [/var/run/docker.sock:/s]",
            "volumes[0]",
            "--domain",
        ),
        (
            "volumes: [/srv/data:/data]",
            "volumes[0]",
            "--mount /srv/data=volume",
        ),
        (
            "volumes: [./nginx.conf:/etc/nginx.conf]",
            "volumes[0]",
            "Restore it",
        ),
        ("ports: [80:80]", "ports[0]", "--domain web="),
        ("ports: [5432:5432]", "ports[0]", "--port 5432=5432"),
        ("ports: [53:53/udp]", "ports[0]", "--port 53/udp=none"),
        ("build: https://a.example/b.git", "build", "clone"),
        ("network_mode: service:db", "network_mode", "pod"),
        ("enviroment: {A: b}", "enviroment", "environment"),
        ("command: ${A:?for the key}", "command", "for the key"),
        ("x-tepui: {health: /}", "x-tepui.health", "port"),
        ("x-tepui: {instanses: 2}", "x-tepui", "instances"),
    ] {
        let refusal = read(&[("compose.yaml", &web(lines))]).unwrap_err();
        assert!(
            refusal.starts_with(&format!("compose.yaml:4: services.web.{key}: ")),
            "{refusal}"
        );
        assert!(refusal.contains(advice), "{refusal}");
    }
    let driver = web("volumes: [a:/a]") + "volumes: {a: {driver: nfs}}";
    assert!(
        read(&[("compose.yaml", &driver)])
            .unwrap_err()
            .starts_with("compose.yaml:5: volumes.a.driver: ")
    );
}

#[test]
fn nothing_outside_the_project_is_read_without_consent() {
    for text in [
        web("env_file: ../private/a.env"),
        web("env_file: link"),
        web("volumes: [../private:/a:ro]"),
        web("volumes: [./link:/a:ro]"),
        web("extends: {file: ../private/b.yaml, service: base}"),
        web("secrets: [a]") + "secrets: {a: {file: ../private/a.env}}",
        web("tty: false") + "include: [../private/b.yaml]",
    ] {
        let tree = Tree::of(&[
            ("compose.yaml", &text),
            ("link", "-> /private/a.env"),
            ("../private/a.env", "A=b"),
            ("../private/b.yaml", "services: {base: {image: a}}"),
        ]);
        let mut options = Options::default();
        let refusal = translate(&tree, &options, &Deployed::default()).unwrap_err();
        assert!(refusal.contains("--allow-path"), "{refusal}");
        options.allowed_paths.push("/private".into());
        translate(&tree, &options, &Deployed::default()).unwrap();
    }
}

#[test]
fn no_guess_discards_writes() {
    let text = web("volumes: [./data:/data]");
    let empty = Tree::of(&[("compose.yaml", &text)]);
    let first = translate(&empty, &Options::default(), &Deployed::default()).unwrap();
    let used = Tree::of(&[("compose.yaml", &text), ("data/untracked", "rows")]);
    let refusal = translate(&used, &Options::default(), &Deployed::default()).unwrap_err();
    assert!(refusal.contains("--mount ./data=volume"), "{refusal}");
    // Another checkout follows the decision that the cluster has stored.
    let again = translate(&used, &Options::default(), &deployed(&first, &empty)).unwrap();
    assert_eq!(again.group, first.group);
    let tracked = read(&[("compose.yaml", &text), ("data/a", "a")]).unwrap();
    assert_eq!(app(&tracked, "web")["sealedFiles"][0]["scratch"], false);
}

#[test]
fn what_the_running_version_had_cannot_go_missing() {
    let running = deployed(&read(&FILES).unwrap(), &Tree::of(&FILES));
    let mut options = Options::default();
    let without_variables = Tree::of(&[FILES[0], FILES[2]]);
    let refusal = translate(&without_variables, &options, &running).unwrap_err();
    assert!(refusal.contains("--unset PASSWORD"), "{refusal}");
    let refusal = translate(&Tree::of(&FILES[..2]), &options, &running).unwrap_err();
    assert!(refusal.contains("./conf is missing"), "{refusal}");
    let other = Tree::of(&[("compose.yaml", &web("tty: false"))]);
    assert!(
        translate(&other, &options, &running)
            .unwrap_err()
            .contains("--replace")
    );
    options.may_be_unset.push("PASSWORD".into());
    translate(&without_variables, &options, &running).unwrap();
}

#[test]
fn every_input_has_a_limit() {
    let mut bomb = String::from("x-0: &a0 [a, a, a, a, a, a, a, a]\n");
    for level in 1..12 {
        bomb += &format!(
            "x-{level}: &a{level} [{}]\n",
            vec![format!("*a{}", level - 1); 8].join(", ")
        );
    }
    assert!(read(&[("compose.yaml", &(bomb + &web("tty: false")))]).is_err());
    let circle = read(&[("compose.yaml", "include: [compose.yaml]")]).unwrap_err();
    assert!(circle.contains("includes itself"), "{circle}");
    let circle = read(&[("compose.yaml", &web("extends: web"))]).unwrap_err();
    assert!(circle.contains("circle"), "{circle}");
    let large = "a".repeat(400 << 10);
    let repeated =
        Vec::from_iter((0..100).map(|index| format!("s{index}: {{image: a, env_file: a}}")));
    let repeated = format!("services: {{{}}}", repeated.join(", "));
    let total = read(&[("compose.yaml", &repeated), ("a", &format!("#{large}"))]).unwrap_err();
    assert!(total.contains("32 MiB"), "{total}");
    let upload = read(&[
        ("compose.yaml", &web("volumes: [./a:/a:ro]")),
        ("a", &large),
    ])
    .unwrap_err();
    assert!(
        upload.contains("360 KiB") && upload.contains("`build`"),
        "{upload}"
    );
}

#[test]
fn a_domain_takes_the_place_of_the_web_port() {
    let tree = Tree::of(&[("compose.yaml", &web("ports: [80:8000, 443:8443, 2222:22]"))]);
    let options = Options {
        domains: vec!["shop.example".parse().unwrap()],
        ..Options::default()
    };
    let project = translate(&tree, &options, &Deployed::default()).unwrap();
    let published =
        json!([{ "domain": "shop.example", "port": 8000 }, { "tcpPort": 2222, "port": 22 }]);
    assert_eq!(app(&project, "web")["publish"], published);
    let remark = project
        .locate("/apps(0)/publish(1)/tcpPort", "is taken.")
        .to_string();
    assert!(
        remark.starts_with("compose.yaml:4: services.web.ports[2]: is taken. To change it"),
        "{remark}"
    );
}

#[test]
fn native_definitions_are_not_taken_for_compose() {
    assert!(crate::is_compose("name: shop\nservices: {}"));
    assert!(crate::is_compose("services:\n\tbroken"));
    assert!(!crate::is_compose("id: /web\nservices: [a]"));
    assert!(!crate::is_compose("name: report\ncommand: a\ninclude: b"));
}

#[test]
fn a_database_on_a_host_path_stops_before_its_replacement_starts() {
    let pinned = "deploy: {placement: {constraints: [node.hostname == a]}}\nvolumes: [/srv/a:/a]";
    let text = web(&format!("{pinned}\npre_start: [{{command: a}}]")).replace("nginx", "postgres");
    // An override that repeats the file must not repeat its step.
    let project = read(&[("compose.yaml", &text), ("compose.override.yaml", &text)]).unwrap();
    assert_eq!(
        app(&project, "web")["upgradeStrategy"]["maximumOverCapacity"],
        0
    );
    assert_eq!(project.services.len(), 2);
}

#[test]
fn a_step_on_the_volume_of_a_database_leaves_no_extra_capacity_so_that_it_stops() {
    let text = web("volumes: [data:/data]\npre_start: [{command: a}]");
    let text = text.replace("nginx", "postgres") + "\nvolumes: {data: {}}\n";
    let project = read(&[("compose.yaml", &text)]).unwrap();
    let db = app(&project, "web");
    assert_eq!(db["upgradeStrategy"]["maximumOverCapacity"], 0);
    assert_eq!(db["dependsOn"]["web-pre-start-1"], "completed");
    // Other marks would change the projects that release 0.4.0 has deployed.
    for name in ["web", "web-pre-start-1"] {
        assert_eq!(app(&project, name)["volumes"][0]["concurrent"], true);
    }
}

#[test]
fn only_a_pull_policy_that_avoids_pulls_keeps_a_digest() {
    for (policy, keeps_digest) in [("always", false), ("missing", true), ("never", true)] {
        let text = web(&format!("pull_policy: {policy}"));
        let project = read(&[("compose.yaml", &text)]).unwrap();
        let label = &app(&project, "web")["labels"]["TEPUI_PULL_POLICY"];
        assert_eq!(label == "missing", keeps_digest, "{policy}");
    }
}

#[test]
fn the_variables_of_the_shell_count_wherever_they_are_used() {
    let text = web("environment: [URL=$URL]\nvolumes: [~/data:/data]");
    let tree = Tree::of(&[
        ("compose.yaml", &text),
        (".env", "URL=a:$KEY"),
        ("other", "URL=b\nCOMPOSE_FILE=a:b"),
    ]);
    let mut options = Options {
        mounts: vec!["/home/a/data=volume".parse().unwrap()],
        ..Options::default()
    };
    options.environment = [("KEY", "k"), ("HOME", "/home/a")]
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    let first = translate(&tree, &options, &Deployed::default()).unwrap();
    assert_eq!(app(&first, "web")["volumes"][0]["volume"], "dir-home-data");
    options.environment.remove("KEY");
    let refusal = translate(&tree, &options, &deployed(&first, &tree)).unwrap_err();
    assert!(refusal.contains("--unset KEY"), "{refusal}");
    options
        .environment
        .insert("COMPOSE_ENV_FILES".into(), "other".into());
    let project = translate(&tree, &options, &Deployed::default()).unwrap();
    assert_eq!(app(&project, "web")["sealedEnv"]["URL"], "b");
    options.has_found_file = true;
    let refusal = translate(&tree, &options, &Deployed::default()).unwrap_err();
    assert!(refusal.contains("COMPOSE_FILE"), "{refusal}");
}

#[test]
fn nested_keys_without_an_effect_are_noted() {
    let file = "\
name: shop
services:
  web:
    image: nginx
    ports: [{target: 80, published: 8081, mode: host}]
    volumes: [{type: volume, source: data, target: /data, consistency: cached}]
    configs: [site]
    networks: [back]
volumes: {data: {labels: {of: volume}}}
configs: {site: {content: text, labels: {of: config}}}
networks: {back: {attachable: true, labels: {of: network}}}
";
    let project = read(&[("compose.yaml", file)]).unwrap();
    let notes = Vec::from_iter(project.notes.iter().map(ToString::to_string)).join("\n");
    let keys = [
        ("mode", 1),
        ("consistency", 1),
        ("attachable", 1),
        ("labels", 3),
    ];
    for (key, count) in keys {
        let found = notes.matches(&format!("{key}: is ignored")).count();
        assert_eq!(found, count, "{key} in {notes}");
    }
}

#[test]
fn networks_become_segments_if_they_separate_services() {
    let segments = |networks: &str| {
        let file = format!(
            "\
services:
  web: {{image: web, networks: [front]}}
  api: {{image: api, networks: [front, back], pre_start: [{{command: migrate}}]}}
  db: {{image: db, networks: [back]}}
  vpn: {{image: vpn, x-tepui: {{networks: [{{mode: host}}]}}}}
networks: {networks}
"
        );
        let project = read(&[("compose.yaml", &file)]).unwrap();
        let ids = ["web", "api", "api-pre-start-1", "db", "vpn"];
        json!(ids.map(|id| &app(&project, id)["segments"]))
    };
    let both = ["back", "front"];
    let separate = json!([["front"], both, both, ["back"], null]);
    assert_eq!(segments("{front: {}, back: {}}"), separate);
    let one_network = segments("{front: {name: all}, back: {name: all}}");
    assert_eq!(one_network, json!([null, null, null, null, null]));
}
