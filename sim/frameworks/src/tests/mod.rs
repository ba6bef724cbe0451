//! Tests the scheduler driver under random faults, with these frameworks on top.

mod execute;
mod random;
mod world;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ballot::Ballot;
use tepui_core::durable::WriteSequence;
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, Peer, TaskId, UpdateId};
use tepui_core::invariant::Invariant;
use tepui_core::machine::Machine;
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{Call, Event as FromMaster, ToScheduler};
use tepui_core::model::{
    Capabilities, FrameworkInfo, MasterInfo, OfferOperation, Source, TaskInfo, TaskState,
    TaskStatus, Wants,
};
use tepui_core::outbox::Outbox;
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::*;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::DecodeError;

fn info() -> FrameworkInfo {
    FrameworkInfo {
        id: None,
        user: String::from("root"),
        name: String::from("test"),
        roles: vec![Role::new("web").unwrap()],
        failover_timeout: Duration::from_secs(60),
        checkpoint: true,
        capabilities: Capabilities {
            partition_aware: true,
            ..Capabilities::default()
        },
        principal: None,
        hostname: String::from("here"),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::default(),
    }
}

fn framework_id(text: &str) -> FrameworkId {
    FrameworkId::new(text).unwrap()
}

fn task_id(text: &str) -> TaskId {
    TaskId::new(text).unwrap()
}

fn status(task: &str, state: TaskState, update: Option<u8>) -> Arc<TaskStatus> {
    Arc::new(TaskStatus {
        task_id: task_id(task),
        state,
        source: Source::Executor,
        reason: None,
        message: String::new(),
        agent_id: Some(AgentId::new("S0").unwrap()),
        executor_id: None,
        timestamp: Wall(0),
        update_id: update.map(|byte| UpdateId([byte; 16])),
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause: None,
    })
}
