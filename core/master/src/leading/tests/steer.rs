//! Tests what operators see of a framework that waits for resources, and what they can do about it.

use super::harness::{
    Harness, framework_id, framework_info, resources, role, status, task, task_id,
};
use super::operator::{DONE, quota, update};
use crate::leading::{Config, Notice, OfferOutcome, Waiting};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::{Cause, Remedy, Wanted};
use tepui_core::ids::FrameworkId;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Filters, TaskState};

fn kill(framework_id: &FrameworkId, task: &str) -> Request {
    Request::KillTask {
        framework_id: framework_id.clone(),
        task_id: task_id(task),
        grace: None,
    }
}

fn rescind(framework_id: &FrameworkId, refuse_s: u64) -> Request {
    Request::RescindOffers {
        framework_id: framework_id.clone(),
        refuse: Duration::from_secs(refuse_s),
    }
}

fn forget(framework_id: &FrameworkId, name: Option<&str>) -> Request {
    Request::ForgetFilters {
        framework_id: framework_id.clone(),
        role: name.map(role),
    }
}

fn waiting(framework_id: &FrameworkId, wanted: Option<&str>) -> Waiting {
    Waiting {
        framework_id: Some(framework_id.clone()),
        role: framework_info(None).roles[0].clone(),
        wanted: wanted.map(|text| Wanted::exactly(&resources(text))),
    }
}

/// The code and sentence of the main cause.
fn why(harness: &Harness, waiting: &Waiting) -> (&'static str, String) {
    let now = harness.at();
    let explained = harness.leading.explain(waiting, now).unwrap();
    let main = explained.main();
    (main.cause.code(), explained.sentence(main, now.wall))
}

fn kills(harness: &mut Harness) -> usize {
    let said = harness.take();
    let is_kill = |effect: &&crate::leading::Effect| {
        use crate::leading::Effect::ToAgent as Sent;
        matches!(
            effect,
            Sent {
                message: ToAgent::Kill { .. },
                ..
            }
        )
    };
    said.iter().filter(is_kill).count()
}

#[test]
fn an_operator_kills_a_task() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    let stranger = framework_id("nope");
    assert!(matches!(
        harness.operator(kill(&stranger, "t")),
        Some(Err(Refusal::NotFound(_)))
    ));
    assert!(matches!(
        harness.operator(kill(&framework, "u")),
        Some(Err(Refusal::NotFound(_)))
    ));
    assert_eq!(kills(&mut harness), 0);
    assert_eq!(harness.operator(kill(&framework, "t")), DONE);
    assert_eq!(kills(&mut harness), 1);
    let killed = status("t", &agent, TaskState::Killed, Some(2));
    harness.update(1, &framework, killed);
    let over = |harness: &mut Harness| {
        let refusal = harness
            .operator(kill(&framework, "t"))
            .unwrap()
            .unwrap_err();
        assert_eq!(refusal.to_string(), "task t has ended already: TASK_KILLED");
    };
    over(&mut harness);
    harness.acknowledge(2, &agent, "t", 2);
    over(&mut harness);
}

#[test]
fn a_kill_waits_for_an_agent_that_is_disconnected_but_not_for_one_that_is_unreachable() {
    let (mut harness, agent, framework) = Harness::with_running_task(&Config::of_mesos());
    harness.disconnect(1);
    assert_eq!(harness.operator(kill(&framework, "t")), DONE);
    assert_eq!(kills(&mut harness), 0);
    harness.wait(Duration::from_secs(600));
    let lost = harness.leading.snapshot().agents_unreachable;
    assert_eq!(lost[0].id, agent);
    assert!(lost[0].info.is_some() && lost[0].since.0 > 0);
    let refusal = harness.operator(kill(&framework, "t"));
    assert!(matches!(refusal, Some(Err(Refusal::Conflict(_)))));
}

#[test]
fn offers_taken_back_go_to_others_first() {
    let (mut harness, _) = Harness::with_offer();
    let sitter = harness.leading.snapshot().frameworks[0]
        .info
        .id
        .clone()
        .unwrap();
    let other = harness.subscribe(3, framework_info(None));
    assert_eq!(harness.offers().len(), 0);
    let (code, text) = why(&harness, &waiting(&other, None));
    assert_eq!(code, "D4", "{text}");
    assert!(text.contains(sitter.as_str()), "{text}");
    assert_eq!(why(&harness, &waiting(&sitter, None)).0, "B5");
    let stranger = framework_id("nope");
    assert!(matches!(
        harness.operator(rescind(&stranger, 5)),
        Some(Err(Refusal::NotFound(_)))
    ));
    harness.notices.clear();
    assert_eq!(harness.operator(rescind(&sitter, 5)), DONE);
    let named = harness.notices.iter().any(|notice| match notice {
        Notice::Rescinded { agents, .. } => agents.len() == 1,
        _ => false,
    });
    assert!(named);
    let said = harness.take();
    assert!(
        said.iter()
            .any(|effect| alloc::format!("{effect:?}").contains("Rescind"))
    );
    assert_eq!(harness.offers()[0].framework_id, other);
    assert_eq!(
        harness.operator(rescind(&sitter, 5)),
        DONE,
        "there are none"
    );
    let memory = harness.leading.offer_memory(&sitter).unwrap();
    assert_eq!((memory.rescinded, memory.declined), (1, 0));
    let past = memory.recent().next().unwrap();
    assert_eq!(past.outcome, OfferOutcome::Rescinded);
    assert!(past.amounts().milli("cpus") > 0);
}

