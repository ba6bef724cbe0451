//! `tepui queue submit`.

use super::{follow, script};
use crate::act::schedulers::once::{CommandFlags, job};
use crate::act::schedulers::wait::Watch;
use crate::act::schedulers::{Common, dry_run, make, report, request, send, span};
use crate::act::{Consent, agree};
use crate::execute::variable;
use crate::failure::{Failure, code};
use crate::session::Session;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_api::change::{Change, Done, Planned};
use tepui_api::routes::change::ChangeOptions;
use tepui_api::schedulers::queue::{Address, RUN_SCRIPT, SCRIPT};
use tepui_http::secure;

/// The maximum length of a name that is derived from the command, in characters.
const NAME_CHARS_MAX: usize = 32;

#[derive(Clone, Debug, Args)]
#[group(skip)]
#[command(group(ArgGroup::new("what").required(true).multiple(true).args(["script", "words"])))]
pub struct Flags {
    /// A script on this host, or - for standard input. It is sent with the submission.
    script: Option<PathBuf>,
    /// The command, after --, as for `tepui run`. With a script, the script's arguments.
    #[arg(last = true, value_name = "COMMAND")]
    words: Vec<String>,
    /// A name for lists. Permissions on the job with this name apply [default: from the script or
    /// the command].
    #[arg(long, conflicts_with = "app")]
    name: Option<String>,
    /// Run one member for each of these indices, such as 1-100,200. A member finds its index in
    /// TEPUI_ARRAY_INDEX.
    #[arg(long, value_name = "INDICES")]
    array: Option<String>,
    /// Run at most this many members of the array at once.
    #[arg(long = "at_once", value_name = "COUNT", requires = "array")]
    at_once: Option<u32>,
    /// Run each member on this many hosts at once, for MPI. Resources are per host.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    hosts: u32,
    /// Kill an attempt after this time, such as 90m. Work with a limit can start earlier.
    #[arg(long, value_parser = time_limit)]
    time: Option<Duration>,
    /// How often to run a member again after it has failed.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    retries: u32,
    /// Submit nothing if you already have a submission with this key, and use that one.
    #[arg(long)]
    key: Option<String>,
    /// Also use resources that others have reserved but leave idle. A member that loses them is
    /// queued again.
    #[arg(long)]
    borrow: bool,
    #[command(flatten)]
    command: CommandFlags,
    /// GPUs for the command.
    #[arg(long, value_name = "COUNT", conflicts_with = "resources")]
    gpus: Option<u32>,
    /// Set a variable to the value of a secret. May be repeated.
    #[arg(long, value_name = "NAME=SECRET", value_parser = variable)]
    secret: Vec<(String, String)>,
    /// Run only on matching agents, as in rack:IS:r1 or 'hostname:LIKE:gpu.*'. May be repeated.
    #[arg(long, value_name = "FIELD:OPERATOR:VALUE")]
    constraint: Vec<String>,
    /// The user that runs the command [default: the scheduler's --mesos_user].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Wait for the result, as `tepui queue wait` does.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this time and exit with code 124. The submission continues.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "wait")]
    timeout: Option<Duration>,
    #[command(flatten)]
    pub consent: Consent,
}

fn time_limit(text: &str) -> Result<Duration, &'static str> {
    match span(text)? {
        // The scheduler would read zero as no limit.
        Duration::ZERO => Err("it must be above zero"),
        limit => Ok(limit),
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags, common: &Common) -> Result<(), Failure> {
    if flags.array.as_ref().is_some_and(|text| text.contains('%')) {
        let text = "--array takes only indices: limit the running members with --at-once";
        return Err(Failure::new(code::FAILED, text));
    }
    let mut definition = definition(session, flags)?;
    let key = flags.key.clone().unwrap_or_else(random_key);
    definition["key"] = json!(key);
    let change = Change::Submit { definition };
    let consent = common.consent;
    if consent.dry_run {
        return make(session, &change, common, false).map(drop);
    }
    let watch = Watch::new(session.now(), None);
    let planned: Planned =
        watch.repeat_first(session, |at| send(at, &change, &common.of, dry_run(false)))?;
    for hint in &planned.hints {
        session.hint(format_args!("{}", session.shown(hint)));
    }
    if session.target.is_protected {
        agree(session, &planned.preview, consent)?;
    }
    let body = request(&change, &common.of, ChangeOptions::default())?;
    // Because of the key, the work runs once even if an answer was lost.
    let sent = watch.repeat(session, |at| at.post("change", &body));
    let done: Done = sent.map_err(|failure| explained(session, failure, &key))?;
    let Some(id) = done.submission else {
        let text = "the scheduler did not return the submission's ID: see `tepui queue`";
        return Err(Failure::new(code::FAILED, text));
    };
    let name = session.shown(change.name());
    if done.repeated && flags.key.is_some() {
        session.hint(format_args!("{name} was already submitted, as {id}."));
    } else if flags.wait {
        session.hint(format_args!("Submitted {name} as {id}."));
    }
    if flags.wait {
        let address = Address { id, index: None };
        return follow::run(session, &common.of, address, flags.timeout, consent.json);
    }
    let view = json!({ "id": id, "name": change.name(), "key": key, "repeated": done.repeated });
    report(session, consent, &view, &id.to_string())
}

fn random_key() -> String {
    let random = || RandomState::new().hash_one(std::process::id());
    format!("{:016x}{:016x}", random(), random())
}

