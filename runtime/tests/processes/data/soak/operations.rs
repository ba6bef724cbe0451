//! Starts operations with real commands, and kills the client, a leader or a host while they run.

use super::Soak;
use super::observe::{list, text};
use super::orders::assert_understood;
use super::rows::rows_in;
use super::site_file::owner;
use crate::support::Running;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::process::Stdio;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tepui_sim_checks::operator::model::{DataSource, OperationOrder, Order, Owner, Work};

/// How long a command may take to start its operation.
const STARTS_WITHIN: Duration = Duration::from_secs(15);

/// The same for a repeated order, whose command may only watch the running operation.
const RESTARTS_WITHIN: Duration = Duration::from_secs(2);

/// `--timeout` limits each of up to four waits. This allows for stalled copies and for elections.
const FURTHER_TIME: Duration = Duration::from_secs(180);

/// The user and group `nobody`, as whom the tasks run.
const NOBODY: u64 = 65_534;

/// An operation, as the cluster lists it.
#[derive(Clone)]
pub(super) struct Operation {
    pub id: String,
    pub kind: String,
    /// The site's apps and volumes that it is about. The first is the one that the order named.
    pub owners: Vec<Owner>,
    pub copies: Vec<NewCopy>,
    pub backup: Option<String>,
    pub is_running: bool,
    pub has_swapped: bool,
    is_unsettled: bool,
    has_succeeded: bool,
    /// The hosts of a drain that has timed out in its last phase. They continue to drain.
    overdue_hosts: Option<Vec<String>>,
    started_at: String,
}

/// A volume that an operation creates.
#[derive(Clone)]
pub(super) struct NewCopy {
    pub key: String,
    pub replaces: Option<String>,
}

impl Operation {
    fn read(row: &Value) -> Operation {
        let has_succeeded = row["result"]["outcome"] == "succeeded";
        let copies = Vec::from_iter(list(&row["volumes"]).map(|one| NewCopy {
            key: text(&one["id"]).unwrap(),
            replaces: text(&one["replaces"]),
        }));
        let is_overdue = row["phase"] == "draining" && row["result"]["outcome"] == "timed-out";
        let subjects = list(&row["subjects"]).filter_map(text);
        Operation {
            overdue_hosts: (row["kind"] == "drain" && is_overdue).then(|| subjects.collect()),
            id: text(&row["id"]).unwrap(),
            kind: text(&row["kind"]).unwrap(),
            owners: list(&row["subjects"]).filter_map(owner).collect(),
            backup: text(&row["backupId"]),
            is_running: row["result"].is_null(),
            has_swapped: !copies.is_empty() && (has_succeeded || row["phase"] == "starting"),
            copies,
            is_unsettled: row["isUnsettled"] == true,
            has_succeeded,
            started_at: text(&row["startedAt"]).unwrap_or_default(),
        }
    }

    pub fn is_open(&self) -> bool {
        self.is_running || self.is_unsettled
    }
}

/// A command that runs beside the operator's further orders.
struct Client {
    process: Running,
    operation: Option<String>,
}

#[derive(Default)]
pub(super) struct Operations {
    /// All operations at the last observation, those about volumes in the order of their starts.
    pub listed: Vec<Operation>,
    /// The rows of the file that each restore or import uploads.
    pub uploads: BTreeMap<String, String>,
    /// The cluster's id for each id of the model. A command chooses its own.
    ids: BTreeMap<String, String>,
    deadlines: BTreeMap<String, Instant>,
    /// The host of each removal that has not succeeded yet.
    removals: BTreeMap<String, String>,
    clients: Vec<Client>,
    /// Numbers the files of commands.
    files: usize,
}

impl Operations {
    pub fn is_removing(&self) -> bool {
        let mut running = self.listed.iter().filter(|one| one.is_running);
        running.any(|one| self.removals.contains_key(&one.id))
    }

    /// Ends all commands, and expects nothing further of their operations.
    pub fn forget(&mut self) {
        self.clients.clear();
        self.deadlines.clear();
    }
}

/// Writes a tar file such as a user would import.
fn pack(path: &str, rows: &str) {
    let mut archive = tar::Builder::new(File::create(path).unwrap());
    let members = [
        ("./", tar::EntryType::Directory, 0o755, ""),
        ("rows", tar::EntryType::Regular, 0o644, rows),
    ];
    for (name, kind, mode, contents) in members {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(NOBODY);
        header.set_gid(NOBODY);
        header.set_mtime(0);
        header.set_size(contents.len() as u64);
        (archive.append_data(&mut header, name, contents.as_bytes())).unwrap();
    }
    archive.finish().unwrap();
}

