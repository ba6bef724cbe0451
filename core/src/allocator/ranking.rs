//! Ranks agents according to a placement policy. An agent's place in the ranking is recomputed
//! after its free resources or the cluster's typical tasks have changed.

use super::Allocator;
use super::order::{AgentOrder, CLASSES_MAX, CachedPlace, Place, measure};
use crate::placement::{Class, Mix};
use alloc::vec::Vec;

/// The classes of typical tasks are recomputed only once the number of added or removed tasks
/// reaches 1/16 of all tasks. This is done rarely, because every agent's position in the order of
/// offers must then be recomputed too.
const STALE_SHARE: u64 = 16;

impl Allocator {
    /// Updates the classes of typical tasks from the running tasks in `mix`, if the order of agents
    /// depends on them and enough tasks have changed.
    pub fn update_typical(&mut self, mix: &Mix) {
        let changes = mix.changes().wrapping_sub(self.places.seen);
        let stale = changes > 0 && changes * STALE_SHARE >= mix.total().unsigned_abs();
        if stale && self.options.agent_order.depends_on_tasks() {
            self.set_typical(&mix.classes(CLASSES_MAX));
            self.places.seen = mix.changes();
        }
    }

    /// Sets the classes of typical tasks, which some agent orders use to rank agents.
    pub fn set_typical(&mut self, classes: &[Class]) {
        assert!(
            classes.len() <= CLASSES_MAX,
            "ranking an agent takes time for each class"
        );
        if self.places.typical.classes() != classes {
            self.places.typical = measure(classes);
            self.places.version = self.places.version.wrapping_add(1);
        }
    }

    /// The classes of typical tasks.
    #[must_use]
    pub fn typical(&self) -> &[Class] {
        self.places.typical.classes()
    }

    /// The order in which agents are allocated.
    #[must_use]
    pub fn agent_order(&self) -> AgentOrder {
        self.options.agent_order
    }

    /// An agent's position in the order in which agents are offered, based on its currently free
    /// resources.
    pub(super) fn place(&mut self, slot: u32) -> Place {
        let agent = self.agents.at(slot);
        let free = agent.free_quantities.dense();
        let index = self.agents.index(slot);
        let places = &mut self.places;
        if places.by_slot.len() <= slot as usize {
            places.by_slot.resize(slot as usize + 1, None);
        }
        let version = places.version;
        let known = &mut places.by_slot[slot as usize];
        match known {
            Some(known)
                if (known.version, known.agent) == (version, index) && known.free == *free =>
            {
                known.place
            }
            _ => {
                let order = self.options.agent_order;
                let place = order.place(&agent.ledger.id, free, &places.typical);
                *known = Some(CachedPlace {
                    version,
                    agent: index,
                    free: *free,
                    place,
                });
                place
            }
        }
    }

