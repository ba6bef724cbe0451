//! Executes the simulated operator's actions on hosts and masters.

use super::Soak;
use serde_json::json;
use std::fmt::Write;
use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tepui_sim_checks::operator::model::Order;

/// A clone that the leader has not refused within this time is removed again.
const REFUSED_WITHIN: Duration = Duration::from_secs(8);

/// The files that a clone copies from the original host. The clone's own files are set aside with
/// the suffix `.own`.
const IDENTITY: [&str; 2] = ["security", "node.toml"];

impl Soak {
    /// Whether this cluster cannot follow an order.
    pub(super) fn is_impossible(&self, order: &Order) -> bool {
        match order {
            // The first host has the only master.
            Order::PowerOff(host) | Order::ReplaceDisk(host) => self.index_of(host) == 0,
            Order::Rescue => !self.may_rescue,
            _ => false,
        }
    }

    pub(super) fn change_cluster(&mut self, order: &Order) -> bool {
        match order {
            Order::Drain { agent_id } => return self.command(&["drain", agent_id]),
            Order::Deactivate { agent_id } => return self.command(&["deactivate", agent_id]),
            Order::Reactivate { agent_id } => self.reactivate(agent_id),
            Order::MarkGone { agent_id } => return self.command(&["mark-gone", agent_id]),
            Order::Teardown => {
                self.command(&["teardown", "marathon"]);
                self.site.until_scheduler_leads();
                self.operations.forget();
            }
            Order::BeginMaintenance(host) => {
                self.command(&["maintenance", "plan", "--from=now", host]);
                return self.command(&["maintenance", "down", host]);
            }
            Order::EndMaintenance(host) => return self.command(&["maintenance", "up", host]),
            Order::PowerOff(host) => self.power_off(host),
            Order::PowerOn(host) => self.power_on(host),
            Order::ReplaceDisk(host) => self.replace_disk(host),
            Order::CloneHost { of, to } => self.clone_host(of, to),
            Order::Unmount(host) | Order::Mount(host) => {
                self.power_off(host);
                self.set_mounted(self.index_of(host), matches!(order, Order::Mount(_)));
                self.power_on(host);
            }
            Order::Backup => {
                self.site.save_masters();
                self.may_rescue = self.removed.is_empty() && !self.operations.is_removing();
            }
            Order::Rescue => {
                self.operations.forget();
                self.site.rescue();
                self.rows.release_all();
            }
            other => unreachable!("{other:?} is for the scheduler"),
        }
        true
    }

    /// Reactivates an agent. Retries for up to 10 seconds, because an agent cannot be reactivated
    /// before its drain has finished. Gives up on an agent that stays disconnected.
    fn reactivate(&self, agent_id: &str) {
        let end = Instant::now() + Duration::from_secs(10);
        while !self.command(&["reactivate", agent_id]) && Instant::now() < end {
            let agents = self.site.output(&["agents"]);
            if !agents.contains("draining") {
                return;
            }
            sleep(Duration::from_secs(1));
        }
    }

    fn power_off(&mut self, host: &str) {
        let index = self.index_of(host);
        self.site.power_off(index);
        self.reset_kernel(index);
        self.off_since.entry(index).or_insert_with(Instant::now);
    }

    fn power_on(&mut self, host: &str) {
        self.power_off(host);
        let index = self.index_of(host);
        self.off_since.remove(&index);
        if self.removed.remove(&index) {
            self.join_again(index);
        }
        self.site.power_on(index);
    }

    /// Switches off a host that an operation has removed.
    pub(super) fn retire(&mut self, host: &str) {
        self.power_off(host);
        self.removed.insert(self.index_of(host));
    }

    /// Follows the guide to give a revoked host a new identity, with its volumes and settings.
    fn join_again(&mut self, index: usize) {
        let cluster = &mut self.site.cluster;
        let work_dir = cluster.hosts[index].node.work_dir.clone();
        let old = work_dir.with_extension("old");
        fs::rename(&work_dir, &old).unwrap();
        let token = cluster.new_token(&json!({ "purpose": "agent" }));
        let words = ["join", cluster.master(), &token];
        let line = cluster.arguments(index, &words, &["--no_start"]);
        cluster.launch(index, &line);
        let node = &mut cluster.hosts[index].node;
        assert_eq!(node.wait(), 0, "{}", node.log_text());
        for name in ["agent", "node.toml"] {
            if old.join(name).exists() {
                fs::remove_dir_all(work_dir.join(name)).ok();
                fs::rename(old.join(name), work_dir.join(name)).unwrap();
            }
        }
        fs::remove_dir_all(old).unwrap();
    }

