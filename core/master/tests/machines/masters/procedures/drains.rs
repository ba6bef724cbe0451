//! Drains, and what all procedures share.

use super::bench::{Bench, MINUTE, id};
use crate::masters::cluster::Cluster;
use std::time::Duration;
use tepui_core::message::directives::EvacuationAction::{self, Hold, ReplaceAll, StopRouted};
use tepui_core::message::hosts::{DrainMethod, HostOrder};
use tepui_core::message::operator::{Refusal, Request, RequestId};
use tepui_core::message::replicated::ToInstance;
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::model::{AgentMark, DrainState};
use tepui_core::procedure::{Outcome, Phase, RUNNING_MAX};
use tepui_core::settings::SCHEDULERS_MAX;
use tepui_core::wire;
use tepui_core_master::Input;
use tepui_core_master::registry::snapshot;

const SECOND: Duration = Duration::from_secs(1);

fn start_first(bench: &Bench, agent: usize) -> HostOrder {
    let moves_timeout = MINUTE;
    HostOrder::Drain(bench.drain_of(agent, DrainMethod::StartFirst { moves_timeout }))
}

fn plain(bench: &Bench) -> HostOrder {
    let without_capacity = vec![(bench.framework_id(), "/big".into())];
    HostOrder::Drain(bench.drain_of(0, DrainMethod::RoutedFirst { without_capacity }))
}

fn drain_state(bench: &Bench) -> Option<DrainState> {
    Some(bench.mark(0)?.drain?.state)
}

/// A bench in which the drain `d` of the first agent waits for its replacements.
fn replacing() -> Bench {
    let mut bench = Bench::start();
    bench.is_pending = |action| *action != Hold;
    bench
        .begin("d", MINUTE * 4, start_first(&bench, 0))
        .unwrap();
    bench.run_until(|bench| bench.is_told(&ReplaceAll));
    bench
}

#[test]
fn a_drain_continues_under_a_new_leader_in_each_phase() {
    let mut bench = replacing();
    bench.agents_finish = false;
    bench.fail_over();
    bench.run_for(SECOND);
    assert!(bench.is_told(&ReplaceAll));
    assert_eq!(bench.mark(0), Some(AgentMark::default()));
    // The client may have missed the answer.
    bench
        .begin("d", MINUTE * 4, start_first(&bench, 0))
        .unwrap();

    bench.is_pending = |action| *action == StopRouted;
    bench.reach("d", Phase::Stopping);
    bench.fail_over();
    bench.run_for(SECOND);
    assert!(bench.is_told(&StopRouted));
    assert_eq!(drain_state(&bench), None);

    bench.is_pending = |_| false;
    bench.reach("d", Phase::Draining);
    bench.fail_over();
    assert!(matches!(bench.cancel("d", true), Err(Refusal::Conflict(_))));
    bench.agents_finish = true;
    let end = bench.end("d");
    assert_eq!(
        (end.outcome, &*end.text),
        (Outcome::Succeeded, "Drained host-0.")
    );
    assert_eq!(drain_state(&bench), Some(DrainState::Drained));
    bench.fail_over();
    assert_eq!(bench.record("d").end, Some(end));
    assert_eq!(bench.record("d").notes[0].text, "Moving 1 task.");
    bench.run_until(|bench| bench.directives.evacuations.is_empty());
}

#[test]
fn start_first_stops_nothing_if_the_moves_time_out() {
    let mut bench = replacing();
    let end = bench.end("d");
    assert_eq!(end.outcome, Outcome::TimedOut);
    assert!(
        end.text
            .starts_with("Timed out after 60s. /web: No offer fits.")
    );
    assert_eq!(bench.mark(0), Some(AgentMark::default()));
    bench.run_until(|bench| bench.directives.evacuations.is_empty());
}

#[test]
fn a_plain_drain_keeps_its_limits_and_drains_at_the_deadline() {
    let mut bench = Bench::start();
    bench.is_pending = |action| *action != Hold;
    bench.agents_finish = false;
    bench.begin("d", SECOND * 30, plain(&bench)).unwrap();
    let except = vec!["/big".into()];
    let narrowed = EvacuationAction::ReplaceRouted { except };
    assert_eq!(
        bench.run_until(|bench| bench.is_told(&narrowed)).as_secs(),
        10
    );
    assert!((4..=5).contains(&bench.reach("d", Phase::Stopping).as_secs()));
    assert_eq!(bench.end("d").outcome, Outcome::TimedOut);
    assert_eq!(drain_state(&bench), Some(DrainState::Draining));
}

#[test]
fn an_unresponsive_scheduler_delays_a_plain_drain_only_once() {
    let mut bench = Bench::start();
    bench.instance = None;
    bench.begin("d", MINUTE * 4, plain(&bench)).unwrap();
    assert_eq!(bench.reach("d", Phase::Draining).as_secs(), 10);
    assert!(bench.record("d").notes[0].text.contains("does not answer"));
}

