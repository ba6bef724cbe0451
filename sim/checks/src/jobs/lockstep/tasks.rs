//! The supported forms of commands and arguments, each with the task that it must produce.

use super::RULES;
use super::compare::same;
use crate::jobs::reference::{JobModel, OpenRun, Reference};
use crate::jobs::{Broken, require};
use std::sync::Arc;
use tepui_core::ids::{ExecutorId, ID_BYTES_MAX, TaskId};
use tepui_core::model::{CommandInfo, Offer, TaskInfo};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_jobs::Job;
use tepui_workload::{
    Census, Container, ContainerKind, Demand, Fetch, Needs, Pool, TaskSpec, Waiting,
};

/// The command that a task runs, excluding the extra arguments of a manual run.
enum Runs {
    Line(&'static str),
    /// A program that runs without a shell: its path, and its complete list of arguments.
    Program(&'static str, &'static [&'static str]),
    /// The task downloads a file and runs it. The strings are the file's name and the command line.
    Download(&'static str, &'static str),
    /// The command line that starts a custom executor.
    Executor(&'static str),
}

/// The fields of a definition that decide what runs.
pub(super) struct Form {
    command: &'static str,
    /// The arguments, or `None` for a shell command.
    arguments: Option<&'static [&'static str]>,
    /// The kind of container in which the job runs with an image. `None` if the job has no
    /// container.
    container: Option<ContainerKind>,
    runs: Runs,
}

impl Form {
    const fn line(command: &'static str, runs: Runs) -> Form {
        Form {
            command,
            arguments: None,
            container: None,
            runs,
        }
    }

    const fn program(command: &'static str, own: &'static [&'static str], runs: Runs) -> Form {
        Form {
            arguments: Some(own),
            ..Form::line(command, runs)
        }
    }

    const fn inside(self, kind: ContainerKind) -> Form {
        Form {
            container: Some(kind),
            ..self
        }
    }
}

pub(super) const FORMS: [Form; 17] = {
    use ContainerKind::{Docker, Mesos};
    use Runs::{Download, Executor, Line, Program};
    [
        Form::line("true", Line("true")),
        Form::line("echo a://b", Line("echo a://b")),
        Form::line("s3://b/x", Line("s3://b/x")),
        Form::line("make", Line("make")).inside(Docker),
        Form::line("", Program("", &[])).inside(Docker),
        Form::line("https://h/a/go.sh?k=/1 -v", Download("go.sh", "./go.sh -v")),
        Form::line("ftp://h/go#top", Download("go", "./go")),
        Form::line("http://h/a;b", Download("command", "./command")),
        Form::line("ftps://h/..", Download("command", "./command")),
        Form::program(" /bin/ls ", &["-l"], Program("/bin/ls", &["/bin/ls", "-l"])),
        Form::program("/bin/ls", &["ls", "-l"], Program("/bin/ls", &["ls", "-l"])),
        Form::program("/bin/ls", &["/bin/ls"], Program("/bin/ls", &["/bin/ls"])),
        Form::program("ls", &["-l"], Program("ls", &["-l"])).inside(Docker),
        Form::program("ls", &["-l"], Program("ls", &["ls", "-l"])).inside(Mesos),
        Form::program("", &["-l"], Program("", &["-l"])).inside(Mesos),
        Form::line("work", Executor("./executor")),
        Form::line("", Executor("./executor --fast")),
    ]
};

/// The arguments of manual runs, each with the way it is encoded in a task id.
pub(super) const ARGUMENTS: [(&str, &str); 5] = [
    ("", ""),
    ("a  b", "a  b"),
    ("x/y:z\\é\t!", "xyz!"),
    ("-u http://me:p@ss@host/x -v", "-u httphostx -v"),
    ("ssh://git@host", "sshgit@host"),
];

fn texts(all: &[&str]) -> Vec<String> {
    all.iter().copied().map(String::from).collect()
}

/// Gives the job one of [`FORMS`], and records the form's index in the job's description.
pub(super) fn set_form(job: &mut Job, index: usize) {
    let form = &FORMS[index];
    job.description = index.to_string();
    job.command = form.command.to_owned();
    job.shell = form.arguments.is_none();
    job.arguments = texts(form.arguments.unwrap_or_default());
    job.container = form.container.map(|kind| Container {
        kind,
        image: Some("debian".into()),
        ..Container::default()
    });
    let line = match form.runs {
        Runs::Executor(line) => line,
        _ => "",
    };
    let (executor, flags) = line.split_once(' ').unwrap_or((line, ""));
    job.executor = executor.to_owned();
    job.executor_flags = flags.to_owned();
}

/// Checks that the task id has Chronos' format, and that it cannot be confused with the id of
/// another task.
pub(super) fn check_id(
    reference: &Reference,
    model: &JobModel,
    run: &OpenRun,
    id: &TaskId,
) -> Result<(), Broken> {
    let listed = ARGUMENTS.iter().find(|(given, _)| *given == run.arguments);
    let arguments = listed.map_or(run.arguments.as_str(), |(_, shown)| shown);
    let number = id.as_str().split(':').nth(2).unwrap_or_default();
    let mut right = format!("ct:{}:{number}:{}:{arguments}", run.due.0, model.job.name);
    right.truncate(ID_BYTES_MAX);
    same(
        &model.job.name,
        "a task's id",
        &id.as_str(),
        &right.as_str(),
    )?;
    let open = model.runs.iter().flat_map(|run| &run.attempts);
    let mut attempts = open.chain(model.history.iter().flat_map(|record| &record.attempts));
    let is_taken = attempts.any(|attempt| attempt.task_id == *id)
        || run.task_ids.contains(id)
        || model.previous_ids.contains(id)
        || reference.shared.unwanted.contains_key(id);
    require(!is_taken, RULES, || format!("{id} is used a second time"))
}

fn set_command(spec: &mut TaskSpec, job: &Job, arguments: &str, id: &TaskId) {
    let with_arguments = |line: &str| match arguments {
        "" => line.to_owned(),
        _ => format!("{line} {arguments}"),
    };
    let index: usize = job.description.parse().expect("each job has a form");
    spec.command = match FORMS[index].runs {
        Runs::Line(line) => CommandInfo::shell(&with_arguments(line)),
        Runs::Program(program, own) => {
            let mut all = texts(own);
            all.extend(arguments.split_whitespace().map(String::from));
            CommandInfo {
                value: program.to_owned(),
                arguments: all,
                ..CommandInfo::default()
            }
        }
        Runs::Download(file, line) => {
            spec.fetch.push(Fetch {
                uri: job.command.split(' ').take(1).collect(),
                executable: true,
                output_file: Some(file.to_owned()),
                ..Fetch::default()
            });
            CommandInfo::shell(&with_arguments(line))
        }
        Runs::Executor(line) => {
            spec.executor = ExecutorId::new(id.as_str()).ok();
            spec.data = match job.task_data.as_str() {
                "" => with_arguments(&job.command).into_bytes(),
                data => data.into(),
            };
            CommandInfo::shell(line)
        }
    };
}

/// Checks that the task matches its job's definition, and that permissions are checked for the same
/// user and container.
pub(super) fn check_contents(
    reference: &Reference,
    job: &Job,
    run: &OpenRun,
    task: &TaskInfo,
    offer: Arc<Offer>,
) -> Result<(), Broken> {
    let has_image = job.container.iter().any(|own| own.image.is_some());
    let mut spec = TaskSpec {
        name: format!("ChronosTask:{}", job.name),
        fetch: job.fetch.clone(),
        container: job.container.clone(),
        network: job.network.clone(),
        time_limit: job.time_limit,
        secrets: job.secrets.clone(),
        kill_grace: has_image.then_some(std::time::Duration::from_secs(10)),
        conventions: tepui_workload::Conventions::Docker,
        ..TaskSpec::default()
    };
    spec.fetch
        .extend(job.uris.iter().map(|uri| Fetch::of_uri(uri)));
    let mut outline = spec.clone();
    outline.command.user.clone_from(&job.user);
    outline.command.environment.clone_from(&job.environment);
    if !job.executor.is_empty() {
        outline.executor = ExecutorId::new(job.name.as_str()).ok();
    }
    same(&job.name, "the outline", &job.outline(), &outline)?;

    set_command(&mut spec, job, &run.arguments, &task.task_id);
    spec.command.user.clone_from(&job.user);
    spec.command.environment.clone_from(&job.environment);
    for (name, value) in [
        ("mesos_task_id", task.task_id.to_string()),
        ("CHRONOS_JOB_OWNER", job.owner.clone()),
        ("CHRONOS_JOB_NAME", job.name.to_string()),
        ("HOST", offer.hostname.clone()),
        ("CHRONOS_RESOURCE_MEM", format!("{:.1}", job.mem.to_f64())),
        ("CHRONOS_RESOURCE_CPU", format!("{:.1}", job.cpus.to_f64())),
        ("CHRONOS_RESOURCE_DISK", format!("{:.1}", job.disk.to_f64())),
        ("CHRONOS_JOB_RUN_TIME", run.due.0.to_string()),
        ("CHRONOS_JOB_RUN_ATTEMPT", run.failures.to_string()),
    ] {
        // An image has its own meaning for `HOST`, so the job's value wins, and then the image's.
        if name == "HOST" && has_image {
            let mut variables = job.environment.iter();
            if variables.any(|(own, _)| own == name) || job.secrets.variables.contains_key(name) {
                continue;
            }
            spec.default_variables.push(name.to_owned());
        }
        // The job's own variables and secrets must not override these variables.
        spec.secrets.variables.remove(name);
        spec.command.environment.retain(|(own, _)| own != name);
        spec.command.environment.push((name.to_owned(), value));
    }
    reference.shared.config.user.apply(&mut spec);

    let now = reference.shared.now;
    let needs = Needs {
        cpus: job.cpus,
        mem: job.mem,
        disk: job.disk,
        ..Needs::default()
    };
    let mut pool = Pool::new(Rng::from_seed(0, "unused"));
    pool.on_event(now, &Event::Offers(vec![offer]));
    let mut census = Census::default();
    let mut waiting = Waiting::new(now);
    let placed = pool.place(now, &Demand::new(&needs, 1), &mut census, &mut waiting);
    let right = spec.into_task(task.task_id.clone(), &placed[0]);
    same(&job.name, "a task", task, &right)
}
