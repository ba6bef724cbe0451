//! Tests jobs on the cluster network.

use super::*;
use crate::scheduler::spec;
use tepui_network::{JOIN_NAME, Join, Segments};
use tepui_workload::{Container, ContainerKind, NamedNetwork, Network, TaskSpec};

fn in_group(group: &str) -> Job {
    let mut job = manual("a");
    job.network_group = Some(group.into());
    job.container = Some(Container {
        image: Some("postgres".into()),
        ..Container::default()
    });
    job
}

fn joining(group: &str) -> Network {
    Network::joining(&Join {
        group: group.into(),
        segments: Segments::default(),
        version: None,
    })
}

/// The task that a run of `job` launches. The job need not be valid.
fn launched(job: &Job) -> TaskSpec {
    let mut bench = Bench::new();
    bench.post(manual("a"));
    bench.run_now("a");
    let run = &bench.status("a").runs()[0];
    spec::of(job, run, &id(0, 0, "a"), "host")
}

#[test]
fn only_the_launch_joins_the_network() {
    let mut job = in_group("/shop/eu");
    job.shell = false;
    job.arguments = vec!["-v".into()];
    assert_eq!(job.outline().network, Network::Host);
    assert_eq!(job.network_zone().unwrap().as_str(), "/shop");

    let task = launched(&job);
    assert_eq!(task.network, joining("/shop/eu"));
    assert_eq!(task.container.unwrap().kind, ContainerKind::Mesos);
    // Unlike Docker Engine, the agent's runtime does not supply `argv[0]`.
    assert_eq!(task.command.arguments, ["true", "-v"]);
}

#[test]
fn the_group_is_stored() {
    let mut bench = Bench::new();
    bench.post(in_group("/shop"));
    bench.fail_over(0);
    assert_eq!(
        bench.status("a").job.network_group.as_deref(),
        Some("/shop")
    );
}

#[test]
fn a_run_joins_the_stored_segments_of_its_job() {
    let mut job = in_group("/shop");
    job.segments = Segments::from_iter(["front"]);
    let expected = Network::joining(&Join {
        group: "/shop".into(),
        segments: job.segments.clone(),
        version: None,
    });
    let mut bench = Bench::new();
    bench.post(job);
    bench.fail_over(0);
    assert_eq!(launched(&bench.status("a").job).network, expected);
}

#[test]
fn settings_that_the_network_cannot_support_are_refused() {
    let assert_refused = |wanted: &str, change: fn(&mut Job)| {
        let mut job = in_group("/shop");
        change(&mut job);
        let error = Bench::new().request(Request::post(job)).unwrap_err();
        assert!(error.to_string().contains(wanted), "{error}");
    };
    assert_refused("absolute path", |job| {
        job.network_group = Some("shop".into());
    });
    assert_refused("requires networkGroup", |job| {
        job.network_group = None;
        job.segments = Segments::from_iter(["front"]);
    });
    assert_refused("letters, digits", |job| {
        job.segments = Segments::from_iter(["a,b"]);
    });
    assert_refused("another network", |job| job.network = Network::Bridge);
    assert_refused("privileged", |job| {
        job.container.as_mut().unwrap().privileged = true;
    });
    assert_refused("parameters", |job| {
        job.container.as_mut().unwrap().parameters = vec![("init".into(), "true".into())];
    });
    assert_refused("reserved", |job| {
        job.network_group = None;
        job.network = joining("/shop");
    });
}

#[test]
fn a_stored_job_without_a_group_never_joins() {
    let mut job = in_group("/shop");
    job.network_group = None;
    job.network = Network::Named(vec![NamedNetwork::default()]);
    let task = launched(&job);
    assert_eq!(
        (task.network, task.container),
        (job.network.clone(), job.container.clone())
    );

    job.network = joining("/shop");
    let without_group = NamedNetwork {
        name: JOIN_NAME.into(),
        ..NamedNetwork::default()
    };
    assert_eq!(launched(&job).network, Network::Named(vec![without_group]));
}
