//! Rebalances, and removals of hosts.

use super::bench::{Bench, MINUTE};
use std::time::Duration;
use tepui_core::access::HostId;
use tepui_core::ids::MasterId;
use tepui_core::message::directives::EvacuationAction::{Hold, Move, ReplaceAll};
use tepui_core::message::hosts::{
    DrainMethod, HostOrder, PlannedMove, RebalanceOrder, RemovalOrder, RemovedHost,
};
use tepui_core::message::operator::Refusal;
use tepui_core::procedure::{Outcome, Phase};

fn plan(bench: &Bench, moves: &[(usize, usize)]) -> HostOrder {
    let planned = |(from, to): &(usize, usize)| PlannedMove {
        framework_id: bench.framework_id(),
        app: "/web".into(),
        from: bench.agents[*from].clone(),
        to: bench.agents[*to].clone(),
        is_constrained: false,
    };
    HostOrder::Rebalance(RebalanceOrder {
        moves: moves.iter().map(planned).collect(),
        at_once: 3,
        batch_timeout: Duration::from_secs(20),
    })
}

/// How many moves of chosen tasks the scheduler is asked for.
fn moving(bench: &Bench) -> usize {
    match bench.directives.evacuations.first().map(|one| &one.action) {
        Some(Move(moves)) if moves[0].task_id.is_some() => moves.len(),
        _ => 0,
    }
}

#[test]
fn a_rebalance_moves_each_task_once_in_independent_batches() {
    let mut bench = Bench::start();
    bench.is_pending = |action| matches!(action, Move(moves) if moves[0].task_id.is_some());
    let order = plan(&bench, &[(0, 1), (0, 1), (1, 2)]);
    bench.begin("r", MINUTE, order).unwrap();
    bench.fail_over();
    bench.run_until(|bench| moving(bench) > 0);
    assert_eq!(moving(&bench), 2);
    bench.fail_over();
    bench.is_pending = |_| false;
    assert_eq!(bench.end("r").text, "Moved 3 tasks.");
    assert_eq!(bench.moved.len(), 3);
    assert_eq!(bench.record("r").notes[2].text, "Replaced web.2 on host-1.");
}

#[test]
fn a_batch_times_out_and_a_bad_plan_is_refused() {
    let mut bench = Bench::start();
    for moves in [&[][..], &[(1, 1)]] {
        let refusal = bench.begin("r", MINUTE, plan(&bench, moves));
        assert!(matches!(refusal, Err(Refusal::Invalid(_))));
    }
    bench.is_pending = |_| true;
    bench.begin("r", MINUTE, plan(&bench, &[(0, 1)])).unwrap();
    assert!(bench.end("r").text.starts_with("Timed out after 20s"));
}

fn remove(bench: &mut Bench) -> Result<(), Refusal> {
    let moves_timeout = MINUTE;
    let order = RemovalOrder {
        name: "host-0".into(),
        is_replaced: false,
        host: RemovedHost::Joined(HostId(0)),
        drain: bench.drain_of(0, DrainMethod::StartFirst { moves_timeout }),
        lost: Vec::new(),
        leaves_volumes: false,
    };
    bench.begin("x", MINUTE * 2, HostOrder::Remove(order))
}

/// The masters that do not lead.
fn followers(bench: &Bench) -> [MasterId; 2] {
    [0, 1].map(|step| MasterId((bench.leader.0 + step) % 3 + 1))
}

fn assert_removed(bench: &mut Bench, master: MasterId) {
    assert_eq!(bench.end("x").outcome, Outcome::Succeeded);
    let membership = bench.cluster.node(bench.leader).log().membership();
    assert!(!membership.contains(master));
    assert!(bench.registry().access().is_revoked(HostId(0)));
    assert_eq!(bench.revoked, [HostId(0)]);
    assert!(bench.registry().gone().contains_key(&bench.agents[0]));
}

#[test]
fn the_host_of_the_leader_is_removed_by_the_next_leader() {
    let mut bench = Bench::start();
    let master = bench.leader;
    bench.join_host(master);
    remove(&mut bench).unwrap();
    assert_removed(&mut bench, master);
}

#[test]
fn a_master_is_removed_only_while_the_others_have_a_quorum() {
    let mut bench = Bench::start();
    let [master, other] = followers(&bench);
    bench.join_host(master);
    bench.cluster.kill(other);
    bench.run_for(Duration::from_secs(10));
    let refusal = remove(&mut bench).unwrap_err().to_string();
    assert!(refusal.starts_with("only 1 of the 2 other masters"));

    bench.cluster.restart(other);
    bench.run_for(Duration::from_secs(5));
    bench.agents_finish = false;
    remove(&mut bench).unwrap();
    bench.reach("x", Phase::Draining);
    bench.cluster.kill(other);
    bench.run_for(Duration::from_secs(10));
    bench.agents_finish = true;
    bench.reach("x", Phase::RemovingMaster);
    bench.run_for(Duration::from_secs(5));
    assert_eq!(bench.record("x").phase, Phase::RemovingMaster);
    assert!(matches!(
        bench.cancel("x", false),
        Err(Refusal::Conflict(_))
    ));
    bench.cluster.restart(other);
    bench.fail_over();
    assert_removed(&mut bench, master);
}

#[test]
fn a_removal_fails_if_the_host_registers_a_new_agent() {
    let mut bench = Bench::start();
    bench.join_host(followers(&bench)[0]);
    bench.is_pending = |action| *action != Hold;
    remove(&mut bench).unwrap();
    bench.run_until(|bench| bench.is_told(&ReplaceAll));
    bench.add_agent(3, 0);
    assert_eq!(bench.end("x").outcome, Outcome::Failed);
    assert!(!bench.registry().access().is_revoked(HostId(0)));
}
