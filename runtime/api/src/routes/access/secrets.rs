//! Lists secrets. No response contains a value.

use super::users::{User, Users};
use super::{Filtered, Servers};
use crate::answer::{Context, Stop};
use crate::rights::{Object, Verb};
use crate::time::Moment;
use serde::Serialize;
use std::collections::BTreeMap;
use tepui_apps::ACME_SECRET_PREFIX;
use tepui_security::secrets::{self as api, List};

/// The maximum number of users that are named for one secret.
pub const USERS_MAX: usize = 10;

/// A secret, without its value.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretRow {
    pub name: String,
    /// When the value was set. `None` if apps or jobs refer to a secret that does not exist.
    pub changed_at: Option<Moment>,
    /// The first few users. `more_users` counts the others.
    pub used_by: Vec<User>,
    pub more_users: usize,
    #[serde(skip)]
    pub may_change: bool,
}

impl SecretRow {
    #[must_use]
    pub fn is_automatic(&self) -> bool {
        self.name.starts_with(ACME_SECRET_PREFIX)
    }
}

/// A list of secrets.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Secrets {
    #[serde(flatten)]
    pub list: Filtered<SecretRow>,
    /// Names the schedulers that could not be read, or is empty.
    pub warning: String,
}

/// The secret that the request names, as it is stored: without a leading `/`.
pub fn name<'c>(context: &'c Context<'_>) -> &'c str {
    let name = context.parameters.get("name").trim();
    name.trim_prefix('/')
}

pub fn list(context: &Context<'_>) -> Result<Secrets, Stop> {
    let servers = &mut Servers::new(context);
    let stored: List = servers.get(api::LIST)?;
    let mut users = Users::read(context, servers)?;
    let mut changed_at = BTreeMap::new();
    for name in users.by_secret.keys() {
        // The list omits the secrets that the caller may not view, so those are not missing.
        if context.may(Verb::ViewSecrets, &Object::Secret(name.clone())) {
            changed_at.insert(name.clone(), None);
        }
    }
    for one in stored.secrets {
        changed_at.insert(one.name, Some(Moment(one.changed.0.unsigned_abs())));
    }
    let rows = changed_at.into_iter().map(|(name, changed_at)| SecretRow {
        used_by: users.by_secret.remove(&name).unwrap_or_default(),
        more_users: 0,
        may_change: context.may(Verb::UpdateSecrets, &Object::Secret(name.clone())),
        name,
        changed_at,
    });
    let mut list = Filtered::new(context, rows.collect(), |row: &SecretRow| {
        let users = row.used_by.iter();
        users.fold(row.name.clone(), |text, user| text + " " + &user.name)
    });
    for row in &mut list.items {
        row.more_users = row.used_by.len().saturating_sub(USERS_MAX);
        row.used_by.truncate(USERS_MAX);
    }
    let warning = users.warning();
    Ok(Secrets { list, warning })
}
