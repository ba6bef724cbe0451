//! Masters as processes, each started with the flags that an operator would use.

use crate::support::cluster::Cluster;
use crate::support::{http_get, tepui, until};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Output;
use tepui_testkit::client::Client;

/// A test cluster whose methods select a master by its id, which counts from 1, as operators do.
pub struct Masters(pub Cluster);

impl Masters {
    /// Chooses ports for this many masters, and starts none of them.
    pub fn new(count: usize) -> Masters {
        Masters(Cluster::new(count, None))
    }

    pub fn address(&self, id: usize) -> &str {
        self.0.address(id - 1)
    }

    /// Formats one entry of `--masters`, such as `2=127.0.0.1:5051`.
    pub fn member(&self, id: usize) -> String {
        self.0.members(&[id])
    }

    pub fn work_dir(&self, id: usize) -> PathBuf {
        self.0.work_dir("master", id - 1)
    }

    /// Starts a master with these masters in its `--masters`.
    pub fn start(&mut self, id: usize, with: &[usize]) {
        let work_dir = self.work_dir(id);
        self.start_in(id, with, &work_dir);
    }

    pub fn start_in(&mut self, id: usize, with: &[usize], work_dir: &Path) {
        self.0.start_master(id - 1, with, work_dir);
    }

    pub fn kill(&mut self, id: usize) {
        self.0.masters[id - 1].kill();
    }

    /// Waits until a master exits on its own, and returns its status and its log.
    pub fn ended(&mut self, id: usize) -> (i32, String) {
        let master = &mut self.0.masters[id - 1];
        (master.wait(), master.log_text())
    }

    /// Runs `tepui masters` and expects it to succeed.
    pub fn masters(&self, arguments: &[&str]) -> String {
        let output = self.try_masters(arguments);
        let out = text(&output.stdout);
        let err = text(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {out}{err}");
        out
    }

    pub fn try_masters(&self, arguments: &[&str]) -> Output {
        tepui().arg("masters").args(arguments).output().unwrap()
    }

    fn running(&self) -> impl Iterator<Item = &str> {
        let running = self.0.masters.iter().filter(|node| node.running.is_some());
        running.map(|node| &*node.api.0)
    }

    /// The flag `--master` with all running masters.
    pub fn asked(&self) -> String {
        let addresses: Vec<&str> = self.running().collect();
        format!("--master={}", addresses.join(","))
    }

    /// The weights of roles, as the leader returns them.
    pub fn weights(&self) -> Value {
        until("the leader shows the weights", || {
            self.0.ask_masters("/weights")
        })
    }

    pub fn set_weight(&self, role: &str) {
        until("a weight is stored", || {
            self.running().find(|address| set_weight(address, role))
        });
    }

    /// Sets a weight, and guarantees that the first of the three masters has it on disk. The third
    /// master is stopped, so both others must store the weight. The first is also made the leader:
    /// a leader has all log entries, while a follower could lack earlier entries that it needs to
    /// apply this one.
    pub fn set_weight_on_first(&mut self, role: &str) {
        self.set_weight("founded");
        self.kill(3);
        // Use `/tepui/v1/leads` to find out which master leads. Other paths cannot show that,
        // because followers redirect them to the leader.
        let leads = |address: &str| http_get(address, "/tepui/v1/leads");
        until("the first master leads", || {
            if leads(self.address(2)).is_some() {
                self.kill(2);
                self.start(2, &[1, 2, 3]);
            }
            leads(self.address(1))
        });
        self.set_weight(role);
    }
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Sets a weight. Returns whether the master acknowledged it.
pub fn set_weight(address: &str, role: &str) -> bool {
    let call = json!({
        "type": "UPDATE_WEIGHTS",
        "update_weights": { "weight_infos": [{ "role": role, "weight": 2.0 }] },
    });
    let answer = Client::default().ask(address, "/api/v1", Some(&call));
    answer.is_ok_and(|answer| answer.status == 200)
}

pub fn has_weight(weights: &Value, role: &str) -> bool {
    let weights = weights.as_array().unwrap();
    weights.iter().any(|weight| weight["role"] == role)
}
