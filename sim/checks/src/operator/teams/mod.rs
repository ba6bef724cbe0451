//! Two teams on one cluster. `/greedy` takes all that its permissions allow, and `/bank` must still
//! get its share in time. The logic `greedy_queue` is the same team's use of the queue.
//!
//! | invariant `teams.` | what the bank gets |
//! |---|---|
//! | `instances-get-their-own-back` | the replacement of a crashed, killed or updated instance |
//! | `apps-use-idle-capacity` | a new app, while a host has unused CPUs for it |
//! | `backups-come-in-time` | the backups of its database |
//! | `certificates-come-in-time` | the certificate of a new domain |
//! | `domains-stay-with-their-group` | a domain that it has stopped publishing |
//!
//! A fault starts each wait again, and excuses a replacement: a new leader does not know what an
//! ended task has freed. An order that it interrupts counts as failed, and waits for its backoff.

mod backups;
mod certificates;
mod definitions;
mod queue;

pub(crate) use queue::GreedyQueue;

use crate::network::pick;
use backups::Backups;
use certificates::Certificates;
use definitions::{BACKUP_EVERY, DATABASE, SMALL_MILLICPUS, WEB, path};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Rights, Verb};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_core::time::Wall;
use tepui_services::{
    Answer, App, AppChange, Change, Config, Intent, Mode, Reply, Request, Selection, Services,
};
use tepui_sim::replicated::Users;

type Context<'a> = tepui_sim::replicated::Context<'a, Services>;

const TICK: Duration = Duration::from_millis(200);

/// The bank's first apps run by then.
const GREED_BEGINS: Duration = Duration::from_secs(15);

/// The bank leaves its app alone for this long after each disturbance, so that it does not count as
/// crashing. The greedy team has waiting work by the first one.
const DISTURB_EVERY: Duration = Duration::from_secs(65);

const REPLACED_WITHIN: Duration = Duration::from_secs(15);
const STARTED_WITHIN: Duration = Duration::from_secs(15);
const CERTIFIED_WITHIN: Duration = Duration::from_secs(20);

/// A backup may wait for one of another team, which occupies its agent for 10 s.
const BACKUP_LATE_MAX: Duration = Duration::from_secs(30);

/// The time that the cluster needs to recover from a fault of the scenario.
const FAULT_LASTS: Duration = Duration::from_secs(25);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {}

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

#[derive(Debug)]
pub(crate) struct Teams {
    rng: Rng,
    /// The greedy team's apps that are not deployed yet.
    greed: VecDeque<App>,
    backups: Backups,
    certificates: Certificates,
    next_order_at: Duration,
    /// When the bank last disturbed its app, and whether that must be repaired in time.
    disturbed: (Duration, bool),
    /// Numbers the bank's new apps and builds.
    serial: u32,
    /// The domains that the bank has stopped publishing.
    released: Vec<String>,
    /// The greedy team's open request for one of them.
    theft: Option<u64>,
    faults: u64,
    calm_from: Duration,
    /// The domains whose order a fault has interrupted, each with the end of its backoff.
    interrupted: BTreeMap<String, Wall>,
    waits: BTreeMap<Wait, Duration>,
}

fn put(team: &str, app: App) -> Request {
    let rights = Rights {
        may: vec![Verb::View, Verb::Deploy],
        apps: vec![format!("{team}/%")],
        ..Rights::default()
    };
    Request::apply_as(
        Intent::of(
            Change::Apps {
                apps: vec![(app.id.clone(), AppChange::Replace(Arc::new(app)))],
                mode: Mode::Put,
            },
            true,
        ),
        rights,
    )
}

fn delete(id: &str) -> Request {
    Request::apply(Intent::of(Change::DeleteGroup(path(id)), true))
}

/// Whether all instances of the app run in its latest version.
fn is_complete(leader: &Services, id: &str) -> bool {
    leader.app(&path(id)).is_some_and(|view| {
        let ready = view
            .tasks
            .values()
            .filter(|task| task.is_ready() && task.kill.is_none());
        view.deployment.is_none() && ready.count() >= view.instances as usize
    })
}

impl Teams {
    fn send(&self, cx: &mut Context<'_>, request: Request) -> u64 {
        crate::plans::enforce(cx, &self.config(), &request);
        cx.request(request)
    }

    fn give_order(&mut self, cx: &mut Context<'_>, leader: &Services) {
        for app in [definitions::web(0), definitions::database()] {
            if leader.app(&app.id).is_none() {
                self.send(cx, put("/bank", app));
                return;
            }
        }
        if cx.now() < GREED_BEGINS {
            return;
        }
        if let Some(app) = self.greed.pop_front() {
            self.send(cx, put("/greedy", app));
        } else if cx.now() >= self.disturbed.0 + DISTURB_EVERY && is_complete(leader, WEB) {
            self.disturb(cx, leader);
        } else if self.rng.chance(1, 12) {
            self.change_site(cx, leader);
        } else if self.rng.chance(1, 12) && !self.released.is_empty() && self.theft.is_none() {
            let domain = pick(&mut self.rng, &self.released);
            self.theft = Some(self.send(
                cx,
                put("/greedy", definitions::site("/greedy/thief", &[domain], 0)),
            ));
        }
    }

