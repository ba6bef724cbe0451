//! The rows of things that the master and the agent manage.

use super::Row;
use super::schedulers::{SERVICE, app, delete_group, wait_for_deployments};
use super::site::{Batch, Daemon, Layout, Site, TIMEOUT, Workload, expect};
use crate::commands::{Error, at};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use std::{io, thread};
use tepui_testkit::framework::{Framework, amount};
use tepui_testkit::http::{Connection, IN_JSON, Response, append_chunk};

/// How many tasks start while subscribers listen.
const EVENTS: usize = 100;

/// The pause after each agent that an app waits for, so that its tasks start one by one.
const JOIN_PAUSE: Duration = Duration::from_millis(2);

/// The resources of a framework's task.
const TASK: [(&str, f64); 2] = [("cpus", 0.01), ("mem", 32.0)];

/// The most roles that a framework may have.
const ROLES_PER_FRAMEWORK: usize = 1_024;

pub(super) fn rows() -> Vec<Row> {
    let on = |layout, work| Workload { layout, work };
    let no_agents = Layout {
        simulated_agents: 0,
        ..SERVICE
    };
    let no_scheduler = Layout {
        daemons: &[],
        ..SERVICE
    };
    let real_agent = Layout {
        real_agents: 1,
        ..Layout::default()
    };
    let secure = Layout {
        daemons: &[Daemon::Service, Daemon::Cron],
        is_secure: true,
        ..real_agent
    };
    let beside = |name| Layout {
        bystander: Some(name),
        ..SERVICE
    };
    vec![
        on(no_agents, agents).row(
            "agents",
            500,
            "N simulated agents register, and an app starts one instance on each.",
        ),
        on(no_agents, agents_for_an_app).row(
            "agents-awaited",
            500,
            "The same, but the app is posted first, and the agents register 2 ms apart.",
        ),
        on(real_agent, executor_tasks).row(
            "executor-tasks",
            500,
            "One call launches N tasks on one executor of a real agent. Each runs and finishes.",
        ),
        on(secure, secrets).row(
            "secrets",
            300,
            "N secrets are set in a secure cluster, and listed.",
        ),
        on(secure, principals).row(
            "principals",
            300,
            "N principals are added to a secure cluster, each with a token, and listed.",
        ),
        on(no_scheduler, roles).row(
            "roles",
            100,
            "N roles get a weight and a quota limit. One framework launches a task in each.",
        ),
        on(no_scheduler, frameworks).row(
            "frameworks",
            200,
            "N frameworks subscribe. Each launches a task, and suppresses offers.",
        ),
        on(beside("service"), master_subscribers).row(
            "subscribers-master",
            90,
            "N clients follow the master's events while 100 apps start.",
        ),
        on(beside("master"), service_subscribers).row(
            "subscribers-service",
            25,
            "N clients follow `/v2/events` while 100 apps start.",
        ),
    ]
}

fn agents(site: &mut Site, batch: Batch) -> Result<(), Error> {
    site.add_simulated_agents(batch.count)?;
    let mut service = site.connect("service")?;
    service.post("/v2/apps", &one_on_each_agent(batch))?;
    site.wait_for_updates(batch.count)?;
    wait_for_deployments(&mut service)
}

fn agents_for_an_app(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut service = site.connect("service")?;
    service.post("/v2/apps", &one_on_each_agent(batch))?;
    for _ in 0..batch.count {
        site.add_simulated_agents(1)?;
        thread::sleep(JOIN_PAUSE);
    }
    site.wait_for_updates(batch.count)?;
    wait_for_deployments(&mut service)
}

fn one_on_each_agent(batch: Batch) -> Value {
    let mut app = app(batch.name, batch.count);
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    app
}

fn executor_tasks(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let flags = format!("--mode=exec --window=0 --tasks={}", batch.count);
    let result: Value = serde_json::from_slice(&site.run("measure launch", &flags)?)?;
    let finished = result["finished"].as_u64().unwrap_or_default();
    expect("finished tasks", finished as usize, batch.count)
}

fn secrets(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut master = site.connect("master")?;
    for name in batch.names() {
        let secret = json!({ "name": name, "value": "YSB2YWx1ZSBvZiAxOCBieXRlcw==" });
        master.post("/security/secrets/set", &secret)?;
    }
    batch.expect_in(&master.get("/security/secrets")?["secrets"], "name")
}

fn principals(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut master = site.connect("master")?;
    for name in batch.names() {
        let permissions = json!({ "may": ["view"], "apps": [format!("/{name}/%")] });
        let principal = json!([{ "name": name, "rights": permissions }]);
        master.post("/security/principals", &principal)?;
        let token = json!({ "purpose": "principal", "principal": name });
        master.post("/security/tokens", &token)?;
    }
    batch.expect_in(&master.get("/security/principals")?, "name")
}

fn roles(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut master = site.connect("master")?;
    for role in batch.names() {
        master.call("PUT", "/weights", &json!([{ "role": role, "weight": 2 }]))?;
        let limits = json!({ "cpus": { "value": 1 }, "mem": { "value": 1024 } });
        let quota = json!({ "quota_configs": [{ "role": role, "limits": limits }] });
        let call = json!({ "type": "UPDATE_QUOTA", "update_quota": quota });
        master.post("/api/v1", &call)?;
    }
    let names: Vec<String> = batch.names().collect();
    let lists: Vec<Vec<String>> = names.chunks(ROLES_PER_FRAMEWORK).map(Vec::from).collect();
    launch_in_each_role(site, &lists)?;
    batch.expect_in(&master.get("/roles")?["roles"], "name")
}

