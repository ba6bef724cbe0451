//! Flags about what a restarted agent does with the tasks of its previous process.

use clap::{Args, ValueEnum};
use std::time::Duration;
use tepui_core::agent::{AgentNode, Checkpoint, Input, ReconfigurationPolicy, Write};
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_node::driver::Handle;

/// How often, and with which pauses, to check whether the agent has registered. Without a leader,
/// its tasks are ended after half a minute.
const REGISTRATION_TRIES: usize = 300;
const REGISTRATION_PAUSE: Duration = Duration::from_millis(100);

/// What to do with the tasks that still run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Recover {
    /// Continue with them.
    Reconnect,
    /// End them, remove the agent from its cluster, and exit.
    Cleanup,
}

/// Which changes of the agent's description are accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Policy {
    /// None.
    Equal,
    /// More resources, more attributes, and a first domain.
    Additive,
}

/// What a restarted agent does.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
pub(crate) struct RecoveryFlags {
    /// What to do with the tasks of a previous agent process: reconnect continues with them; cleanup
    /// ends them, removes the agent from the cluster, and exits.
    #[arg(long, env = "TEPUI_RECOVER", default_value = "reconnect")]
    pub(super) recover: Recover,
    /// Which changes of this agent's resources and attributes are accepted while its tasks may
    /// still run: equal accepts none, additive accepts more of them.
    #[arg(long, env = "TEPUI_RECONFIGURATION_POLICY", default_value = "equal")]
    pub(super) reconfiguration_policy: Policy,
    /// Join although a leader has refused this host as a clone, and offer its copies of volumes,
    /// which may be older. The original must have been marked gone.
    #[arg(long, env = "TEPUI_JOIN_WITH_CLONED_VOLUMES")]
    join_with_cloned_volumes: bool,
}

impl RecoveryFlags {
    /// The flags by their names in Mesos.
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

    /// The description with which the agent starts. To end the tasks of a previous process, it must
    /// be the previous one. `None` if there is nothing to end.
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

    /// Makes the agent forget its refusal as a clone, if the flag is set. The agent stores the
    /// result once a leader has accepted it.
    pub(super) fn without_refusal(&self, mut writes: Vec<Write>) -> Vec<Write> {
        if !self.join_with_cloned_volumes {
            return writes;
        }
        let previous = Checkpoint::replay(&writes);
        // With the original's id, it would take that agent's place, and apps would start on it.
        if previous.agent_id.is_none() {
            writes.push(Write::OfCluster {
                cluster: previous.cluster,
                used_at: previous.used_at,
                is_duplicate: false,
            });
        }
        writes
    }

    /// The resources with which the agent starts; `None` if they are the previous ones.
    pub(super) fn resources<'a>(&self, info: &'a AgentInfo) -> Option<&'a Resources> {
        (self.recover == Recover::Reconnect).then_some(&info.resources)
    }

    /// Shuts the agent down for good, if that is its only purpose. First gives it time to register,
    /// so that frameworks are notified of the end of their tasks.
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
