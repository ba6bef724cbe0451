//! A fake cluster that handles the commands' requests within the test process.

use clap::{Args, CommandFactory, Parser, Subcommand};
use std::collections::VecDeque;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::PathBuf;
use std::time::Duration;
use tepui_api::act::operations::{NewOperation, PlanFacts};
use tepui_api::model::Cluster;
use tepui_api::rights::{AllowAll, Caller, DenyAll, Policy};
use tepui_api::routes::Method;
use tepui_api::routes::act::ActDone;
use tepui_api::time::Moment;
use tepui_api::view::{Cause, OperationResult, OperationRow, Remedy, Stops, Why, WhyQuestion};
use tepui_api::{Answer, Entry, FileError, Given, Need, Part, Text, answer};
use tepui_api::{sample, schedulers};
use tepui_commands::{
    Command, EXIT_CODES, Environment, MastersFlags, Reply, Request, Screen, Unreachable, World, run,
};
use tepui_core::message::hosts::HostOrder;

/// The part of the real program's command line that this package defines.
#[derive(Debug, Parser)]
#[command(name = "tepui", max_term_width = 100, after_long_help = EXIT_CODES)]
pub struct Program {
    #[command(subcommand)]
    command: Commands,
}

#[derive(Debug, Subcommand)]
enum Commands {
    /// List the masters: who leads, who votes, how far each has read the log.
    Masters(Masters),
    #[command(flatten)]
    Daily(Command),
}

/// Mirrors the real program's `masters` command, whose subcommands have flags with the same names
/// as the command's own.
#[derive(Debug, Args)]
struct Masters {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    flags: MastersFlags,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Query each master directly.
    List {
        #[arg(
            long,
            env = "TEPUI_MASTER",
            value_delimiter = ',',
            default_value = "127.0.0.1:5050"
        )]
        master: Vec<String>,
        #[arg(long)]
        json: bool,
    },
}

/// Something that happens to the cluster while a command waits.
pub type Change = fn(&mut Cluster);

/// The lines of a task's file, each with how many seconds ago it was written.
pub type TimedLines = fn(task: &str, file: &str) -> Vec<(u64, &'static str)>;

pub struct Fake {
    pub cluster: Cluster,
    pub now: Moment,
    /// The user's answers to prompts.
    pub answers: VecDeque<String>,
    /// The pending changes to the cluster. The next one is applied each time a command waits on the
    /// event stream.
    pub changes: VecDeque<Change>,
    /// The changes that commands have applied, as JSON.
    pub acts: Vec<String>,
    /// The prompts that were shown to the user.
    pub asked: String,
    pub policy: &'static dyn Policy,
    /// The number of upcoming requests that no master responds to.
    pub silent: usize,
    /// Masters that never answer.
    pub dead: &'static [&'static str],
    /// After how many requests the masters stop responding, and for how many requests.
    pub silent_after: Option<(usize, usize)>,
    /// The content of every file of every task. Only `stderr` is empty.
    pub output: String,
    /// Replaces `output` by files that differ, and have times.
    pub timed: Option<TimedLines>,
    /// Whether the fake tasks have files in their sandboxes.
    pub has_files: bool,
    /// A hook that runs whenever a command sleeps. It receives the number of the sleep.
    pub on_sleep: Option<fn(&mut Fake, usize)>,
    pub sleeps: usize,
    /// How the schedulers of apps and jobs answer.
    pub scheduler: fn(&schedulers::Call) -> schedulers::Reply,
    /// The number of upcoming requests to schedulers that get no answer.
    pub unanswered: usize,
    /// The key presses to deliver in raw mode, as for `tepui top`. `None` if there is no terminal.
    pub keys: Option<VecDeque<Vec<u8>>>,
}

/// The default content of every task's output file.
const OUTPUT: &str = "starting\nlistening on 31007\n\x1b[31mred\x1b[0m alert\n";

