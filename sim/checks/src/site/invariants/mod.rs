//! The checks of a run. `docs/site.md` lists their invariants.

pub(crate) mod apps;
pub(crate) mod backup_rules;
mod backups;
mod deadlines;
pub(crate) mod deployments;
mod expiries;
pub(crate) mod group;
mod images;
mod leader;
mod network;
pub(crate) mod orders;
mod releases;
mod steps;
mod teams;
mod vault;

use super::driver::Sent;
use super::generator::features::Features;
use super::hosts::Fact;
use super::{Context, Site, enforce};
use crate::operator::model::{Order, Verdict};
use std::fmt::Debug;
use tepui_apps::{Answer, Event, Request};
use tepui_core::message::scheduler::Call;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_sim::replicated::ClusterEvent;

/// Some invariants, with what they must remember.
#[expect(unused_variables, reason = "the names document the parameters")]
pub(crate) trait Check: Debug {
    /// The operator or the deployers are about to draw a request, and wait for no answer.
    fn before_order(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        Ok(())
    }

    /// The operator has given an order, which has had no effect yet.
    fn on_order(&mut self, site: &mut Site, cx: &mut Context<'_>, order: &Order) -> Verdict {
        Ok(())
    }

    /// The driver has sent a request or repeated it. This attempt has had no effect yet.
    fn on_attempt(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        id: u64,
        request: &Request,
    ) -> Verdict {
        Ok(())
    }

    /// An attempt of the driver, or a request of a program, has ended.
    fn on_result(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        id: u64,
        result: &Result<Answer, Failure>,
    ) -> Verdict {
        Ok(())
    }

    /// The scheduler has answered a request of the driver.
    fn on_answer(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        sent: &Sent,
        answer: &Answer,
    ) -> Verdict {
        Ok(())
    }

    /// A new leader has been restored, and has not run yet.
    fn on_leader(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        Ok(())
    }

    /// The newest leader has handled an input, which happens very often.
    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        Ok(())
    }

    /// The newest leader has sent a call to the master.
    fn on_call(&mut self, site: &mut Site, cx: &mut Context<'_>, call: &Call) -> Verdict {
        Ok(())
    }

    /// A leader has emitted an event.
    fn on_event(&mut self, site: &mut Site, cx: &mut Context<'_>, event: &Event) -> Verdict {
        Ok(())
    }

    /// Something has happened on the hosts.
    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        Ok(())
    }

    /// The masters have stored or answered something.
    fn on_cluster(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        event: ClusterEvent<'_>,
    ) -> Verdict {
        Ok(())
    }

    /// Called every [`super::LOOK_EVERY`].
    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        Ok(())
    }

    /// Describes what keeps the run from ending, once all faults are healed.
    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        None
    }
}

/// A call of one method of a check.
type Hook<'a> = &'a dyn Fn(&mut dyn Check, &mut Site, &mut Context<'_>) -> Verdict;

#[derive(Debug)]
pub(super) struct Checks(Vec<Box<dyn Check>>);

impl Checks {
    pub fn that_apply_to(features: &Features, rng: &Rng) -> Checks {
        let mut all: Vec<Box<dyn Check>> = vec![Box::new(leader::Leader::default())];
        if features.place {
            all.push(Box::new(vault::Restores::default()));
        } else {
            all.push(Box::new(backups::Listings));
        }
        if features.named_volumes {
            all.push(Box::new(group::Group::default()));
        }
        if features.apps {
            all.push(Box::new(apps::Apps::default()));
            all.push(Box::new(deadlines::Deadlines::default()));
        }
        if features.backups {
            all.push(Box::new(expiries::Expiries::default()));
        }
        if features.teams {
            all.push(Box::new(teams::Shares::default()));
        }
        if features.releases {
            all.push(Box::new(releases::Releases::default()));
            all.push(Box::new(images::Copies::default()));
        }
        if features.publishers || features.routing || features.teams {
            all.push(Box::new(network::Routes::default()));
        }
        if features.machines {
            all.push(Box::new(network::Views::default()));
        }
        if features.publishers {
            all.push(Box::new(network::Convergence));
        }
        if let Some(deployers) = &features.deployers {
            let own = deployments::Deployments::new(deployers, rng.fork("checks"));
            all.push(Box::new(own));
        }
        if features.has_operator() {
            all.push(Box::new(leader::Leftovers));
        }
        Checks(all)
    }

    fn call(&mut self, site: &mut Site, cx: &mut Context<'_>, hook: Hook<'_>) {
        for check in &mut self.0 {
            let verdict = hook(check.as_mut(), site, cx);
            enforce(cx, verdict);
        }
    }

    /// Shows the checks the orders, attempts and facts that they have not seen yet.
    pub fn catch_up(&mut self, site: &mut Site, cx: &mut Context<'_>) {
        for order in std::mem::take(&mut site.driver.given) {
            self.call(site, cx, &|check, site, cx| {
                check.on_order(site, cx, &order)
            });
        }
        for (id, request) in std::mem::take(&mut site.driver.attempts) {
            self.call(site, cx, &|check, site, cx| {
                check.on_attempt(site, cx, id, &request)
            });
        }
        for fact in std::mem::take(&mut site.hosts.facts) {
            match &fact {
                Fact::Disturbed(host, until) => site.disturb_host(host, *until),
                Fact::StateSaved => {
                    let vault = site.generator.vault.as_mut();
                    vault.expect("only it names a place").on_state_saved(cx);
                }
                _ => self.call(site, cx, &|check, site, cx| check.on_fact(site, cx, &fact)),
            }
        }
    }

    /// Calls a method of each check, after all that has happened before.
    pub fn run(&mut self, site: &mut Site, cx: &mut Context<'_>, hook: Hook<'_>) {
        self.catch_up(site, cx);
        self.call(site, cx, hook);
    }

    pub fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        self.0.iter().find_map(|check| check.at_end(site, cx))
    }
}
