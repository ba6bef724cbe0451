//! Tests of the registry and the registrar.

mod frameworks;
mod operations;
mod properties;
mod registrar;
mod snapshots;

use super::*;
use crate::log::Ballot;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, MasterId};
use tepui_core::invariant::{self, Cost};
use tepui_core::model::{AgentInfo, MasterInfo};
use tepui_core::resources::{Attributes, Resources};
use tepui_core::time::Wall;
use tepui_core::wire::Format;

const PRESENT: &Format = &Format::PRESENT;

fn agent_id(number: u64) -> AgentId {
    AgentId::new(&format!("1.1-S{number}")).unwrap()
}

fn info_at(number: u64, port: u16) -> Arc<AgentInfo> {
    Arc::new(AgentInfo {
        id: Some(agent_id(number)),
        hostname: format!("host-{number}"),
        ip: String::new(),
        port,
        resources: Resources::default(),
        attributes: Attributes::default(),
        domain: None,
        host: None,
    })
}

fn info(number: u64) -> Arc<AgentInfo> {
    info_at(number, 5051)
}

fn ballot(round: u64, master: u32) -> Ballot {
    Ballot {
        round,
        proposer: MasterId(master),
    }
}

fn set_leader(round: u64, master: u32) -> Operation {
    Operation::SetLeader {
        master: MasterInfo {
            id: MasterId(master),
            address: format!("10.0.0.{master}:5050"),
        },
        ballot: ballot(round, master),
    }
}

fn admit(number: u64) -> Operation {
    Operation::AdmitAgent {
        info: info(number),
        nonce: 1_000 + number,
    }
}

fn unreachable(number: u64, at: i64) -> Operation {
    Operation::MarkUnreachable {
        agent_id: agent_id(number),
        at: Wall(at),
    }
}

fn gone(number: u64, at: i64) -> Operation {
    Operation::MarkGone {
        agent_id: agent_id(number),
        at: Wall(at),
    }
}

fn remove(number: u64) -> Operation {
    Operation::RemoveAgent {
        agent_id: agent_id(number),
    }
}

fn framework_id(number: u64) -> FrameworkId {
    FrameworkId::new(&format!("1.1-{number:04}")).unwrap()
}

fn absent(number: u64, seconds: u64) -> Operation {
    Operation::MarkFrameworkAbsent {
        framework_id: framework_id(number),
        ends_at: Duration::from_secs(seconds),
    }
}

fn present(number: u64) -> Operation {
    Operation::MarkFrameworkPresent {
        framework_id: framework_id(number),
    }
}

fn end(number: u64) -> Operation {
    Operation::RemoveFramework {
        framework_id: framework_id(number),
    }
}

fn reachable(number: u64) -> Operation {
    Operation::MarkReachable { info: info(number) }
}

/// A registry in which master 1 leads under ballot 1.1.
fn led() -> Registry {
    let mut registry = Registry::default();
    let batch = Batch {
        expected_version: 0,
        ballot: ballot(1, 1),
        operations: vec![set_leader(1, 1)],
    };
    assert_eq!(registry.apply(&batch), Outcome::Effective(vec![Ok(())]));
    registry
}

/// Applies `operations` as one batch from the leader that the registry records, and returns the
/// result of each operation.
fn run(registry: &mut Registry, operations: &[Operation]) -> Vec<Result<(), Reject>> {
    let batch = Batch {
        expected_version: registry.version(),
        ballot: registry.leader().unwrap().ballot,
        operations: operations.to_vec(),
    };
    match registry.apply(&batch) {
        Outcome::Effective(results) => results,
        Outcome::Void(void) => panic!("{void}"),
    }
}

fn assert_sound(registry: &Registry) {
    assert_eq!(
        invariant::check(INVARIANTS, registry, Cost::Linear),
        Vec::new()
    );
}
