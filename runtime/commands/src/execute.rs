//! `tepui execute`: runs one command on the cluster, shows its output and exits with its status.

mod container;

use super::output::{Source, follow};
use super::waiting::{self, Waiting};
use crate::{Access, Reach, answering, credentials, plain};
use clap::Args;
use container::ContainerFlags;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_core::frameworks::TaskTemplate;
use tepui_core::frameworks::execute::{self, Execute, InstanceState};
use tepui_core::ids::TaskId;
use tepui_core::model::{Capabilities, CommandInfo, FrameworkInfo, Wants};
use tepui_core::resources::written;
use tepui_core::resources::{Resources, Role};
use tepui_core::scheduler::{Config, Exit, FrameworkNode, Input, LinkEnd, Notice};
use tepui_core::wire;
use tepui_process::cli::flags::{EndWithParent, Logging, WireVersion};
use tepui_process::cli::process::{self, Signals};
use tepui_process::cli::{Failure, logging, report};
use tepui_process::driver::{Clock, Handle, NodeLoop};
use tepui_process::net::address;
use tepui_process::net::find::Masters;
use tepui_process::node::framework::FrameworkPorts;
use tepui_process::node::fresh_rng;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

/// Flags of `tepui execute`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(flatten)]
    pub(crate) reach: Reach,
    /// The shell command to run [default: the image's own command]. The task is killed if its
    /// output can no longer be written, for example because the next command in a pipe has exited.
    #[arg(long, env = "TEPUI_COMMAND", required_unless_present = "docker_image")]
    pub(crate) command: Option<String>,
    /// The task's name.
    #[arg(long, env = "TEPUI_NAME", default_value = "execute")]
    pub(crate) name: String,
    /// The resources of each task.
    #[arg(long, env = "TEPUI_RESOURCES", default_value = "cpus:1;mem:128")]
    pub(crate) resources: String,
    /// An environment variable for the task, NAME=VALUE. May be repeated.
    #[arg(long, value_parser = variable)]
    pub(crate) env: Vec<(String, String)>,
    /// The user that runs the command on the agent [default: your own. If you are root in a secure
    /// cluster, agents that refuse root run it as the user 'nobody'].
    #[arg(long, env = "TEPUI_USER")]
    pub(crate) user: Option<String>,
    /// The role whose offers are used.
    #[arg(long, env = "TEPUI_ROLE", default_value = "*")]
    pub(crate) role: String,
    #[command(flatten)]
    pub(crate) container: ContainerFlags,
    /// How many tasks to run. The command exits with the first nonzero status.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) instances: u32,
    /// The minimum severity of log messages.
    #[arg(long = "logging_level", env = "TEPUI_LOGGING_LEVEL", default_value = "WARNING",
          value_parser = ["DEBUG", "INFO", "WARNING", "ERROR"], ignore_case = true)]
    pub(crate) logging_level: String,
    #[command(flatten)]
    pub(crate) wire: WireVersion,
}

pub(super) fn variable(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(format!("'{text}' must be NAME=VALUE")),
    }
}

/// How long to wait at exit for the last messages to reach the master.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The environment variable that sets the size at which agents rotate a task's output. Zero
/// disables rotation.
const ROTATION: &str = "TEPUI_OUTPUT_FILE_SIZE";

/// The maximum number of notices queued for display.
const NOTICES_MAX: usize = 4_096;

/// Runs the command and waits for it to exit.
///
/// # Errors
/// If a flag is invalid or the cluster is unreachable.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.wire.apply();
    let masters = flags.reach.masters(Access::Change)?;
    let logic = flags.logic()?;
    let info = flags.framework()?;
    let logging = Logging {
        logging_level: flags.logging_level.clone(),
        logging_format: String::from("text"),
        log_dir: None,
    };
    logging::start(&logging, "execute")?;
    process::block_on(2, serve(flags, masters, logic, info))
}

