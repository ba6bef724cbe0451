//! Finds recently added tasks by a hash of their id. Most messages concern such a task, and a
//! search among millions of sorted ids misses the processor's cache many times.

use alloc::vec::Vec;
use tepui_core::ids::TaskId;
use tepui_core::rng::mix;

/// Fewer tasks than this get no table.
const TASKS_MIN: usize = 1_024;

const PLACES_PER_TASK: usize = 4;
const PLACES_MAX: usize = 1 << 18;

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    /// The upper half of the id's hash.
    tag: u32,
    slot: u32,
}

/// A table of guesses, in which a new task may displace an older one. The caller verifies each
/// guess, so the table never needs to be told that a task was removed.
#[derive(Clone, Debug, Default)]
pub struct Recent {
    places: Vec<Place>,
}

impl Recent {
    /// Notes the slot of a new task. `tasks` is the number of all tasks.
    pub fn note(&mut self, id: &TaskId, slot: u32, tasks: usize) {
        if tasks < TASKS_MIN {
            return;
        }
        let wanted = (PLACES_PER_TASK * tasks).next_power_of_two();
        if self.places.len() < wanted.min(PLACES_MAX) {
            self.places = alloc::vec![Place::default(); wanted.min(PLACES_MAX)];
        }
        let (at, tag) = self.locate(id);
        self.places[at] = Place { tag, slot };
    }

    /// The slot in which a task with this id probably is, or was.
    pub fn guess(&self, id: &TaskId) -> Option<u32> {
        if self.places.is_empty() {
            return None;
        }
        let (at, tag) = self.locate(id);
        let place = self.places[at];
        (place.tag == tag).then_some(place.slot)
    }

    /// The index and the tag for an id. The number of places must be a power of two.
    fn locate(&self, id: &TaskId) -> (usize, u32) {
        let (words, rest) = id.as_str().as_bytes().as_chunks::<8>();
        let mut last = 0;
        for byte in rest {
            last = last << 8 | u64::from(*byte);
        }
        let mut hash = mix(last);
        for word in words {
            hash = mix(hash ^ u64::from_le_bytes(*word));
        }
        (hash as usize & (self.places.len() - 1), (hash >> 32) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Arrival, Tasks};
    use super::*;
    use crate::leading::Config;
    use alloc::string::String;
    use alloc::sync::Arc;
    use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
    use tepui_core::ids::AgentId;
    use tepui_core::model::{TaskInfo, TaskState};
    use tepui_core::resources::Resources;
    use tepui_core::time::Wall;

    fn id(number: u32) -> TaskId {
        TaskId::format(format_args!("task-{number:07}")).unwrap()
    }

    fn add(tasks: &mut Tasks, framework: FrameworkIndex, number: u32) -> TaskIndex {
        let info = TaskInfo {
            task_id: id(number),
            name: String::new(),
            agent_id: AgentId::new("agent").unwrap(),
            resources: Resources::EMPTY,
            executor: None,
            command: None,
            data: Arc::default(),
            labels: Vec::new(),
            kill_grace: None,
            verbatim: Arc::default(),
            mounts: Vec::new(),
        };
        let arrival = Arrival {
            info: Arc::new(info),
            state: TaskState::Staging,
            reported: TaskState::Staging,
            awaiting: None,
            charged: false,
            only_reported: false,
        };
        tasks.insert(framework, AgentIndex::nth(0), arrival, Wall(0))
    }

    #[test]
    fn most_recent_tasks_need_no_search() {
        let mut recent = Recent::default();
        for number in 0..20_000 {
            recent.note(&id(number), number, 1_000_000);
        }
        let found = (0..20_000).filter(|number| recent.guess(&id(*number)) == Some(*number));
        assert!(found.count() > 18_000);
    }

    #[test]
    fn a_wrong_guess_never_finds_another_task() {
        let mut tasks = Tasks::new(&Config::default());
        let [first, second] = [0, 1].map(FrameworkIndex::nth);
        let all: Vec<_> = (0..2_000).map(|it| add(&mut tasks, first, it)).collect();
        let namesake = add(&mut tasks, second, 1_998);
        tasks.detach(all[1_999]);
        tasks.remove(all[1_999], Wall(0));
        assert_eq!(tasks.find(first, &id(1_999)), None);
        let successor = add(&mut tasks, first, 2_000);
        assert_eq!(successor.slot(), all[1_999].slot());

        assert_eq!(tasks.find(first, &id(1_999)), None);
        assert_eq!(tasks.find(second, &id(2_000)), None);
        assert_eq!(tasks.find(first, &id(2_000)), Some(successor));
        assert_eq!(tasks.find(second, &id(1_998)), Some(namesake));
        for number in 0..1_999 {
            assert_eq!(tasks.find(first, &id(number)), Some(all[number as usize]));
        }
    }
}
