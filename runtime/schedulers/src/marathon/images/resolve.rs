//! Asks agents what the names of images mean, and whether they can receive an upload.

use super::client::{self, AgentRequest, CallError};
use super::list_agents;
use crate::instance::Instance;
use axum::http::Method;
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Blob, ImageQuery, ImageUse, Resolution, ResolvedImage, Services};
use tepui_core::access::ImageName;
use tepui_process::http::images::{Cause, RESOLVE, Resolve, Resolved, UPLOADS, Uploaded};
use tepui_workload::Agent;
use tokio::time::{Instant, timeout, timeout_at};

/// The time for all names of one release. An agent gives a registry five seconds.
const TIMEOUT: Duration = Duration::from_secs(7);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const QUERIES_MAX: usize = 32;
/// How much longer than the first agent the others may take to contradict it.
const SECOND_OPINION: Duration = Duration::from_millis(300);

/// Answers the queries, in their order. A query without agents goes to those that the masters list.
pub async fn resolve(
    instance: &Instance<Services>,
    mut queries: Vec<ImageQuery>,
) -> Vec<(ImageUse, Resolution)> {
    let deadline = Instant::now() + TIMEOUT;
    if queries.iter().any(|query| query.agents.is_empty()) {
        let listed = list_agents(instance).await;
        for query in queries.iter_mut().filter(|query| query.agents.is_empty()) {
            query.agents.clone_from(&listed);
        }
    }
    let master = instance.status().master;
    let mut answers = Vec::new();
    for query in queries {
        let master = master.as_deref();
        answers.push(async move {
            let resolution = timeout_at(deadline, resolve_one(master, &query)).await;
            let late = |_| Resolution::Unreachable("its look-up has timed out".into());
            (query.image, resolution.unwrap_or_else(late))
        });
    }
    stream::iter(answers).buffered(QUERIES_MAX).collect().await
}

async fn resolve_one(master: Option<&str>, query: &ImageQuery) -> Resolution {
    let mut asked = Resolve {
        name: query.image.name.clone(),
        digest: query.digest.clone(),
        sources: client::addresses(&query.sources),
        credentials: None,
        prefers_engine: query.prefers_engine,
    };
    let is_pushed = ImageName::of(&asked.name).cluster_path().is_some();
    if let Some(name) = &query.image.login
        && !is_pushed
        && !query.agents.is_empty()
    {
        match client::login(master, name).await {
            Ok(login) => asked.credentials = Some(login),
            // The cluster's copies need no login.
            Err(_) if !query.sources.is_empty() => {}
            Err(error) => return error.into(),
        }
    }
    // `NoAgent` lets a wrong tag pass, so return it only if an agent says that it resolves no tags.
    let mut has_responded = query.agents.is_empty();
    for (index, agent) in query.agents.iter().enumerate() {
        let started = Instant::now();
        let Some(answer) = ask(agent, &asked).await else {
            continue;
        };
        has_responded = true;
        match answer {
            Resolution::NoAgent => {}
            // The other agents may have another architecture, or their own way to the registry.
            refusal @ (Resolution::Invalid(_) | Resolution::Unreachable(_)) => {
                let found = first_found(&query.agents[index + 1..], &asked);
                let limit = started.elapsed().min(CONNECT_TIMEOUT) + SECOND_OPINION;
                let found = timeout(limit, found).await;
                return found.ok().flatten().unwrap_or(refusal);
            }
            answer => return answer,
        }
    }
    match has_responded {
        true => Resolution::NoAgent,
        false => Resolution::Unreachable("no agent responds".into()),
    }
}

async fn first_found(agents: &[Arc<Agent>], asked: &Resolve) -> Option<Resolution> {
    let mut answers = FuturesUnordered::new();
    for agent in agents {
        answers.push(ask(agent, asked));
    }
    while let Some(answer) = answers.next().await {
        if matches!(answer, Some(Resolution::Found(_))) {
            return answer;
        }
    }
    None
}

/// Returns `None` if the agent does not respond.
async fn ask(agent: &Agent, asked: &Resolve) -> Option<Resolution> {
    let request = AgentRequest {
        agent,
        method: Method::POST,
        path: RESOLVE,
        connect_timeout: CONNECT_TIMEOUT,
        timeout: TIMEOUT,
    };
    Some(match request.send::<Resolved>(asked).await {
        Ok(found) => Resolution::Found(ResolvedImage {
            digest: found.digest,
            blobs: Vec::from_iter(found.blobs.into_iter().map(|blob| Blob {
                digest: blob.digest,
                bytes: blob.bytes,
            })),
            volumes: found.volumes,
            is_cached: found.is_cached,
        }),
        Err(CallError::Failed(failure)) => match failure.cause {
            Cause::NotMine => Resolution::NoAgent,
            Cause::Invalid | Cause::BadRequest => Resolution::Invalid(failure.message),
            Cause::Denied => Resolution::Denied(failure.message),
            _ => Resolution::Unreachable(failure.message),
        },
        Err(CallError::NoResponse(_)) => return None,
    })
}

/// The first of `agents` that responds, and that can keep images.
pub async fn first_able(agents: &[Arc<Agent>]) -> Option<&Arc<Agent>> {
    let path = format!("{UPLOADS}/none");
    for agent in agents {
        let request = AgentRequest {
            agent,
            method: Method::GET,
            path: &path,
            connect_timeout: CONNECT_TIMEOUT,
            timeout: 2 * CONNECT_TIMEOUT,
        };
        match request.send::<Uploaded>(&()).await {
            Err(CallError::Failed(failure)) if failure.cause == Cause::NotMine => {}
            Err(CallError::NoResponse(_)) => {}
            Ok(_) | Err(CallError::Failed(_)) => return Some(agent),
        }
    }
    None
}

#[tokio::test]
async fn a_name_is_not_accepted_because_no_agent_responds() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    // It accepts one connection, and closes it.
    std::thread::spawn(move || silent.accept().map(drop));
    let agent = Agent {
        id: tepui_core::ids::AgentId::new("a").unwrap(),
        hostname: "127.0.0.1".into(),
        port,
        attributes: Vec::new(),
        domain: None,
        is_remote: false,
    };
    let query = ImageQuery {
        image: ImageUse {
            name: "web:mistyped".into(),
            login: None,
        },
        agents: vec![Arc::new(agent)],
        digest: None,
        sources: Vec::new(),
        prefers_engine: false,
    };
    let silence = Resolution::Unreachable("no agent responds".into());
    assert_eq!(resolve_one(None, &query).await, silence);
}
