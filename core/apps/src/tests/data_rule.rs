//! When a volume is deleted, and when an app waits for its data.

use super::hosts::{DAY, Host, config, sized};
use super::*;
use tepui_core::access::{Rights, Verb};
use tepui_core::ids::AgentId;
use tepui_core::resources::Scalar;

fn db() -> App {
    sized("/db", 100, 100)
}

fn scaled(instances: u32) -> Change {
    put(&App { instances, ..db() })
}

fn warnings(host: &Host) -> Vec<(bool, String)> {
    let all = host.bench.services.data_warnings().into_iter();
    all.map(|one| (one.is_critical, one.text)).collect()
}

#[test]
fn an_app_waits_for_a_host_that_was_marked_gone_and_starts_when_it_returns() {
    let mut host = Host::with(&db());
    let first = host.used();
    host.add("other");
    host.lose(0, TaskState::GoneByOperator);
    host.bench.fail_over();
    host.run(60);
    assert_eq!(host.bench.launched.len(), 1);
    let why = host.bench.why("/db");
    assert!(why.contains("on host, which was marked gone at 2026-01-01T00:00:06"));
    assert!(why.contains("`tepui volumes restore /db FILE --agent HOST`"));
    assert!(why.contains("A host that was removed or replaced cannot return"));
    assert_eq!(warnings(&host), [(true, why)]);
    host.rejoin(0);
    host.run(2);
    assert_eq!((host.ready("/db"), host.used()), (1, first));
    assert_eq!((warnings(&host), host.deletions()), (vec![], vec![]));
}

#[test]
fn without_a_keep_time_an_instance_also_waits_until_its_volume_is_set_aside() {
    let config = Config {
        keep_volumes: Duration::ZERO,
        ..config()
    };
    let mut host = Host::with_config(config, &db());
    let first = host.used_key();
    host.add("other");
    host.lose(0, TaskState::GoneByOperator);
    host.run(3);
    assert_eq!(host.ready("/db"), 0);
    let set_aside = Request::SetAside(Arc::clone(&first));
    host.bench.request(set_aside).unwrap();
    host.run(3);
    assert!(host.ready("/db") == 1 && host.used_key() != first);
    host.bench.wait(10 * DAY);
    host.bench.fail_over();
    host.rejoin(0);
    host.run(3);
    assert_eq!(host.on_disk(0), [Arc::clone(&first)].into());
    assert!(host.bench.why("/db").contains("returned with host"));
    host.take_back(&first);
    assert_eq!((host.used_key(), warnings(&host)), (first, vec![]));
}

#[test]
fn the_wait_for_an_unreachable_host_is_explained_with_and_without_a_task() {
    for has_task in [true, false] {
        let mut host = Host::with(&db());
        if !has_task {
            host.change(scaled(0));
        }
        host.lose(0, TaskState::Unreachable);
        host.change(scaled(1));
        let why = host.bench.why("/db");
        assert!(
            why.contains("host, which has been unreachable since"),
            "{why}"
        );
    }
}

#[test]
fn a_volume_that_is_replaced_while_its_host_is_away_does_not_expire() {
    let mut host = Host::with(&db());
    let first = host.used_key();
    let other = host.add("other");
    host.lose(0, TaskState::Unreachable);
    let second = host.restore("/db", &other);
    assert_eq!((host.ready("/db"), host.used_key()), (1, second));
    host.bench.wait(10 * DAY);
    host.machines[0].away = None;
    host.run(3);
    assert_eq!((host.on_disk(0).len(), warnings(&host).len()), (1, 1));
    host.bench.request(Request::SetAside(first)).expect("kept");
    assert_eq!(warnings(&host), []);
}