fn explained(session: &Session<'_, '_>, failure: Failure, key: &str) -> Failure {
    match failure.code {
        // This is not a usage error: the scheduler rejected the submission.
        code::USAGE => Failure::new(code::FAILED, failure.message),
        code::REFUSED => failure,
        code => {
            let key = session.shown(key);
            let advice = format!("It may have been submitted. To be sure, repeat with --key {key}");
            Failure::new(code, format!("{}\n{advice}", failure.message))
        }
    }
}

fn definition(session: &mut Session<'_, '_>, flags: &Flags) -> Result<Value, Failure> {
    let mut command = flags.command.clone();
    let mut words = flags.words.clone();
    if let Some(path) = &flags.script {
        let text = script::read(session, path)?;
        command.env.push((SCRIPT.into(), text));
        let line = format!("{RUN_SCRIPT} {}", job::quoted(&flags.words));
        words = vec![line.trim_end().to_owned()];
    }
    let stem = default_name(flags);
    let wanted = job::Wanted {
        flags: &command,
        words: &words,
        user: flags.user.as_deref(),
        name: match &flags.name {
            Some(name) => job::Name::Exactly(name),
            None => job::Name::Like(&stem),
        },
        suffix: &stem,
    };
    let mut work = job::definition(session, &wanted)?;
    if flags.hosts == 1 && work["container"].is_null() && needs_no_shell(&words) {
        // For a short member, starting a shell is a large part of the cost. A gang keeps the shell,
        // which also runs a script that has no `#!` line.
        work["command"] = json!(words[0]);
        work["arguments"] = json!(words);
        work["shell"] = json!(false);
    }
    work["array"] = json!(flags.array);
    work["runningMax"] = json!(flags.at_once);
    work["hosts"] = json!(flags.hosts);
    work["retries"] = json!(flags.retries);
    work["revocable"] = json!(flags.borrow);
    if let Some(limit) = flags.time {
        work["maxCompletionTime"] = json!(limit.as_secs_f64());
    }
    if let Some(gpus) = flags.gpus {
        work["gpus"] = json!(gpus);
    }
    for (name, secret) in &flags.secret {
        let alias = format!("variable-{name}");
        job::set_variable(&mut work, json!({ "name": name, "secret": alias }));
        work["secrets"][alias] = json!({ "source": secret });
    }
    let mut constraints = work["constraints"].as_array().cloned().unwrap_or_default();
    // These come from --app. They spread the app's instances, and the queue would refuse them.
    constraints.retain(|constraint| !counts_tasks(constraint));
    for text in &flags.constraint {
        constraints.push(text.splitn(3, ':').collect());
    }
    work["constraints"] = json!(constraints);
    if !secure::is_on() {
        // An insecure cluster has no principals, so the shares go by the names that users give.
        let name = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
        work["submitter"] = json!(name.ok().filter(|name| !name.is_empty()));
    }
    Ok(work)
}

/// Whether a shell would do nothing with these words but start a program. A name without a slash
/// may be one of the shell's own commands, and a single word is a command line.
fn needs_no_shell(words: &[String]) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let program = words.first().map_or("", String::as_str);
    program.contains('/') && program.chars().all(is_plain)
}

/// Whether a constraint, in the form `[FIELD, OPERATOR, VALUE]`, depends on where other tasks run.
fn counts_tasks(constraint: &Value) -> bool {
    match constraint[1].as_str() {
        Some("UNIQUE" | "GROUP_BY" | "MAX_PER") => true,
        Some("CLUSTER") => constraint[2].as_str().is_none_or(str::is_empty),
        _ => false,
    }
}

/// The name of the script or of the program, without its directory and its extension.
fn default_name(flags: &Flags) -> String {
    let line = flags.words.first().map_or("", String::as_str);
    let program = Path::new(line.split_whitespace().next().unwrap_or_default());
    let stem = flags.script.as_deref().unwrap_or(program).file_stem();
    let stem = stem.unwrap_or_default().to_string_lossy();
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || "_-".contains(*c);
    let name = String::from_iter(stem.chars().take_while(is_plain).take(NAME_CHARS_MAX));
    match name.as_str() {
        "" | "-" => String::from("command"),
        _ => name,
    }
}

#[test]
fn only_the_plain_path_of_a_program_needs_no_shell() {
    let direct = |words: &[&str]| needs_no_shell(&Vec::from_iter(words.iter().map(|&w| w.into())));
    assert!(direct(&["/bin/true"]));
    assert!(direct(&["./render", "$a b"]));
    for line in ["true", "./render $INDEX", "./a;./b", "~/render", "A=/b", ""] {
        assert!(!direct(&[line]), "{line}");
    }
    assert!(!direct(&[]));
}

#[test]
fn only_the_constraints_that_choose_agents_are_taken_from_an_app() {
    let constraints = json!([
        ["hostname", "unique"],
        ["rack", "GROUP_BY", "2"],
        ["rack", "MAX_PER", "2"],
        ["zone", "CLUSTER"],
        ["rack", "CLUSTER", "r1"],
        ["disk", "LIKE", "ssd.*"],
    ]);
    let posted = json!({ "name": "a", "command": "true", "constraints": constraints });
    let (job, _) = tepui_formats::job(&posted, tepui_core::time::Wall(0)).unwrap();
    let written = tepui_formats::write_job(&job);
    let all = written["constraints"].as_array().unwrap();
    let kept = Vec::from_iter(all.iter().filter(|one| !counts_tasks(one)));
    assert_eq!(kept, [&constraints[4], &constraints[5]]);
}
