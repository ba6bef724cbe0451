//! Persistent volumes.

mod changes;
mod defaults;

use super::*;
use alloc::collections::BTreeSet;
use tepui_core::ids::AgentId;
use tepui_core::model::ResourceOperation;

fn destroyed(bench: &Bench) -> usize {
    let is_destroy = |one: &&ResourceOperation| matches!(one, ResourceOperation::Destroy { .. });
    bench.operations.iter().filter(is_destroy).count()
}

fn volumes(bench: &Bench) -> usize {
    let all = bench.launched.iter().map(|task| task.resources.volumes());
    all.collect::<BTreeSet<_>>().len()
}

#[test]
fn tasks_return_to_their_volumes() {
    let mut bench = Bench::new();
    bench.deploy(&resident("/db", 3));
    let first = bench.task_ids("/db").remove(0);
    bench.report(&first, TaskState::Killed);
    bench.fail_over();
    let away = core::mem::take(&mut bench.reserved);
    assert_eq!(bench.offer(), []);
    assert!(bench.why("/db").contains("has its persistent volume"));
    bench.reserved = away;
    bench.settle();
    bench.change(put(&with_cmd(&resident("/db", 3), "two")));
    assert_eq!(bench.count("/db", Task::is_ready), 2);
    bench.settle();
    assert_eq!(bench.services.deployments(), []);
    assert_eq!((bench.launched.len(), volumes(&bench)), (7, 3));
    assert_eq!(destroyed(&bench), 0);
}

#[test]
fn only_a_wipe_or_a_removal_destroys_volumes() {
    let mut bench = Bench::new();
    bench.deploy(&resident("/db", 2));
    bench.deploy(&resident("/db", 1));
    assert_eq!(destroyed(&bench), 0);
    let tasks = Selection::Tasks(bench.task_ids("/db"));
    assert!(bench.request(Request::Kill { tasks, wipe: true }).is_ok());
    bench.reap();
    bench.offer();
    assert_eq!(destroyed(&bench), 1);
    bench.change(Change::DeleteApp(path("/db")));
    bench.settle();
    let mut keys = bench.entries.keys();
    assert!(!keys.any(|key| key.starts_with("reservation")));
}

#[test]
fn a_reservation_that_was_lost_is_made_again() {
    let mut bench = Bench::new();
    bench.change(put(&resident("/db", 1)));
    let lost = bench.offer().remove(0);
    bench.report(&lost.task_id, TaskState::Unknown);
    assert_eq!(bench.offer(), []);
    bench.wait(20 * SECOND);
    assert_eq!(bench.offer().len(), 1);
}

#[test]
fn the_gpus_and_the_volumes_of_an_app_cannot_change() {
    let mut bench = Bench::new();
    bench.deploy(&resident("/db", 1));
    let larger = App {
        gpus: 1,
        ..resident("/db", 1)
    };
    for (changed, place) in [(larger, "/"), (app("/db", 1), "/container/volumes")] {
        let error = bench.try_change(put(&changed), true).expect_err("refused");
        assert_eq!(paths(&error), [place]);
    }
}

#[test]
fn a_volume_follows_the_new_id_of_its_agent() {
    for last_state in [TaskState::Unreachable, TaskState::Killed] {
        let mut bench = Bench::new();
        bench.deploy(&resident("/db", 1));
        let first = Arc::clone(&bench.launched[0]);
        bench.report(&first.task_id, last_state);
        let new_id = AgentId::new("agent-3").expect("valid");
        bench.first_agent = 3;
        bench.agents = 4;
        for _ in 0..2 {
            bench.reserved = [(new_id.clone(), first.resources.reserved())].into();
            bench.settle();
            bench.answer_agent_probes(|_| Some(TaskState::Unreachable));
            if bench.launched.len() > 1 {
                break;
            }
        }
        assert_eq!(bench.launched[1].agent_id, new_id);
        // Fail over to check that the new agent id was stored with the reservation. The invariants
        // compare the reservation with its task.
        bench.fail_over();
        assert_eq!(bench.count("/db", |_| true), 1);
        assert_eq!((volumes(&bench), destroyed(&bench)), (1, 0));
    }
}
