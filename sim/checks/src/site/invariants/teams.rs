//! Checks that the bank gets its share in time, whatever the greedy team does.
//!
//! A fault starts each wait again, and excuses a replacement: a new leader does not know what an
//! ended task has freed. An order that it interrupts counts as failed, and waits for its backoff.

use super::Check;
use crate::operator::model::Verdict;
use crate::site::generator::path;
use crate::site::generator::teams::definitions::{BACKUP_EVERY, DATABASE, SMALL_MILLICPUS, WEB};
use crate::site::generator::teams::{THIEF, is_complete};
use crate::site::{Context, Site, services};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::Services;
use tepui_core::time::Wall;

const NOTICED_WITHIN: Duration = Duration::from_secs(2);
const REPLACED_WITHIN: Duration = Duration::from_secs(15);
const STARTED_WITHIN: Duration = Duration::from_secs(15);
const CERTIFIED_WITHIN: Duration = Duration::from_secs(20);

/// A backup may wait for one of another team, which occupies its agent for 10 s.
const BACKUP_LATE_MAX: Duration = Duration::from_secs(30);

/// The time that the cluster needs to recover from a fault of the scenario.
const FAULT_LASTS: Duration = Duration::from_secs(25);

/// What the bank waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    /// A running instance instead of the one that was disturbed at this time.
    Replacement(Duration),
    /// The app with this id, for which this host has capacity.
    Start(String, String),
    /// The backup after the one with this id.
    Backup(Option<Arc<str>>),
    Certificate(String),
}

impl Wait {
    const fn terms(&self) -> (&'static str, Duration) {
        match self {
            Wait::Replacement(_) => ("teams.instances-get-their-own-back", REPLACED_WITHIN),
            Wait::Start(..) => ("teams.apps-use-idle-capacity", STARTED_WITHIN),
            Wait::Backup(_) => (
                "teams.backups-come-in-time",
                BACKUP_EVERY.saturating_add(BACKUP_LATE_MAX),
            ),
            Wait::Certificate(_) => ("teams.certificates-come-in-time", CERTIFIED_WITHIN),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Shares {
    /// When the bank last disturbed its app, and whether that must be repaired in time.
    disturbed_at: Duration,
    is_owed: bool,
    faults: u64,
    calm_from: Duration,
    /// The domains whose order a fault has interrupted, each with the end of its backoff.
    interrupted: BTreeMap<String, Wall>,
    waits: BTreeMap<Wait, Duration>,
}

impl Shares {
    /// All that the bank waits for now.
    fn current_waits(&mut self, site: &Site, cx: &Context<'_>, leader: &Services) -> Vec<Wait> {
        let mut waits = Vec::new();
        let at = self.disturbed_at;
        // The scheduler needs a moment to see the disturbance.
        self.is_owed &= !is_complete(leader, WEB) || cx.now() < at + NOTICED_WITHIN;
        if self.is_owed {
            waits.push(Wait::Replacement(at));
        }
        let certificates = site.certificates.as_ref().expect("the teams order them");
        for view in leader.apps(&path("/bank/sites")) {
            let app = &view.definition.app;
            let uncertified = app
                .routing
                .sites()
                .filter(|site| !certificates.has(&site.domain))
                .filter(|site| self.interrupted.get(&site.domain) < Some(&cx.wall()));
            waits.extend(uncertified.map(|site| Wait::Certificate(site.domain.clone())));
            for agent in cx.agents().filter(|_| view.tasks.is_empty()) {
                let total = agent.resources.quantities().milli("cpus");
                let used = cx.used_on(&agent.hostname).map(|used| used.milli("cpus"));
                if used.is_some_and(|used| total - used >= SMALL_MILLICPUS) {
                    waits.push(Wait::Start(app.id.to_string(), agent.hostname.clone()));
                }
            }
        }
        if is_complete(leader, DATABASE) {
            let statuses = leader.backup_statuses();
            let own = statuses
                .into_iter()
                .find(|status| status.app == path(DATABASE));
            waits.push(Wait::Backup(own.and_then(|status| status.newest)));
        }
        waits
    }

    fn check(&mut self, site: &Site, cx: &mut Context<'_>, leader: &Services) {
        let now = cx.now();
        if std::mem::replace(&mut self.faults, cx.faults()) != cx.faults() || !cx.is_subscribed() {
            self.calm_from = now + FAULT_LASTS;
        }
        if now < self.calm_from || cx.is_healed() {
            self.is_owed = false;
            let orders = leader.certificate_orders().iter();
            self.interrupted = orders
                .filter(|(_, order)| order.failures > 0)
                .map(|(domain, order)| (domain.clone(), order.not_before))
                .collect();
            return self.waits.clear();
        }
        let mut earlier = std::mem::take(&mut self.waits);
        for wait in self.current_waits(site, cx, leader) {
            let since = earlier.remove(&wait).unwrap_or(now);
            let (invariant, limit) = wait.terms();
            if now > since + limit {
                cx.violate(
                    invariant,
                    format!("the bank has waited for {wait:?} since {since:?}"),
                );
            }
            self.waits.insert(wait, since);
        }
        for wait in earlier.into_keys() {
            cx.probe(match wait {
                Wait::Replacement(_) => "teams.replaced",
                Wait::Start(..) => "teams.started",
                Wait::Backup(_) => "teams.backed-up",
                Wait::Certificate(_) => "teams.certified",
            });
        }
    }
}

impl Check for Shares {
    fn on_step(&mut self, _: &mut Site, cx: &mut Context<'_>) -> Verdict {
        if services(cx).is_some_and(|leader| leader.app(&path(THIEF)).is_some()) {
            let found = String::from("the greedy team has a domain of the bank");
            return Err(("teams.domains-stay-with-their-group", found));
        }
        Ok(())
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let (Some(leader), Some(teams)) = (services(cx), &site.generator.teams) else {
            return Ok(());
        };
        if self.disturbed_at != teams.disturbed_at {
            self.disturbed_at = teams.disturbed_at;
            self.is_owed = true;
        }
        self.check(site, cx, leader);
        let is_awaited = |wait: &Wait| matches!(wait, Wait::Start(..) | Wait::Certificate(_));
        if let Some(teams) = &mut site.generator.teams {
            teams.is_site_awaited = self.waits.keys().any(is_awaited);
        }
        Ok(())
    }

    fn at_end(&self, _: &Site, cx: &Context<'_>) -> Option<String> {
        let Some(leader) = services(cx) else {
            return Some("the scheduler has no leader".into());
        };
        let apps = leader.apps(&path("/"));
        let listed = apps.iter().map(|view| view.definition.app.id.as_str());
        let mut ids = listed.chain([WEB, DATABASE]);
        let id = ids.find(|id| id.starts_with("/greedy") || !is_complete(leader, id))?;
        Some(format!("{id} is not settled"))
    }
}
