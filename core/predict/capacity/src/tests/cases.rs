//! One test for each cause of a shortfall.

use super::*;
use crate::available::Available;
use crate::progress::Progress;
use crate::{Cause, Shortfall, Uncertainty};
use alloc::format;
use alloc::rc::Rc;
use core::time::Duration;
use tepui_core::model::{AgentMark, Quota};
use tepui_core::resources::{Resources, Role};
use tepui_core::settings::RateLimit;
use tepui_export::{Gap, Jobs, Scheduler};
use tepui_jobs::{Job, JobName, Trigger};
use tepui_workload::{Container, ContainerKind, NamedNetwork, Network};

#[track_caller]
pub(super) fn shortfall(verdict: Verdict) -> Shortfall {
    match verdict {
        Verdict::DoesNotFit(mut all) if all.len() == 1 => all.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_fixed_port_allows_one_instance_on_each_agent() {
    let export = Cluster::new(&[8, 8, 8]).export();
    let proxy = |instances| put(&[with_port(app("/proxy", instances, 0.1), 31_080)]);
    assert_eq!(predict(&export, &proxy(3)), Verdict::Fits);
    let short = shortfall(predict(&export, &proxy(5)));
    assert_eq!((short.wanted, short.missing), (5, 2));
    let why = "No offer fits: port 31080 is not offered by 3 agents.";
    assert_eq!(short.why, why);
}

#[test]
fn a_quota_limits_the_role_and_a_guarantee_limits_the_others() {
    let mut export = Cluster::new(&[4, 4]).export();
    let mut quota = Quota::default();
    quota.limits.set("cpus", Scalar::from_units(1));
    export.operator.quotas.insert(role(), quota);
    let web = |instances| put(&[app("/web", instances, 0.5)]);
    assert_eq!(predict(&export, &web(2)), Verdict::Fits);
    let short = shortfall(predict(&export, &web(6)));
    assert_eq!(short.missing, 4);
    assert!(short.why.starts_with("The quota of role services"));

    let guaranteed = Quota {
        guarantees: "cpus:6".parse::<Resources>().expect("valid").quantities(),
        ..Quota::default()
    };
    export.operator.quotas = [(Role::new("other").expect("valid"), guaranteed)].into();
    assert_eq!(predict(&export, &web(4)), Verdict::Fits);
    assert_eq!(shortfall(predict(&export, &web(5))).missing, 1);
}

#[test]
fn a_loss_frees_quota_but_a_move_that_starts_first_does_not() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.deploy(&put(&[app("/web", 1, 1.0)]));
    let mut export = cluster.export();
    let agent = cluster.agent_of("/web");
    assert_eq!(
        predict_outage(&export, agent, Outage::StartFirst),
        Verdict::Fits
    );
    let mut quota = Quota::default();
    quota.limits.set("cpus", Scalar::from_units(1));
    export.operator.quotas.insert(role(), quota);
    assert_eq!(predict_outage(&export, agent, Outage::Loss), Verdict::Fits);
    assert_eq!(
        shortfall(predict_outage(&export, agent, Outage::StartFirst)).old,
        1
    );
}

#[test]
fn an_instance_returns_only_to_its_idle_volume() {
    let mut cluster = Cluster::new(&[3, 3]);
    cluster.deploy(&put(&[with_volume(app("/pg", 1, 2.9), 100)]));
    let agent = cluster.agent_of("/pg");
    let waits = format!("It waits for host{agent}, which has its persistent volume.");
    let short = shortfall(predict_outage(&cluster.export(), agent, Outage::Loss));
    assert_eq!((short.cause, &short.why), (Cause::Host, &waits));

    cluster.deploy(&scale("/pg", 0));
    let mut export = cluster.export();
    assert_eq!(predict(&export, &scale("/pg", 2)), Verdict::Fits);
    export
        .operator
        .marks
        .insert(agent_id(agent), AgentMark::default());
    assert_eq!(shortfall(predict(&export, &scale("/pg", 1))).why, waits);
}

#[test]
fn an_app_on_every_agent_needs_room_on_each_and_survives_a_loss() {
    let mut cluster = Cluster::new(&[1, 4, 4]);
    let daemon = |cpus| App {
        every_agent: true,
        ..app("/daemon", 1, cpus)
    };
    let short = shortfall(predict(&cluster.export(), &put(&[daemon(2.0)])));
    assert_eq!((short.wanted, short.missing), (3, 1));
    cluster.deploy(&put(&[daemon(1.0)]));
    let export = cluster.export();
    let restart = Change::Restart(path("/daemon"));
    assert_eq!(predict(&export, &restart), Verdict::Fits);
    assert_eq!(predict_outage(&export, 0, Outage::Loss), Verdict::Fits);
}

#[test]
fn canaries_need_room_beside_the_old_instances() {
    let mut cluster = Cluster::new(&[2]);
    let mut web = app("/web", 2, 1.0);
    web.upgrade.minimum_health_capacity = tepui_apps::Ratio::percent(50);
    cluster.deploy(&put(&[web.clone()]));
    web.cmd = Some("next".into());
    assert_eq!(
        predict(&cluster.export(), &put(&[web.clone()])),
        Verdict::Fits
    );
    web.rollout.canaries = 1;
    let short = shortfall(predict(&cluster.export(), &put(&[web.clone()])));
    assert_eq!(short.old, 2);
    assert_eq!(cluster.carry_out(&put(&[web])), Some(false));
    let view = cluster.services.app(&path("/web")).expect("exists");
    assert!(view.tasks.values().all(|task| task.is_outdated));
}

#[test]
fn old_instances_beyond_the_wanted_number_do_not_wait_for_the_canaries() {
    let mut cluster = Cluster::new(&[4]);
    cluster.deploy(&put(&[app("/web", 4, 1.0)]));
    // The canary needs more than the one instance that is killed for its slot.
    let mut next = app("/web", 2, 1.5);
    next.upgrade.minimum_health_capacity = tepui_apps::Ratio::percent(50);
    next.rollout.canaries = 1;
    let change = put(&[next]);
    assert_eq!(predict(&cluster.export(), &change), Verdict::Fits);
    assert_eq!(cluster.carry_out(&change), Some(false));
    let view = cluster.services.app(&path("/web")).expect("exists");
    assert!(view.tasks.values().any(|canary| !canary.is_outdated));
}

#[test]
fn an_abandoned_canary_does_not_make_an_old_instance_surplus() {
    let mut cluster = Cluster::new(&[7]);
    let version = |cpus, canaries| {
        let mut web = app("/web", 3, cpus);
        web.kill_selection = tepui_apps::KillSelection::OldestFirst;
        web.rollout.canaries = canaries;
        put(&[web])
    };
    cluster.deploy(&version(2.0, 0));
    assert_eq!(cluster.carry_out(&version(0.1, 1)), Some(false));
    let change = version(1.5, 1);
    let export = cluster.export();
    let mut capacity = Capacity::of(&export).expect("whole");
    let prediction = capacity.predict(&framework_id(), &change, true);
    assert_ne!(prediction.expect("accepted").verdict, Verdict::Fits);
    let intent = tepui_apps::Intent::of(change, true);
    cluster.request(tepui_apps::Request::apply(intent));
    cluster.wait(Duration::from_secs(60));
    let view = cluster.services.app(&path("/web")).expect("exists");
    assert!(view.tasks.values().all(|task| task.is_outdated));
}

#[test]
fn a_drain_after_a_cancelled_update_still_starts_first() {
    let mut cluster = Cluster::new(&[1, 1]);
    let mut web = app("/web", 2, 1.0);
    cluster.deploy(&put(&[web.clone()]));
    web.cmd = Some("next".into());
    assert_eq!(cluster.carry_out(&put(&[web])), Some(false));
    cluster.cancel_deployments();
    let export = cluster.export();
    let mut capacity = Capacity::of(&export).expect("whole");
    let work = Rc::get_mut(&mut capacity.apps[0]).expect("it is settled");
    assert!(work.instances[0].task.is_outdated);
    // The instance's host is due for maintenance, and a rolling update could stop it first.
    work.instances[0].is_old = true;
    work.old.push(0);
    work.limits.min_healthy = 1;
    let mut progress = Progress::new(&capacity.apps[0]);
    progress.move_away(0);
    assert!(!progress.kill(&mut Available::new(&capacity.agents)));
}

#[test]
fn a_missing_secret_stops_an_app_unless_it_may_be_hidden() {
    let mut export = Cluster::new(&[4]).export();
    let mut web = app("/web", 1, 1.0);
    web.secrets.sources.insert("key".into(), "/key".into());
    web.secrets.variables.insert("KEY".into(), "key".into());
    let change = put(&[web]);
    assert!(
        shortfall(predict(&export, &change))
            .why
            .starts_with("It waits for the secret")
    );
    export.gaps.insert(Gap::HiddenSecrets);
    let uncertainty = Uncertainty::Gap(Gap::HiddenSecrets);
    assert_eq!(predict(&export, &change), Verdict::CannotTell(uncertainty));
}

#[test]
fn there_is_no_verdict_if_hidden_load_may_take_the_room() {
    let mut cluster = Cluster::new(&[6, 3, 4]);
    for (id, cpus) in [("/a", 2.0), ("/b", 3.0), ("/c", 1.0)] {
        cluster.deploy(&put(&[constrained(
            app(id, 1, cpus),
            "hostname:LIKE:host.",
        )]));
    }
    let mut export = cluster.export();
    let agent = cluster.agent_of("/b");
    assert_eq!(predict_outage(&export, agent, Outage::Loss), Verdict::Fits);
    let load = "cpus:4".parse::<Resources>().expect("valid");
    let lost = export.agents.get_mut(&agent_id(agent)).expect("exists");
    lost.load = load.allocated_to(&role());
    let verdict = predict_outage(&export, agent, Outage::Loss);
    assert_eq!(verdict, Verdict::CannotTell(Uncertainty::HiddenLoad));
}

#[test]
fn a_loss_in_a_large_cluster_takes_few_steps() {
    let mut cluster = Cluster::new(&[16; 300]);
    let apps: Vec<App> = (0..8)
        .map(|number| constrained(app(&format!("/app{number}"), 100, 1.0), "hostname:UNIQUE"))
        .collect();
    cluster.deploy(&put(&apps));
    let export = cluster.export();
    let mut capacity = Capacity::of(&export).expect("whole");
    let lost = [agent_id(cluster.agent_of("/app0"))];
    // Checking each agent once for each app would exceed this budget.
    capacity.set_steps(2_000);
    assert_eq!(capacity.outage(&lost, Outage::Loss), Verdict::Fits);
    capacity.set_steps(10);
    let verdict = capacity.outage(&lost, Outage::Loss);
    assert_eq!(verdict, Verdict::CannotTell(Uncertainty::TooLarge));
}

#[test]
fn an_app_that_waits_does_not_fit_although_nothing_changes() {
    let mut cluster = Cluster::new(&[2]);
    assert_eq!(cluster.carry_out(&put(&[app("/web", 3, 1.0)])), Some(false));
    let short = shortfall(predict(&cluster.export(), &scale("/web", 3)));
    assert_eq!(short.missing, 1);
}

#[test]
fn an_upgrade_that_waits_for_its_promotion_starts_the_previous_version() {
    let mut cluster = Cluster::new(&[3, 2, 1]);
    cluster.start_on(&app("/web", 2, 2.0), &[0, 1]);
    let mut next = app("/web", 2, 0.25);
    next.rollout.canaries = 1;
    assert_eq!(cluster.carry_out(&put(&[next])), Some(false));
    let export = cluster.export();
    let mut capacity = Capacity::of(&export).expect("whole");
    let scaled = capacity.predict(&framework_id(), &scale("/web", 4), true);
    assert!(
        shortfall(scaled.expect("accepted").verdict)
            .why
            .contains("2 needed")
    );
    let lost = capacity.outage(&[agent_id(0), agent_id(1)], Outage::Loss);
    assert!(shortfall(lost).why.contains("2 needed"));
}

#[test]
fn a_loss_is_not_survived_if_the_masters_wait_for_an_hour() {
    let mut cluster = Cluster::new(&[4, 4, 4]);
    cluster.start_on(&app("/web", 2, 1.0), &[0, 1]);
    let mut export = cluster.export();
    let lose = |export: &Export, agents: &[usize]| {
        let agents = Vec::from_iter(agents.iter().map(|number| agent_id(*number)));
        let capacity = Capacity::of(export).expect("whole");
        capacity.outage(&agents, Outage::Loss)
    };
    let hour = Duration::from_secs(3600);
    assert_eq!(lose(&export, &[0, 1]), Verdict::Fits);
    export.settings.mass_failure_timeout = Some(hour);
    assert!(
        shortfall(lose(&export, &[0, 1]))
            .why
            .contains("--mass_failure_timeout")
    );
    assert_eq!(lose(&export, &[0]), Verdict::Fits);
    export.settings.mass_failure_timeout = None;
    export.settings.agent_removal_rate_limit = Some(RateLimit {
        permits: 1,
        per: hour,
    });
    assert!(
        shortfall(lose(&export, &[0, 1]))
            .why
            .contains("--agent_removal_rate_limit")
    );
    assert_eq!(lose(&export, &[0]), Verdict::Fits);
}

#[test]
fn a_job_must_keep_an_agent_that_is_large_enough() {
    let mut export = Cluster::new(&[2, 4]).export();
    let name = JobName::new("report").expect("valid");
    let mut job = Job::new(name, Trigger::Manual, "x");
    job.cpus = Scalar::from_units(3);
    job.disk = Scalar::from_units(1);
    let mut cron = export.frameworks[0].clone();
    cron.scheduler = Some(Scheduler::Jobs(Jobs {
        definitions: Vec::from([job]),
        default_size: None,
    }));
    export.frameworks.push(cron);
    assert_eq!(predict_outage(&export, 0, Outage::Loss), Verdict::Fits);
    let short = shortfall(predict_outage(&export, 1, Outage::Loss));
    assert_eq!((short.cause, &*short.name.id), (Cause::Job, "report"));
}

#[test]
fn the_jobs_that_a_change_harms_are_named() {
    let mut cluster = Cluster::new(&[4]);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    let mut export = cluster.export();
    let job = |name: &str, trigger| {
        let mut job = Job::new(JobName::new(name).expect("valid"), trigger, "x");
        (job.cpus, job.disk, job.retries) = (Scalar::from_units(1), Scalar::from_units(1), 0);
        job
    };
    let manual = job("export", Trigger::Manual);
    let child = job("report", Trigger::Parents([manual.name.clone()].into()));
    add_batch(&mut export, &[0]);
    let cron = &mut export.frameworks[1];
    cron.tasks[0].id = tepui_core::ids::TaskId::new("ct:1:0:export:").expect("valid");
    cron.scheduler = Some(Scheduler::Jobs(Jobs {
        definitions: Vec::from([manual, child]),
        default_size: None,
    }));
    assert_eq!(
        crate::runs_without_retry(&export, &[agent_id(0)]),
        ["export"].into()
    );
    for (instances, crowded_out) in [(2, &[][..]), (3, &["report"])] {
        let mut capacity = Capacity::of(&export).expect("valid");
        let found = capacity.crowded_out_jobs(&framework_id(), &scale("/web", instances));
        assert_eq!(found.expect("valid"), crowded_out);
    }
}

#[test]
fn a_network_without_tasks_may_not_exist() {
    let mut cluster = Cluster::new(&[4]);
    let in_network = |id| {
        let named = NamedNetwork {
            name: "back".into(),
            ..NamedNetwork::default()
        };
        let container = Container {
            kind: ContainerKind::Mesos,
            ..Container::default()
        };
        put(&[App {
            network: Network::Named(Vec::from([named])),
            container: Some(container),
            ..app(id, 1, 1.0)
        }])
    };
    let verdict = predict(&cluster.export(), &in_network("/a"));
    assert!(matches!(
        verdict,
        Verdict::CannotTell(Uncertainty::UnusedNetwork(..))
    ));
    cluster.deploy(&in_network("/a"));
    assert_eq!(predict(&cluster.export(), &in_network("/b")), Verdict::Fits);
}

#[test]
fn an_app_on_every_agent_cannot_be_upgraded_on_a_deactivated_one() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.deploy(&put(&[App {
        every_agent: true,
        ..app("/daemon", 1, 1.0)
    }]));
    let mut export = cluster.export();
    export
        .operator
        .marks
        .insert(agent_id(1), AgentMark::default());
    let short = shortfall(predict(&export, &Change::Restart(path("/daemon"))));
    assert!(short.why.starts_with("Its instance on host1 would end"));
}

#[test]
fn new_volumes_are_predicted_where_the_scheduler_puts_them() {
    use crate::available::{Arrival, Available};
    let mut cluster = Cluster::with_racks(&[(4, ""), (5, ""), (6, "")]);
    let db = |id, instances| with_volume(app(id, instances, 1.0), 100);
    cluster.deploy(&put(&[db("/a", 1), db("/b", 0), db("/c", 0)]));
    let export = cluster.export();
    let capacity = Capacity::of(&export).expect("whole");
    let mut available = Available::new(&capacity.agents);
    for (id, work) in ["/b", "/c"].into_iter().zip(&capacity.apps[1..]) {
        let predicted = available.place(work, 1, Arrival::Together);
        cluster.deploy(&scale(id, 1));
        assert_eq!(predicted[0].id, agent_id(cluster.agent_of(id)), "{id}");
    }
    assert_ne!(cluster.agent_of("/a"), cluster.agent_of("/c"));
}
