//! `tepui run -- COMMAND`: runs a command as a temporary job, at most once.

mod download;
pub mod job;
mod stream;

pub use stream::{Copied, Streams};

use super::run::{Flags, result_of};
use super::{make, report, send, wait};
use crate::execute::variable;
use crate::failure::{Failure, code};
use crate::session::{API, Session};
use crate::show::schedulers::Scheduler;
use crate::world::Request;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Map, Value, json};
use tepui_api::change::{Change, Done};
use tepui_api::routes::change::ChangeOptions;
use tepui_api::schedulers::Run;
use tepui_api::time::SECOND;
use tepui_core::resources::written;
use tepui_formats::short::{Kind, expand};

/// Exit codes above this one stand for a signal.
pub const SIGNAL_BASE: u8 = 128;

/// How long a command waits for capacity before the user is told of the queue.
const QUEUE_HINT_AFTER: u64 = 10 * SECOND;

const QUEUE_HINT: &str = "The command has not started yet. It waits for capacity until you press \
                          Ctrl-C. `tepui queue submit` takes the same flags, and returns at once.";

/// The flags of `tepui run` that describe a one-off command.
#[derive(Clone, Debug, Default, Args)]
pub struct OnceFlags {
    /// Run this command at most once, show its output, and return its exit code. Ctrl-C stops it.
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "no_wait")]
    pub(super) words: Vec<String>,
    #[command(flatten)]
    command: CommandFlags,
}

/// The surroundings of a command, for `tepui run` and for the queue.
#[derive(Clone, Debug, Default, Args)]
pub struct CommandFlags {
    /// Give the command this app's image, variables, secrets, user, resources and network.
    #[arg(long, value_name = "ID")]
    app: Option<String>,
    /// Run the command in this image, such as postgres:17. It replaces the image of --app.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    image: Option<String>,
    /// An environment variable for the command. May be repeated.
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = variable)]
    pub env: Vec<(String, String)>,
    /// CPUs for the command, if not those of --app [default: 0.1].
    #[arg(long, value_parser = cpus)]
    cpus: Option<f64>,
    /// Memory for the command, such as 2Gi or a number of MiB, if not that of --app [default: 128].
    #[arg(long, alias = "memory", value_parser = mem)]
    mem: Option<f64>,
    /// Several resources in one flag, such as cpus=2,mem=4Gi,disk=10Gi,gpus=1.
    #[arg(long, value_parser = resources, conflicts_with_all = ["cpus", "mem"])]
    resources: Option<Map<String, Value>>,
    /// Run the command on the cluster network, as a member of this group, such as /shop.
    #[arg(long = "network_group", value_name = "GROUP")]
    network_group: Option<String>,
    /// Mount a named volume, as in /shop/data:/data, or read-only with :ro at the end. The command
    /// then runs on the volume's host. May be repeated.
    #[arg(long, value_name = "VOLUME:PATH[:ro]", value_parser = mount)]
    volume: Vec<Value>,
    /// Also mount the named volumes of --app. The command can then write while the app does.
    #[arg(long = "app_volumes", requires = "app")]
    app_volumes: bool,
}

/// Reads `--volume` as an entry of a job's `container.volumes`.
fn mount(text: &str) -> Result<Value, String> {
    let (name, path, mode) = match text.split(':').collect::<Vec<_>>()[..] {
        [name, path] => (name, path, "RW"),
        [name, path, "ro"] => (name, path, "RO"),
        _ => return Err("write VOLUME:PATH or VOLUME:PATH:ro, as in /shop/data:/data".into()),
    };
    if !name.starts_with('/') {
        return Err("write the volume's full name, such as /shop/data".into());
    }
    let external = json!({ "provider": "tepui", "name": name });
    Ok(json!({ "containerPath": path, "mode": mode, "external": external }))
}

fn cpus(text: &str) -> Result<f64, String> {
    amount("cpus", text)
}

fn mem(text: &str) -> Result<f64, String> {
    amount("mem", text)
}

