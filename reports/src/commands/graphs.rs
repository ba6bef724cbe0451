//! Measures what the metrics of tasks cost an agent, and how fast an app's graphs load.

use super::containers::stat_numbers;
use super::{Error, at, real_isolation};
use crate::units::{bytes, count, ms};
use crate::{Report, Setup};
use clap::Args;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};
use tepui_core::wire;
use tepui_render::Table;
use tepui_testkit::client::Api;
use tepui_testkit::cluster::{Cluster, Plan};
use tepui_testkit::node::Node;
use tepui_usage_history::{AppSample, History, InstanceSample, Period, Range};

/// The flags of the `graphs` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How many apps the cluster has while the page is loaded. Each has a running task.
    #[arg(long, default_value_t = 1_000)]
    apps: usize,
    /// How many scrapes, 15 seconds apart, each measurement of the agent's CPU time covers.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..))]
    scrapes: u32,
}

const TASKS: usize = 100;
/// How many of [`TASKS`] belong to the app whose page is loaded.
const WEB_TASKS: usize = 3;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
const LOADS: usize = 30;
const TIMEOUT: Duration = Duration::from_secs(300);

/// The indexes of the nodes in the cluster.
const MASTER: usize = 0;
const AGENT: usize = 1;

/// What is loaded, and its path.
const PAGES: [(&str, &str); 3] = [
    ("the app's page, with a day", "/ui/apps/web?range=1d"),
    ("the app's page, with an hour", "/ui/apps/web?range=1h"),
    ("its usage as JSON", "/tepui/v1/usage/web?range=day"),
];

/// Measures and writes `graphs.md`.
///
/// # Errors
/// If the cluster does not start, or a request fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let mut report = Report::new("Metrics and graphs", &real_isolation(setup)?);
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::start(Plan {
        binary: setup.tepui()?.to_owned(),
        directory: directory.path().to_owned(),
        masters: 1,
        agents: 1,
        resources: String::from("cpus:1000;mem:1000000;disk:1000000"),
        master_flags: Vec::new(),
        agent_flags: Vec::new(),
        secure: None,
    })?;
    let port = tepui_testkit::ports::free_ports(1)?[0];
    let work_dir = directory.path().join("service");
    let mut command = Command::new(setup.tepui()?);
    command.args(["service", "--master", cluster.address(MASTER)]);
    command.arg(format!("--http_port={port}"));
    command.arg("--work_dir").arg(&work_dir);
    let mut service = Node::new(command, &format!("127.0.0.1:{port}"), &work_dir);
    service.try_start()?;
    let apps = [app("/web", WEB_TASKS), app("/idle", TASKS - WEB_TASKS)];
    deploy(&service.api, &apps, TASKS)?;

    let with_metrics = agent_cpu(&cluster, options.scrapes, true)?;
    service.signal(Signal::SIGTERM);
    service.wait();
    let without = agent_cpu(&cluster, options.scrapes, false)?;
    report.result(format!(
        "With the metrics of {TASKS} tasks, an agent uses {with_metrics:.2} % of a core, and \
         without them {without:.2} %."
    ));
    report.method(format!(
        "The tasks are idle, and the cluster is insecure. With metrics, the app scheduler measures \
         the tasks and `/metrics` is scraped, both every 15 s. Without, the scheduler is stopped. \
         Each figure covers {} s.",
        (SCRAPE_INTERVAL * options.scrapes).as_secs()
    ));

    write_history(&work_dir)?;
    service.try_start()?;
    let others = (apps.len()..options.apps).map(|number| app(&format!("/app-{number}"), 1));
    let others = Vec::from_iter(others);
    deploy(&service.api, &others, TASKS + others.len())?;
    pages(&cluster, &service.api, options, &mut report)?;
    // On a busy host, the agent could not stop this many tasks within its time to exit.
    service.api.delete("/v2/groups/?force=true");
    let agent = Api(cluster.address(AGENT).to_owned());
    wait("all tasks have stopped", || {
        agent.get("/metrics/snapshot").json()["slave/frameworks_active"].as_f64() == Some(0.0)
    })?;
    drop(service);
    drop(cluster);
    report.write(setup, "graphs")
}

fn app(id: &str, instances: usize) -> Value {
    json!({
        "id": id, "args": ["/bin/sleep", "1000000"], "instances": instances,
        "cpus": 0.01, "mem": 32, "portDefinitions": [],
    })
}

fn wait(what: &str, mut holds: impl FnMut() -> bool) -> Result<(), Error> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > TIMEOUT {
            return Err(Error(format!("timed out waiting until {what}")));
        }
        sleep(Duration::from_millis(500));
    }
    Ok(())
}

