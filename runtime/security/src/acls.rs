//! Compiles a Mesos ACL file to the rules of each principal.
//!
//! The file has one list for each action. The first entry whose principals and objects both match
//! decides, and `permissive` decides if no entry matches. An entry with the type `NONE` matches
//! everything, and denies it.

#[cfg(test)]
mod tests;

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::access::{Acls, Action, Rule, acl_covers};

/// For these actions Mesos also checks a second list, which restricts the user of the parent
/// container. Each item is the action and the name of that list.
const UNDER_PARENT: [(Action, &str); 2] = [
    (
        Action::LaunchNestedContainersAsUser,
        "launch_nested_containers_under_parent_with_user",
    ),
    (
        Action::LaunchNestedContainerSessionsAsUser,
        "launch_nested_container_sessions_under_parent_with_user",
    ),
];

/// The ACL lists that have no effect in Tepui, each with the reason why.
const MEANINGLESS: [(&str, &str); 3] = [
    (
        "claim_resources",
        "grant `operate` on the role with `tepui principal set`",
    ),
    ("register_agents", "agents join with tokens"),
    (
        "create_block_disks destroy_block_disks create_mount_disks destroy_mount_disks \
         destroy_raw_disks modify_resource_provider_configs mark_resource_providers_gone \
         view_resource_providers",
        "there are no resource providers",
    ),
];

/// A parsed ACL file.
#[derive(Clone, Debug)]
pub struct AclFile {
    permissive: bool,
    lists: BTreeMap<String, Vec<Entry>>,
    /// Warnings for the operator about the file, one sentence each.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug)]
struct Entry {
    /// The principals that this ACL entry matches; `None` matches all principals. Likewise, `None`
    /// in `objects` matches all objects.
    principals: Option<Vec<String>>,
    objects: Option<Vec<String>>,
    allows: bool,
}

impl Entry {
    /// Whether the entry matches. `None` stands for a principal or an object that no entry lists.
    fn matches(&self, principal: Option<&str>, object: Option<&str>) -> bool {
        let has = |list: &Option<Vec<String>>, name: Option<&str>| match list {
            None => true,
            Some(list) => name.is_some_and(|name| list.iter().any(|one| acl_covers(one, name))),
        };
        has(&self.principals, principal) && has(&self.objects, object)
    }

    fn is_covered_by(&self, earlier: &[Entry]) -> bool {
        fn cases(list: Option<&Vec<String>>) -> Vec<Option<&str>> {
            list.map_or(vec![None], |all| {
                all.iter().map(|one| Some(&**one)).collect()
            })
        }
        let objects = cases(self.objects.as_ref());
        cases(self.principals.as_ref())
            .into_iter()
            .all(|principal| {
                let is_decided = |object| earlier.iter().any(|one| one.matches(principal, object));
                objects.iter().copied().all(is_decided)
            })
    }
}

/// The elements of a repeated field. Mesos accepts a single one in place of a list.
#[must_use]
pub fn repeated(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(all) => all,
        one => std::slice::from_ref(one),
    }
}

/// The JSON key under which an entry for `action` lists its objects, and whether those objects can
/// be listed by name.
fn objects_key(action: Action) -> (&'static str, bool) {
    use Action as A;
    match action {
        A::RegisterFrameworks
        | A::ReserveResources
        | A::CreateVolumes
        | A::ResizeVolumes
        | A::GetQuotas
        | A::UpdateQuotas
        | A::ViewRoles
        | A::UpdateWeights => ("roles", true),
        A::TeardownFrameworks => ("framework_principals", true),
        A::UnreserveResources => ("reserver_principals", true),
        A::DestroyVolumes => ("creator_principals", true),
        A::GetEndpoints => ("paths", true),
        A::AccessMesosLogs => ("logs", false),
        A::ViewFlags => ("flags", false),
        A::SetLogLevel => ("level", false),
        A::PruneImages => ("images", false),
        A::DrainAgents | A::DeactivateAgents | A::ReactivateAgents => ("agents", false),
        // Allow agent names in this ACL, because Mesos accepts them too, although they never match.
        A::MarkAgentsGone => ("agents", true),
        A::GetMaintenanceSchedules
        | A::UpdateMaintenanceSchedules
        | A::StartMaintenances
        | A::StopMaintenances
        | A::GetMaintenanceStatuses => ("machines", false),
        other => ("users", !other.name().contains("standalone")),
    }
}

