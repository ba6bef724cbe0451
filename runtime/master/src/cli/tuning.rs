//! The flags for the master's timeouts and limits. Few clusters need to change their defaults.

use clap::Args;
use std::time::Duration;
use tepui_core::settings::RateLimit;
use tepui_core_master::Config;
use tepui_mesos::duration;

/// The core's default timeouts for elections are multiplied by this, because real hosts stall
/// longer than simulated ones.
const TIMEOUT_FACTOR: u32 = 3;

/// Flags with defaults that suit most clusters. A flag that also exists in Mesos has the same
/// default as in Mesos.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Tuning {
    /// The time between a leader's heartbeats to the other masters [default: 150ms].
    #[arg(long = "log_heartbeat_interval", env = "TEPUI_LOG_HEARTBEAT_INTERVAL",
          value_parser = duration::parse)]
    log_heartbeat_interval: Option<Duration>,
    /// A leader steps down when a majority has not answered it for this long. Must be less than
    /// --log_election_timeout [default: 750ms].
    #[arg(
        long = "log_lease_timeout",
        env = "TEPUI_LOG_LEASE_TIMEOUT",
        value_parser = duration::parse
    )]
    log_lease_timeout: Option<Duration>,
    /// A master starts an election when it has received nothing from the leader for a random time
    /// between this value and twice this value. If its connection to the leader breaks, it starts
    /// at once [default: 900ms].
    #[arg(long = "log_election_timeout", env = "TEPUI_LOG_ELECTION_TIMEOUT",
          value_parser = duration::parse)]
    log_election_timeout: Option<Duration>,
    /// How long a change of the cluster state may take to be stored before the master steps down
    /// [default: 20secs].
    #[arg(long = "registry_store_timeout", env = "TEPUI_REGISTRY_STORE_TIMEOUT",
          value_parser = duration::parse)]
    registry_store_timeout: Option<Duration>,
    /// The time between two removals of old unreachable and gone agents from the cluster state
    /// [default: 15mins].
    #[arg(long = "registry_gc_interval", env = "TEPUI_REGISTRY_GC_INTERVAL",
          value_parser = duration::parse)]
    registry_gc_interval: Option<Duration>,
    /// The age at which unreachable and gone agents are forgotten [default:
    /// 2weeks].
    #[arg(long = "registry_max_agent_age", env = "TEPUI_REGISTRY_MAX_AGENT_AGE",
          value_parser = duration::parse)]
    registry_max_agent_age: Option<Duration>,
    /// The maximum number of unreachable agents that are stored. The same limit applies separately
    /// to gone agents [default: 102400].
    #[arg(
        long = "registry_max_agent_count",
        env = "TEPUI_REGISTRY_MAX_AGENT_COUNT"
    )]
    registry_max_agent_count: Option<usize>,
    /// The maximum rate at which unresponsive agents are marked unreachable, for example 1/10mins
    /// [default: at once].
    #[arg(long = "agent_removal_rate_limit", env = "TEPUI_AGENT_REMOVAL_RATE_LIMIT",
          value_parser = rate_limit)]
    agent_removal_rate_limit: Option<RateLimit>,
    /// The share of agents that may fail to register again with a new leader. If more are missing,
    /// the leader steps down instead of marking them unreachable [default: 100%].
    #[arg(long = "recovery_agent_removal_limit", env = "TEPUI_RECOVERY_AGENT_REMOVAL_LIMIT",
          value_parser = percentage)]
    recovery_agent_removal_limit: Option<u8>,
    /// How many completed frameworks are kept for display [default: 50].
    #[arg(
        long = "max_completed_frameworks",
        env = "TEPUI_MAX_COMPLETED_FRAMEWORKS"
    )]
    max_completed_frameworks: Option<usize>,
    /// How many completed tasks of each framework are kept for display [default: 1000].
    #[arg(
        long = "max_completed_tasks_per_framework",
        env = "TEPUI_MAX_COMPLETED_TASKS_PER_FRAMEWORK"
    )]
    max_completed_tasks_per_framework: Option<usize>,
    /// How many unreachable tasks of each framework are kept [default: 1000].
    #[arg(
        long = "max_unreachable_tasks_per_framework",
        env = "TEPUI_MAX_UNREACHABLE_TASKS_PER_FRAMEWORK"
    )]
    max_unreachable_tasks_per_framework: Option<usize>,
}

