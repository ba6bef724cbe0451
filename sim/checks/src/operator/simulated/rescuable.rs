//! A wrapper around the app scheduler that keeps a copy of its stored entries, so that a rescue
//! (restoring the masters from a backup) can be simulated.
//!
//! A rescue replaces the entries with those of a backup, and the next leader starts from them. That
//! is the only effect of a rescue that the scheduler can observe. The masters' own records are not
//! rolled back.

use super::backup_rules::{BackupRules, Lists};
use crate::operator::model::Verdict;
use crate::plans::{self, Stored};
use crate::successor;
use std::sync::Arc;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::{self, Cost, Invariant};
use tepui_core::message::directives::{Directives, SchedulerReport};
use tepui_core::model::{ClaimStatus, Domain};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, RESCUED, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_services::{Answer, Config, Output, Request, Services};
use tepui_sim_workloads::network::AppScheduler;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all inputs are requests")]
pub(crate) enum Input {
    Request(Request),
    Rescue(Arc<Entries>),
}

#[derive(Debug)]
pub(crate) struct Rescuable {
    /// The scheduler. It is `None` between a rescue and the moment at which this leader steps down.
    services: Option<Services>,
    entries: Entries,
    config: Config,
    backup_rules: BackupRules,
    /// The first violation of those rules.
    pub backup_verdict: Verdict,
    /// The first plan that was wrong.
    plan_verdict: Verdict,
}

impl Rescuable {
    pub fn services(&self) -> Option<&Services> {
        self.services.as_ref()
    }

    pub fn entries(&self) -> &Entries {
        &self.entries
    }

    /// The rules describe copies on other hosts, and not those in a place.
    fn has_rules_for_backups(&self) -> bool {
        let has_place = |services: &Services| services.backup_place().is_some();
        self.backup_verdict.is_ok() && !self.services.as_ref().is_some_and(has_place)
    }

    /// Restores a scheduler from the stored entries, and describes how it differs from the live
    /// scheduler. `None` if there is no difference.
    pub fn unstored(&self, now: Now) -> Option<String> {
        let live = self.services.as_ref()?;
        let next = successor::restore(&self.config, now, &self.entries);
        next.and_then(|next| successor::compare_services(live, &next, now))
            .err()
    }
}

/// Puts the agents with the attribute `zone` into that zone, since a scenario cannot name domains.
fn with_zones(event: &Event) -> Option<Event> {
    let Event::Offers(offers) = event else {
        return None;
    };
    let mut offers = offers.clone();
    for offer in &mut offers {
        let zone = offer.attributes.iter().find(|one| *one.name == *"zone");
        let zone = zone?.value.to_string();
        let region = String::from("home");
        Arc::make_mut(offer).domain = Some(Domain { region, zone });
    }
    Some(Event::Offers(offers))
}

impl AppScheduler for Rescuable {
    fn scheduler(&self) -> Option<&Services> {
        self.services()
    }

    fn wrap(request: Request) -> Input {
        Input::Request(request)
    }
}

impl Replicated for Rescuable {
    type Config = Config;
    type Request = Input;
    /// The scheduler's response, or `None` for a rescue and for requests that arrive after it.
    type Answer = Option<Answer>;
    type Output = Output;

    fn restore(
        config: &Config,
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Rescuable, DecodeError> {
        Ok(Rescuable {
            services: Some(Services::restore(config, now, term, rng, entries)?),
            entries: entries.clone(),
            config: config.clone(),
            backup_rules: BackupRules::default(),
            backup_verdict: Ok(()),
            plan_verdict: Ok(()),
        })
    }

    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step<Output>) {
        self.backup_rules.on_event(event);
        let zoned = with_zones(event);
        let event = zoned.as_ref().unwrap_or(event);
        if let Some(services) = &mut self.services {
            services.on_event(now, event, step);
        }
        successor::store(&mut self.entries, step);
    }

    fn on_request(&mut self, now: Now, input: Input, step: &mut Step<Output>) -> Option<Answer> {
        let answer = match input {
            Input::Request(Request::Backups(request)) if self.has_rules_for_backups() => {
                let services = self.services.as_mut()?;
                let before = Lists::before(services, now, &request);
                let answer = services.on_request(now, Request::Backups(request.clone()), step);
                if let Ok(reply) = &answer {
                    let rules = &mut self.backup_rules;
                    self.backup_verdict = rules.check(services, now, &request, reply, &before);
                }
                Some(answer)
            }
            Input::Request(request) => {
                let services = self.services.as_mut()?;
                if self.plan_verdict.is_ok() {
                    let stored = Stored {
                        config: &self.config,
                        entries: &self.entries,
                    };
                    self.plan_verdict = plans::check(services, Some(stored), now, &request);
                }
                Some(services.on_request(now, request, step))
            }
            Input::Rescue(backup) => {
                self.services = None;
                (self.entries.keys()).for_each(|key| step.delete(key.clone()));
                for (key, value) in backup.iter() {
                    step.put(key.clone(), value.to_vec());
                }
                step.put(RESCUED.into(), wire::encode(&now.wall));
                None
            }
        };
        successor::store(&mut self.entries, step);
        answer
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step<Output>) {
        if let Some(services) = &mut self.services {
            services.on_claims(now, statuses, step);
        }
        successor::store(&mut self.entries, step);
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Step<Output>) {
        if let Some(services) = &mut self.services {
            services.on_directives(now, directives, step);
        }
        successor::store(&mut self.entries, step);
    }

    fn report_progress(&self, now: Now, directives: &Directives) -> SchedulerReport {
        match &self.services {
            Some(services) => services.report_progress(now, directives),
            // Without progress for a step, the master waits for the next leader.
            None => SchedulerReport::default(),
        }
    }

    fn on_tick(&mut self, now: Now, step: &mut Step<Output>) {
        if let Some(services) = &mut self.services {
            services.on_tick(now, step);
        }
        successor::store(&mut self.entries, step);
    }

    fn deadline(&self) -> Option<Time> {
        self.services.as_ref()?.deadline()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.services.iter().flat_map(Services::tasks).collect()
    }

    const INVARIANTS: &'static [Invariant<Rescuable>] = &[Invariant {
        id: "operator.services-keep-their-invariants",
        why: "All invariants of the services scheduler hold, and its plans are exact.",
        cost: Cost::Linear,
        holds: |state| {
            if let Err((invariant, found)) = &state.plan_verdict {
                return Err(format!("{invariant}: {found}"));
            }
            let all = state.services.iter();
            let mut found =
                all.flat_map(|one| invariant::check(Services::INVARIANTS, one, Cost::Linear));
            found
                .next()
                .map_or(Ok(()), |first| Err(format!("{first:?}")))
        },
    }];
}
