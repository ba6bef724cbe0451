//! Every limit and timeout of the log and its election.

use super::membership::{Membership, MembershipError};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use thiserror::Error;

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The list of masters is invalid.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// This master's own id is not in the list of masters.
    #[error("{0} is not in the list of masters")]
    Stranger(MasterId),
    /// Two durations are in the wrong order.
    #[error("{low} ({low_is:?}) must be less than {high} ({high_is:?})")]
    Order {
        /// The name of the setting that must be less.
        low: &'static str,
        /// The value of the setting that `low` names.
        low_is: Duration,
        /// The name of the setting that must be greater.
        high: &'static str,
        /// The value of the setting that `high` names.
        high_is: Duration,
    },
    /// The leader could propose further ahead than replicas accept.
    #[error(
        "window_messages times batch_actions_max ({window}) must not exceed gap_max ({gap_max})"
    )]
    Window {
        /// The number of log positions that the leader could have in flight: `window_messages`
        /// times `batch_actions_max`.
        window: u64,
        /// How far beyond its last learned position a replica accepts values.
        gap_max: u64,
    },
    /// The named limit is zero, which is not allowed.
    #[error("{0} must not be 0")]
    Zero(&'static str),
}

/// The configuration of a master's log. [`Config::new`] sets the defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// This master.
    pub me: MasterId,
    /// The masters of a new cluster. They apply until the log contains a membership.
    pub bootstrap: Membership,

    /// How often a leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// A leader that receives no answers from a quorum for this long stops acting. Shorter than
    /// `election_timeout_min`, so that the old leader usually stops before a new one starts. Safety
    /// does not depend on it.
    pub lease_timeout: Duration,
    /// A follower suspects its leader after a random time without messages. This is the minimum.
    pub election_timeout_min: Duration,
    /// The upper bound of the election timeout: the random time without messages after which a
    /// follower suspects that its leader has failed.
    pub election_timeout_max: Duration,
    /// When the connection to the leader breaks, a follower suspects the leader within this time.
    pub link_broken_delay_max: Duration,
    /// An unsuccessful pre-vote or campaign is repeated after a random delay of 50 % to 100 % of
    /// this duration.
    pub campaign_retry: Duration,
    /// A candidate gives up if no quorum has promised within this time.
    pub campaign_timeout: Duration,

    /// A leader repeats an unanswered accept after this time, which doubles with each attempt. A
    /// candidate repeats an unanswered prepare at this interval.
    pub resend_min: Duration,
    /// The longest time after which a leader repeats an unanswered accept.
    pub resend_max: Duration,
    /// If an append is not chosen within this time, its outcome is unknown and the leader steps
    /// down.
    pub store_timeout: Duration,
    /// A replica that does not vote yet repeats its requests after a random delay of 50 % to 100 %
    /// of this duration.
    pub recovery_retry: Duration,
    /// If a peer does not answer a fetch within this time, another one is asked.
    pub fetch_timeout: Duration,
    /// The maximum delay before the replica writes a newly learned log position to disk. No
    /// separate write is needed if another write includes the position before then.
    pub learned_flush: Duration,

    /// How many messages a leader may have in flight.
    pub window_messages: usize,
    /// The maximum number of log entries (actions) that the leader puts into one message.
    pub batch_actions_max: usize,
    /// How many bytes of actions one message may contain. A single larger action is sent alone.
    pub batch_bytes_max: usize,
    /// How many appends may be queued while the maximum number of messages is in flight. Further
    /// appends are rejected.
    pub queue_max: usize,
    /// The size of the largest value that can be appended.
    pub value_bytes_max: usize,
    /// How many entries an answer to a fetch or prepare may contain.
    pub chunk_entries_max: usize,
    /// How many bytes of actions an answer to a fetch or prepare may contain. A single larger
    /// action is sent alone.
    pub chunk_bytes_max: usize,
    /// The size of one piece of a snapshot.
    pub snapshot_chunk_bytes: usize,
    /// The size of the largest snapshot that is accepted from a peer.
    pub snapshot_bytes_max: u64,
    /// How far beyond its last learned position a replica accepts values. If they are further
    /// ahead, it catches up first.
    pub gap_max: u64,
    /// How many entries are applied between two snapshots. If the entries are large, a snapshot is
    /// taken earlier.
    pub snapshot_every: u64,
    /// How many learned entries are kept although a snapshot already contains them. A peer that is
    /// only slightly behind can fetch these entries instead of the snapshot.
    pub retain: u64,
    /// How many entries a leader keeps in memory while no snapshot is taken. Above that, it rejects
    /// appends.
    pub entries_max: u64,
}