#[test]
fn a_cancelled_drain_leaves_the_agent_deactivated_or_reactivates_it() {
    let mut bench = replacing();
    bench.cancel("d", false).unwrap();
    bench.cancel("d", false).unwrap();
    assert_eq!(bench.end("d").outcome, Outcome::Cancelled);
    assert!(bench.mark(0).is_some());
    for (name, agent, stays) in [("again", 0, true), ("other", 1, false)] {
        bench.run_until(|bench| bench.directives.evacuations.is_empty());
        bench
            .begin(name, MINUTE, start_first(&bench, agent))
            .unwrap();
        bench.run_until(|bench| bench.is_told(&ReplaceAll));
        bench.cancel(name, true).unwrap();
        bench.fail_over();
        assert_eq!(bench.end(name).outcome, Outcome::Cancelled);
        assert_eq!(bench.mark(agent).is_some(), stays);
    }
}

#[test]
fn direct_orders_are_accepted_and_end_the_drain() {
    let mut bench = replacing();
    let agent_id = bench.agents[0].clone();
    bench.ask(Request::ReactivateAgent { agent_id }).unwrap();
    assert_eq!(bench.end("d").outcome, Outcome::Cancelled);
    assert_eq!(bench.mark(0), None);

    bench.begin("e", MINUTE, start_first(&bench, 0)).unwrap();
    let agent_id = bench.agents[0].clone();
    bench.ask(Request::MarkAgentGone { agent_id }).unwrap();
    bench.is_pending = |_| false;
    assert_eq!(bench.end("e").outcome, Outcome::Succeeded);
}

#[test]
fn conflicting_starts_are_refused_with_the_other_operation() {
    let mut bench = replacing();
    bench.busy_agents = vec![(bench.agents[1].clone(), id("move-1"))];
    bench.run_for(SECOND);
    for (agent, other) in [(0, "cancel d`"), (1, "cancel move-1`")] {
        let refusal = bench.begin("e", MINUTE, start_first(&bench, agent));
        assert!(matches!(refusal, Err(Refusal::Conflict(why)) if why.ends_with(other)));
    }
    // A drain that only waits for its agent blocks nothing.
    bench.is_pending = |_| false;
    bench.agents_finish = false;
    bench.reach("d", Phase::Draining);
    bench.begin("e", MINUTE, start_first(&bench, 0)).unwrap();
}

#[test]
fn a_drain_waits_for_a_volume_operation_that_was_not_reported_yet() {
    let mut bench = Bench::start();
    bench.busy_agents = vec![(bench.agents[0].clone(), id("move-1"))];
    bench.begin("d", MINUTE, start_first(&bench, 0)).unwrap();
    bench.run_for(SECOND * 15);
    assert_eq!(bench.mark(0), None);
    bench.busy_agents.clear();
    assert_eq!(bench.end("d").outcome, Outcome::Succeeded);
}

#[test]
fn the_previous_release_can_read_the_registry_with_a_running_drain() {
    let bench = replacing();
    let format = wire::Format::former();
    let stored = snapshot::encode(bench.registry(), &wire::Format::PRESENT);
    assert_eq!(
        snapshot::decode(&stored, &format).as_ref(),
        Ok(bench.registry())
    );
}

#[test]
fn a_rescued_drain_does_not_continue() {
    let mut bench = replacing();
    let mut registry = bench.registry().clone();
    registry.mark_rescued(bench.cluster.moment().wall);
    bench.cluster = Cluster::rescued(&registry, bench.cluster.node(bench.leader));
    bench.leader = bench.cluster.elect();
    bench.instance = None;
    assert_eq!(bench.end("d").outcome, Outcome::Failed);
    assert_eq!(drain_state(&bench), None);
    // The marker is gone, so a later drain survives a change of leader.
    bench.begin("e", MINUTE, start_first(&bench, 1)).unwrap();
    let entries = bench.registry().schedulers()[tepui_core_master::STORE_NAME].entries();
    assert!(!entries.contains_key(tepui_core::scheduler::replicated::RESCUED));
}

#[test]
fn a_drain_that_was_abandoned_long_ago_does_nothing_more() {
    let mut bench = Bench::start();
    bench.is_pending = |action| *action != Hold;
    bench.begin("d", SECOND * 30, plain(&bench)).unwrap();
    bench.run_for(SECOND);
    let masters = bench.cluster.ids();
    masters.iter().for_each(|id| bench.cluster.kill(*id));
    bench.cluster.run_for(MINUTE * 10);
    masters.iter().for_each(|id| bench.cluster.restart(*id));
    bench.leader = bench.cluster.elect();
    bench.instance = None;
    assert_eq!(bench.end("d").outcome, Outcome::TimedOut);
    assert_eq!(drain_state(&bench), None);
}