/// Parses `entry[key]`. Returns the names that it matches (`None` for all), and whether a match
/// allows the action.
fn entity(entry: &Value, key: &str) -> Result<(Option<Vec<String>>, bool), String> {
    let wrong = || format!(r#"needs "{key}": {{"values": ["NAME"]}}, {{"type": "ANY"}} or "NONE""#);
    let entity = Some(&entry[key])
        .filter(|one| one.is_object())
        .ok_or_else(wrong)?;
    match &entity["type"] {
        kind if kind == "ANY" || kind == "NONE" => Ok((None, kind == "ANY")),
        kind if kind == "SOME" || kind.is_null() => {
            let names: Option<_> = repeated(&entity["values"])
                .iter()
                .map(|one| one.as_str().map(String::from))
                .collect();
            Ok((Some(names.ok_or_else(wrong)?), true))
        }
        _ => Err(wrong()),
    }
}

fn entry(value: &Value, action: Action) -> Result<Entry, String> {
    let (key, has_names) = objects_key(action);
    let (principals, allows_principals) = entity(value, "principals")?;
    let (mut objects, allows_objects) = entity(value, key)?;
    if objects.is_some() && !has_names {
        return Err(format!(r#"needs the type ANY or NONE in "{key}""#));
    }
    if let (Action::MarkAgentsGone, Some(names)) = (action, &mut objects) {
        names.clear();
    }
    Ok(Entry {
        principals,
        objects,
        allows: allows_principals && allows_objects,
    })
}

/// Why a file of Mesos ACLs is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum AclError {
    /// The top level is not an object.
    #[error("it is not a JSON object")]
    NotAnObject,
    /// `permissive` is not a boolean.
    #[error("\"permissive\" must be true or false")]
    InvalidPermissive,
    /// An entry is invalid. `entry` gives its number and its list.
    #[error("{entry} {reason}")]
    InvalidEntry { entry: String, reason: String },
}

impl AclFile {
    /// Parses the JSON of an ACL file.
    ///
    /// # Errors
    /// For the first entry that is invalid.
    pub fn parse(file: &Value) -> Result<AclFile, AclError> {
        let fields = file.as_object().ok_or(AclError::NotAnObject)?;
        let permissive = match &file["permissive"] {
            value if value.is_null() || value == true || value == "true" => true,
            value if value == false || value == "false" => false,
            _ => return Err(AclError::InvalidPermissive),
        };
        let mut lists = BTreeMap::new();
        let mut notes = Vec::new();
        if permissive {
            notes.push(String::from(
                "`permissive` is on: each principal may do every action of Mesos that no entry \
                 forbids, and that includes tasks as root. Set it to false in the ACLs",
            ));
        }
        for (name, list) in fields.iter().filter(|(name, _)| *name != "permissive") {
            let parent = UNDER_PARENT.iter().find(|(_, list)| list == name);
            let action = parent.map(|(action, _)| *action).or(name.parse().ok());
            let Some(action) = action.filter(|action| action.is_of_mesos()) else {
                let has = |names: &str| names.split(' ').any(|one| one == name);
                notes.push(match MEANINGLESS.iter().find(|(names, _)| has(names)) {
                    Some((_, why)) => format!("{name} has no meaning here: {why}"),
                    None => format!("{name} is ignored, as by Mesos: check its spelling"),
                });
                continue;
            };
            let mut entries: Vec<Entry> = Vec::new();
            for (value, number) in repeated(list).iter().zip(1..) {
                let place = format!("entry {number} of {name}");
                let entry = entry(value, action).map_err(|why| AclError::InvalidEntry {
                    entry: place.clone(),
                    reason: why,
                })?;
                if entry.is_covered_by(&entries) {
                    notes.push(format!(
                        "{place} is never reached: earlier entries decide all that it matches"
                    ));
                } else {
                    entries.push(entry);
                }
            }
            lists.insert(name.clone(), entries);
        }
        Ok(AclFile {
            permissive,
            lists,
            notes,
        })
    }

    /// The principals that the entries list.
    #[must_use]
    pub fn principals(&self) -> BTreeSet<&str> {
        let entries = self.lists.values().flatten();
        let names = entries.flat_map(|entry| entry.principals.iter().flatten());
        names.map(String::as_str).collect()
    }

    /// The rules of one principal.
    #[must_use]
    pub fn of(&self, principal: &str) -> Acls {
        let mut rules = Vec::new();
        for &action in Action::ALL {
            let rule = |objects, allows| Rule {
                action: action.name().to_owned(),
                objects,
                allows,
            };
            let own = self.entries(action.name(), principal);
            let Some((_, parent)) = UNDER_PARENT.iter().find(|(one, _)| *one == action) else {
                rules.extend(own.iter().map(|one| rule(one.objects.clone(), one.allows)));
                continue;
            };
            // Tepui has a single action for Mesos' two lists, so a user is allowed only if both
            // lists allow it.
            let lists = [own, self.entries(parent, principal)];
            let allows = |user: Option<&str>| {
                lists.iter().all(|list| {
                    let first = list.iter().find(|one| one.matches(Some(principal), user));
                    first.map_or(self.permissive, |entry| entry.allows)
                })
            };
            let entries = lists.iter().flatten();
            let users = entries.flat_map(|one| one.objects.iter().flatten());
            for user in users.collect::<BTreeSet<_>>() {
                rules.push(rule(Some(vec![user.clone()]), allows(Some(user))));
            }
            if allows(None) != self.permissive {
                rules.push(rule(None, !self.permissive));
            }
        }
        Acls {
            rules,
            permissive: self.permissive,
        }
    }

    fn entries(&self, list: &str, principal: &str) -> Vec<&Entry> {
        let has = |names: &Vec<String>| names.iter().any(|name| name == principal);
        let all = self.lists.get(list).into_iter().flatten();
        all.filter(|one| one.principals.as_ref().is_none_or(has))
            .collect()
    }
}
