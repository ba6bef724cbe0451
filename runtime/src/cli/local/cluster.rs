//! The processes of a local cluster: their flags, and when they are ready.

use super::ports::Ports;
use super::{Flags, directory};
use crate::cli::supervisor::{Component, READY_PAUSE, Supervisor, WATCH_PAUSE};
use std::path::Path;
use tepui_process::cli::{Failure, report};
use tepui_process::http::client;
use tepui_schedulers::cli::CRON;

/// Makes an agent report its previous tasks as finished, leave the cluster, and exit. This is
/// needed when the agent's resources change, because an agent that still has records of tasks
/// refuses to start with other resources.
const CLEAN_UP: &str = "--recover=cleanup";

fn cleans_up(component: &Component) -> bool {
    component.arguments.iter().any(|flag| flag == CLEAN_UP)
}

pub(super) struct Cluster<'a> {
    pub(super) supervisor: &'a mut Supervisor,
    pub(super) host: String,
}

impl Cluster<'_> {
    pub(super) fn start(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        directory: &Path,
    ) -> Result<(), Failure> {
        let host = &self.host;
        let list = |with_ids: bool| {
            let one = |(n, port): (usize, &u16)| match with_ids {
                true => format!("{}={host}:{port}", n + 1),
                false => format!("{host}:{port}"),
            };
            let all: Vec<String> = ports.masters.iter().enumerate().map(one).collect();
            all.join(",")
        };
        let members = list(true);
        let masters = list(false);
        for (n, port) in ports.masters.iter().enumerate() {
            let mut arguments = vec![
                String::from("master"),
                format!("--id={}", n + 1),
                format!("--masters={members}"),
                format!("--port={port}"),
            ];
            arguments.extend(flags.zk());
            if flags.work_dir.is_none() {
                // The masters' state goes into the temporary directory too, so that it is deleted
                // at the end.
                let state = directory.join("state");
                arguments.push(format!("--state_dir={}", state.display()));
            }
            arguments.extend(
                flags
                    .agent_order
                    .map(|order| format!("--agent_order={order}")),
            );
            if let Some(directory) = &flags.webui_dir {
                arguments.push(format!("--webui_dir={}", directory.display()));
            }
            let name = format!("master-{}", n + 1);
            self.spawn(flags, ports, directory, name, &arguments)?;
        }
        for (n, port) in ports.agents.iter().enumerate() {
            let name = format!("agent-{}", n + 1);
            let mut arguments = vec![
                String::from("agent"),
                format!("--master={masters}"),
                format!("--port={port}"),
            ];
            arguments.extend(agent_flags(directory, &name, &flags.resources(n as u16)));
            self.spawn(flags, ports, directory, name, &arguments)?;
        }
        for api in &ports.apis {
            let command = api.kind.command;
            let mut arguments = vec![String::from(command), format!("--master={masters}")];
            if directory::has_defaults_0_4(directory) {
                arguments.push(String::from("--defaults=0.4"));
            }
            // A flag would override these variables.
            let names = ["TEPUI_MESOS_ROLE", "CHRONOS_MESOS_ROLE"];
            let has_role = |name: &&str| std::env::var_os(name).is_some();
            if api.kind == CRON && !names.iter().any(has_role) {
                arguments.push(String::from("--mesos_role=batch"));
            } else if api.kind != CRON && !has_role(&names[0]) {
                // Persistent volumes need a role.
                arguments.push(String::from("--mesos_role=services"));
            }
            let cron = ports.apis.iter().find(|other| other.kind == CRON);
            if let Some(cron) = cron.filter(|_| api.kind != CRON) {
                arguments.push(format!("--cron={}:{}", self.host, cron.port));
            }
            self.spawn(flags, ports, directory, command.into(), &arguments)?;
        }
        Ok(())
    }

    fn spawn(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        directory: &Path,
        name: String,
        arguments: &[String],
    ) -> Result<(), Failure> {
        let mut arguments = arguments.to_vec();
        let api = ports.apis.iter().find(|api| api.kind.command == name);
        let listener = api
            .map(|api| api.listener.try_clone())
            .transpose()
            .map_err(|error| Failure::run(format!("cannot start {name}: {error}")))?;
        if api.is_none() {
            arguments.push(format!("--work_dir={}", directory.join(&name).display()));
        }
        arguments.extend([
            format!("--ip={}", flags.ip),
            format!("--logging_level={}", flags.logging.logging_level),
            format!("--logging_format={}", flags.logging.logging_format),
        ]);
        let grants = flags.open_to.open_to.iter();
        arguments.extend(grants.map(|grant| format!("--open_to={grant}")));
        self.supervisor.start(Component {
            name,
            arguments,
            variables: Vec::new(),
            listener,
        })
    }

    /// Returns once tasks can be launched: there is a leader, every agent is registered, and the
    /// schedulers lead.
    pub(super) async fn ready(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        directory: &Path,
    ) -> Result<(), Failure> {
        loop {
            if let Some(ended) = self.supervisor.ended() {
                if !cleans_up(&ended.component) {
                    return Err(ended.failure());
                }
                ended.component.arguments.retain(|flag| flag != CLEAN_UP);
                ended.start()?;
                continue;
            }
            if !self.supervisor.running().any(cleans_up) && self.answers(ports).await {
                let mut agents = 0..flags.agents;
                return agents.try_for_each(|n| {
                    let name = format!("agent-{}", n + 1);
                    directory::note_resources(directory, &name, &flags.resources(n))
                });
            }
            tokio::time::sleep(READY_PAUSE).await;
        }
    }

    async fn answers(&self, ports: &Ports) -> bool {
        const METRICS: &str = "/metrics/snapshot";
        let leads = |address: String| async move {
            let answer = client::get(&address, "/state").await;
            answer.is_ok_and(|answer| answer.status.is_success())
        };
        if !leads(format!("{}:{}", self.host, ports.masters[0])).await {
            return false;
        }
        for port in &ports.agents {
            let Ok(answer) = client::get(&format!("{}:{port}", self.host), METRICS).await else {
                return false;
            };
            let metrics = serde_json::from_slice::<serde_json::Value>(&answer.body);
            if metrics.is_ok_and(|metrics| metrics["slave/registered"] != 1.0) {
                return false;
            }
        }
        for api in &ports.apis {
            let answer = client::get(&format!("{}:{}", self.host, api.port), api.kind.leader).await;
            // Status 401 counts as ready too: if TEPUI_HTTP_CREDENTIALS is set, the scheduler
            // requires those credentials.
            if !answer.is_ok_and(|answer| matches!(answer.status.as_u16(), 200 | 401)) {
                return false;
            }
        }
        true
    }

    /// Reports nodes that exit unexpectedly, and restarts them. Returns when no master is left.
    pub(super) async fn watch(&mut self) -> Failure {
        loop {
            if let Some(ended) = self.supervisor.ended() {
                match ended.restart() {
                    Ok(true) => {}
                    Ok(false) => report(format_args!(
                        "{} keeps exiting: it will not be restarted",
                        ended.component.name
                    )),
                    Err(failure) => return failure,
                }
            }
            if !self
                .supervisor
                .running()
                .any(|component| component.is("master"))
            {
                return Failure::run("all masters have exited");
            }
            self.supervisor.rotate_logs();
            tokio::time::sleep(WATCH_PAUSE).await;
        }
    }
}

/// The flags of the agent `name` that do not depend on ports.
fn agent_flags(directory: &Path, name: &str, resources: &str) -> Vec<String> {
    let mut arguments = vec![
        format!("--resources={resources}"),
        String::from("--kill_on_exit"),
        // Allow tasks to run as root and to mount any host path. The user who starts a local
        // cluster may run anything on this host anyway.
        String::from("--task_users=root"),
        String::from("--host_path_volumes=/"),
        // If an agent exits and is not restarted, its tasks must stop soon too.
        String::from("--recovery_timeout=30secs"),
    ];
    if directory::has_other_resources(directory, name, resources) {
        report(format_args!(
            "the resources of {name} have changed: it joins as a new agent"
        ));
        arguments.push(String::from(CLEAN_UP));
    }
    arguments
}