impl Fake {
    pub fn new(cluster: Cluster) -> Fake {
        Fake {
            cluster,
            now: sample::NOW,
            answers: VecDeque::new(),
            changes: VecDeque::new(),
            acts: Vec::new(),
            asked: String::new(),
            policy: &AllowAll,
            silent: 0,
            dead: &[],
            silent_after: None,
            output: OUTPUT.to_string(),
            timed: None,
            has_files: true,
            on_sleep: None,
            sleeps: 0,
            scheduler: sample::reply,
            unanswered: 0,
            keys: None,
        }
    }

    fn part(&self, file: &tepui_api::Place, part: Part) -> Text {
        let Some(timed) = self.timed else {
            let text = if file.path == "stderr" {
                ""
            } else {
                &self.output
            };
            return part_of(text, part);
        };
        let lines = timed(&file.executor_id, &file.path);
        let mut text = part_of(&String::from_iter(lines.iter().map(|line| line.1)), part);
        if !text.text.is_empty() {
            let time = |(ago, _): &(u64, &str)| Some(Moment(sample::NOW.0 - ago * 1000));
            text.times = lines.iter().map(time).collect();
        }
        text
    }

    /// Adds a drain that is in its last phase at once.
    /// Returns the scheduler's reply, and records the changes that it has applied.
    fn call(&mut self, call: &schedulers::Call) -> schedulers::Reply {
        let reply = (self.scheduler)(call);
        if call.event(&reply).is_some() {
            let order = sample::ordered(call).expect("only an order changes something");
            let changes = serde_json::to_string(&order.changes).expect("keys are strings");
            let force = if order.force { " with force" } else { "" };
            self.acts.push(format!("{changes}{force}"));
        }
        reply
    }

    fn start_drain(&mut self, new: NewOperation) -> ActDone {
        let HostOrder::Drain(order) = new.order else {
            panic!("the sample cluster runs only drains: {new:?}");
        };
        let agents = serde_json::json!(order.agents);
        let grace = order.config.max_grace_period;
        self.acts.push(format!("drain {agents}, grace: {grace:?}"));
        let id = new.id.expect("commands choose the ID").to_string();
        self.cluster.operations.push(OperationRow {
            id: id.clone(),
            kind: String::from("drain"),
            state: OperationRow::RUNNING.to_owned(),
            phase: String::from("draining"),
            ..OperationRow::default()
        });
        ActDone {
            done: String::from("Started."),
            operation: Some(id),
            success: None,
        }
    }

    fn done(&mut self, need: Need) -> Result<Given, Reply> {
        Ok(match need {
            Need::Act(act) => {
                self.acts
                    .push(serde_json::to_string(&act).expect("it has only texts as keys"));
                Given::Acted(Ok("Done.".to_string()))
            }
            Need::Cancel { id, reactivate } => {
                self.acts
                    .push(format!("cancel {id}, reactivate: {reactivate}"));
                end(&mut self.cluster, &id, "cancelled", "Cancelled.");
                Given::Cancelled(Ok(()))
            }
            Need::Calls(calls) if self.unanswered > 0 => {
                self.unanswered -= 1;
                let refused = calls.calls.iter().map(|_| Err("refused".to_string()));
                Given::Replies(refused.collect())
            }
            Need::Calls(calls) => {
                Given::Replies(calls.calls.iter().map(|call| Ok(self.call(call))).collect())
            }
            Need::Sandboxes(sought) => Given::Recalled(sample::recall(&mut self.cluster, &sought)),
            Need::Why(question) => Given::Why(Ok(why(&question))),
            Need::Plan(question) => {
                let export = || Err(String::from("The sample cluster has no export."));
                let plan = question.answer(&PlanFacts::default(), &export);
                Given::Planned(plan.map(Box::new))
            }
            Need::Start(new) => Given::Started(Ok(self.start_drain(*new))),
            Need::Room(question) => panic!("{question:?}"),
            Need::Outputs(_) | Need::Terminal(_) | Need::Requests(_) => {
                panic!("no command needs {need:?}")
            }
            Need::Fit(_) => Given::Fit(Err("not in this test".to_string())),
            Need::Directory(_) | Need::Part { .. } if !self.has_files => match need {
                Need::Directory(_) => Given::Directory(Err(FileError::NotFound)),
                _ => Given::Part(Err(FileError::NotFound)),
            },
            Need::Directory(_) => Given::Directory(Ok(entries())),
            Need::Part { file, part } => Given::Part(Ok(self.part(&file, part))),
            Need::Download(_) => return Err(reply(200, self.output.clone().into_bytes())),
            Need::Stream { .. } => {
                if let Some(change) = self.changes.pop_front() {
                    change(&mut self.cluster);
                    return Err(reply(
                        200,
                        b": alive\n\nid: 2:1\ndata: {}\n\nid: 2:99999\ndata: {}\n\n".to_vec(),
                    ));
                }
                return Err(Reply {
                    status: 200,
                    body: Box::new(Silence),
                });
            }
        })
    }
}

