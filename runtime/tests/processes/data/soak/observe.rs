//! Reads the scheduler's state and the hosts' disks, and checks them against the ledger of expected
//! data.

use super::{AGENTS, Soak, Subject};
use crate::support::until;
use serde_json::Value;
use std::fs;
use std::time::Duration;
use tepui_sim_checks::operator::model::{
    AppRow, DeploymentRow, HostRow, Launch, Overview, TaskRow, Verdict, VolumeId, VolumeRow,
    Workload,
};

/// With a ping every second, the masters have noticed a dead host after this time.
const NOTICED_WITHIN: Duration = Duration::from_secs(20);

pub(super) fn text(value: &Value) -> Option<String> {
    value.as_str().map(String::from)
}

pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn workload(id: &Value) -> Workload {
    Workload::of(id.as_str().unwrap()).unwrap()
}

pub(super) fn workload_of_volume(id: &str) -> Workload {
    let (name, _) = id.rsplit_once('.').unwrap();
    Workload::of(&format!("/{}", name.replace('_', "/"))).unwrap()
}

impl Soak {
    pub(super) fn get(&self, address: &str, path: &str) -> Value {
        let operator = self.site.cluster.operator();
        until(&format!("{path} is answered"), || {
            let answer = operator.get(address, path);
            (answer.status == 200).then(|| answer.json())
        })
    }

    /// Apps and pods, with their tasks.
    pub(super) fn apps(&self) -> Value {
        let path = "/v2/apps?embed=tepui&embed=apps.tasks";
        self.get(self.site.cluster.service(), path)["apps"].take()
    }

    /// The build number that a version of an app runs. Only launches of the web app are checked.
    fn build_of(&mut self, workload: Workload, version: &Value) -> u64 {
        if workload != Workload::Web {
            return 0;
        }
        let key = (workload, text(version).unwrap());
        if !self.builds.contains_key(&key) {
            let path = format!("/v2/apps{}/versions/{}", workload.id(), key.1);
            let cluster = &self.site.cluster;
            let answer = cluster.operator().get(cluster.service(), &path);
            if answer.status != 200 {
                // The app was removed, and this task is about to stop.
                return 0;
            }
            let cmd = text(&answer.json()["cmd"]).unwrap();
            let number = cmd
                .split([':', ';'])
                .find_map(|part| part.trim().parse().ok());
            self.builds.insert(key.clone(), number.unwrap());
        }
        self.builds[&key]
    }

    fn app_row(&mut self, app: &Value) -> AppRow {
        let workload = workload(&app["id"]);
        let mut tasks = Vec::new();
        for task in list(&app["tasks"]) {
            tasks.push(TaskRow {
                id: text(&task["id"]).unwrap(),
                build: self.build_of(workload, &task["version"]),
                is_serving: task["state"] == "TASK_RUNNING",
                is_leaving: task["state"] == "TASK_KILLING" || task["state"] == "TASK_UNREACHABLE",
            });
        }
        AppRow {
            workload,
            instances: app["instances"].as_u64().unwrap() as u32,
            build: self.build_of(workload, &app["version"]),
            tasks,
        }
    }

