//! The session of an executor's driver.

use crate::driver::{Argument, Callback, Driver, Order, QUEUE_BYTES_MAX, Status};
use crate::http::{ANSWER_TIMEOUT, Client, Endpoint, Events, IDLE, text, within};
use crate::{duration, say, timestamp, variable};
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use ring::rand::{SystemRandom, generate};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};
use tepui_mesos_v1::protobuf::{decode, encode};
use tepui_mesos_v1::v1::executor::{Call, Event, call, event};
use tepui_mesos_v1::v1::task_status::{Reason, Source};
use tepui_mesos_v1::v1::{AgentId, ExecutorId, FrameworkId, TaskInfo, TaskState, TaskStatus};

/// How often to retry connecting to a restarting agent.
const RETRY: Duration = Duration::from_millis(100);

/// Mesos' defaults for the environment variables that set an executor's recovery timeout and its
/// shutdown grace period.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Builds a call of this type with empty framework and executor ids. The session fills in the real
/// ids later.
fn blank(r#type: call::Type) -> Call {
    let value = || Some(String::new());
    Call {
        r#type: Some(r#type),
        framework_id: Some(FrameworkId { value: value() }),
        executor_id: Some(ExecutorId { value: value() }),
        ..Call::default()
    }
}

/// Builds the executor API call for the driver's method `sendStatusUpdate`.
pub fn update(status: TaskStatus) -> Call {
    let update = Some(call::Update {
        status: Some(status),
    });
    Call {
        update,
        ..blank(call::Type::Update)
    }
}

/// Builds the executor API call that implements the driver's method `sendFrameworkMessage`.
pub fn message(data: Vec<u8>) -> Call {
    let message = Some(call::Message { data: Some(data) });
    Call {
        message,
        ..blank(call::Type::Message)
    }
}

/// The updates and tasks that the agent has not acknowledged. The next subscription resends them.
#[derive(Default)]
struct Unconfirmed {
    tasks: Vec<TaskInfo>,
    /// The unacknowledged updates, each with its encoded length.
    updates: VecDeque<(TaskStatus, usize)>,
    update_bytes: usize,
}

impl Unconfirmed {
    fn keep(&mut self, status: TaskStatus) {
        // At the limit, drop the oldest updates. The agent has received them, so they would be
        // needed only if it crashed.
        while self.update_bytes > QUEUE_BYTES_MAX {
            self.update_bytes -= self
                .updates
                .pop_front()
                .expect("the byte count covers only queued updates")
                .1;
        }
        let bytes = encode(&status).len();
        self.update_bytes += bytes;
        self.updates.push_back((status, bytes));
    }

    fn forget(&mut self, uuid: Option<&Vec<u8>>) {
        let place = self
            .updates
            .iter()
            .position(|(status, _)| status.uuid.as_ref() == uuid);
        if let Some((_, bytes)) = place.and_then(|place| self.updates.remove(place)) {
            self.update_bytes -= bytes;
        }
    }
}

pub struct Session {
    endpoint: Endpoint,
    /// A template call with the IDs that every call requires.
    blank: Call,
    agent_id: Option<String>,
    /// How long to wait for an agent that restarts.
    recovery: Duration,
    grace: Duration,
    unconfirmed: RefCell<Unconfirmed>,
    is_shutting_down: Cell<bool>,
}

impl Session {
    /// Creates a session from the environment variables that the agent sets for an executor. Fails
    /// if a required one is missing.
    pub(crate) fn new() -> Result<Session, String> {
        let needed = |name| {
            variable(name).ok_or(format!(
                "{name} is not set: only an agent can start an executor"
            ))
        };
        let mut headers = HeaderMap::new();
        if let Some(token) = variable("MESOS_EXECUTOR_AUTHENTICATION_TOKEN") {
            let value = HeaderValue::try_from(format!("Bearer {token}"));
            headers.insert(
                AUTHORIZATION,
                value.map_err(|_| "the executor's token is invalid")?,
            );
        }
        let recovery = match variable("MESOS_CHECKPOINT").as_deref() {
            Some("1") => duration("MESOS_RECOVERY_TIMEOUT")?.unwrap_or(RECOVERY_TIMEOUT),
            _ => Duration::ZERO,
        };
        let grace = duration("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD")?;
        Ok(Session {
            endpoint: Endpoint {
                address: needed("MESOS_AGENT_ENDPOINT")?,
                path: "/api/v1/executor",
                tls: None,
                headers,
            },
            blank: Call {
                framework_id: Some(FrameworkId {
                    value: Some(needed("MESOS_FRAMEWORK_ID")?),
                }),
                executor_id: Some(ExecutorId {
                    value: Some(needed("MESOS_EXECUTOR_ID")?),
                }),
                ..Call::default()
            },
            agent_id: variable("MESOS_SLAVE_ID"),
            recovery,
            grace: grace.unwrap_or(SHUTDOWN_GRACE_PERIOD),
            unconfirmed: RefCell::default(),
            is_shutting_down: false.into(),
        })
    }