/// Gives the master's operation `id` its result.
pub fn end(cluster: &mut Cluster, id: &str, outcome: &str, text: &str) {
    let row = cluster.operations.iter_mut().find(|row| row.id == id);
    let row = row.expect("the operation exists");
    row.state = outcome.to_owned();
    row.can_cancel = false;
    row.result = Some(OperationResult {
        at: sample::NOW,
        outcome: outcome.to_owned(),
        text: text.to_owned(),
    });
}

/// A stream that delivers nothing until it times out.
struct Silence;

impl Read for Silence {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::TimedOut.into())
    }
}

fn reply(status: u16, body: Vec<u8>) -> Reply {
    Reply {
        status,
        body: Box::new(Cursor::new(body)),
    }
}

fn part_of(file: &str, part: Part) -> Text {
    let size = file.len() as u64;
    let (offset, length) = match part {
        Part::End { length } => (size.saturating_sub(length), length),
        Part::From { offset, length } => (offset.min(size), length),
    };
    let end = (offset + length).min(size);
    let text = file[offset as usize..end as usize].to_string();
    Text {
        offset,
        length: end - offset,
        size,
        text,
        times: Vec::new(),
    }
}

fn entries() -> Vec<Entry> {
    let entry = |name: &str, is_directory, size| Entry {
        name: name.to_string(),
        is_directory,
        size,
        changed_at: Moment(sample::NOW.0 - 90_000),
    };
    vec![
        entry("data", true, 4096),
        entry("stderr", false, 0),
        entry("stdout", false, 1_234_567),
    ]
}

fn why(question: &WhyQuestion) -> Why {
    let remedy = Remedy {
        text: "Raise the limit of role web to 41 CPUs.".to_string(),
        command: ["quota", "set", "web", "--limit", "cpus=41"]
            .map(str::to_string)
            .to_vec(),
    };
    let cause = |id: &str, stops, text: &str, agents, remedies| Cause {
        id: id.to_string(),
        stops,
        text: text.to_string(),
        agents,
        remedies,
    };
    Why {
        asked: format!("{}{}{}", question.framework, question.role, question.app),
        waits_since: None,
        causes: vec![
            cause(
                "C1",
                Stops::All,
                "Role web may have 40 CPUs and has 39.5.",
                24,
                vec![remedy],
            ),
            cause(
                "E2",
                Stops::Some,
                "Memory: too little on 19 of 24 agents.",
                19,
                Vec::new(),
            ),
        ],
        ruled_out: vec!["no leader".to_string(), "no agents".to_string()],
        is_asking: false,
    }
}

