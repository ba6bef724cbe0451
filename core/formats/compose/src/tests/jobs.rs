//! Services with a schedule, and services that run once.

use super::{Tree, app, deployed, read, translate};
use crate::{Deployed, Once, Options, Project, Scope, sealing};
use serde_json::{Value, json};
use tepui_core::time::Wall;

const SHOP: &str = r#"
services:
  report:
    image: shop
    command: ./report --all
    environment: {PASSWORD: secret}
    volumes: [exports:/exports, /cache]
    networks: [back]
    mem_limit: 1g
    depends_on: [db]
    restart: always
    x-tepui: {schedule: "0 3 * * *", scheduleTimeZone: Europe/Berlin, retries: 5, concurrent: true,
      retryDelay: 30, maxCompletionTime: PT1H, env: {TOKEN: {secret: shop/token}}}
  db: {image: postgres, networks: [back]}
  web: {image: shop, build: ., networks: [front], ports: ["8080:80"]}
  seed:
    image: shop
    profiles: [tools]
    entrypoint: ./manage
    command: seed
    networks: [back]
    depends_on: [db]
networks: {front: {}, back: {}}
volumes: {exports: {}}
"#;

fn tree() -> Tree {
    Tree::of(&[("compose.yaml", SHOP), ("Dockerfile", "")])
}

fn options() -> Options {
    Options {
        registry: Some("registry.example".into()),
        ..Options::default()
    }
}

/// The only job, as `tepui run` sends it.
fn sealed_job(mut project: Project) -> Value {
    let build = project.builds[0].clone();
    project.set_image(&build, "built@sha256:1", Some("sources"));
    let tree = tree();
    let scope = Scope::around("/shop/compose.yaml", &tree, &[]);
    for one in sealing::take(&mut project.jobs.group, &scope).unwrap() {
        one.insert(&mut project.jobs.group, &one.stand_in());
    }
    let [job] = <[Value; 1]>::try_from(project.jobs.definitions().unwrap()).unwrap();
    let (read, hints) = tepui_formats::job(&job, Wall(0)).unwrap();
    assert_eq!((read.validate(), hints), (Ok(()), Vec::new()));
    assert_eq!(tepui_formats::write_job(&read), job);
    job
}

#[test]
fn a_service_with_a_schedule_is_a_job_with_all_of_its_surroundings() {
    let project = translate(&tree(), &options(), &Deployed::default()).unwrap();
    assert_eq!(project.group["apps"].as_array().unwrap().len(), 2);
    assert_eq!(project.group["volumes"], json!({ "exports": {} }));
    assert_eq!(app(&project, "db")["segments"], json!(["back"]));
    assert_eq!(project.app_id(2), "/shop/report");
    let notes = Vec::from_iter(project.notes.iter().map(|note| note.line));
    assert!(notes.contains(&11), "{:?}", project.notes);

    let running = deployed(&project, &tree());
    let job = sealed_job(project);
    for (path, expected) in [
        ("/name", json!("shop-report")),
        ("/schedule", json!("0 3 * * *")),
        ("/scheduleTimeZone", json!("Europe/Berlin")),
        ("/retries", json!(5)),
        ("/concurrent", json!(true)),
        ("/retryDelay", json!("PT30S")),
        ("/maxCompletionTime", json!(3600)),
        ("/container/image", json!("built@sha256:1")),
        ("/container/command", json!(["./report", "--all"])),
        ("/container/volumes/0/external/name", json!("/shop/exports")),
        ("/sealed/app", json!("/shop/report")),
        ("/sealed/variables", json!(["PASSWORD"])),
        ("/environmentVariables/0/value", json!("sources")),
        ("/environmentVariables/1/name", json!("TOKEN")),
        ("/networkGroup", json!("/shop")),
        ("/segments", json!(["back"])),
        ("/resourceLimits/cpus", json!("unlimited")),
        ("/resourceLimits/mem", json!(1024.0)),
    ] {
        assert_eq!(job.pointer(path), Some(&expected), "{path} in {job}");
    }
    let again = translate(&tree(), &options(), &running).unwrap();
    assert_eq!(sealed_job(again).to_string(), job.to_string());
}

#[test]
fn a_service_runs_once_without_the_others() {
    let whole = translate(&tree(), &options(), &Deployed::default()).unwrap();
    let running = deployed(&whole, &tree());
    let once = |service: &str, command: &[&str]| {
        let once = Some(Once {
            service: service.into(),
            command: command.iter().map(|word| String::from(*word)).collect(),
        });
        translate(&tree(), &Options { once, ..options() }, &running)
    };
    let project = once("seed", &[]).unwrap();
    assert_eq!(project.group["apps"], json!([]));
    let job = sealed_job(project);
    assert_eq!(job["container"]["command"], json!(["seed"]));
    assert_eq!(job["segments"], json!(["back"]));

    let job = sealed_job(once("seed", &["check", "a b"]).unwrap());
    assert_eq!(job["entrypoint"], json!(["./manage"]));
    assert_eq!(job["container"]["command"], json!(["check", "a b"]));
    for service in ["report", "web"] {
        assert_eq!(sealed_job(once(service, &[]).unwrap())["manual"], true);
    }
    let unknown = once("sead", &[]).unwrap_err();
    assert!(unknown.contains("db, report, seed, web"), "{unknown}");
}

#[test]
fn what_a_job_cannot_have_is_refused_with_its_line() {
    for (natives, more, expected) in [
        ("schedule: often", "", ":4: services.a.x-tepui.schedule: "),
        ("schedule: ''", "", "is empty"),
        ("schedule: 0 3 * * *, retries: many", "", ".retries: "),
        ("schedule: 0 3 * * *, scheduleTimeZone: Mars", "", "Zone: "),
        ("schedule: 0 3 * * *, health: /", "", "is not a key of a"),
        (
            "schedule: 0 3 * * *, mem: 2Gi",
            "    mem_limit: 1g",
            "limit",
        ),
        (
            "schedule: 0 3 * * *",
            "    pre_start: [{command: a}]",
            ":5: services.a.pre_start",
        ),
        (
            "schedule: 0 3 * * *",
            "  b: {image: b, depends_on: [a]}",
            ":5: services.b.depends_on",
        ),
    ] {
        let text = format!("services:\n  a:\n    image: a\n    x-tepui: {{{natives}}}\n{more}\n");
        let refusal = read(&[("compose.yaml", &text)]).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn a_job_without_its_profile_is_named_for_the_check_of_running_jobs() {
    let text = super::web("") + "  a: {image: a, profiles: [cron], x-tepui: {schedule: 0 3 * * *}}";
    let jobs = read(&[("compose.yaml", &text)]).unwrap().jobs;
    assert!(jobs.is_empty());
    assert!(jobs.left_out["shop-a"].text.contains("--profile cron"));
}
