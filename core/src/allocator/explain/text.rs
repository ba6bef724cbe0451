//! The messages for causes and remedies, shared by the web UI and commands.

use super::{Cause, Explanation, Finding, Holder, Remedy, Rival, Unmet};
use crate::resources::{Quantities, Scalar};
use crate::time::Wall;
use crate::words::{by_number, counted};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

impl Explanation {
    /// One sentence or two about a cause. `now` is the time for durations such as "for 6 min".
    #[must_use]
    pub fn sentence(&self, finding: &Finding, now: Wall) -> String {
        let sentence = self.uncapitalized(finding, now);
        let mut chars = sentence.chars();
        let first = chars.next().map(|c| c.to_ascii_uppercase());
        first.into_iter().chain(chars).collect()
    }

    fn uncapitalized(&self, finding: &Finding, now: Wall) -> String {
        let agents = self.counted(finding);
        let form = |one, many| by_number(&finding.agents, one, many);
        let have = form("has", "have");
        match &finding.cause {
            Cause::Recovering {
                agents,
                needed,
                until,
            } => format!(
                "A new leader makes no offers before it has {}, because quotas are set. It has \
                 {agents}, and stops waiting in {}.",
                counted(needed, "agent"),
                between(now, *until)
            ),
            Cause::NoAgents => "The cluster has no agents.".into(),
            &Cause::SetAside {
                disconnected,
                full,
                down,
                unlisted,
            } => {
                let parts = set_aside(finding.agents, [disconnected, full, down, unlisted]);
                format!("{agents} {} no offers: {parts}.", form("makes", "make"))
            }
            Cause::Guaranteed { free, roles } => {
                let roles = joined(roles.iter().map(unmet));
                format!("What is free ({}) is kept for {roles}.", amounts(free))
            }
            Cause::InUse => format!("{agents} {} full.", form("is", "are")),
            Cause::Reserved { roles } => {
                let part = |(role, free): &_| format!("{} for role {role}", amounts(free));
                let parts = joined(roles.iter().map(part));
                format!("What is free on {agents} is reserved: {parts}.")
            }
            Cause::TooSmall { least } => format!(
                "What is left on {agents} is too small for an offer, which contains at least {}.",
                any_of(least)
            ),
            Cause::TooLarge { largest } => format!(
                "The task is larger than {agents}. The most that one of them has in total is {}.",
                amounts(largest)
            ),
            Cause::TooLittle { .. } => {
                let near = finding.nearest.iter().find(|near| near.only_cause);
                let near = near
                    .map(|near| {
                        let id = &near.agent_id;
                        let missing = amounts(&near.missing);
                        format!(
                            " Agent {id} lacks {missing}, and nothing else is in the way there."
                        )
                    })
                    .unwrap_or_default();
                format!("{agents} {have} too little free for the task.{near}")
            }
            Cause::InPieces { free, most } => format!(
                "The cluster has {} free, but on one agent at most {}.",
                amounts(free),
                amounts(most)
            ),
            Cause::Ports => format!("The ports are missing or taken on {agents}."),
            Cause::GpuModel => format!("{agents} {have} no GPU of an accepted model."),
            _ => of_framework(finding, &agents, now),
        }
    }

    /// Formats the number of affected agents, such as "all 12 agents" or "3 of 12 agents".
    fn counted(&self, finding: &Finding) -> String {
        match (finding.agents, self.agents) {
            (1, 1) => "the only agent".into(),
            (2, 2) => "both agents".into(),
            (found, all) if found == all && all > 1 => format!("all {all} agents"),
            (found, all) => format!("{found} of {}", counted(&all, "agent")),
        }
    }
}

/// Formats the reasons why agents are excluded from offers. `all` is the number of excluded agents.
fn set_aside(all: usize, [disconnected, full, down, unlisted]: [usize; 4]) -> String {
    let others = all.saturating_sub(disconnected + full + down + unlisted);
    let parts = [
        (disconnected, "disconnected"),
        (full, "short of disk space"),
        (down, "down for maintenance"),
        (unlisted, "not on the whitelist"),
        (others, "drained or deactivated"),
    ];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    joined(parts.map(|(count, what)| format!("{count} {what}")))
}

