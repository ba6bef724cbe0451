//! Tests how the leader handles a host that registers with a copy of another agent's work
//! directory.

use super::harness::*;
use super::operations::volume;
use crate::leading::{Config, ConflictKind, Effect};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::{AgentRun, Reregistration, ToAgent, ToMaster, WorkDirReport};
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_core::time::Wall;

#[derive(Debug, PartialEq)]
enum Answer {
    Accepted,
    Refused,
    Closed,
}

#[derive(Clone, Copy)]
struct Host {
    ip: &'static str,
    boot: u64,
    used_at: i64,
    is_duplicate: bool,
}

const ORIGINAL: Host = Host {
    ip: "10.0.0.1",
    boot: 1,
    used_at: 2_000,
    is_duplicate: false,
};

const COPY: Host = Host {
    ip: "10.0.0.2",
    boot: 2,
    used_at: 1_000,
    is_duplicate: false,
};

/// The original host after a reboot that gave it another IP address.
const MOVED: Host = Host {
    used_at: ORIGINAL.used_at,
    ..COPY
};

impl Host {
    fn info(self, id: Option<&str>) -> Arc<AgentInfo> {
        Arc::new(AgentInfo {
            ip: self.ip.into(),
            ..agent_info(id)
        })
    }

    fn work_dir(self) -> WorkDirReport {
        WorkDirReport {
            boot: self.boot,
            used_at: Wall(self.used_at),
            is_duplicate: self.is_duplicate,
            ..WorkDirReport::default()
        }
    }

    fn returns(self, harness: &mut Harness, id: &AgentId, from: u64) -> Answer {
        let report = Reregistration {
            info: self.info(Some(id.as_str())),
            kept: volume(10, "db", false),
            work_dir: Some(self.work_dir()),
            ..reregistration(id.as_str(), from, Vec::new())
        };
        answer(harness, from, ToMaster::Reregister(Arc::new(report)))
    }

    /// Registers this host as a new agent whose work directory previously belonged to the agent
    /// `id`.
    fn is_renamed(self, harness: &mut Harness, id: &AgentId, from: u64) -> Answer {
        let message = ToMaster::Register {
            info: self.info(None),
            run: AgentRun(from),
            nonce: 99,
            kept: volume(10, "db", false),
            work_dir: Some(WorkDirReport {
                former_id: Some(id.clone()),
                ..self.work_dir()
            }),
            version: tepui_core::wire::VERSION,
        };
        answer(harness, from, message)
    }
}

fn answer(harness: &mut Harness, from: u64, message: ToMaster) -> Answer {
    harness.take();
    harness.agent(from, message);
    let answer = harness.take().into_iter().find_map(|effect| match effect {
        Effect::ToAgent { peer: to, message } if to == peer(from) => match message {
            ToAgent::Registered { .. } | ToAgent::Reregistered { .. } => Some(Answer::Accepted),
            ToAgent::Refused {
                is_duplicate: true, ..
            } => Some(Answer::Refused),
            other => panic!("{other:?}"),
        },
        Effect::Close { peer: closed } if closed == peer(from) => Some(Answer::Closed),
        _ => None,
    });
    answer.expect("the leader answers")
}

/// A leader with the original agent on connection 2. `COPY` has a copy of its work directory from
/// before the original last recorded that its volumes were in use.
fn with_original() -> (Harness, AgentId) {
    let mut harness = Harness::new(&Config::of_mesos());
    let id = harness.register(1);
    harness.disconnect(1);
    let earlier = Host {
        used_at: COPY.used_at,
        ..ORIGINAL
    };
    assert_eq!(earlier.returns(&mut harness, &id, 2), Answer::Accepted);
    let message = ToMaster::Room {
        left: true,
        revocable: Resources::EMPTY,
        used_at: Wall(ORIGINAL.used_at),
    };
    harness.agent(2, message);
    // The leader could not verify the agent's new address, and reports that as a conflict for an
    // hour. Wait until the report has expired.
    for _ in 0..370 {
        harness.agent(2, ToMaster::Pong);
        harness.wait(Duration::from_secs(10));
    }
    assert_eq!(kinds(&harness), []);
    (harness, id)
}

fn pongs(harness: &mut Harness, from: u64, count: u32) {
    for _ in 0..count {
        harness.agent(from, ToMaster::Pong);
    }
}

fn kinds(harness: &Harness) -> Vec<ConflictKind> {
    harness.leading.conflicts().map(|one| one.kind).collect()
}

#[test]
fn a_copy_is_refused_and_reported_while_the_agent_answers() {
    let same_address = Host {
        ip: ORIGINAL.ip,
        ..MOVED
    };
    for copy in [COPY, same_address] {
        let (mut harness, id) = with_original();
        assert_eq!(copy.returns(&mut harness, &id, 3), Answer::Closed);
        // Six ping answers do not prove that the original is alive: that many may still have been
        // in flight from a process that has exited.
        pongs(&mut harness, 2, 6);
        assert_eq!(copy.returns(&mut harness, &id, 4), Answer::Closed);
        pongs(&mut harness, 2, 1);
        assert_eq!(copy.returns(&mut harness, &id, 5), Answer::Refused);
        assert_eq!(kinds(&harness), [ConflictKind::BothLive]);
        let text = harness.leading.conflicts().next().unwrap().to_string();
        assert!(text.contains(copy.ip) && text.contains(ORIGINAL.ip));
        let agent = harness.leading.known_agent(&id).unwrap();
        assert!(agent.connected && agent.info.ip == ORIGINAL.ip);
        harness.wait(Duration::from_secs(40));
        assert_eq!(kinds(&harness), [], "the copy was stopped");
    }
}