/// The arguments of the command for `work`. `file` is the one that it uploads.
fn arguments(work: &Work, file: &str) -> Vec<String> {
    let name = work.owner().map(Owner::full_name).unwrap_or_default();
    let mut words: Vec<&str> = Vec::new();
    let at_once;
    let (flag, is_set) = match work {
        Work::Drain { hosts, start_first } => {
            words.extend(["drain", "--wait"]);
            words.extend(hosts.iter().map(String::as_str));
            ("--start-first", *start_first)
        }
        Work::Rebalance { at_once: count, .. } => {
            at_once = format!("--at-once={count}");
            words.push("rebalance");
            (at_once.as_str(), true)
        }
        Work::RemoveHost { host, is_replaced } => {
            let verb = if *is_replaced { "replace" } else { "remove" };
            words.extend(["hosts", verb, host]);
            ("--force", true)
        }
        Work::Move { to, force, .. } => {
            words.extend(["volumes", "move", &name, "--to", to]);
            ("--force", *force)
        }
        Work::Restore {
            from, on, force, ..
        } => {
            match from {
                DataSource::NewestBackup => words.extend(["volumes", "restore", &name]),
                DataSource::Backup(id) => {
                    words.extend(["volumes", "restore", &name, "--backup", id]);
                }
                DataSource::Upload => words.extend(["volumes", "restore", &name, file]),
                DataSource::Import => words.extend(["volumes", "import", &name, file]),
            }
            if let Some(host) = on {
                words.extend(["--agent", host]);
            }
            ("--force", *force)
        }
        Work::Convert {
            from,
            to,
            is_unsized,
        } => {
            match from {
                Owner::App(_) => words.extend(["volumes", "convert", &name, "--name", to]),
                Owner::Volume(_) => words.extend(["volumes", "rename", &name, to]),
            }
            ("--without-size", *is_unsized)
        }
    };
    if is_set {
        words.push(flag);
    }
    words.into_iter().map(String::from).collect()
}

impl Soak {
    fn read_operations(&self) -> Vec<Operation> {
        let cluster = &self.site.cluster;
        // The merged list leaves a scheduler out while that restarts, so ask the scheduler itself.
        let merged = self.get(cluster.master(), "/tepui/v1/operations?limit=1000");
        let of_hosts = list(&merged["items"]).filter(|one| one["framework_id"].is_null());
        let own = self.get(cluster.service(), "/v2/operations");
        let rows = of_hosts.chain(list(&own["operations"]));
        let mut all = Vec::from_iter(rows.map(Operation::read));
        all.sort_by(|a, b| a.started_at.cmp(&b.started_at));
        all
    }

    /// Whether the operation's command may have exited with 0.
    fn is_done(&self, operation: &Operation) -> bool {
        let Some(hosts) = &operation.overdue_hosts else {
            return operation.has_succeeded;
        };
        let agents = self.get(self.site.cluster.master(), "/tepui/v1/agents");
        let mut draining = list(&agents["items"]).filter(|one| one["state"] == "draining");
        !draining.any(|agent| hosts.iter().any(|host| agent["hostname"] == *host))
    }

    /// Checks the operations and their commands. Returns the model's ids of those that are open.
    pub(super) fn observe_operations(&mut self) -> Vec<String> {
        let mut reported = Vec::new();
        self.operations.clients.retain_mut(|client| {
            let Some(status) = client.process.child.try_wait().unwrap() else {
                return true;
            };
            assert_understood(status, &client.process.log_text());
            if status.success() {
                reported.extend(client.operation.take());
            }
            false
        });
        let listed = self.read_operations();
        for operation in &listed {
            let id = &operation.id;
            if reported.contains(id) && !self.is_done(operation) {
                let found = format!("the command of {id} has exited with 0");
                self.enforce(Err(("operator.commands-report-the-result", found)));
            }
            let deadline = self.operations.deadlines.get(id);
            if operation.is_running && deadline.is_some_and(|at| *at < Instant::now()) {
                let shown = self.site.output(&["operations", id]);
                self.enforce(Err(("operator.operations-end", shown)));
            }
            if operation.has_succeeded
                && let Some(host) = self.operations.removals.remove(id)
            {
                self.retire(&host);
            }
        }
        let is_open = |id: &String| listed.iter().any(|one| one.id == *id && one.is_open());
        let open = self.operations.ids.iter().filter(|(_, id)| is_open(id));
        let open = open.map(|(own, _)| own.clone()).collect();
        self.operations.listed = listed;
        open
    }

    fn new_file(&mut self, extension: &str) -> String {
        self.operations.files += 1;
        let name = format!("client-{}.{extension}", self.operations.files);
        self.site.cluster.path(name).display().to_string()
    }

    pub(super) fn start_client(&mut self, words: &[&str]) {
        let log = self.new_file("log");
        let mut command = self.site.cluster.command();
        command.args(words).stdout(Stdio::null());
        self.operations.clients.push(Client {
            process: Running::start(&mut command, log.as_ref()),
            operation: None,
        });
    }

    fn newest_client(&mut self) -> &mut Client {
        self.operations.clients.last_mut().unwrap()
    }

