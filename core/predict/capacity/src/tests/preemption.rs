//! Predictions for clusters with preemptible work, held capacity and several regions.

use super::*;
use crate::{Preempted, Uncertainty};
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::model::{ClaimState, Domain, Quota};
use tepui_core::resources::{Quantities, Resources, Role};
use tepui_export::{Claim, Gap, Group, Jobs, Scheduler};
use tepui_jobs::{Job, JobName, Trigger};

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
        reserved: [].into(),
        gathering: [].into(),
    });
    let web = |cpus| put(&[app("/web", 1, cpus)]);
    assert_eq!(predict(&export, &web(1.0)), Verdict::Fits);
    let held = Uncertainty::Held("the framework spark".into());
    assert_eq!(predict(&export, &web(2.0)), Verdict::CannotTell(held));
    assert!(matches!(
        predict(&export, &web(4.0)),
        Verdict::DoesNotFit(_)
    ));
    let mut gathering = export.clone();
    gathering.claims[0].gathering.insert(agent_id(0));
    assert_eq!(predict(&gathering, &web(2.0)), Verdict::Fits);
    export.gaps.insert(Gap::HiddenPreemptible);
    let hidden = Uncertainty::Gap(Gap::HiddenPreemptible);
    assert_eq!(predict(&export, &web(4.0)), Verdict::CannotTell(hidden));
    // No victim makes the agent larger.
    assert!(matches!(
        predict(&export, &web(5.0)),
        Verdict::DoesNotFit(_)
    ));
}

/// A claim of the scheduler of apps, for which `held` is held on the first agent.
fn claim(name: &str, state: ClaimState, held: &str) -> Claim {
    Claim {
        framework_id: Some(framework_id()),
        name: name.into(),
        role: role(),
        amounts: amounts("cpus:4"),
        count: 1,
        state,
        held: [(agent_id(0), amounts(held))].into(),
        reserved: [].into(),
        gathering: [].into(),
    }
}

#[test]
fn a_hold_serves_only_its_own_app() {
    let mut export = Cluster::new(&[2, 1]).export();
    export.claims = [claim("/a", ClaimState::Holding, "cpus:2")].into();
    assert_eq!(predict(&export, &put(&[app("/a", 1, 2.0)])), Verdict::Fits);
    let both = put(&[app("/a", 1, 0.5), app("/b", 1, 1.5)]);
    let held = Uncertainty::Held("/a".into());
    assert_eq!(predict(&export, &both), Verdict::CannotTell(held));
}

#[test]
fn a_hold_of_reserved_resources_is_not_free() {
    let mut export = Cluster::new(&[2]).export();
    let parse = |text| Resources::parse(text, &role()).expect("valid");
    let agent = export.agents.get_mut(&agent_id(0)).expect("it exists");
    Arc::make_mut(&mut agent.info).resources = parse("cpus:2;mem:2048;ports:[20000-40000]");
    let web = put(&[app("/web", 1, 1.0)]);
    assert_eq!(predict(&export, &web), Verdict::Fits);
    export.claims.push(Claim {
        held: [].into(),
        reserved: [(agent_id(0), parse("cpus:2"))].into(),
        ..claim("/large", ClaimState::Holding, "cpus:2")
    });
    let held = Uncertainty::Held("/large".into());
    assert_eq!(predict(&export, &web), Verdict::CannotTell(held));
}

#[test]
fn a_preemption_for_others_withdraws_only_a_shortfall_that_its_victims_could_fix() {
    let mut export = Cluster::new(&[2]).export();
    add_batch(&mut export, &[0]);
    export.operator.preemptible.insert(batch_role());
    export.frameworks[1].tasks[0].is_preempted = true;
    export.claims = [claim("/other", ClaimState::Preempting, "cpus:1")].into();
    let web = |count| put(&[app("/web", count, 1.0)]);
    let claimed = Uncertainty::Claimed("/other".into());
    assert_eq!(predict(&export, &web(2)), Verdict::CannotTell(claimed));
    assert!(matches!(predict(&export, &web(3)), Verdict::DoesNotFit(_)));
}