/// Creates apps, and waits until they are deployed and `running` tasks run in total.
fn deploy(service: &Api, apps: &[Value], running: usize) -> Result<(), Error> {
    wait("the scheduler leads", || {
        service.get("/v2/deployments").status == 200
    })?;
    let answer = service.put("/v2/apps", &json!(apps));
    if !(200..300).contains(&answer.status) {
        return Err(Error(format!("the apps are refused: {}", answer.text())));
    }
    wait("all tasks run", || {
        let metrics = service.get("/metrics").json();
        let gauge = |name: &str| metrics["gauges"][name]["value"].as_u64();
        gauge("marathon.instances.running.gauge") == Some(running as u64)
            && gauge("marathon.deployments.active.gauge") == Some(0)
    })
}

/// The agent's CPU usage during `intervals` scrape intervals, in percent of one core.
fn agent_cpu(cluster: &Cluster, intervals: u32, scrapes: bool) -> Result<f64, Error> {
    let agent = Api(cluster.address(AGENT).to_owned());
    let ticks = || stat_numbers(cluster.pid(AGENT).unwrap_or_default(), 14, 2);
    let began = Instant::now();
    let before = ticks();
    for _ in 0..intervals {
        if scrapes {
            let text = agent.get("/metrics").text();
            let count = text.matches("\ntepui_task_cpu_seconds_total{").count();
            if count != TASKS {
                return Err(Error(format!("the agent measures {count} tasks")));
            }
        }
        sleep(SCRAPE_INTERVAL);
    }
    // The kernel counts 100 ticks per second, so ticks per second equal percent of one core.
    Ok((ticks() - before) as f64 / began.elapsed().as_secs_f64())
}

/// Replaces the scheduler's saved history with a whole day of `/web`, so that its graphs are full.
fn write_history(work_dir: &Path) -> Result<(), Error> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let step = Range::Hour.step_secs();
    let mut history = History::default();
    for age in (0..24 * 3_600 / step).rev() {
        let wave = 1.0 + (age as f32 / 50.0).sin().abs();
        let instances = (0..20).map(|number| InstanceSample {
            task_id: format!("web.{number}"),
            cpus: Some(0.005 * wave),
            mem: Some(10.0 * wave),
            rss: Some(8.0 * wave),
            requests: Some(wave),
            ..InstanceSample::default()
        });
        let sample = AppSample {
            instances: instances.collect(),
            requests: Some(20.0 * wave),
            ..AppSample::default()
        };
        let now = now.as_secs() - age * step;
        let samples = BTreeMap::from([(String::from("/web"), sample)]);
        history.record(Period { after: now, now }, &samples);
    }
    let page = wire::encode(&history.page(0, ""));
    let length = (page.len() as u32).to_le_bytes();
    let path = work_dir.join("usage");
    at(
        path.display(),
        fs::write(&path, [&length[..], &page].concat()),
    )
}

fn pages(
    cluster: &Cluster,
    service: &Api,
    options: &Options,
    report: &mut Report,
) -> Result<(), Error> {
    wait("all apps are measured", || {
        let text = service.get("/metrics/prometheus").text();
        text.matches("\ntepui_app_memory_usage_bytes{").count() >= options.apps
    })?;
    let usage = service.get("/v2/usage/web").json();
    if usage["range"] != "day" {
        return Err(Error(String::from("the scheduler has lost the history")));
    }
    let master = Api(cluster.address(MASTER).to_owned());
    let mut table = Table::new(&["loaded", "median", "longest", "size"]);
    for (name, path) in PAGES {
        let mut times = Vec::new();
        let mut size = 0;
        for _ in 0..LOADS {
            let began = Instant::now();
            let answer = master.get(path);
            times.push(began.elapsed().as_secs_f64() * 1e3);
            if answer.status != 200 {
                return Err(Error(format!("{path} returned {}", answer.status)));
            }
            // The page leaves its graphs out if the scheduler sends no usage.
            if path.starts_with("/ui") && !answer.text().contains("class=\"charts\"") {
                return Err(Error(format!("{path} has no graphs")));
            }
            size = answer.body.len();
        }
        times.sort_by(f64::total_cmp);
        let median = ms(times[LOADS / 2]);
        if table.is_empty() {
            report.result(format!(
                "An app's page with a day of graphs loads in {median}."
            ));
        }
        table.row([name, &median, &ms(times[LOADS - 1]), &bytes(size as f64)]);
    }
    report.method(format!(
        "The pages are loaded {LOADS} times, in a cluster with {} running apps. The app has a \
         generated history with {} instances. The times exclude cached assets and the browser's \
         drawing.",
        count(options.apps),
        usage["instances"].as_array().map_or(0, Vec::len)
    ));
    report.table(table);
    Ok(())
}
