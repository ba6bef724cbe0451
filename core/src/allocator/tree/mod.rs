//! The role tree, with the frameworks as its leaves, sorted by share at every level.
//!
//! Hierarchical DRF: to find the client that is served next, start at the root and repeatedly step
//! into the child with the smallest weighted dominant share. Ties go to the child served less
//! often, then to the first by name. The frameworks of a role form one child of it, called `.`,
//! which competes with the role's sub-roles. An allocation changes the shares on one path, so only
//! one entry per level moves. Changes between cycles are only marked, and each level is sorted once
//! when the next cycle begins.

use super::bits::Bits;
use super::share::{Share, Totals};
use super::slots::Slots;
use crate::resources::{Quantities, Role, Scalar};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use serde::{Deserialize, Serialize};

mod order;
mod recount;
mod weight;

/// The slot of the tree's root node.
const ROOT: u32 = 0;

/// What a node of the allocator's role tree stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::allocator) enum NodeKind {
    /// A role, or a prefix of a role's path such as `a` for `a/b`. The root of the tree also has
    /// this kind.
    Role,
    /// A node that groups the frameworks of the role itself, as opposed to those of its sub-roles.
    Own,
    /// One framework in one role.
    Client(u32),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::allocator) struct Node {
    pub(in crate::allocator) kind: NodeKind,
    pub(in crate::allocator) parent: u32,
    depth: u32,
    name: Arc<str>,
    weight: Scalar,
    pub(in crate::allocator) allocated: Quantities,
    /// All children, sorted by name.
    children: Vec<u32>,
    /// The children with active clients, in the order in which they are served. A child that was
    /// served moves from the front to somewhere near the back. In a ring buffer, few other entries
    /// move for that.
    pub(in crate::allocator) order: VecDeque<u32>,
    /// The number of active clients in this subtree.
    pub(in crate::allocator) active: u32,
    /// Whether [`Node::order`] must be sorted before it is used.
    unsorted: bool,
    /// Whether the share must be recomputed before it is used.
    stale: bool,
}

/// The fields that comparisons read. They are separate from [`Node`] so that they stay in the CPU
/// cache.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::allocator) struct SortKey {
    pub(in crate::allocator) share: Share,
    /// How often this node received an allocation. Ties go to the node with the lowest count
    /// (MESOS-1086: under churn, ties always went to the same framework).
    pub(in crate::allocator) count: u64,
    /// The node's position when it and its siblings are sorted by name. It is the last tie-breaker.
    rank: u32,
}

impl SortKey {
    fn compare(&self, other: &SortKey) -> Ordering {
        let by_share = self.share.compare(&other.share);
        let by_count = || self.count.cmp(&other.count);
        by_share
            .then_with(by_count)
            .then_with(|| self.rank.cmp(&other.rank))
    }
}

/// The role tree, as described in the module's documentation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::allocator) struct Tree {
    pub(in crate::allocator) nodes: Slots<Node>,
    pub(in crate::allocator) sort_keys: Vec<SortKey>,
    pub(in crate::allocator) roles: BTreeMap<Role, u32>,
    weights: BTreeMap<Role, Scalar>,
    pub(in crate::allocator) totals: Totals,
    totals_changed: bool,
    unsorted: Vec<u32>,
    stale: Vec<u32>,
    /// The index of each client's leaf node in the tree, indexed by client.
    leaves: Vec<u32>,
    /// The clients that were charged or discharged since the quotas last took this set.
    pub(in crate::allocator) recharged: Bits,
}

const ONE: Scalar = Scalar::from_units(1);

impl Tree {
    pub(in crate::allocator) fn new() -> Tree {
        let mut tree = Tree {
            nodes: Slots::new(),
            sort_keys: Vec::new(),
            roles: BTreeMap::new(),
            weights: BTreeMap::new(),
            totals: Totals::default(),
            totals_changed: false,
            unsorted: Vec::new(),
            stale: Vec::new(),
            leaves: Vec::new(),
            recharged: Bits::new(),
        };
        let root = tree.insert(NodeKind::Role, ROOT, Arc::from(""), ONE);
        assert_eq!(root, ROOT, "the root comes first");
        tree
    }

    fn insert(&mut self, kind: NodeKind, parent: u32, name: Arc<str>, weight: Scalar) -> u32 {
        let depth = self.nodes.find(parent).map_or(0, |parent| parent.depth + 1);
        let (node, _) = self.nodes.insert(Node {
            kind,
            parent,
            depth,
            name,
            weight,
            allocated: Quantities::ZERO,
            children: Vec::new(),
            order: VecDeque::new(),
            active: 0,
            unsorted: false,
            stale: false,
        });
        let sort_key = SortKey {
            share: Share::nothing(weight),
            count: 0,
            rank: 0,
        };
        match self.sort_keys.get_mut(node as usize) {
            Some(old) => *old = sort_key,
            None => self.sort_keys.push(sort_key),
        }
        assert!(
            self.sort_keys.len() > node as usize,
            "one sort_key per node"
        );
        if node != ROOT {
            let at = self.place(parent, &self.nodes.at(node).name);
            let at = at.expect_err("siblings have different names");
            self.nodes.at_mut(parent).children.insert(at, node);
            self.rank_from(parent, at);
        }
        node
    }

