//! Places tasks by offers: the core's own [`Allocator`] decides what each framework is offered, and
//! frameworks launch their waiting tasks on the offers.
//!
//! Machines are the allocator's agents. In each cycle, a framework shuffles its offers (their order
//! has no meaning), launches the first of its tasks that fit, and declines the rest permanently.
//! Frameworks without waiting tasks get no offers. The cycles end when there are no more offers. By
//! then, every task that still waits was compared with all resources that its framework may use,
//! and fits nowhere.
//!
//! The allocator only counts the sum of a machine's GPUs ([`offered`]). The framework checks how
//! much of each GPU is free.

use crate::PlanError;
use crate::cluster::offered::{self, Reserved};
use crate::frameworks::Frameworks;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::allocator::{Allocation, Allocator, Options};
use tepui_core::frameworks::Room;
use tepui_core::ids::AgentId;
use tepui_core::placement::{Free, Shape};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::SplitMix64;
use tepui_core::time::Time;

/// The refusal period for declined resources. It is longer than any replay, so they are not offered
/// again until the framework revives its offers.
const FOR_GOOD: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// How many tasks a framework launches on one offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaunchMode {
    /// The framework launches all waiting tasks that fit in the offer, as service schedulers do.
    AllThatFits,
    /// A framework launches only one task at a time, so that the allocator compares shares again
    /// after each launch. This is known as progressive filling.
    OneTask,
}

/// A task that was launched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Launch {
    /// The index of the framework that launched the task.
    pub framework: usize,
    /// The index of the task's shape.
    pub shape: usize,
    /// The index of the machine on which the task runs.
    pub place: usize,
}

/// An offer that a framework received.
#[derive(Debug)]
struct Offer {
    place: usize,
    room: Room,
    used: bool,
}

/// A cluster in which frameworks receive offers and launch their tasks on them.
#[derive(Debug)]
pub struct Offers<'a> {
    launch_mode: LaunchMode,
    shapes: &'a [Shape],
    asked: Vec<Resources>,
    free: Vec<Free>,
    /// The frameworks. Each waiting task is represented by the index of its shape.
    frameworks: Frameworks<usize>,
    random: SplitMix64,
    now: Time,
}

impl<'a> Offers<'a> {
    /// A cluster with these free and reserved resources by machine, and one framework for each of
    /// `roles`. All tasks must have one of `shapes`.
    ///
    /// # Errors
    /// If an amount is larger than the allocator supports.
    pub fn new(
        machines: Vec<(Free, &Reserved)>,
        roles: &[Role],
        shapes: &'a [Shape],
        launch_mode: LaunchMode,
        seed: u64,
    ) -> Result<Offers<'a>, PlanError> {
        let asked = shapes.iter().map(offered::task);
        let agents = machines
            .iter()
            .enumerate()
            .map(|(place, (free, reserved))| {
                let name = format!("{place:07}");
                let id = AgentId::new(&name).expect("digits are an id");
                Ok((id, offered::amounts_of(&name, free, reserved)?))
            });
        let ids = (0..).map(|number| format!("{number:07}"));
        let roles = ids.zip(roles.iter().cloned());
        Ok(Offers {
            launch_mode,
            shapes,
            asked: asked.collect::<Result<_, _>>()?,
            frameworks: Frameworks::new(Options::default(), seed, agents, roles)?,
            random: SplitMix64::new(seed),
            now: Time::ZERO,
            free: machines.into_iter().map(|(free, _)| free).collect(),
        })
    }

    /// The allocator, for example to set weights and quota.
    pub fn allocator(&mut self) -> &mut Allocator {
        &mut self.frameworks.allocator
    }

    /// Adds a waiting task to a framework.
    pub fn arrive(&mut self, framework: usize, shape: usize) {
        assert!(shape < self.shapes.len(), "one of the shapes");
        self.frameworks.all[framework].waiting.push(shape);
    }

    /// Runs allocation cycles until there are no more offers. Tasks that still wait then fit
    /// nowhere: they are removed, and their number is returned.
    pub fn settle(&mut self, mut launched: impl FnMut(Launch, &Free)) -> usize {
        (0..self.frameworks.all.len()).for_each(|one| self.frameworks.update(one));
        let mut cycle = Vec::new();
        // This loop ends, because in every cycle a task is launched, or a framework declines a
        // machine permanently.
        while self
            .frameworks
            .all
            .iter()
            .any(|one| !one.waiting.is_empty())
        {
            self.now = self.now + Options::default().allocation_interval;
            self.frameworks.allocator.allocate(self.now, &mut cycle);
            if cycle.is_empty() {
                break;
            }
            for (framework, offers) in self.received(&mut cycle) {
                self.use_offers(framework, offers, &mut launched);
            }
        }
        let mut given_up = 0;
        for number in 0..self.frameworks.all.len() {
            given_up += std::mem::take(&mut self.frameworks.all[number].waiting).len();
            self.frameworks.update(number);
        }
        given_up
    }

    /// Groups the offers of one allocation cycle by framework, and shuffles them.
    fn received(&mut self, cycle: &mut Vec<Allocation>) -> BTreeMap<usize, Vec<Offer>> {
        let mut received: BTreeMap<usize, Vec<Offer>> = BTreeMap::new();
        for allocation in cycle.drain(..) {
            let framework = allocation.framework.slot() as usize;
            received.entry(framework).or_default().push(Offer {
                place: allocation.agent.slot() as usize,
                room: Room::new(&allocation.resources),
                used: false,
            });
        }
        for offers in received.values_mut() {
            for last in (1..offers.len()).rev() {
                offers.swap(last, self.random.below(last + 1));
            }
        }
        received
    }

    fn use_offers(
        &mut self,
        number: usize,
        mut offers: Vec<Offer>,
        launched: &mut impl FnMut(Launch, &Free),
    ) {
        let mut waiting = std::mem::take(&mut self.frameworks.all[number].waiting);
        // Skip shapes that already failed to fit.
        let mut hopeless = Vec::new();
        waiting.retain(|shape| {
            if hopeless.contains(shape) {
                return true;
            }
            let Some(place) = self.launch(*shape, &mut offers) else {
                hopeless.push(*shape);
                return true;
            };
            let launch = Launch {
                framework: number,
                shape: *shape,
                place,
            };
            launched(launch, &self.free[place]);
            false
        });
        self.frameworks.all[number].waiting = waiting;
        self.give_back(number, offers);
        self.frameworks.update(number);
    }

    /// Launches a task of this shape on the first offer on which it fits. Returns the index of that
    /// offer's machine, or `None` if the task fits on no offer.
    fn launch(&mut self, shape: usize, offers: &mut [Offer]) -> Option<usize> {
        let asked = &self.shapes[shape];
        for offer in offers {
            let free = &mut self.free[offer.place];
            let sated = offer.used && self.launch_mode == LaunchMode::OneTask;
            if sated || !free.fits(asked) || offer.room.take(&self.asked[shape]).is_none() {
                continue;
            }
            free.take(asked, free.usual_devices(asked));
            offer.used = true;
            return Some(offer.place);
        }
        None
    }

    /// Returns unused resources to the allocator. They are declined permanently, unless the
    /// framework launches only one task on each offer and may use the rest later.
    fn give_back(&mut self, number: usize, offers: Vec<Offer>) {
        for offer in offers {
            let left = offer.room.left().clone();
            if left.is_empty() {
                continue;
            }
            let again = offer.used && self.launch_mode == LaunchMode::OneTask;
            let refuse = (!again).then_some(FOR_GOOD);
            self.frameworks
                .give_back((self.now, number, offer.place), left, refuse);
        }
    }
}
