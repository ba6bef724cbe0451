//! Decides a question, with the waiting work, the held capacity and the unknown victims.

use super::{SITE_STEPS, all_preempt_freely};
use crate::orders::Question;
use crate::progress::Progress;
use crate::{Capacity, Cause, Preempted, Uncertainty, Verdict};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::model::ClaimState;
use tepui_core::placement::may_preempt;
use tepui_core::resources::{Resources, Role};
use tepui_export::Gap;

impl Capacity<'_> {
    /// The resources of the waiting work that competes with `subjects`, and that they cannot simply
    /// preempt.
    pub(crate) fn waiting_before(&self, subjects: &[Progress]) -> Resources {
        if all_preempt_freely(&self.agents, subjects) {
            return self.waiting_unyielding.clone();
        }
        if let [only] = subjects
            && !self.is_waited_for(&only.work.needs.accepted_roles)
        {
            return Resources::EMPTY;
        }
        self.waiting.clone()
    }

    /// Whether waiting work may use the resources of the `accepted` roles of an app.
    fn is_waited_for(&self, accepted: &[Role]) -> bool {
        let export = self.agents.export;
        if accepted.is_empty() || accepted.iter().any(Role::is_any) || !export.gaps.is_empty() {
            return true;
        }
        // The export lists a waiting task under only one of its framework's roles.
        let others = export.frameworks.iter().filter(|one| one.apps().is_none());
        let of_others = others.flat_map(|one| &one.info.roles);
        let failing = self.apps.iter().filter(|work| work.keeps_failing);
        let mut roles = (export.waiting_by_role.keys())
            .chain(of_others)
            .chain(failing.map(|work| &work.role));
        roles.any(|role| accepted.iter().any(|own| own.covers(role)))
    }

    /// Decides a question. It must also fit if the apps that keep failing come first, because they
    /// keep what their tasks free.
    pub(crate) fn decide(&self, question: Question<'_>) -> Verdict {
        let mut retrying = self.retrying.iter();
        let Some(rival) = retrying.find(|one| !question.has_app(&one.work)) else {
            return self.decide_with_holds(question);
        };
        let with_retries = Question {
            has_retries: true,
            ..question.clone()
        };
        let verdict = self.decide_with_holds(question);
        let is_at_risk = verdict.fits() && !self.decide_with_holds(with_retries).fits();
        if is_at_risk || verdict.depends_on_order() {
            return Verdict::CannotTell(Uncertainty::Retries(rival.work.name.clone()));
        }
        verdict
    }

    /// Decides a question, given the capacity that is held for other work.
    fn decide_with_holds(&self, mut question: Question<'_>) -> Verdict {
        let export = self.agents.export;
        let is_free_to_preempt = all_preempt_freely(&self.agents, &question.subjects);
        if is_free_to_preempt {
            // Such rivals lose again whatever they take first.
            let stays =
                |one: &Progress| one.goal.is_some() || !export.always_yields(&one.work.role);
            question.subjects.retain(stays);
        }
        if export.claims.is_empty() {
            return self.with_unknowns(&question, self.decide_orders(&question));
        }
        let others = self.others(&question);
        let mut with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
        let takes_idle = with_goal.all(|one| one.work.takes_idle_holds());
        let is_idle =
            |claim: &tepui_export::Claim, id: &AgentId| takes_idle && claim.gathering.contains(id);
        let holds = Vec::from_iter(export.claims.iter().filter(|claim| {
            // Free capacity is open to all who compete, so a hold is freed only if its claimant
            // has no rival.
            let mut competing = question.subjects.iter().chain(others.iter().copied());
            let is_usable = competing.all(|one| one.work.is_claimant(claim))
                || (is_free_to_preempt && export.always_yields(&claim.role));
            !is_usable && claim.holds().any(|(id, _)| !is_idle(claim, id))
        }));
        let Some(first) = holds.first() else {
            return self.with_unknowns(&question, self.decide_orders(&question));
        };
        let mut with_holds = question.clone();
        for claim in &holds {
            self.agents.spend(claim.held.len() as u64);
            for (id, held) in claim.holds().filter(|(id, _)| !is_idle(claim, id)) {
                if let Some(agent) = self.agents.index(id) {
                    with_holds.available.occupy(agent, &held, &claim.role);
                }
            }
        }
        let verdict = self.decide_orders(&with_holds);
        if matches!(verdict, Verdict::DoesNotFit(_)) && self.decide_orders(&question).fits() {
            // The hold may expire, or the other work may use it.
            return Verdict::CannotTell(Uncertainty::Held(export.claimant(first)));
        }
        self.with_unknowns(&question, verdict)
    }

    /// Withdraws a verdict that depends on a part of preemption which is not modelled.
    fn with_unknowns(&self, question: &Question<'_>, verdict: Verdict) -> Verdict {
        let uncertainty = match &verdict {
            Verdict::FitsByPreempting(victims) => (self.endangered_domain(question, victims.len()))
                .or_else(|| self.unknown_with_victims(question, victims)),
            _ if verdict.depends_on_order() => {
                let tasks = question.subjects.iter().map(Progress::missing).sum();
                self.endangered_domain(question, tasks)
            }
            Verdict::DoesNotFit(all) if all.iter().all(|one| one.cause != Cause::Blocked) => {
                self.unknown_with_shortfall(question)
            }
            Verdict::Fits | Verdict::DoesNotFit(_) | Verdict::CannotTell(_) => None,
        };
        uncertainty.map_or(verdict, Verdict::CannotTell)
    }

    fn unknown_with_victims(
        &self,
        question: &Question<'_>,
        victims: &[Preempted],
    ) -> Option<Uncertainty> {
        let export = self.agents.export;
        let marked = &export.operator.preemptible;
        let changing = self.advancing.iter().filter(|one| one.has_kills());
        for other in question.subjects.iter().chain(changing) {
            let preempts = |one: &Progress| may_preempt(marked, &one.work.role, &other.work.role);
            if !other.work.name.id.is_empty() && question.subjects.iter().any(preempts) {
                return Some(Uncertainty::PreemptibleApp(other.work.name.clone()));
            }
        }
        let mut with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
        if let Some(paused) = with_goal.find(|one| one.work.is_claim_paused && one.missing() > 0) {
            return Some(Uncertainty::ClaimPaused(paused.work.name.clone()));
        }
        let mut subjects = question.subjects.iter();
        if let Some(daemon) = subjects.find(|one| one.work.is_on_every_agent) {
            // The scheduler knows a full agent for certain only if it has a task there.
            let is_unseen = |victim: &&Preempted| {
                let agent = self.agents.index(&victim.agent_id);
                agent.is_some_and(|agent| self.instances[agent].is_empty())
            };
            if let Some(victim) = victims.iter().find(is_unseen) {
                let name = daemon.work.name.clone();
                return Some(Uncertainty::UnseenHost(name, victim.host.clone()));
            }
        }
        let rival = export.claims.iter().find(|claim| {
            matches!(claim.state, ClaimState::Pending | ClaimState::Resting)
                && !export.always_yields(&claim.role)
                && !self.apps.iter().any(|work| work.is_claimant(claim))
        })?;
        Some(Uncertainty::Claimed(export.claimant(rival)))
    }

    /// Returns an uncertainty if victims that are not modelled could fix a shortfall: those that
    /// are hidden, or that the master is stopping for other work.
    fn unknown_victims(&self, question: &Question<'_>) -> Option<Uncertainty> {
        let export = self.agents.export;
        let uncertainty = if export.gaps.contains(&Gap::HiddenPreemptible) {
            Uncertainty::Gap(Gap::HiddenPreemptible)
        } else {
            let mut claims = export.claims.iter();
            let claim = claims.find(|claim| claim.state == ClaimState::Preempting)?;
            Uncertainty::Claimed(export.claimant(claim))
        };
        let mut at_best = question.clone();
        if matches!(uncertainty, Uncertainty::Gap(_)) {
            let with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
            let own: BTreeSet<&Role> = with_goal.map(|one| &one.work.role).collect();
            at_best.available.release_possible_victims(&own);
        }
        for (agent, resources) in &self.agents.stopping {
            self.agents.spend(SITE_STEPS);
            if at_best.available.is_open(*agent) {
                at_best.available.release(*agent, resources);
            }
        }
        let is_hopeless = matches!(self.decide_orders(&at_best), Verdict::DoesNotFit(_));
        (!is_hopeless).then_some(uncertainty)
    }

    fn unknown_with_shortfall(&self, question: &Question<'_>) -> Option<Uncertainty> {
        let mut subjects = question.subjects.iter().filter(|one| one.goal.is_some());
        let work = &subjects.find(|one| one.work.makes_claims)?.work;
        if let Some(uncertainty) = self.unknown_victims(question) {
            return Some(uncertainty);
        }
        let has_victims = |agent: usize| !self.agents.all[agent].stoppable.is_empty();
        let mut homes = work.instances.iter().map(|instance| instance.agent);
        let mut idle = work.idle.iter();
        let may_grow = homes.any(has_victims)
            || idle.any(|one| self.agents.index(&one.agent.id).is_some_and(has_victims));
        let is_resized = !work.old.is_empty() || !work.idle.is_empty();
        (work.has_volumes() && is_resized && may_grow)
            .then(|| Uncertainty::GrowingReservation(work.name.clone()))
    }
}
