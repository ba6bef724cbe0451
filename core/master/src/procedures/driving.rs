//! Connects the procedures with the master's log, its elections and its readers.

use super::Procedures;
use super::context::Context;
use super::requests::check_support;
use crate::MasterNode;
use crate::log::{self, ChangeState};
use crate::state::MasterState;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::ids::MasterId;
use tepui_core::message::hosts::HostOrder;
use tepui_core::message::operator::Refusal;
use tepui_core::procedure::{ProcedureId, ProcedureView};
use tepui_core::time::Now;

/// The token of a procedure's request to remove a master is this plus the master's id. Drivers
/// count their tokens from zero.
const FIRST_TOKEN: u64 = 1 << 63;

impl MasterNode {
    /// The running and the latest ended procedures about hosts, the oldest first. `None` unless
    /// this master leads. Notes name tasks and apps, whatever the reader may see.
    #[must_use]
    pub fn procedures(&self) -> Option<Vec<ProcedureView>> {
        match &self.state {
            MasterState::Leading(serving) => Some(serving.procedures.views()),
            _ => None,
        }
    }

    /// The order of a running procedure, if this master leads.
    #[must_use]
    pub fn procedure_order(&self, id: &ProcedureId) -> Option<&HostOrder> {
        match &self.state {
            MasterState::Leading(serving) => Some(&serving.procedures.running.get(id)?.order),
            _ => None,
        }
    }

    /// Checks whether a procedure about hosts could start, for the preview of one. Only the leader
    /// can tell.
    ///
    /// # Errors
    /// [`Refusal::Unsupported`], as for the start.
    pub fn check_procedure_support(&self) -> Result<(), Refusal> {
        match &self.state {
            MasterState::Leading(_) => check_support(&self.registry),
            _ => Ok(()),
        }
    }

    /// The procedures and their context, if this master leads.
    fn procedures_in_context(&mut self, now: Now) -> Option<(&mut Procedures, Context<'_>)> {
        let MasterState::Leading(serving) = &mut self.state else {
            return None;
        };
        let cx = Context {
            now,
            registry: &self.registry,
            log: &self.log,
            elections: &serving.elections,
            leading: &mut serving.leading,
            fx: &mut self.leading_fx,
        };
        Some((&mut serving.procedures, cx))
    }

    /// Sends the schedulers their directives.
    ///
    /// Call this in the step that elects a scheduler's instance. The directives then precede the
    /// entries on its connection, so it never takes replacements in flight for surplus tasks.
    pub(crate) fn direct_schedulers(&mut self, now: Now) {
        let Some((procedures, cx)) = self.procedures_in_context(now) else {
            return;
        };
        let mut all = Vec::new();
        for scheduler in cx.schedulers() {
            if scheduler.report.is_some() {
                let evacuations = procedures.evacuations(scheduler.framework_id, &cx);
                all.push((String::from(scheduler.name), evacuations));
            }
        }
        if let MasterState::Leading(serving) = &mut self.state {
            for (name, evacuations) in all {
                let fx = &mut self.leading_fx;
                serving.elections.direct(&name, evacuations, fx);
            }
        }
    }

    /// Reviews the procedures if that is due, and sends the schedulers their directives.
    pub(crate) fn review_procedures(&mut self, now: Now) {
        let Some((procedures, mut cx)) = self.procedures_in_context(now) else {
            return;
        };
        if procedures.deadline().is_none_or(|at| now.mono < at) {
            return;
        }
        let removed = procedures.review(&mut cx);
        self.direct_schedulers(now);
        for master in removed {
            let token = FIRST_TOKEN + u64::from(master.0);
            let change = log::Change::Remove(master);
            self.feed_log(now, log::Input::Change { token, change });
        }
    }

    /// Handles the log's answer to a procedure. Returns an answer that is for the driver.
    pub(crate) fn on_masters_change(
        &mut self,
        now: Now,
        token: u64,
        state: ChangeState,
    ) -> Option<ChangeState> {
        let Some(Ok(master)) = token.checked_sub(FIRST_TOKEN).map(u32::try_from) else {
            return Some(state);
        };
        if let MasterState::Leading(serving) = &mut self.state {
            let master = MasterId(master);
            serving.procedures.on_masters_change(now, master, state);
        }
        None
    }
}
