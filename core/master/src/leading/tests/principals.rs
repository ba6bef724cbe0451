//! Tests which principal owns a framework in a secure cluster, and what each framework is permitted
//! to do.

use super::harness::*;
use super::stolen::{change, register, report_of, returns, secure};
use crate::Subscriber;
use crate::leading::{Config, Effect, Input};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::{Acls, Change, Launch, Mode, Rights, Rule, Verb};
use tepui_core::ids::{FrameworkId, OperationId};
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};
use tepui_core::model::{
    Filters, FrameworkInfo, OfferOperation, OperationState, Reason, ResourceOperation, TaskState,
};
use tepui_core::resources::{Reservation, ReservationType, Resources};

/// Permissions to run tasks as the user `nobody` in the role `web`.
fn web() -> Rights {
    Rights {
        may: vec![Verb::Run],
        roles: vec!["web".into()],
        users: vec!["nobody".into()],
        ..Rights::default()
    }
}

fn named(principal: &str, rights: Rights) -> Arc<Subscriber> {
    Arc::new(Subscriber {
        principal: principal.into(),
        rights: Arc::new(rights),
        scheduler: None,
    })
}

fn cluster() -> Harness {
    let mut harness = Harness::new(&Config::of_mesos());
    secure(&mut harness, Mode::Secure);
    harness.leading.launch_reader = Some(|task, _, user| {
        let named = task
            .command
            .as_ref()
            .and_then(|command| command.user.clone());
        Ok(Launch {
            users: vec![named.unwrap_or_else(|| user.into())],
            ..Launch::default()
        })
    });
    harness
}

/// Subscribes a framework as `subscriber`. Returns the framework's id or the error, or `None` if
/// the subscription is not answered yet.
fn subscribe(
    harness: &mut Harness,
    from: u64,
    subscriber: Arc<Subscriber>,
    info: FrameworkInfo,
) -> Option<Result<FrameworkId, String>> {
    let call = Call::Subscribe {
        framework: Arc::new(info),
        suppressed_roles: Vec::new(),
    };
    let message = ToMaster {
        id: CallId(0),
        framework_id: None,
        call,
    };
    harness.take();
    harness.handle(Input::FromPrincipal {
        peer: peer(from),
        subscriber,
        message,
    });
    harness.take().into_iter().find_map(|effect| match effect {
        Effect::ToScheduler {
            peer: to,
            message: ToScheduler::Event(event),
        } if to == peer(from) => match event {
            Event::Subscribed { framework_id, .. } => Some(Ok(framework_id)),
            Event::Error { message } => Some(Err(message)),
            _ => None,
        },
        _ => None,
    })
}

/// Subscribes with the permissions of [`web`].
fn subscribe_as(
    harness: &mut Harness,
    from: u64,
    principal: &str,
    id: Option<&FrameworkId>,
) -> Result<FrameworkId, String> {
    let info = framework_info(id.map(FrameworkId::as_str));
    subscribe(harness, from, named(principal, web()), info).unwrap()
}

