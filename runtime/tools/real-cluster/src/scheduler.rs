//! Runs a scheduler of the workloads `service`, `batch` and `execute` as a real process. It uses
//! the same logic as the simulated scheduler, with a real journal and real connections.
//!
//! Each line of its standard input is `stop`, `teardown` or a number of instances. It logs the
//! driver's notices, the task states that it receives, and its remaining work.

use crate::{lines, stand_in};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use tepui_core::durable::WriteSequence;
use tepui_core::frameworks::execute;
use tepui_core::machine::Machine;
use tepui_core::message::scheduler::{Call, Event, ToMaster, ToScheduler};
use tepui_core::model::{FrameworkInfo, OfferOperation};
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::scheduler::{Config, Effect, Input};
use tepui_core::time::{Now, Time};
use tepui_core::wire;
use tepui_frameworks::{batch, service};
use tepui_process::cli::{Failure, process};
use tepui_process::disk::Wal;
use tepui_process::driver::{Clock, Driven, Ended, Handle, NodeLoop, Ports};
use tepui_process::net::dial::{self, dial};
use tepui_process::net::find::Masters;
use tepui_process::net::{FrameRoom, Kind, Links};
use tepui_sim::framework::{BuiltIn, Framework, FrameworkSpec, LogicSpec};
use tokio::sync::Notify;

/// The file in a scheduler's directory that has its [`Description`].
pub(crate) const DESCRIPTION: &str = "description";

/// The prefix of a log line that reports a task state which the scheduler has received, along with
/// the framework and the task.
pub(crate) const RECEIVED: &str = "received ";

/// The prefix of a log line that reports whether the scheduler is subscribed (`true` or `false`),
/// followed by its remaining work.
pub(crate) const STATUS: &str = "status ";

const JOURNAL_BYTES: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct Description {
    config: Config,
    info: FrameworkInfo,
    logic: Described,
    masters: Vec<String>,
}

#[derive(Serialize, Deserialize)]
enum Described {
    Service(service::Config),
    Execute(execute::Config),
    /// A batch scheduler, and the seed of its jobs.
    Batch(batch::Config, u64),
}

/// The contents of the file [`DESCRIPTION`].
pub(crate) fn describe(spec: &FrameworkSpec, seed: u64, masters: &[String]) -> Vec<u8> {
    let logic = match &spec.logic {
        LogicSpec::BuiltIn(BuiltIn::Service(config)) => Described::Service(config.clone()),
        LogicSpec::BuiltIn(BuiltIn::Execute(config)) => Described::Execute(config.clone()),
        LogicSpec::BuiltIn(BuiltIn::Batch(config, _)) => Described::Batch(config.clone(), seed),
        _ => unreachable!("other workloads are refused"),
    };
    wire::encode(&Description {
        config: spec.config.clone(),
        info: spec.info.clone(),
        logic,
        masters: masters.to_vec(),
    })
}

struct Scheduler(Box<dyn Framework>);

impl Machine for Scheduler {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        self.0.handle(now, input, fx);
    }

    fn deadline(&self) -> Option<Time> {
        self.0.deadline()
    }
}

impl Driven for Scheduler {
    const EFFECTS_MAX: usize = 1 << 18;

    fn tick() -> Input {
        Input::Tick
    }
}

struct SchedulerPorts {
    node: Handle<Scheduler>,
    masters: Masters,
    links: Links<ToMaster>,
    journal: Wal,
    durable: WriteSequence,
    framework: String,
    status: String,
}

/// Writes a line unbuffered, so that it is not lost if the process is killed.
fn log(text: &str) {
    // If the log cannot be written, there is no other place to report the error.
    let _ = io::stderr().write_all(lines::stamped(text).as_bytes());
}

