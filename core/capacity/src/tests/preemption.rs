//! Predictions for clusters with preemptible work, held capacity and several regions.

use super::*;
use crate::{Preempted, Uncertainty};
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::model::{ClaimState, Domain, Quota};
use tepui_core::resources::{Quantities, Resources, Role};
use tepui_export::{Claim, Gap};

fn amounts(text: &str) -> Quantities {
    text.parse::<Resources>().expect("valid").quantities()
}

/// Two agents with 4 CPUs. `/web` uses one of the first, and preemptible tasks all others.
fn full() -> Export {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    let mut export = cluster.export();
    add_batch(&mut export, &[0, 0, 0, 1, 1, 1, 1]);
    export.operator.preemptible.insert(batch_role());
    export
}

#[track_caller]
fn victims(verdict: Verdict) -> Vec<String> {
    match verdict {
        Verdict::FitsByPreempting(all) => {
            all.iter().map(|one| one.task_id.as_str().into()).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_mark_lets_an_app_stop_the_fewest_and_youngest_tasks() {
    let mut export = full();
    let db = |cpus| put(&[app("/db", 1, cpus)]);
    let verdict = predict(&export, &db(2.0));
    let Verdict::FitsByPreempting(all) = &verdict else {
        panic!("{verdict:?}");
    };
    let words = "2 preemptible tasks (2 of spark on host1)";
    assert_eq!(Preempted::in_words(all), words);
    assert_eq!(victims(verdict), ["spark-5", "spark-6"]);
    assert!(matches!(predict(&export, &db(5.0)), Verdict::DoesNotFit(_)));
    export.operator.preemptible.clear();
    assert!(matches!(predict(&export, &db(2.0)), Verdict::DoesNotFit(_)));
}

#[test]
fn constraints_choose_the_hosts_of_the_victims() {
    let apart = |count| put(&[constrained(app("/db", count, 1.0), "hostname:UNIQUE")]);
    assert_eq!(victims(predict(&full(), &apart(2))), ["spark-2", "spark-6"]);
    assert!(matches!(
        predict(&full(), &apart(3)),
        Verdict::DoesNotFit(_)
    ));
}

#[test]
fn a_guarantee_protects_tasks_and_a_limit_keeps_an_app_from_stopping_any() {
    let mut export = full();
    let guaranteed = Quota {
        guarantees: amounts("cpus:5"),
        ..Quota::default()
    };
    export.operator.quotas.insert(batch_role(), guaranteed);
    assert_eq!(victims(predict(&export, &scale("/web", 3))).len(), 2);
    let too_many = predict(&export, &scale("/web", 4));
    assert!(matches!(too_many, Verdict::DoesNotFit(_)));
    let mut limited = Quota::default();
    limited.limits.set("cpus", Scalar::from_units(1));
    export.operator.quotas = [(role(), limited)].into();
    let beyond = predict(&export, &scale("/web", 2));
    assert!(matches!(beyond, Verdict::DoesNotFit(_)));
}

#[test]
fn the_loss_of_a_host_is_survived_although_lost_and_waiting_batch_work_competes() {
    let mut export = full();
    export.waiting = amounts("cpus:1000");
    export.waiting_by_role = [(batch_role(), export.waiting.clone())].into();
    assert_eq!(
        victims(predict_outage(&export, 0, Outage::Loss)),
        ["spark-6"]
    );
    assert!(predict(&export, &Change::Restart(path("/web"))).fits());
    let mut capacity = Capacity::of(&export).expect("whole");
    let drain = capacity.outage_of_all_tasks(&[agent_id(0)], Outage::Drain);
    assert_eq!(victims(drain), ["spark-6"]);
    capacity.skip_victims();
    assert_eq!(capacity.outage(&[agent_id(0)], Outage::Loss), Verdict::Fits);
}

#[test]
fn held_capacity_and_hidden_victims_leave_no_verdict() {
    let mut export = Cluster::new(&[4]).export();
    add_batch(&mut export, &[0]);
    export.claims.push(Claim {
        framework_id: export.frameworks[1].info.id.clone(),
        name: "request".into(),
        role: Role::new("other").expect("valid"),
        amounts: amounts("cpus:4"),
        count: 1,
        state: ClaimState::Holding,
        held: [(agent_id(0), amounts("cpus:2"))].into(),
    });
    let web = |cpus| put(&[app("/web", 1, cpus)]);
    assert_eq!(predict(&export, &web(1.0)), Verdict::Fits);
    let held = Uncertainty::Held("the framework spark".into());
    assert_eq!(predict(&export, &web(2.0)), Verdict::CannotTell(held));
    assert!(matches!(
        predict(&export, &web(4.0)),
        Verdict::DoesNotFit(_)
    ));
    export.gaps.insert(Gap::HiddenPreemptible);
    let hidden = Uncertainty::Gap(Gap::HiddenPreemptible);
    assert_eq!(predict(&export, &web(4.0)), Verdict::CannotTell(hidden));
}

#[test]
fn only_an_app_that_asks_for_regions_uses_another_one() {
    let mut export = Cluster::new(&[1, 4]).export();
    export.settings.region = Some("home".into());
    let far = export.agents.get_mut(&agent_id(1)).expect("it exists");
    Arc::make_mut(&mut far.info).domain = Some(Domain {
        region: "far".into(),
        zone: "a".into(),
    });
    let scheduler = Arc::make_mut(&mut export.frameworks[0].info);
    scheduler.capabilities.region_aware = true;
    let web = app("/web", 1, 2.0);
    let at_home = predict(&export, &put(core::slice::from_ref(&web)));
    assert!(matches!(at_home, Verdict::DoesNotFit(_)));
    let far = put(&[constrained(web, "@region:IS:far")]);
    assert_eq!(predict(&export, &far), Verdict::Fits);
}
