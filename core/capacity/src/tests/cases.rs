//! One cause each.

use super::*;
use crate::{Doubt, Shortfall};
use alloc::format;
use tepui_core::model::{AgentMark, Quota};
use tepui_core::resources::{Resources, Role};
use tepui_export::Gap;

#[track_caller]
fn shortfall(verdict: Verdict) -> Shortfall {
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
    let (mut export, agent) = (cluster.export(), cluster.agent_of("/web"));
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
    assert_eq!((short.is_tied, &short.why), (true, &waits));

    cluster.deploy(&scale("/pg", 0));
    let mut export = cluster.export();
    assert_eq!(predict(&export, &scale("/pg", 2)), Verdict::Fits);
    (export.operator.marks).insert(agent_id(agent), AgentMark::default());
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
    web.upgrade.minimum_health_capacity = tepui_services::Ratio::percent(50);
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
fn a_missing_secret_stops_an_app_unless_it_may_be_hidden() {
    let mut export = Cluster::new(&[4]).export();
    let mut web = app("/web", 1, 1.0);
    web.secrets.sources.insert("key".into(), "/key".into());
    web.secrets.variables.insert("KEY".into(), "key".into());
    let change = put(&[web]);
    assert!((shortfall(predict(&export, &change)).why).starts_with("It waits for the secret"));
    export.gaps.insert(Gap::HiddenSecrets);
    let doubt = Doubt::Gap(Gap::HiddenSecrets);
    assert_eq!(predict(&export, &change), Verdict::CannotTell(doubt));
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
    let (mut export, agent) = (cluster.export(), cluster.agent_of("/b"));
    assert_eq!(predict_outage(&export, agent, Outage::Loss), Verdict::Fits);
    let load = "cpus:4".parse::<Resources>().expect("valid");
    let lost = export.agents.get_mut(&agent_id(agent)).expect("exists");
    lost.load = load.allocated_to(&role());
    let verdict = predict_outage(&export, agent, Outage::Loss);
    assert_eq!(verdict, Verdict::CannotTell(Doubt::HiddenLoad));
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
    // One look at each agent for each app would be more.
    capacity.set_steps(2_000);
    assert_eq!(capacity.outage(&lost, Outage::Loss), Verdict::Fits);
    capacity.set_steps(10);
    let verdict = capacity.outage(&lost, Outage::Loss);
    assert_eq!(verdict, Verdict::CannotTell(Doubt::TooLarge));
}
