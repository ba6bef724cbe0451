//! Handles operators' requests about the weights of roles.

use super::super::Leading;
use super::super::out::Out;
use crate::registry::Operation;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::message::operator::{Refusal, WeightConfig};
use tepui_core::resources::{Role, Scalar};

pub(super) fn check(configs: &[WeightConfig]) -> Result<Operation, Refusal> {
    let mut weights = Vec::with_capacity(configs.len());
    for WeightConfig { role, weight } in configs {
        let text = role.trim();
        let refuse = |why: String| {
            let what = "Failed to validate update weights request JSON";
            Refusal::Invalid(alloc::format!("{what}{why}"))
        };
        let role = Role::new(text)
            .map_err(|why| refuse(alloc::format!(": Invalid role '{text}': {why}")))?;
        // A weight that rounds to zero would cause a division by zero.
        let scalar = Scalar::from_f64(*weight).ok();
        let scalar = scalar.filter(|scalar| !scalar.is_zero()).ok_or_else(|| {
            let what = alloc::format!(" for role '{text}': Invalid weight '{weight}'");
            refuse(match *weight > 0.0 {
                true => alloc::format!("{what}: Weights are from 0.001 to {}", Scalar::MAX),
                false => alloc::format!("{what}: Weights must be positive"),
            })
        })?;
        weights.push((role, scalar));
    }
    Ok(Operation::UpdateWeights { weights })
}

impl Leading {
    /// Applies changed weights. Existing offers were allocated under the old weights, so all offers
    /// are rescinded if any subscribed framework is in a role whose weight was set.
    pub(super) fn on_weights_updated(&mut self, weights: &[(Role, Scalar)], out: &mut Out<'_>) {
        for (role, weight) in weights {
            self.allocation.set_weight(role, *weight);
        }
        // The allocator knows at once if a role has no frameworks, which is usual for a new role.
        let allocator = self.allocation.allocator();
        if !weights.iter().any(|(role, _)| allocator.has_role(role)) {
            return;
        }
        let frameworks = self.frameworks.iter();
        let mut roles = frameworks.flat_map(|(_, framework)| &framework.info.roles);
        if roles.any(|role| weights.iter().any(|(other, _)| other.covers(role))) {
            drop(roles);
            let numbers: Vec<u64> = self.offers.iter().map(|(number, _)| number).collect();
            self.rescind(&numbers, out);
        }
    }
}
