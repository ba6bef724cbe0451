//! `tepui run`: deploys definitions from a file, runs an existing job, or runs a single command.

use super::{Common, DeployFlags, Waiting, deploy, make, report, send, unserved, wait};
use crate::failure::{Failure, code};
use crate::files;
use crate::session::{API, Session, encoded};
use crate::text::plain_line;
use crate::world::Request;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};
use tepui_core::access::covers;
use tepui_http::secure;
use tepui_page::schedulers::{Change, Done, Planned, read_yaml};
use tepui_security::api::{self, Whoami};

/// The maximum size of a definition. Masters reject larger requests.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of bytes shown of a run's standard error.
const ERROR_BYTES_MAX: u64 = 1 << 20;

/// Flags of `tepui run`.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("what").required(true).args(["file", "job", "words"])))]
pub struct Flags {
    /// A JSON or YAML file that defines apps, pods, groups or jobs, or - for standard input.
    /// Definitions are deployed in order, and replace existing ones.
    file: Option<PathBuf>,
    /// Run this job now, show its output, and return its exit code.
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
    /// Run this command once as a job, show its output, and return its exit code.
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "no_wait")]
    words: Vec<String>,
    /// CPUs for the command.
    #[arg(long, default_value_t = 0.1, conflicts_with_all = ["file", "job"])]
    cpus: f64,
    /// Memory for the command, in MiB.
    #[arg(long, default_value_t = 128.0, conflicts_with_all = ["file", "job"])]
    mem: f64,
    /// The user that runs the command, or the apps and jobs in the file [default: the user in the
    /// file, or else the scheduler's --mesos_user].
    #[arg(long, value_name = "NAME", conflicts_with = "job")]
    user: Option<String>,
    /// Run the command on the cluster network, as a member of this group, such as /shop.
    #[arg(long = "network_group", value_name = "GROUP", conflicts_with_all = ["file", "job"])]
    network_group: Option<String>,
    #[command(flatten)]
    deploying: DeployFlags,
    #[command(flatten)]
    pub common: Common,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    match (&flags.file, &flags.job) {
        (Some(file), _) => run_file(session, file, flags),
        (None, Some(job)) => run_job(session, job, &flags.common, flags.deploying.waiting),
        (None, None) => once(session, flags),
    }
}

/// Deploys the definitions in a file, stopping at the first that fails.
fn run_file(session: &mut Session<'_, '_>, file: &Path, flags: &Flags) -> Result<(), Failure> {
    let changes: Vec<Change> = read(file)?
        .into_iter()
        .map(|one| with_user(one, flags))
        .collect();
    let mut common = Common {
        source: (file != "-").then(|| file.display().to_string()),
        ..flags.common.clone()
    };
    // A mistake in a later definition must not leave half of the file deployed.
    for later in &changes[1..] {
        let beside = json!({ "force": flags.deploying.force, "dry_run": true });
        send::<Planned>(session, later, &common.of, beside).map_err(|failure| {
            let name = session.shown(later.name());
            Failure::new(failure.code, format!("{name}: {}", failure.message))
        })?;
    }
    for (index, change) in changes.iter().enumerate() {
        // Stop if this deployment is waiting for a promotion. Later definitions may depend on the
        // new version, and rolling it back would not undo them.
        if deploy(session, change, &common, flags.deploying)? && index + 1 < changes.len() {
            let text = "the remaining definitions were not deployed: promote, then run the file \
                     again";
            return Err(Failure::new(code::FAILED, text));
        }
        if let Change::PutApp { definition }
        | Change::PutPod { definition }
        | Change::PutGroup { definition }
        | Change::PutJob { definition } = change
            && common.consent.dry_run
        {
            common.earlier.push(definition.clone());
        }
    }
    if !common.consent.dry_run && !flags.deploying.waiting.no_wait {
        unserved::warn(session, &common.of, &changes);
    }
    Ok(())
}

fn with_user(mut change: Change, flags: &Flags) -> Change {
    let Some(user) = &flags.user else {
        return change;
    };
    match &mut change {
        Change::PutJob { definition } => definition["runAsUser"] = json!(user),
        Change::PutApp { definition } | Change::PutPod { definition } => {
            definition["user"] = json!(user);
        }
        Change::PutGroup { definition } => set_user_of_apps(definition, user),
        _ => unreachable!("only a definition has a user"),
    }
    change
}

/// Sets the user of every app in a group. Malformed values are left for the scheduler to report.
fn set_user_of_apps(group: &mut Value, user: &str) {
    for key in ["apps", "pods", "groups"] {
        let members = group.get_mut(key).and_then(Value::as_array_mut);
        for member in members.into_iter().flatten().filter(|one| one.is_object()) {
            match key {
                "apps" | "pods" => member["user"] = json!(user),
                _ => set_user_of_apps(member, user),
            }
        }
    }
}

