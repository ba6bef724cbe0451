//! A scheduler that launches tasks through the HTTP API, in protobuf, and acknowledges each.

use crate::master::cpu_of;
use std::collections::VecDeque;
use std::io;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};
use tepui_core::resources::{Resources, Role};
use tepui_harness::framework::{Calls, Endpoint, Subscription};
use tepui_mesos::convert::resources::{self, Form};
use tepui_mesos::media::Codec;
use tepui_mesos::v1::offer::{Operation, operation};
use tepui_mesos::v1::scheduler::{Call, Event, call, event};
use tepui_mesos::v1::{self, executor_info, framework_info};

/// The time limit for launching all tasks of the measurement.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// The maximum number of tasks that have been launched but are not running yet.
const IN_FLIGHT_MAX: usize = 20_000;

/// How many tasks one ACCEPT launches.
const TASKS_PER_ACCEPT: usize = 40;

/// How many connections carry the calls.
const CONNECTIONS: usize = 64;

/// How many calls are sent through a connection before the responses are read. All these responses
/// fit into the socket's buffer, so that the master never waits for the scheduler to read.
const CALLS_AT_ONCE: usize = 256;

/// The resources that each task of the measurement requests.
const TASK: &str = "cpus:0.01;mem:8";

/// The resources of the executor that all tasks on an agent share.
const EXECUTOR: &str = "cpus:0.1;mem:32";

/// The result, when all tasks ran and all acknowledgements were accepted.
pub struct Launched {
    /// When the first ACCEPT was sent.
    pub began: Instant,
    /// The scheduler's CPU time.
    pub cpu: Duration,
    /// Keeps the framework alive. Closing the subscription would remove the framework and its
    /// tasks.
    _subscription: Subscription,
}

struct Scheduler {
    tasks: usize,
    template: v1::TaskInfo,
    framework_id: Option<v1::FrameworkId>,
    offers: VecDeque<v1::Offer>,
    /// Buffered calls. They are sent after all events received so far have been handled.
    waiting: Vec<Vec<u8>>,
    calls: mpsc::Sender<Vec<Vec<u8>>>,
    launched: usize,
    running: usize,
    began: Option<Instant>,
}

/// Launches tasks on the master at `address` until `tasks` of them run.
///
/// # Errors
/// When a task does not run, a call is rejected, or everything takes too long.
pub(crate) fn launch(address: &str, tasks: usize) -> Result<Launched, String> {
    let failed = |error: io::Error| error.to_string();
    let mut endpoint = Endpoint::scheduler(address, Codec::Protobuf.media_type());
    endpoint.identity = crate::secure::identity();
    let subscribe = Codec::Protobuf.encode(&subscribe());
    let mut stream = Subscription::open(endpoint, &subscribe).map_err(failed)?;

    let connections: io::Result<Vec<Calls>> = (0..CONNECTIONS).map(|_| stream.calls()).collect();
    let mut connections = connections.map_err(failed)?;
    let (calls, queue) = mpsc::channel();
    let sender = thread::spawn(move || {
        deliver(&queue, &mut connections)?;
        Ok::<_, io::Error>(cpu_of("thread-self"))
    });
    let mut scheduler = Scheduler {
        tasks,
        template: template()?,
        framework_id: None,
        offers: VecDeque::new(),
        waiting: Vec::new(),
        calls,
        launched: 0,
        running: 0,
        began: None,
    };
    let before = cpu_of("thread-self");
    let ran = scheduler.run(&mut stream);
    let cpu = cpu_of("thread-self").saturating_sub(before);
    let began = scheduler.began;
    // Dropping the scheduler makes the sender thread exit after it has sent all calls.
    drop(scheduler);
    let sent = sender.join().map_err(|_| "the sender panicked")?;
    let cpu_of_sender = sent.map_err(failed)?;
    ran?;
    Ok(Launched {
        began: began.ok_or("no offer arrived")?,
        cpu: cpu + cpu_of_sender,
        _subscription: stream,
    })
}

/// Sends the calls from `queue` until it is closed. Consecutive calls go over different
/// connections. They often concern the same agent, and if they arrive in parallel, the master can
/// handle them together.
fn deliver(queue: &mpsc::Receiver<Vec<Vec<u8>>>, connections: &mut [Calls]) -> io::Result<()> {
    let count = connections.len();
    while let Ok(first) = queue.recv() {
        let calls: Vec<Vec<u8>> = first
            .into_iter()
            .chain(queue.try_iter().flatten())
            .collect();
        for batch in calls.chunks(CALLS_AT_ONCE * count) {
            let of = |index: usize| batch.iter().skip(index).step_by(count);
            for (index, connection) in connections.iter_mut().enumerate() {
                connection.send(of(index))?;
            }
            for (index, connection) in connections.iter_mut().enumerate() {
                connection.receive(of(index))?;
            }
        }
    }
    Ok(())
}

