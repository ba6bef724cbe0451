//! Tests how claims, held capacity and hoarded offers are shown, and to whom.

use crate::{TestRequest, text};
use std::collections::HashMap;
use std::sync::Arc;
use tepui_api::model::{
    Amounts, Claim, Cluster, Event, EventKind, Framework, Offer, Task, Victim, Visible,
};
use tepui_api::problems::sharing;
use tepui_api::sample::{self, NOW, Size};
use tepui_api::schedulers::Api;
use tepui_api::time::{Moment, SECOND};
use tepui_api::view;
use tepui_core::access::{Action, Object};
use tepui_core::model::ClaimState;

fn claim(cluster: &Cluster, name: &str, state: ClaimState) -> Claim {
    let mut frameworks = cluster.frameworks().values();
    let apps = frameworks.find(|one| one.api == Some(Api::Marathon));
    let task = cluster.tasks().iter().find(|task| task.occupies).unwrap();
    Claim {
        name: name.into(),
        framework_id: apps.unwrap().id.clone(),
        role: "web".into(),
        resources: Amounts::new(3.0, 64.0, 0.0, 0.0),
        count: 2,
        together: false,
        state,
        since: NOW,
        until: None,
        held: Amounts::ZERO,
        agents: vec![task.agent_id.clone()],
        victims: vec![Victim {
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
        }],
        victim_count: 1,
        waits_for_guarantees: false,
    }
}

fn page(cluster: &Cluster, address: &str) -> String {
    let response = TestRequest::get(address).answer(cluster);
    crate::crawl::check(address, &response);
    text(&response)
}

#[test]
fn held_capacity_is_neither_used_nor_idle() {
    let mut cluster = sample::cluster(Size::Well);
    let before = view::overview(&cluster, NOW).resources;
    let mut agents = cluster.agents().values();
    let mut agent = agents.find(|one| one.free.cpus > 0).cloned().unwrap();
    let used = cluster.used_on(&agent);
    let held = std::mem::take(&mut agent.free);
    cluster.put_agent(agent.clone());
    cluster.set_claims(Vec::new(), HashMap::from([(agent.id.clone(), held)]));
    let after = view::overview(&cluster, NOW).resources;
    assert_eq!(
        (after.used, after.offered, after.held),
        (before.used, before.offered, held)
    );
    assert_eq!(cluster.used_on(&agent), used);
    assert!(page(&cluster, &format!("/ui/agents/{}", agent.id)).contains("Held for"));
}

/// Allows viewing all frameworks, roles and jobs, the apps in `/shop`, and the task `own`.
struct Shop;

impl Visible for Shop {
    fn may(&self, _: Action, object: &Object<'_>) -> bool {
        object.app.is_none_or(|id| id.starts_with("/shop/"))
    }

    fn framework(&self, _: &Framework) -> bool {
        true
    }

    fn task(&self, _: &Framework, id: &str, _: Option<&Task>) -> bool {
        id == "own"
    }

    fn is_own(&self, _: &str) -> bool {
        false
    }
}

#[test]
fn a_team_sees_its_own_claims_but_not_the_victims_of_other_teams() {
    let mut cluster = sample::cluster(Size::Well);
    let own = claim(&cluster, "/shop/<b>", ClaimState::Preempting);
    let victim = Arc::clone(&own.victims[0].task_id);
    let other = claim(&cluster, "/bank/web", ClaimState::Holding);
    cluster.set_claims(vec![own, other], HashMap::new());
    let whole = page(&cluster, "/ui/claims");
    assert!(
        whole.contains("/bank/web") && whole.contains(&*victim),
        "{whole}"
    );
    assert!(!whole.contains("/shop/<b>"), "{whole}");
    let limited = cluster.filtered(&Shop);
    for address in ["/tepui/v1/claims", "/ui/claims"] {
        let shown = text(&TestRequest::get(address).answer(&limited));
        assert!(shown.contains("1 task is being stopped"), "{shown}");
        assert!(
            !shown.contains("/bank/web") && !shown.contains(&*victim),
            "{shown}"
        );
    }
}

#[test]
fn the_claim_of_the_queue_is_shown_to_those_who_may_see_all_jobs() {
    let mut cluster = sample::cluster(Size::Well);
    let first = claim(&cluster, "submission 7", ClaimState::Holding);
    let mut cron = cluster.frameworks()[&first.framework_id].clone();
    cron.api = Some(Api::Chronos);
    cluster.put_framework(cron);
    cluster.set_claims(vec![first], HashMap::new());
    assert_eq!(cluster.filtered(&Shop).claims().len(), 1);
}

#[test]
fn a_team_does_not_learn_for_which_app_of_another_team_its_task_was_preempted() {
    let mut cluster = sample::cluster(Size::Well);
    let framework_id = cluster.frameworks().keys().next().cloned();
    for name in ["/shop/web", "/bank/web"] {
        let text = format!("own is preempted: {name} needs its capacity");
        cluster.happened(Event {
            framework_id: framework_id.clone(),
            task_id: Some("own".into()),
            claim: Some(name.into()),
            ..Event::new(NOW, EventKind::Task, text)
        });
    }
    let shown = format!("{:?}", cluster.filtered(&Shop).timeline());
    assert!(shown.contains("/shop/web needs"), "{shown}");
    assert!(shown.contains("other work needs"), "{shown}");
    assert!(!shown.contains("/bank/web"), "{shown}");
}

#[test]
fn a_hoarder_is_a_note_after_10_s_and_a_problem_after_a_minute() {
    let mut cluster = sample::cluster(Size::Well);
    let offer = cluster.offers().values().next().cloned().unwrap();
    for (seconds, notes, problems) in [(5, 0, 0), (15, 1, 0), (65, 0, 1)] {
        let since = Moment(NOW.0 - seconds * SECOND);
        cluster.put_offer(Offer {
            since,
            ..offer.clone()
        });
        let hoarders = sharing::hoarders(&cluster, NOW);
        let mut faults = tepui_api::problems::find(&cluster, NOW);
        faults.retain(|fault| fault.id == sharing::OFFERS_HELD);
        assert_eq!(
            (hoarders.len(), faults.len()),
            (notes, problems),
            "{seconds} s"
        );
        for found in hoarders.iter().chain(&faults) {
            assert!(found.text.contains("cassandra"), "{}", found.text);
        }
    }
}

#[test]
fn an_invalid_role_cannot_be_marked() {
    let cluster = sample::cluster(Size::Well);
    let body = r#"{"do":"preemptible","role":"a b","preemptible":true}"#;
    let response = TestRequest::post("/tepui/v1/act", body).answer(&cluster);
    assert_eq!(response.status, 400);
    assert!(text(&response).contains("not a valid role"));
}
