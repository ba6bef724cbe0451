//! Reads a master's records in version 1 of the wire format, which the first release wrote.
//!
//! Each master converts its own log independently, however far that log reaches. Positions, ballots
//! and votes are unchanged, so the log's consensus protocol settles the entries that were not yet
//! known to be committed.

use std::sync::Arc;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};
use tepui_core_master::log::{self, Action, Before, DIGEST_OF_VERSION_1, Membership};
use tepui_core_master::registry::{Batch, Operation};
use tepui_process::disk::version_1::{convert, wrote};
use tepui_process::format;

/// Decodes a record of a master's journal or its snapshot, of any version.
///
/// # Errors
/// When it is invalid, or from a later build.
pub fn master_write(envelope: &[u8]) -> Result<log::Write, DecodeError> {
    if !wrote(envelope) {
        return format::get().decode(envelope);
    }
    let mut write = wire::decode(&convert("log::write::Write", envelope)?)?;
    match &mut write {
        log::Write::Accept {
            before, actions, ..
        } => {
            void(before);
            Arc::make_mut(actions).iter_mut().try_for_each(action)?;
        }
        log::Write::Learn { actions, .. } => {
            Arc::make_mut(actions).iter_mut().try_for_each(action)?;
        }
        log::Write::Learned { before, .. } => void(before),
        log::Write::Checkpoint(checkpoint) => {
            let mut entries = checkpoint.entries.iter_mut().flatten();
            entries.try_for_each(|(_, value)| action(value))?;
        }
        log::Write::Snapshot(snapshot) => {
            snapshot.membership = unfounded(&snapshot.membership)?;
            snapshot.digest = DIGEST_OF_VERSION_1;
            snapshot.state = convert("snapshot::Record", &snapshot.state)?.into();
        }
        _ => {}
    }
    Ok(write)
}

/// Makes a record's summary of the preceding state invalid. Version 1 had no summaries, so there is
/// no way to tell what a damaged earlier record contained. A summary that matches no state makes a
/// replica with such damage give up its votes, as it did in version 1.
fn void(before: &mut Before) {
    before.lives = u64::MAX;
}

/// Converts a membership of format version 1, which had no cluster ID. The result has epoch zero,
/// which causes the next leader to generate an ID.
fn unfounded(membership: &Membership) -> Result<Membership, DecodeError> {
    Membership::new(0, membership.masters().to_vec()).map_err(|error| DecodeError::Malformed {
        expected: "Membership",
        why: error.to_string(),
    })
}

fn action(action: &mut Action) -> Result<(), DecodeError> {
    match action {
        Action::Nop => {}
        Action::Membership(membership) => *membership = Arc::new(unfounded(membership)?),
        Action::Append(record) => {
            let mut batch: Batch = wire::decode(&convert("Batch", record)?)?;
            batch.operations = batch.operations.into_iter().flat_map(operations).collect();
            *record = batch.encode(format::get());
        }
    }
    Ok(())
}

/// The current operations that have the same effect as the operation `old` had in version 1.
fn operations(old: Operation) -> Vec<Operation> {
    let agent_id = match old {
        Operation::RemoveAgent { agent_id } => agent_id,
        Operation::Prune {
            mut unreachable,
            gone,
        } => {
            // Add the gone agents to `unreachable` too. Only an agent that is in both lists is
            // forgotten completely; otherwise it would be remembered as removed.
            unreachable.extend_from_slice(&gone);
            return vec![Operation::Prune { unreachable, gone }];
        }
        old => return vec![old],
    };
    // In version 1 a removed agent could come back, so a later record may admit it again. Today
    // only a pruned agent can come back, so convert the removal to marking the agent unreachable
    // and pruning it.
    let prune = Operation::Prune {
        unreachable: vec![agent_id.clone()],
        gone: Vec::new(),
    };
    let at = Wall(0);
    vec![Operation::MarkUnreachable { agent_id, at }, prune]
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ballot::Ballot;
    use tepui_core::ids::MasterId;
    use tepui_core_master::log::Position;
    use tepui_process::disk::version_1::agent_write;

    /// A record in which a replica accepts, at ballot 3.1 and position 300, a batch that removes
    /// the agent `a`.
    const ACCEPT: [u8; 20] = [
        1, 0, 2, 3, 1, 0xac, 2, 9, 1, 1, 9, 1, 0, 5, 3, 1, 1, 5, 1, b'a',
    ];

    #[test]
    fn a_record_is_converted_with_the_batch_in_it() {
        let Ok(log::Write::Accept {
            ballot,
            first,
            actions,
            ..
        }) = master_write(&ACCEPT)
        else {
            panic!("{:?}", master_write(&ACCEPT));
        };
        let round = 3;
        let proposer = MasterId(1);
        assert_eq!((ballot, first), (Ballot { round, proposer }, Position(300)));
        let [Action::Append(record)] = &actions[..] else {
            panic!("{actions:?}");
        };
        let batch: Batch = wire::decode(record).unwrap();
        assert_eq!((batch.expected_version, batch.operations.len()), (5, 2));
    }

    #[test]
    fn a_gone_agent_that_was_pruned_is_in_both_lists() {
        let gone = vec![tepui_core::ids::AgentId::new("a").unwrap()];
        let prune = |unreachable| Operation::Prune {
            unreachable,
            gone: gone.clone(),
        };
        assert_eq!(operations(prune(Vec::new())), [prune(gone.clone())]);
    }

    #[test]
    fn cut_and_changed_records_cause_errors_and_no_panics() {
        for end in 0..ACCEPT.len() {
            assert!(master_write(&ACCEPT[..end]).is_err(), "cut at {end}");
        }
        assert!(master_write(&[&ACCEPT[..], &[0]].concat()).is_err());
        let valid = master_write(&ACCEPT);
        for bit in 16..ACCEPT.len() * 8 {
            let mut changed = ACCEPT;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(master_write(&changed), valid, "bit {bit}");
            assert!(agent_write(&changed).is_err(), "bit {bit}");
        }
    }
}