#[test]
fn the_principal_and_the_roles_are_checked_at_subscription_and_update() {
    let mut harness = cluster();
    let other = FrameworkInfo {
        principal: Some("bo".into()),
        ..framework_info(None)
    };
    for (info, why) in [
        (other, "does not match principal 'bo'"),
        (multi_role(&["web", "db"]), "use role 'db'"),
    ] {
        let refused = subscribe(&mut harness, 2, named("ci", web()), info)
            .unwrap()
            .unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
    let id = subscribe_as(&mut harness, 3, "ci", None).unwrap();
    let update = |roles: &[&str]| {
        let framework = Arc::new(FrameworkInfo {
            id: Some(id.clone()),
            ..multi_role(roles)
        });
        Call::UpdateFramework {
            framework,
            suppressed_roles: Vec::new(),
        }
    };
    assert!(matches!(
        harness.ask(3, update(&["db"])),
        Err(Reject::Forbidden(_))
    ));
    assert_eq!(harness.ask(3, update(&["web"])), Ok(()));
    let frameworks = &harness.leading.frameworks;
    assert_eq!(
        frameworks[frameworks.find(&id).unwrap()]
            .info
            .principal
            .as_deref(),
        Some("ci")
    );
}

#[test]
fn only_the_owner_takes_a_framework_over_whatever_agents_report_to_a_new_leader() {
    let mut harness = cluster();
    let agent = register(&mut harness, 1);
    let id = subscribe_as(&mut harness, 2, "ci", None).unwrap();
    assert!(subscribe_as(&mut harness, 3, "bo", Some(&id)).is_err());
    let mut harness = harness.fail_over();
    assert!(subscribe_as(&mut harness, 3, "bo", Some(&id)).is_err());
    let tasks = vec![report(
        id.as_str(),
        &task("t", &agent),
        TaskState::Running,
        None,
    )];
    let mut forged = report_of(Some(1), &agent, tasks);
    Arc::make_mut(&mut forged.frameworks[0]).principal = Some("bo".into());
    assert!(returns(&mut harness, 1, forged));
    assert!(subscribe_as(&mut harness, 4, "bo", Some(&id)).is_err());
    assert!(subscribe_as(&mut harness, 5, "bo", Some(&framework_id("invented"))).is_err());
    assert_eq!(subscribe_as(&mut harness, 6, "ci", Some(&id)), Ok(id));
    assert_eq!(harness.ask(6, Call::Teardown), Ok(()));
    assert!(harness.registry.frameworks().owners().is_empty());
}

#[test]
fn a_principal_may_name_a_new_framework_after_one_of_its_own() {
    let mut harness = cluster();
    let parent = subscribe_as(&mut harness, 2, "ci", None).unwrap();
    let child = framework_id(&alloc::format!("{parent}-driver-1"));
    assert!(subscribe_as(&mut harness, 3, "bo", Some(&child)).is_err());
    let longer = framework_id(&alloc::format!("{parent}1"));
    assert!(subscribe_as(&mut harness, 4, "ci", Some(&longer)).is_err());
    assert!(subscribe_as(&mut harness, 5, "ci", Some(&child)).is_ok());
    assert_eq!(harness.ask(2, Call::Teardown), Ok(()));
    let mut harness = harness.fail_over();
    assert!(subscribe_as(&mut harness, 6, "bo", Some(&child)).is_err());
    assert!(subscribe_as(&mut harness, 7, "ci", Some(&child)).is_ok());
}

#[test]
fn an_id_is_sent_only_after_its_owner_is_stored_and_an_unused_one_is_removed() {
    let mut harness = cluster();
    harness.prompt = false;
    for from in [2, 2, 3] {
        assert_eq!(
            subscribe(&mut harness, from, named("ci", web()), framework_info(None)),
            None
        );
    }
    harness.disconnect(3);
    harness.store_all();
    assert_eq!(harness.leading.frameworks.len(), 1);
    assert_eq!(harness.registry.frameworks().owners().len(), 1);
}

#[test]
fn a_framework_of_an_open_cluster_is_adopted_while_it_is_secured() {
    let (mut harness, _, id) = Harness::with_running_task(&Config::of_mesos());
    let late = harness.subscribe(3, framework_info(None));
    secure(&mut harness, Mode::Securing);
    assert_eq!(
        subscribe_as(&mut harness, 4, "ci", Some(&id)),
        Ok(id.clone())
    );
    assert!(subscribe_as(&mut harness, 5, "bo", Some(&id)).is_err());
    change(&mut harness, Change::SetMode(Mode::Secure));
    assert!(subscribe_as(&mut harness, 6, "bo", Some(&late)).is_err());
}

#[test]
fn a_forbidden_task_ends_with_an_error_and_the_others_run() {
    let mut harness = cluster();
    let agent = register(&mut harness, 1);
    subscribe_as(&mut harness, 2, "ci", None).unwrap();
    let mut root = task("root", &agent);
    root.command.as_mut().unwrap().user = Some("root".into());
    let offers = harness.offers();
    harness.accept(2, &offers[0].id, &[root, task("fine", &agent)]);
    let said = harness.take();
    let [status] = &told(&said)[..] else {
        panic!("{said:?}")
    };
    assert_eq!(
        (status.state, status.reason),
        (TaskState::Error, Some(Reason::TaskUnauthorized))
    );
    assert!(status.message.ends_with("may not run tasks as user 'root'"));
    assert_eq!(
        said.iter()
            .filter(|effect| matches!(effect, Effect::ToAgent { .. }))
            .count(),
        1
    );
}

#[test]
fn a_reservation_needs_its_right() {
    let mut harness = cluster();
    register(&mut harness, 1);
    let rule = Rule {
        action: "reserve_resources".to_string(),
        objects: None,
        allows: false,
    };
    let acls = Some(Acls {
        rules: vec![rule],
        permissive: true,
    });
    subscribe(
        &mut harness,
        2,
        named("ci", Rights { acls, ..web() }),
        framework_info(None),
    );
    let mut item = resources("cpus:1").iter().next().unwrap().clone();
    item.kind.reservations.push(Reservation {
        kind: ReservationType::Dynamic,
        role: role("web"),
        principal: Some("ci".into()),
        labels: Vec::new(),
    });
    let operation = ResourceOperation::Reserve {
        source: Resources::EMPTY,
        resources: Resources::new([item]).unwrap(),
    };
    let id = OperationId::new("o").ok();
    let offer_ids = [harness.offers()[0].id.clone()].into();
    let operations = vec![OfferOperation::Resources { id, operation }];
    harness.call(
        2,
        Call::Accept {
            offer_ids,
            operations,
            filters: Filters::DEFAULT,
        },
    );
    let status = told_operations(&harness.take()).remove(0);
    assert_eq!(status.state, OperationState::Error);
    assert!(
        status
            .message
            .contains("not authorized to reserve_resources")
    );
}

#[test]
fn held_offers_go_to_others_and_a_lost_role_ends_the_subscription() {
    let mut harness = cluster();
    register(&mut harness, 1);
    subscribe_as(&mut harness, 2, "ci", None).unwrap();
    assert_eq!(harness.offers().len(), 1);
    let other = harness.subscribe(3, framework_info(None));
    harness.wait(Duration::from_secs(60));
    assert_eq!(harness.offers()[0].framework_id, other);
    for (roles, is_closed) in [("w%", false), ("db", true)] {
        let subscriber = named(
            "ci",
            Rights {
                roles: vec![roles.into()],
                ..web()
            },
        );
        harness.handle(Input::RightsChanged {
            peer: peer(2),
            subscriber,
        });
        assert_eq!(
            harness.take().contains(&Effect::Close { peer: peer(2) }),
            is_closed
        );
    }
}
