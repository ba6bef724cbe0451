use super::{FrameworkRow, List};
use crate::model::{Amounts, Cluster, Role};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A role, with its place in the tree of roles.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RoleRow {
    #[serde(flatten)]
    pub role: Role,
    /// Its largest share of any resource of the cluster, from 0 to 1.
    pub share: f64,
    /// The number of ancestors that the role has.
    pub depth: usize,
}

/// Everything about one role.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RoleDetail {
    #[serde(flatten)]
    pub row: RoleRow,
    pub frameworks_there: Vec<FrameworkRow>,
    /// Roles below this one.
    pub children: Vec<RoleRow>,
    /// The cluster's total resources, for comparison.
    pub total: Amounts,
    pub at: Arc<str>,
}

impl RoleRow {
    fn new(role: &Role, cluster: &Cluster) -> RoleRow {
        RoleRow {
            share: role.consumed.share(&cluster.totals().total),
            depth: role.name.matches('/').count(),
            role: role.clone(),
        }
    }

    /// The last segment of the role's name, without the names of its ancestors.
    #[must_use]
    pub fn last_name(&self) -> &str {
        self.role.name.rsplit('/').next().unwrap_or_default()
    }
}

/// Lists all roles, each followed by its descendants.
#[must_use]
pub fn roles(cluster: &Cluster) -> List<RoleRow> {
    let mut roles: Vec<&Role> = cluster.roles().values().collect();
    // Sort by path segments, because as a string `a-b` would sort between `a` and `a/c`.
    roles.sort_by(|a, b| a.name.split('/').cmp(b.name.split('/')));
    let items: Vec<RoleRow> = roles
        .iter()
        .map(|role| RoleRow::new(role, cluster))
        .collect();
    List {
        total: items.len(),
        items,
        next: None,
        at: cluster.at.clone(),
    }
}

/// One role; `None` if it is unknown.
#[must_use]
pub fn role(cluster: &Cluster, name: &str) -> Option<RoleDetail> {
    let role = cluster.roles().get(name)?;
    let frameworks = role
        .frameworks
        .iter()
        .filter_map(|id| cluster.framework(id));
    let is_below = |other: &&Role| {
        other
            .name
            .strip_prefix(name)
            .is_some_and(|rest| rest.starts_with('/'))
    };
    let children = cluster.roles().values().filter(is_below);
    Some(RoleDetail {
        row: RoleRow::new(role, cluster),
        frameworks_there: frameworks
            .map(|found| FrameworkRow::new(found, cluster))
            .collect(),
        children: children.map(|role| RoleRow::new(role, cluster)).collect(),
        total: cluster.totals().total,
        at: cluster.at.clone(),
    })
}