    /// Sorts the agents in `slots` by their current positions in the allocation order.
    pub(super) fn in_order(&mut self, slots: &[u32]) -> Vec<u32> {
        let mut ordered: Vec<(Place, u32)> = Vec::with_capacity(slots.len());
        for slot in slots {
            ordered.push((self.place(*slot), *slot));
        }
        ordered.sort_unstable();
        ordered.into_iter().map(|(_, slot)| slot).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::allocator::{AgentIndex, FrameworkIndex, Options};
    use crate::ids::AgentId;
    use crate::placement::{Models, Shape};
    use crate::resources::{Resources, Role};
    use crate::rng::Rng;
    use crate::time::Time;
    use alloc::format;
    use alloc::string::{String, ToString};
    use alloc::vec;
    use core::time::Duration;

    fn allocator(order: &str, agents: &[&str]) -> Allocator {
        let options = Options {
            agent_order: order.parse().unwrap(),
            ..Options::default()
        };
        let mut allocator = Allocator::new(options, Rng::from_seed(7, "allocator"));
        for (number, total) in agents.iter().enumerate() {
            let id = AgentId::new(&format!("agent-{number}")).unwrap();
            let total: Resources = total.parse().unwrap();
            let agent = AgentIndex::nth(number);
            allocator.add_agent(agent, id, total, &[]).unwrap();
        }
        allocator
    }

    fn offered(allocator: &mut Allocator, after_s: u64) -> Vec<String> {
        let mut out = vec![];
        let now = Time::ZERO + Duration::from_secs(after_s);
        allocator.allocate(now, &mut out);
        let cpus = out
            .iter()
            .map(|offer| offer.resources.scalar("cpus").to_string());
        cpus.collect()
    }

    #[test]
    fn offers_come_in_the_order_of_agents() {
        let agents = [
            "cpus:4;mem:99",
            "cpus:1;mem:99",
            "cpus(a):3;mem:99",
            "cpus:2;mem:99",
        ];
        for (order, expected) in [
            ("bestfit", ["1", "2", "3", "4"]),
            ("worstfit", ["4", "3", "2", "1"]),
        ] {
            let mut allocator = allocator(order, &agents);
            let id = crate::ids::FrameworkId::new("f").unwrap();
            let framework = FrameworkIndex::nth(0);
            allocator
                .add_framework(framework, id, &[Role::new("a").unwrap()], &[])
                .unwrap();
            allocator.activate_framework(framework).unwrap();
            assert_eq!(offered(&mut allocator, 1), expected, "{order}");
        }
    }

    #[test]
    fn equals_keep_their_order_under_another_leader() {
        let agents = ["cpus:2;mem:99"; 6];
        let mut one = allocator("bestfit", &agents);
        let mut other = allocator("firstfit", &[]);
        for (slot, number) in (0..6).rev().enumerate() {
            let id = AgentId::new(&format!("agent-{number}")).unwrap();
            let agent = AgentIndex::nth(slot);
            other
                .add_agent(agent, id, agents[0].parse().unwrap(), &[])
                .unwrap();
        }
        let slots: Vec<u32> = (0..6).collect();
        let ids = |allocator: &mut Allocator| {
            let ordered = allocator.in_order(&slots);
            let ids = ordered
                .into_iter()
                .map(|slot| allocator.agents.at(slot).ledger.id.clone());
            ids.collect::<Vec<_>>()
        };
        assert_eq!(ids(&mut one), ids(&mut other));
    }

    #[test]
    fn what_is_typical_is_looked_at_when_enough_has_changed() {
        let mut mix = Mix::default();
        let shape = |text: &str| Shape::of(&text.parse().unwrap());
        let mut fgd = allocator("fgd", &[]);
        let mut best = allocator("bestfit", &[]);
        for _ in 0..100 {
            mix.add(shape("cpus:1"));
        }
        fgd.update_typical(&mix);
        best.update_typical(&mix);
        assert_eq!((fgd.typical().len(), best.typical().len()), (1, 0));
        for more in 1..=7 {
            mix.add(shape("cpus:2;gpus:1"));
            fgd.update_typical(&mix);
            // The classes are updated once a sixteenth of the tasks have changed. The seventh new
            // task reaches that threshold: 7 of 107.
            assert_eq!(fgd.typical().len(), if more < 7 { 1 } else { 2 });
        }
    }

    #[test]
    fn a_place_is_computed_again_when_something_changed() {
        let mut allocator = allocator("fgdx", &["cpus:2;mem:99;gpus:4", "cpus:8;mem:99;gpus:1"]);
        let class = |cpus: i64, gpus: u32| Class {
            cpu_milli: cpus * 1_000,
            gpu_milli: 1_000,
            gpus,
            models: Models::default(),
            count: 1,
        };
        let mut first = |classes: &[Class]| {
            allocator.set_typical(classes);
            assert_eq!(allocator.typical(), classes);
            allocator.in_order(&[0, 1])[0]
        };
        // The agent that cannot run the typical task is allocated first, so that the agent that can
        // run it stays free for such tasks.
        assert_eq!([first(&[class(1, 4)]), first(&[class(4, 0)])], [1, 0]);
    }
}
