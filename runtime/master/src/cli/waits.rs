//! Flags for how long the leader waits for agents, beyond those that Mesos has.

use clap::Args;
use std::time::Duration;
use tepui_core_master::leading::Config;
use tepui_mesos::duration;

/// The value of a flag that is a duration, or `none`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout(pub(crate) Option<Duration>);

impl Timeout {
    pub(super) fn parse(text: &str) -> Result<Timeout, String> {
        if text == "none" {
            return Ok(Timeout(None));
        }
        let timeout = duration::parse(text).map_err(|error| error.to_string())?;
        Ok(Timeout(Some(timeout)))
    }

    /// Overwrites `setting` if the flag is given.
    pub(super) fn apply(flag: Option<Timeout>, setting: &mut Option<Duration>) {
        if let Some(Timeout(timeout)) = flag {
            *setting = timeout;
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum FailoverTimeout {
    Auto,
    Fixed(Timeout),
}

#[derive(Clone, Debug, Args)]
pub(super) struct Waits {
    /// A shorter --agent_reregister_timeout that applies after a change of leader, unless all
    /// masters have just started or more than half of the agents are missing. 'auto' selects the
    /// total time that an agent's pings may go unanswered, unless --agent_reregister_timeout is
    /// given. 'none' does not shorten it [default: auto].
    #[arg(long = "agent_failover_timeout", env = "TEPUI_AGENT_FAILOVER_TIMEOUT",
          value_parser = failover_timeout)]
    agent_failover_timeout: Option<FailoverTimeout>,
    /// How long to delay marking agents unreachable while more than half of them are unresponsive,
    /// or none [default: 10mins].
    #[arg(long = "mass_failure_timeout", env = "TEPUI_MASS_FAILURE_TIMEOUT",
          value_parser = Timeout::parse)]
    mass_failure_timeout: Option<Timeout>,
}

impl Waits {
    /// Copies the agent failover timeout and the mass failure timeout from the flags to `config`.
    /// Call this after the flags for pings are applied, because the automatic failover timeout
    /// depends on them.
    pub(super) fn apply(&self, config: &mut Config, has_reregister_timeout: bool) {
        config.agent_failover_timeout = match self.agent_failover_timeout {
            Some(FailoverTimeout::Fixed(Timeout(timeout))) => timeout,
            Some(FailoverTimeout::Auto) | None if has_reregister_timeout => None,
            Some(FailoverTimeout::Auto) | None => Some(config.automatic_failover_timeout()),
        };
        Timeout::apply(self.mass_failure_timeout, &mut config.mass_failure_timeout);
    }

    /// The flags that were given, with their values.
    pub(super) fn given(&self) -> Vec<(&'static str, String)> {
        let text =
            |Timeout(timeout)| timeout.map_or_else(|| String::from("none"), duration::format);
        let mut given = Vec::new();
        if let Some(timeout) = self.agent_failover_timeout {
            let value = match timeout {
                FailoverTimeout::Auto => String::from("auto"),
                FailoverTimeout::Fixed(timeout) => text(timeout),
            };
            given.push(("agent_failover_timeout", value));
        }
        if let Some(timeout) = self.mass_failure_timeout {
            given.push(("mass_failure_timeout", text(timeout)));
        }
        given
    }
}

fn failover_timeout(text: &str) -> Result<FailoverTimeout, String> {
    match text {
        "auto" => Ok(FailoverTimeout::Auto),
        text => Timeout::parse(text).map(FailoverTimeout::Fixed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_follows_the_pings_unless_the_operator_has_set_the_wait() {
        let seconds = |flag: Option<&str>, has_reregister_timeout| {
            let waits = Waits {
                agent_failover_timeout: flag.map(|text| failover_timeout(text).unwrap()),
                mass_failure_timeout: None,
            };
            let mut config = Config::default();
            waits.apply(&mut config, has_reregister_timeout);
            config.failover_timeout().as_secs()
        };
        assert_eq!(seconds(None, false), 15);
        assert_eq!(seconds(Some("none"), false), 600);
        assert_eq!(seconds(Some("auto"), false), 15);
        assert_eq!(seconds(Some("auto"), true), 600);
        assert_eq!(seconds(Some("20secs"), true), 20);
    }
}
