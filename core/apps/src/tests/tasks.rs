//! Tests the life cycle of an app's tasks.

use super::*;
use tepui_core::ids::{FrameworkId, OfferId, TaskId};
use tepui_core::model::{InverseOffer, Unavailability};
use tepui_core::resources::Resources;
use tepui_core::scheduler::Event as MasterEvent;

#[test]
fn a_task_has_marathons_name_and_environment() {
    let mut bench = Bench::new();
    let mut web = app("/shop/web", 1);
    web.labels.insert("team.name".into(), "red".into());
    web.env.insert("HOST".into(), "mine".into());
    bench.change(put(&web));
    let task = bench.offer().remove(0);
    assert_eq!(task.name, "web.shop");
    assert_eq!(PathId::of_task(&task.task_id), Some(web.id));
    let variables = task.command.clone().expect("a command task").environment;
    let get = |name: &str| variables.iter().find(|(n, _)| n == name).map(|(_, v)| &**v);
    assert!(get("PORT0").is_some() && get("PORT0") == get("PORT_10000"));
    assert_eq!(get("HOST"), Some("mine"));
    assert_eq!(get("MARATHON_APP_LABEL_TEAM_NAME"), Some("red"));
    assert_eq!(get("MARATHON_APP_RESOURCE_MEM"), Some("128.0"));
    assert_eq!(
        get("MARATHON_APP_VERSION"),
        Some("2026-01-01T00:00:00.000Z")
    );
}

#[test]
fn a_kill_is_announced_then_sent_and_repeated() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    bench.change(put(&app("/web", 0)));
    let announced = |event: &Event| match event {
        Event::Status { task, .. } => task.state() == TaskState::Killing,
        _ => false,
    };
    assert!(bench.events.iter().any(announced));
    bench.wait(SECOND / 2);
    assert!(bench.signalled.is_empty());
    for fails_over in [false, false, true] {
        if fails_over {
            bench.fail_over();
        }
        bench.wait(20 * SECOND);
        assert!(bench.signalled.pop_first().is_some());
    }
}

#[test]
fn failures_delay_the_next_launch() {
    let mut bench = Bench::new();
    let mut web = app("/web", 4);
    web.backoff.factor = Ratio::percent(200);
    bench.change(put(&web));
    for seconds in [1, 2, 4] {
        let tasks = bench.start();
        assert_eq!(tasks.len(), 4);
        bench.wait(SECOND);
        tasks
            .iter()
            .for_each(|id| bench.report(id, TaskState::Failed));
        bench.fail_over();
        assert_eq!(
            bench.services.queue(bench.now)[0].delay_left,
            seconds * SECOND
        );
        assert!(bench.why("/web").contains("TASK_FAILED, the message"));
        assert_eq!(bench.offer(), []);
        bench.wait(seconds * SECOND);
    }
    let task = bench.start().remove(0);
    bench.report(&task, TaskState::Finished);
    assert_eq!(bench.offer(), []);
    assert!(bench.request(Request::ResetDelay(web.id)).is_ok());
    assert_eq!(bench.offer().len(), 1);
}

#[test]
fn unknown_and_late_tasks_are_killed_and_stale_statuses_ignored() {
    let mut bench = Bench::new();
    bench.change(put(&app("/web", 2)));
    let tasks = bench.offer();
    bench.report(&tasks[0].task_id, TaskState::Running);
    bench.report(&tasks[0].task_id, TaskState::Staging);
    let unknown = TaskId::new("web.other").expect("valid");
    bench.report(&unknown, TaskState::Running);
    bench.wait(300 * SECOND);
    assert_eq!(bench.signalled, [unknown, tasks[1].task_id.clone()].into());
}

#[test]
fn an_unreachable_task_is_replaced_and_then_forgotten() {
    let mut bench = Bench::new();
    let unreachable = UnreachableStrategy::Enabled {
        inactive_after: 10 * SECOND,
        expunge_after: 30 * SECOND,
    };
    bench.deploy(&App {
        unreachable,
        ..app("/web", 1)
    });
    let first = bench.task_ids("/web");
    bench.report(&first[0], TaskState::Unreachable);
    bench.wait(9 * SECOND);
    bench.fail_over();
    assert_eq!(bench.offer(), []);
    bench.wait(SECOND);
    assert_eq!(bench.start().len(), 1);
    // The unreachable task returns before it is expunged, so its younger replacement is killed as
    // surplus.
    bench.report(&first[0], TaskState::Running);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), first);
    bench.report(&first[0], TaskState::Unreachable);
    bench.wait(30 * SECOND);
    assert_eq!(bench.task_ids("/web"), []);
    bench.report(&first[0], TaskState::Running);
    assert!(bench.signalled.contains(&first[0]));
}

#[test]
fn scaling_down_keeps_groups_even_and_honours_named_tasks() {
    let mut bench = Bench::new();
    let spread = |instances| App {
        constraints: constraint(&["rack", "GROUP_BY"]),
        ..app("/web", instances)
    };
    bench.deploy(&spread(12));
    bench.deploy(&spread(3));
    for agent in ["agent-0", "agent-1", "agent-2"] {
        assert_eq!(bench.count("/web", |task| task.agent.hostname == agent), 1);
    }
    let mut tasks = bench.task_ids("/web");
    let named = Selection::Task(path("/web"), tasks.remove(1));
    for _ in 0..2 {
        bench.change(Change::KillAndScale(named.clone()));
    }
    bench.settle();
    assert_eq!(bench.task_ids("/web"), tasks);
    assert_eq!(bench.view("/web").definition.app.instances, 2);
}

#[test]
fn an_app_that_cannot_fit_takes_nothing_and_says_why() {
    let mut bench = Bench::new();
    bench.change(put(&App {
        constraints: constraint(&["hostname", "LIKE", "elsewhere"]),
        ..app("/first", 1)
    }));
    assert!(bench.why("/first").starts_with("No offers come"));
    bench.change(put(&app("/second", 1)));
    assert_eq!(bench.start().len(), 1);
    assert!(bench.why("/first").contains("hostname:LIKE:elsewhere"));
    assert_eq!(bench.why("/second"), "");
}

#[test]
fn a_task_leaves_before_a_maintenance_once_its_replacement_runs() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    let old = Arc::clone(&bench.launched[0]);
    let offer = InverseOffer {
        id: OfferId::new("inverse").expect("valid"),
        framework_id: FrameworkId::new("framework").expect("valid"),
        agent_id: old.agent_id.clone(),
        hostname: String::new(),
        port: 5051,
        unavailability: Unavailability::default(),
        resources: Resources::default(),
    };
    bench.event(&MasterEvent::InverseOffers(vec![Arc::new(offer)]));
    let new = bench.offer();
    assert_eq!((new.len(), bench.reap()), (1, 0));
    bench.report(&new[0].task_id, TaskState::Running);
    assert_eq!(bench.reap(), 1);
    assert_eq!(bench.task_ids("/web"), [new[0].task_id.clone()]);
}

#[test]
fn an_app_on_every_agent_does_not_wait_for_a_drained_one() {
    let mut bench = Bench::new();
    bench.deploy(&App {
        every_agent: true,
        ..app("/logs", 1)
    });
    let task_id = bench.task_ids("/logs").remove(0);
    let reason = Some(tepui_core::model::Reason::AgentDraining);
    bench.report_fully(&task_id, TaskState::Killed, None, reason);
    assert_eq!(bench.why("/logs"), "");
}
