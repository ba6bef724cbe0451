//! Tests every call of a master's v1 operator API, in both codecs, with each of its outcomes. The
//! outcomes must be those in `docs/reference/operator-api.csv`; `TEPUI_REWRITE=1` rewrites it.

mod script;

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::outcomes::{CODECS, Table};
use crate::support::until;
use script::steps;
use tepui_master::http::operator::events::LISTENERS_MAX;
use tepui_mesos::v1::master::{Call, Response};

/// Replaces ids and addresses, which differ in each run.
fn general(text: &str, agent: &str) -> String {
    let text = text.replace(agent, "AGENT");
    match text.find(" at slave(1)@") {
        Some(at) => {
            let end = text[at..].find(')').map_or(text.len(), |_| text.len());
            let after = text[at..end].split_once("): ").map_or("", |(_, rest)| rest);
            format!("{} ..: {after}", &text[..at])
        }
        None => text,
    }
}

#[test]
fn every_call_has_its_outcomes_in_both_codecs() {
    let agent = ["--resources=cpus:2;mem:512;disk:512"];
    let cluster = Cluster::pair(&[], &agent);
    let master = cluster.master();
    let agent = &cluster.agent_id();
    let mut table = Table::new(script::HEAD);
    for codec in CODECS {
        let at = (master, "/api/v1");
        let general = |text: &str| general(text, agent);
        table.steps::<Call, Response>(at, codec, &steps(agent), &general);
    }
    table.finish("operator-api");
}

#[test]
fn listeners_that_have_left_take_no_places() {
    let cluster = Cluster::pair(&[], &["--resources=cpus:2;mem:512"]);
    let call = serde_json::json!({ "type": "SUBSCRIBE" });
    let subscribe = || Exchange::call(cluster.master(), "/api/v1", &call).status;
    // No event is sent during this loop, so the master must detect the disconnected clients without
    // writing to them.
    for _ in 0..LISTENERS_MAX {
        subscribe();
    }
    until("another one may listen", || {
        (subscribe() == 200).then_some(())
    });
}
