//! The messages that a cluster sends about its problems.

use crate::support::cluster::Cluster;
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// A request to a [`Hook`].
#[derive(Clone, Debug)]
pub(super) struct Received {
    /// The request line and the headers, in lower case.
    head: String,
    body: String,
}

/// A web server that keeps all requests.
pub(super) struct Hook {
    address: String,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Hook {
    pub(super) fn start() -> Hook {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let hook = Hook {
            address: listener.local_addr().unwrap().to_string(),
            received: Arc::default(),
        };
        let received = Arc::clone(&hook.received);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let mut reader = BufReader::new(stream);
                let lines = reader.by_ref().lines().map_while(Result::ok);
                let lines = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let head = lines.join("\n").to_lowercase();
                let mut lengths = head
                    .lines()
                    .filter_map(|one| one.strip_prefix("content-length: "));
                let length = lengths.next().map_or(0, |text| text.parse().unwrap());
                let mut body = String::new();
                // The sender may be killed at any time.
                if reader
                    .by_ref()
                    .take(length)
                    .read_to_string(&mut body)
                    .is_ok()
                {
                    // Healthchecks answers like this for a check that does not exist.
                    let response = match head.contains(" /deleted") {
                        true => "HTTP/1.1 200 OK\r\nContent-Length: 14\r\n\r\nOK (not found)",
                        false => "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n",
                    };
                    received.lock().unwrap().push(Received { head, body });
                    let _ = reader.get_mut().write_all(response.as_bytes());
                }
            }
        });
        hook
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    fn requests(&self, path: &str) -> Vec<Received> {
        let mut all = self.received.lock().unwrap().clone();
        all.retain(|one| one.head.contains(&format!(" /{path}")));
        all
    }

    /// The numbers of the webhook's messages in which a condition has this state.
    fn numbers(&self, condition: &str, state: &str) -> Vec<u64> {
        let bodies = self.requests("hook").into_iter();
        let messages = bodies.filter_map(|one| one.body.parse::<Value>().ok());
        let mentions = |message: &Value| {
            let mut problems = message["problems"].as_array().into_iter().flatten();
            problems.any(|one| one["condition"] == condition && one["state"] == state)
        };
        let mut numbers = Vec::from_iter(
            messages
                .filter(mentions)
                .map(|one| one["number"].as_u64().unwrap()),
        );
        // A new leader repeats a message whose delivery was not stored yet.
        numbers.dedup();
        numbers
    }

    pub(super) fn until_told(&self, condition: &str, state: &str) {
        until(
            &format!("a message says that {condition} is {state}"),
            || self.numbers(condition, state).first().copied(),
        );
    }
}

#[test]
fn a_problem_is_announced_once_despite_a_new_leader_and_so_is_its_end() {
    let mut cluster = super::start();
    let hook = Hook::start();
    for format in ["slack", "ntfy"] {
        cluster.says(0, &["notify", "add", &hook.url(format), "--format", format]);
    }
    cluster.says(0, &["notify", "add", &hook.url("hook")]);
    cluster.says(0, &["notify", "delay", "1s"]);
    let agent = cluster.agent_id();
    cluster.says(0, &["deactivate", &agent, "--yes"]);
    hook.until_told("no_agent_in_use", "firing");
    let is_about_it = |one: &Received| one.body.contains("CRITICAL: No task can start");
    let [slack, ntfy] = ["slack", "ntfy"]
        .map(|path| until(path, || hook.requests(path).into_iter().find(is_about_it)));
    assert!(slack.body.parse::<Value>().unwrap()["text"].is_string());
    assert!(
        ntfy.body.starts_with("CRITICAL") && ntfy.head.contains("&priority=high "),
        "{ntfy:?}"
    );

    let leader = cluster.leader();
    let other = (leader + 1) % 3;
    cluster.masters[leader].kill();
    hook.until_told("no_spare_master", "firing");
    until("the agent is reactivated", || {
        let ran = cluster.run(other, &["reactivate", &agent, "--yes"]);
        ran.status.success().then_some(())
    });
    hook.until_told("no_agent_in_use", "resolved");
    assert_eq!(hook.numbers("no_agent_in_use", "firing").len(), 1);
    let log = cluster.says(other, &["notify", "log"]);
    assert!(log.contains("RESOLVED after"), "{log}");
}

#[test]
fn a_silence_holds_a_problem_back_and_the_leader_pings() {
    let mut cluster = Cluster::start(1, 2);
    cluster.until_agents();
    let hook = Hook::start();
    cluster.says(0, &["notify", "add", &hook.url("hook")]);
    cluster.says(0, &["notify", "delay", "1s"]);
    cluster.says(0, &["notify", "ping", &hook.url("deleted")]);
    super::trouble::shows(&cluster, 0, &["notify"], "does not know this check");
    cluster.says(0, &["notify", "ping", &hook.url("ping")]);
    until("the ping arrives", || hook.requests("ping").pop());
    cluster.says(0, &["notify", "silence", "agents_away"]);
    cluster.agents[1].kill();
    super::trouble::shows(&cluster, 0, &["check", "agents_away"], "CRITICAL");
    // A later problem is announced, so the silenced one has been examined too.
    drop(super::subscribe(&cluster));
    hook.until_told("framework_away", "firing");
    assert_eq!(hook.numbers("agents_away", "firing"), [0; 0]);
    cluster.says(0, &["notify", "silence", "--off"]);
    hook.until_told("agents_away", "firing");
}

#[test]
fn only_an_administrator_sets_addresses_and_no_command_shows_them() {
    let cluster = SecureCluster::start(&[]);
    let hook = Hook::start();
    let url = hook.url("s3cr3t");
    let token = cluster.says(&["principal", "add", "shop", "--may", "deploy"]);
    for words in [
        &["notify", "add", &url][..],
        &["notify", "ping", &url],
        &["notify", "log"],
    ] {
        let mut command = cluster.command();
        let ran = command
            .args(words)
            .env("TEPUI_TOKEN", token.trim())
            .output()
            .unwrap();
        assert_eq!(ran.status.code(), Some(5), "{ran:?}");
    }
    assert!(hook.requests("s3cr3t").is_empty());
    cluster.says(&["notify", "add", &url]);
    for words in [&["notify", "list", "--json"][..], &["audit"], &["events"]] {
        let ran = cluster.run(words);
        assert!(!format!("{ran:?}").contains("s3cr3t"), "{ran:?}");
    }
}