#[test]
fn a_renamed_copy_does_not_join_with_the_volumes_of_the_agent() {
    let (mut harness, id) = with_original();
    assert_eq!(COPY.is_renamed(&mut harness, &id, 3), Answer::Closed);
    pongs(&mut harness, 2, 7);
    assert_eq!(COPY.is_renamed(&mut harness, &id, 4), Answer::Refused);
    harness.disconnect(2);
    assert_eq!(COPY.is_renamed(&mut harness, &id, 5), Answer::Refused);
    harness.mark_gone(&id).unwrap();
    assert_eq!(COPY.is_renamed(&mut harness, &id, 6), Answer::Accepted);
}

#[test]
fn a_refused_copy_with_volumes_stays_refused() {
    let (mut harness, id) = with_original();
    let copy = Host {
        is_duplicate: true,
        ..MOVED
    };
    harness.disconnect(2);
    assert_eq!(copy.returns(&mut harness, &id, 3), Answer::Refused);
    harness.mark_gone(&id).unwrap();
    let mut harness = harness.fail_over();
    assert_eq!(copy.is_renamed(&mut harness, &id, 4), Answer::Refused);
    assert_eq!(kinds(&harness), [ConflictKind::OriginalLeft]);
    assert_eq!(ORIGINAL.is_renamed(&mut harness, &id, 5), Answer::Accepted);
}

#[test]
fn a_refused_copy_without_volumes_does_not_replace_the_agent() {
    let (mut harness, id) = with_original();
    let copy = Host {
        is_duplicate: true,
        ..MOVED
    };
    let returns = |harness: &mut Harness, from: u64| {
        let report = Reregistration {
            info: copy.info(Some(id.as_str())),
            kept: Resources::EMPTY,
            work_dir: Some(copy.work_dir()),
            ..reregistration(id.as_str(), from, Vec::new())
        };
        answer(harness, from, ToMaster::Reregister(Arc::new(report)))
    };
    harness.disconnect(2);
    assert_eq!(returns(&mut harness, 3), Answer::Refused);
    harness.wait(Duration::from_secs(3600));
    assert!(harness.registry.unreachable().contains_key(&id));
    let mut harness = harness.fail_over();
    assert_eq!(returns(&mut harness, 4), Answer::Refused);
    assert_eq!(ORIGINAL.returns(&mut harness, &id, 5), Answer::Accepted);
}

#[test]
fn an_older_copy_is_refused_while_the_agent_is_away() {
    let (mut harness, id) = with_original();
    harness.disconnect(2);
    assert_eq!(COPY.returns(&mut harness, &id, 3), Answer::Refused);
    harness.wait(Duration::from_secs(3600));
    assert!(harness.registry.unreachable().contains_key(&id));
    assert_eq!(COPY.returns(&mut harness, &id, 4), Answer::Refused);
    assert_eq!(kinds(&harness), [ConflictKind::OlderCopy]);
    assert_eq!(MOVED.returns(&mut harness, &id, 5), Answer::Accepted);
}

#[test]
fn an_agent_that_has_moved_is_accepted_once_its_old_connection_is_silent() {
    let (mut harness, id) = with_original();
    assert_eq!(MOVED.returns(&mut harness, &id, 3), Answer::Closed);
    harness.wait(Duration::from_secs(15));
    assert_eq!(MOVED.returns(&mut harness, &id, 4), Answer::Accepted);
    assert_eq!(kinds(&harness), []);
}

#[test]
fn a_restarted_agent_is_accepted_at_once() {
    let (mut harness, id) = with_original();
    assert_eq!(ORIGINAL.returns(&mut harness, &id, 3), Answer::Accepted);
}

#[test]
fn a_new_leader_waits_for_the_registered_address_and_then_reports_another_one() {
    let (harness, id) = with_original();
    let mut harness = harness.fail_over();
    assert_eq!(COPY.returns(&mut harness, &id, 3), Answer::Closed);
    assert_eq!(ORIGINAL.returns(&mut harness, &id, 4), Answer::Accepted);

    let mut harness = harness.fail_over();
    harness.wait(Duration::from_secs(5));
    let refused_before = Host {
        is_duplicate: true,
        ip: "10.0.0.3",
        ..COPY
    };
    let answer = refused_before.returns(&mut harness, &id, 5);
    assert_eq!(answer, Answer::Refused);
    assert_eq!(MOVED.returns(&mut harness, &id, 6), Answer::Accepted);
    let used_at = Wall(MOVED.used_at);
    let unverified = ConflictKind::Unverified { used_at };
    assert_eq!(kinds(&harness), [ConflictKind::OlderCopy, unverified]);
}

#[test]
fn the_original_returns_after_an_unverified_copy_has_run_in_its_place() {
    let (harness, id) = with_original();
    let mut harness = harness.fail_over();
    harness.wait(Duration::from_secs(5));
    assert_eq!(COPY.returns(&mut harness, &id, 3), Answer::Accepted);
    let message = ToMaster::Room {
        left: true,
        revocable: Resources::EMPTY,
        used_at: Wall(ORIGINAL.used_at + 1_000),
    };
    harness.agent(3, message);
    harness.disconnect(3);
    assert_eq!(ORIGINAL.returns(&mut harness, &id, 4), Answer::Accepted);
    assert_eq!(kinds(&harness), []);
}