    fn replace_disk(&mut self, host: &str) {
        self.power_off(host);
        let index = self.index_of(host);
        fs::remove_dir_all(self.site.cluster.hosts[index].path("agent")).ok();
        self.unmounted.remove(&index);
        self.rows.lose_disk(index);
        let host = &self.site.cluster.hosts[index];
        for name in IDENTITY {
            let own = host.path(format!("{name}.own"));
            if own.exists() {
                fs::remove_dir_all(host.path(name)).ok();
                fs::rename(own, host.path(name)).unwrap();
            }
        }
    }

    /// Gives a host the keys, the host name and the resources of another. It keeps its address.
    fn copy_identity(&self, original: usize, clone: usize) {
        let [original, clone] = [original, clone].map(|host| &self.site.cluster.hosts[host]);
        let mut settings = String::new();
        for (host, keys) in [
            (clone, &["ip", "[agent]", "port"][..]),
            (original, &["resources"]),
        ] {
            let text = fs::read_to_string(host.path("node.toml")).unwrap();
            for line in text.lines() {
                if keys.iter().any(|key| line.starts_with(key)) {
                    writeln!(settings, "{line}").unwrap();
                }
            }
        }
        writeln!(settings, "hostname = \"{}\"", original.ip).unwrap();
        for name in IDENTITY {
            fs::rename(clone.path(name), clone.path(format!("{name}.own"))).unwrap();
        }
        fs::write(clone.path("node.toml"), settings).unwrap();
        let keys = [original, clone].map(|host| host.path("security"));
        let copied = Command::new("cp").arg("-a").args(keys).status();
        assert!(copied.unwrap().success());
    }

    /// Clones a host's work directory, except for its container records. All hosts run on one
    /// machine, so those records would point the clone at the original's processes.
    fn clone_host(&mut self, of: &str, to: &str) {
        self.replace_disk(to);
        let [original, clone] = [of, to].map(|host| self.index_of(host));
        let [from, into] =
            [original, clone].map(|host| self.site.cluster.hosts[host].path("agent"));
        fs::create_dir(&into).unwrap();
        let mut copy = Command::new("cp");
        copy.args(["-a", "--parents", "meta/journal", "meta/volumes", "volumes"]);
        // Ignore the exit status, because the running agent may delete a file during the copy.
        copy.arg(&into).current_dir(from).output().unwrap();
        self.copy_identity(original, clone);
        let copies = self
            .read_disks()
            .into_iter()
            .filter(|(host, ..)| *host == clone);
        self.cloned = copies.map(|(_, id, starts)| (id, starts)).collect();
        self.power_on(to);
        let end = Instant::now() + REFUSED_WITHIN;
        while !self.site.output(&["status"]).contains("is refused") {
            if Instant::now() > end {
                // The leader did not refuse the clone, because the original agent was not
                // registered at the time.
                let log = self.site.cluster.hosts[clone].log("agent");
                eprintln!(
                    "    not refused: {}",
                    log.lines().last().unwrap_or_default()
                );
                let order = self.operator.end_clone().unwrap();
                self.give(&order);
                return;
            }
            sleep(Duration::from_millis(300));
        }
    }

    /// Simulates unmounting the disk with the volumes by replacing their directory with an empty
    /// one, or mounts it again.
    fn set_mounted(&mut self, host: usize, is_mounted: bool) {
        let directory = self.site.volumes_directory(host);
        let disk = directory.with_file_name("unmounted");
        if !is_mounted && directory.exists() && self.unmounted.insert(host) {
            fs::rename(&directory, &disk).unwrap();
            fs::create_dir(&directory).unwrap();
        } else if is_mounted && self.unmounted.remove(&host) {
            // Volumes that were created meanwhile are moved onto the disk, as the guide advises.
            let [from, to] = [&directory, &disk].map(|root| root.join("roles/services"));
            fs::create_dir_all(&to).unwrap();
            for entry in fs::read_dir(from).into_iter().flatten().flatten() {
                fs::rename(entry.path(), to.join(entry.file_name())).unwrap();
            }
            fs::remove_dir_all(&directory).unwrap();
            fs::rename(&disk, &directory).unwrap();
        }
    }
}