#[test]
fn a_volume_that_may_have_newer_data_waits_for_a_decision() {
    for is_cut_off in [false, true] {
        let mut host = Host::with(&db());
        let first = host.used_key();
        let other = host.add("other");
        host.change(scaled(0));
        if is_cut_off {
            host.disconnect(0);
        }
        let spare = host.bench.request(Request::Spare(path("/db"), other));
        let Ok(Reply::Spare(second)) = spare else {
            panic!("{spare:?}");
        };
        host.run(2);
        host.bench.change(Change::Attach {
            volumes: [Arc::clone(&second)].into(),
            replace: [Arc::clone(&first)].into(),
        });
        host.run(6);
        host.machines[0].away = None;
        host.run(3);
        host.bench.fail_over();
        host.bench.wait(10 * DAY);
        host.run(3);
        assert_eq!((host.on_disk(0).len(), host.deletions()), (1, vec![]));
        let advice = format!("`tepui volumes wipe {first}`");
        assert!(warnings(&host)[0].1.contains(&advice));
        assert!(host.bench.why("/db").contains(&advice));
        if is_cut_off {
            host.take_back(&first);
            assert_eq!(host.keys(VolumeState::Replaced), [second].into());
        } else {
            host.bench.request(Request::SetAside(first)).expect("kept");
        }
        host.bench.wait(10 * DAY);
        assert_eq!((warnings(&host), host.deletions()), (vec![], vec![]));
    }
}

#[test]
fn a_restore_leaves_the_replaced_volume_with_a_note_and_without_an_expiry() {
    let mut host = Host::with(&db());
    let other = host.add("other");
    host.restore("/db", &other);
    host.bench.fail_over();
    host.bench.wait(10 * DAY);
    host.run(3);
    let warnings = host.bench.services.data_warnings();
    assert!(matches!(&warnings[..], [only] if only.is_note));
    assert_eq!(host.deletions(), []);
}

#[test]
fn only_a_volume_without_a_running_task_is_set_aside() {
    let mut host = Host::with(&db());
    let first = host.used_key();
    let request = Request::SetAside(Arc::clone(&first));
    assert!(host.bench.request(request.clone()).is_err());
    host.add("other");
    host.lose(0, TaskState::Unreachable);
    host.bench.request(request).expect("unreachable");
    host.run(3);
    assert!(host.ready("/db") == 1 && host.used_key() != first);
    assert_eq!(host.keys(VolumeState::Replaced), [first].into());
}

#[test]
fn each_deletion_has_an_event_with_its_cause() {
    let mut host = Host::with(&db());
    let expired = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    host.bench.wait(DAY);
    host.change(scaled(1));
    host.change(scaled(0));
    let wiped = host.used_key();
    host.bench.request(Request::Wipe(wiped.clone())).unwrap();
    assert_eq!(host.bench.services.pending_deletions().len(), 1);
    host.bench.fail_over();
    host.run(1);
    let causes = [
        (expired, DeletionCause::Expired),
        (wiped, DeletionCause::Wiped),
    ];
    assert_eq!((host.deletions(), host.reserved()), (causes.into(), [0; 3]));
    let mut keys = host.bench.entries.keys();
    assert!(!keys.any(|key| key.starts_with(keys::DELETION)));

    let config = Config {
        keep_volumes: Duration::ZERO,
        ..config()
    };
    let mut host = Host::with_config(config, &db());
    host.change(Change::DeleteApp(path("/db")));
    let causes = vec![(host.used_key(), DeletionCause::AppRemoved)];
    assert_eq!((host.deletions(), host.reserved()), (causes, [0; 3]));
}

#[test]
fn a_volume_is_used_resized_and_wiped_after_a_teardown() {
    let mut host = Host::with(&db());
    let first = host.used();
    host.framework_id = "another";
    host.end_all_tasks();
    host.reconcile();
    host.run(3);
    assert_eq!((host.ready("/db"), host.used()), (1, first.clone()));
    host.change(put(&sized("/db", 200, 150)));
    assert_eq!((host.reserved(), host.used()), ([1, 200, 150], first));
    let id = path("/db");
    let host_name = None;
    let tasks = Selection::App {
        id,
        host: host_name,
    };
    host.change(put(&App {
        instances: 0,
        ..sized("/db", 200, 150)
    }));
    let wipe = Request::Kill { tasks, wipe: true };
    host.bench.request(wipe).expect("it exists");
    host.run(2);
    assert_eq!(host.reserved(), [0; 3]);
}