impl Flags {
    fn resources(&self) -> Result<Resources, Failure> {
        // Ports in --resources override those that --publish implies.
        let given = written::in_mesos_form(&self.resources);
        let ports = if given.contains("ports:") {
            None
        } else {
            self.container.ports()
        };
        let text = [&given, ports.as_deref().unwrap_or_default()].join(";");
        let parsed = Resources::parse(text.trim_end_matches(';'), &Role::any());
        let resources = parsed.map_err(|error| Failure::usage(format!("--resources: {error}")))?;
        match waiting::misspelt(&resources) {
            None => Ok(resources),
            Some(error) => Err(Failure::usage(format!("--resources: {error}"))),
        }
    }

    fn waiting(&self, masters: Masters) -> Result<Waiting, Failure> {
        Ok(Waiting {
            masters,
            resources: self.resources()?,
            role: self.role.clone(),
            instances: self.instances,
        })
    }

    /// The user that runs the command.
    fn user(&self) -> Result<String, Failure> {
        let uid = nix::unistd::geteuid();
        self.user
            .clone()
            .or_else(process::user_name)
            .ok_or_else(|| {
                Failure::usage(format!(
                    "the user {uid} has no name on this host: add --user=NAME"
                ))
            })
    }

    fn logic(&self) -> Result<Execute, Failure> {
        let resources = self.resources()?;
        let line = self.command.as_deref().unwrap_or_default();
        let mut command = CommandInfo::shell(line);
        command.shell = self.command.is_some();
        command.environment = self.env.clone();
        // Disable output rotation unless the user configured it. The output is the command's
        // result, so none of it may be deleted before it is read.
        if self.env.iter().all(|(name, _)| name != ROTATION) {
            command
                .environment
                .push((ROTATION.to_owned(), String::from("0")));
        }
        // Secure clusters are usually set up as root with `tepui init`, but their agents refuse to
        // run tasks as root. If root runs this command without --user, let such agents use an
        // unprivileged user instead.
        let is_own_user = self.user.is_none() && self.container.docker_image.is_none();
        if is_own_user && tepui_http::secure::is_on() && nix::unistd::geteuid().is_root() {
            let instead = (CommandInfo::USER_INSTEAD_OF_ROOT.into(), "nobody".into());
            // Insert this first, so that a variable from --env overrides it.
            command.environment.insert(0, instead);
        }
        let task = TaskTemplate {
            name: self.name.clone(),
            resources,
            verbatim: self.container.describe(&command)?,
            command,
            ..TaskTemplate::default()
        };
        let config = execute::Config {
            task,
            instances: self.instances,
            ..execute::Config::default()
        };
        Execute::new(config).map_err(|error| Failure::usage(format!("--{error}")))
    }

    fn framework(&self) -> Result<FrameworkInfo, Failure> {
        let role =
            Role::new(&self.role).map_err(|error| Failure::usage(format!("--role: {error}")))?;
        let info = FrameworkInfo {
            id: None,
            user: self.user()?,
            // Use the task's name as the framework's name, to distinguish commands that run at the
            // same time.
            name: match self.name.as_str() {
                "execute" => String::from("tepui-execute"),
                name => name.to_owned(),
            },
            roles: vec![role],
            failover_timeout: Duration::ZERO,
            checkpoint: true,
            capabilities: Capabilities {
                partition_aware: true,
                multi_role: true,
                ..Capabilities::default()
            },
            principal: None,
            hostname: address::host_name().unwrap_or_default(),
            webui_url: None,
            wants: Wants::new(),
            verbatim: Arc::default(),
        };
        waiting::announce(&info, &self.resources()?).map_err(Failure::usage)
    }
}