/// Reads `--resources` as keys of a job.
fn resources(text: &str) -> Result<Map<String, Value>, String> {
    let mut keys = Map::new();
    for part in written::parts(text) {
        let amount = match (part.name, part.amount()) {
            ("cpus" | "mem" | "disk", Some(amount)) if amount >= 0.0 => json!(amount),
            ("gpus", Some(count)) if count >= 0.0 && count.fract() == 0.0 => json!(count as u32),
            _ => {
                return Err(format!(
                    "write cpus=2,mem=4Gi,disk=10Gi,gpus=1, not {}",
                    part.text
                ));
            }
        };
        keys.insert(part.name.to_owned(), amount);
    }
    Ok(keys)
}

/// Reads a flag as the `key` of a definition, so that both accept the same units.
fn amount(key: &str, text: &str) -> Result<f64, String> {
    let expanded = expand(Kind::Job, &json!({ key: text }));
    if let Some(error) = expanded.errors().next() {
        return Err(error.message.clone());
    }
    let number = expanded.definition[key].as_f64();
    number.ok_or_else(|| String::from("write a number"))
}

/// What makes the name of a temporary job unique.
pub(super) fn new_id(session: &mut Session<'_, '_>) -> String {
    format!("{}-{}", session.now().0, std::process::id())
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let id = new_id(session);
    let wanted = job::Wanted {
        flags: &flags.once.command,
        words: &flags.once.words,
        user: flags.user.as_deref(),
        name: job::Name::Like(&format!("run-{id}")),
        suffix: &id,
    };
    let definition = job::definition(session, &wanted)?;
    run_definition(session, definition, flags)
}

/// Creates a job that has no trigger, runs it once, and deletes it.
pub(super) fn run_definition(
    session: &mut Session<'_, '_>,
    definition: Value,
    flags: &Flags,
) -> Result<(), Failure> {
    let definition = at_most_once(definition);
    let create = Change::PutJob { definition };
    let job = create.name().to_owned();
    let of = &flags.common.of;
    let consent = flags.common.consent;
    if consent.dry_run {
        return make(session, &create, &flags.common, false).map(drop);
    }
    if session.target.is_protected {
        let planned = send(session, &create, of, super::dry_run(false))?;
        crate::act::agree(session, &planned, consent)?;
    }
    session.around.world.catch_interrupts();
    send::<Done>(session, &create, of, ChangeOptions::default())?;
    if session.around.world.has_piped_input() {
        session.hint(format_args!(
            "Warning: the command does not get your standard input. To pass it, use `tepui exec`."
        ));
    }
    let ended = match start(session, of, &job)? {
        Ok(done) => follow(session, flags, &job, &done)?,
        Err(failure) => Err(failure),
    };
    if let Err(failure) = send::<Done>(
        session,
        &Change::DeleteJob { job },
        of,
        ChangeOptions::default(),
    ) {
        session.hint(format_args!("The job was not removed: {}", failure.message));
    }
    ended
}

/// Forbids the scheduler to start the job's command a second time.
fn at_most_once(mut job: Value) -> Value {
    job["retries"] = json!(0);
    job["onPreempted"] = json!("fail");
    job
}

/// The outer error means that the command may still run, so its job must not be deleted. The inner
/// result is that of a command that has ended, or has never started.
type Outcome<T> = Result<Result<T, Failure>, Failure>;

fn start(session: &mut Session<'_, '_>, of: &Scheduler, job: &str) -> Outcome<Done> {
    if session.around.world.interrupts() > 0 {
        return Ok(Err(Failure::new(code::INTERRUPTED, "nothing was started")));
    }
    let run = Change::RunJob { job: job.into() };
    let body = super::request(&run, of, ChangeOptions::default())?;
    let path = format!("{API}change");
    let request = Request {
        // A master that does not answer may still have started the run.
        is_repeatable: false,
        ..Request::new(&path, Some(&body), Some(session.timeout))
    };
    let answer = session.open(&request).and_then(|answer| {
        let done = serde_json::from_reader::<_, Done>(answer);
        done.map_err(|error| session.broken(&error.into()))
    });
    match answer {
        Ok(done) => {
            session.hint(format_args!("{}", session.shown(&done.done)));
            Ok(Ok(done))
        }
        Err(failure) => match wait::any_run(session, of, job) {
            Ok(Some(run)) => Ok(Ok(Done {
                run,
                ..Done::default()
            })),
            Ok(None) => Ok(Err(failure)),
            Err(_) => Err(unfinished(failure, of, job)),
        },
    }
}