impl Ports<Scheduler> for SchedulerPorts {
    fn perform(&mut self, _now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::Connect { peer, address } => {
                let call = dial::Call::<Scheduler, _> {
                    connected: |peer| Input::Connected { peer },
                    disconnected: |peer| Input::Disconnected { peer },
                    to_input: |peer, message| Input::FromMaster { peer, message },
                    room: FrameRoom::default(),
                    kind: Kind::Scheduler,
                    peer,
                };
                let target = self.masters.target(address);
                dial(target, call, &self.links, self.node.clone());
            }
            Effect::Close { peer } => self.links.close(peer),
            Effect::ToMaster { peer, mut message } => {
                if let Call::Accept { operations, .. } = &mut message.call {
                    for operation in operations {
                        let tasks = operation
                            .tasks()
                            .iter()
                            .map(|task| Arc::new(stand_in::of(task)));
                        // These schedulers only ever launch tasks, so every operation can be
                        // replaced by a launch of stand-in tasks.
                        *operation = OfferOperation::Launch(tasks.collect());
                    }
                }
                self.links.send(peer, message);
            }
            Effect::Persist { sequence, write } => {
                let starts_over = write.supersedes_all_before();
                self.journal.append(sequence, &write, starts_over);
            }
            Effect::Notice(notice) => log(&notice.to_string()),
            Effect::Exit(exit) => {
                log(&format!(
                    "exits with status {}: {}",
                    exit.code, exit.message
                ));
                return ControlFlow::Break(Ended::Done);
            }
        }
        ControlFlow::Continue(())
    }

    fn flush(&mut self) {
        self.journal.flush();
    }

    fn persisted(&mut self) -> Result<Option<Input>, Ended> {
        let up_to = self
            .journal
            .durable()
            .map_err(|error| Ended::Failed(error.to_string()))?;
        let is_new = std::mem::replace(&mut self.durable, up_to) < up_to;
        Ok(is_new.then_some(Input::Persisted { up_to }))
    }

    fn on_input(&mut self, _now: Now, input: &Input) {
        if let Input::FromMaster { message, .. } = input
            && let ToScheduler::Event(Event::Update { status }) = message
        {
            let state = status.state;
            let framework = &self.framework;
            let task = &status.task_id;
            log(&format!("{RECEIVED}{state} {framework} {task}"));
        }
    }

    fn observe(&mut self, Scheduler(scheduler): &Scheduler) {
        let driver = scheduler.driver();
        let missing = scheduler.missing().unwrap_or_default();
        self.framework = (driver.framework_id()).map_or_else(String::new, ToString::to_string);
        let status = format!("{STATUS}{} {missing}", driver.is_subscribed());
        if status != self.status {
            log(&status);
            self.status = status;
        }
    }
}

/// Runs the scheduler that is described by the files in `directory`, until it exits.
pub(crate) fn run(directory: &Path) -> Result<ExitCode, Failure> {
    process::block_on(1, async {
        match serve(directory).await {
            Ok(Ended::Failed(why)) => Err(Failure::run(why)),
            Ok(_) => Ok(ExitCode::SUCCESS),
            Err(error) => Err(Failure::run(format!("{}: {error}", directory.display()))),
        }
    })
}

async fn serve(directory: &Path) -> Result<Ended, Box<dyn std::error::Error>> {
    let given: Description = wire::decode(&std::fs::read(directory.join(DESCRIPTION))?)?;
    let logic = match given.logic {
        Described::Service(config) => BuiltIn::Service(config),
        Described::Execute(config) => BuiltIn::Execute(config),
        Described::Batch(config, seed) => {
            BuiltIn::Batch(config, Rng::from_seed(seed, &given.info.name))
        }
    };
    let spec = FrameworkSpec {
        config: given.config,
        info: given.info,
        logic: LogicSpec::BuiltIn(logic),
        masters: given.masters,
    };
    let progress = Arc::new(Notify::new());
    let (journal, found) = Wal::open(&directory.join("disk"), JOURNAL_BYTES, progress.clone())?;
    let writes = found.payloads.iter().map(|record| wire::decode(record));
    let clock = Clock::start();
    let rng = tepui_process::node::fresh_rng("scheduler")?;
    let machine = spec.build(&rng, clock.now(), writes.collect::<Result<_, _>>()?)?;
    let (node, inputs) = Handle::queue();
    let ports = SchedulerPorts {
        node: node.clone(),
        masters: Masters::known(spec.masters),
        links: Links::default(),
        journal,
        durable: WriteSequence::default(),
        framework: String::new(),
        status: String::new(),
    };
    std::thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let teardown = line == "teardown";
            node.input_blocking(line.parse().map_or(Input::Stop { teardown }, |instances| {
                let body = Arc::from(wire::encode(&service::Request::Scale { instances }));
                Input::Request { body }
            }));
        }
    });
    let mut node_loop = NodeLoop::new(Scheduler(machine), ports);
    Ok(node_loop.run(clock, inputs, progress).await)
}