#[test]
fn a_scheduler_gets_its_directives_together_with_its_term() {
    let mut bench = replacing();
    let peer = bench.restart_scheduler();
    let is_lead = |message: &&ToScheduler| match message {
        ToScheduler::Replicated(message) => matches!(**message, ToInstance::Lead { .. }),
        _ => false,
    };
    let is_elected = |cluster: &Cluster| cluster.to_scheduler(peer).iter().any(is_lead);
    bench.cluster.run_until(MINUTE, is_elected);
    let directives = bench.unread_directives(peer);
    assert_eq!(directives[0].evacuations[0].action, ReplaceAll);
}

#[test]
fn no_task_is_stopped_on_an_agent_that_is_in_use_again() {
    let mut bench = replacing();
    bench.is_pending = |action| *action == StopRouted;
    bench.run_until(|bench| bench.is_told(&StopRouted));
    let agent_id = bench.agents[0].clone();
    let request = Request::ReactivateAgent { agent_id };
    let id = RequestId(1_000);
    let leader = bench.leader;
    bench.cluster.input(leader, Input::Operator { id, request });
    let is_in_use = |cluster: &Cluster| cluster.node(leader).registry().operator().marks.is_empty();
    bench.cluster.run_until(MINUTE, is_in_use);
    let peer = bench.restart_scheduler();
    bench.cluster.run_for(SECOND);
    let directives = bench.unread_directives(peer);
    let mut evacuations = directives.iter().flat_map(|one| &one.evacuations);
    assert!(evacuations.all(|one| one.agents.is_empty()));
}

#[test]
fn a_scheduler_that_returns_still_stops_its_tasks_in_order() {
    let mut bench = Bench::start();
    bench.instance = None;
    bench.is_pending = |action| *action == StopRouted;
    let order = start_first(&bench, 0);
    bench.begin("d", MINUTE * 4, order).unwrap();
    bench.run_until(|bench| !bench.record("d").notes.is_empty());
    bench.join();
    bench.run_for(SECOND * 3);
    assert!(bench.is_told(&StopRouted));
    assert_eq!(drain_state(&bench), None);
}

#[test]
fn a_users_own_scheduler_that_is_down_neither_prevents_nor_delays_a_drain() {
    let mut bench = Bench::start();
    let peer = bench.join_other("own");
    bench
        .cluster
        .input(bench.leader, Input::Disconnected { peer });
    bench.begin("d", MINUTE, start_first(&bench, 0)).unwrap();
    assert!(bench.reach("d", Phase::Draining) < SECOND * 2);
}

#[test]
fn drains_that_only_wait_do_not_prevent_another() {
    let mut bench = Bench::start();
    bench.agents_finish = false;
    for number in 0..=RUNNING_MAX {
        let name = format!("d{number}");
        bench.begin(&name, MINUTE * 60, plain(&bench)).unwrap();
        bench.reach(&name, Phase::Draining);
    }
    assert!(!bench.record("d0").is_running() && bench.record("d1").is_running());
    assert_eq!(drain_state(&bench), Some(DrainState::Draining));
}

#[test]
fn operations_leave_the_last_record_to_a_scheduler() {
    let mut bench = replacing();
    for number in 2..SCHEDULERS_MAX {
        bench.join_other(&format!("own-{number}"));
    }
    let is_stored = |bench: &Bench| bench.registry().schedulers().contains_key("last");
    bench.join_other("last");
    assert!(!is_stored(&bench) && bench.record("d").is_running());
    bench.cancel("d", false).unwrap();
    bench.join_other("last");
    bench.join_other("last");
    assert!(is_stored(&bench));
    let refusal = bench.begin("e", MINUTE, start_first(&bench, 1));
    assert!(matches!(refusal, Err(Refusal::Unsupported(_))));
}

#[test]
fn each_kind_of_drain_waits_for_a_running_step() {
    let immediate = |bench: &Bench| HostOrder::Drain(bench.drain_of(0, DrainMethod::Immediate));
    let orders: [fn(&Bench) -> HostOrder; 3] = [|bench| start_first(bench, 0), plain, immediate];
    for order in orders {
        let mut bench = Bench::start();
        bench.running_step = Some("/migrate".into());
        bench.begin("d", SECOND * 5, order(&bench)).unwrap();
        let end = bench.end("d");
        assert_eq!(end.outcome, Outcome::TimedOut);
        assert!(end.text.contains("step /migrate is still"), "{end:?}");
        assert_eq!(drain_state(&bench), None);

        bench.begin("e", MINUTE * 4, order(&bench)).unwrap();
        bench.run_for(SECOND * 11);
        bench.fail_over();
        bench.run_for(SECOND);
        assert!(!bench.is_told(&StopRouted));
        assert_eq!(drain_state(&bench), None);
        bench.running_step = None;
        assert_eq!(bench.end("e").outcome, Outcome::Succeeded);
        let notes = bench.record("e").notes;
        assert_eq!(notes[0].text, "Waiting for the step /migrate to end.");
    }
}
