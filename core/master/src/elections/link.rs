//! The [directives and reports](tepui_core::message::directives) on the connections of the
//! schedulers' leading instances.

use super::Elections;
use crate::Subscriber;
use crate::leading::{Effect, Leading};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::Peer;
use tepui_core::message::directives::{Directives, Evacuation, SchedulerReport};
use tepui_core::message::replicated::ToInstance;
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::outbox::Outbox;

/// What the master and a leading instance have last sent to each other.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Link {
    peer: Peer,
    directives: Directives,
    pub(super) report: SchedulerReport,
    /// The permissions for which `directives` has the named volumes. `None` until the first call of
    /// the instance as the leader.
    #[serde(default)]
    rights: Option<Arc<Rights>>,
}

impl Link {
    /// The link to an instance that follows `directives`.
    pub(super) fn new(peer: Peer, directives: Directives) -> Link {
        Link {
            peer,
            directives,
            report: SchedulerReport::default(),
            rights: None,
        }
    }

    fn send(&self, fx: &mut Outbox<Effect>) {
        let directives = ToInstance::Directives(self.directives.clone());
        let message = ToScheduler::Replicated(Box::new(directives));
        let peer = self.peer;
        fx.push(Effect::ToScheduler { peer, message });
    }

    /// Sends the scheduler `name` the directory of named volumes, or the report about them if it is
    /// their publisher, and its handovers or their results, unless it has all that already.
    fn share_published(&mut self, name: &str, leading: &Leading, fx: &mut Outbox<Effect>) {
        let Some(rights) = &self.rights else { return };
        let mut volumes = None;
        let mut mounts = None;
        match leading.published_volumes() {
            Some(published) if published.scheduler == name => {
                mounts = Some(Arc::new(leading.mount_report(published)));
            }
            Some(published) => volumes = Some(published.visible_to(rights)),
            None => {}
        }
        let directives = Directives {
            evacuations: self.directives.evacuations.clone(),
            volumes,
            mounts,
            handovers: leading.handovers.waiting_for(name),
            adoptions: leading.handovers.results_for(name),
        };
        if self.directives != directives {
            self.directives = directives;
            self.send(fx);
        }
    }
}

impl Elections {
    /// The report of a scheduler whose leading instance is connected.
    pub(crate) fn report_of(&self, name: &str) -> Option<&SchedulerReport> {
        Some(&self.by_name.get(name)?.link.as_ref()?.report)
    }

    /// Sends evacuations to a scheduler's leading instance, unless it has them.
    pub(crate) fn direct(
        &mut self,
        name: &str,
        evacuations: Vec<Evacuation>,
        fx: &mut Outbox<Effect>,
    ) {
        let election = self.by_name.get_mut(name);
        if let Some(link) = election.and_then(|election| election.link.as_mut())
            && link.directives.evacuations != evacuations
        {
            link.directives.evacuations = evacuations;
            link.send(fx);
        }
    }

    pub(crate) fn on_published(&mut self, leading: &Leading, fx: &mut Outbox<Effect>) {
        for (name, election) in &mut self.by_name {
            if let Some(link) = &mut election.link {
                link.share_published(name, leading, fx);
            }
        }
    }

    /// Brings a leading instance up to date about named volumes. Call this for its pings, which
    /// thereby pace the reports, and before it receives its entries.
    pub(super) fn refresh_volumes(
        &mut self,
        peer: Peer,
        subscriber: Option<&Subscriber>,
        leading: &Leading,
        fx: &mut Outbox<Effect>,
    ) {
        for (name, election) in &mut self.by_name {
            let Some(link) = election.link.as_mut().filter(|link| link.peer == peer) else {
                continue;
            };
            let is_new = match (subscriber, &link.rights) {
                (_, None) => true,
                (Some(subscriber), Some(known)) => subscriber.rights != *known,
                (None, Some(_)) => false,
            };
            if is_new {
                let all = || Arc::new(Rights::all());
                link.rights = Some(subscriber.map_or_else(all, |own| Arc::clone(&own.rights)));
            }
            if is_new || link.directives.mounts.is_some() {
                link.share_published(name, leading, fx);
            }
        }
    }

    /// Whether a report has arrived, or an instance with directives has joined, since the last
    /// call.
    pub(crate) fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.has_news)
    }
}