#[test]
fn an_operator_removes_filters() {
    let (mut harness, offer) = Harness::with_offer();
    let framework = harness.leading.snapshot().frameworks[0]
        .info
        .id
        .clone()
        .unwrap();
    let refuse = Duration::from_secs(3_600);
    harness.call(
        2,
        Call::Decline {
            offer_ids: [offer].into(),
            filters: Filters { refuse },
        },
    );
    assert_eq!(harness.offers().len(), 0);
    let (code, text) = why(&harness, &waiting(&framework, None));
    assert_eq!(code, "B6", "{text}");
    assert!(matches!(
        harness.operator(forget(&framework, Some("stranger"))),
        Some(Err(Refusal::Invalid(_)))
    ));
    assert_eq!(harness.operator(forget(&framework, None)), DONE);
    assert_eq!(harness.offers().len(), 1);
    let memory = harness.leading.offer_memory(&framework).unwrap();
    let outcomes: Vec<_> = memory.recent().map(|past| past.outcome).collect();
    let declined = OfferOutcome::Declined { refuse_s: 3_600 };
    assert_eq!(outcomes, [declined, OfferOutcome::Open]);
    assert_eq!(
        memory.last_at,
        Some(
            harness
                .leading
                .offer_memory(&framework)
                .unwrap()
                .recent()
                .last()
                .unwrap()
                .at
        )
    );
}

#[test]
fn a_framework_whose_scheduler_is_away_waits_for_it() {
    let (mut harness, _, framework) = Harness::with_running_task(&Config::of_mesos());
    harness.disconnect(2);
    harness.wait(Duration::from_secs(1));
    let (code, text) = why(&harness, &waiting(&framework, None));
    assert_eq!(code, "B1", "{text}");
    let unknown = waiting(&framework_id("nope"), None);
    assert_eq!(harness.leading.explain(&unknown, harness.at()), None);
}

#[test]
fn a_new_leader_waits_for_agents_if_there_are_quotas() {
    let mut harness = Harness::new(&Config::of_mesos());
    harness.register(1);
    harness.register(3);
    let configs = [quota("web", "cpus:1", "cpus:2")];
    assert_eq!(harness.operator(update(&configs, true)), DONE);
    let mut next = harness.fail_over();
    let framework = next.subscribe(2, framework_info(None));
    let (code, text) = why(&next, &waiting(&framework, None));
    assert_eq!(code, "A2", "{text}");
}

#[test]
fn rejected_launches_are_a_cause() {
    let (mut harness, offer) = Harness::with_offer();
    let agent = harness.leading.snapshot().agents[0].id.clone();
    let framework = harness.leading.snapshot().frameworks[0]
        .info
        .id
        .clone()
        .unwrap();
    let mut large = task("t", &agent);
    large.resources = resources("cpus:999");
    harness.accept(2, &offer, &[large]);
    harness.wait(Duration::from_secs(10));
    harness.operator(rescind(&framework, 0));
    let (code, text) = why(&harness, &waiting(&framework, None));
    assert_eq!(code, "B7", "{text}");
    let memory = harness.leading.offer_memory(&framework).unwrap();
    assert_eq!(
        (memory.used, memory.declined, memory.failed_launches),
        (0, 1, 1)
    );
}

#[test]
fn a_shape_that_is_too_large_is_compared_with_all_agents() {
    let (harness, _) = Harness::with_offer();
    let shape = Waiting {
        framework_id: None,
        ..waiting(&framework_id("f"), Some("cpus:64"))
    };
    let explained = harness.leading.explain(&shape, harness.at()).unwrap();
    let main = explained.main();
    assert!(matches!(main.cause, Cause::TooLarge { .. }), "{main:?}");
    assert!(main.nearest[0].missing.milli("cpus") > 0);
    let add = |remedy: &Remedy| matches!(remedy, Remedy::AddAgents { .. });
    assert!(main.remedies.iter().any(add));
    assert!(explained.ruled_out().any(|code| code == "C1"));
}
