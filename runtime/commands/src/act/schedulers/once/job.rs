//! Builds the definition of the job that runs a one-off command.

use super::CommandFlags;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::find_app;
use serde_json::{Value, json};
use tepui_apps::App;
use tepui_core::access::{covers, one_off};
use tepui_core::time::Wall;
use tepui_http::secure;
use tepui_security::api::{self, Whoami};

const DEFAULT_CPUS: f64 = 0.1;
const DEFAULT_MEM: f64 = 128.0;

/// A command and its surroundings.
pub struct Wanted<'a> {
    pub flags: &'a CommandFlags,
    pub words: &'a [String],
    pub user: Option<&'a str>,
    /// The job's name without `--app`.
    pub name: Name<'a>,
    /// With `--app`, what follows the app's id in the job's name. It must not contain a dot.
    pub suffix: &'a str,
}

#[derive(Clone, Copy)]
pub enum Name<'a> {
    Exactly(&'a str),
    /// This name, with a prefix if the caller's permissions require one.
    Like(&'a str),
}

pub fn definition(session: &mut Session<'_, '_>, wanted: &Wanted<'_>) -> Result<Value, Failure> {
    let mut job = match (&wanted.flags.app, wanted.name) {
        (None, Name::Exactly(name)) => plain(name),
        (None, Name::Like(name)) => plain(&permitted_name(session, name.to_owned())?),
        (Some(name), _) => {
            let app = read_app(session, name)?;
            if app.is_resident() {
                let text = "The command does not get the app's persistent volumes. To use them, \
                            run `tepui exec`.";
                session.hint(format_args!("{text}"));
            }
            let has_mounts = wanted.flags.app_volumes;
            if has_mounts && !app.has_mounts() {
                let text = format!(
                    "--app-volumes needs an app that mounts named volumes, and {} mounts none",
                    app.id
                );
                return Err(Failure::usage(text));
            }
            if app.has_mounts() && !has_mounts && wanted.flags.volume.is_empty() {
                let text = "The command does not get the app's named volumes. To mount them, add \
                            --app-volumes.";
                session.hint(format_args!("{text}"));
            }
            of_app(
                &one_off::job_name(app.id.as_str(), wanted.suffix),
                app,
                has_mounts,
            )
        }
    };
    apply(wanted.flags, wanted.words, &mut job);
    if let Some(user) = wanted.user {
        job["runAsUser"] = json!(user);
    }
    Ok(job)
}

fn plain(name: &str) -> Value {
    json!({
        "name": name, "command": "true", "manual": true, "retries": 0,
        "cpus": DEFAULT_CPUS, "mem": DEFAULT_MEM, "description": "Started by tepui run",
    })
}

fn read_app(session: &mut Session<'_, '_>, name: &str) -> Result<App, Failure> {
    let view = find_app(session, name)?;
    let name = session.shown(name);
    if view.app.progress.pod {
        return Err(Failure::usage(format!(
            "--app needs an app, and {name} is a pod: use --image, or `tepui exec`"
        )));
    }
    let read = tepui_formats::apps(&view.definition).map(|mut apps| apps.pop());
    let mut app = read.ok().flatten().ok_or_else(|| {
        let text = format!("this version of tepui cannot read the definition of {name}");
        Failure::new(code::FAILED, text)
    })?;
    // The tag may have moved since the app's release.
    if let Some(container) = &mut app.container
        && let Some(digest) = view.digests.values().next()
    {
        container.pin(digest);
    }
    Ok(app)
}

/// A job that runs in the same surroundings as the instances of `app`.
fn of_app(name: &str, app: App, has_mounts: bool) -> Value {
    let read = tepui_formats::job(&plain("command"), Wall(0));
    let (job, _) = read.expect("the definition is constant");
    let mut job = tepui_formats::job_like_app(job, app);
    if let Some(container) = &mut job.container {
        // The command takes the place of the app's program.
        container.options.entrypoint = None;
        container.options.command.clear();
        if !has_mounts {
            container.mounts.clear();
        }
    }
    let mut job = tepui_formats::write_job(&job);
    job["name"] = json!(name);
    job
}

fn apply(flags: &CommandFlags, words: &[String], job: &mut Value) {
    if job["container"].is_null() && (flags.image.is_some() || !flags.volume.is_empty()) {
        job["container"] = json!({ "type": "MESOS" });
    }
    if let Some(image) = &flags.image {
        job["container"]["image"] = json!(image);
    }
    if !flags.volume.is_empty() {
        let volumes = &mut job["container"]["volumes"];
        let earlier = volumes.as_array().into_iter().flatten();
        *volumes = earlier.chain(&flags.volume).cloned().collect();
    }
    for (name, value) in &flags.env {
        set_variable(job, json!({ "name": name, "value": value }));
    }
    for (key, amount) in flags.resources.iter().flatten() {
        job[key] = amount.clone();
    }
    if let Some(cpus) = flags.cpus {
        job["cpus"] = json!(cpus);
    }
    if let Some(mem) = flags.mem {
        job["mem"] = json!(mem);
    }
    if let Some(group) = &flags.network_group {
        job["networkGroup"] = json!(group);
        // The caller has asked for this whole group, in place of the app's part of its own.
        if let Some(keys) = job.as_object_mut() {
            keys.remove("segments");
        }
    }
    set_command(words, job);
}

/// Adds an entry to the job's variables, in place of any with the same name.
pub fn set_variable(job: &mut Value, entry: Value) {
    if let Some(Value::Array(sealed)) = job.pointer_mut("/sealed/variables") {
        sealed.retain(|name| *name != entry["name"]);
    }
    let own = job["environmentVariables"].as_array();
    let mut variables = own.cloned().unwrap_or_default();
    variables.retain(|variable| variable["name"] != entry["name"]);
    variables.push(entry);
    job["environmentVariables"] = json!(variables);
}

/// Joins words into a line for the shell. The quotes must not change: the queue compares a repeated
/// submission with the stored one that has its key.
pub fn quoted(words: &[String]) -> String {
    let quote = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    Vec::from_iter(words.iter().map(quote)).join(" ")
}

fn set_command(words: &[String], job: &mut Value) {
    let container = job.get("container").unwrap_or(&Value::Null);
    let has_image = container["image"]
        .as_str()
        .is_some_and(|name| !name.is_empty());
    // An image may have no shell. Docker Engine needs one, as it would otherwise pass the words to
    // the image's entry point.
    let avoids_shell = has_image && container["type"] == "MESOS";
    let is_path = |word: &str| {
        word.starts_with('/')
            && word
                .chars()
                .all(|c| c.is_alphanumeric() || "/._-".contains(c))
    };
    match words {
        // A single argument is a shell command line, as with ssh.
        [line] if !(avoids_shell && is_path(line)) => job["command"] = json!(line),
        [program, ..] if avoids_shell => {
            job["command"] = json!(program);
            job["arguments"] = json!(words);
            job["shell"] = json!(false);
        }
        _ => job["command"] = json!(quoted(words)),
    }
}

fn permitted_name(session: &mut Session<'_, '_>, job: String) -> Result<String, Failure> {
    if !secure::is_on() {
        return Ok(job);
    }
    let Whoami { name, rights, .. } = session.call(api::WHOAMI, None::<&()>)?;
    if rights.is_admin() || rights.jobs.iter().any(|pattern| covers(pattern, &job)) {
        return Ok(job);
    }
    let start = rights
        .jobs
        .iter()
        .find_map(|pattern| pattern.strip_suffix('%'));
    start.map(|start| format!("{start}{job}")).ok_or_else(|| {
        let text = format!(
            "{name} may not create a job with a new name, which this command needs without --app. \
             An administrator can add '{name}-%' to the list in `tepui principal set {name} --jobs`"
        );
        Failure::new(code::REFUSED, session.shown(&text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_mounts_only_the_named_volumes_that_its_flags_ask_for() {
        let external = json!({ "provider": "tepui", "name": "/shop/up", "concurrent": true });
        let app = json!({ "id": "/shop/web", "cmd": "true", "container": {
            "type": "MESOS", "volumes": [{ "containerPath": "up", "external": external }],
        } });
        let app = tepui_formats::apps(&app).unwrap().remove(0);
        let flags = CommandFlags {
            volume: vec![super::super::mount("/shop/data:data:ro").unwrap()],
            ..CommandFlags::default()
        };
        let mounted = |mut job: Value| {
            apply(&flags, &[String::from("ls")], &mut job);
            let (job, _) = tepui_formats::job(&job, Wall(0)).unwrap();
            assert_eq!(job.validate(), Ok(()));
            Vec::from_iter(job.mounts().iter().map(|mount| mount.volume.clone()))
        };
        assert_eq!(mounted(plain("a")), ["/shop/data"]);
        assert_eq!(mounted(of_app("a", app.clone(), false)), ["/shop/data"]);
        assert_eq!(mounted(of_app("a", app, true)), ["/shop/up", "/shop/data"]);
    }

    #[test]
    fn a_command_has_the_conventions_of_its_app() {
        for (given, expected) in [("mesos", json!("mesos")), ("inherit", Value::Null)] {
            let app = json!({ "id": "/web", "image": "web", "conventions": given });
            let app = tepui_formats::apps(&app).unwrap().remove(0);
            assert_eq!(of_app("a", app, false)["conventions"], expected);
        }
    }

    #[test]
    fn a_command_has_the_segments_of_its_app_unless_it_names_a_group() {
        let app = json!({
            "id": "/shop/web", "cmd": "true", "networks": [{ "mode": "container" }],
            "segments": ["front"],
        });
        let app = tepui_formats::apps(&app).unwrap().remove(0);
        for (group, expected) in [(None, json!(["front"])), (Some("/shop"), json!([]))] {
            let flags = CommandFlags {
                network_group: group.map(String::from),
                ..CommandFlags::default()
            };
            let mut job = of_app("a", app.clone(), false);
            apply(&flags, &[String::from("ls")], &mut job);
            let (job, _) = tepui_formats::job(&job, Wall(0)).unwrap();
            assert_eq!(json!(job.segments), expected);
        }
    }

    #[test]
    fn a_command_gets_all_of_an_app_but_its_data() {
        let app = json!({
            "id": "/shop/back/db", "cpus": 2, "mem": 512, "user": "postgres",
            "env": { "MODE": "a", "KEPT": "b", "PASSWORD": { "secret": "pw" } },
            "secrets": { "pw": { "source": "shop/db" } },
            "networks": [{ "mode": "container" }],
            "container": { "type": "MESOS", "docker": { "image": "postgres:16" }, "volumes": [
                { "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } },
                { "containerPath": "/var/lib/pg", "mode": "RW", "hostPath": "data" },
                { "containerPath": "/etc/pw", "secret": "pw" },
            ] },
        });
        let app = tepui_formats::apps(&app).unwrap().remove(0);
        let mut job = of_app("tepui-run.shop_back_db.1", app, false);
        let words = [String::from("migrate"), String::from("a b")];
        let flags = CommandFlags {
            image: Some("postgres:17".into()),
            env: vec![("MODE".into(), "c".into())],
            ..CommandFlags::default()
        };
        apply(&flags, &words, &mut job);
        let (job, _) = tepui_formats::job(&job, Wall(0)).unwrap();
        assert_eq!(job.validate(), Ok(()));
        let container = job.container.unwrap();
        assert_eq!(container.image.as_deref(), Some("postgres:17"));
        assert!(container.volumes.is_empty(), "{container:?}");
        let variables = [("KEPT".into(), "b".into()), ("MODE".into(), "c".into())];
        assert_eq!(job.environment, variables);
        assert_eq!(Vec::from_iter(job.secrets.names()), ["shop/db"]);
        assert_eq!(job.secrets.files.len() + job.secrets.variables.len(), 2);
        assert_eq!(job.network_group.as_deref(), Some("/shop/back"));
        assert_eq!(job.user.as_deref(), Some("postgres"));
        assert_eq!(job.arguments, words);
        assert_eq!((job.retries, job.shell), (0, false));
    }
}