async fn serve(
    flags: &Flags,
    masters: Masters,
    logic: Execute,
    info: FrameworkInfo,
) -> Result<ExitCode, Failure> {
    let clock = Clock::start();
    let parent = EndWithParent {
        end_with_parent: false,
    };
    let mut signals = Signals::listen(&parent)?;
    let masters = credentials::checked(answering::ordered(&masters).await).await?;
    let (node, inputs) = Handle::queue();
    let (notices, shown) = mpsc::channel(NOTICES_MAX);
    let ports = FrameworkPorts::new(masters.clone(), node.clone(), notices);
    let rng = fresh_rng("execute").map_err(|error| Failure::run(error.to_string()))?;
    let addresses = masters.addresses().to_vec();
    let config = Config::default();
    let machine = FrameworkNode::new(config, info, logic, &rng, addresses, clock.now());
    let mut node_loop = NodeLoop::new(machine.beginning_with_first_master(), ports);
    let launched = Arc::new(AtomicBool::new(false));
    let unwritable = Arc::new(Notify::new());
    let showing = Showing {
        masters: masters.clone(),
        launched: Arc::clone(&launched),
        unwritable: Arc::clone(&unwritable),
    };
    let showing = tepui_spawn::spawn(showing.run(flags.waiting(masters)?, shown));
    let mut running = Box::pin(node_loop.run(clock, inputs, Arc::new(Notify::new())));
    let mut interrupted = false;
    let mut output_failed = false;
    loop {
        tokio::select! {
            _ = &mut running => break,
            // As in a shell pipeline, stop the command if its output is no longer being read.
            () = unwritable.notified(), if !output_failed => {
                output_failed = true;
                report("the output cannot be written: killing the task");
            }
            _ = signals.next() => {
                if interrupted {
                    report("exiting without waiting for the task to stop");
                    return Ok(ExitCode::from(INTERRUPTED));
                }
                interrupted = true;
                report(match launched.load(Ordering::Relaxed) {
                    true => "killing the task; interrupt again to exit without waiting",
                    false => "nothing was started",
                });
            }
        }
        let body = wire::encode(&execute::Request::Cancel).into();
        node.input(Input::Request { body }).await;
    }
    drop(running);
    let (machine, mut ports) = node_loop.into_parts();
    leave(&mut ports).await;
    let exit = ports.exit.take();
    // Dropping the ports closes the channel of notices. [`Showing`] then reads the rest of the
    // tasks' output, and returns.
    drop(ports);
    let shown = tokio::select! {
        shown = showing => shown.unwrap_or_else(|panic| Err(Failure::run(panic.to_string()))),
        // The remaining output may be long, or consumed slowly, so handle Ctrl-C here too.
        _ = signals.next() => return Ok(ExitCode::from(INTERRUPTED)),
    };
    if interrupted {
        return Ok(ExitCode::from(INTERRUPTED));
    }
    let exit = exit.ok_or_else(|| Failure::run("exited before its task finished"))?;
    exit_code(&exit, machine.logic(), output_failed, shown)
}

/// Closes the connections to the masters, and waits up to `LEAVE_TIMEOUT` for the last queued
/// messages to be sent.
async fn leave(ports: &mut FrameworkPorts<Execute>) {
    ports.masters.close_all();
    if let Some(link) = ports.last_link.take() {
        // Ignore a timeout: the master will notice that the connection closed.
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, link).await;
    }
}

/// The exit code for a command whose tasks have ended. `output_failed` is set if the tasks were
/// killed because their output could not be written. `shown` is an error if some of the output was
/// lost.
fn exit_code(
    exit: &Exit,
    logic: &Execute,
    output_failed: bool,
    shown: Result<(), Failure>,
) -> Result<ExitCode, Failure> {
    if output_failed || exit.code == 0 {
        // Fail if output was lost, so that the caller notices.
        shown?;
    } else if let Err(lost) = shown {
        report(lost.message);
    }
    // If all tasks have ended, the message repeats a final state that was already printed.
    let is_over = |one: &InstanceState| matches!(one, InstanceState::Over { .. });
    if exit.code != 0 && !exit.message.is_empty() && !logic.instances().iter().all(is_over) {
        report(first_line(&exit.message));
    }
    Ok(ExitCode::from(exit.code))
}

