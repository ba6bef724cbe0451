//! Tests how the commands for the network and certificates confirm a scheduler's plan.

use crate::world::Place;
use serde_json::json;
use tepui_api::change::setup::AcmeSettings;
use tepui_api::change::{Change, words};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::protocol::{Outcome, Plan, STATUS_OUTDATED};
use tepui_api::schedulers::{Call, Reply};

const TERMS: &str = "The CA requires agreement to its terms: https://ca.example/terms";

/// A scheduler whose CA has terms, and whose plans for a host are always out of date.
fn scheduler(call: &Call) -> Reply {
    let Some(order) = sample::ordered(call) else {
        return sample::reply(call);
    };
    let change = &order.changes[0];
    let effect = match change {
        Change::EnableAcme(_) => json!({ "EnableAcme": { "before": null } }),
        _ => {
            let subnet: tepui_network::Subnet = "10.60.1.0/24".parse().unwrap();
            json!({ "ForgetHost": { "subnet": subnet, "hostname": "edge-1" } })
        }
    };
    let plan = json!({ "Routing": { "basis": "1", "effect": effect } });
    let plan: Plan = serde_json::from_value(plan).unwrap();
    if !call.applies() {
        return sample::ok(&plan);
    }
    assert_eq!(order.basis.as_deref(), Some("1"));
    match change {
        Change::EnableAcme(settings) if settings.agree_to_terms => sample::ok(&Outcome::Applied(
            Box::new(words::routing::done(change, false)),
        )),
        Change::EnableAcme(_) => {
            let detail = json!({ "path": AcmeSettings::AGREEMENT, "errors": [TERMS] });
            Reply {
                status: 422,
                ..sample::ok(&json!({ "message": "Cannot enable ACME.", "details": [detail] }))
            }
        }
        _ => sample::ok(&Outcome::Unconfirmed(plan)),
    }
}

fn place() -> Place {
    let mut place = Place::new(Size::Small);
    place.fake.scheduler = scheduler;
    place
}

#[test]
fn only_the_user_agrees_to_the_terms_of_a_ca() {
    let mut place = place();
    let ran = place.run(&["acme", "enable", "--yes"]);
    assert!(
        ran.code == 5 && ran.errors.contains(TERMS),
        "{}",
        ran.errors
    );

    place.fake.answers.push_back("y".into());
    let ran = place.run(&["acme", "enable"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(place.fake.asked.contains(TERMS));
}

#[test]
fn a_stale_plan_fails_the_command_and_the_new_one_is_shown() {
    let ran = place().run(&["network", "forget", "edge-1", "--yes"]);
    assert_eq!((ran.code, &*ran.out), (1, ""), "{}", ran.errors);
    let shown = "Would take edge-1 off the cluster network";
    assert!(ran.errors.contains(shown), "{}", ran.errors);
}

#[test]
fn a_scheduler_of_an_earlier_release_is_named_but_does_not_fail_the_status() {
    let mut place = place();
    place.fake.scheduler = |_| sample::refused(STATUS_OUTDATED, "URI not found");
    let advice = "Upgrade an instance of `tepui service`";
    let ran = place.run(&["network"]);
    assert!(
        ran.code == 4 && ran.errors.contains(advice),
        "{}",
        ran.errors
    );
    let ran = place.run(&["status"]);
    assert!(ran.code == 0 && ran.out.contains(advice), "{}", ran.out);
}
