//! Asks all schedulers for their problems. The commands, the metrics and the notifications all use
//! this, so that they cannot disagree.

use super::notes::UNCHECKED;
use super::{Fault, JOB_FAILED, SCHEDULED};
use crate::schedulers::{
    Api, AppsWithAlerts, Job, Rows, Scheduler, TROUBLED_APPS, TROUBLED_JOBS, TROUBLED_MAX,
    with_query,
};
use crate::time::Moment;
use crate::view::Overview;
use serde::de::DeserializeOwned;

/// Why a route of the API has returned no list.
#[derive(Clone, Debug)]
pub enum Unread {
    /// The cluster has no such scheduler.
    NoScheduler,
    /// The caller lacks a permission or a password. Holds the message.
    Denied(String),
    /// Holds the message.
    Failed(String),
    /// The master cannot use the scheduler for now, as during an upgrade. Holds the message.
    Unavailable(String),
}

/// Reads a path below `/tepui/v1/`.
pub type Get<'a> = &'a mut dyn FnMut(&str) -> Result<Vec<u8>, Unread>;

/// Which schedulers have answered.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// The schedulers of apps that have answered.
    pub of_apps: Vec<Scheduler>,
    /// The API of each scheduler that has not.
    pub unread: Vec<(Api, Unread)>,
}

impl Coverage {
    /// The conditions that could not be checked. Without `even_if_denied`, only those whose
    /// scheduler has failed to answer.
    pub fn unchecked(&self, even_if_denied: bool) -> impl Iterator<Item = &'static str> {
        let ids = SCHEDULED.iter().map(|(id, _)| *id);
        ids.filter(move |id| {
            let own = if *id == JOB_FAILED {
                Api::Chronos
            } else {
                Api::Marathon
            };
            let mut unread = self.unread.iter();
            unread.any(|(api, why)| {
                *api == own && (even_if_denied || !matches!(why, Unread::Denied(_)))
            })
        })
    }

    /// Fetches a list from each scheduler with this API.
    fn lists<T: DeserializeOwned>(
        &mut self,
        get: Get<'_>,
        api: Api,
        status: &str,
        scheduler_of: fn(&T) -> &Scheduler,
    ) -> Vec<T> {
        let mut read = |framework: &str| {
            let path = format!("{}?status={status}&limit={TROUBLED_MAX}", api.things());
            let list = get(&with_query(&path, &[("framework", framework)])).and_then(|body| {
                let unreadable =
                    |error| Unread::Failed(format!("their list is unreadable: {error}"));
                serde_json::from_slice::<T>(&body).map_err(unreadable)
            });
            match list {
                Ok(list) => return Some(list),
                Err(Unread::NoScheduler) => {}
                Err(why) => self.unread.push((api, why)),
            }
            None
        };
        let Some(first) = read("") else {
            return Vec::new();
        };
        let others = scheduler_of(&first).others.iter();
        let mut all: Vec<_> = others.filter_map(|(id, _)| read(id)).collect();
        all.insert(0, first);
        all
    }
}

/// Adds the problems and notes of apps and jobs to an overview. The master and a scheduler may both
/// report the same app; [`super::merge`] removes such duplicates.
pub fn add(view: &mut Overview, now: Moment, get: Get<'_>) -> Coverage {
    let mut coverage = Coverage::default();
    let apps = coverage.lists::<AppsWithAlerts>(get, Api::Marathon, TROUBLED_APPS, |list| {
        &list.rows.scheduler
    });
    for list in apps {
        list.report(view, now);
        coverage.of_apps.push(list.rows.scheduler);
    }
    for rows in
        coverage.lists::<Rows<Job>>(get, Api::Chronos, TROUBLED_JOBS, |rows| &rows.scheduler)
    {
        rows.report(view);
    }
    view.faults.sort_by_key(|fault| fault.severity);
    let is_one_away = view.faults.iter().any(|fault| fault.id == "framework_away");
    for (api, why) in &coverage.unread {
        let message = match why {
            Unread::Unavailable(message) => message,
            // A disconnected scheduler is already reported as a problem.
            Unread::Denied(message) | Unread::Failed(message) if !is_one_away => message,
            _ => continue,
        };
        let text = format!("The {} are left out: {message}", api.things());
        view.notes
            .push(Fault::warning(UNCHECKED, &text, &[api.things()]));
    }
    coverage
}