/// Three full agents with one CPU each, and one gang on all of them.
fn gang() -> Export {
    let mut export = Cluster::new(&[1, 1, 1]).export();
    add_batch(&mut export, &[0, 1, 2]);
    export.operator.preemptible.insert(batch_role());
    for task in &mut export.frameworks[1].tasks {
        task.group = Some(Group { id: 0, tasks: 3 });
    }
    export
}

#[test]
fn a_gang_is_stopped_as_a_whole_or_not_at_all() {
    let web = put(&[app("/web", 1, 1.0)]);
    let all = ["spark-0", "spark-1", "spark-2"];
    assert_eq!(victims(predict(&gang(), &web)), all);

    let mut guaranteed = gang();
    let quota = Quota {
        guarantees: amounts("cpus:2"),
        ..Quota::default()
    };
    guaranteed.operator.quotas.insert(batch_role(), quota);
    assert!(matches!(predict(&guaranteed, &web), Verdict::DoesNotFit(_)));

    let mut partly_listed = gang();
    partly_listed.retain_tasks(&|_, task| task.id.as_str() != "spark-0");
    assert!(!predict(&partly_listed, &web).fits());
}

#[test]
fn the_loss_of_a_host_may_end_a_gang_on_other_hosts() {
    let mut cluster = Cluster::new(&[2, 1, 1]);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    let mut export = cluster.export();
    add_batch(&mut export, &[0, 1, 2]);
    let loss = |export: &Export| predict_outage(export, 0, Outage::Loss);
    assert!(matches!(loss(&export), Verdict::DoesNotFit(_)));
    for task in &mut export.frameworks[1].tasks[..2] {
        task.group = Some(Group { id: 0, tasks: 2 });
    }
    let uncertain = Verdict::CannotTell(Uncertainty::Gang("spark".into()));
    assert_eq!(loss(&export), uncertain);

    export.operator.preemptible.insert(batch_role());
    assert!(loss(&export).fits());
    // Without the gang, the role has only what it is guaranteed.
    let quota = Quota {
        guarantees: amounts("cpus:1"),
        ..Quota::default()
    };
    export.operator.quotas.insert(batch_role(), quota);
    assert_eq!(loss(&export), uncertain);
    assert_eq!(predict_outage(&export, 0, Outage::Drain), uncertain);
}

#[test]
fn an_app_that_has_kept_crashing_preempts_only_in_a_new_version() {
    let mut cluster = Cluster::new(&[3]);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    cluster.crash_in_a_loop();
    // Until a task has run again, the crashes are the only evidence.
    let verdict = predict(&cluster.export(), &scale("/web", 2));
    assert!(
        matches!(verdict, Verdict::CannotTell(Uncertainty::Failures(_))),
        "{verdict:?}"
    );
    cluster.wait(core::time::Duration::from_secs(15));
    let mut export = cluster.export();
    assert_eq!(predict(&export, &scale("/web", 2)), Verdict::Fits);
    add_batch(&mut export, &[0, 0]);
    export.operator.preemptible.insert(batch_role());
    let verdict = predict(&export, &scale("/web", 2));
    assert!(
        matches!(verdict, Verdict::CannotTell(Uncertainty::ClaimPaused(_))),
        "{verdict:?}"
    );
    let fixed = put(&[app("/web", 1, 2.0)]);
    assert_eq!(victims(predict(&export, &fixed)).len(), 2);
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

#[test]
fn a_job_can_use_its_own_hold_unless_its_runs_compete() {
    let mut export = Cluster::new(&[2]).export();
    export.frameworks[0].scheduler = Some(Scheduler::Jobs(Jobs::default()));
    export.claims = [claim("job report", ClaimState::Holding, "cpus:2")].into();
    let mut job = Job::new(JobName::new("report").expect("valid"), Trigger::Manual, "x");
    let capacity = Capacity::of(&export).expect("whole");
    let run = |job: &Job| capacity.run(&framework_id(), job).expect("known");
    assert_eq!(run(&job), Verdict::Fits);
    job.concurrent = true;
    let held = Uncertainty::Held("job report".into());
    assert_eq!(run(&job), Verdict::CannotTell(held));
}