    /// The index of the child called `name`, or the index at which to insert it.
    fn place(&self, parent: u32, name: &str) -> Result<usize, usize> {
        let children = &self.nodes.at(parent).children;
        children.binary_search_by(|child| (*self.nodes.at(*child).name).cmp(name))
    }

    /// Updates the ranks of the children of `parent` from index `first` on. This keeps their order,
    /// so nothing needs sorting.
    fn rank_from(&mut self, parent: u32, first: usize) {
        let children = &self.nodes.at(parent).children;
        for (rank, child) in children.iter().enumerate().skip(first) {
            self.sort_keys[*child as usize].rank = rank as u32;
        }
    }

    /// The child of `parent` called `name`. Creates it if it is missing.
    fn child(&mut self, kind: NodeKind, parent: u32, name: &str, weight: Scalar) -> u32 {
        match self.place(parent, name) {
            Ok(at) => self.nodes.at(parent).children[at],
            Err(_) => self.insert(kind, parent, Arc::from(name), weight),
        }
    }

    /// The node of a role. Creates the node and its ancestors if they are missing.
    fn role_node(&mut self, role: &Role) -> u32 {
        if let Some(node) = self.roles.get(role) {
            return *node;
        }
        let parent = match role.parent() {
            Some(parent) => self.role_node(&parent),
            None => ROOT,
        };
        let weight = self.weights.get(role).copied().unwrap_or(ONE);
        let name = role.parts().last().expect("a role has at least one part");
        let node = self.child(NodeKind::Role, parent, name, weight);
        self.roles.insert(role.clone(), node);
        node
    }

    /// Adds an inactive leaf for the framework `name` in `role`.
    pub(in crate::allocator) fn add_client(&mut self, client: u32, role: &Role, name: &str) -> u32 {
        let role_node = self.role_node(role);
        let own = self.child(NodeKind::Own, role_node, ".", ONE);
        let node = self.insert(NodeKind::Client(client), own, Arc::from(name), ONE);
        if self.leaves.len() <= client as usize {
            self.leaves.resize(client as usize + 1, ROOT);
        }
        self.leaves[client as usize] = node;
        node
    }

    /// Removes the leaf of an inactive client, and subtracts its allocated resources from the tree.
    /// Also removes the roles that are empty afterwards.
    pub(in crate::allocator) fn remove_client(&mut self, node: u32, role: &Role) {
        assert_eq!(
            self.nodes.at(node).active,
            0,
            "the client is deactivated before it is removed"
        );
        let held = self.nodes.at(node).allocated.clone();
        self.discharge(node, &held);
        let own = self.nodes.at(node).parent;
        self.remove(node);
        if self.nodes.at(own).children.is_empty() {
            self.remove(own);
        }
        let mut role = Some(role.clone());
        while let Some(at) = role {
            let node = self.roles[&at];
            if !self.nodes.at(node).children.is_empty() {
                return;
            }
            self.remove(node);
            self.roles.remove(&at);
            role = at.parent();
        }
    }

    fn remove(&mut self, node: u32) {
        let removed = self.nodes.remove(node);
        assert!(
            removed.children.is_empty(),
            "children are removed before their parent"
        );
        assert!(
            removed.allocated.is_zero(),
            "the node's resources are released first"
        );
        let at = self.place_of(removed.parent, node);
        self.nodes.at_mut(removed.parent).children.remove(at);
        self.rank_from(removed.parent, at);
    }

    /// The index of `node` among the children of `parent`.
    fn place_of(&self, parent: u32, node: u32) -> usize {
        let at = self.sort_keys[node as usize].rank as usize;
        let there = self.nodes.at(parent).children.get(at);
        assert_eq!(there, Some(&node), "ranks follow the children");
        at
    }

    /// Sets a role's weight. The role need not exist yet.
    pub(in crate::allocator) fn set_weight(&mut self, role: &Role, weight: Scalar) {
        assert!(!weight.is_zero(), "the caller rejects a zero weight");
        self.weights.insert(role.clone(), weight);
        if let Some(node) = self.roles.get(role).copied() {
            self.nodes.at_mut(node).weight = weight;
            self.mark_stale(node);
        }
    }

