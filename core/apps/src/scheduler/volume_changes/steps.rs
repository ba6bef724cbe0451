//! Names the steps that a change of volumes waits for, or whose work it undoes.

use crate::api::{Successor, VolumeChange, VolumeCondition, VolumeEffect, VolumeWork};
use crate::definition::PathId;
use crate::procedures::{current_until, earliest};
use crate::scheduler::Services;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Rights};
use tepui_core::time::Wall;

impl Services {
    /// The effect on steps of a change that has the other `effects`. It names only steps that a
    /// caller with these permissions may see.
    pub(super) fn effect_on_steps(
        &self,
        change: &VolumeChange,
        effects: &[VolumeEffect],
        rights: &Rights,
        now: Wall,
    ) -> Option<VolumeEffect> {
        let apps = self.apps_for_volumes();
        let visible = |mut steps: Vec<PathId>| {
            steps.retain(|id| rights.allows(Action::ViewApps, &Object::app(id.as_str())));
            (!steps.is_empty()).then_some(steps)
        };
        let undone = |owners: &[&PathId], since| {
            // A step's end may be ahead of this leader's clock.
            let steps = apps.steps_between(owners, since, Wall(i64::MAX), now);
            visible(steps).map(VolumeEffect::UndoSteps)
        };
        match (change, effects.first()?) {
            (VolumeChange::TakeBack { owner, .. }, _) => {
                let times = effects.iter().filter_map(|effect| match effect {
                    VolumeEffect::Recover(copy) => Some(match copy.condition {
                        // When such a volume was found or created says nothing about its data.
                        VolumeCondition::Unknown | VolumeCondition::Spare => None,
                        _ => copy.kept_since,
                    }),
                    _ => None,
                });
                undone(&[owner], earliest(times))
            }
            (VolumeChange::Delete { owner, .. } | VolumeChange::SetAside { owner, .. }, _) => {
                let is_replaced = effects.iter().any(|effect| {
                    matches!(effect, VolumeEffect::Continue(next) if *next != Successor::NotNeeded)
                });
                is_replaced.then(|| undone(&[owner], None)).flatten()
            }
            (VolumeChange::Start(order), VolumeEffect::Start(plan)) => {
                let owners = Vec::from_iter(plan.copies.iter().map(|copy| &copy.app));
                match order.work {
                    VolumeWork::Test(_) => None,
                    VolumeWork::Restore { .. } => {
                        let copies = plan.copies.iter();
                        let times =
                            copies.map(|one| current_until(&one.app, one.backup.as_deref()));
                        undone(&owners, earliest(times))
                    }
                    VolumeWork::Convert { ref from, .. } => {
                        visible(apps.running_steps(&[from])).map(VolumeEffect::AwaitSteps)
                    }
                    VolumeWork::Move { .. } | VolumeWork::MoveNamed { .. } => {
                        visible(apps.running_steps(&owners)).map(VolumeEffect::AwaitSteps)
                    }
                }
            }
            _ => None,
        }
    }
}
