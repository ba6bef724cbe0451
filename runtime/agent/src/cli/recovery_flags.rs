//! Flags about what a restarted agent does with the tasks of its previous process.

use clap::{Args, ValueEnum};
use std::time::Duration;
use tepui_core::agent::{AgentNode, Checkpoint, Input, ReconfigurationPolicy, Write};
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_process::driver::Handle;

/// How many times, and at what interval, `--recover=cleanup` checks whether the agent has
/// registered. If it finds no leader within half a minute, it kills the tasks anyway.
const REGISTRATION_TRIES: usize = 300;
const REGISTRATION_PAUSE: Duration = Duration::from_millis(100);

/// What to do with the tasks that still run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Recover {
    /// Reconnect to the tasks and keep them running.
    Reconnect,
    /// Kill the tasks, remove the agent from its cluster, and exit.
    Cleanup,
}

/// Which changes to the agent's configuration are accepted after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Policy {
    /// Accept no changes.
    Equal,
    /// Accept additional resources and attributes, and a domain if there was none.
    Additive,
}

/// What a restarted agent does.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct RecoveryFlags {
    /// What to do with the tasks of a previous agent process: reconnect keeps them running; cleanup
    /// kills them, removes the agent from the cluster, and exits.
    #[arg(long, env = "TEPUI_RECOVER", default_value = "reconnect")]
    pub(super) recover: Recover,
    /// Which changes to this agent's resources and attributes are accepted while its tasks may
    /// still be running: equal accepts none, additive accepts additions.
    #[arg(long, env = "TEPUI_RECONFIGURATION_POLICY", default_value = "equal")]
    pub(super) reconfiguration_policy: Policy,
    /// Join even though a leader has rejected this host as a clone, and offer its copies of the
    /// volumes, which may be out of date. The original agent must have been marked gone.
    #[arg(long, env = "TEPUI_JOIN_WITH_CLONED_VOLUMES")]
    join_with_cloned_volumes: bool,
}

impl RecoveryFlags {
    /// The values of these flags, under their Mesos names.
    pub(super) fn texts(&self) -> [(&'static str, String); 2] {
        let recover = self.recover.to_possible_value();
        let policy = self.reconfiguration_policy.to_possible_value();
        [("recover", recover), ("reconfiguration_policy", policy)].map(|(name, value)| {
            (
                name,
                value.map_or_else(String::new, |v| v.get_name().to_owned()),
            )
        })
    }

    /// The `AgentInfo` to start with. With `--recover=cleanup`, this is the previous process's
    /// info, which the agent needs in order to kill that process's tasks. `None` if there is
    /// nothing to clean up.
    pub(super) fn describe(&self, info: AgentInfo, writes: &[Write]) -> Option<AgentInfo> {
        if self.recover == Recover::Reconnect {
            return Some(info);
        }
        let previous = Checkpoint::replay(writes);
        let (Some(before), Some(_)) = (previous.info, previous.agent_id) else {
            tracing::info!("there is no previous agent to clean up after");
            return None;
        };
        Some(AgentInfo {
            ip: info.ip,
            port: info.port,
            ..AgentInfo::clone(&before)
        })
    }

    /// Clears the record that this agent was rejected as a clone, if `--join_with_cloned_volumes`
    /// is set. The change is stored once a leader has accepted the agent.
    pub(super) fn without_refusal(&self, mut writes: Vec<Write>) -> Vec<Write> {
        if !self.join_with_cloned_volumes {
            return writes;
        }
        let previous = Checkpoint::replay(&writes);
        // Clear the duplicate mark only if the clone has no agent ID. A clone that still has the
        // original's ID would replace that agent, and apps would start on the clone.
        if previous.agent_id.is_none() {
            writes.push(Write::OfCluster {
                cluster: previous.cluster,
                used_at: previous.used_at,
                is_duplicate: false,
            });
        }
        writes
    }

    /// The resources with which the agent starts. `None` if it keeps the resources of its previous
    /// process.
    pub(super) fn resources<'a>(&self, info: &'a AgentInfo) -> Option<&'a Resources> {
        (self.recover == Recover::Reconnect).then_some(&info.resources)
    }

    /// With `--recover=cleanup`, shuts the agent down permanently. First waits for it to register,
    /// so that frameworks are notified that their tasks were killed.
    pub(super) async fn clean_up(self, node: Handle<AgentNode>) {
        if self.recover == Recover::Reconnect {
            return;
        }
        for _ in 0..REGISTRATION_TRIES {
            let registered = node.inspect(|node| node.registered_with().is_some());
            if registered.await != Some(false) {
                break;
            }
            tokio::time::sleep(REGISTRATION_PAUSE).await;
        }
        node.input(Input::Shutdown).await;
    }

    pub(super) fn policy(&self) -> ReconfigurationPolicy {
        match self.reconfiguration_policy {
            Policy::Equal => ReconfigurationPolicy::Equal,
            Policy::Additive => ReconfigurationPolicy::Additive,
        }
    }
}
