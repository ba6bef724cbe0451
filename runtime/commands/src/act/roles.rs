//! The commands that change the quotas and weights of roles, and whether they are preemptible.

use super::{Consent, change};
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::list::{Kind, ListRequest, Terms, first, list, number, text};
use crate::session::Session;
use crate::short::Short;
use crate::show::roles::{PREEMPTIBLE, most, sure};
use crate::text::cpus;
use clap::{Args, Subcommand};
use tepui_api::act::Act;
use tepui_api::model::{Amounts, Limit, milli};
use tepui_api::view::RoleRow;
use tepui_core::resources::written;

/// Flags of `tepui quota`.
#[derive(Clone, Debug, Default, Args)]
pub struct Quota {
    #[command(subcommand)]
    verb: Option<QuotaVerb>,
    #[command(flatten)]
    short: Short,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum QuotaVerb {
    /// Set a role's resource guarantee and limit. Resources that you omit are unchanged.
    Set {
        role: String,
        /// Resources kept free for the role, such as cpus=10,mem=64g. `none` removes the guarantee.
        #[arg(long, value_name = "AMOUNTS")]
        guarantee: Option<String>,
        /// The most that the role may use, such as cpus=41. `cpus=none` removes one limit, and
        /// `none` removes all.
        #[arg(long, value_name = "AMOUNTS")]
        limit: Option<String>,
        /// Refuse to change an existing quota.
        #[arg(long = "only_new")]
        only_new: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Remove a role's quota.
    Remove {
        role: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Mark a role as preemptible: its tasks are stopped when work of other roles fits nowhere.
    /// Tasks with volumes, and those within the role's guarantee, are never stopped.
    Preemptible {
        role: String,
        /// Remove the mark.
        #[arg(long)]
        off: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

const QUOTAS: &Kind<RoleRow> = &Kind {
    path: "roles",
    things: "roles",
    columns: &[
        text("ROLE", |row, _| (&*row.role.name).into()),
        text("SURE OF", |row, _| sure(&row.role.guarantee).into()), // words: allow
        number("HAS", |row, _| cpus(row.role.consumed.cpus).into()),
        text("AT MOST", |row, _| most(&row.role.limit).into()),
        PREEMPTIBLE,
    ],
    name: |row| &row.role.name,
};

/// Amounts parsed from a string such as `cpus=4,mem=2g`, with `None` for `none`. Memory and disk
/// are in MiB.
type Named = Vec<(String, Option<f64>)>;

fn amounts(text: &str) -> Result<Option<Named>, Failure> {
    if text == "none" {
        return Ok(None);
    }
    let wrong = |part: &str| {
        let text = format!("write amounts as cpus=4,mem=2g,disk=10g,gpus=1, not {part}");
        Failure::usage(text)
    };
    let parts = written::parts(text).into_iter().map(|part| {
        if !["cpus", "gpus", "mem", "disk"].contains(&part.name) {
            return Err(wrong(part.text));
        }
        match part.amount() {
            None if part.value == Some("none") => Ok((part.name.to_owned(), None)),
            Some(number) if number >= 0.0 => Ok((part.name.to_owned(), Some(number))),
            _ => Err(wrong(part.text)),
        }
    });
    Ok(Some(parts.collect::<Result<Named, Failure>>()?))
}

fn role(session: &mut Session<'_, '_>, name: &str) -> Result<Option<RoleRow>, Failure> {
    let (roles, _) = first::<RoleRow>(session, "roles", &ListRequest::default())?;
    Ok(roles.into_iter().find(|row| *row.role.name == *name))
}

fn exists_already(thing: &str, role: &str, command: &str) -> Failure {
    let text =
        format!("a {thing} for {role} exists already. To change it, use `tepui {command} set`");
    Failure::new(code::FAILED, text)
}

/// Returns the role's guarantee, updated with the amounts in `text`.
fn guarantee(mut now: Amounts, text: Option<&str>) -> Result<Amounts, Failure> {
    let Some(text) = text else { return Ok(now) };
    let Some(named) = amounts(text)? else {
        return Ok(Amounts::ZERO);
    };
    for (name, amount) in named {
        let field = match &*name {
            "cpus" => &mut now.cpus,
            "gpus" => &mut now.gpus,
            "mem" => &mut now.mem,
            _ => &mut now.disk,
        };
        *field = milli(amount.unwrap_or(0.0));
    }
    Ok(now)
}

/// Returns the role's limit, updated with the amounts in `text`.
fn limit(mut now: Limit, text: Option<&str>) -> Result<Limit, Failure> {
    let Some(text) = text else { return Ok(now) };
    let Some(named) = amounts(text)? else {
        return Ok(Limit::default());
    };
    for (name, amount) in named {
        let field = match &*name {
            "cpus" => &mut now.cpus,
            "gpus" => &mut now.gpus,
            "mem" => &mut now.mem,
            _ => &mut now.disk,
        };
        *field = amount;
    }
    Ok(now)
}

pub fn quota(session: &mut Session<'_, '_>, flags: &Quota) -> Result<(), Failure> {
    let (role, (guarantee, limit), consent) = match &flags.verb {
        None => return list(session, QUOTAS, &flags.short.listing(), &Terms::default()),
        Some(QuotaVerb::Set {
            guarantee: None,
            limit: None,
            ..
        }) => {
            let text = "nothing to set: add a flag such as --limit cpus=40 or --guarantee \
                     cpus=10,mem=64g";
            return Err(Failure::usage(text));
        }
        Some(QuotaVerb::Set {
            role: name,
            guarantee: sure,
            limit: most,
            only_new,
            consent,
        }) => {
            let now = role(session, name)?;
            let (sure_now, most_now) = match &now {
                Some(row) => (row.role.guarantee, row.role.limit),
                None => Default::default(),
            };
            if *only_new && (sure_now, most_now) != Default::default() {
                return Err(exists_already("quota", name, "quota"));
            }
            let guarantee = guarantee(sure_now, sure.as_deref())?;
            let limit = limit(most_now, most.as_deref())?;
            (name, (guarantee, limit), consent)
        }
        Some(QuotaVerb::Remove { role, consent, .. }) => (role, Default::default(), consent),
        Some(QuotaVerb::Preemptible { role, off, consent }) => {
            let act = Act::Preemptible {
                role: role.clone(),
                preemptible: !off,
            };
            return change(session, &act, *consent).map(drop);
        }
    };
    let act = Act::Quota {
        role: role.clone(),
        guarantee,
        limit,
    };
    change(session, &act, *consent).map(drop)
}

/// Flags of `tepui weights`.
#[derive(Clone, Debug, Default, Args)]
pub struct Weights {
    #[command(subcommand)]
    verb: Option<WeightVerb>,
    #[command(flatten)]
    short: Short,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum WeightVerb {
    /// Set a role's weight. A role with twice the weight receives twice the share.
    Set {
        role: String,
        weight: f64,
        /// Refuse to change a weight other than 1.
        #[arg(long = "only_new")]
        only_new: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Reset a role's weight to 1.
    Remove {
        role: String,
        #[command(flatten)]
        consent: Consent,
    },
}

const WEIGHTS: &Kind<RoleRow> = &Kind {
    path: "roles",
    things: "roles",
    columns: &[
        text("ROLE", |row, _| (&*row.role.name).into()),
        number("WEIGHT", |row, _| row.role.weight.to_string().into()),
    ],
    name: |row| &row.role.name,
};

pub fn weights(session: &mut Session<'_, '_>, flags: &Weights) -> Result<(), Failure> {
    let (role, weight, consent) = match &flags.verb {
        None => return list(session, WEIGHTS, &flags.short.listing(), &Terms::default()),
        Some(WeightVerb::Set {
            role: name,
            weight,
            only_new,
            consent,
        }) => {
            let is_set = |row: RoleRow| (row.role.weight - 1.0).abs() > f64::EPSILON;
            if *only_new && role(session, name)?.is_some_and(is_set) {
                return Err(exists_already("weight", name, "weights"));
            }
            (name, *weight, consent)
        }
        Some(WeightVerb::Remove { role, consent, .. }) => (role, 1.0, consent),
    };
    if !weight.is_finite() || weight <= 0.0 {
        let text = format!("a weight must be greater than 0, not {weight}");
        return Err(Failure::usage(text));
    }
    change(
        session,
        &Act::Weight {
            role: role.clone(),
            weight,
        },
        *consent,
    )
    .map(drop)
}
