//! What a process may do: its user, groups and capabilities.

use super::Explain;
use crate::spec::{Capabilities, IdMap, Ids};
use nix::sched::{CloneFlags, setns};
use rustix::fs::{Gid, Uid};
use rustix::io::Errno;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use rustix::thread::{
    CapabilitiesSecureBits, CapabilitySet, CapabilitySets, capabilities,
    clear_ambient_capability_set, configure_capability_in_ambient_set,
    remove_capability_from_bounding_set, set_capabilities, set_capabilities_secure_bits,
    set_keep_capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};
use std::os::fd::OwnedFd;

/// Switches this process to a program's user and capabilities. This cannot be undone.
pub(super) fn assume(ids: Option<&Ids>, capabilities: Option<Capabilities>) -> Result<(), String> {
    let Some(capabilities) = capabilities else {
        return ids.map_or(Ok(()), become_plain_user);
    };
    // The order matters: each step drops the privileges that the earlier steps require.
    limit(capabilities.bounding())?;
    if let Some(ids) = ids {
        set_keep_capabilities(true).cannot("keep capabilities")?;
        become_user(ids)?;
    }
    let is_root = rustix::process::geteuid().is_root();
    let effective = capabilities.effective(is_root);
    if is_root && capabilities.bounding() != effective {
        // Without these secure bits, root would regain every capability in the bounding set on
        // `exec`.
        let bits = CapabilitiesSecureBits::NO_ROOT | CapabilitiesSecureBits::NO_ROOT_LOCKED;
        set_capabilities_secure_bits(bits).cannot("restrict root")?;
    }
    clear_ambient_capability_set().cannot("set capabilities")?;
    if capabilities.only_root() {
        // Do not make the capabilities inheritable. Root regains them on every `exec` anyway, and
        // other users in the container could gain inheritable ones through file capabilities
        // (CVE-2022-24769).
        return set_capabilities(None, not_inheritable(effective)).cannot("set capabilities");
    }
    set_capabilities(None, all_of(effective)).cannot("set capabilities")?;
    // Users other than root need ambient capabilities, or they would lose them on `exec`.
    each(effective).try_for_each(|one| {
        configure_capability_in_ambient_set(one, true).cannot("set capabilities")
    })
}

/// Switches to a host ID that no other container uses, before creating a user namespace. The kernel
/// counts some resources, such as inotify instances, per namespace owner. If root were the owner,
/// one container could exhaust them for the whole host.
pub(super) fn become_owner(map: IdMap, supervisor_pid: u32) -> Result<(), String> {
    let owner = map
        .first
        .checked_add(map.count)
        .and_then(|end| end.checked_add(supervisor_pid));
    let Some(owner) = owner.filter(|owner| *owner != u32::MAX) else {
        return Ok(());
    };
    let held = capabilities(None).cannot("read capabilities")?;
    let root = Uid::from_raw_unchecked(0);
    set_thread_res_uid(root, Uid::from_raw_unchecked(owner), root)
        // Changing the user clears the capabilities, but some hosts require them to create a user
        // namespace.
        .and_then(|()| set_capabilities(None, held))
        .cannot("become the owner of a user namespace")
}

/// Drops all privileges except the one to signal the container's programs. `user_namespace` is the
/// container's.
pub(super) fn keep_only_kill(user_namespace: Option<&OwnedFd>) -> Result<(), String> {
    if let Some(namespace) = user_namespace {
        setns(namespace, CloneFlags::CLONE_NEWUSER).cannot("enter the user namespace")?;
        become_user(&Ids::default())?;
    }
    limit(CapabilitySet::empty())?;
    set_capabilities(None, not_inheritable(CapabilitySet::KILL)).cannot("drop capabilities")
}

/// Switches to a user, with the capabilities that a login would give: all for root, and none for
/// other users.
fn become_plain_user(ids: &Ids) -> Result<(), String> {
    become_user(ids)?;
    if ids.uid == 0 {
        return Ok(());
    }
    // Clear the capabilities explicitly. The kernel does so only when switching away from root, but
    // the agent may run as another user that has capabilities.
    clear_ambient_capability_set()
        .and_then(|()| set_capabilities(None, all_of(CapabilitySet::empty())))
        .cannot("drop capabilities")
}

fn become_user(ids: &Ids) -> Result<(), String> {
    let Ids { uid, gid, groups } = ids;
    let groups: Vec<Gid> = groups
        .iter()
        .copied()
        .map(Gid::from_raw_unchecked)
        .collect();
    let group = Gid::from_raw_unchecked(*gid);
    let user = Uid::from_raw_unchecked(*uid);
    // These calls affect only the calling thread, which is this process's only thread.
    set_thread_groups(&groups)
        .and_then(|()| set_thread_res_gid(group, group, group))
        .and_then(|()| set_thread_res_uid(user, user, user))
        // Make this process untraceable: with `fs.suid_dumpable=1`, changing the user has just
        // allowed that user to trace it.
        .and_then(|()| set_dumpable_behavior(DumpableBehavior::NotDumpable))
        .cannot(format_args!("become user {uid} with group {gid}"))
}

/// Removes all capabilities except `kept` from those that this process can ever gain.
fn limit(kept: CapabilitySet) -> Result<(), String> {
    for one in each(CapabilitySet::from_bits_retain(!kept.bits())) {
        match remove_capability_from_bounding_set(one) {
            Ok(()) => {}
            // Stop here: this capability number is higher than the last one that the kernel
            // supports.
            Err(Errno::INVAL) => break,
            Err(error) => return Err(error).cannot("limit capabilities"),
        }
    }
    Ok(())
}

fn each(set: CapabilitySet) -> impl Iterator<Item = CapabilitySet> {
    let bits = (0..u64::BITS).map(|bit| 1 << bit);
    bits.filter(move |bit| set.bits() & bit != 0)
        .map(CapabilitySet::from_bits_retain)
}

fn not_inheritable(set: CapabilitySet) -> CapabilitySets {
    CapabilitySets {
        inheritable: CapabilitySet::empty(),
        ..all_of(set)
    }
}

fn all_of(set: CapabilitySet) -> CapabilitySets {
    CapabilitySets {
        effective: set,
        permitted: set,
        inheritable: set,
    }
}