impl Tuning {
    /// The flags for elections that the operator gave. Mesos has no such flags.
    pub(super) fn elections(&self) -> impl Iterator<Item = (&'static str, Duration)> {
        let all = [
            ("log_heartbeat_interval", self.log_heartbeat_interval),
            ("log_lease_timeout", self.log_lease_timeout),
            ("log_election_timeout", self.log_election_timeout),
        ];
        all.into_iter()
            .filter_map(|(name, given)| Some((name, given?)))
    }

    /// Applies the flags that were given.
    pub(super) fn apply(&self, config: &mut Config) {
        let log = &mut config.log;
        let or_scaled =
            |own: Duration, flag: Option<Duration>| flag.unwrap_or(own * TIMEOUT_FACTOR);
        log.heartbeat_interval = or_scaled(log.heartbeat_interval, self.log_heartbeat_interval);
        log.lease_timeout = or_scaled(log.lease_timeout, self.log_lease_timeout);
        log.election_timeout_min = or_scaled(log.election_timeout_min, self.log_election_timeout);
        log.election_timeout_max = 2 * log.election_timeout_min;
        if let Some(timeout) = self.registry_store_timeout {
            // The log has its own timeout for writes, after which the leader steps down. That
            // timeout must not be shorter than the registry's.
            log.store_timeout = log.store_timeout.max(timeout);
        }
        let registry = &mut config.registry;
        set(&mut registry.store_timeout, self.registry_store_timeout);
        set(&mut registry.gc_interval, self.registry_gc_interval);
        set(&mut registry.gc_age_max, self.registry_max_agent_age);
        set(&mut registry.gc_count_max, self.registry_max_agent_count);
        let leading = &mut config.leading;
        leading.agent_removal_rate_limit = self
            .agent_removal_rate_limit
            .or(leading.agent_removal_rate_limit);
        set(
            &mut leading.recovery_agent_removal_limit_percent,
            self.recovery_agent_removal_limit,
        );
        set(
            &mut leading.max_completed_frameworks,
            self.max_completed_frameworks,
        );
        set(
            &mut leading.max_completed_tasks_per_framework,
            self.max_completed_tasks_per_framework,
        );
        set(
            &mut leading.max_unreachable_tasks_per_framework,
            self.max_unreachable_tasks_per_framework,
        );
    }
}

fn set<T: Copy>(place: &mut T, flag: Option<T>) {
    *place = flag.unwrap_or(*place);
}

/// Parses a rate limit in Mesos' format `PERMITS/DURATION`, such as `1/10mins`.
fn rate_limit(text: &str) -> Result<RateLimit, String> {
    let wrong = || format!("'{text}' is not a rate: write 1/10mins");
    let (permits, per) = text.split_once('/').ok_or_else(wrong)?;
    let permits = permits
        .trim()
        .parse::<u32>()
        .ok()
        .filter(|count| *count > 0)
        .ok_or_else(wrong)?;
    let per = duration::parse(per.trim()).map_err(|error| error.to_string())?;
    if per.is_zero() {
        return Err(wrong());
    }
    Ok(RateLimit { permits, per })
}

/// Parses a percentage in Mesos' format. Fractions of a percent are ignored.
fn percentage(text: &str) -> Result<u8, String> {
    let number = text.strip_suffix('%').map(str::trim);
    let number = number.and_then(|number| number.parse::<f64>().ok());
    match number {
        Some(percent) if (0.0..=100.0).contains(&percent) => Ok(percent as u8),
        _ => Err(format!("'{text}' is not a percentage: write 30%")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_percentages_are_read_as_mesos_writes_them() {
        let limit = RateLimit {
            permits: 1,
            per: Duration::from_secs(600),
        };
        assert_eq!(rate_limit("1/10mins"), Ok(limit));
        for bad in ["", "1", "0/1mins", "1/0secs", "x/1mins", "1/2", "-1/1mins"] {
            assert!(rate_limit(bad).is_err(), "{bad}");
        }
        assert_eq!(percentage("100%"), Ok(100));
        assert_eq!(percentage("12.5%"), Ok(12));
        for bad in ["", "50", "101%", "-1%", "x%"] {
            assert!(percentage(bad).is_err(), "{bad}");
        }
    }
}
