//! Tests predictions about named volumes and running procedures.

use super::cases::shortfall;
use super::*;
use crate::{Cause, Uncertainty};
use alloc::format;
use tepui_apps::PathId;
use tepui_core::ids::FrameworkId;
use tepui_core::resources::Resources;
use tepui_core::rng::Rng;
use tepui_export::{Jobs, Scheduler};
use tepui_jobs::{Job, JobName, Trigger};

fn db(cpus: f64) -> App {
    with_mount(app("/shop/db", 1, cpus), "data", Access::Exclusive)
}

fn web(instances: u32) -> App {
    with_mount(app("/shop/web", instances, 1.0), "data", Access::Read)
}

fn shop(apps: &[App]) -> Change {
    group("/shop", &[("data", 100)], apps)
}

/// `/shop` takes both CPUs of the first agent, and the second is empty.
fn full_host() -> Cluster {
    let mut cluster = Cluster::new(&[2, 8]);
    cluster.deploy_on(&shop(&[db(1.0), web(1)]), 0);
    cluster
}

#[test]
fn an_app_grows_only_on_the_host_of_its_volume() {
    let mut cluster = full_host();
    let change = scale("/shop/web", 2);
    let short = shortfall(predict(&cluster.export(), &change));
    assert_eq!(short.cause, Cause::Host);
    assert!(short.why.starts_with("It can only run on host0"));
    assert_eq!(cluster.carry_out(&change), Some(false));
}

#[test]
fn the_only_writer_stops_first_but_a_reader_does_not() {
    let mut cluster = full_host();
    for (id, fits) in [("/shop/db", true), ("/shop/web", false)] {
        let restart = Change::Restart(path(id));
        assert_eq!(predict(&cluster.export(), &restart).fits(), fits, "{id}");
        assert_eq!(cluster.carry_out(&restart), Some(fits), "{id}");
    }
}

#[test]
fn a_new_set_needs_one_host_for_all_its_apps() {
    let mut cluster = Cluster::new(&[2, 2, 2]);
    let export = cluster.export();
    assert_eq!(predict(&export, &shop(&[db(1.0), web(1)])), Verdict::Fits);
    let change = shop(&[db(1.0), web(2)]);
    let Verdict::DoesNotFit(all) = predict(&export, &change) else {
        panic!("the set needs 3 CPUs");
    };
    assert!(all[0].why.contains("/shop/data needs one host"), "{all:?}");
    assert_eq!(cluster.carry_out(&change), Some(false));
}

#[test]
fn a_volume_needs_space_even_without_an_app() {
    let export = full_host().export();
    let apps = [db(1.0), web(1)];
    let mut capacity = Capacity::of(&export).expect("whole");
    let mut verdict = |volumes: &[(&str, u64)]| {
        let mut change = group("/shop", volumes, &apps);
        capacity.keep_programs(&framework_id(), &mut change, &[]);
        let prediction = capacity.predict(&framework_id(), &change, false);
        prediction.expect("accepted").verdict
    };
    assert_eq!(verdict(&[("data", 100), ("logs", 950)]), Verdict::Fits);
    let short = shortfall(verdict(&[("data", 100), ("logs", 1100)]));
    assert_eq!(short.name.id, "/shop/logs");
    assert!(shortfall(verdict(&[("data", 1100)])).why.contains("grow"));
}

#[test]
fn apps_and_jobs_do_not_survive_the_loss_of_their_volume() {
    let mut export = full_host().export();
    let mut job = Job::new(JobName::new("dump").expect("valid"), Trigger::Manual, "x");
    job.container = with_mount(app("/x", 1, 1.0), "/shop/data", Access::Read).container;
    let mut cron = export.frameworks[0].clone();
    let id = FrameworkId::new("cron").expect("valid");
    alloc::sync::Arc::make_mut(&mut cron.info).id = Some(id);
    cron.tasks.clear();
    cron.scheduler = Some(Scheduler::Jobs(Jobs {
        definitions: Vec::from([tepui_export::without_program(&job)]),
        default_size: None,
    }));
    export.frameworks.push(cron);
    let Verdict::DoesNotFit(all) = predict_outage(&export, 0, Outage::Drain) else {
        panic!("nothing can move");
    };
    let names = Vec::from_iter(all.iter().map(|one| one.name.id.as_str()));
    assert_eq!(names, ["/shop/db", "/shop/web", "dump"]);
    assert_eq!(predict_outage(&export, 1, Outage::Loss), Verdict::Fits);
    let capacity = Capacity::of(&export).expect("whole");
    let run = capacity.run(&framework_id(), &job).expect("it is known");
    assert!(shortfall(run).why.contains("host0"));
}

