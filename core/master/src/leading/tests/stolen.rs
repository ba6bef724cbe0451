//! A secure cluster in which host 2 is stolen. Host 1 has an honest agent.

use super::harness::*;
use crate::leading::{Config, Effect, Notice};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::{Authority, Bytes, Change, Host, HostId, Mode, Sealed};
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId};
use tepui_core::message::agent::{AgentRun, Reregistration, TaskReport, ToAgent, ToMaster};
use tepui_core::message::operator::{Answer, Request};
use tepui_core::model::{AgentInfo, TaskState};
use tepui_core::resources::Resources;
use tepui_core::time::Wall;

pub(super) fn change(harness: &mut Harness, change: Change) {
    let answer = harness.operator(Request::ChangeAccess(vec![change]));
    assert_eq!(answer, Some(Ok(Answer::Done)));
}

pub(super) fn secure(harness: &mut Harness, mode: Mode) {
    let key = Some(Sealed {
        key: 1,
        bytes: Bytes::default(),
    });
    let authority = Authority {
        number: 1,
        certificate: Bytes::default(),
        key,
        cross: None,
        parents: Vec::new(),
    };
    change(harness, Change::AddAuthority(authority));
    change(harness, Change::SetMode(mode));
}

fn registration(host: Option<u64>, nonce: u64) -> ToMaster {
    let info = Arc::new(AgentInfo {
        host,
        ..agent_info(None)
    });
    ToMaster::Register {
        info,
        run: AgentRun(1),
        nonce,
        kept: Resources::EMPTY,
        work_dir: None,
        version: tepui_core::wire::VERSION,
    }
}

/// Registers an agent whose connection, host and nonce all have this number.
pub(super) fn register(harness: &mut Harness, host: u64) -> AgentId {
    harness.agent(host, registration(Some(host), host));
    let id = harness.registry.registered_as(host).unwrap().clone();
    harness.take();
    id
}

pub(super) fn report_of(host: Option<u64>, id: &AgentId, tasks: Vec<TaskReport>) -> Reregistration {
    let mut report = reregistration(id.as_str(), 9, tasks);
    Arc::make_mut(&mut report.info).host = host;
    report
}

/// Re-registers an agent with `report` on the connection `from`, and returns whether the leader
/// accepts it.
pub(super) fn returns(harness: &mut Harness, from: u64, report: Reregistration) -> bool {
    harness.take();
    harness.agent(from, ToMaster::Reregister(Arc::new(report)));
    let accepts = |effect: &Effect| {
        matches!(
            effect,
            Effect::ToAgent {
                message: ToAgent::Reregistered { .. },
                ..
            }
        )
    };
    harness.said.iter().any(accepts)
}

/// Sets up a secure cluster with an honest agent that runs the task `t`, an agent on a stolen host,
/// and a framework on connection 3. Returns the harness and their ids, in this order.
fn cluster() -> (Harness, AgentId, AgentId, FrameworkId) {
    let mut harness = Harness::new(&Config::of_mesos());
    secure(&mut harness, Mode::Secure);
    let honest = register(&mut harness, 1);
    let framework = harness.subscribe(3, framework_info(None));
    let offers = harness.offers();
    harness.accept(3, &offers[0].id, &[task("t", &honest)]);
    harness.update(
        1,
        &framework,
        status("t", &honest, TaskState::Running, None),
    );
    let stolen = register(&mut harness, 2);
    (harness, honest, stolen, framework)
}

fn running(framework: &FrameworkId, agent: &AgentId) -> Vec<TaskReport> {
    vec![report(
        framework.as_str(),
        &task("t", agent),
        TaskState::Running,
        None,
    )]
}

