//! How long the leader takes to serve claims on a large cluster.

use super::*;
use tepui_core::machine::Machine;
use tepui_core::message::agent::{AgentRun, ToMaster};
use tepui_core::model::{OfferOperation, StatusUpdate};
use tepui_core::outbox::Outbox;
use tepui_core::resources::Resources;
use tepui_core::time::Time;

const AGENTS: u64 = 50_000;
const TASKS_PER_AGENT: usize = 20;

/// Passes an input to the leader without the harness' checks, which visit every task.
pub(super) fn handle(harness: &mut Harness, input: Input) {
    let mut fx = Outbox::new(1 << 20);
    harness.leading.handle(harness.at(), input, &mut fx);
    for effect in fx.drain() {
        if let Effect::Store { operation } = effect {
            let result = Ok(());
            handle(harness, Input::Stored { operation, result });
        }
    }
}

pub(super) fn call(harness: &mut Harness, from: u64, call: Call) {
    let message = scheduler::ToMaster {
        id: CallId(0),
        framework_id: None,
        call,
    };
    let peer = peer(from);
    handle(harness, Input::FromScheduler { peer, message });
}

/// Runs the leader for `millis`. Returns how long its longest tick took.
#[allow(clippy::disallowed_types, reason = "this test measures time")]
pub(super) fn run(harness: &mut Harness, millis: u64) -> Duration {
    let until = harness.at().mono + Duration::from_millis(millis);
    let mut longest = Duration::ZERO;
    while let Some(due) = harness.leading.deadline().filter(|due| *due <= until) {
        harness.now = harness.now.max(due.since(Time::ZERO));
        let start = std::time::Instant::now();
        handle(harness, Input::Tick);
        longest = longest.max(start.elapsed());
    }
    harness.now = until.since(Time::ZERO);
    longest
}

/// A cluster on whose agents the marked role `batch` runs the tasks that `tasks_on` returns. It
/// receives the position of the agent's offer, and the agent's id.
pub(super) fn large(agents: u64, tasks_on: impl Fn(usize, &AgentId) -> Vec<TaskInfo>) -> Harness {
    let mut harness = Cluster::marked(&[]).harness;
    let info = Arc::new(agent_info(None));
    for number in 100..100 + agents {
        let message = ToMaster::Register {
            info: info.clone(),
            run: AgentRun(1),
            nonce: number,
            kept: Resources::EMPTY,
            work_dir: None,
            version: tepui_core::wire::VERSION,
        };
        let peer = peer(number);
        handle(&mut harness, Input::FromAgent { peer, message });
    }
    call(&mut harness, BATCH, Call::Revive { roles: Vec::new() });
    run(&mut harness, 1000);
    call(&mut harness, BATCH, Call::Suppress { roles: Vec::new() });
    let offers = harness.leading.offers_with_times();
    let offers = Vec::from_iter(offers.map(|(offer, _)| offer.clone()));
    for (at, offer) in offers.iter().enumerate() {
        let tasks = tasks_on(at, &offer.agent_id).into_iter().map(Arc::new);
        let accept = Call::Accept {
            offer_ids: [offer.id.clone()].into(),
            operations: [OfferOperation::Launch(tasks.collect())].into(),
            filters: Filters::NONE,
        };
        call(&mut harness, BATCH, accept);
    }
    run(&mut harness, 1000);
    harness
}

#[test]
#[ignore = "measures time: run it alone"]
fn a_claim_among_a_million_tasks() {
    let mut harness = large(AGENTS, |at, agent| {
        let template = sized("t", agent, "cpus:0.2;mem:128");
        let tasks = (0..TASKS_PER_AGENT).map(|number| TaskInfo {
            task_id: task_id(&alloc::format!("t{at}-{number}")),
            ..template.clone()
        });
        tasks.collect()
    });
    let wanted = Claim {
        count: 100,
        ..claim("/shop", "cpus:1;mem:128")
    };
    call(&mut harness, WEB, Call::Claims([wanted].into()));
    std::println!("longest tick: {:?}", run(&mut harness, 1000));
    assert_eq!(harness.leading.preemptions(), 500);
}

/// Declines all open offers, which are those of `batch`.
fn decline_all(harness: &mut Harness) {
    let offers = harness.leading.offers_with_times();
    let decline = Call::Decline {
        offer_ids: offers.map(|(offer, _)| offer.id.clone()).collect(),
        filters: Filters::DEFAULT,
    };
    call(harness, BATCH, decline);
}

#[test]
#[ignore = "measures time: run it alone"]
#[allow(clippy::disallowed_types, reason = "this test measures time")]
fn a_gang_and_many_claims_wait_while_tasks_end() {
    let mut harness = large(AGENTS, |_, agent| {
        [sized(agent.as_str(), agent, "cpus:4;mem:128")].into()
    });
    let waiting = |number: u32| Claim {
        role: role("batch"),
        hold_for: Some(Duration::from_secs(3600)),
        ..claim(&alloc::format!("job {number}"), "cpus:4;mem:128")
    };
    let mut claims = Vec::from_iter((0..256).map(waiting));
    claims[0].count = 10_000;
    claims[0].together = true;
    call(&mut harness, BATCH, Call::Claims(claims));
    run(&mut harness, 1000);
    let gang = harness.leading.claims(harness.at()).remove(0);
    assert_eq!(gang.status.holds.len(), 10_000);
    let start = std::time::Instant::now();
    let mut longest = Duration::ZERO;
    for hold in gang.status.holds.iter().step_by(10) {
        let agent = &hold.agent_id;
        let (_, number) = agent.as_str().rsplit_once('S').unwrap();
        let peer = peer(100 + number.parse::<u64>().unwrap());
        let message = ToMaster::Update(StatusUpdate {
            framework_id: gang.framework_id.clone(),
            status: Arc::new(status(agent.as_str(), agent, TaskState::Finished, Some(1))),
            latest_state: TaskState::Finished,
        });
        handle(&mut harness, Input::FromAgent { peer, message });
        longest = longest.max(run(&mut harness, 10));
        decline_all(&mut harness);
    }
    let busy = start.elapsed();
    std::println!("busy for {busy:?} of 10 s, longest tick: {longest:?}");
    run(&mut harness, 1000);
    let gang = harness.leading.claims(harness.at()).remove(0);
    let complete = gang.status.holds.iter().filter(|hold| hold.is_complete);
    assert_eq!(complete.count(), 1000);
}
