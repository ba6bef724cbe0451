//! How frameworks subscribe, fail over to another scheduler, and change their description.

use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::super::{Leading, Owner, Timer};
use super::validation;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::Event;
use tepui_core::message::{FRAMEWORK_REMOVED, Reject};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_core::time::Now;

impl Leading {
    /// Handles the subscription of a new framework, of a known one through another connection (a
    /// failover), or a repeated subscription through the same connection.
    pub(super) fn subscribe(
        &mut self,
        peer: Peer,
        info: &Arc<FrameworkInfo>,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        validation::framework(info).map_err(Reject::Refused)?;
        if self.agent_of(peer).is_some() {
            let why = "this connection is an agent's";
            return Err(Reject::Invalid(why.into()));
        }
        if let Some(id) = &info.id
            && self.frameworks.is_removed(id)
        {
            return Err(Reject::Refused(FRAMEWORK_REMOVED.into()));
        }
        validation::suppressed(info, suppressed).map_err(Reject::Refused)?;
        let Some(id) = &info.id else {
            if let Some(index) = self.framework_of(peer) {
                return self.subscribe_again(index, info, suppressed, out);
            }
            let index = self.new_framework(out.now, info);
            self.connect_framework(index, peer, suppressed, out);
            return Ok(());
        };
        if let Some(other) = self.framework_of(peer)
            && self.frameworks[other].id != *id
        {
            let why = "this connection is another framework's";
            return Err(Reject::Invalid(why.into()));
        }
        let Some(index) = self.frameworks.find(id) else {
            // The framework subscribed to an earlier leader, and no agent has reported it to this
            // one. The registry does not list such frameworks, only those that ended or are absent.
            // So the leader accepts the id and the description that the scheduler sends.
            let index = self
                .frameworks
                .insert(id.clone(), info.clone(), out.now.wall);
            self.connect_framework(index, peer, suppressed, out);
            return Ok(());
        };
        let known = &self.frameworks[index];
        match known.peer {
            Some(current) if current == peer => {
                return self.subscribe_again(index, info, suppressed, out);
            }
            Some(current) if current > peer => {
                let why = "a newer connection of this framework is subscribed";
                return Err(Reject::Invalid(why.into()));
            }
            _ => {}
        }
        // Do not trust the known description if the framework has never subscribed. Then only
        // agents have reported it, and a compromised agent may have invented it.
        let is_unverified = self.is_guarded() && !known.has_subscribed;
        // Check that the principal is unchanged. If the framework has an owner, the principal was
        // already checked against that owner.
        if !is_unverified && self.frameworks.owner(id).is_none() {
            validation::same_principal(&known.info, info).map_err(Reject::Refused)?;
        }
        let fixed = with_fixed_fields(if is_unverified { info } else { &known.info }, info);
        self.fail_over(index, peer, &fixed, suppressed, out);
        self.frameworks.note_user(index, &info.user);
        Ok(())
    }

    /// Generates an id that no framework has had. The framework is created only when a scheduler
    /// subscribes with this id.
    pub(crate) fn new_framework_id(&mut self) -> FrameworkId {
        self.frameworks.next_id()
    }

    fn new_framework(&mut self, now: Now, info: &Arc<FrameworkInfo>) -> FrameworkIndex {
        let id = self.frameworks.next_id();
        let mut described = (**info).clone();
        described.id = Some(id.clone());
        self.frameworks.insert(id, Arc::new(described), now.wall)
    }

    /// Handles a second subscription through the same connection. This is not a failover
    /// (MESOS-659).
    fn subscribe_again(
        &mut self,
        index: FrameworkIndex,
        info: &Arc<FrameworkInfo>,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let known = &self.frameworks[index];
        validation::same_principal(&known.info, info).map_err(Reject::Refused)?;
        let fixed = with_fixed_fields(&known.info, info);
        out.probe(Probe::SubscribedAgain);
        self.say_subscribed(index, out);
        self.change_framework(index, &fixed, suppressed, out);
        self.frameworks.note_user(index, &info.user);
        Ok(())
    }

    /// Handles a scheduler failover: another scheduler takes over the framework, or the same
    /// scheduler subscribes through another connection.
    fn fail_over(
        &mut self,
        index: FrameworkIndex,
        peer: Peer,
        info: &Arc<FrameworkInfo>,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) {
        if let Some(old) = self.frameworks[index].peer {
            self.peers.remove(&old);
            let message = String::from("Framework failed over");
            out.event(old, Event::Error { message });
            out.close(old);
        }
        self.frameworks.describe(index, info);
        // The offers were made to the old scheduler. The new one never received them.
        self.withdraw_framework(index);
        self.connect_framework(index, peer, suppressed, out);
        let framework_id = self.frameworks[index].id.clone();
        out.notice(Notice::FrameworkFailedOver { framework_id });
        // On receiving the framework's description, the agents at once resend the updates that the
        // scheduler missed while it was disconnected.
        self.send_framework_to_agents(index, out);
    }

