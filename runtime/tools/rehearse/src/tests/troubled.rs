//! Tests clusters that have enough capacity, but whose current state would make the verdict "Fits"
//! wrong.

use super::Directory;
use std::time::Duration;
use tepui_apps::placement::Reliability;
use tepui_apps::{App, Command, Control, ReadinessCheck, Request};
use tepui_capacity::sample::{self, Cluster, agent_id, put};
use tepui_capacity::{Capacity, Outage, Uncertainty, Verdict};
use tepui_core::model::Quota;
use tepui_core::resources::{Resources, Scalar};
use tepui_export::{AgentState, Export};

fn web(cmd: &str) -> App {
    App {
        cmd: Some(cmd.into()),
        ..sample::app("/web", 2, 1.0)
    }
}

/// An app whose readiness check never gets a response.
fn never_ready() -> App {
    let mut web = web("never-ready");
    web.ports[0].name = Some("http".into());
    web.readiness_checks.push(ReadinessCheck {
        port_name: "http".into(),
        ..ReadinessCheck::default()
    });
    web
}

/// Three agents with ample capacity. `/web` runs on the first two.
fn running() -> Cluster {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.start_on(&web("works"), &[0, 1]);
    cluster
}

pub(super) fn saved(export: &Export) -> Directory {
    Directory::with(|copy| *copy = tepui_export::file::write(export))
}

/// Asserts that neither a rehearsal nor a preview claims that a third instance fits.
#[track_caller]
fn assert_no_fits(export: &Export, reason: &str) {
    let (code, out) = saved(export).run("--scale /web=3 --force --within 2min");
    assert!(code == 1 || code == 7, "{out}");
    assert!(out.contains(reason), "{out}");
    let mut capacity = Capacity::of(export).unwrap();
    let preview = capacity.predict(&sample::framework_id(), &sample::scale("/web", 3), true);
    assert_ne!(preview.unwrap().verdict, Verdict::Fits);
}

#[test]
fn a_healthy_app_can_grow() {
    saved(&running().export()).expect("--scale /web=3", 0, &["Fits."]);
}

#[test]
fn a_version_that_has_missed_its_deadline_is_not_trusted() {
    let mut cluster = running();
    let mut broken = never_ready();
    broken.rollout.deadline = Some(Duration::from_secs(30));
    broken.rollout.auto_revert = false;
    cluster.carry_out(&put(&[broken]));
    cluster.wait(Duration::from_secs(60));
    assert_no_fits(&cluster.export(), "/web fail");
}

#[test]
fn a_version_that_does_not_get_ready_is_not_trusted() {
    let mut cluster = running();
    cluster.carry_out(&put(&[never_ready()]));
    cluster.wait(Duration::from_secs(20));
    assert_no_fits(&cluster.export(), "/web are failing");
}

#[test]
fn a_program_that_exits_with_zero_is_not_trusted() {
    let mut cluster = running();
    cluster.finish_tasks();
    cluster.wait(Duration::from_secs(1));
    assert_no_fits(&cluster.export(), "/web are failing");
}

#[test]
fn a_host_that_a_new_leader_still_waits_for_leaves_no_verdict() {
    let mut export = running().export();
    export.agents.get_mut(&agent_id(0)).unwrap().state = AgentState::Silent;
    // A new leader learns of tasks only from their agents.
    (export.frameworks[0].tasks).retain(|task| task.agent_id != agent_id(0));
    assert_no_fits(&export, "is on host0");
}

#[test]
fn a_drain_of_the_canary_leaves_no_verdict() {
    let mut cluster = running();
    let mut next = web("next");
    next.rollout.canaries = 1;
    assert_eq!(cluster.carry_out(&put(&[next])), Some(false));
    let view = cluster.services.app(&sample::path("/web")).unwrap();
    let canary = view.tasks.values().find(|task| !task.is_outdated).unwrap();
    let words = format!("--drain {} --at-least 0", canary.agent.hostname);
    let export = cluster.export();
    saved(&export).expect(&words, 7, &["the open deployment of /web"]);
    let agents = [canary.agent.id.clone()];
    let preview = Capacity::of(&export)
        .unwrap()
        .outage(&agents, Outage::Drain);
    assert!(matches!(
        preview,
        Verdict::CannotTell(Uncertainty::OpenDeployment(_))
    ));
}

#[test]
fn a_version_whose_deployment_was_cancelled_before_it_was_ready_is_not_trusted() {
    let mut cluster = running();
    let mut next = web("next");
    // No agent has this much memory, so no task of this version has run, and it is unknown whether
    // its program works.
    next.mem = Scalar::from_units(4096);
    cluster.carry_out(&put(&[next]));
    cluster.cancel_deployments();
    let app = cluster.services.app(&sample::path("/web"));
    let export = cluster.export();
    let services = &cluster.services;
    let reliability =
        services.reliability(&app.unwrap().definition.app, export.taken_at, &|_| true);
    assert_eq!(reliability, Reliability::Mixed);
}

#[test]
fn waiting_work_can_take_the_quota_that_a_drain_frees() {
    let mut export = running().export();
    let mut quota = Quota::default();
    quota.limits.set("cpus", Scalar::from_units(2));
    export.operator.quotas.insert(sample::role(), quota);
    saved(&export).expect("--drain host0", 0, &["Fits."]);
    export.waiting = "cpus:1".parse::<Resources>().unwrap().quantities();
    saved(&export).expect("--drain host0", 7, &["Work that is waiting"]);
    let preview = Capacity::of(&export)
        .unwrap()
        .outage(&[agent_id(0)], Outage::Loss);
    assert_eq!(preview, Verdict::CannotTell(Uncertainty::HiddenLoad));
}

#[test]
fn a_paused_update_is_advised_to_resume() {
    let mut cluster = running();
    cluster.carry_out(&put(&[never_ready()]));
    let view = cluster.services.app(&sample::path("/web")).unwrap();
    cluster.request(Request::command(Command::Control(
        view.deployment.unwrap(),
        Control::Pause,
    )));
    let words = "--scale /web=3 --force --within 2min";
    saved(&cluster.export()).expect(words, 1, &["tepui resume /web"]);
}

#[test]
fn an_app_on_every_agent_need_not_reach_one_that_was_already_full() {
    let mut cluster = Cluster::new(&[4, 4, 1]);
    let mut daemon = sample::app("/logs", 1, 2.0);
    daemon.every_agent = true;
    cluster.carry_out(&put(&[daemon]));
    cluster.cancel_deployments();
    saved(&cluster.export()).expect("--drain host0 --within 2min", 0, &["Fits."]);
}
