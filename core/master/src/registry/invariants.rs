use super::registry::Registry;
use super::{frameworks, schedulers};
use alloc::format;
use alloc::string::String;
use tepui_core::invariant::{Cost, Invariant};

/// Invariants of every replica's registry.
pub const INVARIANTS: &[Invariant<Registry>] = &[
    Invariant {
        id: "registry.version-counts-batches",
        why: "Every batch that took effect increases the registry's version by one, and the first \
              one records a leader.",
        cost: Cost::Constant,
        holds: |registry| match (registry.version, &registry.leader) {
            (0, None) | (1.., Some(_)) => Ok(()),
            (version, leader) => Err(format!("version {version} with leader {leader:?}")),
        },
    },
    Invariant {
        id: "registry.agent-sets-disjoint",
        why: "An agent is in at most one of the sets admitted, unreachable, gone and removed. A \
              removed agent is never admitted again under its id.",
        cost: Cost::Linear,
        holds: sets_disjoint,
    },
    Invariant {
        id: "registry.agents-under-their-ids",
        why: "Every agent is stored under the id in its own description.",
        cost: Cost::Linear,
        holds: under_their_ids,
    },
    Invariant {
        id: "registry.one-id-per-registration",
        why: "A first registration gets exactly one id, however often it is repeated.",
        cost: Cost::Linear,
        holds: one_id_per_registration,
    },
    Invariant {
        id: "registry.framework-ends-are-final",
        why: "A framework that was torn down, or whose failover timeout expired, is never also \
              recorded as absent.",
        cost: Cost::Linear,
        holds: |registry| frameworks::ends_are_final(&registry.frameworks),
    },
    Invariant {
        id: "registry.operators-words-are-sound",
        why: "Drain and deactivation marks refer to agents of the cluster. Quotas are set on \
              top-level roles, with guarantees within their limits. The machines match the \
              maintenance schedule.",
        cost: Cost::Linear,
        holds: |registry| registry.operator_flaw().map_or(Ok(()), Err),
    },
    Invariant {
        id: "registry.schedulers-are-bounded",
        why: "The number of replicated schedulers and the size of their entries are bounded, and \
              each size equals a recount.",
        cost: Cost::Linear,
        holds: |registry| schedulers::are_bounded(&registry.schedulers),
    },
];

fn sets_disjoint(registry: &Registry) -> Result<(), String> {
    let sets = |id| {
        usize::from(registry.admitted.contains_key(id))
            + usize::from(registry.unreachable.contains_key(id))
            + usize::from(registry.gone.contains_key(id))
            + usize::from(registry.removed.contains(id))
    };
    let mut ids = registry
        .unreachable
        .keys()
        .chain(registry.gone.keys())
        .chain(registry.removed.iter());
    let twice = ids.find(|id| sets(id) > 1);
    twice.map_or(Ok(()), |id| Err(format!("agent {id} is in two sets")))
}

fn under_their_ids(registry: &Registry) -> Result<(), String> {
    let unreachable = registry
        .unreachable
        .iter()
        .map(|(id, u)| (id, &u.admission));
    registry
        .admitted
        .iter()
        .chain(unreachable)
        .find(|(id, admission)| admission.info.id.as_ref() != Some(id))
        .map_or(Ok(()), |(id, admission)| {
            Err(format!("{:?} is recorded under {id}", admission.info.id))
        })
}

fn one_id_per_registration(registry: &Registry) -> Result<(), String> {
    let unreachable = registry.unreachable.values().map(|u| &u.admission);
    let mut with_nonce = 0;
    for admission in registry.admitted.values().chain(unreachable) {
        let Some(nonce) = admission.nonce else {
            continue;
        };
        with_nonce += 1;
        if registry.registered_as(nonce) != admission.info.id.as_ref() {
            return Err(format!(
                "registration {nonce} of {:?} is remembered as of {:?}",
                admission.info.id,
                registry.registered_as(nonce)
            ));
        }
    }
    if with_nonce != registry.registrations.len() {
        return Err(format!(
            "{with_nonce} agents registered, {} registrations are remembered",
            registry.registrations.len()
        ));
    }
    Ok(())
}