/// Reads the definitions in a file. Returns at least one change.
fn read(file: &Path) -> Result<Vec<Change>, Failure> {
    let invalid = |why: String| Failure::usage(format!("cannot read {}: {why}", file.display()));
    let mut bytes = Vec::new();
    let opened = match std::fs::File::open(file) {
        Err(_) if file == "-" => Ok(Box::new(std::io::stdin()) as Box<dyn Read>),
        opened => opened.map(|file| Box::new(file) as Box<dyn Read>),
    };
    let read = opened.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    if read.map_err(|error| invalid(error.to_string()))? as u64 == FILE_BYTES_MAX {
        return Err(invalid(
            "it is 1 MiB or larger; post it to the scheduler's API instead".into(),
        ));
    }
    let documents = tepui_node::json_file::parse_or(&bytes, read_yaml)
        .map_err(|error| invalid(error.to_string()))?;
    let definitions = documents.into_iter().flat_map(|document| match document {
        Value::Array(several) => several,
        one => vec![one],
    });
    let changes: Vec<_> = definitions.map(Change::of_definition).collect();
    let rule = "an app, a pod or a group needs an \"id\", a job a \"name\"";
    match changes.iter().position(Option::is_none) {
        None if !changes.is_empty() => Ok(changes.into_iter().flatten().collect()),
        Some(index) if changes.len() > 1 => {
            Err(invalid(format!("definition {}: {rule}", index + 1)))
        }
        _ => Err(invalid(rule.into())),
    }
}

/// Generates a name for a one-off job, with a prefix that the caller is permitted to use.
fn new_name(session: &mut Session<'_, '_>) -> Result<String, Failure> {
    let job = format!("run-{}-{}", session.now().0, std::process::id());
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
            "{name} may not create a job with a new name, which this command needs. An \
             administrator can add '{name}-%' to the list in `tepui principal set {name} --jobs`"
        );
        Failure::new(code::REFUSED, session.shown(&text))
    })
}

/// Runs a command as a temporary job, and removes the job afterwards.
fn once(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let quoted = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    let command = match &flags.words[..] {
        // A single argument is a shell command line, as with ssh.
        [line] => line.clone(),
        words => words.iter().map(quoted).collect::<Vec<_>>().join(" "),
    };
    let job = new_name(session)?;
    let mut definition = json!({
        "name": job, "command": command, "manual": true, "retries": 0,
        "cpus": flags.cpus, "mem": flags.mem, "description": "Started by tepui run",
    });
    if let Some(group) = &flags.network_group {
        definition["networkGroup"] = json!(group);
    }
    let create = with_user(Change::PutJob { definition }, flags);
    let of = &flags.common.of;
    let consent = flags.common.consent;
    if consent.dry_run {
        return make(session, &create, &flags.common, false).map(drop);
    }
    if session.target.is_protected {
        let planned = send(session, &create, of, json!({ "dry_run": true }))?;
        crate::act::agree(session, &planned, consent)?;
    }
    send::<Done>(session, &create, of, json!({}))?;
    let start = Change::RunJob { job: job.clone() };
    let ended = send(session, &start, of, json!({})).and_then(|done: Done| {
        session.hint(format_args!("{}", session.shown(&done.done)));
        follow(session, &job, &done, &flags.common, flags.deploying.waiting)
    });
    // After --timeout, do not delete the job: the flag's help promises that the run continues.
    if ended
        .as_ref()
        .is_err_and(|failure| failure.code == code::TIMEOUT && !failure.message.is_empty())
    {
        return ended;
    }
    if let Err(failure) = send::<Done>(session, &Change::DeleteJob { job }, of, json!({})) {
        session.hint(format_args!("The job was not removed: {}", failure.message));
    }
    ended
}

fn run_job(
    session: &mut Session<'_, '_>,
    job: &str,
    common: &Common,
    waiting: Waiting,
) -> Result<(), Failure> {
    let change = Change::RunJob { job: job.into() };
    match make(session, &change, common, false)? {
        Some(done) if !waiting.no_wait => follow(session, job, &done, common, waiting),
        _ => Ok(()),
    }
}

/// Waits for a job's run to finish, and prints its output. If the run's exit code is not zero, this
/// command exits with the same code.
fn follow(
    session: &mut Session<'_, '_>,
    job: &str,
    done: &Done,
    common: &Common,
    waiting: Waiting,
) -> Result<(), Failure> {
    let (run, framework) = wait::run(session, &common.of, job, done, waiting)?;
    let last = run.attempts.last();
    if common.consent.json {
        report(session, common.consent, &run, "")?;
    } else if let Some(last) = last {
        let task = format!("tasks/{}/{}", encoded(&framework), encoded(&last.task_id));
        match output(session, &task) {
            Err(failure) if failure.code == code::UNREAD => return Err(failure),
            Err(failure) => session.hint(format_args!("No output: {}", failure.message)),
            Ok(()) => {}
        }
    }
    let exit = last.and_then(|last| u8::try_from(last.exit?).ok());
    match exit.filter(|exit| *exit != 0) {
        _ if run.status == "succeeded" => Ok(()),
        Some(exit) => Err(Failure::new(exit, "")),
        None => {
            let text = format!("the run finished as {}: {}", run.status, run.note());
            Err(Failure::new(code::FAILED, session.shown(&text)))
        }
    }
}

fn output(session: &mut Session<'_, '_>, task: &str) -> Result<(), Failure> {
    let open = |session: &mut Session<'_, '_>, file: &str| {
        let path = format!("{API}{task}/download?path={file}");
        session.open(&Request::new(&path, None, None))
    };
    let out = open(session, "stdout")?;
    files::copy(session, out, false)?;
    let mut errors = Vec::new();
    let read = open(session, "stderr")?
        .take(ERROR_BYTES_MAX)
        .read_to_end(&mut errors);
    read.map_err(|error| session.broken(&error))?;
    for line in String::from_utf8_lossy(&errors).lines() {
        session.hint(format_args!("{}", plain_line(line)));
    }
    Ok(())
}