#[test]
fn the_volumes_of_another_scheduler_with_the_same_role_are_left_alone() {
    let mut other = Host::with(&db());
    other.change(scaled(0));
    let mut host = Host::with(&app("/web", 0));
    host.framework_id = "another";
    host.machines[0].total = other.machines[0].total.clone();
    host.change(scaled(1));
    assert_eq!((host.ready("/db"), host.reserved()), (1, [2, 200, 200]));
    assert_eq!(host.bench.services.strays(), []);
}

#[test]
fn an_app_never_starts_on_a_clone_of_its_host() {
    let mut host = Host::with(&db());
    let mut clone = host.machines[0].clone();
    clone.agent_id = AgentId::new("agent-clone").expect("valid");
    clone.hostname = "clone".into();
    host.machines.insert(0, clone);
    for _ in 0..3 {
        host.change(scaled(0));
        host.bench.fail_over();
        host.change(scaled(1));
    }
    assert!(host.bench.why("/db").contains("second agent on clone"));
    host.run(125);
    host.lose(1, TaskState::GoneByOperator);
    host.bench.fail_over();
    host.run(30);
    let mut agents = host.bench.launched.iter().map(|task| &task.agent_id);
    assert!(agents.all(|agent_id| agent_id.as_str() == "agent-0"));
    assert_eq!((host.bench.launched.len(), host.ready("/db")), (4, 0));

    // The app may use the clone's copy if the operator requests that.
    let key = host.used_key();
    host.change(scaled(0));
    host.bench.request(Request::SetAside(key.clone())).unwrap();
    host.run(2);
    host.take_back(&key);
    host.change(scaled(1));
    assert_eq!((host.ready("/db"), host.used_key()), (1, key));
}

#[test]
fn a_removed_app_that_waits_for_its_step_makes_no_new_volume() {
    let mut api = app("/shop/api", 1);
    api.dependencies = vec![path("/shop/db")];
    let mut host = Host::with(&sized("/shop/db", 100, 100));
    let database = host.bench.task_ids("/shop/db").remove(0);
    host.change(put(&api));
    host.bench.change(Change::DeleteGroup(path("/shop")));
    host.bench.report(&database, TaskState::Killed);
    host.run(5);
    assert_eq!((host.bench.launched.len(), host.on_disk(0).len()), (2, 1));
}

/// Deletes the app `/bank/db`, whose volume the scheduler then retains. Returns whether the
/// scheduler gives that volume's disk space to a new app of a team that may change the apps
/// matching `apps`.
fn is_reclaimed(reclaim: Reclaim, apps: &str) -> bool {
    let config = Config {
        reclaim,
        ..config()
    };
    let mut host = Host::with_config(config, &sized("/bank/db", 100, 400));
    host.change(Change::DeleteApp(path("/bank/db")));
    let mut greedy = app("/shop/web", 0);
    greedy.disk = Scalar::from_units(200);
    let rights = Rights {
        may: vec![Verb::Run],
        apps: vec![apps.into()],
        ..Rights::default()
    };
    let request = Request::apply_as(Intent::of(put(&greedy), false), rights);
    host.bench.request(request).expect("valid");
    host.run(2);
    // Scale the app as an administrator. That must not give the app the administrator's permission
    // to wipe volumes.
    greedy.instances = 1;
    host.change(put(&greedy));
    host.bench.fail_over();
    host.run(60);
    let causes: Vec<_> = host.deletions().iter().map(|(_, cause)| *cause).collect();
    assert_eq!(
        causes == [DeletionCause::Reclaimed],
        host.reserved()[2] == 0
    );
    host.reserved()[2] == 0
}

#[test]
fn kept_volumes_are_reclaimed_only_as_the_setting_allows() {
    assert!(!is_reclaimed(Reclaim::ByPermission, "/shop/%"));
    assert!(is_reclaimed(Reclaim::ByPermission, "/%"));
    assert!(!is_reclaimed(Reclaim::Never, "/%"));
    assert!(is_reclaimed(Reclaim::Always, "/%"));
    assert!(!is_reclaimed(Reclaim::Always, "/shop/%"));
}