    /// Crashes, kills or updates the bank's web app.
    fn disturb(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let view = leader.app(&path(WEB)).expect("it is complete");
        let task_id = pick(&mut self.rng, &Vec::from_iter(view.tasks.keys().cloned()));
        self.disturbed = (cx.now(), true);
        self.serial += 1;
        match self.rng.below(3) {
            0 => cx.end_process(&task_id, 1),
            1 => {
                let tasks = Selection::Tasks(vec![task_id]);
                cx.request(Request::Kill { tasks, wipe: false });
            }
            _ => {
                self.send(cx, put("/bank", definitions::web(self.serial)));
            }
        }
    }

    /// Creates a small app with a new domain, or removes the one that has started.
    fn change_site(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let Some(view) = leader.apps(&path("/bank/sites")).into_iter().next() else {
            self.serial += 1;
            let id = format!("/bank/sites/s{}", self.serial);
            let domain = format!("s{}.bank.test", self.serial);
            self.send(cx, put("/bank", definitions::site(&id, &[domain], 1)));
            return;
        };
        let is_awaited = |wait: &Wait| matches!(wait, Wait::Start(..) | Wait::Certificate(_));
        if cx.is_stored() && !self.waits.keys().any(is_awaited) {
            let sites = view.definition.app.routing.sites();
            self.released.extend(sites.map(|site| site.domain.clone()));
            self.send(cx, delete("/bank/sites"));
        }
    }

    /// All that the bank waits for now.
    fn current_waits(&mut self, cx: &Context<'_>, leader: &Services) -> Vec<Wait> {
        let mut waits = Vec::new();
        let (at, is_owed) = &mut self.disturbed;
        // The scheduler needs a moment to see the disturbance.
        *is_owed &= !is_complete(leader, WEB) || cx.now() < *at + 10 * TICK;
        if *is_owed {
            waits.push(Wait::Replacement(*at));
        }
        for view in leader.apps(&path("/bank/sites")) {
            let app = &view.definition.app;
            let uncertified = app
                .routing
                .sites()
                .filter(|site| !self.certificates.has(&site.domain))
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

    fn check(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let now = cx.now();
        if std::mem::replace(&mut self.faults, cx.faults()) != cx.faults() || !cx.is_subscribed() {
            self.calm_from = now + FAULT_LASTS;
        }
        if now < self.calm_from || cx.is_healed() {
            self.disturbed.1 = false;
            let orders = leader.certificate_orders().iter();
            self.interrupted = orders
                .filter(|(_, order)| order.failures > 0)
                .map(|(domain, order)| (domain.clone(), order.not_before))
                .collect();
            return self.waits.clear();
        }
        let mut earlier = std::mem::take(&mut self.waits);
        for wait in self.current_waits(cx, leader) {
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

impl Users for Teams {
    type Logic = Services;
    type Settings = Settings;

    fn new(_: &Settings, mut rng: Rng) -> Teams {
        Teams {
            greed: definitions::draw_greed(&mut rng).into(),
            backups: Backups::default(),
            certificates: Certificates::new(rng.fork("ca")),
            rng,
            next_order_at: Duration::ZERO,
            disturbed: (Duration::ZERO, false),
            serial: 0,
            released: Vec::new(),
            theft: None,
            faults: 0,
            calm_from: Duration::ZERO,
            interrupted: BTreeMap::new(),
            waits: BTreeMap::new(),
        }
    }

    fn config(&self) -> Config {
        Config {
            role: Role::new("services").expect("it is a role"),
            min_uptime: Duration::from_secs(1),
            service_ports: 10_000..=10_099,
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.roles = vec![self.config().role];
        info.capabilities.task_killing_state = true;
        info.capabilities.long_running = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
        cx.wake_after(TICK, 0);
        let Some(leader) = cx.leader() else { return };
        self.backups.drive(cx, leader);
        self.certificates.drive(cx, leader);
        self.check(cx, leader);
        if cx.now() < self.next_order_at {
            return;
        }
        self.next_order_at = cx.now() + self.rng.between(TICK, 5 * TICK);
        if !cx.is_healed() {
            self.give_order(cx, leader);
        } else if !leader.apps(&path("/greedy")).is_empty() {
            self.send(cx, delete("/greedy"));
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        if let Ok(Ok(Reply::BackupJobs(jobs))) = &result {
            return self.backups.on_jobs(id, jobs);
        }
        self.certificates.on_answer(cx, id, &result);
        if self.theft.take_if(|theft| *theft == id).is_some() {
            cx.probe("teams.theft-tried");
            if matches!(result, Ok(Ok(_))) {
                cx.violate(
                    "teams.domains-stay-with-their-group",
                    "the greedy team has a domain of the bank".into(),
                );
            }
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let Some(leader) = cx.leader() else {
            return Some("the scheduler has no leader".into());
        };
        let apps = leader.apps(&path("/"));
        let mut ids = apps.iter().map(|view| view.definition.app.id.as_str());
        let id = ids.find(|id| id.starts_with("/greedy") || !is_complete(leader, id))?;
        Some(format!("{id} is not settled"))
    }
}
