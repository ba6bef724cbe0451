//! The app scheduler, in a wrapper that judges requests by its state just before them, and that
//! keeps a copy of its stored entries.
//!
//! A rescue (restoring the masters from a backup) replaces the entries with those of a backup, and
//! the next leader starts from them. That is the only effect of a rescue that the scheduler can
//! observe. The masters' own records are not rolled back.

use super::view::{file_of, operations_of, short_name, site_view};
use crate::operator::model::{Order, SiteFile, SiteView, Verdict};
use crate::plans::{self, Stored};
use crate::site::invariants::backup_rules::{BackupRules, Lists};
use crate::successor;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{
    Answer, BackupView, Config, Output, ProcedureRequest, Receipt, Reply, Request, Services,
    VolumeProcedure,
};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::{self, Cost, Invariant};
use tepui_core::message::directives::{Directives, SchedulerReport};
use tepui_core::model::{ClaimStatus, Domain};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, RESCUED, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_sim_workloads::network::AppScheduler;
use tepui_workload::RequestKey;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all calls are requests")]
pub(crate) enum Call {
    /// A request, with its order if that is about the group. It then becomes a [`Decision`].
    Request(Request, Option<Arc<Order>>),
    Rescue(Arc<Entries>),
}

impl Call {
    pub fn of(request: Request) -> Call {
        Call::Request(request, None)
    }
}

/// How the leader has handled an order. The result may never be stored.
#[derive(Debug)]
pub(crate) struct Decision {
    pub order: Arc<Order>,
    pub request: Request,
    pub before: SiteView,
    /// The operations before the order.
    pub operations: Vec<VolumeProcedure>,
    pub backups: Vec<BackupView>,
    /// The agents that the master's directives have named.
    pub evacuated: BTreeSet<AgentId>,
    pub is_searching: bool,
    /// The response to a dry run just before.
    pub preview: Option<Answer>,
    pub answer: Answer,
    pub after: SiteFile,
    /// The apps of its deployment, if that has failed while the order was handled, so that `after`
    /// includes the rollback. One cause is a migration step that may have run before a rescue.
    pub failed_apps: BTreeSet<String>,
}

fn failed_apps(answer: &Answer, step: &Step<Output>) -> BTreeSet<String> {
    let Some(changed) = answer.as_ref().ok().and_then(Reply::changed) else {
        return BTreeSet::new();
    };
    let has_failed = step.outputs.iter().any(|output| {
        matches!(output, Output::Event(_, tepui_apps::Event::DeploymentFailed(failed, _))
            if failed.id == changed.deployment.id)
    });
    let apps = changed.deployment.apps.iter().filter(|_| has_failed);
    apps.map(|app| short_name(app.id.as_str())).collect()
}

#[derive(Debug)]
pub(crate) struct Watched {
    pub decisions: Vec<Decision>,
    /// The intents that have changed something, by their keys. The results may never be stored.
    pub applied: Vec<(RequestKey, Receipt)>,
    /// The first violation of the rules for plans and for backups.
    pub verdict: Verdict,
    /// Whether it has started from a backup of the masters.
    pub is_rescued: bool,
    /// How many steps have written anything.
    pub writes: u64,
    /// How many steps have written the record of an operation.
    pub record_writes: u64,
    /// How many steps have changed the definitions of apps or groups.
    pub definition_writes: u64,
    /// The scheduler. It is `None` between a rescue and the moment at which this leader steps down.
    services: Option<Services>,
    entries: Entries,
    config: Config,
    backup_rules: BackupRules,
    /// The view of the group as of the last write.
    listing: OnceCell<SiteView>,
    evacuated: BTreeSet<AgentId>,
}

