//! Tracks which release each master and agent runs. While the web UI is in use, the leader requests
//! their `/version`, which all releases serve.

use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::model::{Cluster, Release};
use tepui_api::time::Moment;
use tepui_process::cli::exposure;
use tepui_process::http::{client, version};
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The maximum number of concurrent requests that ask nodes for their release.
const REQUESTS_MAX: usize = 128;

/// How long a node may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a reader of the web UI's state waits for nodes to report their software release, when
/// they are asked for the first time.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_millis(200);

/// How often the leader polls the other masters for their release. Without polling, it might not
/// notice that they have restarted.
const MASTER_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before an agent that did not respond is queried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

const ANSWER_BYTES_MAX: usize = 4 << 10;

/// The longest version or commit that is shown.
const TEXT_CHARS_MAX: usize = 64;

/// The release of this process.
pub(super) fn own() -> Release {
    Release {
        version: Arc::from(env!("CARGO_PKG_VERSION")),
        commit: Arc::from(version::commit()),
        is_exposed: None,
    }
}

/// The record of the latest query for a node's release, which determines when the node is queried
/// again.
#[derive(Debug)]
struct LastRequest {
    /// When the agent last registered. `None` for a master.
    registration: Option<Moment>,
    /// When to query the node again. `None` if its response is valid until it next registers.
    again: Option<Instant>,
}

/// Queries the nodes, and collects their responses. Nodes are identified by their addresses.
#[derive(Debug, Default)]
pub(super) struct Releases {
    asked: HashMap<Arc<str>, LastRequest>,
    requests: JoinSet<(Arc<str>, Option<Release>)>,
    answers: Vec<(Arc<str>, Option<Release>)>,
    /// Whether a node that was never queried before has been queried since the last call to `wait`.
    has_new: bool,
}

impl Releases {
    /// Queries the nodes that are new, have registered again, or are due for another query.
    pub fn ask(&mut self, cluster: &Cluster) {
        let masters = cluster
            .masters
            .iter()
            .filter(|master| master.answers)
            .map(|master| (&master.address, None, MASTER_INTERVAL));
        let agents = cluster
            .agents()
            .values()
            .filter(|agent| !agent.state.is_away() && agent.registered_at.0 > 0)
            .map(|agent| {
                let at = agent.reregistered_at.unwrap_or(agent.registered_at);
                (&agent.address, Some(at), RETRY_INTERVAL)
            });
        let now = Instant::now();
        for (address, registration, interval) in masters.chain(agents) {
            if self.requests.len() >= REQUESTS_MAX {
                break;
            }
            let asked = self.asked.get(address);
            // Ignore an earlier request if it predates this registration. That also covers a new
            // agent at a previous agent's address, because the new agent registered later.
            match asked.filter(|asked| asked.registration >= registration) {
                Some(asked) if asked.again.is_none_or(|again| now < again) => continue,
                Some(_) => {}
                None => self.has_new = true,
            }
            let address = Arc::clone(address);
            let again = Some(now + interval);
            self.asked.insert(
                Arc::clone(&address),
                LastRequest {
                    registration,
                    again,
                },
            );
            self.requests.spawn_boxed(async move {
                let release = timeout(REQUEST_TIMEOUT, request(&address)).await;
                (address, release.ok().flatten())
            });
        }
    }

    /// Waits briefly for the responses of new nodes, so that a node's release is shown the first
    /// time that the node appears in a list.
    pub async fn wait(&mut self) {
        if std::mem::take(&mut self.has_new) {
            let all = async {
                while let Some(answer) = self.requests.join_next().await {
                    self.answers.extend(answer);
                }
            };
            // Wait only briefly for the responses. A later call of `store` picks up those that
            // arrive after the timeout.
            let _ = timeout(FIRST_REQUEST_TIMEOUT, all).await;
        }
    }

    /// Stores the answers that have arrived. Returns how many releases have changed.
    pub fn store(&mut self, cluster: &mut Cluster) -> u64 {
        while let Some(answer) = self.requests.try_join_next() {
            self.answers.extend(answer);
        }
        let mut changes = 0;
        for (address, release) in self.answers.drain(..) {
            let asked = self.asked.get_mut(&address);
            // A node that does not answer keeps the release that it had.
            let Some((asked, release)) = asked.zip(release) else {
                continue;
            };
            asked.again.take_if(|_| asked.registration.is_some());
            changes += u64::from(cluster.releases.get(&address) != Some(&release));
            cluster.releases.insert(address, release);
        }
        if self.asked.len() > 2 * (cluster.masters.len() + cluster.agents().len()) {
            // Most entries belong to nodes that have left, so start over.
            self.asked.clear();
            cluster.releases.clear();
        }
        changes
    }
}

/// Asks the agents at `addresses`, concurrently, which software release they run. Returns the
/// answers that arrive within `limit`.
pub async fn of_all(addresses: Vec<Arc<str>>, limit: Duration) -> Vec<(Arc<str>, Release)> {
    let ask = |address: Arc<str>| async move {
        let release = timeout(limit, request(&address)).await.ok()??;
        Some((address, release))
    };
    let requests: JoinSet<_> = addresses.into_iter().map(ask).collect();
    requests.join_all().await.into_iter().flatten().collect()
}

async fn request(address: &str) -> Option<Release> {
    let answer = client::Expect::Agent
        .get_start(address, "/version", ANSWER_BYTES_MAX)
        .await;
    parse(&answer.ok()?.body)
}

fn parse(body: &[u8]) -> Option<Release> {
    let page: Value = serde_json::from_slice(body).ok()?;
    // A node's strings are untrusted, so sanitize them.
    let shown = |text: &str| {
        let plain = text.chars().filter(char::is_ascii_graphic);
        Arc::from(plain.take(TEXT_CHARS_MAX).collect::<String>())
    };
    let branch = page["git_branch"].as_str()?;
    Some(Release {
        version: shown(branch.strip_prefix(version::BRANCH_PREFIX)?),
        commit: shown(page["git_sha"].as_str().unwrap_or_default()),
        is_exposed: page[exposure::VERSION_KEY].as_bool(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_this_and_of_earlier_releases_are_read() {
        assert_eq!(parse(version::page().to_string().as_bytes()), Some(own()));
        let shown = |body: &str| parse(body.as_bytes()).map(|release| release.to_string());
        let first = r#"{"git_branch":"tepui-0.1.0","git_sha":"","version":"1.11.0"}"#;
        assert_eq!(shown(first).unwrap(), "0.1.0");
        let hostile = r#"{"git_branch":"tepui-1\n2","git_sha":"0123456789"}"#;
        assert_eq!(shown(hostile).unwrap(), "12 (01234567)");
        assert_eq!(shown(r#"{"git_branch":"master"}"#), None);
    }
}