#[test]
fn no_host_takes_over_the_agent_of_another_by_its_id_or_nonce() {
    let (mut harness, honest, ..) = cluster();
    // Try the takeover in three states of the honest agent: registered, missing after an election,
    // and unreachable.
    for step in 0..3 {
        let mut report = report_of(Some(2), &honest, Vec::new());
        report.nonce = Some(1);
        let attempts = [
            ToMaster::Reregister(Arc::new(report)),
            registration(Some(2), 1),
        ];
        for attempt in attempts {
            harness.take();
            harness.notices.clear();
            harness.agent(7, attempt);
            harness.agent(7, ToMaster::Unregister);
            let said = harness.take();
            assert!(
                alloc::format!("{:?}", said[0]).contains("belongs to another host"),
                "{said:?}"
            );
            assert!(!said.contains(&Effect::Close { peer: peer(1) }));
            let is_denial = |notice: &Notice| matches!(notice, Notice::Denied { .. });
            assert!(harness.notices.iter().any(is_denial));
        }
        match step {
            0 => harness = harness.fail_over(),
            _ => harness.wait(Duration::from_secs(700)),
        }
    }
    assert!(returns(
        &mut harness,
        8,
        report_of(Some(1), &honest, Vec::new())
    ));
}

#[test]
fn a_revoked_host_and_an_agent_without_a_certificate_are_refused() {
    let (mut harness, _, stolen, _) = cluster();
    let id = HostId(2);
    let key = Bytes::default();
    let host = Host {
        names: Vec::new(),
        master: None,
        key,
        authority: 1,
        joined: Wall(0),
        revoked: None,
    };
    change(
        &mut harness,
        Change::Join {
            token: None,
            id,
            host,
        },
    );
    change(&mut harness, Change::Revoke { id, at: Wall(0) });
    let mut harness = harness.fail_over();
    for host in [Some(2), None] {
        assert!(!returns(
            &mut harness,
            7,
            report_of(host, &stolen, Vec::new())
        ));
        harness.agent(8, registration(host, 8));
        assert_eq!(harness.registry.registered_as(8), None);
    }
    // The stolen agent's work directory is used on a host that has joined with a new identity. It
    // is accepted only with the agent's nonce.
    let mut report = report_of(Some(5), &stolen, Vec::new());
    assert!(
        !returns(&mut harness, 9, report.clone()),
        "without the nonce"
    );
    report.nonce = Some(2);
    assert!(returns(&mut harness, 10, report));
}

#[test]
fn the_agents_of_a_running_cluster_are_adopted_once() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    secure(&mut harness, Mode::Securing);
    for (from, host, is_accepted) in [(5, Some(1), true), (6, None, true), (7, Some(2), false)] {
        let report = report_of(host, &agent, running(&framework, &agent));
        assert_eq!(returns(&mut harness, from, report), is_accepted);
        assert_eq!(told(&harness.take()), []);
        assert_eq!(harness.registry.admitted()[&agent].info.host, Some(1));
    }
}

#[test]
fn a_scheduler_receives_nothing_about_the_tasks_of_another_agent() {
    let (mut harness, honest, stolen, framework) = cluster();
    for is_new_leader in [false, true] {
        if is_new_leader {
            harness = harness.fail_over();
            harness.subscribe(3, framework_info(Some(framework.as_str())));
            assert!(returns(
                &mut harness,
                2,
                report_of(Some(2), &stolen, Vec::new())
            ));
        }
        harness.take();
        for agent in [&honest, &stolen] {
            harness.update(
                2,
                &framework,
                status("t", agent, TaskState::Failed, Some(1)),
            );
        }
        let framework_id = framework.clone();
        let executor_id = ExecutorId::new("t").unwrap();
        let data = Arc::default();
        harness.agent(
            2,
            ToMaster::ExecutorMessage {
                framework_id,
                executor_id,
                data,
            },
        );
        let is_event = |effect: &Effect| matches!(effect, Effect::ToScheduler { .. });
        assert!(!harness.said.iter().any(is_event), "{:?}", harness.said);
    }
}

