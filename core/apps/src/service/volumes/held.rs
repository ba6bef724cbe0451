//! Keeps an instance stopped while a procedure copies its volume. The instance still counts as
//! missing and keeps its claim on the volume, so it starts neither there nor on another one.

use super::{Context, Service};
use crate::api::KillCause;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::procedure::ProcedureId;

impl Service {
    /// The volumes on which no task is launched, each with the procedure that holds it.
    pub fn held_volumes(&self) -> &BTreeMap<Arc<str>, ProcedureId> {
        &self.held_volumes
    }

    /// The app does not store this: the procedure's record does.
    pub fn hold_volume(&mut self, key: &Arc<str>, procedure: &ProcedureId) {
        self.held_volumes.insert(Arc::clone(key), procedure.clone());
    }

    /// Like [`Self::hold_volume`], and also kills the task on the volume.
    pub fn stop_and_hold(&mut self, key: &Arc<str>, procedure: &ProcedureId, cx: &mut Context<'_>) {
        self.hold_volume(key, procedure);
        if let Some(task) = self.task_on(key).cloned() {
            self.kill(&task.id, KillCause::Requested, cx);
        }
    }

    pub fn release_volume(&mut self, key: &str) {
        self.held_volumes.remove(key);
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    /// Whether an instance runs on this attached volume, or is going to.
    pub fn needs_volume(&self, key: &Arc<str>) -> bool {
        match self.task_on(key) {
            Some(task) => task.kill != Some(KillCause::Scaled),
            None if self.wanted() == 0 => false,
            None if self.has_identity() => !self.is_surplus_number(self.number_of(key)),
            None => !self.surplus_reservations(self.wanted()).contains(key),
        }
    }

    pub(in crate::service) fn why_volume_is_held(&self) -> Option<String> {
        let (key, procedure) = self.held_volumes.first_key_value()?;
        Some(format!(
            "An instance is stopped while the operation {procedure} copies its volume {key}."
        ))
    }
}
