//! How fast messages are encoded and decoded, compared with postcard, whose format is similar but
//! does not allow new fields.

use crate::ids::{AgentId, ExecutorId, FrameworkId, TaskId, UpdateId};
use crate::message::agent::{AgentRun, Reregistration, TaskReport, ToAgent, ToMaster};
use crate::model::{
    AgentInfo, Capabilities, CommandInfo, ExecutorInfo, FrameworkInfo, Label, TaskInfo, TaskState,
    Wants,
};
use crate::resources::{Attributes, Resources, Role};
use crate::wire;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hint::black_box;
use core::time::Duration;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::eprintln;

const TASKS: usize = 200;
const ROUNDS: usize = 300;

/// An operation may take at most this many times as long as with postcard.
const RATIO_MAX: f64 = 1.3;

fn framework() -> Arc<FrameworkInfo> {
    Arc::new(FrameworkInfo {
        id: Some(FrameworkId::new("20261224-101500-0001").unwrap()),
        user: "web".into(),
        name: "marathon".into(),
        roles: [Role::new("web/frontend").unwrap()].into(),
        failover_timeout: Duration::from_secs(604_800),
        checkpoint: true,
        capabilities: Capabilities::default(),
        principal: Some("marathon".into()),
        hostname: "scheduler-1.example".into(),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::from([7; 120]),
    })
}

fn task(number: usize) -> Arc<TaskInfo> {
    let resources: Resources = "cpus:0.5;mem:512;ports:[31000-31001]".parse().unwrap();
    let executor = ExecutorInfo {
        executor_id: ExecutorId::new(&format!("executor-{number}")).unwrap(),
        framework_id: FrameworkId::new("20261224-101500-0001").unwrap(),
        command: CommandInfo::shell("./executor --port=$PORT0"),
        resources: "cpus:0.1;mem:32".parse().unwrap(),
        name: "web".into(),
        data: Arc::default(),
        shutdown_grace: Some(Duration::from_secs(5)),
        verbatim: Arc::from([7; 100]),
    };
    Arc::new(TaskInfo {
        task_id: TaskId::new(&format!("web-frontend.{number}.1c9f")).unwrap(),
        name: "web-frontend".into(),
        agent_id: AgentId::new("20261224-101500-S17").unwrap(),
        resources,
        executor: number.is_multiple_of(2).then(|| Arc::new(executor)),
        command: Some(CommandInfo::shell("./serve --port=$PORT0")),
        data: Arc::default(),
        labels: [Label {
            key: "tier".into(),
            value: Some("frontend".into()),
        }]
        .into(),
        kill_grace: Some(Duration::from_secs(3)),
        verbatim: Arc::from([7; 200]),
        mounts: Vec::new(),
    })
}

fn reregistration() -> ToMaster {
    let report = |number| TaskReport {
        framework_id: FrameworkId::new("20261224-101500-0001").unwrap(),
        info: task(number),
        state: TaskState::Running,
        unacknowledged: (number % 10 == 0).then_some(UpdateId([200; 16])),
        latest_state: TaskState::Running,
        status: None,
    };
    let info = AgentInfo {
        id: Some(AgentId::new("20261224-101500-S17").unwrap()),
        hostname: "agent-17.example".into(),
        ip: "10.0.0.17".into(),
        port: 5051,
        resources: "cpus:64;mem:262144;ports:[31000-32000]".parse().unwrap(),
        attributes: Attributes::parse("rack:r1;zone:a").unwrap(),
        domain: None,
        host: None,
    };
    ToMaster::Reregister(Arc::new(Reregistration {
        info: Arc::new(info),
        run: AgentRun(3),
        nonce: Some(u64::MAX / 3),
        cluster: u64::MAX / 5,
        tasks: (0..TASKS).map(report).collect(),
        executors: Vec::new(),
        frameworks: [framework()].into(),
        kept: Resources::EMPTY,
        operations: Vec::new(),
        work_dir: None,
        version: wire::VERSION,
        is_tearing_down: false,
    }))
}

/// The shortest time of each of two operations, measured in turns.
#[allow(clippy::disallowed_types)] // Only tests may read a clock.
fn race<A, B>(mut ours: impl FnMut() -> A, mut theirs: impl FnMut() -> B) -> [Duration; 2] {
    let mut best = [Duration::MAX; 2];
    for _ in 0..ROUNDS {
        let start = std::time::Instant::now();
        black_box(ours());
        let middle = std::time::Instant::now();
        black_box(theirs());
        best[0] = best[0].min(middle - start);
        best[1] = best[1].min(middle.elapsed());
    }
    best
}

fn compare<T: Serialize + DeserializeOwned>(name: &str, value: &T) {
    let other = || postcard::to_vec(value).unwrap();
    let bytes = wire::encode(value);
    let others = other();
    eprintln!("{name}: {} bytes, postcard {}", bytes.len(), others.len());
    let written = race(|| wire::encode(value), other);
    let read = race(
        || wire::decode::<T>(&bytes).unwrap(),
        || postcard::from_bytes::<T>(&others).unwrap(),
    );
    for (what, [ours, theirs]) in [("encoded", written), ("decoded", read)] {
        let ratio = ours.as_secs_f64() / theirs.as_secs_f64();
        eprintln!("  {what} in {ours:?}, postcard {theirs:?}: ratio {ratio:.2}");
        assert!(ratio <= RATIO_MAX, "{name} is {what} too slowly");
    }
}

#[test]
#[ignore = "measures time: run it alone"]
fn as_fast_as_postcard() {
    compare("re-registration", &reregistration());
    let run = ToAgent::Run {
        framework: framework(),
        tasks: (0..10).map(task).collect(),
        group: false,
    };
    compare("launch", &run);
}
