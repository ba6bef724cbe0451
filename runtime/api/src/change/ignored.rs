//! Finds the keys of a definition that would have no effect. The schedulers accept them for the
//! sake of Marathon's and Chronos' clients, but a change that has one is refused.

use super::Change;
use serde_json::{Value, json};
use tepui_apps::Problem;
use tepui_core::time::Wall;
use tepui_documents::{Kind, find_unknown_keys};
use tepui_formats::chronos;
use tepui_formats::short::{self, key_name};

impl Change {
    /// The unknown and the ignored keys of the change's definition. Each message consists of
    /// sentences, and starts with the key. Call this before [`Change::expand`], which drops ignored
    /// keys.
    #[must_use]
    pub fn ignored_keys(&self) -> Vec<Problem> {
        match self {
            Change::PutApp { definition } => find(Kind::App, short::Kind::App, definition),
            Change::PutPod { definition } => find(Kind::Pod, short::Kind::Pod, definition),
            Change::PutGroup { definition } => find(Kind::Group, short::Kind::Group, definition),
            Change::PutJob { definition } => find(Kind::Job, short::Kind::Job, definition),
            // The queue has further keys, and refuses unknown ones itself.
            Change::Submit { definition } => {
                let expanded = short::expand(short::Kind::Job, definition);
                let mut problems = without_effect(&expanded);
                problems.extend(dropped_needs(&expanded));
                problems
            }
            _ => Vec::new(),
        }
    }
}

fn find(kind: Kind, short_kind: short::Kind, written: &Value) -> Vec<Problem> {
    let expanded = short::expand(short_kind, written);
    let mut problems = Vec::new();
    for key in find_unknown_keys(kind, written) {
        // An invalid short form has a better error for the same key.
        if expanded.errors().any(|error| error.path == key.path) {
            continue;
        }
        let advice = match key.suggestion {
            Some(meant) => format!("Did you mean {meant}?"),
            None => advice_without_suggestion(kind, &key.name).into(),
        };
        let thing = kind.with_article();
        let name = key.name;
        let message = format!("{name} is unknown: {thing} has no such setting. {advice}");
        problems.push(Problem::new(key.path, message));
    }
    problems.extend(without_effect(&expanded));
    if short_kind == short::Kind::Job {
        problems.extend(dropped_needs(&expanded));
    }
    problems
}

fn without_effect(expanded: &short::Expanded) -> Vec<Problem> {
    let describe = |one: &Problem| {
        let key = key_name(&one.path);
        let message = format!("{key} would have no effect: {}.", one.message);
        Problem::new(&one.path, message)
    };
    expanded.ignored.iter().map(describe).collect()
}

fn dropped_needs(job: &short::Expanded) -> Vec<Problem> {
    // An invalid job is refused later, with its own error.
    let (None, Ok((read, _))) = (
        job.errors().next(),
        tepui_formats::job(&job.definition, Wall(0)),
    ) else {
        return Vec::new();
    };
    let dropped = chronos::read::dropped_needs(&job.definition, &read);
    let describe = |(need, why)| {
        Problem::new(
            "/",
            format!("{} would run without {need}: {why}.", read.name),
        )
    };
    dropped.into_iter().map(describe).collect()
}

/// Only `id` and `name` tell an app from a job, so an unknown key may belong to the other kind.
fn advice_without_suggestion(kind: Kind, key: &str) -> &'static str {
    let is_key_of = |other| find_unknown_keys(other, &json!({ key: null })).is_empty();
    match kind {
        Kind::Job if is_key_of(Kind::App) => "For an app, write id instead of name.",
        Kind::App if is_key_of(Kind::Job) => "For a job, write name instead of id.",
        _ => "Check the spelling, or start the key with x- if it is for another program.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(definition: Value) -> Vec<String> {
        let problems = Change::of_definition(definition).unwrap().ignored_keys();
        problems.into_iter().map(|one| one.message).collect()
    }

    #[test]
    fn a_key_of_the_other_kind_gets_advice_about_id_and_name() {
        assert!(messages(json!({ "name": "j", "instances": 1 }))[0].contains("For an app"));
        assert!(messages(json!({ "id": "a", "schedule": "@daily" }))[0].contains("For a job"));
        assert!(messages(json!({ "name": "j", "colour": 1 }))[0].contains("Check the spelling"));
    }

    #[test]
    fn a_job_that_would_lack_its_secrets_or_gpus_is_refused() {
        let variables = json!([{ "name": "A", "secret": "undeclared" }]);
        let job = json!({ "name": "j", "command": "x", "environmentVariables": variables });
        assert!(messages(job)[0].starts_with("j would run without its secrets: "));
        let owned = json!({ "path": "key", "secret": "s", "owner": "root" });
        let job = json!({ "name": "j", "cmd": "x", "volumes": owned });
        assert!(messages(job)[0].contains("only in an image"));
        let job = json!({ "name": "j", "command": "x", "gpus": 0.5 });
        assert!(messages(job)[0].starts_with("j would run without GPUs: "));
    }

    #[test]
    fn a_command_does_not_run_on_the_host_because_its_image_is_missing() {
        for container in [json!({ "type": "DOCKER" }), json!({ "image": "" })] {
            let definition = json!({ "name": "j", "command": "x", "container": container });
            let expected = "j would run without its container: ";
            assert!(messages(definition.clone())[0].starts_with(expected));
            let submitted = Change::Submit { definition }.ignored_keys();
            assert!(submitted[0].message.starts_with(expected));
        }
        for key in ["id", "name"] {
            let refusals = messages(json!({ key: "a", "cmd": "x", "image": "" }));
            assert!(refusals[0].starts_with("image would have no effect: it is empty"));
        }
        let container = json!({ "type": "MESOS", "image": "" });
        let job = json!({ "name": "j", "command": "x", "container": container });
        assert_eq!(messages(job), [""; 0]);
    }

    #[test]
    fn a_job_that_would_lack_its_schedule_or_a_volume_is_refused() {
        let job = json!({ "name": "j", "command": "x", "parents": ["a"], "schedule": "R//PT1H" });
        assert!(messages(job)[0].starts_with("j would run without its schedule: "));
        let container = json!({ "image": "i", "volumes": [{ "containerPath": "/data" }] });
        let job = json!({ "name": "j", "command": "x", "container": container });
        assert!(messages(job)[0].starts_with("j would run without a volume: "));
    }

    #[test]
    fn what_the_writers_produce_has_no_ignored_key() {
        let app = json!({
            "id": "/a", "image": "i", "port": 80, "health": "/", "publish": "a.example",
            "volumes": [{ "path": "/data", "size": 10 }, { "path": "/key", "secret": "a/b" }],
            "backup": "daily", "rollout": { "deadlineSeconds": 60 }, "workdir": "/srv",
        });
        let container = json!({ "name": "a", "resources": { "cpus": 1, "mem": 32 } });
        let pod = json!({ "id": "/p", "containers": [container] });
        for definition in [app, pod] {
            let read = tepui_formats::apps(&definition).unwrap();
            assert_eq!(messages(tepui_formats::write_app(&read[0])), [""; 0]);
        }
        let job = json!({ "name": "j", "image": "i", "cmd": "x", "env": { "A": "b" } });
        let (job, _) = tepui_formats::job(&job, Wall(0)).unwrap();
        assert_eq!(messages(tepui_formats::write_job(&job)), [""; 0]);
    }
}
