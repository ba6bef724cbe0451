//! Handles the request of a host that has joined to change its address or its names, or to become
//! a master.

use super::authenticator::check_token;
use super::hosts::{self, canonical};
use super::routes::{Outcome, SecurityRequest, conflict, invalid};
use std::net::IpAddr;
use tepui_api::model::host_alone;
use tepui_core::access::{Change, Grant, Host, HostId, TokenId};
use tepui_core::ids::MasterId;
use tepui_core::message::operator::Refusal;
use tepui_process::net::address;
use tepui_security::api::{Joined, Keys, UpdateHost};
use tepui_security::directory::host_id;
use tepui_security::token::{self, Token};

/// The host's names after the update. A host's first name is its address, which the new address
/// replaces. All other names stay.
fn merged(current: &[String], update: &UpdateHost) -> Vec<String> {
    let kept = match current.split_first() {
        Some((first, rest)) if first.parse::<IpAddr>().is_ok() => rest,
        _ => current,
    };
    let address = update.ip.to_string();
    let leading = [&address].into_iter().chain(&update.name);
    let mut names = Vec::new();
    for name in leading.chain(kept).chain(&update.names) {
        let name = canonical(name);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// The id and the grant of the request's token.
fn token_of(call: &SecurityRequest, update: &UpdateHost) -> Outcome<Option<(TokenId, Grant)>> {
    let Some(text) = &update.token else {
        return Ok(None);
    };
    let token = text.parse::<Token>();
    let token = token.map_err(|error| call.forbid(error.to_string()))?;
    let stored = check_token(&call.access, &token).map_err(|why| call.forbid(why))?;
    Ok(Some((token.id, stored.grant.clone())))
}

/// Checks the names that an agent's host asks to add. Its key alone must not be enough to get a
/// certificate for any name, so it needs a join token for names that do not lead to itself.
async fn check_new_names(call: &SecurityRequest, update: &UpdateHost, new: &[String]) -> Outcome {
    let from = call.caller.address();
    let taken = hosts::taken_by_masters(call).await?;
    for name in new {
        // All loopback addresses belong to the same machine.
        let is_local = from.is_loopback() && name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if taken.contains(name) {
            if !hosts::resolves_to(name, from).await {
                return Err(conflict(format!("{name} belongs to a master's host.")));
            }
        } else if !is_local && !hosts::resolves_to(name, from).await {
            let Some((_, Grant::Agent | Grant::Master)) = token_of(call, update)? else {
                return Err(call.forbid(format!(
                    "{name} does not lead to {from}, from where this host connects. Add the \
                     address and the token that `tepui token create --join agent` prints"
                )));
            };
        }
    }
    Ok(())
}

fn check_name_is_free(call: &SecurityRequest, id: HostId, name: &str) -> Outcome {
    let mut others = call.access.hosts.iter().filter(|(other, _)| **other != id);
    let has_name = |host: &Host| host.revoked.is_none() && host.wanted_name() == Some(name);
    match others.find(|(_, host)| has_name(host)) {
        Some((other, _)) => Err(conflict(format!(
            "Host {other} already has the name {name}. Choose another --name."
        ))),
        None => Ok(()),
    }
}

/// Refuses to move a host whose running tasks are published under its `previous` address. Its agent
/// would not start at the new one.
async fn check_drained(call: &SecurityRequest, id: HostId, previous: &str) -> Outcome {
    let mirror = &call.master.mirror;
    if !mirror.is_ready(&call.master).await {
        return Err(Refusal::NotLeading { leader: None }.into());
    }
    mirror.refresh().await;
    let has_tasks = mirror.read(|cluster| {
        cluster.agents().values().any(|agent| {
            agent.host_id == Some(id.0)
                && !agent.state.is_away()
                && host_alone(&agent.hostname) == previous
                && cluster.tasks().tally_of_agent(&agent.id).live() > 0
        })
    });
    if has_tasks == Some(true) {
        return Err(conflict(format!(
            "Tasks run on this host, and are published under its address {previous}. Run `tepui \
             drain {previous} --start-first --wait` first."
        )));
    }
    Ok(())
}

async fn check_not_removed(call: &SecurityRequest, master: MasterId) -> Outcome {
    let was_removed = call.master.node.inspect(move |node| {
        let mut removed = node.log().membership().removed();
        removed.any(|one| one == master)
    });
    if was_removed.await.ok_or_else(super::ending)? {
        return Err(conflict(format!(
            "This host ran master {}, which was removed and cannot return. Use `tepui hosts \
             replace`, and join with an empty work directory.",
            master.0
        )));
    }
    Ok(())
}

/// Returns the change that sets the host's names, unless it has them already.
async fn rename(
    call: &SecurityRequest,
    update: &UpdateHost,
    id: HostId,
    before: &Host,
    after: &Host,
) -> Outcome<Option<Change>> {
    if after.names == before.names {
        return Ok(None);
    }
    if after.master.is_none() {
        let mut new = after.names.clone();
        new.retain(|name| !before.names.contains(name));
        check_new_names(call, update, &new).await?;
    }
    if let Some(name) = &update.name {
        check_name_is_free(call, id, &canonical(name))?;
    }
    if let Some(previous) = before.names.first()
        && after.names.first() != Some(previous)
    {
        check_drained(call, id, previous).await?;
    }
    let names = after.names.clone();
    Ok(Some(Change::SetHostNames { id, names }))
}

/// Applies an [`UpdateHost`]. It is safe to repeat, and then needs no further use of the token.
pub(super) async fn update(call: &SecurityRequest) -> Outcome<Joined> {
    let update: UpdateHost = call.read()?;
    let (key, digest) = hosts::public_key(&update.public_key)?;
    let id = host_id(&digest);
    let before = match hosts::joined_host(call, &digest)? {
        Some(host) if hosts::has_key(call, &digest) => host,
        _ => return Err(call.forbid("only a host that has joined can change itself".into())),
    };
    let mut after = before.clone();
    after.names = merged(&before.names, &update);
    if after.names.len() > tepui_core::access::PATTERNS_MAX {
        return Err(invalid("The host has too many names."));
    }
    let manager = &call.master.security;
    let mut changes = Vec::new();
    let mut numbering = None;
    match (&update.master, before.master) {
        (None, _) => {}
        (Some(_), Some(master)) => check_not_removed(call, master).await?,
        (Some(address), None) => {
            address::parse(address).map_err(invalid)?;
            let Some((token, Grant::Master)) = token_of(call, &update)? else {
                let why = "a master needs the token of `tepui token create --join master`";
                return Err(call.forbid(why.into()));
            };
            numbering = Some(manager.numbering.lock().await);
            let master = hosts::choose_master_id(call, address, false).await?;
            after.master = Some(master);
            changes.push(Change::PromoteHost {
                id,
                master,
                token,
                at: token::now(),
            });
        }
    }
    changes.extend(rename(call, &update, id, before, &after).await?);
    // Issue the certificate first, so that a failure does not use up the token.
    let name = hosts::name_of(id, after.master);
    let identity = hosts::issue(call, &name, &key, &after.names).await?;
    if !changes.is_empty() {
        let done = format!("Updated {}", hosts::describe(id, &after));
        call.change(changes, &done).await?;
        call.caller.record(&done);
    }
    drop(numbering);
    let keys = match update.master {
        Some(_) => manager.keyring.reveal(&call.access),
        None => Keys::default(),
    };
    Ok(Joined { identity, keys })
}