impl World for Fake {
    fn send(&mut self, masters: &str, request: &Request<'_>) -> Result<Reply, Unreachable> {
        if let Some((left, silent)) = &mut self.silent_after {
            match left.checked_sub(1) {
                Some(less) => *left = less,
                None => (self.silent, self.silent_after) = (*silent, None),
            }
        }
        if self.silent > 0 || self.dead.contains(&masters) {
            self.silent = self.silent.saturating_sub(1);
            return Err(Unreachable(format!(
                "{masters} does not answer: connection refused"
            )));
        }
        match (request.path, request.body) {
            ("/metrics/snapshot", _) => {
                let json = r#"{"master/elected":1.0,"master/tasks_running":281.0}"#;
                return Ok(reply(200, json.into()));
            }
            ("/api/v1", Some(body)) => return Ok(reply(200, body.into())),
            _ => {}
        }
        let (path, query) = request.path.split_once('?').unwrap_or((request.path, ""));
        let mut given = None;
        loop {
            let request = tepui_api::Request {
                method: if request.body.is_some() {
                    Method::Post
                } else {
                    Method::Get
                },
                path,
                query,
                body: request.body.unwrap_or_default(),
                accept_json: true,
                now: self.now,
                caller: &Caller::default(),
                policy: self.policy,
                given: given.as_ref(),
                // The sample cluster has no export, so the capacity check returns no verdict.
                room: Some(&tepui_api::act::RoomAnswer::default()),
            };
            let need = match answer(&self.cluster, &request) {
                Answer::Done(response) => {
                    return Ok(reply(response.status, response.body.into_owned()));
                }
                Answer::Needs(need) => need,
            };
            match (self.done(need), &mut given) {
                (Ok(Given::Replies(more)), Some(Given::Replies(all))) => all.extend(more),
                (Ok(result), _) => given = Some(result),
                (Err(reply), _) => return Ok(reply),
            }
        }
    }

    fn now(&self) -> Moment {
        self.now
    }

    fn sleep(&mut self, time: Duration) {
        self.now.0 += time.as_millis() as u64;
        self.sleeps += 1;
        if let Some(happen) = self.on_sleep {
            happen(self, self.sleeps);
        }
    }

    fn ask(&mut self, question: &str) -> Option<String> {
        let answer = self.answers.pop_front()?;
        self.asked += &format!("{question}{answer}\n");
        Some(answer)
    }

    fn take_terminal(&mut self, _: bool) -> bool {
        self.keys.is_some()
    }

    fn keys(&mut self, time: Duration) -> Vec<u8> {
        self.sleep(time);
        let keys = self.keys.as_mut().and_then(VecDeque::pop_front);
        keys.expect("the last key ends the command")
    }
}

/// The environment in which a test runs commands.
pub struct Place {
    pub fake: Fake,
    pub screen: Option<Screen>,
    pub has_colour: bool,
    pub settings: Option<PathBuf>,
}

/// What a command wrote, and its exit code.
pub struct Ran {
    pub code: u8,
    pub out: String,
    pub errors: String,
}

impl Place {
    pub fn new(size: sample::Size) -> Place {
        Place {
            fake: Fake::new(sample::cluster(size)),
            screen: None,
            has_colour: false,
            settings: None,
        }
    }

    /// Configures the fake cluster to deny every permission to the commands that run afterwards.
    pub fn deny(&mut self) {
        self.fake.policy = &DenyAll;
    }

    pub fn run(&mut self, words: &[&str]) -> Ran {
        let mut out = Vec::new();
        let (code, errors) = self.run_into(words, &mut out);
        let out = String::from_utf8(out).expect("commands write UTF-8");
        Ran { code, out, errors }
    }

    pub fn run_into(&mut self, words: &[&str], out: &mut dyn io::Write) -> (u8, String) {
        let words = std::iter::once(&"tepui").chain(words);
        let command = match Program::try_parse_from(words) {
            Ok(Program {
                command: Commands::Masters(Masters { verb: None, flags }),
            }) => Command::Masters(Box::new(flags)),
            Ok(Program {
                command:
                    Commands::Masters(Masters {
                        verb: Some(verb), ..
                    }),
            }) => return (0, format!("{verb:?}")),
            Ok(Program {
                command: Commands::Daily(command),
            }) => command,
            Err(error) => return (error.exit_code() as u8, error.to_string()),
        };
        let mut errors = Vec::new();
        let code = run(
            &command,
            &mut Environment {
                unanswered: None,
                world: &mut self.fake,
                out,
                errors: &mut errors,
                screen: self.screen,
                has_colour: self.has_colour,
                settings: self.settings.clone(),
                mesos_master: None,
                program: Program::command,
            },
        );
        (code, String::from_utf8_lossy(&errors).into_owned())
    }
}
