//! The addresses of the cluster's hosts. Agents admit them to their containers' internal ports.
//!
//! Each agent with such a port polls this list. The leader therefore builds it at most once per
//! second, and sends it only to agents that have another version.

use super::leader::to_leader;
use super::master::MasterHttp;
use crate::peers::{AgentName, Sources};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::HostId;
use tepui_core::model::AgentInfo;
use tepui_core_master::MasterNode;
use tepui_http::server::Routes;
use tepui_process::http::reply::{Parameters, empty, written};
use tokio::sync::Mutex;

/// The route. With `?unless=VERSION`, it responds with 204 if the list still has that version.
pub const PATH: &str = "/hosts/addresses";

/// How long a list is reused.
const AGE_MAX: Duration = Duration::from_secs(1);

/// The maximum number of app schedulers that are listed.
const SCHEDULERS_MAX: usize = 32;

#[derive(Debug, Default, Hash, Serialize)]
struct List {
    /// The addresses that agents advertise, and those from which nodes have connected.
    addresses: BTreeSet<IpAddr>,
    /// The `host:port` of masters and app schedulers. Agents resolve these, because a host often
    /// resolves its own name to a loopback address.
    servers: BTreeSet<String>,
    /// Whether agents may remove the addresses that are not listed. A new leader has yet to see
    /// some agents.
    is_complete: bool,
    version: u64,
}

/// What the list needs from the registry.
#[derive(Debug, Default)]
struct Members {
    admitted: Vec<Arc<AgentInfo>>,
    /// Their load balancers and containers may still run.
    unreachable: Vec<Arc<AgentInfo>>,
    servers: BTreeSet<String>,
}

impl Members {
    fn of(node: &MasterNode) -> Option<Members> {
        node.leading()?;
        let registry = node.registry();
        let is_trusted = |info: &&Arc<AgentInfo>| {
            let hosts = &registry.access().hosts;
            let host = info.host.and_then(|id| hosts.get(&HostId(id)));
            host.is_none_or(|host| host.revoked.is_none())
        };
        let admitted = registry.admitted().values().map(|one| &one.info);
        let unreachable = registry.unreachable().values();
        let unreachable = unreachable.map(|one| &one.admission.info);
        let schedulers = registry.schedulers().iter();
        let schedulers = schedulers.filter(|(name, _)| name.starts_with("service/"));
        let schedulers = schedulers.map(|(_, record)| record.term().address.clone());
        let masters = node.masters().into_iter().map(|master| master.address);
        Some(Members {
            admitted: admitted.filter(is_trusted).cloned().collect(),
            unreachable: unreachable.filter(is_trusted).cloned().collect(),
            servers: masters.chain(schedulers.take(SCHEDULERS_MAX)).collect(),
        })
    }
}

#[derive(Debug)]
struct Built {
    at: Instant,
    version: String,
    json: Vec<u8>,
}

#[derive(Debug, Default)]
struct Cache {
    latest: Option<Built>,
    /// Where each member has last connected from. A host stays listed while its agent restarts.
    sources: BTreeMap<AgentName, BTreeSet<IpAddr>>,
}

impl Cache {
    fn list(&mut self, members: Members, mut connected: Sources) -> List {
        let mut list = List {
            addresses: connected.servers,
            servers: members.servers,
            ..List::default()
        };
        let mut previous = std::mem::take(&mut self.sources);
        for info in members.admitted.iter().chain(&members.unreachable) {
            list.addresses.extend(info.ip.parse::<IpAddr>().ok());
            let name = AgentName::of(info);
            let earlier = previous.remove(&name);
            if let Some(sources) = connected.agents.remove(&name).or(earlier) {
                list.addresses.extend(&sources);
                self.sources.insert(name, sources);
            }
        }
        let mut admitted = members.admitted.iter();
        list.is_complete = admitted.all(|info| self.sources.contains_key(&AgentName::of(info)));
        let mut hasher = DefaultHasher::new();
        list.hash(&mut hasher);
        list.version = hasher.finish();
        list
    }
}

#[derive(Clone, Debug)]
struct Shared {
    master: MasterHttp,
    cache: Arc<Mutex<Cache>>,
}

/// Builds the route [`PATH`].
pub fn router(master: MasterHttp) -> Routes {
    let cache = Arc::default();
    Routes::new()
        .route(PATH, get(serve))
        .with_state(Shared { master, cache })
}

async fn serve(State(shared): State<Shared>, asked: Parameters) -> Response {
    let master = &shared.master;
    if let Some(elsewhere) = master.elsewhere(PATH) {
        return elsewhere;
    }
    let mut cache = shared.cache.lock().await;
    let built = match cache.latest.take() {
        Some(built) if built.at.elapsed() < AGE_MAX => built,
        _ => {
            let Some(members) = master.node.inspect(Members::of).await.flatten() else {
                return to_leader(None, PATH);
            };
            let list = cache.list(members, master.connections.sources());
            Built {
                at: Instant::now(),
                version: list.version.to_string(),
                json: serde_json::to_vec(&list).expect("plain data"),
            }
        }
    };
    let built = cache.latest.insert(built);
    if asked.get("unless") == Some(&built.version) {
        return empty(StatusCode::NO_CONTENT);
    }
    written(built.json.clone(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_listed_from_its_first_connection_until_its_removal() {
        let info = Arc::new(AgentInfo {
            id: None,
            hostname: String::from("a"),
            ip: String::new(),
            port: 5051,
            resources: tepui_core::resources::Resources::default(),
            attributes: tepui_core::resources::Attributes::default(),
            domain: None,
            host: None,
        });
        let members = || Members {
            admitted: vec![Arc::clone(&info)],
            ..Members::default()
        };
        let source = BTreeSet::from([IpAddr::from([10, 0, 0, 7])]);
        let connected = || Sources {
            agents: BTreeMap::from([(AgentName::of(&info), source.clone())]),
            ..Sources::default()
        };
        let mut cache = Cache::default();
        assert!(!cache.list(members(), Sources::default()).is_complete);
        let first = cache.list(members(), connected());
        assert!(first.is_complete && first.addresses == source);
        let restarting = cache.list(members(), Sources::default());
        assert_eq!(restarting.version, first.version);
        let removed = cache.list(Members::default(), connected());
        assert!(removed.is_complete && removed.addresses.is_empty());
    }
}
