//! The [directives and reports](crate::message::directives) on the connections of the schedulers'
//! leading instances.

use super::Elections;
use crate::ids::Peer;
use crate::master::leading::Effect;
use crate::message::directives::{Directives, SchedulerReport};
use crate::message::replicated::ToInstance;
use crate::message::scheduler::ToScheduler;
use crate::outbox::Outbox;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};

/// What the master and a leading instance have last sent to each other.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Link {
    peer: Peer,
    directives: Directives,
    pub(super) report: SchedulerReport,
}

impl Link {
    /// The link to an instance that follows `directives`.
    pub(super) fn new(peer: Peer, directives: Directives) -> Link {
        Link {
            peer,
            directives,
            report: SchedulerReport::default(),
        }
    }
}

impl Elections {
    /// The report of a scheduler whose leading instance is connected, and follows directives.
    pub(in crate::master) fn report_of(&self, name: &str) -> Option<&SchedulerReport> {
        Some(&self.by_name.get(name)?.link.as_ref()?.report)
    }

    /// Sends directives to a scheduler's leading instance, unless it has them or cannot read them.
    pub(in crate::master) fn direct(
        &mut self,
        name: &str,
        directives: Directives,
        fx: &mut Outbox<Effect>,
    ) {
        let election = self.by_name.get_mut(name);
        if let Some(link) = election.and_then(|election| election.link.as_mut())
            && link.directives != directives
        {
            link.directives.clone_from(&directives);
            let message = ToScheduler::Replicated(Box::new(ToInstance::Directives(directives)));
            let peer = link.peer;
            fx.push(Effect::ToScheduler { peer, message });
        }
    }

    /// Whether a report has arrived, or an instance with directives has joined, since the last
    /// call.
    pub(in crate::master) fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.has_news)
    }

    /// The scheduler's name and the address of a connected instance that cannot read directives.
    pub(in crate::master) fn earlier_instance(
        &self,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Option<(&str, &str)> {
        let mut wanted = self.by_name.iter().filter(|(name, _)| is_wanted(name));
        wanted.find_map(|(name, election)| {
            let mut members = election.members().iter();
            let (_, member) = members.find(|(_, member)| !member.reads_directives())?;
            Some((name.as_str(), member.address()))
        })
    }
}
