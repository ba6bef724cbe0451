//! Masters as processes, each started with the flags that an operator would use.

use crate::support::{Running, free_ports, http_get, tepui, until};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Output;
use tepui_base::http::client;

pub struct Masters {
    pub ports: Vec<u16>,
    /// The processes of the masters; that of master 1 is the first.
    pub running: Vec<Option<Running>>,
    /// More flags of masters that are started from now on.
    pub flags: Vec<String>,
    /// Dropped last: a failed test shows the logs in it.
    pub folder: tempfile::TempDir,
}

impl Masters {
    /// Chooses ports for this many masters, and starts none of them.
    pub fn new(count: usize) -> Masters {
        Masters {
            folder: tempfile::tempdir().unwrap(),
            ports: free_ports(count),
            running: (0..count).map(|_| None).collect(),
            flags: Vec::new(),
        }
    }

    pub fn address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id - 1])
    }

    /// `2=127.0.0.1:5051`.
    pub fn member(&self, id: usize) -> String {
        format!("{id}={}", self.address(id))
    }

    pub fn members(&self, ids: &[usize]) -> String {
        let members: Vec<String> = ids.iter().map(|id| self.member(*id)).collect();
        members.join(",")
    }

    pub fn work_dir(&self, id: usize) -> PathBuf {
        self.folder.path().join(format!("master-{id}"))
    }

    /// Starts a master with these masters in its `--masters`.
    pub fn start(&mut self, id: usize, with: &[usize]) {
        let work_dir = self.work_dir(id);
        self.start_in(id, with, &work_dir);
    }

    pub fn start_in(&mut self, id: usize, with: &[usize], work_dir: &Path) {
        let mut command = tepui();
        command
            .arg("master")
            .arg(format!("--id={id}"))
            .arg(format!("--port={}", self.ports[id - 1]))
            .arg(format!("--masters={}", self.members(with)))
            .arg(format!("--work_dir={}", work_dir.display()))
            .args(&self.flags);
        let log = self.folder.path().join(format!("master-{id}.log"));
        self.running[id - 1] = Some(Running::start(&mut command, &log));
    }

    pub fn kill(&mut self, id: usize) {
        self.running[id - 1].take().unwrap().kill();
    }

    /// Waits until a master ends by itself, and returns its status and its log.
    pub fn ended(&mut self, id: usize) -> (i32, String) {
        let mut running = self.running[id - 1].take().unwrap();
        (running.wait(), running.log_text())
    }

    /// Runs `tepui masters` and expects it to succeed.
    pub fn masters(&self, arguments: &[&str]) -> String {
        let output = self.try_masters(arguments);
        let (out, err) = (text(&output.stdout), text(&output.stderr));
        assert!(output.status.success(), "{arguments:?}: {out}{err}");
        out
    }

    pub fn try_masters(&self, arguments: &[&str]) -> Output {
        tepui().arg("masters").args(arguments).output().unwrap()
    }

    /// The flag `--master` with all running masters.
    pub fn asked(&self) -> String {
        let ids = 1..=self.ports.len();
        let running = ids.filter(|id| self.running[id - 1].is_some());
        let addresses: Vec<String> = running.map(|id| self.address(id)).collect();
        format!("--master={}", addresses.join(","))
    }

    /// The weights of roles, as the leader returns them.
    pub fn weights(&self) -> Value {
        until("the leader shows the weights", || {
            let ids = (1..=self.ports.len()).filter(|id| self.running[id - 1].is_some());
            let mut found = ids.filter_map(|id| get(&self.address(id), "/weights"));
            found.next()
        })
    }

    pub fn set_weight(&self, role: &str) {
        until("a weight is stored", || {
            let ids = (1..=self.ports.len()).filter(|id| self.running[id - 1].is_some());
            let mut stored = ids.filter(|id| set_weight(&self.address(*id), role));
            stored.next()
        });
    }

    /// Sets a weight that the first of three masters certainly has on disk. The third is stopped,
    /// so that both others must store the weight. The first leads: a leader has all entries of the
    /// log, but the second could still lack some that it would need to apply this one.
    pub fn set_weight_on_first(&mut self, role: &str) {
        self.set_weight("founded");
        self.kill(3);
        // Other paths redirect to the leader, so they do not show which master leads.
        let leads = |address: String| http_get(&address, "/tepui/v1/leads");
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

pub fn get(address: &str, path: &str) -> Option<Value> {
    crate::support::http_json(address, path)
}

/// Sets a weight. Returns whether the master acknowledged it.
pub fn set_weight(address: &str, role: &str) -> bool {
    let call = json!({
        "type": "UPDATE_WEIGHTS",
        "update_weights": { "weight_infos": [{ "role": role, "weight": 2.0 }] },
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let call = call.to_string();
    let answer = runtime.block_on(client::post(address, "/api/v1", call.as_bytes()));
    answer.is_ok_and(|answer| answer.status.is_success())
}

pub fn has_weight(weights: &Value, role: &str) -> bool {
    let weights = weights.as_array().unwrap();
    weights.iter().any(|weight| weight["role"] == role)
}