/// Formats the causes that concern the framework and its role.
fn of_framework(finding: &Finding, agents: &str, now: Wall) -> String {
    let since = |since: &Option<Wall>| {
        let since = since.map(|since| format!(" for {}", between(since, now)));
        since.unwrap_or_default()
    };
    match &finding.cause {
        Cause::Disconnected { since: at, ends_at } => {
            let ends = ends_at
                .map(|at| format!(" Its tasks end in {}.", between(now, at)))
                .unwrap_or_default();
            format!(
                "The framework's scheduler is disconnected{}.{ends}",
                since(at)
            )
        }
        Cause::NotReturned { since } => format!(
            "No scheduler of the framework has subscribed since the last change of leader, {} ago.",
            between(*since, now)
        ),
        Cause::Suppressed { role } => {
            format!("The framework has suppressed offers in role {role} and not revived them.")
        }
        Cause::OtherRoles { role, roles } => {
            let roles = joined(roles.iter().map(ToString::to_string));
            format!("The framework is subscribed to {roles}, but not to role {role}.")
        }
        Cause::OwnOffers {
            amounts: content,
            since: at,
            offers,
        } => format!(
            "The framework has {} that it has not answered{}, with {}.",
            counted(offers, "offer"),
            since(at),
            amounts(content)
        ),
        Cause::Filtered { first_ends_at } => format!(
            "The framework declined {agents} and does not want to be offered them again yet. The \
             first filter ends in {}.",
            between(now, *first_ends_at)
        ),
        Cause::OthersFirst {
            share,
            ahead,
            first,
        } => {
            let rival = |rival: &Rival| {
                let id = &rival.framework_id;
                let role = &rival.role;
                format!("{id} (role {role}, {})", percent(rival.share))
            };
            format!(
                "{} with a smaller share {} served first: {}. The framework's own role has {}.",
                counted(ahead, "framework"),
                by_number(ahead, "is", "are"),
                joined(first.iter().map(rival)),
                percent(*share)
            )
        }
        Cause::OthersOffers { holders } => {
            let holder = |holder: &Holder| {
                let id = &holder.framework_id;
                let content = amounts(&holder.amounts);
                format!("{id} was offered {content}{}", since(&holder.since))
            };
            let holders = joined(holders.iter().map(holder));
            format!("Other frameworks have not answered their offers: {holders}.")
        }
        Cause::Nothing => "Nothing is in the way: the next offer is the framework's.".into(),
        _ => of_description(finding, agents),
    }
}

/// Formats the causes that result from the framework's settings, its tasks or its role's quota.
fn of_description(finding: &Finding, agents: &str) -> String {
    let have = by_number(&finding.agents, "has", "have");
    let are = by_number(&finding.agents, "is", "are");
    match &finding.cause {
        Cause::NeedsGpuCapability => format!(
            "{agents} {have} GPUs, and the framework does not declare that it accepts such agents."
        ),
        Cause::NeedsRegionCapability => format!(
            "{agents} {are} in another region, and the framework does not declare that it \
             accepts such agents."
        ),
        Cause::NeedsCapabilities { names } => format!(
            "What is free on {agents} is offered only to frameworks with {}.",
            joined(names.iter().map(ToString::to_string))
        ),
        Cause::LaunchesFail { times: 1, message } => {
            format!("The last task that the framework launched was rejected: {message}")
        }
        Cause::LaunchesFail { times, message } => {
            format!("The last {times} tasks that the framework launched were rejected: {message}")
        }
        Cause::Excluded => format!("The framework's offer constraints exclude {agents}."),
        Cause::OwnMinimum { least } => format!(
            "The framework accepts only offers of at least {}, and {agents} {have} less.",
            any_of(least)
        ),
        Cause::AtLimit {
            role,
            limits,
            consumed,
        } => {
            let limits = limits.iter().map(|(name, limit)| {
                let has = amount(name, consumed.milli(name));
                format!("{} and has {has}", amount(name, limit.milli()))
            });
            format!("Role {role} may have at most {}.", joined(limits))
        }
        other => unreachable!("{} has a sentence above", other.code()),
    }
}

/// Formats the remedy as an instruction.
impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remedy::AddAgents { each } => {
                write!(f, "Start agents with at least {} free.", amounts(each))
            }
            Remedy::Reactivate { agents } => {
                let agents = joined(agents.iter().map(ToString::to_string));
                write!(f, "Restart or reactivate {agents}.")
            }
            Remedy::Subscribe => f.write_str("Start the scheduler again with its framework id."),
            Remedy::SubscribeTo(role) => write!(f, "Subscribe to role {role} too."),
            Remedy::Revive(role) => write!(
                f,
                "The scheduler must revive its offers in role {role}. Try to restart it."
            ),
            Remedy::Rescind { frameworks } => {
                let frameworks = joined(frameworks.iter().map(ToString::to_string));
                write!(
                    f,
                    "Rescind the offers of {frameworks}, or set --offer_timeout."
                )
            }
            Remedy::ForgetFilters => f.write_str(
                "Remove the framework's filters, or let it decline offers for a shorter time.",
            ),
            Remedy::Declare { capabilities } => {
                let names = joined(capabilities.iter().map(ToString::to_string));
                write!(f, "Subscribe with the capability {names}.")
            }
            other => other.fmt_amounts(f),
        }
    }
}

