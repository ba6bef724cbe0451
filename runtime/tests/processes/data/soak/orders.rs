//! Executes the simulated operator's actions with real commands.

use super::super::{RECORD_START, volume};
use super::Soak;
use super::observe::{list, workload_of_volume};
use super::site_file::BACKUP_PERIOD;
use crate::support::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::process::{ExitStatus, Stdio};
use std::thread::sleep;
use std::time::Duration;
use tepui_sim_checks::operator::model::{BackupOrder, Build, Order, Steering, VolumeRow, Workload};

const JOB: &str = "tick";

fn is_spare(volume: &Value) -> bool {
    volume["state"] == "spare" || volume["state"] == "creating"
}

fn definition(build: &Build) -> Value {
    let has_volume = !matches!(build.workload, Workload::Web | Workload::Daemon);
    let first = if has_volume { RECORD_START } else { "true" };
    let then = if build.is_broken {
        "exit 1"
    } else {
        "exec sleep 9999"
    };
    let cmd = format!("{first}; : {}; {then}", build.number);
    let id = build.workload.id();
    if build.workload == Workload::Pod {
        let container = |name: &str, cmd: &str| {
            json!({
                "name": name,
                "exec": { "command": { "shell": cmd } },
                "resources": { "cpus": 0.1, "mem": build.memory },
                "volumeMounts": [{ "name": "data", "mountPath": "data" }],
            })
        };
        return json!({
            "id": id,
            "scaling": { "kind": "fixed", "instances": build.instances },
            "containers": [container("main", &cmd), container("side", "exec sleep 9999")],
            "volumes": [{ "name": "data", "persistent": { "size": build.volume_size } }],
        });
    }
    let mut app = json!({
        "id": id, "cmd": cmd, "cpus": 0.1, "mem": build.memory, "instances": build.instances,
        "maxLaunchDelaySeconds": 5,
    });
    match build.workload {
        Workload::Web => app["rollout"] = json!({ "canaries": build.canaries }),
        Workload::Daemon => app["labels"] = json!({ "TEPUI_EVERY_AGENT": "true" }),
        _ => app["container"] = json!({ "type": "MESOS", "volumes": [volume(build.volume_size)] }),
    }
    if has_volume && build.has_backups {
        app["backup"] = json!({ "every": BACKUP_PERIOD });
    }
    // An app with volumes cannot change its host ports, so it stays on the host's network.
    if !has_volume && build.is_on_network {
        app["networks"] = json!([{ "mode": "container" }]);
        if let Some(seed) = build.routing_seed {
            let domain = format!("{:?}-{}.test", build.workload, seed % 3).to_lowercase();
            app["publish"] = json!([{ "domain": domain, "port": 8000, "tls": "none" }]);
        }
    }
    app
}

/// Checks that a command has neither panicked nor rejected its own arguments.
#[track_caller]
pub(super) fn assert_understood(status: ExitStatus, errors: &str) {
    let is_usage = status.code() == Some(2) && errors.contains("--help");
    assert!(!is_usage && status.code() != Some(101), "{errors}");
}

impl Soak {
    pub(super) fn command(&self, words: &[&str]) -> bool {
        let output = self.site.cluster.run(&[words, &["--yes"]].concat());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_ne!(output.status.code(), Some(2), "{words:?}: {errors}");
        if !output.status.success() {
            eprintln!("    {}", errors.lines().last().unwrap_or_default());
        }
        output.status.success()
    }

    /// Like [`Self::command`], for an order that may be invalid. It adds no `--yes`.
    pub(super) fn attempt(&self, words: &[&str]) -> bool {
        let output = self.site.cluster.run(words);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_understood(output.status, &errors);
        if !output.status.success() {
            eprintln!("    {}", errors.lines().last().unwrap_or_default());
        }
        output.status.success()
    }

    pub(super) fn call(&self, method: &str, path: &str, body: &Value) -> bool {
        let cluster = &self.site.cluster;
        let answer = (cluster.operator()).call(cluster.service(), method, path, body);
        (200..300).contains(&answer.status)
    }

    /// Posts a job that runs every five seconds beside the apps.
    pub(super) fn post_job(&self) {
        let job = json!({
            "name": JOB, "command": "true", "schedule": "R//PT5S", "cpus": 0.1, "mem": 32,
        });
        until("the job is stored", || {
            self.command(&["run", &self.site.file(&job)]).then_some(())
        });
    }

