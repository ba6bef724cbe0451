//! A simulated agent. Its tasks run as soon as it receives them, and keep running until they are
//! killed. Only tasks that run [`FINISHES`] finish, as soon as their start is acknowledged.

use super::agents::Agent;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, TaskId, UpdateId};
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::model::{StatusUpdate, TaskState, TaskStatus};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_mesos::convert::{ids, status};
use tepui_mesos::protobuf;
use tepui_mesos::v1::network_info::{IpAddress, Protocol};
use tepui_mesos::v1::{self, task_status};
use tepui_process::net::FrameRoom;
use tepui_process::net::Kind;
use tepui_process::net::Wire;
use tepui_process::net::connection;
use tepui_process::net::dial::{connect, halves};
use tepui_process::net::framing::{FrameError, encode_frame};

/// A task state in two representations: the core's, and that of the v1 message which an executor
/// sends.
type State = (TaskState, v1::TaskState);

const RUNNING: State = (TaskState::Running, v1::TaskState::Running);
const KILLED: State = (TaskState::Killed, v1::TaskState::Killed);
const FINISHED: State = (TaskState::Finished, v1::TaskState::Finished);

/// The command of tasks that finish at once.
pub const FINISHES: &str = "/bin/true";

/// Connects an agent to the master at `address`, and serves the connection in the background.
/// `observe` sees each message from the master.
///
/// # Errors
/// If the master does not accept the connection.
pub async fn start(
    agent: Agent,
    address: &str,
    observe: impl Fn(&ToAgent) + Send + Sync + 'static,
) -> io::Result<()> {
    let stream = connect(address, Kind::Agent).await?;
    tepui_spawn::spawn(run(agent, stream, observe));
    Ok(())
}

/// Serves the agent's connection until the master closes it. `observe` sees each message.
pub(crate) async fn run(
    agent: Agent,
    stream: Wire,
    observe: impl Fn(&ToAgent),
) -> Result<(), String> {
    let text = |error: FrameError| error.to_string();
    let mut stream = halves(stream, FrameRoom::default());
    let mut executor = Executor {
        agent_id: agent.id(),
        updates: Rng::from_seed(agent.index as u64, "updates"),
    };
    // The master forwards only the acknowledgement of a task's latest update, so these tasks wait.
    let mut finishing = BTreeSet::new();
    let mut frames = Vec::new();
    let registration = agent.registration(Vec::new(), Vec::new());
    encode_frame(&registration, &mut frames).map_err(text)?;
    loop {
        if !frames.is_empty() {
            let written = connection::write(&mut stream.writer, &frames).await;
            written.map_err(|error| error.to_string())?;
            frames.clear();
        }
        let message = stream.reader.next::<ToAgent>().await.map_err(text)?;
        match message.inspect(&observe) {
            None => return Ok(()),
            Some(ToAgent::Ping { .. }) => {
                encode_frame(&ToMaster::Pong, &mut frames).map_err(text)?;
            }
            Some(ToAgent::Run {
                framework, tasks, ..
            }) => {
                let framework_id = framework.id.clone().ok_or("a framework without an id")?;
                for task in tasks {
                    let own = task.executor.as_ref().map(|own| own.executor_id.clone());
                    let update = executor.update(&framework_id, &task.task_id, own, RUNNING);
                    encode_frame(&ToMaster::Update(update), &mut frames).map_err(text)?;
                    if task.command.as_ref().is_some_and(|it| it.value == FINISHES) {
                        finishing.insert(task.task_id.clone());
                    }
                }
            }
            Some(ToAgent::Acknowledge {
                framework_id,
                task_id,
                ..
            }) if finishing.remove(&task_id) => {
                let update = executor.update(&framework_id, &task_id, None, FINISHED);
                encode_frame(&ToMaster::Update(update), &mut frames).map_err(text)?;
            }
            Some(ToAgent::Kill {
                framework_id,
                task_id,
                ..
            }) => {
                let update = executor.update(&framework_id, &task_id, None, KILLED);
                encode_frame(&ToMaster::Update(update), &mut frames).map_err(text)?;
            }
            Some(_) => {}
        }
    }
}

/// The agent's executor.
struct Executor {
    agent_id: AgentId,
    updates: Rng,
}

impl Executor {
    /// An update as an agent sends it for an executor that uses the HTTP API.
    fn update(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        executor_id: Option<ExecutorId>,
        (state, written_state): State,
    ) -> StatusUpdate {
        let update_id = UpdateId::draw(&mut self.updates);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let written = written(task_id, written_state, update_id, now.as_secs_f64());
        let now = Wall(i64::try_from(now.as_millis()).unwrap_or(i64::MAX));
        let status = TaskStatus {
            executor_id,
            update_id: Some(update_id),
            verbatim: protobuf::encode(&written).into(),
            ..status::plain(task_id.clone(), self.agent_id.clone(), state, now)
        };
        StatusUpdate {
            framework_id: framework_id.clone(),
            status: Arc::new(status),
            latest_state: state,
        }
    }
}

/// The status as the executor itself sends it, before the agent adds the container and its address.
fn written(
    task_id: &TaskId,
    state: v1::TaskState,
    update_id: UpdateId,
    timestamp: f64,
) -> v1::TaskStatus {
    let address = IpAddress {
        protocol: Some(Protocol::Ipv4),
        ip_address: Some("10.0.0.1".to_owned()),
    };
    let container = v1::ContainerStatus {
        container_id: Some(v1::ContainerId {
            value: Some("0190d5b2-6c1e-4d0b-9a53-2f4f7a1c8e11".to_owned()),
            parent: None,
        }),
        network_infos: vec![v1::NetworkInfo {
            ip_addresses: vec![address],
            ..v1::NetworkInfo::default()
        }],
        executor_pid: Some(4_711),
        ..v1::ContainerStatus::default()
    };
    v1::TaskStatus {
        task_id: Some(ids::task_id_to_v1(task_id)),
        state: Some(state),
        source: Some(task_status::Source::Executor),
        timestamp: Some(timestamp),
        uuid: Some(update_id.0.to_vec()),
        container_status: Some(Box::new(container)),
        ..v1::TaskStatus::default()
    }
}
