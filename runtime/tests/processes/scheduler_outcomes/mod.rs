//! Tests every call of the scheduler API, in both codecs, with each of its outcomes, against a real
//! master and a real agent. The outcomes must be those in `docs/reference/scheduler-api.csv`;
//! `TEPUI_REWRITE=1` rewrites that file.

#![expect(
    clippy::needless_pass_by_value,
    reason = "calls are written where they are made"
)]

mod capabilities;
mod client;
mod frameworks;
mod machines;
mod operations;
mod session;
mod tasks;

use crate::support::cluster::Cluster;
use crate::support::table;
use session::{Place, Row};
use std::fmt::Write as _;
use tepui_mesos::media::Codec;

/// The start of the page in the manual.
const HEAD: &str = "\
# The scheduler API of masters

A secure cluster also [checks the permissions](permissions.md#frameworks) of each caller.

The endpoint is `POST /api/v1/scheduler`, also available under `/master`. It accepts JSON and
protobuf. A master that is not the leader returns 307 with the leader's address, or 503.
";

const DOMAINS: [&str; 2] = ["near", "far"];

/// Starts a master, and an agent with these resources. If `far` is set, they are in different
/// regions.
fn start(codec: Codec, resources: &str, far: bool) -> (Place, Cluster) {
    let [near, other] = DOMAINS.map(|region| {
        let name = format!(r#"{{"name":"{region}"}}"#);
        let fault = format!(r#"{{"region":{name},"zone":{name}}}"#);
        format!(r#"--domain={{"fault_domain":{fault}}}"#)
    });
    let resources = format!("--resources={resources}");
    let mut master = vec!["--allocation_interval=50ms"];
    let mut agent = vec!["--kill_on_exit", resources.as_str()];
    if far {
        master.push(&near);
        agent.push(&other);
    }
    let pair = Cluster::pair(&master, &agent);
    let place = Place {
        address: pair.master().to_owned(),
        codec,
        agent: pair.agent_id(),
    };
    (place, pair)
}

/// Runs all steps of the scripted scheduler session, with messages encoded by `codec`. Returns the
/// outcomes as table rows.
fn rows(codec: Codec) -> Vec<Row> {
    let resources = "cpus:4;mem:2048;disk:1024;ports:[31000-32000]";
    let (place, mut pair) = start(codec, resources, false);
    let mut rows = frameworks::strangers(&place);
    let mut session = frameworks::begin(&place);
    frameworks::wishes(&mut session);
    tasks::rows(&mut session);
    operations::rows(&mut session);
    machines::maintenance(&mut session);
    machines::gone(&mut session);
    session.stream.is_silent();
    pair.agents[0].wait();
    rows.extend(frameworks::end(session));
    rows
}

/// Tests what each framework capability changes, using `codec`. Returns the results as table rows.
fn capabilities(codec: Codec) -> Vec<capabilities::Row> {
    let resources = "cpus:4;mem:2048;disk:1024;disk(dev):64;gpus:1";
    let (place, mut pair) = start(codec, resources, true);
    let rows = capabilities::rows(&place);
    pair.agents[0].signal(nix::sys::signal::Signal::SIGTERM);
    pair.agents[0].wait();
    rows
}

const CAPABILITIES: &str = "
## Capabilities

In these cases, the agent has a GPU and disk reserved for the role `dev`, and is in a different
region from the master. The framework has the role `dev` and all other capabilities.

| Capability | With it | Without it |
|---|---|---|
";

#[test]
fn every_call_has_its_outcomes_in_both_codecs() {
    let found = rows(Codec::Json);
    let other = rows(Codec::Protobuf);
    for (one, other) in found.iter().zip(&other) {
        assert_eq!(one, other, "the codecs disagree");
    }
    assert_eq!(found.len(), other.len());
    let cases: Vec<[String; 4]> = found
        .into_iter()
        .map(|row| [row.call, row.case, row.answer, row.events])
        .collect();
    let columns = [
        "call",
        "case",
        "response",
        "events but offers and heartbeats",
    ];
    let mut text = String::from(HEAD) + &table::kept_cases("scheduler-api", columns, &cases);
    let found = capabilities(Codec::Json);
    assert_eq!(found, capabilities(Codec::Protobuf), "the codecs disagree");
    text.push_str(CAPABILITIES);
    for row in &found {
        let [name, with, without] = row.each_ref().map(|text| table::cell(text));
        writeln!(text, "| `{name}` | {with} | {without} |").unwrap();
    }
    table::kept("scheduler-api.md", &text);
}
