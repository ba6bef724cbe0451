//! How an instance of a replicated scheduler becomes the leader, continues its term, and steps
//! down.

use super::{ReplicatedNode, Role};
use crate::ids::FrameworkId;
use crate::message::replicated::{STATE_BYTES_MAX, ToInstance, Value, cost};
use crate::scheduler::replicated::leader::Leader;
use crate::scheduler::replicated::{Context, Effect, Entries, Notice, Replicated};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

/// The leader steps down if this many answers and outputs are waiting, because the masters are then
/// not keeping up. Rejecting requests is not enough to bound the number, since events cannot be
/// rejected.
const WAITING_MAX: usize = 1 << 21;

impl<L: Replicated> ReplicatedNode<L> {
    pub(super) fn on_message(&mut self, message: ToInstance, cx: &mut Context<'_, L>) {
        match message {
            ToInstance::Standby { .. } if self.session.holds_term() => {
                self.resign("the master has ended the term", cx);
            }
            ToInstance::Standby { leader, .. } => {
                self.step_down("the masters have not continued the term", cx);
                self.report(leader, false, cx);
            }
            ToInstance::Lead {
                term,
                framework_id,
                stored,
                ..
            } => self.on_lead(term, framework_id, stored, cx),
            ToInstance::Entries { entries, is_last } => self.on_entries(entries, is_last, cx),
            ToInstance::Stored { through, bytes } => self.on_stored(through, Some(bytes), cx),
            ToInstance::Pong {
                number,
                other_bytes,
                ..
            } => {
                if let (Role::Leading(leader), true) = (&mut self.role, self.session.holds_term()) {
                    leader.on_pong(number, other_bytes, cx);
                }
            }
            ToInstance::Dismissed { why } => self.resign(&why, cx),
            ToInstance::Directives(directives) if self.session.holds_term() => {
                self.session.channel.on_directives(directives);
            }
            ToInstance::Directives(_) => {}
        }
    }

    fn on_lead(&mut self, term: u64, id: FrameworkId, stored: u64, cx: &mut Context<'_, L>) {
        match &mut self.role {
            Role::Standby => {
                self.session.on_elected(id, cx.now);
                let entries = Entries::new();
                self.role = Role::Loading { term, entries };
                cx.push(Effect::Notice(Notice::Elected { term }));
            }
            Role::Leading(leader) if leader.writer().term() == term => {
                if !leader.writer_mut().resume(stored) {
                    return self.resign("the masters lack writes that they had confirmed", cx);
                }
                self.session.on_resumed(cx.now);
                cx.push(Effect::Notice(Notice::Resumed { term }));
                self.on_stored(stored, None, cx);
            }
            Role::Loading { .. } | Role::Leading(_) => {
                self.resign("the master has announced another term", cx);
            }
        }
    }

    fn on_entries(&mut self, chunk: Vec<(String, Value)>, is_last: bool, cx: &mut Context<'_, L>) {
        let Role::Loading { term, entries } = &mut self.role else {
            return;
        };
        let after = chunk.last().map(|(key, _)| key.clone());
        entries.extend(chunk.into_iter().map(|(key, value)| (key, value.0)));
        if !is_last {
            return self.session.fetch(after, cx.now);
        }
        let term = *term;
        let rng = self.rng.fork(&format!("{term}"));
        let logic = match L::restore(&self.logic_config, cx.now, term, rng, entries) {
            Ok(logic) => logic,
            Err(why) => {
                let name = &self.config.name;
                let message = format!(
                    "the stored state of '{name}' cannot be read: {why}. Run the release that \
                     wrote it, or a later one"
                );
                return self.session.fail(message, cx.now);
            }
        };
        let sizes = entries.iter().map(|(key, value)| cost(key, value));
        let bytes = sizes.sum();
        let entries = entries.len() as u64;
        self.role = Role::Leading(Box::new(Leader::new(logic, term, bytes)));
        cx.push(Effect::Notice(Notice::Leading {
            term,
            entries,
            bytes,
        }));
        self.report(Some(self.config.address.clone()), true, cx);
    }

    fn on_stored(&mut self, through: u64, bytes: Option<u64>, cx: &mut Context<'_, L>) {
        if let Role::Leading(leader) = &mut self.role
            && let Some(completed) = leader.on_stored(through, bytes, cx)
        {
            let (driver, mut driver_cx) = self.session.drive(cx.now);
            driver.on_persisted(completed, &mut driver_cx);
        }
    }

    pub(super) fn on_masters_silent(&mut self, cx: &mut Context<'_, L>) {
        if !matches!(self.role, Role::Standby) {
            self.resign("no leading master answers", cx);
        }
        self.report(None, false, cx);
    }

    /// Gives up the leadership or exits the process, if either is due. Call this after every input.
    pub(super) fn review(&mut self, cx: &mut Context<'_, L>) {
        let is_late = self.leave_at.is_some_and(|at| at <= cx.now.mono);
        let why = match &self.role {
            Role::Standby => None,
            _ if self.driver().is_ended() => Some("the process ends"),
            Role::Loading { .. } if !self.session.holds_term() => Some("the connection was lost"),
            Role::Loading { .. } => self.leave_at.map(|_| "it has abdicated"),
            Role::Leading(leader) => {
                let is_idle = leader.writer().is_empty() && leader.waiting() == 0;
                let is_behind = leader.waiting() > WAITING_MAX
                    || leader.writer().bytes() as u64 > STATE_BYTES_MAX;
                let abdicates = is_late || (is_idle && self.leave_at.is_some());
                let abdicates = abdicates.then_some("it has abdicated");
                abdicates.or(is_behind.then_some("too many writes wait for the masters"))
            }
        };
        if let Some(why) = why {
            self.resign(why, cx);
        }
        if self.is_stopping && matches!(self.role, Role::Standby) {
            self.session.stop(cx.now);
        }
    }

    /// Steps down and closes the connection, which makes the master elect the next leader.
    fn resign(&mut self, why: &str, cx: &mut Context<'_, L>) {
        self.session.reconnect(cx.now);
        self.step_down(why, cx);
    }

    fn step_down(&mut self, why: &str, cx: &mut Context<'_, L>) {
        let term = match mem::replace(&mut self.role, Role::Standby) {
            Role::Standby => return,
            Role::Loading { term, .. } => term,
            Role::Leading(leader) => {
                let term = leader.writer().term();
                leader.end(cx);
                term
            }
        };
        self.leave_at = None;
        self.session.on_stepped_down();
        let why = String::from(why);
        cx.push(Effect::Notice(Notice::SteppedDown { term, why }));
        self.report(None, false, cx);
    }

    fn report(&mut self, address: Option<String>, is_self: bool, cx: &mut Context<'_, L>) {
        // A standby must not forward requests to its own address, which an earlier process may
        // have advertised.
        let address = address.filter(|address| is_self || *address != self.config.address);
        if (&address, is_self) != (&self.reported.0, self.reported.1) {
            self.reported = (address.clone(), is_self);
            cx.push(Effect::Leader { address, is_self });
        }
    }
}
