//! Reads from the masters what the plan of a procedure needs to know about agents.

use crate::marathon::error::Error;
use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::model::{AgentState, host_alone};
use tepui_api::routes::PREFIX;
use tepui_api::view::{AgentDetail, AgentRow};
use tepui_apps::{AgentReport, Presence, UnusedResources};
use tepui_core::ids::AgentId;
use tepui_core::model::Domain;
use tepui_http::{cluster, encoded};
use tepui_workload::Agent;

/// How many further agents a restore considers if the user names none.
const CANDIDATES_MAX: usize = 100;
/// How many agents are read at a time.
const READS_MAX: usize = 16;

#[derive(Default)]
pub struct Reports {
    pub agents: Vec<AgentReport>,
    /// Whether one of them has lost its connection, and is not unreachable yet.
    pub may_reconnect: bool,
}

#[derive(Deserialize)]
struct Page {
    items: Vec<AgentRow>,
}

/// Reads the agents `wanted`, and with `adds_candidates` some others that are in use.
pub async fn read(
    master: Option<&str>,
    wanted: &BTreeSet<AgentId>,
    adds_candidates: bool,
) -> Result<Reports, Error> {
    let master = master.ok_or_else(|| unavailable("no master leads"))?;
    let mut reads = Vec::new();
    for id in wanted {
        reads.push(get(master, format!("agents/{}", encoded(id.as_str()))));
    }
    let mut rows: Vec<AgentRow> = Vec::new();
    let mut answers = stream::iter(reads).buffered(READS_MAX);
    while let Some(answer) = answers.next().await {
        if let Some(body) = answer? {
            rows.push(serde_json::from_slice(&body).map_err(unavailable)?);
        }
    }
    if adds_candidates {
        let path = format!(
            "agents?limit={CANDIDATES_MAX}&q={}",
            encoded("state:in-use")
        );
        let body = get(master, path).await?.unwrap_or_default();
        let mut page: Page = serde_json::from_slice(&body).map_err(unavailable)?;
        (page.items).retain(|new| rows.iter().all(|row| row.agent_id != new.agent_id));
        rows.extend(page.items);
    }
    Ok(Reports {
        may_reconnect: rows.iter().any(|row| row.state.is_silent()),
        agents: rows.iter().filter_map(report).collect(),
    })
}

/// Reads a few agents that are in use, with their ports.
pub async fn in_use(master: &str) -> Result<Vec<Arc<Agent>>, Error> {
    let path = format!("agents?limit={READS_MAX}&q={}", encoded("state:in-use"));
    let body = get(master, path).await?.unwrap_or_default();
    let page: Page = serde_json::from_slice(&body).map_err(unavailable)?;
    let mut reads = Vec::new();
    for row in &page.items {
        reads.push(get(master, format!("agents/{}", encoded(&row.agent_id))));
    }
    let with_port = |body: &[u8]| {
        let detail: AgentDetail = serde_json::from_slice(body).ok()?;
        let mut agent = report(&detail.row)?.agent;
        Arc::make_mut(&mut agent).port = detail.address.rsplit_once(':')?.1.parse().ok()?;
        Some(agent)
    };
    let bodies = futures_util::future::try_join_all(reads).await?;
    let agents = bodies.iter().flatten().filter_map(|body| with_port(body));
    Ok(agents.collect())
}

fn unavailable(why: impl std::fmt::Display) -> Error {
    let message = format!("The agents cannot be read: {why}. Nothing was changed. Try again.");
    Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Returns `None` if the masters do not list the agent.
async fn get(master: &str, path: String) -> Result<Option<axum::body::Bytes>, Error> {
    let answer = cluster::get(master, &format!("{PREFIX}/{path}")).await;
    let answer = answer.map_err(unavailable)?;
    match answer.status {
        StatusCode::OK => Ok(Some(answer.body)),
        StatusCode::NOT_FOUND => Ok(None),
        _ => Err(unavailable(format!(
            "{master} returned {}",
            answer.excerpt()
        ))),
    }
}

fn report(row: &AgentRow) -> Option<AgentReport> {
    let attributes = row.attributes.iter();
    let agent = Agent {
        id: AgentId::new(&row.agent_id).ok()?,
        hostname: host_alone(&row.hostname).to_owned(),
        // The plan does not use the port. The offer of the new volume has it.
        port: 0,
        attributes: Vec::from_iter(attributes.map(|(name, value)| (name.into(), value.into()))),
        domain: (!row.region.is_empty()).then(|| Domain {
            region: row.region.to_string(),
            zone: row.zone.to_string(),
        }),
        is_remote: false,
    };
    let presence = match row.state {
        AgentState::InUse => Presence::InUse,
        AgentState::Down | AgentState::Gone => Presence::Absent,
        state if state.is_away() => Presence::Absent,
        _ => Presence::Inactive,
    };
    let unused = row.total.without(&row.given);
    Some(AgentReport {
        agent: Arc::new(agent),
        name: row.hostname.to_string(),
        presence,
        state: match row.state {
            AgentState::DiskFull => "out of disk space".into(),
            state => state.word().to_lowercase(),
        },
        unused: UnusedResources {
            cpus: unused.cpus,
            mem: unused.mem,
            disk: unused.disk,
            gpus: unused.gpus,
        },
    })
}