    /// Waits for the job to succeed once more, after all operator actions are done.
    pub(super) fn run_job(&self) {
        let cluster = &self.site.cluster;
        let successes = || {
            let answer = cluster.operator().get(cluster.cron(), "/v1/scheduler/jobs");
            let jobs = (answer.status == 200).then(|| answer.json())?;
            let job = list(&jobs).find(|job| job["name"] == JOB)?;
            job["successCount"].as_u64()
        };
        let before = until("the job is listed", successes);
        until("the job succeeds again", || {
            successes().filter(|now| *now > before)
        });
    }

    /// Executes one action of the simulated operator. Returns whether the cluster accepted it.
    pub(super) fn give(&mut self, order: &Order) -> bool {
        eprintln!("{:>6.1} s  {order:?}", self.began.elapsed().as_secs_f64());
        if self.is_impossible(order) {
            eprintln!("    not possible in this cluster");
            return false;
        }
        let sent_at = self.began.elapsed();
        self.ledger.allow(order, &self.overview, sent_at);
        self.approvals.allow(order, &self.overview);
        let is_accepted = match order {
            Order::MoveVolume { volume, .. } | Order::Restore { volume, .. } => {
                return self.copy(order, volume);
            }
            Order::Site(order) => return self.change_site(order),
            Order::Start(order) => return self.start_operation(order),
            Order::Cancel { id, reactivate } => {
                let flag = (!reactivate).then_some("--keep-deactivated");
                return self.cancel_operation(id, flag);
            }
            Order::GiveUp(id) => return self.cancel_operation(id, Some("--force")),
            Order::Route(order) => return self.change_routing(order),
            _ => (self.change_apps(order)).unwrap_or_else(|| self.change_cluster(order)),
        };
        let after = self.read_overview();
        // The action also affects volumes that were created since the last overview was read, so
        // add them.
        let mut before = self.overview.clone();
        let listed = after.volumes.iter().map(|one| one.id.clone());
        for id in listed.chain(self.read_disks().into_iter().map(|(_, id, _)| id)) {
            if before.volume(&id).is_none() && !self.contents.contains_key(&id) {
                before.volumes.push(VolumeRow {
                    workload: workload_of_volume(&id),
                    id,
                    agent_id: String::new(),
                    host: None,
                    is_attached: true,
                    is_disputed: false,
                    task: None,
                });
            }
        }
        if matches!(
            order,
            Order::Destroy { .. } | Order::DestroyGroup | Order::Steer(..)
        ) {
            self.ledger.allow(order, &before, sent_at);
        }
        if is_accepted {
            self.ledger.acknowledge(order, &after);
            self.approvals.acknowledge(order, &after);
        }
        is_accepted
    }

    /// Executes an action that changes apps, and returns whether it was accepted. Returns `None`
    /// for other actions.
    fn change_apps(&self, order: &Order) -> Option<bool> {
        let at_once = |words: &[&str]| self.command(&[words, &["--no-wait", "--force"]].concat());
        let end_task = |task: &str, query: &str| {
            let path = format!("/v2/tasks/delete?force=true&{query}");
            self.call("POST", &path, &json!({ "ids": [task] }))
        };
        let group = format!("/v2/groups{}?force=true", Workload::GROUP);
        Some(match order {
            Order::Deploy { build, force } => {
                let words = [
                    "run",
                    &self.site.file(&definition(build)),
                    "--no-wait",
                    "--force",
                ];
                let words = &words[..3 + usize::from(*force)];
                match build.is_on_network {
                    // The definition is invalid while the network is disabled.
                    true => self.attempt(&[words, &["--yes"]].concat()),
                    false => self.command(words),
                }
            }
            Order::Scale {
                workload,
                instances,
            } => at_once(&["scale", workload.id(), &instances.to_string()]),
            Order::Restart(workload) => at_once(&["restart", workload.id()]),
            Order::Destroy { workload, wipe } => {
                let words = ["destroy", workload.id(), "--no-wait", "--wipe"];
                self.command(&words[..3 + usize::from(*wipe)])
            }
            Order::ScaleGroup { percent } => {
                let change = json!({ "scaleBy": f64::from(*percent) / 100.0 });
                self.call("PUT", &group, &change)
            }
            Order::DestroyGroup => self.call("DELETE", &group, &json!({})),
            Order::Steer(id, steering) => {
                let (method, rest) = match steering {
                    Steering::Pause => ("POST", "/pause"),
                    Steering::Resume => ("POST", "/resume"),
                    Steering::Promote => ("POST", "/promote"),
                    Steering::Cancel => ("DELETE", "?force=true"),
                    Steering::Rollback => ("DELETE", ""),
                };
                self.call(method, &format!("/v2/deployments/{id}{rest}"), &json!({}))
            }
            Order::Kill { task, wipe } => end_task(task, &format!("wipe={wipe}")),
            Order::KillAndScale(task) => end_task(task, "scale=true"),
            Order::MoveTask(task) => self.call(
                "POST",
                "/v2/moves",
                &json!({ "moves": [{ "taskId": task }] }),
            ),
            Order::ResetDelay(workload) => {
                let path = format!("/v2/queue{}/delay", workload.id());
                self.call("DELETE", &path, &json!({}))
            }
            // Do not use the `tepui` command here. It would wait for the app to become ready, which
            // never happens with a broken build.
            Order::TakeBack { volume, replace } => {
                let change = json!({ "volumes": [volume], "replace": Vec::from_iter(replace) });
                self.call("POST", "/v2/volumes/attach?force=true", &change)
            }
            Order::SetAside(volume) => self.command(&["volumes", "set-aside", volume]),
            Order::Wipe(volume) => self.command(&["volumes", "wipe", volume]),
            Order::VolumeBackup(BackupOrder::Make(workload)) => {
                self.attempt(&["volumes", "backup", workload.id(), "--timeout=5s"])
            }
            Order::VolumeBackup(BackupOrder::Wipe(id)) => {
                self.attempt(&["volumes", "wipe-backup", id, "--yes"])
            }
            _ => return None,
        })
    }

