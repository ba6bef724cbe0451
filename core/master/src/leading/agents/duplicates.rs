//! Distinguishes an agent from a copy of its work directory, for example on a cloned virtual
//! machine.
//!
//! A host that claims an agent's id from another address, or after another boot, is either the
//! agent itself or a copy. The leader uses this evidence, in this order:
//!
//! 1. If the connected agent still answers pings, there are two hosts.
//! 2. An agent with volumes stores the time at each ping, and reports it. A copy has an older time.
//! 3. A refused copy stores the refusal, and reports it to later leaders. If it has volumes, it
//!    stays refused even after the agent has left the cluster, because that agent may return under
//!    a new id.
//!
//! The registry stores none of this. So a new leader first waits for the agent at its registered
//! address. After that it accepts another address, and reports that it could not verify the
//! volumes.

use super::super::notice::Notice;
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::conflict::{Conflict, ConflictKind};
use super::pending::Returning;
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{AgentId, Peer};
use tepui_core::message::agent::{ToAgent, WorkDirReport};
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_core::time::{Time, Wall};

/// The maximum number of agents for which claims by other hosts are recorded, and also of recorded
/// unverified returns. Beyond that, copies are refused without being reported.
const AGENTS_MAX: usize = 1_000;

/// For each agent, the maximum number of other hosts whose claims to its id are recorded.
const CLAIMS_MAX: usize = 16;

/// The maximum number of pings that a connected agent must answer to prove that it is still
/// running, before another host that claims its id is refused.
const PONGS_MAX: u32 = 32;

/// How long a claim is kept after its host last tried to register. A refused agent retries every
/// few seconds.
const CLAIM_KEPT: Duration = Duration::from_secs(30);

/// How long a conflict is reported after a host was accepted as an agent although its volumes could
/// not be verified.
const UNVERIFIED_KEPT: Duration = Duration::from_secs(3600);

const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// The time within which a running agent is expected to find a new leader. A new leader waits up to
/// this long for an agent to return before it accepts that agent's id from a new address.
const RETURN_WITHIN: Duration = Duration::from_secs(5);

/// A host that asks to register.
#[derive(Clone, Copy)]
pub(super) struct Claimant<'a> {
    pub peer: Option<Peer>,
    pub info: &'a Arc<AgentInfo>,
    pub kept: &'a Resources,
    pub work_dir: Option<&'a WorkDirReport>,
}

impl<'a> Claimant<'a> {
    fn has_refused_volumes(&self) -> bool {
        self.work_dir.is_some_and(|own| own.is_duplicate) && self.kept.has_volumes()
    }

    pub(super) fn of(returning: &'a Returning) -> Claimant<'a> {
        Claimant {
            peer: returning.peer,
            info: &returning.report.info,
            kept: &returning.report.kept,
            work_dir: returning.report.work_dir.as_ref(),
        }
    }
}

/// What an agent's host reported about its work directory when this leader accepted it: the host's
/// boot, and when the volumes were last in use.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Accepted {
    boot: u64,
    used_at: Wall,
}

/// A host that has tried to register under the id of an existing agent, and has not been accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Claim {
    info: Arc<AgentInfo>,
    boot: Option<u64>,
    /// How many more pings the connected agent must answer before this host is refused.
    pongs_left: u32,
    asked_at: Time,
    /// The conflict with the connected agent whose id this host claims. It is set once the master
    /// has refused this host.
    conflict: Option<Conflict>,
}

impl Claim {
    fn is_of(&self, info: &AgentInfo, work_dir: Option<&WorkDirReport>) -> bool {
        is_same_address(&self.info, info) && self.boot == work_dir.map(|own| own.boot)
    }
}