impl Remedy {
    /// Formats the remedies that change conditions for offers, quotas or amounts.
    fn fmt_amounts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remedy::ChangeConstraints => f.write_str("Change the framework's offer constraints."),
            Remedy::LowerMinimum => f.write_str("Lower the framework's minimum for offers."),
            Remedy::RaiseLimits { role, to } => {
                let limits = to.iter().map(|(name, limit)| amount(name, limit.milli()));
                write!(f, "Raise the limit of role {role} to {}.", joined(limits))
            }
            Remedy::LowerGuarantees { roles } => {
                let lower = |(role, to): &_| format!("role {role} to {}", amounts(to));
                write!(
                    f,
                    "Lower the guarantee of {}.",
                    joined(roles.iter().map(lower))
                )
            }
            Remedy::SetWeight { role, to } => {
                write!(
                    f,
                    "Set the weight of role {role} to {to}, to be served next."
                )
            }
            Remedy::Wait => f.write_str("Wait for the next offers."),
            Remedy::Unreserve {
                agent_id,
                amounts: free,
            } => {
                write!(f, "Unreserve {} on agent {agent_id}.", amounts(free))
            }
            Remedy::Shrink { agent_id, to } => {
                let size = amounts(&to.amounts);
                write!(f, "Ask for {size}: this starts now on agent {agent_id}.")
            }
            Remedy::EndTasks {
                agent_id,
                amounts: free,
            } => {
                write!(f, "Stop tasks with {} on agent {agent_id}.", amounts(free))
            }
            Remedy::OtherPorts => f.write_str("Use other ports, or take them from the offer."),
            Remedy::OtherModels => f.write_str("Accept other models of GPUs."),
            Remedy::CorrectTask => f.write_str("Correct the task as the message states."),
            other => unreachable!("{other:?} is written by the caller"),
        }
    }
}

fn unmet(unmet: &Unmet) -> String {
    let role = &unmet.role;
    let guarantees = amounts(&unmet.guarantees);
    let has = amounts(&unmet.consumed);
    format!("role {role}, which is guaranteed {guarantees} and has {has}")
}

fn percent(share: f64) -> String {
    let tenths = (share * 1000.0) as u64;
    format!("{}.{} %", tenths / 10, tenths % 10)
}

fn any_of(least: &[Quantities]) -> String {
    let parts: Vec<String> = least.iter().map(amounts).collect();
    parts.join(" or ")
}

fn joined(parts: impl Iterator<Item = String>) -> String {
    let parts: Vec<String> = parts.collect();
    match parts.split_last() {
        None => "none".into(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

/// Amounts with their units, such as "2 CPUs and 512 MiB of memory".
fn amounts(amounts: &Quantities) -> String {
    if amounts.is_zero() {
        return "nothing".into();
    }
    joined(amounts.iter().map(|(name, milli)| amount(name, milli)))
}

fn amount(name: &str, milli: i64) -> String {
    let number = |milli: i64| {
        let scalar = Scalar::from_milli(milli.clamp(0, Scalar::MAX.milli()));
        scalar.unwrap_or_default().to_string()
    };
    let bytes = |of: &str| match milli {
        // Show large amounts in GiB, rounded down to hundredths.
        large if large >= 1_024_000 => format!("{} GiB of {of}", number(large / 10_240 * 10)),
        small => format!("{} MiB of {of}", number(small)),
    };
    match name {
        "cpus" if milli == 1000 => "1 CPU".into(),
        "cpus" => format!("{} CPUs", number(milli)),
        "gpus" if milli == 1000 => "1 GPU".into(),
        "gpus" => format!("{} GPUs", number(milli)),
        "mem" => bytes("memory"),
        "disk" => bytes("disk"),
        name => format!("{} {name}", number(milli)),
    }
}

/// The time from `from` to `to`, in the largest unit that fits at least twice.
fn between(from: Wall, to: Wall) -> String {
    let seconds = to.0.saturating_sub(from.0).max(0) / 1000;
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
