//! Lists principals.

use super::{Filtered, Servers};
use crate::answer::{Context, Stop};
use tepui_core::access::Rights;
use tepui_security::api::{self, ListedPrincipal};

/// The wildcard that matches every name.
pub const ALL: &str = "%";

/// A list of names in a principal's permissions.
pub struct Limit {
    /// The name of the form's field, and of the command's flag.
    pub name: &'static str,
    pub label: &'static str,
    pub example: &'static str,
    pub list: fn(&mut Rights) -> &mut Vec<String>,
}

pub const LIMITS: [Limit; 7] = [
    Limit {
        name: "apps",
        label: "Apps",
        example: "/shop/%",
        list: |rights| &mut rights.apps,
    },
    Limit {
        name: "jobs",
        label: "Jobs",
        example: "backup-%",
        list: |rights| &mut rights.jobs,
    },
    Limit {
        name: "roles",
        label: "Roles",
        example: "eng, eng/%",
        list: |rights| &mut rights.roles,
    },
    Limit {
        name: "secrets",
        label: "Secrets",
        example: "shop/%",
        list: |rights| &mut rights.secrets,
    },
    Limit {
        name: "users",
        label: "Users of tasks",
        example: "www",
        list: |rights| &mut rights.users,
    },
    Limit {
        name: "host_paths",
        label: "Host paths",
        example: "/var/cache/ci:ro",
        list: |rights| &mut rights.host_paths,
    },
    Limit {
        name: "schedulers",
        label: "Schedulers",
        example: "service/shop",
        list: |rights| &mut rights.schedulers,
    },
];

pub fn verbs(rights: &Rights) -> String {
    let mut names: Vec<&str> = rights.may.iter().map(|verb| verb.name()).collect();
    if rights.acls.is_some() {
        names.push("imported ACLs");
    }
    names.join(", ")
}

/// The lists that are not empty, each with its label.
pub fn limits(rights: &Rights) -> Vec<(&'static str, String)> {
    let mut rights = rights.clone();
    let mut limits = Vec::new();
    for limit in &LIMITS {
        match (limit.list)(&mut rights).join(", ").as_str() {
            "" => {}
            ALL => limits.push((limit.label, String::from("all"))),
            names => limits.push((limit.label, names.to_owned())),
        }
    }
    if rights.privileged {
        limits.push(("Privileged", String::from("yes")));
    }
    limits
}

pub fn list(context: &Context<'_>) -> Result<Filtered<ListedPrincipal>, Stop> {
    let all: Vec<ListedPrincipal> = Servers::new(context).get(api::PRINCIPALS)?;
    Ok(Filtered::new(context, all, |one| {
        let start = format!("{} {}", one.name, verbs(&one.rights));
        let limits = limits(&one.rights).into_iter();
        limits.fold(start, |text, (_, names)| text + " " + &names)
    }))
}