#[test]
fn a_reported_task_ends_no_other_and_has_no_right_to_secrets() {
    let (harness, honest, stolen, framework) = cluster();
    let launched = |harness: &Harness, host| {
        let found = harness
            .leading
            .launched_on_host(Some(host), &framework, &task_id("t"));
        found.is_some()
    };
    assert!(launched(&harness, 1) && !launched(&harness, 2));
    let mut harness = harness.fail_over();
    assert!(returns(
        &mut harness,
        2,
        report_of(Some(2), &stolen, running(&framework, &stolen))
    ));
    harness.update(
        2,
        &framework,
        status("t", &stolen, TaskState::Running, Some(5)),
    );
    assert!(!launched(&harness, 2));
    assert!(returns(
        &mut harness,
        1,
        report_of(Some(1), &honest, running(&framework, &honest))
    ));
    let kills = |effect: &Effect| {
        matches!(
            effect,
            Effect::ToAgent {
                message: ToAgent::Kill { .. },
                ..
            }
        )
    };
    assert!(!harness.said.iter().any(kills));
}

/// A new leader has no record of where tasks were launched, so a stolen agent that returns first
/// can claim another agent's task. The honest agent gets its task back once the stolen agent is
/// marked gone and the honest one re-registers. The manual describes this limitation and the
/// recovery.
#[test]
fn a_claimed_task_is_its_own_agents_again_once_the_claimant_is_gone() {
    let (harness, honest, stolen, framework) = cluster();
    let mut harness = harness.fail_over();
    harness.subscribe(3, framework_info(Some(framework.as_str())));
    let report = |host, agent| report_of(Some(host), agent, running(&framework, agent));
    let is_passed_on = |harness: &mut Harness, from, agent| {
        harness.take();
        harness.update(
            from,
            &framework,
            status("t", agent, TaskState::Running, None),
        );
        !told(&harness.take()).is_empty()
    };
    assert!(returns(&mut harness, 2, report(2, &stolen)));
    assert!(returns(&mut harness, 1, report(1, &honest)));
    assert!(alloc::format!("{:?}", harness.notices).contains("has reported task t too"));
    assert!(is_passed_on(&mut harness, 2, &stolen) && !is_passed_on(&mut harness, 1, &honest));
    let agent_id = stolen.clone();
    harness.operator(Request::MarkAgentGone { agent_id });
    assert!(!is_passed_on(&mut harness, 1, &honest));
    assert!(returns(&mut harness, 5, report(1, &honest)));
    assert!(is_passed_on(&mut harness, 5, &honest));
}

#[test]
fn an_invented_description_neither_locks_a_scheduler_out_nor_ends_its_framework() {
    let (harness, honest, stolen, framework) = cluster();
    let mut harness = harness.fail_over();
    let week = Duration::from_secs(7 * 24 * 3_600);
    let mut forged = report_of(Some(2), &stolen, running(&framework, &stolen));
    let info = Arc::make_mut(&mut forged.frameworks[0]);
    (info.user, info.principal) = ("root".into(), Some("thief".into()));
    let mut real = report_of(Some(1), &honest, running(&framework, &honest));
    Arc::make_mut(&mut real.frameworks[0]).failover_timeout = week;
    assert!(returns(&mut harness, 2, forged) && returns(&mut harness, 1, real));
    let info = |harness: &Harness| {
        let frameworks = &harness.leading.frameworks;
        frameworks[frameworks.find(&framework).unwrap()]
            .info
            .clone()
    };
    assert_eq!(info(&harness).principal, None);
    harness.wait(Duration::from_secs(3_600));
    harness.subscribe(3, framework_info(Some(framework.as_str())));
    assert_eq!(*info(&harness), framework_info(Some(framework.as_str())));
}

#[test]
fn claiming_the_next_ids_does_not_stop_the_leader() {
    let (mut harness, _, stolen, framework) = cluster();
    let next_agent = agent_id(&stolen.as_str().replace("S1", "S2"));
    let next_framework = framework_id(&framework.as_str().replace("0000", "0001"));
    let report = report_of(Some(2), &next_agent, running(&next_framework, &next_agent));
    assert!(returns(&mut harness, 4, report));
    assert_ne!(register(&mut harness, 5), next_agent);
    assert_ne!(harness.subscribe(6, framework_info(None)), next_framework);
}
