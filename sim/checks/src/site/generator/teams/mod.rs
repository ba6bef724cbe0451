//! Two teams on one cluster. `/greedy` takes all that its permissions allow, and `/bank` disturbs
//! and changes its own apps. The logic `greedy_queue` is the greedy team's use of the queue.

pub(crate) mod definitions;
pub(crate) mod queue;

use crate::site::Context;
use crate::site::driver::Driver;
use crate::site::driver::requests::{forced, put};
use crate::site::generator::{path, pick};
use definitions::WEB;
use std::collections::VecDeque;
use std::time::Duration;
use tepui_apps::{App, Change, Intent, Request, Selection, Services};
use tepui_core::access::{Rights, Verb};
use tepui_core::rng::Rng;

/// The app with which the greedy team tries to take a domain that the bank has stopped publishing.
pub(crate) const THIEF: &str = "/greedy/thief";

/// The bank's first apps run by then.
const GREED_BEGINS: Duration = Duration::from_secs(15);

/// The bank leaves its app alone for this long after each disturbance, so that it does not count as
/// crashing. The greedy team has waiting work by the first one.
const DISTURB_EVERY: Duration = Duration::from_secs(65);

#[derive(Debug)]
pub(crate) struct Teams {
    /// When the bank last disturbed its web app.
    pub disturbed_at: Duration,
    /// Whether the bank waits for the start or the certificate of its new app.
    pub is_site_awaited: bool,
    rng: Rng,
    /// The greedy team's apps that are not deployed yet.
    greed: VecDeque<App>,
    /// Numbers the bank's new apps and builds.
    serial: u32,
    /// The domains that the bank has stopped publishing.
    released: Vec<String>,
}

fn deploy(team: &str, app: App) -> Request {
    let rights = Rights {
        may: vec![Verb::View, Verb::Deploy],
        apps: vec![format!("{team}/%")],
        ..Rights::default()
    };
    Request::apply_as(Intent::of(put(app), true), rights)
}

fn delete(id: &str) -> Request {
    forced(Change::DeleteGroup(path(id)))
}

/// Whether all instances of the app run in its latest version.
pub(crate) fn is_complete(leader: &Services, id: &str) -> bool {
    leader.app(&path(id)).is_some_and(|view| {
        let ready = view
            .tasks
            .values()
            .filter(|task| task.is_ready() && task.kill.is_none());
        view.deployment.is_none() && ready.count() >= view.instances as usize
    })
}

impl Teams {
    pub fn new(mut rng: Rng) -> Teams {
        Teams {
            greed: definitions::draw_greed(&mut rng).into(),
            rng,
            disturbed_at: Duration::ZERO,
            is_site_awaited: false,
            serial: 0,
            released: Vec::new(),
        }
    }

    pub fn act(&mut self, cx: &mut Context<'_>, leader: &Services, driver: &mut Driver) {
        if driver.pending().next().is_some() || self.rng.chance(1, 2) {
            return;
        }
        let request = match cx.is_healed() {
            false => self.draw(cx, leader),
            true => (!leader.apps(&path("/greedy")).is_empty()).then(|| delete("/greedy")),
        };
        if let Some(request) = request {
            driver.send(cx, request);
        }
    }

    fn draw(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        for app in [definitions::web(0), definitions::database()] {
            if leader.app(&app.id).is_none() {
                return Some(deploy("/bank", app));
            }
        }
        if cx.now() < GREED_BEGINS {
            None
        } else if let Some(app) = self.greed.pop_front() {
            Some(deploy("/greedy", app))
        } else if cx.now() >= self.disturbed_at + DISTURB_EVERY && is_complete(leader, WEB) {
            self.disturb(cx, leader)
        } else if self.rng.chance(1, 12) {
            self.change_site(cx, leader)
        } else if self.rng.chance(1, 12) && !self.released.is_empty() {
            cx.probe("teams.theft-tried");
            let domain = pick(&mut self.rng, &self.released);
            Some(deploy("/greedy", definitions::site(THIEF, &[domain], 0)))
        } else {
            None
        }
    }

    /// Crashes, kills or updates the bank's web app.
    fn disturb(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        let view = leader.app(&path(WEB)).expect("it is complete");
        let task_id = pick(&mut self.rng, &Vec::from_iter(view.tasks.keys().cloned()));
        self.disturbed_at = cx.now();
        self.serial += 1;
        match self.rng.below(3) {
            0 => {
                cx.end_process(&task_id, 1);
                None
            }
            1 => Some(Request::Kill {
                tasks: Selection::Tasks(vec![task_id]),
                wipe: false,
            }),
            _ => Some(deploy("/bank", definitions::web(self.serial))),
        }
    }

    /// Creates a small app with a new domain, or removes the one that has started.
    fn change_site(&mut self, cx: &Context<'_>, leader: &Services) -> Option<Request> {
        let Some(view) = leader.apps(&path("/bank/sites")).into_iter().next() else {
            self.serial += 1;
            let id = format!("/bank/sites/s{}", self.serial);
            let domain = format!("s{}.bank.test", self.serial);
            return Some(deploy("/bank", definitions::site(&id, &[domain], 1)));
        };
        if !cx.is_stored() || self.is_site_awaited {
            return None;
        }
        let sites = view.definition.app.routing.sites();
        self.released.extend(sites.map(|site| site.domain.clone()));
        Some(delete("/bank/sites"))
    }
}