#[test]
fn a_host_with_another_address_does_not_succeed_one_that_was_marked_gone() {
    let mut host = Host::with(&db());
    let key = host.used_key();
    host.lose(0, TaskState::GoneByOperator);
    host.rejoin(0);
    host.machines[0].hostname = "clone".into();
    host.run(10);
    assert_eq!(host.bench.launched.len(), 1);
    let texts = warnings(&host);
    assert!(
        texts
            .iter()
            .any(|(_, text)| text.contains("clone offers a copy"))
    );
    host.change(scaled(0));
    host.bench.request(Request::SetAside(key.clone())).unwrap();
    host.run(2);
    host.take_back(&key);
    host.change(scaled(1));
    assert_eq!((host.ready("/db"), host.used_key()), (1, key));
}

#[test]
fn a_replaced_volume_does_not_expire_if_its_host_was_lost_unnoticed() {
    for away in [SECOND, 2 * 3600 * SECOND, 10 * DAY] {
        let mut host = Host::with(&db());
        let other = host.add("other");
        host.change(scaled(0));
        host.lose(0, TaskState::Unreachable);
        host.restore("/db", &other);
        host.bench.wait(away);
        host.machines[0].away = None;
        host.run(3);
        host.bench.wait(10 * DAY);
        host.run(3);
        assert_eq!((host.on_disk(0).len(), host.deletions()), (1, vec![]));
        assert!(warnings(&host)[0].1.contains("returned with host"));
    }
}

#[test]
fn a_volume_that_was_replaced_before_its_host_counted_as_lost_does_not_expire() {
    for instances in [1, 0] {
        for fails_over in [false, true] {
            for state in [TaskState::Unreachable, TaskState::GoneByOperator] {
                let mut host = Host::with(&db());
                let other = host.add("other");
                host.change(scaled(instances));
                host.disconnect(0);
                host.restore("/db", &other);
                if fails_over {
                    host.bench.fail_over();
                }
                host.lose(0, state);
                host.run(5);
                host.rejoin(0);
                host.run(5);
                host.bench.wait(10 * DAY);
                host.run(3);
                assert_eq!((host.on_disk(0).len(), host.deletions()), (1, vec![]));
                assert!(warnings(&host)[0].1.contains("returned with host"));
            }
        }
    }
}

#[test]
fn a_replaced_volume_expires_if_its_host_was_lost_only_after_it_offered_it() {
    let mut host = Host::with(&sized("/other", 100, 100));
    host.change(put(&db()));
    let first = host.used_key();
    let other = host.add("other");
    host.move_volume(&first, &other);
    host.lose(0, TaskState::Unreachable);
    host.run(5);
    host.rejoin(0);
    host.run(5);
    host.bench.wait(10 * DAY);
    host.run(3);
    assert_eq!(host.deletions(), [(first, DeletionCause::Expired)]);
}

#[test]
fn a_clone_that_has_joined_after_mark_gone_does_not_succeed_the_returned_original() {
    let mut host = Host::with(&db());
    let mut clone = host.machines[0].clone();
    clone.agent_id = AgentId::new("agent-clone").expect("valid");
    clone.hostname = "clone".into();
    host.lose(0, TaskState::GoneByOperator);
    host.machines.push(clone);
    host.run(5);
    host.rejoin(0);
    host.run(1);
    host.lose(0, TaskState::Unreachable);
    host.bench.fail_over();
    host.change(Change::Restart(path("/db")));
    host.run(30);
    let mut agents = host.bench.launched.iter().map(|task| &task.agent_id);
    assert!(agents.all(|agent_id| agent_id.as_str() != "agent-clone"));
}

#[test]
fn an_app_that_is_created_again_does_not_wait_for_the_host_of_its_former_volume() {
    let mut host = Host::with(&db());
    host.add("other");
    // The restart begins by killing the task, but the host is lost before it receives that kill.
    host.bench.change(Change::Restart(path("/db")));
    host.bench
        .try_change(Change::DeleteApp(path("/db")), true)
        .unwrap();
    host.bench.try_change(put(&db()), true).unwrap();
    host.lose(0, TaskState::Unreachable);
    host.run(10);
    assert_eq!(host.ready("/db"), 1);
}