/// Adds to `failure` how to find the result of a command that may still run.
fn unfinished(mut failure: Failure, of: &Scheduler, job: &str) -> Failure {
    if !failure.message.is_empty() {
        failure.message += "\n";
    }
    let see = of.command("jobs", job);
    failure.message += &format!("The command may still run: see `{see}`");
    failure
}

fn last_task(run: &Run) -> Option<&str> {
    Some(&run.attempts.last()?.task_id)
}

/// Shows the output of the run until it has ended, and stops it if the user interrupts.
fn follow(session: &mut Session<'_, '_>, flags: &Flags, job: &str, done: &Done) -> Outcome<()> {
    let of = &flags.common.of;
    let consent = flags.common.consent;
    let mut streams = Streams::default();
    let mut is_stopped = false;
    let began = session.now();
    let mut has_hinted = false;
    let mut on_poll = |session: &mut Session<'_, '_>, run: &Run, framework: &str| {
        if !is_stopped && session.around.world.interrupts() > 0 {
            let abort = Change::Abort { job: job.into() };
            // After a failure, the next poll tries again.
            is_stopped = send::<Done>(session, &abort, of, ChangeOptions::default()).is_ok();
            if is_stopped {
                let text = "Stopping the command. Interrupt again to exit without waiting.";
                session.hint(format_args!("{text}"));
            }
        }
        let is_late = run.status == "queued" && session.now().since(began) >= QUEUE_HINT_AFTER;
        if is_late && !has_hinted {
            has_hinted = true;
            session.hint(format_args!("{QUEUE_HINT}"));
        }
        if !consent.json && run.status == "running" {
            streams.show_new(session, last_task(run), framework);
        }
    };
    let waiting = flags.deploying.waiting;
    session.around.world.follow_changes(true);
    let (run, framework) = match wait::run(session, of, job, done, waiting, &mut on_poll) {
        Ok(ended) => ended,
        // Deleting the job kills its task too.
        Err(failure) if failure.code == code::INTERRUPTED => return Ok(Err(failure)),
        Err(failure) => return Err(unfinished(failure, of, job)),
    };
    let shown = if consent.json {
        report(session, consent, &run, "").map(|()| Copied::Whole)
    } else {
        streams.show_rest(session, last_task(&run), &framework)
    };
    let ending = run.attempts.last().and_then(|last| last.ending.as_deref());
    Ok(match result_of(session, &run) {
        // A command that succeeded before it could be stopped has had its effect.
        Err(_) if is_stopped => Err(Failure::new(code::INTERRUPTED, "")),
        Err(failure) if ending == Some("preempted") => {
            let text = format!(
                "the command was stopped for other work, and is not repeated: {}",
                run.note()
            );
            Err(Failure::new(failure.code, session.shown(&text)))
        }
        // The command cannot have reported a signal or a kill, such as that for a drain.
        Err(failure) if failure.code > SIGNAL_BASE || ending == Some("killed") => {
            Err(Failure::new(failure.code, session.shown(&run.note())))
        }
        result => shown.and_then(|copied| result.and(copied.result())),
    })
}

#[cfg(test)]
mod tests {
    use super::{at_most_once, cpus, mem, mount};
    use serde_json::json;
    use tepui_core::time::Wall;

    #[test]
    fn a_command_is_not_repeated_after_a_failure_or_a_preemption() {
        let posted = at_most_once(json!({ "name": "a", "command": "true", "manual": true }));
        let (job, hints) = tepui_formats::job(&posted, Wall(0)).unwrap();
        assert!(hints.concat().is_empty());
        assert_eq!(job.retries, 0);
        assert_eq!(tepui_formats::write_job(&job)["onPreempted"], "fail");
    }

    #[test]
    fn a_volume_needs_its_full_name_and_a_path() {
        assert_eq!(mount("/shop/data:/data:ro").unwrap()["mode"], "RO");
        assert_eq!(mount("/shop/data:data").unwrap()["mode"], "RW");
        for bad in ["/shop/data", "data:/data", "/shop/data:/data:RO?", ""] {
            assert!(mount(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn flags_accept_the_units_of_definitions() {
        for text in ["512", "512M", "512 MiB", "0.5Gi"] {
            assert_eq!(mem(text), Ok(512.0), "{text}");
        }
        assert_eq!(cpus("500m"), Ok(0.5));
        assert!(cpus("0,5").unwrap_err().contains("comma"));
        assert!(mem("").is_err());
    }
}