#[test]
fn a_hidden_volume_leaves_no_verdict() {
    let mut export = full_host().export();
    let keeps = |id: &PathId| !id.is_named_volume();
    export.retain_apps(&keeps).expect("valid");
    let verdict = predict(&export, &scale("/shop/web", 2));
    assert!(matches!(
        verdict,
        Verdict::CannotTell(Uncertainty::HiddenVolume(_))
    ));
}

#[test]
fn a_procedure_leaves_no_verdict_about_its_apps_and_keeps_their_capacity() {
    let mut export = full_host().export();
    let other = put(&[app("/other", 1, 7.0)]);
    assert_eq!(predict(&export, &other), Verdict::Fits);
    let needed: Resources = "cpus:2".parse().expect("valid");
    let procedures = &mut export.procedures;
    procedures.held.insert(path("/shop/db"));
    procedures.data_agents.insert(agent_id(1));
    procedures.arriving.insert(agent_id(1), needed.quantities());
    assert!(!predict(&export, &other).fits());
    for verdict in [
        predict(&export, &Change::Restart(path("/shop/db"))),
        predict_outage(&export, 1, Outage::Loss),
    ] {
        assert!(matches!(
            verdict,
            Verdict::CannotTell(Uncertainty::Operation(_))
        ));
    }
}

/// A group with two volumes, and with apps that mount one of them, both or none.
fn draw_group(rng: &mut Rng, id: &str) -> Change {
    let mut apps = Vec::new();
    for number in 0..=rng.below(3) {
        let cpus = 0.5 * (1 + rng.below(3)) as f64;
        let mut one = app(&format!("{id}/app{number}"), 1 + rng.below(2) as u32, cpus);
        for volume in ["a", "b"] {
            if number == 0 && rng.chance(1, 3) {
                one.instances = 1;
                one = with_mount(one, volume, Access::Exclusive);
            } else if rng.chance(1, 2) {
                one = with_mount(one, volume, Access::Read);
            }
        }
        apps.push(one);
    }
    group(id, &[("a", 100), ("b", 100 + 300 * rng.below(3))], &apps)
}

#[test]
fn verdicts_about_random_groups_match_the_scheduler() {
    let mut definite = 0;
    for seed in 0..150 {
        let rng = &mut Rng::from_seed(seed, "named");
        let cpus = Vec::from_iter((0..3).map(|_| 2 + rng.below(3) as u32));
        let mut cluster = Cluster::new(&cpus);
        if cluster.carry_out(&draw_group(rng, "/one")) != Some(true) {
            continue;
        }
        let id = if rng.chance(1, 2) { "/one" } else { "/two" };
        let change = draw_group(rng, id);
        let export = cluster.export();
        let mut capacity = Capacity::of(&export).expect("whole");
        let mut exported = change.clone();
        capacity.keep_programs(&framework_id(), &mut exported, &[]);
        let prediction = capacity.predict(&framework_id(), &exported, false);
        let (Ok(prediction), Some(is_done)) = (prediction, cluster.carry_out(&change)) else {
            continue;
        };
        let has_space = cluster.services.volume_demands().is_empty();
        let verdict = prediction.verdict;
        if !matches!(verdict, Verdict::CannotTell(_)) {
            definite += 1;
            let went_well = is_done && has_space;
            assert_eq!(verdict.fits(), went_well, "seed {seed}: {verdict:?}");
        }
    }
    assert!(definite >= 50, "{definite}");
}
