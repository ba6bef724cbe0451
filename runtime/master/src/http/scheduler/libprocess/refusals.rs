//! Tells operators about drivers that cannot register. A driver retries forever, and reports
//! nothing to its user.

use crate::http::api::Mirror;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// A refusal with the same cause and IP address is reported again only if it has not occurred for
/// this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// The maximum number of remembered refusals. Further ones are logged only at the level `debug`.
const REMEMBERED_MAX: usize = 64;

/// How long a refusal is shown. A driver waits for at most a minute between two attempts.
const SHOWN_FOR: Duration = Duration::from_secs(120);

/// How many refusals `tepui status` shows.
const SHOWN_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Off,
    Network,
    Stranger,
    NotLeading,
    Unreachable,
    TooMany,
    Rejected,
    Unsupported,
}

impl Cause {
    pub(super) fn sentence(self, ip: IpAddr) -> String {
        let rest = match self {
            Cause::Off => "tries to register: start the masters with --libprocess",
            Cause::Network => "is not in the masters' --libprocess_networks",
            Cause::Stranger => "is not the cluster's owner: add it to the masters' --open_to",
            Cause::NotLeading => "has called a master that did not lead: give it a zk:// address",
            Cause::Unreachable => "cannot be reached: set its LIBPROCESS_PORT, and open that port",
            Cause::TooMany => "must wait: the master serves its maximum of such schedulers",
            Cause::Rejected => "has sent a message that was rejected: see the master's log",
            Cause::Unsupported => {
                return format!(
                    "A program at {ip} sends libprocess messages that --libprocess does not serve, \
                     such as those of Mesos' agent"
                );
            }
        };
        format!("A scheduler with libmesos at {ip} {rest}")
    }
}

/// Recently refused libmesos schedulers: for each cause of refusal and IP address, when it last
/// occurred.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<BTreeMap<(Cause, IpAddr), Instant>>);

impl Refusals {
    /// Records a refusal, and returns whether it is new.
    fn add(&self, key: (Cause, IpAddr), now: Instant) -> bool {
        let mut all = self.0.lock();
        all.retain(|_, last| now - *last < REMEMBERED_FOR);
        (all.len() < REMEMBERED_MAX || all.contains_key(&key)) && all.insert(key, now).is_none()
    }

    /// One message for each recent refusal, that is, for the drivers that are still retrying.
    #[must_use]
    pub fn recent(&self) -> Vec<String> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, last)| last.elapsed() < SHOWN_FOR);
        let sentences = recent.map(|((cause, ip), _)| cause.sentence(*ip));
        sentences.take(SHOWN_MAX).collect()
    }
}

/// Records a refusal for `tepui status` and, if it is new, adds it to the log and the timeline.
/// Returns whether it is new. `detail` goes only to the log, because it may contain names that not
/// every viewer is allowed to see.
pub(super) fn note(mirror: &Mirror, ip: IpAddr, cause: Cause, detail: &str) -> bool {
    let is_new = mirror.refusals().add((cause, ip), Instant::now());
    let sentence = cause.sentence(ip);
    if is_new {
        tracing::warn!(detail, "{sentence}");
        mirror.add_framework_event(&format!("{sentence}."));
    } else {
        tracing::debug!(detail, "{sentence}");
    }
    is_new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_news_once_and_the_table_is_bounded() {
        let all = Refusals::default();
        let now = Instant::now();
        let key = |host: u8| (Cause::Off, IpAddr::from([10, 0, 0, host]));
        let news = |at| (0..=255).filter(|host| all.add(key(*host), at)).count();
        assert_eq!(news(now), REMEMBERED_MAX);
        assert_eq!(all.recent().len(), SHOWN_MAX);
        // A driver that keeps retrying is never reported as new again.
        for halves in 1..=4 {
            assert_eq!(news(now + REMEMBERED_FOR / 2 * halves), 0);
        }
        assert_eq!(news(now + REMEMBERED_FOR * 3), REMEMBERED_MAX);
    }
}
