//! Builds a replica from what is on its disk.

use super::Position;
use super::config::Config;
use super::credible::is_possible;
use super::effect::{Effect, Fatal, Notice};
use super::history::History;
use super::life::Incarnation;
use super::out::Out;
use super::replay::Replay;
use super::replica::Replica;
use super::status::Status;
use super::write::{Damage, Recovered, Snapshot, Write};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::rng::Rng;

/// The state that a replica has recovered from its disk after a restart.
pub(super) struct Restored {
    pub replica: Replica,
    pub snapshot: Option<Snapshot>,
    /// The disk was damaged, and lost values must be fetched from peers.
    pub repairing: bool,
    /// How many journal records of the replica's incarnation were found on the disk at the restart.
    pub found: u64,
    pub halted: bool,
}

/// Rebuilds the replica from its snapshot and its journal. Applies the learned entries to the state
/// machine, up to the first one that was lost.
pub(super) fn restore(
    config: &Config,
    rng: &mut Rng,
    recovered: Recovered,
    out: &mut Out<'_>,
) -> Restored {
    let Recovered {
        writes,
        gaps,
        snapshot,
        mut damage,
    } = recovered;
    let blank = writes.is_empty() && gaps.is_empty() && snapshot.is_none() && damage.is_none();
    let covered = snapshot.as_ref().map_or(Position::ZERO, |s| s.through);
    let replica = Replica::new(Incarnation::default(), config.bootstrap.clone());
    let mut replay = Replay::new(replica, covered);
    if let Err(why) = read(&mut replay, writes, &gaps) {
        damage = damage.or(Some(Damage { at_bytes: 0, why }));
    }
    let mut replica = replay.replica;
    let jumped = covered > replica.learned_through;
    apply(&mut replica, snapshot.as_ref(), out);
    let mut restored = Restored {
        repairing: replica.lacks_learned_values() || !gaps.is_empty(),
        found: replica.count,
        replica,
        snapshot,
        halted: false,
    };
    let replica = &mut restored.replica;
    if blank || (replica.incarnation == Incarnation::default() && damage.is_none()) {
        replica.incarnation = draw(rng);
        let status = replica.status;
        replica.set_status(status, None, out);
    }
    let lone = config.bootstrap.count() == 1 && replica.membership.count() == 1;
    if damage.is_none() && lone && replica.lacks_learned_values() {
        let why = alloc::format!("position {} is lost", replica.learned_through.next());
        damage = Some(Damage { at_bytes: 0, why });
    }
    if let Some(damage) = damage {
        if lone {
            let Damage { at_bytes, why } = damage;
            out.fx
                .push(Effect::Halt(Fatal::Unrepairable { at_bytes, why }));
            restored.halted = true;
        } else {
            join_from_scratch(&mut restored, rng, &damage, out);
        }
    } else {
        // Before a voter votes again, its peers must confirm that its disk has lost no records at
        // the end.
        replica.confirmed = replica.status != Status::Voting || replica.membership.quorum() == 1;
        if jumped && !replica.lacks_learned_values() {
            // The node stopped after a peer's snapshot was durable, but before the journal
            // mentioned the snapshot. Later records build on this snapshot, so first write a
            // checkpoint that starts after it.
            let begin = replica.entries.begin();
            replica.truncate(begin, out);
        }
    }
    restored
}

/// Applies all readable records. Returns an error if votes may be lost, with the reason.
fn read(replay: &mut Replay, writes: Vec<Write>, gaps: &[usize]) -> Result<(), String> {
    for (index, write) in writes.into_iter().enumerate() {
        if gaps.contains(&index) {
            replay.skip(index == 0);
        }
        replay.take(write)?;
    }
    replay.check()?;
    let promised = replay.replica.promised;
    if !is_possible(promised) {
        // This promise came from a forged ballot that no campaign could ever exceed. Report the
        // votes as lost: the replica then joins as a new incarnation, which may promise lower
        // ballots.
        return Err(alloc::format!(
            "it promises ballot {promised}, which no campaign led to"
        ));
    }
    Ok(())
}

/// Makes the replica rejoin the cluster as a new incarnation, which then fetches the values that it
/// lacks. This is needed when acknowledged journal records cannot be read, because the replica may
/// then have lost votes.
fn join_from_scratch(restored: &mut Restored, rng: &mut Rng, damage: &Damage, out: &mut Out<'_>) {
    restored.repairing = true;
    let incarnation = draw(rng);
    out.notice(Notice::Joining {
        incarnation,
        why: alloc::format!("damage at byte {}: {}", damage.at_bytes, damage.why),
    });
    restored.replica.start_from_scratch(incarnation, out);
}

/// Generates a random new incarnation. It is never zero, because zero stands for "no incarnation
/// yet".
fn draw(rng: &mut Rng) -> Incarnation {
    Incarnation(rng.next_u64().max(1))
}

/// Applies the snapshot and every learned entry after it to the state machine, up to the first one
/// that was lost.
fn apply(replica: &mut Replica, snapshot: Option<&Snapshot>, out: &mut Out<'_>) {
    let learned_through = replica.learned_through;
    replica.learned_through = Position::ZERO;
    if let Some(snapshot) = snapshot {
        replica.set_membership(snapshot.membership.clone());
        replica.learned_through = snapshot.through;
        replica.history = History::begin(snapshot.through, snapshot.digest);
        out.fx.push(Effect::InstallSnapshot {
            through: snapshot.through,
            state: Arc::clone(&snapshot.state),
        });
        if snapshot.through > learned_through {
            // The snapshot is ahead of what this replica had learned. Drop the entries that it
            // covers: they may be accepted values that were not chosen, while the snapshot contains
            // the chosen ones.
            replica.entries.truncate_before(snapshot.through.next());
        }
        if let Some(hole) = replica.entries.last_hole(snapshot.through) {
            // A learned value is missing, but the snapshot contains it. Entries before the hole are
            // dropped, because learned entries must have no holes.
            replica.entries.truncate_before(hole.next());
        }
    }
    replica.learned_before_restart = replica.learned_before_restart.max(learned_through);
    replica.resume(out);
    replica.learned_written = replica.learned_through;
}