fn dry_run_of(request: &Request) -> Option<Request> {
    match request.clone() {
        Request::Apply { intent, rights, .. } => Some(Request::Plan { intent, rights }),
        Request::Procedures(ProcedureRequest::Start(mut order)) => {
            Arc::make_mut(&mut order).dry_run = true;
            Some(Request::Procedures(ProcedureRequest::Start(order)))
        }
        _ => None,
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

impl Watched {
    pub fn services(&self) -> Option<&Services> {
        self.services.as_ref()
    }

    pub fn entries(&self) -> &Entries {
        &self.entries
    }

    /// Restores a scheduler from the stored entries, and describes how it differs from the live
    /// scheduler. `None` if there is no difference.
    pub fn unstored(&self, now: Now) -> Option<String> {
        let live = self.services.as_ref()?;
        let next = successor::restore(&self.config, now, &self.entries);
        next.and_then(|next| successor::compare_services(live, &next, now))
            .err()
    }

    /// The scheduler that an election or a rescue would start now. `None` during a real rescue.
    pub fn successor(&self, now: Now, term: u64, is_rescue: bool) -> Option<Services> {
        let mut entries = self.entries.clone();
        if entries.contains_key(RESCUED) {
            return None;
        }
        if is_rescue {
            entries.insert(RESCUED.into(), Arc::from(wire::encode(&now.wall)));
        }
        let rng = Rng::from_seed(term, "successor");
        Services::restore(&self.config, now, term, rng, &entries).ok()
    }

    /// The view of the group. Whether a task is ready may be outdated, because that is not stored.
    pub fn listing(&self) -> Option<&SiteView> {
        let services = self.services()?;
        Some(
            self.listing
                .get_or_init(|| site_view(services, self.config.volume_limits.each_mib)),
        )
    }

    /// Lets the scheduler handle an input, and records the writes of its step.
    fn run(
        &mut self,
        step: &mut Step<Output>,
        input: impl FnOnce(&mut Services, &mut Step<Output>),
    ) {
        if let Some(services) = &mut self.services {
            input(services, step);
        }
        self.record(step);
    }

    fn record(&mut self, step: &Step<Output>) {
        if step.writes.is_empty() {
            return;
        }
        successor::store(&mut self.entries, step);
        self.writes += 1;
        self.listing.take();
        let has_written = |prefix: &str| step.writes.keys().any(|key| key.starts_with(prefix));
        if has_written("step:operation:") {
            self.record_writes += 1;
        }
        if has_written("definition:") || has_written("revision:") {
            self.definition_writes += 1;
        }
    }

    /// Passes a request on, and checks it by the rules for its kind.
    fn ask(&mut self, now: Now, request: Request, step: &mut Step<Output>) -> Option<Answer> {
        let services = self.services.as_mut()?;
        if self.verdict.is_ok() {
            self.verdict = plans::volumes::check(services, now, &request);
        }
        let (answer, verdict) = match request {
            // The rules describe copies on other hosts, and not those in a place.
            Request::Backups(own) if services.backup_place().is_none() => {
                let before = Lists::before(services, now, &own);
                let answer = services.on_request(now, Request::Backups(own.clone()), step);
                let verdict = match &answer {
                    Ok(reply) => (self.backup_rules).check(services, now, &own, reply, &before),
                    Err(_) => Ok(()),
                };
                (answer, verdict)
            }
            Request::Apply { ref key, .. } => {
                let key = key.clone();
                let stored = Stored {
                    config: &self.config,
                    entries: &self.entries,
                };
                let verdict = plans::check(services, stored, now, &request);
                let answer = services.on_request(now, request, step);
                if let (Some(key), Ok(Reply::Applied(plan))) = (key, &answer)
                    && plan.changed.as_ref().is_some_and(|one| !one.is_unchanged)
                {
                    self.applied.push((key, Receipt::of(plan)));
                }
                (answer, verdict)
            }
            _ => (services.on_request(now, request, step), Ok(())),
        };
        if self.verdict.is_ok() {
            self.verdict = verdict;
        }
        Some(answer)
    }

    fn decide(
        &mut self,
        now: Now,
        order: Arc<Order>,
        request: Request,
        step: &mut Step<Output>,
    ) -> Option<Answer> {
        let services = self.services()?;
        let before = self.listing()?.clone();
        let operations = operations_of(services, now);
        let backups = services.backups();
        let is_searching = services.is_searching();
        let preview = dry_run_of(&request).and_then(|dry_run| self.ask(now, dry_run, step));
        let answer = self.ask(now, request.clone(), step)?;
        if matches!(answer, Ok(Reply::Repeated(_))) {
            // The first attempt was the decision.
            return Some(answer);
        }
        let decision = Decision {
            order,
            request,
            before,
            operations,
            backups,
            evacuated: self.evacuated.clone(),
            is_searching,
            preview,
            answer: answer.clone(),
            after: file_of(self.services()?),
            failed_apps: failed_apps(&answer, step),
        };
        self.decisions.push(decision);
        Some(answer)
    }
}

impl AppScheduler for Watched {
    fn scheduler(&self) -> Option<&Services> {
        self.services()
    }

    fn wrap(request: Request) -> Call {
        Call::of(request)
    }
}

impl Replicated for Watched {
    type Config = Config;
    type Request = Call;
    /// The scheduler's response, or `None` for a rescue and for requests that arrive after it.
    type Answer = Option<Answer>;
    type Output = Output;

    fn restore(
        config: &Config,
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Watched, DecodeError> {
        Ok(Watched {
            decisions: Vec::new(),
            applied: Vec::new(),
            verdict: Ok(()),
            is_rescued: entries.contains_key(RESCUED),
            writes: 0,
            record_writes: 0,
            definition_writes: 0,
            services: Some(Services::restore(config, now, term, rng, entries)?),
            entries: entries.clone(),
            config: config.clone(),
            backup_rules: BackupRules::default(),
            listing: OnceCell::new(),
            evacuated: BTreeSet::new(),
        })
    }

    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step<Output>) {
        self.backup_rules.on_event(event);
        let zoned = with_zones(event);
        let event = zoned.as_ref().unwrap_or(event);
        self.run(step, |services, step| services.on_event(now, event, step));
    }

    fn on_request(&mut self, now: Now, call: Call, step: &mut Step<Output>) -> Option<Answer> {
        let answer = match call {
            Call::Request(request, Some(order)) => self.decide(now, order, request, step),
            Call::Request(request, None) => self.ask(now, request, step),
            Call::Rescue(backup) => {
                self.services = None;
                (self.entries.keys()).for_each(|key| step.delete(key.clone()));
                for (key, value) in backup.iter() {
                    step.put(key.clone(), value.to_vec());
                }
                step.put(RESCUED.into(), wire::encode(&now.wall));
                None
            }
        };
        self.record(step);
        answer
    }

    fn grows_state(call: &Call) -> bool {
        matches!(call, Call::Request(request, _) if Services::grows_state(request))
    }

    fn on_region(&mut self, region: Option<&str>) {
        if let Some(services) = &mut self.services {
            services.on_region(region);
        }
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step<Output>) {
        self.run(step, |services, step| {
            services.on_claims(now, statuses, step);
        });
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Step<Output>) {
        let agents = directives.evacuations.iter().flat_map(|one| &one.agents);
        self.evacuated = agents.cloned().collect();
        self.run(step, |services, step| {
            services.on_directives(now, directives, step);
        });
    }

    fn report_progress(&self, now: Now, directives: &Directives) -> SchedulerReport {
        match &self.services {
            Some(services) => services.report_progress(now, directives),
            // Without progress for a step, the master waits for the next leader.
            None => SchedulerReport::default(),
        }
    }

    fn on_tick(&mut self, now: Now, step: &mut Step<Output>) {
        self.run(step, |services, step| services.on_tick(now, step));
    }

    fn deadline(&self) -> Option<Time> {
        self.services.as_ref()?.deadline()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.services.iter().flat_map(Services::tasks).collect()
    }

    const INVARIANTS: &'static [Invariant<Watched>] = &[Invariant {
        id: "site.services-keep-their-invariants",
        why: "All invariants of the services scheduler hold.",
        cost: Cost::Linear,
        holds: |state| {
            let all = state.services.iter();
            let mut found =
                all.flat_map(|one| invariant::check(Services::INVARIANTS, one, Cost::Linear));
            found
                .next()
                .map_or(Ok(()), |first| Err(format!("{first:?}")))
        },
    }];
}
