//! Sends the names and versions of the masters' secrets to the leading instance.

use crate::instance::{Hosted, Instance, Leader, Status};
use axum::http::StatusCode;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_http::cluster;
use tepui_security::secrets::{LIST, List, Listed};
use tepui_workload::SecretVersions;

/// How long to wait before requesting the list of secrets again after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// The pause after receiving a new list of secrets. It limits the work when many secrets are set in
/// quick succession.
const PAUSE: Duration = Duration::from_millis(20);
/// A deletion transfers the whole list. So during a long series of changes, the pause is this time
/// for each listed secret, which keeps the work per second constant.
const PAUSE_PER_SECRET: Duration = Duration::from_micros(200);
/// The least pause during a long series in which each list has several secrets, such as an import.
/// Each list costs a new connection, and makes the scheduler look through all its apps or jobs.
const PAUSE_IN_SERIES: Duration = Duration::from_millis(100);
/// The sum of such pauses that is skipped after a quiet time, so that single changes are not
/// delayed.
const BURST: Duration = Duration::from_secs(2);

/// Spaces out the requests for the list of secrets.
struct Pace {
    /// The part of [`BURST`] that was left at `since`.
    credit: Duration,
    since: Instant,
}

impl Pace {
    /// How long to wait after a list with this many secrets has arrived.
    fn pause(&mut self, secrets: usize, now: Instant) -> Duration {
        let earned = now.saturating_duration_since(self.since);
        let credit = BURST.min(self.credit + earned);
        let mut cost = PAUSE_PER_SECRET.saturating_mul(u32::try_from(secrets).unwrap_or(u32::MAX));
        if secrets > 1 {
            cost = cost.max(PAUSE_IN_SERIES);
        }
        let debt = cost.saturating_sub(credit);
        self.credit = credit.saturating_sub(cost);
        self.since = now + debt;
        debt.max(PAUSE)
    }
}

/// The constructors of a scheduler's requests that carry secrets.
pub struct Requests<R> {
    /// For the whole list.
    pub all: fn(SecretVersions) -> R,
    /// For the secrets that were set since the previous list.
    pub changed: fn(SecretVersions) -> R,
}

/// What the scheduler has received so far.
#[derive(Default)]
struct Sent {
    stamp: String,
    /// The number of current and previous values of each secret.
    values: BTreeMap<String, usize>,
    total_values: usize,
}

impl Sent {
    /// Adds a whole or a partial list. Returns `None` if the masters have deleted values, which a
    /// partial list cannot express.
    fn after(previous: Option<Sent>, list: &List) -> Option<Sent> {
        let mut sent = match list.total_values {
            Some(_) => previous?,
            None => Sent::default(),
        };
        sent.stamp.clone_from(&list.stamp);
        for secret in &list.secrets {
            let count = 1 + secret.history.len();
            sent.total_values += count;
            sent.total_values -= sent.values.insert(secret.name.clone(), count).unwrap_or(0);
        }
        match list.total_values {
            Some(total) if total != sent.total_values => None,
            _ => Some(sent),
        }
    }
}

/// Starts a tokio task that fetches the current versions of the secrets from the master and passes
/// them to the scheduler, for as long as this replica (`instance`) is the leader.
pub fn follow<L: Hosted>(instance: &Instance<L>, requests: Requests<L::Request>) {
    let (instance, mut statuses) = (instance.clone(), instance.statuses());
    tepui_spawn::spawn(async move {
        loop {
            let Status { leader, master, .. } = statuses.borrow_and_update().clone();
            let is_leader = matches!(leader, Leader::This { .. });
            let feeding = async {
                match master {
                    Some(master) if is_leader => feed(&instance, &master, &requests).await,
                    _ => std::future::pending().await,
                }
            };
            // Restart the request on a status change: a new term needs the whole list, and a lost
            // master may never respond.
            tokio::select! {
                () = feeding => {}
                changed = statuses.changed() => if changed.is_err() { return },
            }
        }
    });
}

