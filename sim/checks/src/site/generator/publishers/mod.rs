//! Users who change apps on the cluster network at random, and compete for their domains.

pub(crate) mod requests;

use crate::site::driver::Driver;
use crate::site::driver::requests::forced;
use crate::site::generator::features::Features;
use crate::site::{Context, Site, Wake, services};
use std::ops::Range;
use std::time::Duration;
use tepui_apps::{Change, PathId, Request, RoutingRequest, Services};
use tepui_core::rng::Rng;

const WARM_UP_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Publishers {
    rng: Rng,
    /// A period in which the users delete all apps, disable the network, and do nothing else.
    outage: Range<Duration>,
}

/// In most runs, the period is empty.
fn draw_outage(mut rng: Rng) -> Range<Duration> {
    if !rng.chance(1, 3) {
        return Duration::ZERO..Duration::ZERO;
    }
    let start = rng.between(Duration::from_secs(10), Duration::from_secs(25));
    start..start + Duration::from_secs(18)
}

fn disable_network(cx: &mut Context<'_>, leader: &Services, driver: &mut Driver) {
    for view in leader.apps(&PathId::root()) {
        let id = view.definition.app.id.clone();
        driver.send(cx, forced(Change::DeleteApp(id)));
    }
    driver.send(cx, Request::Routing(RoutingRequest::SetNetwork(None)));
}

impl Publishers {
    pub fn new(rng: Rng) -> Publishers {
        Publishers {
            outage: draw_outage(rng.fork("outage")),
            rng,
        }
    }

    /// How long a new process takes to pass its readiness check.
    pub fn draw_warm_up(&mut self) -> Duration {
        self.rng.between(Duration::ZERO, WARM_UP_MAX)
    }

    fn draw(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        features: &Features,
    ) -> Option<Request> {
        let hosts = cx.agents().count();
        let setup = requests::setup(leader, features, hosts, &mut self.rng);
        if setup.is_some() || cx.is_healed() {
            return setup;
        }
        // Sometimes a process crashes, whose replacement then starts outside a deployment.
        let index = self.rng.below(40) as usize;
        if let Some(task_id) = cx.processes().keys().nth(index) {
            cx.end_process(task_id, 1);
        }
        requests::draw(leader, hosts, &mut self.rng)
    }
}

impl Site {
    /// Sends the publishers' next request, and plans the one after it.
    pub(crate) fn publish(&mut self, cx: &mut Context<'_>) {
        let Some(publishers) = &mut self.generator.publishers else {
            return;
        };
        let every = self.features.every;
        let wait = publishers.rng.between(every / 10, 2 * every);
        if let Some(leader) = services(cx) {
            if publishers.outage.contains(&cx.now()) && !cx.is_healed() {
                disable_network(cx, leader, &mut self.driver);
            } else if let Some(request) = publishers.draw(cx, leader, &self.features) {
                cx.note(|| requests::describe(&request));
                self.send_request(cx, request);
            }
        }
        self.wake_after(cx, wait, Wake::Publish);
    }
}