    /// Writes the file that `work` uploads, and returns its rows.
    fn prepare_upload(&self, work: &Work, file: &str) -> Option<String> {
        let Work::Restore { owner, from, .. } = work else {
            return None;
        };
        match from {
            DataSource::Import => {
                let rows = format!("imported from {file}\n");
                pack(file, &rows);
                Some(rows)
            }
            DataSource::Upload => {
                // If the owner's host is lost, take the data of another owner.
                let others = self.overview.site.copies.iter().map(|one| one.key.clone());
                let mut sources = [owner.full_name()].into_iter().chain(others.take(2));
                let is_saved = sources.any(|source| {
                    self.attempt(&["volumes", "save", &source, file, "--live", "--force"])
                });
                is_saved.then(|| rows_in(file.as_ref()))
            }
            DataSource::NewestBackup | DataSource::Backup(_) => None,
        }
    }

    /// Waits until the newest client has started an operation, and returns its id. Otherwise kills
    /// the client, so that it cannot start one while the next order is given.
    fn until_started(&mut self, known: &BTreeSet<String>, limit: Duration) -> Option<String> {
        let end = Instant::now() + limit;
        loop {
            let process = &mut self.newest_client().process;
            if Instant::now() > end {
                process.kill();
            }
            let has_exited = process.child.try_wait().unwrap().is_some();
            let mut ids = self.read_operations().into_iter().map(|one| one.id);
            if let Some(id) = ids.find(|id| !known.contains(id)) {
                return Some(id);
            }
            if has_exited {
                let errors = self.newest_client().process.log_text();
                eprintln!("    {}", errors.lines().last().unwrap_or_default());
                return None;
            }
            sleep(Duration::from_millis(20));
        }
    }

    pub(super) fn start_operation(&mut self, order: &OperationOrder) -> bool {
        let file = self.new_file("tar");
        let rows = self.prepare_upload(&order.work, &file);
        let mut words = arguments(&order.work, &file);
        let timeout = Duration::from_secs(order.timeout.as_secs().max(1));
        words.extend(["--yes".into(), format!("--timeout={}s", timeout.as_secs())]);
        let known = self.read_operations().into_iter().map(|one| one.id);
        let known = BTreeSet::from_iter(known);
        self.start_client(&Vec::from_iter(words.iter().map(String::as_str)));
        let limit = match self.operations.ids.contains_key(&order.id) {
            true => RESTARTS_WITHIN,
            false => STARTS_WITHIN,
        };
        let Some(id) = self.until_started(&known, limit) else {
            return false;
        };
        eprintln!("    started {id}");
        self.newest_client().operation = Some(id.clone());
        let all = &mut self.operations;
        all.ids.insert(order.id.clone(), id.clone());
        all.uploads.extend(rows.map(|rows| (id.clone(), rows)));
        let deadline = Instant::now() + 4 * timeout + FURTHER_TIME;
        all.deadlines.insert(id.clone(), deadline);
        if let Work::RemoveHost { host, .. } = &order.work {
            all.removals.insert(id, host.clone());
            self.may_rescue = false;
        }
        if order.is_abandoned {
            self.newest_client().process.kill();
        } else if self.rng.chance(1, 2) {
            self.strike(&order.work);
        }
        true
    }

    /// Kills something that the newest operation depends on, at a random time.
    fn strike(&mut self, work: &Work) {
        // Some phases take milliseconds, and others seconds.
        let longest = if self.rng.chance(1, 2) { 200 } else { 2_000 };
        sleep(Duration::from_millis(self.rng.below(longest)));
        let home = work
            .owner()
            .and_then(|owner| self.overview.site.home(owner));
        let mut hosts = Vec::from_iter(work.hosts().into_iter().cloned());
        hosts.extend(home.and_then(|home| home.host.clone()));
        self.rng.shuffle(&mut hosts);
        // A lost host takes too long for the short run.
        let choices = if self.is_long { 7 } else { 4 };
        match self.rng.below(choices) {
            choice @ (0 | 1) => {
                let signal = [Signal::SIGKILL, Signal::SIGINT][choice as usize];
                eprintln!("    {signal} for the client");
                let process = &mut self.newest_client().process;
                if process.child.try_wait().unwrap().is_none() {
                    process.signal(signal);
                }
            }
            choice @ (2 | 3) => {
                let part = ["master", "service"][choice as usize - 2];
                eprintln!("    SIGKILL for the leading {part}");
                self.site.cluster.hosts[0].restart_part(part);
                self.site.until_scheduler_leads();
            }
            _ => {
                if let Some(host) = hosts.pop() {
                    self.give(&Order::PowerOff(host));
                }
            }
        }
    }

    /// `id` is the model's or the cluster's.
    pub(super) fn cancel_operation(&mut self, id: &str, flag: Option<&str>) -> bool {
        let id = self.operations.ids.get(id).map_or(id, String::as_str);
        if flag == Some("--force") {
            self.rows.give_up(id);
        }
        let mut words = vec!["operations", "cancel", id, "--yes"];
        words.extend(flag);
        self.attempt(&words)
    }
}
