//! Queries the leader for why schedulers are still waiting, as `tepui why` does.

use crate::framework::{BuiltIn, LogicSpec};
use crate::machine::{SimNode, Spec};
use crate::run::Run;
use tepui_core::allocator::Wanted;
use tepui_core_master::leading::Waiting;

/// The maximum number of waiting schedulers that are explained, and of schedulers that an
/// explanation lists as having running tasks.
const SCHEDULERS_MAX: usize = 3;

/// The main reason why one scheduler waits.
#[derive(Clone, Debug)]
pub struct Why {
    /// The kind of the reason, without any names or numbers.
    pub code: &'static str,
    /// A human-readable explanation of why the scheduler waits, and of what would help.
    pub text: String,
}

impl Run<'_> {
    /// Explains why schedulers are waiting. Replicated schedulers are skipped, because their
    /// simulated users already report the scheduler's own explanation.
    pub(super) fn why(&self) -> Vec<Why> {
        let Some(leader) = self.leader().map(|leader| self.world.node(leader)) else {
            return Vec::new();
        };
        let Some(SimNode::Master(master)) = &leader.machine else {
            return Vec::new();
        };
        let now = leader.clock.read(self.world.now);
        let all = self.world.nodes.iter().filter_map(|node| {
            let (Some(SimNode::Framework(framework)), Spec::Framework(spec)) =
                (&node.machine, &node.spec)
            else {
                return None;
            };
            framework.missing()?;
            let task = match &spec.logic {
                LogicSpec::BuiltIn(BuiltIn::Service(config)) => Some(&config.task),
                LogicSpec::BuiltIn(BuiltIn::Batch(config, _)) => Some(&config.task),
                LogicSpec::BuiltIn(BuiltIn::Execute(config)) => Some(&config.task),
                _ => None,
            };
            let waiting = Waiting {
                framework_id: Some(framework.driver().framework_id()?.clone()),
                role: spec.info.roles.first()?.clone(),
                wanted: task.map(|task| Wanted::like(&task.resources)),
            };
            let explanation = master.leading()?.explain(&waiting, now)?;
            let main = explanation.main();
            let mut text = format!("{}: {}", node.name, explanation.sentence(main, now.wall));
            text.extend(main.remedies.iter().map(|remedy| format!(" {remedy}")));
            let code = main.cause.code();
            Some(Why { code, text })
        });
        let mut all: Vec<Why> = all.take(SCHEDULERS_MAX).collect();
        let observer = &self.world.observer;
        let frameworks = observer.frameworks.iter();
        let counts = frameworks.map(|(node, id)| (observer.tasks.running_of(id).count(), *node));
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(count, _)| usize::MAX - count);
        if !all.is_empty() && counts.len() > 1 {
            let most = counts
                .iter()
                .take(SCHEDULERS_MAX)
                .map(|(count, node)| format!("{} ({count})", observer.name(*node)));
            let text = format!("Most running tasks: {}.", Vec::from_iter(most).join(", "));
            all.push(Why { code: "", text });
        }
        all
    }
}