async fn feed<L: Hosted>(instance: &Instance<L>, master: &str, requests: &Requests<L::Request>) {
    let mut sent = None::<Sent>;
    let mut logged = String::new();
    let mut pace = Pace {
        credit: BURST,
        since: Instant::now(),
    };
    loop {
        let stamp = sent.as_ref().map(|sent| sent.stamp.as_str());
        let pause = match list(master, stamp).await {
            Ok(list) if stamp == Some(&list.stamp) => Duration::ZERO,
            Ok(list) => {
                sent = Sent::after(sent, &list);
                if sent.is_none() {
                    // Without a stamp, the next request returns the whole list.
                    continue;
                }
                let pause = pace.pause(list.secrets.len(), Instant::now());
                let request = match list.total_values {
                    Some(_) => (requests.changed)(versions(list.secrets)),
                    None => (requests.all)(versions(list.secrets)),
                };
                if instance.ask(request).await.is_err() {
                    sent = None;
                }
                pause
            }
            Err(why) => {
                // The master may come back with an older state, from a backup.
                sent = None;
                if why != logged {
                    tracing::info!("cannot list the secrets: {why}");
                }
                logged = why;
                RETRY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

fn versions(secrets: Vec<Listed>) -> SecretVersions {
    let mut current = BTreeMap::new();
    let mut history = BTreeMap::new();
    for secret in secrets {
        if !secret.history.is_empty() {
            history.insert(secret.name.clone(), secret.history);
        }
        current.insert(secret.name, secret.version);
    }
    SecretVersions::new(current).with_history(history)
}

pub(crate) async fn list(master: &str, after: Option<&str>) -> Result<List, String> {
    let after = tepui_http::encoded(after.unwrap_or_default());
    let answer = cluster::get(master, &format!("{LIST}?after={after}&changes=true")).await;
    let answer = answer.map_err(|error| error.to_string())?;
    match answer.status {
        StatusCode::OK => serde_json::from_slice(&answer.body).map_err(|error| error.to_string()),
        status => Err(format!("{master} returned {status}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_list_is_accepted_unless_values_were_deleted() {
        let list = |name: &str, history: &[u64], total_values| List {
            secrets: vec![Listed {
                name: name.to_owned(),
                version: 9,
                changed: tepui_core::time::Wall(0),
                history: history.to_vec(),
            }],
            total_values,
            ..List::default()
        };
        let first = || Sent::after(None, &list("a", &[1], None));
        assert!(Sent::after(first(), &list("b", &[], Some(3))).is_some());
        assert!(Sent::after(first(), &list("a", &[], Some(1))).is_some());
        // The secret "a" was deleted, or its history was erased to make room.
        assert!(Sent::after(first(), &list("b", &[], Some(1))).is_none());
        assert!(Sent::after(first(), &list("b", &[], Some(2))).is_none());
        assert!(Sent::after(None, &list("b", &[], Some(1))).is_none());
    }

    #[test]
    fn only_a_long_series_of_changes_slows_down_the_requests() {
        let mut now = Instant::now();
        let mut pace = Pace {
            credit: BURST,
            since: now,
        };
        let mut pauses = Vec::new();
        for _ in 0..10 {
            let pause = pace.pause(3_000, now);
            now += pause;
            pauses.push(pause);
        }
        assert_eq!(pauses[..3], [PAUSE; 3]);
        assert_eq!(pauses[5..], [PAUSE_PER_SECRET * 3_000; 5]);
        assert_eq!(pace.pause(3_000, now + BURST), PAUSE);
    }

    #[test]
    fn an_import_is_fetched_in_batches_but_single_changes_never_wait() {
        let pauses = |secrets: usize| {
            let mut now = Instant::now();
            let mut pace = Pace {
                credit: BURST,
                since: now,
            };
            let mut pauses = Vec::new();
            for _ in 0..40 {
                let pause = pace.pause(secrets, now);
                now += pause;
                pauses.push(pause);
            }
            pauses
        };
        assert_eq!(pauses(1), [PAUSE; 40]);
        assert_eq!(pauses(20)[..20], [PAUSE; 20]);
        assert_eq!(pauses(20)[30..], [PAUSE_IN_SERIES; 10]);
    }
}