impl Config {
    /// The defaults.
    ///
    /// # Errors
    /// When `masters` is not a valid membership, or does not contain `me`.
    pub fn new(me: MasterId, masters: Vec<MasterInfo>) -> Result<Config, ConfigError> {
        let config = Config {
            me,
            bootstrap: Membership::new(0, masters)?,
            heartbeat_interval: Duration::from_millis(50),
            lease_timeout: Duration::from_millis(250),
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(600),
            link_broken_delay_max: Duration::from_millis(40),
            campaign_retry: Duration::from_millis(150),
            campaign_timeout: Duration::from_secs(2),
            resend_min: Duration::from_millis(100),
            resend_max: Duration::from_secs(1),
            store_timeout: Duration::from_secs(20),
            recovery_retry: Duration::from_millis(200),
            fetch_timeout: Duration::from_millis(250),
            learned_flush: Duration::from_millis(100),
            window_messages: 16,
            batch_actions_max: 256,
            batch_bytes_max: 1 << 20,
            queue_max: 1 << 16,
            value_bytes_max: 8 << 20,
            chunk_entries_max: 256,
            chunk_bytes_max: 1 << 20,
            snapshot_chunk_bytes: 256 << 10,
            snapshot_bytes_max: 1 << 32,
            gap_max: 1 << 15,
            snapshot_every: 1 << 14,
            retain: 1 << 12,
            entries_max: 1 << 17,
        };
        config.validate()?;
        Ok(config)
    }

    /// Checks values that were changed after [`Config::new`].
    ///
    /// # Errors
    /// The error names the invalid value.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if !self.bootstrap.contains(self.me) {
            return Err(ConfigError::Stranger(self.me));
        }
        let ordered = [
            (
                "heartbeat_interval",
                self.heartbeat_interval,
                "lease_timeout",
                self.lease_timeout,
            ),
            (
                "lease_timeout",
                self.lease_timeout,
                "election_timeout_min",
                self.election_timeout_min,
            ),
            (
                "election_timeout_min",
                self.election_timeout_min,
                "election_timeout_max",
                self.election_timeout_max,
            ),
            ("resend_min", self.resend_min, "resend_max", self.resend_max),
        ];
        for (low, low_is, high, high_is) in ordered {
            if low_is >= high_is {
                return Err(ConfigError::Order {
                    low,
                    low_is,
                    high,
                    high_is,
                });
            }
        }
        let bounds = [
            (
                "heartbeat_interval",
                self.heartbeat_interval.as_nanos() as u64,
            ),
            ("campaign_retry", self.campaign_retry.as_nanos() as u64),
            ("campaign_timeout", self.campaign_timeout.as_nanos() as u64),
            ("store_timeout", self.store_timeout.as_nanos() as u64),
            ("recovery_retry", self.recovery_retry.as_nanos() as u64),
            ("fetch_timeout", self.fetch_timeout.as_nanos() as u64),
            ("resend_min", self.resend_min.as_nanos() as u64),
            ("learned_flush", self.learned_flush.as_nanos() as u64),
            ("window_messages", self.window_messages as u64),
            ("batch_actions_max", self.batch_actions_max as u64),
            ("chunk_entries_max", self.chunk_entries_max as u64),
            ("snapshot_chunk_bytes", self.snapshot_chunk_bytes as u64),
            ("gap_max", self.gap_max),
            ("snapshot_every", self.snapshot_every),
            ("entries_max", self.entries_max),
        ];
        let window = self.window_messages.saturating_mul(self.batch_actions_max) as u64;
        if window > self.gap_max {
            return Err(ConfigError::Window {
                window,
                gap_max: self.gap_max,
            });
        }
        match bounds.iter().find(|(_, value)| *value == 0) {
            Some((name, _)) => Err(ConfigError::Zero(name)),
            None => Ok(()),
        }
    }

    /// The maximum number of effects that one input may cause. It is large, because after a restart
    /// a single input applies all log entries that are on disk.
    #[must_use]
    pub fn effects_max(&self) -> usize {
        1 << 20
    }
}