    /// Sends the framework's events to `peer` from now on. The first event is the confirmation of
    /// its subscription (MESOS-8641).
    fn connect_framework(
        &mut self,
        index: FrameworkIndex,
        peer: Peer,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) {
        self.timers.cancel(&Timer::Failover(index));
        let at = out.now.wall;
        self.frameworks.connect(index, peer, suppressed, at);
        self.peers.insert(peer, Owner::Framework(index));
        self.offer_to(index);
        self.say_subscribed(index, out);
        let framework = &self.frameworks[index];
        out.notice(Notice::FrameworkSubscribed {
            framework_id: framework.id.clone(),
            name: framework.info.name.clone(),
        });
    }

    fn say_subscribed(&mut self, index: FrameworkIndex, out: &mut Out<'_>) {
        let framework = &self.frameworks[index];
        let peer = framework.peer.expect("just subscribed");
        out.event(
            peer,
            Event::Subscribed {
                framework_id: framework.id.clone(),
                heartbeat_interval: self.config.heartbeat_interval,
                master: self.me.clone(),
                ballot: self.ballot,
            },
        );
        self.on_heartbeat_due(index, out);
    }

    /// Sends a heartbeat: right after the subscription, and then at a fixed interval.
    pub(in super::super) fn on_heartbeat_due(&mut self, index: FrameworkIndex, out: &mut Out<'_>) {
        let Some(peer) = self.frameworks[index].peer else {
            return;
        };
        out.event(peer, Event::Heartbeat);
        let at = out.now.mono + self.config.heartbeat_interval;
        self.timers.set(Timer::Heartbeat(index), at);
    }

    pub(in super::super) fn on_framework_disconnected(
        &mut self,
        index: FrameworkIndex,
        out: &mut Out<'_>,
    ) {
        self.frameworks.disconnect(index, out.now.wall);
        self.timers.cancel(&Timer::Heartbeat(index));
        self.withdraw_framework(index);
        self.allocation.deactivate_framework(index);
        self.start_failover(index, Duration::ZERO, out);
        let framework_id = self.frameworks[index].id.clone();
        out.notice(Notice::FrameworkDisconnected { framework_id });
    }

    pub(super) fn update_framework(
        &mut self,
        index: FrameworkIndex,
        info: &Arc<FrameworkInfo>,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let known = &self.frameworks[index];
        if info.id.as_ref() != Some(&known.id) {
            let why = "'framework_id' differs from 'update_framework.framework_info.id'";
            return Err(Reject::Invalid(why.into()));
        }
        let because = |what: &'static str| {
            move |why: String| Reject::Invalid(alloc::format!("{what} is not valid: {why}"))
        };
        let mut info = info.clone();
        if known.ignored_user.as_ref() == Some(&info.user) {
            Arc::make_mut(&mut info).user.clone_from(&known.info.user);
        }
        let info = &info;
        validation::framework(info).map_err(because("Supplied FrameworkInfo"))?;
        validation::same_framework(&known.info, info).map_err(because("FrameworkInfo update"))?;
        validation::suppressed(info, suppressed).map_err(because("'UpdateFramework' call"))?;
        self.change_framework(index, info, suppressed, out);
        Ok(())
    }

    /// Replaces a framework's description, and rescinds offers for roles that it left (MESOS-7135).
    fn change_framework(
        &mut self,
        index: FrameworkIndex,
        info: &Arc<FrameworkInfo>,
        suppressed: &[Role],
        out: &mut Out<'_>,
    ) {
        let framework = &self.frameworks[index];
        let mut described = info.clone();
        if described.id.is_none() {
            Arc::make_mut(&mut described).id = Some(framework.id.clone());
        }
        let changed = framework.info != described;
        let framework_id = framework.id.clone();
        self.frameworks.describe(index, &described);
        self.frameworks.set_suppressed(index, suppressed);
        out.notice(Notice::FrameworkChanged { framework_id });
        self.rescind_roles(index, out);
        self.revise_claims(index);
        self.offer_to(index);
        if changed {
            self.send_framework_to_agents(index, out);
        }
    }

    /// Rescinds a framework's offers for roles that it has left.
    fn rescind_roles(&mut self, index: FrameworkIndex, out: &mut Out<'_>) {
        let roles = &self.frameworks[index].info.roles;
        let numbers = self.offers.of_framework(index).iter().copied();
        let left = |number: &u64| !roles.contains(&self.offers[*number].offer.role);
        let numbers: Vec<u64> = numbers.filter(left).collect();
        self.rescind(&numbers, out);
    }

    /// Sends a framework's description to all agents on which it has tasks or executors.
    fn send_framework_to_agents(&self, index: FrameworkIndex, out: &mut Out<'_>) {
        let framework = &self.frameworks[index];
        for agent in framework.presence.keys() {
            if let Some(peer) = self.agents[*agent].peer {
                let framework = framework.info.clone();
                let message = ToAgent::UpdateFramework { framework };
                out.send_to_agent(peer, message);
            }
        }
    }
}

/// Returns the new description with `user` and `checkpoint` of the old one: these can never change.
fn with_fixed_fields(old: &FrameworkInfo, new: &Arc<FrameworkInfo>) -> Arc<FrameworkInfo> {
    let mut new = new.clone();
    if new.user != old.user || new.checkpoint != old.checkpoint {
        let fixed = Arc::make_mut(&mut new);
        fixed.user.clone_from(&old.user);
        fixed.checkpoint = old.checkpoint;
    }
    new
}