/// Returns the first line of a status message. Any statistics that follow are omitted, but remain
/// available in the task's status.
fn first_line(message: &str) -> std::borrow::Cow<'_, str> {
    plain(message.lines().next().unwrap_or_default())
}

/// The exit status that shells report for a command interrupted by Ctrl-C.
const INTERRUPTED: u8 = 130;

/// The tasks whose output is being shown. Each has a sender that notifies its output reader when
/// the task finishes, and a handle for waiting on that reader.
type Following = BTreeMap<TaskId, (watch::Sender<bool>, JoinHandle<Result<(), Failure>>)>;

fn show_output(following: &mut Following, source: Option<Source>) {
    if let Some(source) = source
        && !following.contains_key(&source.task_id)
    {
        let task_id = source.task_id.clone();
        let (over, is_over) = watch::channel(false);
        let task = tepui_spawn::spawn(follow(source, is_over));
        following.insert(task_id, (over, task));
    }
}

/// Reports what happens to the tasks, and shows their output.
struct Showing {
    masters: Masters,
    /// Set as soon as a task was launched.
    launched: Arc<AtomicBool>,
    /// Notified when the output cannot be written.
    unwritable: Arc<Notify>,
}

impl Showing {
    /// Runs until all notices were handled and all output was shown.
    ///
    /// # Errors
    /// When some of the output is lost.
    async fn run(
        self,
        waiting: Waiting,
        mut notices: mpsc::Receiver<Notice>,
    ) -> Result<(), Failure> {
        let instances = waiting.instances as usize;
        // With several tasks, each line begins with the id of its task.
        let is_labelled = waiting.instances > 1;
        let explaining = tepui_spawn::spawn(waiting.explain());
        let mut framework = None;
        // Whether the lack of a leader was already reported. It is reported only once, and not at
        // all if a master merely replies that it is not the leader.
        let mut without_master = false;
        let mut following = Following::new();
        let mut begun = BTreeSet::new();
        while let Some(notice) = notices.recv().await {
            match notice {
                Notice::Subscribed {
                    framework_id,
                    master,
                } => {
                    report(format_args!("subscribed as {framework_id} at {master}"));
                    framework = Some(framework_id);
                    without_master = false;
                }
                Notice::Disconnected { why, .. }
                    if !without_master && why != LinkEnd::NotLeading =>
                {
                    without_master = true;
                    let masters = self.masters.addresses().join(", ");
                    report(format_args!("looking for the leader at {masters}: {why}"));
                }
                Notice::Task {
                    task_id,
                    state,
                    agent_id,
                    message,
                    ..
                } => {
                    self.launched.store(true, Ordering::Relaxed);
                    begun.insert(task_id.clone());
                    if begun.len() >= instances {
                        explaining.abort();
                    }
                    let colon = if message.is_empty() { "" } else { ": " };
                    let message = first_line(&message);
                    report(format_args!("{task_id} is {state}{colon}{message}"));
                    let source = framework
                        .clone()
                        .zip(agent_id)
                        .map(|(framework_id, agent_id)| Source {
                            masters: self.masters.clone(),
                            framework_id,
                            task_id: task_id.clone(),
                            agent_id,
                            is_labelled,
                            unwritable: Arc::clone(&self.unwritable),
                        });
                    show_output(&mut following, source);
                    if state.is_terminal()
                        && let Some((over, _)) = following.get(&task_id)
                    {
                        over.send_replace(true);
                    }
                }
                _ => {}
            }
        }
        explaining.abort();
        end_output(following).await
    }
}

/// Waits until the remaining output of all tasks has been shown.
///
/// # Errors
/// If some of the output is lost.
async fn end_output(following: Following) -> Result<(), Failure> {
    let mut all = Ok(());
    for (over, task) in following.into_values() {
        over.send_replace(true);
        // This returns even if the agent does not answer: the reader gives up after some attempts.
        let shown = task.await;
        all = all.and(shown.unwrap_or_else(|panic| Err(Failure::run(panic.to_string()))));
    }
    all
}