fn frameworks(site: &mut Site, batch: Batch) -> Result<(), Error> {
    launch_in_each_role(site, &vec![vec![String::from("batch")]; batch.count])
}

/// Subscribes one framework for each list of roles, and waits until each framework runs one task in
/// each of its roles.
fn launch_in_each_role(site: &mut Site, roles: &[Vec<String>]) -> Result<(), Error> {
    let (sender, events) = channel();
    let mut waiting = BTreeSet::new();
    for roles in roles {
        let number = site.frameworks.len();
        let info = json!({
            "user": "root", "name": format!("framework-{number}"), "roles": roles,
            "capabilities": [{ "type": "MULTI_ROLE" }],
        });
        let address = site.address("master");
        let framework = Framework::subscribe_as(address, &info, number, sender.clone());
        site.frameworks.push(at("SUBSCRIBE", framework)?);
        waiting.extend(roles.iter().map(|role| (number, role.clone())));
    }
    let tasks = waiting.len();
    let mut running = 0;
    let start = Instant::now();
    while running < tasks {
        let event = events.recv_timeout(TIMEOUT.saturating_sub(start.elapsed()));
        let (number, event) = at(format_args!("{running} of {tasks} tasks run"), event)?;
        let framework = &mut site.frameworks[number];
        for offer in event["offers"]["offers"].as_array().into_iter().flatten() {
            let role = offer["allocation_info"]["role"]
                .as_str()
                .unwrap_or_default();
            if fits(offer) && waiting.remove(&(number, role.to_owned())) {
                framework.call("SUPPRESS", json!({ "roles": [role] }))?;
                framework.call("ACCEPT", launch(offer, role))?;
            } else {
                framework.call("DECLINE", json!({ "offer_ids": [offer["id"]] }))?;
            }
        }
        if event["type"] == "UPDATE" {
            let status = &event["update"]["status"];
            if status["state"] != "TASK_RUNNING" {
                return Err(Error(format!("a task has failed: {status}")));
            }
            framework.acknowledge(status)?;
            running += 1;
        }
    }
    site.wait_for_updates(tasks)
}

fn fits(offer: &Value) -> bool {
    TASK.iter().all(|(name, needed)| {
        let mut resources = offer["resources"].as_array().into_iter().flatten();
        resources.any(|it| it["name"] == *name && it["scalar"]["value"].as_f64() >= Some(*needed))
    })
}

/// The body of an ACCEPT that launches one small task.
fn launch(offer: &Value, name: &str) -> Value {
    let task = json!({
        "name": name, "task_id": { "value": name }, "agent_id": offer["agent_id"],
        "command": { "value": "sleep 3600" },
        "resources": TASK.map(|(name, value)| amount(name, value)),
    });
    json!({
        "offer_ids": [offer["id"]],
        "operations": [{ "type": "LAUNCH", "launch": { "task_infos": [task] } }],
        "filters": { "refuse_seconds": 0 },
    })
}

/// An event stream, and how to subscribe to it.
struct Stream {
    server: &'static str,
    method: &'static str,
    path: &'static str,
    accept: &'static str,
    body: &'static str,
    /// A string that occurs once for each task that starts.
    marker: &'static str,
}

fn master_subscribers(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let stream = Stream {
        server: "master",
        method: "POST",
        path: "/api/v1",
        accept: "application/json",
        body: r#"{"type":"SUBSCRIBE"}"#,
        marker: "TASK_UPDATED",
    };
    subscribers(site, batch, &stream)
}

fn service_subscribers(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let stream = Stream {
        server: "service",
        method: "GET",
        path: "/v2/events",
        accept: "text/event-stream",
        body: "",
        marker: "event: deployment_success",
    };
    subscribers(site, batch, &stream)
}

fn subscribers(site: &mut Site, batch: Batch, stream: &Stream) -> Result<(), Error> {
    let mut readers = Vec::new();
    for _ in 0..batch.count {
        let mut connection = site.connect(stream.server)?.0;
        let headers = [IN_JSON[0], ("Accept", stream.accept)];
        connection.send(stream.method, stream.path, &headers, stream.body.as_bytes());
        let status = Response::read_head(&mut connection.reader)?.status;
        if status != 200 {
            return Err(Error(format!("{} returned {status}", stream.path)));
        }
        let marker = stream.marker;
        readers.push(thread::spawn(move || read_events(connection, marker)));
    }
    let mut service = site.connect("service")?;
    for number in 0..EVENTS {
        service.post(
            "/v2/apps",
            &app(&format!("/{}/app-{number}", batch.name), 1),
        )?;
    }
    site.wait_for_updates(EVENTS)?;
    for reader in readers {
        at("a subscriber", reader.join().expect("it does not panic"))?;
    }
    // Each batch must find the same cluster, or its fixed cost would differ.
    delete_group(site, &mut service, batch.name, EVENTS)
}

/// Reads a stream until `marker` has occurred [`EVENTS`] times.
fn read_events(mut connection: Connection, marker: &str) -> io::Result<()> {
    let start = Instant::now();
    let mut seen = 0;
    while seen < EVENTS {
        let mut chunk = Vec::new();
        // Heartbeats keep the connection's own timeout from passing.
        if !append_chunk(&mut connection.reader, &mut chunk)? || start.elapsed() > TIMEOUT {
            return Err(io::Error::other(format!("only {seen} events arrived")));
        }
        seen += String::from_utf8_lossy(&chunk).matches(marker).count();
    }
    Ok(())
}