fn is_same_address(one: &AgentInfo, other: &AgentInfo) -> bool {
    one.hostname == other.hostname && one.ip == other.ip && one.port == other.port
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Duplicates {
    /// The accepted host of each agent, including unreachable agents.
    accepted: BTreeMap<AgentId, Accepted>,
    claims: BTreeMap<AgentId, Vec<Claim>>,
    /// Agents that were accepted although their volumes could not be verified, each with the time
    /// at which this report expires.
    unverified: BTreeMap<AgentId, (Conflict, Time)>,
}

impl Duplicates {
    pub(super) fn on_accepted(
        &mut self,
        id: &AgentId,
        info: &AgentInfo,
        work_dir: Option<&WorkDirReport>,
    ) {
        if let Some(claims) = self.claims.get_mut(id) {
            claims.retain(|claim| claim.conflict.is_some() && !claim.is_of(info, work_dir));
        }
        match work_dir {
            Some(&WorkDirReport { boot, used_at, .. }) => {
                self.accepted.insert(id.clone(), Accepted { boot, used_at });
            }
            None => {
                self.accepted.remove(id);
            }
        }
    }

    pub(super) fn on_used(&mut self, id: &AgentId, used_at: Wall) {
        if let Some(accepted) = self.accepted.get_mut(id) {
            accepted.used_at = used_at;
        }
    }

    /// Counts a ping answer of the connected agent. Returns whether more answers are needed before
    /// another host's claim to the agent's id can be refused.
    pub(super) fn on_pong(&mut self, id: &AgentId) -> bool {
        let mut needs_more = false;
        for claim in self.claims.get_mut(id).into_iter().flatten() {
            claim.pongs_left = claim.pongs_left.saturating_sub(1);
            needs_more |= claim.pongs_left > 0;
        }
        needs_more
    }

    /// Whether this host is the original agent, which an unverified host has replaced: it has the
    /// address that was registered before the replacement, and its volumes are at least as recent
    /// as those of the unverified host.
    fn is_original(&self, id: &AgentId, info: &AgentInfo, used_at: Wall) -> bool {
        let Some((conflict, _)) = self.unverified.get(id) else {
            return false;
        };
        let ConflictKind::Unverified { used_at: copied_at } = conflict.kind else {
            return false;
        };
        is_same_address(&conflict.registered, info) && used_at >= copied_at
    }

    /// Forgets an agent that has left the cluster.
    pub(super) fn forget(&mut self, id: &AgentId) {
        self.accepted.remove(id);
        self.claims.remove(id);
        self.unverified.remove(id);
    }

    /// Finds or adds the record of this host's claim to the agent id. `None` if too many claims are
    /// recorded already.
    fn claim(&mut self, id: &AgentId, claimant: Claimant<'_>, pongs: u32) -> Option<&mut Claim> {
        if self.claims.len() >= AGENTS_MAX && !self.claims.contains_key(id) {
            return None;
        }
        let claims = self.claims.entry(id.clone()).or_default();
        let is_own = |claim: &Claim| claim.is_of(claimant.info, claimant.work_dir);
        if let Some(at) = claims.iter().position(is_own) {
            return claims.get_mut(at);
        }
        if claims.len() >= CLAIMS_MAX {
            return None;
        }
        claims.push(Claim {
            info: Arc::clone(claimant.info),
            boot: claimant.work_dir.map(|own| own.boot),
            pongs_left: pongs,
            asked_at: Time::ZERO,
            conflict: None,
        });
        claims.last_mut()
    }
}

/// What to do with a host that claims an agent's id.
enum Verdict {
    Accept,
    /// Accept the host, and report that its volumes, last used at this time, may be outdated.
    AcceptUnverified(Wall),
    /// Accept the host: it is the original, which an unverified host had replaced.
    AcceptOriginal,
    /// Find out whether the connected agent still runs.
    Challenge(AgentIndex),
    /// Close the host's connection, so that it retries.
    Postpone,
    Refuse(ConflictKind),
}

impl Leading {
    /// Returns the conflicts over agents' identities: hosts that were refused as copies of another
    /// agent, and returning agents that were accepted although their volumes could not be verified.
    pub fn conflicts(&self) -> impl Iterator<Item = &Conflict> {
        let claims = self.duplicates.claims.values().flatten();
        let refused = claims.filter_map(|claim| claim.conflict.as_ref());
        let unverified = self.duplicates.unverified.values();
        refused.chain(unverified.map(|(conflict, _)| conflict))
    }

    /// Returns whether a connecting host may register as the agent `id`, or with that agent's
    /// volumes. If it may not, closes the host's connection.
    pub(super) fn check_claimant(
        &mut self,
        id: &AgentId,
        claimant: Claimant<'_>,
        out: &mut Out<'_>,
    ) -> bool {
        let registered = match self.agents.info(id) {
            Some(registered) => Arc::clone(registered),
            None if claimant.has_refused_volumes() => Arc::clone(claimant.info),
            None => return true,
        };
        let now = out.now;
        let conflict = |kind| Conflict {
            agent_id: id.clone(),
            kind,
            registered: Arc::clone(&registered),
            other: Arc::clone(claimant.info),
            since: now.wall,
        };
        match self.classify_claimant(id, &registered, claimant, now.mono) {
            Verdict::Accept => return true,
            Verdict::AcceptUnverified(used_at) => {
                self.report_unverified(conflict(ConflictKind::Unverified { used_at }), out);
                return true;
            }
            Verdict::AcceptOriginal => {
                self.duplicates.unverified.remove(id);
                return true;
            }
            Verdict::Challenge(index) => {
                if self.challenge(index, claimant, out) {
                    self.refuse_copy(&conflict(ConflictKind::BothLive), claimant, out);
                }
            }
            Verdict::Postpone => {}
            Verdict::Refuse(kind) => self.refuse_copy(&conflict(kind), claimant, out),
        }
        if let Some(peer) = claimant.peer
            && !self.peers.contains_key(&peer)
        {
            out.close(peer);
        }
        false
    }

    fn classify_claimant(
        &self,
        id: &AgentId,
        registered: &AgentInfo,
        claimant: Claimant<'_>,
        now: Time,
    ) -> Verdict {
        if self.agents.info(id).is_none() {
            // Refuse the host: it was refused earlier as a copy of this agent, and the original
            // agent has since left the cluster.
            return Verdict::Refuse(ConflictKind::OriginalLeft);
        }
        let accepted = self.duplicates.accepted.get(id);
        let has_moved = !is_same_address(registered, claimant.info);
        let has_booted = match (accepted, claimant.work_dir) {
            (Some(accepted), Some(claimed)) => accepted.boot != claimed.boot,
            _ => false,
        };
        let was_refused = claimant.work_dir.is_some_and(|own| own.is_duplicate);
        if let Some(index) = self.agents.find(id) {
            let agent = &self.agents[index];
            if agent.peer.is_some() && agent.peer == claimant.peer {
                // Accept the registration: it is a repeat that the agent sent on its existing
                // connection.
                return Verdict::Accept;
            }
            if agent.is_answering() && (has_moved || has_booted || was_refused) {
                return Verdict::Challenge(index);
            }
        }
        let Some(&WorkDirReport { used_at, .. }) = claimant.work_dir else {
            // Without a report, nothing could identify a copy.
            return Verdict::Accept;
        };
        if has_moved && self.duplicates.is_original(id, claimant.info, used_at) {
            return Verdict::AcceptOriginal;
        }
        // The original agent has run since this copy was made, so the copy is outdated whatever its
        // time of use. That matters even without volumes, and even if the agent is unreachable: the
        // copy would report the agent's tasks as gone, although they still run or have finished.
        if was_refused {
            return Verdict::Refuse(ConflictKind::OlderCopy);
        }
        if let Some(accepted) = accepted
            && accepted.used_at > Wall(0)
        {
            return if used_at >= accepted.used_at {
                Verdict::Accept
            } else if has_moved {
                Verdict::Refuse(ConflictKind::OlderCopy)
            } else if has_booted {
                // The volumes are older, at the same address and after a reboot: an operator has
                // restored the agent's own host from a backup.
                Verdict::AcceptUnverified(used_at)
            } else {
                // Same address and same boot, so this is the agent itself. Its time of use is older
                // only because the report was delayed on an earlier connection.
                Verdict::Accept
            };
        }
        if !has_moved || accepted.is_some() {
            return Verdict::Accept;
        }
        // A new leader cannot verify the new address, so the original gets time to return first.
        let wait = RETURN_WITHIN.min(self.config.failover_timeout() / 2);
        if self.agents.recovered().contains_key(id) && now < self.elected_at.mono + wait {
            return Verdict::Postpone;
        }
        if claimant.kept.has_volumes() && used_at > Wall(0) {
            return Verdict::AcceptUnverified(used_at);
        }
        Verdict::Accept
    }

    /// Pings the connected agent to find out whether it still runs while `claimant` asks for its
    /// id. Returns true once the agent has answered enough pings to prove that. If the agent has
    /// exited instead, its connection breaks or it misses a ping, and the challenge is over.
    fn challenge(&mut self, index: AgentIndex, claimant: Claimant<'_>, out: &mut Out<'_>) -> bool {
        // Require more answers than can be in flight: answers to earlier pings may still arrive
        // from a process that has exited.
        let pongs = self.config.max_agent_ping_timeouts.min(PONGS_MAX) + 2;
        self.plan_expiry(out);
        let agent = &self.agents[index];
        let Some(claim) = self.duplicates.claim(&agent.id, claimant, pongs) else {
            return false;
        };
        claim.asked_at = out.now.mono;
        if claim.pongs_left == 0 {
            return true;
        }
        if !agent.ping.waits {
            self.send_ping(index, out);
        }
        false
    }

    fn refuse_copy(&mut self, conflict: &Conflict, claimant: Claimant<'_>, out: &mut Out<'_>) {
        self.plan_expiry(out);
        let why = conflict.to_string();
        if let Some(claim) = self.duplicates.claim(&conflict.agent_id, claimant, 0) {
            claim.asked_at = out.now.mono;
            if claim.conflict.as_ref().map(|known| known.kind) != Some(conflict.kind) {
                claim.conflict = Some(conflict.clone());
                out.notice(Notice::AgentDuplicate {
                    agent_id: conflict.agent_id.clone(),
                    why: why.clone(),
                });
            }
        }
        if let Some(peer) = claimant.peer {
            let is_duplicate = true;
            out.send_to_agent(peer, ToAgent::Refused { why, is_duplicate });
        }
    }

    fn report_unverified(&mut self, conflict: Conflict, out: &mut Out<'_>) {
        self.plan_expiry(out);
        let agent_id = conflict.agent_id.clone();
        out.notice(Notice::AgentDuplicate {
            agent_id: agent_id.clone(),
            why: conflict.to_string(),
        });
        if self.duplicates.unverified.len() < AGENTS_MAX {
            let until = out.now.mono + UNVERIFIED_KEPT;
            self.duplicates
                .unverified
                .insert(agent_id, (conflict, until));
        }
    }

    fn plan_expiry(&mut self, out: &Out<'_>) {
        if self.timers.at(&Timer::Duplicates).is_none() {
            let at = out.now.mono + EXPIRY_INTERVAL;
            self.timers.set(Timer::Duplicates, at);
        }
    }

    pub(in super::super) fn expire_duplicates(&mut self, out: &Out<'_>) {
        let now = out.now.mono;
        let Duplicates {
            claims, unverified, ..
        } = &mut self.duplicates;
        claims.retain(|_, claims| {
            claims.retain(|claim| now.since(claim.asked_at) < CLAIM_KEPT);
            !claims.is_empty()
        });
        unverified.retain(|_, (_, until)| now < *until);
        if !claims.is_empty() || !unverified.is_empty() {
            self.plan_expiry(out);
        }
    }
}