    /// Runs `volumes move` or `volumes restore`. Checks that, however the command exits, the app
    /// keeps its instance count and no spare volume is left behind.
    fn copy(&mut self, order: &Order, source: &str) -> bool {
        let workload = workload_of_volume(source);
        let is_done = self.run_copy(order, source, workload);
        let after = self.read_overview();
        let instances = [&self.overview, &after].map(|one| one.app(workload).map(|a| a.instances));
        let mut spares = self.site.volumes();
        spares.retain(is_spare);
        if instances[0] != instances[1] || !spares.is_empty() {
            let found = format!("the instances were {instances:?}, and the spares are {spares:?}");
            self.enforce(Err(("operator.interrupted-orders-leave-the-app", found)));
        }
        let is_replaced = after.volume(source).is_some_and(|one| !one.is_attached);
        let mut attached = after.attached(workload);
        if is_replaced
            && let Some(new) = attached.find(|one| self.overview.volume(&one.id).is_none())
        {
            let order = Order::TakeBack {
                volume: new.id.clone(),
                replace: Some(source.to_owned()),
            };
            self.ledger.allow(&order, &after, self.began.elapsed());
            self.ledger.acknowledge(&order, &after);
            // The new volume must contain everything that its source contained, possibly followed
            // by newer data.
            let copied = self.contents.get(source).cloned();
            self.contents
                .extend(copied.map(|all| (new.id.clone(), all)));
        }
        is_done
    }

    fn run_copy(&self, order: &Order, source: &str, workload: Workload) -> bool {
        let file = self.site.cluster.path("volume.tar").display().to_string();
        let mut command = self.site.cluster.command();
        let mut interrupted = None;
        match order {
            Order::Restore { on, .. } => {
                let save = ["volumes", "save", source, &file, "--live", "--force"];
                if !self.site.cluster.run(&save).status.success() {
                    return false;
                }
                command.args(["volumes", "restore", workload.id(), &file]);
                command.args(["--agent", on, "--replace", source]);
            }
            Order::MoveVolume {
                to,
                interrupted_after,
                ..
            } => {
                command.args(["volumes", "move", source, "--to", to]);
                interrupted = *interrupted_after;
            }
            other => unreachable!("{other:?} copies nothing"),
        }
        command.args(["--yes", "--force", "--timeout=8s"]);
        let child = command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = child.spawn().unwrap();
        if let Some(steps) = interrupted {
            // Interrupt the command only after it has requested its spare volume, because it
            // changes nothing before that.
            let has_spare = || self.site.volumes().iter().any(is_spare);
            while !has_spare() && child.try_wait().unwrap().is_none() {
                sleep(Duration::from_millis(10));
            }
            sleep(Duration::from_millis(200) * steps as u32);
            if child.try_wait().unwrap().is_none() {
                kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
            }
        }
        let output = child.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        eprintln!("    {}", errors.lines().last().unwrap_or_default());
        output.status.success()
    }
}