    /// Includes a leaf in allocation, or excludes it.
    pub(in crate::allocator) fn set_active(&mut self, leaf: u32, active: bool) {
        let is_leaf = matches!(self.nodes.at(leaf).kind, NodeKind::Client(_));
        assert!(is_leaf, "only leaves can be activated");
        assert_ne!(
            self.nodes.at(leaf).active == 1,
            active,
            "the active state must change"
        );
        let step = |count: u32| if active { count + 1 } else { count - 1 };
        let mut node = leaf;
        while node != ROOT {
            let entry = self.nodes.at_mut(node);
            let before = entry.active;
            let parent = entry.parent;
            entry.active = step(before);
            if before == 0 {
                self.nodes.at_mut(parent).order.push_back(node);
                self.mark_unsorted(parent);
            } else if before == 1 && !active {
                self.nodes
                    .at_mut(parent)
                    .order
                    .retain(|other| *other != node);
            }
            node = parent;
        }
        let root = self.nodes.at_mut(ROOT);
        root.active = step(root.active);
    }

    /// Whether no sum overflows 64 bits if `more` is added to the cluster's total. Agents may have
    /// more allocated than their total, so the allocated resources are counted on top.
    pub(in crate::allocator) fn can_count(&self, more: &Quantities) -> bool {
        let allocated = &self.nodes.at(ROOT).allocated;
        let all = self.totals.quantities().checked_add(allocated);
        all.is_some_and(|all| all.checked_add(more).is_some())
    }

    /// Changes the cluster's total. This changes every share.
    pub(in crate::allocator) fn change_totals(&mut self, more: &Quantities, less: &Quantities) {
        self.totals.change(more, less);
        self.totals_changed = true;
    }

    fn mark_unsorted(&mut self, node: u32) {
        let entry = self.nodes.at_mut(node);
        if !entry.unsorted {
            entry.unsorted = true;
            self.unsorted.push(node);
        }
    }

    /// Marks the share of `node` and the order of its siblings as outdated. The next
    /// [`Tree::refresh`] updates both.
    fn mark_stale(&mut self, node: u32) {
        self.postpone(node);
        self.mark_unsorted(self.nodes.at(node).parent);
    }

    /// Marks the share of `node` as outdated, but not the order of its siblings. The next
    /// [`Tree::refresh`] updates the share.
    fn postpone(&mut self, node: u32) {
        let entry = self.nodes.at_mut(node);
        if !entry.stale {
            entry.stale = true;
            self.stale.push(node);
        }
    }

    /// Adds `more` to what `leaf` holds. Call it only between cycles.
    pub(in crate::allocator) fn charge(&mut self, leaf: u32, more: &Quantities) {
        self.note_recharged(leaf);
        let mut node = leaf;
        while node != ROOT {
            self.nodes.at_mut(node).allocated.add(more);
            self.mark_stale(node);
            node = self.nodes.at(node).parent;
        }
        self.nodes.at_mut(ROOT).allocated.add(more);
    }

    /// Subtracts `less` from what `leaf` holds. Call it only between cycles.
    pub(in crate::allocator) fn discharge(&mut self, leaf: u32, less: &Quantities) {
        if less.is_zero() {
            return;
        }
        self.note_recharged(leaf);
        let mut node = leaf;
        while node != ROOT {
            self.nodes.at_mut(node).allocated.sub(less);
            self.mark_stale(node);
            node = self.nodes.at(node).parent;
        }
        self.nodes.at_mut(ROOT).allocated.sub(less);
    }

    fn note_recharged(&mut self, leaf: u32) {
        if let NodeKind::Client(client) = self.nodes.at(leaf).kind {
            self.recharged.set(client);
        }
    }

    /// The clients of a role and its descendants.
    pub(in crate::allocator) fn clients_under(&self, role: &Role) -> Vec<u32> {
        let mut clients = Vec::new();
        let mut open = Vec::from_iter(self.roles.get(role).copied());
        while let Some(node) = open.pop() {
            let node = self.nodes.at(node);
            match node.kind {
                NodeKind::Client(client) => clients.push(client),
                NodeKind::Role | NodeKind::Own => open.extend(&node.children),
            }
        }
        clients
    }

    /// What a role and its descendants hold, or `None` for a role without clients.
    pub(in crate::allocator) fn held_by(&self, role: &Role) -> Option<&Quantities> {
        let node = self.roles.get(role)?;
        Some(&self.nodes.at(*node).allocated)
    }

    /// A role's weighted dominant share as an approximate number, for display.
    pub(in crate::allocator) fn role_share(&self, role: &Role) -> Option<f64> {
        let entry = self.nodes.at(*self.roles.get(role)?);
        Some(Share::of(&entry.allocated, &self.totals, entry.weight).to_f64())
    }
}