    /// Runs until the driver stops, or the agent refuses the executor.
    pub(crate) async fn run(self, driver: &Driver) -> Result<(), String> {
        let mut has_registered = false;
        // Without a subscription, the calls wait in the driver's queue.
        while let Some(mut events) = self.subscribe(driver).await {
            let ended = tokio::select! {
                biased;
                refused = self.read(driver, &mut events, &mut has_registered) => refused.map(Err),
                stopped = self.write(driver) => stopped.map(Ok),
            };
            match ended {
                Ok(ended) => return ended,
                Err(error) if !self.is_shutting_down.get() => {
                    say(&format!("lost the agent: {error}"));
                    tokio::time::sleep(RETRY).await;
                }
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Subscribes to the agent, with retries. Shuts the executor down if the agent remains
    /// unreachable.
    async fn subscribe(&self, driver: &Driver) -> Option<Events> {
        let start = Instant::now();
        loop {
            let error = match within(ANSWER_TIMEOUT, self.ask()).await {
                Ok(events) => return Some(events),
                Err(_) if driver.status() == Status::Stopped => return None,
                Err(error) => error,
            };
            if start.elapsed() >= self.recovery || error.kind() == io::ErrorKind::PermissionDenied {
                let agent = &self.endpoint.address;
                say(&format!("shutting down without the agent {agent}: {error}"));
                self.shut_down(driver);
                return None;
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn ask(&self) -> io::Result<Events> {
        let mut client = Client::new(self.endpoint.clone());
        client.probe(ANSWER_TIMEOUT).await?;
        let subscribe = {
            let unconfirmed = self.unconfirmed.borrow();
            let updates = unconfirmed
                .updates
                .iter()
                .map(|(status, _)| Some(status.clone()));
            call::Subscribe {
                unacknowledged_tasks: unconfirmed.tasks.clone(),
                unacknowledged_updates: updates.map(|status| call::Update { status }).collect(),
            }
        };
        let call = Call {
            r#type: Some(call::Type::Subscribe),
            subscribe: Some(subscribe),
            ..self.blank.clone()
        };
        let response = client.open(encode(&call).into()).await?;
        let kind = match response.status().as_u16() {
            200 => return Ok(Events::new(response)),
            400..500 => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        Err(io::Error::new(kind, text(response).await?))
    }

    /// Passes the agent's events to the executor's callbacks. If an error event arrives, returns
    /// its text.
    async fn read(
        &self,
        driver: &Driver,
        events: &mut Events,
        has_registered: &mut bool,
    ) -> io::Result<String> {
        let call_back = |method, arguments| driver.call_back(Callback::new(method, arguments));
        loop {
            driver.room().await;
            let event: Event = events.next().await?;
            if let Some(all) = event.subscribed {
                let executor = Argument::of("ExecutorInfo", all.executor_info.as_ref());
                let framework = Argument::of("FrameworkInfo", all.framework_info.as_ref());
                let agent = Argument::of("SlaveInfo", all.agent_info.as_ref());
                match std::mem::replace(has_registered, true) {
                    true => call_back("reregistered", vec![agent]),
                    false => call_back("registered", vec![executor, framework, agent]),
                }
            } else if let Some(task) = event.launch.and_then(|launch| launch.task) {
                call_back("launchTask", vec![Argument::of("TaskInfo", Some(&task))]);
                self.unconfirmed.borrow_mut().tasks.push(task);
            } else if let Some(group) = event.launch_group.and_then(|launch| launch.task_group) {
                group
                    .tasks
                    .into_iter()
                    .for_each(|task| refuse(task, driver));
            } else if let Some(kill) = event.kill {
                call_back(
                    "killTask",
                    vec![Argument::of("TaskID", kill.task_id.as_ref())],
                );
            } else if let Some(acknowledged) = event.acknowledged {
                let mut unconfirmed = self.unconfirmed.borrow_mut();
                unconfirmed
                    .tasks
                    .retain(|task| task.task_id != acknowledged.task_id);
                unconfirmed.forget(acknowledged.uuid.as_ref());
            } else if let Some(data) = event.message.and_then(|message| message.data) {
                call_back("frameworkMessage", vec![Argument::Bytes(data)]);
            } else if let Some(error) = event.error {
                return Ok(error.message.unwrap_or_default());
            } else if event.r#type == Some(event::Type::Shutdown) {
                self.shut_down(driver);
            }
        }
    }

    /// Sends the calls that the executor makes through the driver to the agent, until the driver
    /// stops.
    async fn write(&self, driver: &Driver) -> io::Result<()> {
        let mut client = Client::new(self.endpoint.clone());
        loop {
            let mut call: Call = match tokio::time::timeout(IDLE, driver.order()).await {
                Ok(Order::Send(call)) => decode(&call).expect("its parts were decoded before"),
                Ok(Order::Abort) => continue,
                Ok(Order::Stop { .. }) => return Ok(()),
                Err(_) => {
                    client = Client::new(self.endpoint.clone());
                    continue;
                }
            };
            call.framework_id.clone_from(&self.blank.framework_id);
            call.executor_id.clone_from(&self.blank.executor_id);
            let status = call
                .update
                .as_mut()
                .and_then(|update| update.status.as_mut());
            let uuid = status.map(|status| self.complete(status)).transpose()?;
            if let Err((_, why)) = client.call(encode(&call)).await? {
                let name = call.r#type.map_or("a call", call::Type::name);
                say(&format!("the agent refuses {name}: {why}"));
                self.unconfirmed.borrow_mut().forget(uuid.as_ref());
            }
        }
    }

    /// Fills in the fields of an update that libmesos fills in, and keeps the update until it is
    /// acknowledged. Returns its new UUID.
    fn complete(&self, status: &mut TaskStatus) -> io::Result<Vec<u8>> {
        let random = generate::<[u8; 16]>(&SystemRandom::new());
        let mut uuid = random
            .map_err(|_| io::Error::other("no random numbers"))?
            .expose();
        // Set the version and variant bits of a random (version 4) UUID.
        (uuid[6], uuid[8]) = (uuid[6] & 0x0f | 0x40, uuid[8] & 0x3f | 0x80);
        status.uuid = Some(uuid.to_vec());
        status.timestamp = timestamp();
        status.source = Some(Source::Executor);
        status.executor_id.clone_from(&self.blank.executor_id);
        status.agent_id = self.agent_id.clone().map(|id| AgentId { value: Some(id) });
        self.unconfirmed.borrow_mut().keep(status.clone());
        Ok(uuid.to_vec())
    }

    /// Calls the executor's `shutdown`, and kills the process group after the grace period, as
    /// libmesos does.
    fn shut_down(&self, driver: &Driver) {
        if self.is_shutting_down.replace(true) {
            return;
        }
        driver.call_back(Callback::new("shutdown", Vec::new()));
        let grace = self.grace;
        // `MESOS_LOCAL` means that the executor shares its process with other components, so do not
        // kill it.
        if variable("MESOS_LOCAL").is_none() && driver.status() == Status::Running {
            std::thread::spawn(move || {
                std::thread::sleep(grace);
                rustix::process::kill_current_process_group(rustix::process::Signal::KILL)
            });
        }
    }
}

/// Fails a task of a task group, because the Java `Executor` interface has no method for launching
/// groups.
fn refuse(task: TaskInfo, driver: &Driver) {
    driver.send_now(encode(&update(TaskStatus {
        task_id: task.task_id,
        state: Some(TaskState::Failed),
        reason: Some(Reason::TaskGroupInvalid),
        message: Some("An executor on libmesos cannot run a task group".into()),
        ..TaskStatus::default()
    })));
}