fn subscribe() -> Call {
    let capability = framework_info::Capability {
        r#type: Some(framework_info::capability::Type::MultiRole),
    };
    Call {
        r#type: Some(call::Type::Subscribe),
        subscribe: Some(Box::new(call::Subscribe {
            framework_info: Some(v1::FrameworkInfo {
                user: Some("root".to_owned()),
                name: Some("many tasks".to_owned()),
                roles: vec!["*".to_owned()],
                capabilities: vec![capability],
                ..v1::FrameworkInfo::default()
            }),
            ..call::Subscribe::default()
        })),
        ..Call::default()
    }
}

/// Builds the template for the launched tasks: a task description whose ids are not filled in yet.
fn template() -> Result<v1::TaskInfo, String> {
    let amounts = |text: &str| {
        let parsed = Resources::parse(text, &Role::any()).map_err(|error| error.to_string())?;
        Ok::<_, String>(resources::to_v1(&parsed, Form::Old))
    };
    let executor = v1::ExecutorInfo {
        r#type: Some(executor_info::Type::Custom),
        executor_id: Some(v1::ExecutorId {
            value: Some("shared".to_owned()),
        }),
        command: Some(v1::CommandInfo {
            value: Some("exec /usr/bin/executor".to_owned()),
            ..v1::CommandInfo::default()
        }),
        resources: amounts(EXECUTOR)?,
        ..v1::ExecutorInfo::default()
    };
    Ok(v1::TaskInfo {
        resources: amounts(TASK)?,
        executor: Some(Box::new(executor)),
        ..v1::TaskInfo::default()
    })
}

impl Scheduler {
    fn run(&mut self, stream: &mut Subscription) -> Result<(), String> {
        let started = Instant::now();
        while self.running < self.tasks {
            if started.elapsed() > TIMEOUT {
                return Err(format!("only {} tasks run", self.running));
            }
            let record = stream.read().map_err(|error| error.to_string())?;
            let event: Event = Codec::Protobuf
                .decode(&record)
                .map_err(|error| error.to_string())?;
            self.on_event(event)?;
            while !self.offers.is_empty() && self.may_launch() {
                self.accept();
            }
            let is_full = self.waiting.len() >= CALLS_AT_ONCE * CONNECTIONS;
            let is_last = self.running == self.tasks || !stream.has_more();
            if is_full || is_last && !self.waiting.is_empty() {
                let calls = std::mem::take(&mut self.waiting);
                // If the sender thread has exited, it reports the reason itself.
                let sent = self.calls.send(calls);
                sent.map_err(|_| "the connection broke".to_owned())?;
            }
        }
        Ok(())
    }

    fn on_event(&mut self, event: Event) -> Result<(), String> {
        if let Some(event::Error { message }) = event.error {
            return Err(message.unwrap_or_default());
        }
        if let Some(subscribed) = event.subscribed {
            self.framework_id = subscribed.framework_id;
        }
        self.offers
            .extend(event.offers.into_iter().flat_map(|event| event.offers));
        match event.update.and_then(|update| update.status) {
            Some(status) => self.on_status(status),
            None => Ok(()),
        }
    }

    fn on_status(&mut self, status: v1::TaskStatus) -> Result<(), String> {
        if status.state != Some(v1::TaskState::Running) {
            return Err(format!("a task did not run: {status:?}"));
        }
        self.running += 1;
        self.call(Call {
            r#type: Some(call::Type::Acknowledge),
            acknowledge: Some(call::Acknowledge {
                agent_id: status.agent_id,
                task_id: status.task_id,
                uuid: status.uuid,
            }),
            ..Call::default()
        });
        Ok(())
    }

    fn may_launch(&self) -> bool {
        let in_flight = self.launched - self.running;
        self.launched < self.tasks && in_flight + TASKS_PER_ACCEPT <= IN_FLIGHT_MAX
    }

    /// Launches tasks on the agent of the oldest offer.
    fn accept(&mut self) {
        let Some(offer) = self.offers.pop_front() else {
            return;
        };
        let count = TASKS_PER_ACCEPT.min(self.tasks - self.launched);
        let numbers = self.launched..self.launched + count;
        let task_infos = numbers.map(|number| self.task(number, &offer)).collect();
        let launch = Operation {
            r#type: Some(operation::Type::Launch),
            launch: Some(operation::Launch { task_infos }),
            ..Operation::default()
        };
        self.launched += count;
        self.began.get_or_insert_with(Instant::now);
        self.call(Call {
            r#type: Some(call::Type::Accept),
            accept: Some(call::Accept {
                offer_ids: offer.id.into_iter().collect(),
                operations: vec![launch],
                filters: Some(v1::Filters {
                    refuse_seconds: Some(0.0),
                }),
            }),
            ..Call::default()
        });
    }

    fn task(&self, number: usize, offer: &v1::Offer) -> v1::TaskInfo {
        v1::TaskInfo {
            name: Some(format!("task {number}")),
            task_id: Some(v1::TaskId {
                value: Some(format!("task-{number:07}")),
            }),
            agent_id: offer.agent_id.clone(),
            ..self.template.clone()
        }
    }

    fn call(&mut self, mut call: Call) {
        call.framework_id.clone_from(&self.framework_id);
        self.waiting.push(Codec::Protobuf.encode(&call));
    }
}
