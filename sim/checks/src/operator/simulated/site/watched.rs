//! A wrapper around the app scheduler that records its state just before each order, so that the
//! response can be judged exactly.

use super::super::rescuable::{Input, Rescuable};
use super::view::{file_of, site_view};
use crate::operator::model::{Order, SiteFile, SiteView};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::{Cost, Invariant};
use tepui_core::message::directives::{Directives, SchedulerReport};
use tepui_core::model::ClaimStatus;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, RESCUED, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_services::{
    Answer, BackupView, Config, Output, ProcedureRequest, Request, Services, VolumeProcedure,
};

/// A request, with the operator's order if it is for one.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(super) order: Option<Arc<Order>>,
    pub(super) input: Input,
}

impl Call {
    pub(super) fn of(request: Request) -> Call {
        Call {
            order: None,
            input: Input::Request(request),
        }
    }
}

/// How the leader has handled an order. The result may never be stored.
#[derive(Debug)]
pub(super) struct Decision {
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
}

#[derive(Debug)]
pub(crate) struct Watched {
    pub(super) inner: Rescuable,
    pub(super) decisions: Vec<Decision>,
    /// How many steps have written the record of an operation.
    pub(super) record_writes: u64,
    /// Whether it has started from a backup of the masters.
    pub(super) is_rescued: bool,
    /// The view as of the last write.
    listing: OnceCell<SiteView>,
    /// How many steps have written anything.
    pub(super) writes: u64,
    evacuated: BTreeSet<AgentId>,
    config: Config,
}

fn dry_run_of(request: &Request) -> Option<Request> {
    let mut copy = request.clone();
    match &mut copy {
        Request::Apply { intent, .. } => return Some(Request::plan(intent.clone())),
        Request::Procedures(ProcedureRequest::Start(order)) => Arc::make_mut(order).dry_run = true,
        _ => return None,
    }
    Some(copy)
}

impl Watched {
    /// The scheduler that an election or a rescue would start now. `None` during a real rescue.
    pub(super) fn successor(&self, now: Now, term: u64, is_rescue: bool) -> Option<Services> {
        let mut entries = self.inner.entries().clone();
        if entries.contains_key(RESCUED) {
            return None;
        }
        if is_rescue {
            entries.insert(RESCUED.into(), Arc::from(wire::encode(&now.wall)));
        }
        let rng = Rng::from_seed(term, "successor");
        Services::restore(&self.config, now, term, rng, &entries).ok()
    }

    pub(super) fn services(&self) -> Option<&Services> {
        self.inner.services()
    }

    /// The view of the site. Whether a task is ready may be outdated, because that is not stored.
    pub(super) fn listing(&self) -> Option<&SiteView> {
        let services = self.services()?;
        Some(
            self.listing
                .get_or_init(|| site_view(services, self.config.volume_limits.each_mib)),
        )
    }

    fn count_writes(&mut self, step: &Step<Output>) {
        if step.writes.is_empty() {
            return;
        }
        self.writes += 1;
        self.listing.take();
        let mut keys = step.writes.keys();
        if keys.any(|key| key.starts_with("step:operation:")) {
            self.record_writes += 1;
        }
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
        let operations = services.procedures(now);
        let backups = services.backups();
        let is_searching = services.is_searching();
        let mut send = |request| self.inner.on_request(now, Input::Request(request), step);
        let preview = dry_run_of(&request).and_then(&mut send);
        let answer = send(request.clone())?;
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
        };
        self.decisions.push(decision);
        Some(answer)
    }
}

impl Replicated for Watched {
    type Config = Config;
    type Request = Call;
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
            inner: Rescuable::restore(config, now, term, rng, entries)?,
            decisions: Vec::new(),
            record_writes: 0,
            is_rescued: entries.contains_key(RESCUED),
            listing: OnceCell::new(),
            writes: 0,
            evacuated: BTreeSet::new(),
            config: config.clone(),
        })
    }

    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step<Output>) {
        self.inner.on_event(now, event, step);
        self.count_writes(step);
    }

    fn on_request(&mut self, now: Now, call: Call, step: &mut Step<Output>) -> Option<Answer> {
        let answer = match (call.order, call.input) {
            (Some(order), Input::Request(request)) => self.decide(now, order, request, step),
            (_, input) => self.inner.on_request(now, input, step),
        };
        self.count_writes(step);
        answer
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step<Output>) {
        self.inner.on_claims(now, statuses, step);
        self.count_writes(step);
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Step<Output>) {
        let agents = directives.evacuations.iter().flat_map(|one| &one.agents);
        self.evacuated = agents.cloned().collect();
        self.inner.on_directives(now, directives, step);
        self.count_writes(step);
    }

    fn report_progress(&self, now: Now, directives: &Directives) -> SchedulerReport {
        self.inner.report_progress(now, directives)
    }

    fn on_tick(&mut self, now: Now, step: &mut Step<Output>) {
        self.inner.on_tick(now, step);
        self.count_writes(step);
    }

    fn deadline(&self) -> Option<Time> {
        self.inner.deadline()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.inner.tasks()
    }

    const INVARIANTS: &'static [Invariant<Watched>] = &[Invariant {
        id: "site.services-keep-their-invariants",
        why: "All invariants of the services scheduler hold.",
        cost: Cost::Linear,
        holds: |state| (Rescuable::INVARIANTS[0].holds)(&state.inner),
    }];
}
