//! Tests the scheduler's part in the master's drains and rebalances.

use super::*;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::directives::{
    AppMove, Directives, Evacuation, EvacuationAction, EvacuationProgress,
};
use tepui_core::procedure::ProcedureId;
use tepui_core::scheduler::replicated::Replicated;

fn agent(number: usize) -> AgentId {
    AgentId::new(&format!("agent-{number}")).expect("valid")
}

/// Deploys the apps on the first agent, and then offers only the others.
fn on_first_agent(apps: &[App]) -> Bench {
    let mut bench = Bench::new();
    bench.agents = 1;
    apps.iter().for_each(|app| bench.deploy(app));
    bench.first_agent = 1;
    bench.agents = 3;
    bench
}

fn follow(bench: &mut Bench, directives: &Directives) {
    bench.step(|services, now, step| services.on_directives(now, directives, step));
}

fn direct(bench: &mut Bench, action: EvacuationAction) {
    let evacuation = Evacuation {
        id: ProcedureId::parse("drain-1").expect("valid"),
        step: 1,
        agents: vec![agent(0)],
        action,
    };
    let evacuations = vec![evacuation];
    follow(
        bench,
        &Directives {
            evacuations,
            ..Directives::default()
        },
    );
}

fn progress(bench: &Bench) -> EvacuationProgress {
    let directives = Directives::default();
    let mut report = bench.services.report_progress(bench.now, &directives);
    report.evacuations.remove(0)
}

fn published(id: &str) -> App {
    let mut app = ingress::site(id, &format!("{}.example", &id[1..]));
    app.instances = 1;
    app
}

#[test]
fn tasks_are_replaced_first_however_long_it_takes_and_under_a_new_leader() {
    let mut bench = on_first_agent(&[app("/web", 2), resident("/db", 1)]);
    let old = bench.task_ids("/web");
    direct(&mut bench, EvacuationAction::ReplaceAll);
    bench.wait(100 * SECOND);
    assert_eq!(Vec::from_iter(bench.services.moving_tasks()), old);
    assert!(bench.signalled.is_empty());
    assert!(
        progress(&bench)
            .why
            .expect("it waits")
            .starts_with("/web: ")
    );

    bench.fail_over();
    direct(&mut bench, EvacuationAction::ReplaceAll);
    assert_eq!(progress(&bench).left, 2);
    bench.settle();
    let done = progress(&bench);
    assert_eq!((done.total, done.left, done.ended.len()), (2, 0, 2));
    assert_eq!(bench.count("/web", |task| task.agent.id != agent(0)), 2);
    assert_eq!(bench.count("/db", |task| task.agent.id == agent(0)), 1);
}

#[test]
fn tasks_stay_once_the_directive_is_withdrawn() {
    let mut bench = on_first_agent(&[app("/web", 2)]);
    let old = bench.task_ids("/web");
    let stored = |bench: &Bench| {
        let moves: (u64, Vec<TaskId>) =
            tepui_core::wire::decode(&bench.entries[keys::MOVES]).unwrap();
        moves.1
    };
    direct(&mut bench, EvacuationAction::ReplaceAll);
    assert_eq!(stored(&bench), old);
    follow(&mut bench, &Directives::default());
    assert_eq!(stored(&bench), []);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), old);
    assert!(bench.services.moving_tasks().is_empty());
}

#[test]
fn a_plain_drain_moves_and_stops_only_routed_apps() {
    let mut bench = on_first_agent(&[published("/a"), published("/b"), app("/other", 1)]);
    let except = vec!["/b".into()];
    direct(&mut bench, EvacuationAction::ReplaceRouted { except });
    bench.settle();
    assert_eq!(progress(&bench).apps, [("/a".into(), 1)]);
    direct(&mut bench, EvacuationAction::StopRouted);
    assert_eq!(progress(&bench).apps, [("/b".into(), 1)]);
    bench.settle();
    assert_eq!(progress(&bench).left, 0);
    let stays = |id| bench.count(id, |task| task.agent.id == agent(0));
    assert_eq!(["/a", "/b", "/other"].map(stays), [0, 0, 1]);
}

#[test]
fn a_rebalance_moves_only_the_task_that_the_master_has_stored() {
    let mut bench = on_first_agent(&[app("/web", 2)]);
    let one = |task_id: Option<TaskId>| AppMove {
        app: "/web".into(),
        from: agent(0),
        to: agent(2),
        task_id,
    };
    direct(&mut bench, EvacuationAction::Move(vec![one(None); 3]));
    assert!(bench.start().is_empty());
    let proposed = Vec::from_iter(progress(&bench).moves.into_iter().map(|one| one.task_id));
    assert!(proposed[0] != proposed[1] && proposed[2].is_none());

    let action = EvacuationAction::Move(vec![one(proposed[0].clone())]);
    direct(&mut bench, action.clone());
    bench.settle();
    bench.fail_over();
    direct(&mut bench, action);
    bench.settle();
    let done = progress(&bench);
    assert_eq!((done.left, done.moves[0].on_target), (0, 1));
    assert_eq!(bench.count("/web", |task| task.agent.id == agent(0)), 1);
}

#[test]
fn a_lost_launch_of_a_replacement_is_repeated_on_its_target() {
    for to in [agent(1), agent(2)] {
        let mut bench = on_first_agent(&[app("/web", 1)]);
        let one = AppMove {
            app: "/web".into(),
            from: agent(0),
            to: to.clone(),
            task_id: bench.task_ids("/web").pop(),
        };
        direct(&mut bench, EvacuationAction::Move(vec![one]));
        let lost = bench.offer().remove(0);
        bench.report(&lost.task_id, TaskState::Dropped);
        bench.wait(5 * SECOND);
        bench.settle();
        assert_eq!(bench.count("/web", |task| task.agent.id == to), 1);
    }
}
