//! Framework capabilities that determine which resources a framework is offered (Mesos'
//! `GPU_RESOURCES`, `REGION_AWARE`, `REVOCABLE_RESOURCES`, `SHARED_RESOURCES` and
//! `RESERVATION_REFINEMENT`).

use super::bits::Bits;
use crate::model::Capabilities;
use crate::resources::{ResourceKind, Resources};
use serde::{Deserialize, Serialize};

/// What a framework accepts besides ordinary resources in the masters' region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "five independent conditions")]
pub struct Accepts {
    /// Whether the framework accepts agents with GPUs.
    pub gpus: bool,
    /// Whether the framework accepts agents in other regions than the masters'.
    pub remote: bool,
    /// Whether the framework accepts revocable resources.
    pub revocable: bool,
    /// Whether the framework accepts shared volumes, which several tasks may use at once.
    pub shared: bool,
    /// Whether the framework accepts resources with refined reservations, that is, with more than
    /// one reservation in their stack.
    pub refined: bool,
}

impl Accepts {
    /// Accepts all resources.
    pub const EVERYTHING: Accepts = Accepts {
        gpus: true,
        remote: true,
        revocable: true,
        shared: true,
        refined: true,
    };

    /// What a framework with these capabilities accepts.
    #[must_use]
    pub const fn of(capabilities: &Capabilities) -> Accepts {
        Accepts {
            gpus: capabilities.gpu_resources,
            remote: capabilities.region_aware,
            revocable: capabilities.revocable_resources,
            shared: capabilities.shared_resources,
            refined: capabilities.reservation_refinement,
        }
    }

    /// Whether the framework accepts a resource of this kind.
    #[must_use]
    pub fn includes(self, kind: &ResourceKind) -> bool {
        (self.revocable || !kind.revocable)
            && (self.shared || !kind.shared)
            && (self.refined || kind.reservations.len() <= 1)
    }
}

/// Properties of an agent that prevent some frameworks from being offered all its resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Traits {
    /// The agent has GPUs.
    pub(super) gpus: bool,
    /// The agent is in another region than the masters.
    pub(super) remote: bool,
    /// The agent has revocable or shared resources, or refined reservations.
    pub(super) items: bool,
}

impl Traits {
    pub(super) const fn is_none(self) -> bool {
        !(self.gpus || self.remote || self.items)
    }

    /// Updates the properties for an agent whose total is now `total`.
    pub(super) fn with_total(self, total: &Resources) -> Traits {
        let plain = Accepts {
            revocable: false,
            shared: false,
            refined: false,
            ..Accepts::EVERYTHING
        };
        Traits {
            gpus: !total.scalar("gpus").is_zero(),
            items: total.iter().any(|item| !plain.includes(&item.kind)),
            ..self
        }
    }
}

/// The clients that accept agents with GPUs, and those that accept agents in other regions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Accepting {
    pub(super) gpus: Bits,
    pub(super) remote: Bits,
}

impl Accepting {
    pub(super) const fn new() -> Accepting {
        Accepting {
            gpus: Bits::new(),
            remote: Bits::new(),
        }
    }

    /// Records what a client accepts; `None` if the client was removed.
    pub(super) fn note(&mut self, client: u32, accepts: Option<Accepts>) {
        self.gpus
            .put(client, accepts.is_some_and(|accepts| accepts.gpus));
        self.remote
            .put(client, accepts.is_some_and(|accepts| accepts.remote));
    }
}
