//! The question that the allocator is asked to explain, including what the task needs.

use crate::allocator::{AgentIndex, FrameworkIndex};
use crate::resources::{Quantities, Ranges, Resource, Resources, Role, Value};
use alloc::string::String;
use alloc::vec::Vec;

/// What a task needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wanted {
    /// The amounts of scalar resources, such as CPUs and memory, that the task needs.
    pub amounts: Quantities,
    /// Ports that must be free, by number.
    pub ports: Ranges,
    /// How many ports the task needs in addition to `ports`. These may have any numbers.
    pub more_ports: u64,
    /// The accepted models of GPUs, as in the agents' attribute `gpu_model`. Empty: any model.
    pub gpu_models: Vec<String>,
}

impl Wanted {
    /// Requires these resources, with exactly these ports.
    #[must_use]
    pub fn exactly(resources: &Resources) -> Wanted {
        let mut ports = Ranges::default();
        for more in resources.iter().filter_map(ports_of) {
            ports = ports.checked_add(more).unwrap_or(ports);
        }
        Wanted {
            amounts: resources.quantities(),
            ports,
            ..Wanted::default()
        }
    }

    /// Requires the same amounts as these resources. The port numbers may differ, since a scheduler
    /// chooses them from the offer.
    #[must_use]
    pub fn like(resources: &Resources) -> Wanted {
        let wanted = Wanted::exactly(resources);
        Wanted {
            more_ports: wanted.ports.count(),
            ports: Ranges::default(),
            ..wanted
        }
    }

    /// Whether the resources in `items` contain all the specific ports that are wanted, plus
    /// `more_ports` other ports.
    pub(in crate::allocator) fn has_ports_in<'a>(
        &self,
        items: impl Iterator<Item = &'a Resource>,
    ) -> bool {
        if self.ports.is_empty() && self.more_ports == 0 {
            return true;
        }
        let mut found = 0;
        let mut count = 0_u64;
        for there in items.filter_map(ports_of) {
            found += there.intersection(&self.ports).count();
            count = count.saturating_add(there.count());
        }
        let wanted = self.ports.count();
        found == wanted && count - found >= self.more_ports
    }
}

fn ports_of(item: &Resource) -> Option<&Ranges> {
    match &item.value {
        Value::Ranges(ranges) if item.name() == "ports" => Some(ranges),
        _ => None,
    }
}

/// The content of an offer that its framework has not answered yet.
#[derive(Clone, Copy, Debug)]
pub struct Unanswered<'a> {
    /// The agent whose resources are offered.
    pub agent: AgentIndex,
    /// The framework that received the offer and has not answered it.
    pub framework: FrameworkIndex,
    /// What is offered.
    pub resources: &'a Resources,
}

/// A request to explain why a framework is offered nothing, or nothing that is large enough.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    /// The framework whose lack of offers is to be explained. `None` stands for a hypothetical new
    /// framework that accepts any offer.
    pub framework: Option<FrameworkIndex>,
    /// The role for which the framework is waiting for offers.
    pub role: &'a Role,
    /// What an offer must contain. `None`: any offer will do.
    pub wanted: Option<&'a Wanted>,
    /// All offers that are not answered yet, sorted by agent. The allocator does not distinguish
    /// them from resources in use.
    pub offers: &'a [Unanswered<'a>],
    /// Whether an agent has GPUs of a model in [`Wanted::gpu_models`].
    pub has_model: &'a dyn Fn(AgentIndex) -> bool,
}