    fn read_workloads(&mut self) -> Overview {
        let mut overview = Overview::default();
        for app in list(&self.apps()) {
            overview.apps.push(self.app_row(app));
        }
        for deployment in list(&self.get(self.site.cluster.service(), "/v2/deployments")) {
            let actions: Vec<&Value> = list(&deployment["steps"])
                .flat_map(|step| list(&step["actions"]))
                .collect();
            let of_kind = |kind: &'static str| {
                let all = actions.iter().copied();
                all.filter(move |one| text(&one["action"]).unwrap().starts_with(kind))
            };
            let name = |one: &Value| workload(one.get("app").unwrap_or(&one["pod"]));
            overview.deployments.push(DeploymentRow {
                id: text(&deployment["id"]).unwrap(),
                apps: actions.iter().copied().map(name).collect(),
                creates: of_kind("Start").map(name).collect(),
                upgrades: of_kind("Restart").map(name).collect(),
            });
        }
        for volume in self.site.volumes() {
            overview.volumes.push(VolumeRow {
                id: text(&volume["id"]).unwrap(),
                workload: workload(&volume["appId"]),
                agent_id: text(&volume["agentId"]).unwrap(),
                host: text(&volume["host"]),
                is_attached: volume["state"] == "used" || volume["state"] == "idle",
                is_disputed: volume["state"] == "unknown",
                task: text(&volume["taskId"]),
            });
        }
        let listed = self.get(self.site.cluster.service(), "/v2/backups");
        let backups = list(&listed["backups"]).filter_map(|one| text(&one["id"]));
        overview.backups = backups.collect();
        overview
    }

    /// Reads all but the site and the operations.
    pub(super) fn read_overview(&mut self) -> Overview {
        let mut overview = match self.subject {
            Subject::Workloads => self.read_workloads(),
            Subject::Site => Overview::default(),
        };
        let agents = self.get(self.site.cluster.master(), "/slaves");
        for index in 1..=AGENTS {
            let name = self.site.cluster.hosts[index].ip.clone();
            let own = list(&agents["slaves"]).filter(|one| one["hostname"] == *name);
            let newest = own.max_by_key(|one| one["registered_time"].as_f64().map(|at| at as u64));
            (self.agent_ids).extend(newest.map(|one| (index, text(&one["id"]).unwrap())));
            overview.hosts.push(HostRow {
                name,
                agent_id: self.agent_ids.get(&index).cloned(),
                is_running: self.site.is_running(index),
            });
        }
        overview
    }

    /// The agents that the leader still lists as missing, although their hosts have rejoined under
    /// new ids.
    pub(super) fn missing_agents(&self) -> Vec<String> {
        let agents = self.get(self.site.cluster.master(), "/tepui/v1/agents");
        let in_state =
            |state: &'static str| list(&agents["items"]).filter(move |one| one["state"] == state);
        let has_rejoined =
            |agent: &&Value| in_state("in_use").any(|one| one["hostname"] == agent["hostname"]);
        let replaced = in_state("missing").filter(has_rejoined);
        replaced
            .filter_map(|agent| text(&agent["agent_id"]))
            .collect()
    }

    /// The volumes with data in the directories of the hosts.
    pub(super) fn read_disks(&self) -> Vec<(usize, VolumeId, Vec<String>)> {
        let mut found = Vec::new();
        for host in 0..=AGENTS {
            let directory = self.site.volumes_directory(host).join("roles/services");
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let name = entry.file_name().into_string().unwrap();
                let id = name.trim_suffix(".0").to_owned();
                let starts = self.site.starts(host, &id);
                if !starts.is_empty() {
                    found.push((host, id, starts));
                }
            }
        }
        found
    }

    pub(super) fn observe(&mut self) {
        let mut overview = self.read_overview();
        if self.subject == Subject::Site {
            self.observe_site(&mut overview);
            // A host that has just been removed is off now.
            for host in &mut overview.hosts {
                host.is_running &= !self.removed.contains(&self.index_of(&host.name));
            }
        }
        let verdict = self.judge_launches(&overview);
        self.enforce(verdict);
        let verdict = self.approvals.observe(&overview);
        self.enforce(verdict);
        self.approvals.confirm(&overview);
        self.overview = overview;
        let verdict = self.judge_disks();
        self.enforce(verdict);
        for volume in &self.overview.volumes {
            let last_start = self.contents.get(&volume.id).and_then(|all| all.last());
            let has_started = |task: &String| last_start.is_some_and(|id| id.starts_with(task));
            // Confirm the volume only the second time that a start is seen. The first time, the
            // scheduler may not have stored the start yet.
            if volume.task.as_ref().is_some_and(has_started)
                && !self
                    .judged
                    .insert(format!("{} has started", last_start.unwrap()))
            {
                self.ledger.confirm(&volume.id, &self.overview);
            }
        }
    }

    fn judge_launches(&mut self, overview: &Overview) -> Verdict {
        for volume in overview.volumes.iter().filter(|one| one.is_attached) {
            if !(volume.task.clone()).is_some_and(|task| self.judged.insert(task)) {
                continue;
            }
            // The scheduler decided on the launch between the previous overview and this one, so
            // allow the larger of their instance counts.
            let apps = [&self.overview, overview].map(|one| one.app(volume.workload));
            let instances = apps.into_iter().flatten().map(|app| app.instances).max();
            let launch = Launch {
                workload: volume.workload,
                volume: volume.id.clone(),
                instances: instances.unwrap_or(0).max(1),
                // Whether the host looked replaced cannot be observed after the launch, because the
                // launch has reserved the CPUs again.
                looks_replaced: false,
            };
            (self.ledger).launch(&launch, overview, self.began.elapsed())?;
        }
        Ok(())
    }

    fn judge_disks(&mut self) -> Verdict {
        let mut vanished = self.ledger.contents().clone();
        for (host, id, starts) in self.read_disks() {
            let ip = &self.site.cluster.hosts[host].ip;
            if self.ledger.is_cloned(&id, ip) && self.cloned.get(&id) == Some(&starts) {
                continue;
            }
            self.ledger.write(&id, ip)?;
            let before = self.contents.insert(id.clone(), starts.clone());
            if before.is_some_and(|before| !starts.starts_with(&before)) {
                let found = format!("{id} has lost its data, and has only {starts:?}");
                return Err(("operator.apps-start-on-their-data", found));
            }
            vanished.remove(&id);
        }
        for (id, host) in vanished {
            if !self.unmounted.contains(&self.index_of(&host)) {
                self.ledger.delete(&id, self.began.elapsed())?;
            }
        }
        Ok(())
    }

    pub(super) fn index_of(&self, host: &str) -> usize {
        let mut hosts = self.site.cluster.hosts.iter();
        hosts.position(|one| one.ip == host).unwrap()
    }

    /// Checks that `tepui check` does not pass while there is a known problem.
    pub(super) fn check_status(&self) -> Verdict {
        let Some(known) = self.known_fault() else {
            return Ok(());
        };
        if self.site.cluster.run(&["check"]).status.success() {
            let found = format!("all is well, but {known}");
            return Err(("operator.nothing-dead-counts-as-running", found));
        }
        Ok(())
    }

    fn known_fault(&self) -> Option<String> {
        for volume in &self.overview.volumes {
            if volume.is_disputed {
                return Some(format!("{} is unknown", volume.id));
            }
            let host = volume.host.as_deref().map(|host| self.index_of(host));
            let off_since = host.and_then(|host| self.off_since.get(&host));
            let is_dead = off_since.is_some_and(|at| at.elapsed() > NOTICED_WITHIN);
            if is_dead && volume.is_attached && volume.task.is_some() {
                return Some(format!("{} is on a dead host", volume.id));
            }
        }
        None
    }

    /// Describes a problem that remains in the cluster, or returns `None` if it is repaired.
    pub(super) fn trouble(&self) -> Option<String> {
        if let Some(volume) = self.overview.volumes.iter().find(|one| one.is_disputed) {
            return Some(format!("{} is unknown", volume.id));
        }
        if self.subject == Subject::Site
            && let Some(trouble) = self.site_trouble()
        {
            return Some(trouble);
        }
        for app in list(&self.apps()) {
            if app["tepui"]["status"] != "running" {
                return Some(format!("{}: {}", app["id"], app["tepui"]["why"]));
            }
        }
        let mut contents = self.ledger.contents().keys();
        let unlisted = contents.find(|id| self.overview.volume(id).is_none());
        unlisted.map(|id| format!("{id} has data, and is not listed"))
    }
}
