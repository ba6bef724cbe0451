//! Applies the arguments of `tepui init` and `tepui join` to a host that is already set up. Each
//! argument takes effect, or the command says why not.

use super::components::Host;
use super::config::{NodeConfig, Role};
use super::names::{self, GivenNames};
use super::setup::SetupFlags;
use super::{join, units};
use std::net::IpAddr;
use tepui_process::cli::{Failure, process, report};
use tepui_security::api::{Purpose, UpdateHost};
use tepui_security::directory;
use tepui_security::token::Token;

/// The arguments that are not part of [`SetupFlags`].
#[derive(Default)]
pub(super) struct Arguments<'a> {
    pub(super) ip: Option<IpAddr>,
    /// The address of a master.
    pub(super) master: Option<&'a str>,
    pub(super) token: Option<&'a Token>,
}

/// Changes the host's files, and stops its units if they must restart. The masters are asked
/// first, so that a refusal changes nothing. It is safe to repeat after an interruption.
pub(super) fn apply(host: &Host, setup: &SetupFlags, given: &Arguments<'_>) -> Result<(), Failure> {
    let added = added_roles(host, setup, given.token);
    let mut config = setup.changed(&host.config, given.ip, &added)?;
    let stored_names = GivenNames::read(&host.directory);
    let given_names = setup.given_names(&stored_names);
    let has_new_masters = contact(host, given)?;
    let masters = masters(host, given.master);

    let mut request = names::request(host, &config, &given_names)?;
    request.token = given.token.map(Token::reveal);
    let has_moved = config.ip != host.config.ip;
    if added.contains(&Role::Master) {
        request.master = config.advertised(Role::Master);
        promote(host, &masters, &request)?;
        join::copy_settings(setup, &host.security, &masters[0], &mut config)?;
    } else if !names::are_certified(host, &request) {
        if has_moved || given_names != stored_names {
            certify(host, &masters, &request)?;
        } else if given.token.is_some() {
            // The token may permit names from an edited `node.toml`. No argument has asked for
            // them, so a refusal is left for the host's start to report.
            drop(certify(host, &masters, &request));
        }
    }

    // Stop the units before the files change, so that a repeated command still sees the need.
    if has_moved || has_new_masters {
        stop(setup)?;
    }
    if given_names != stored_names {
        given_names.write(&host.directory)?;
    }
    if config != host.config {
        config.write(&host.directory)?;
        announce(&host.config, &config);
    }
    Ok(())
}

/// The components that the token adds to the host.
fn added_roles(host: &Host, setup: &SetupFlags, token: Option<&Token>) -> Vec<Role> {
    let lacks = |role: &Role| !host.config.components.contains_key(role);
    match token.map(|token| token.purpose) {
        Some(Purpose::Master) if lacks(&Role::Master) => {
            let of_master = [Role::Master, Role::Service, Role::Cron];
            of_master.into_iter().filter(lacks).collect()
        }
        Some(Purpose::Agent) if lacks(&Role::Agent) && !setup.no_agent => {
            report(
                "the agent's token is not used, because this is a master's host. To run tasks \
                 here, add the line [agent] to node.toml",
            );
            Vec::new()
        }
        _ => Vec::new(),
    }
}

/// The given master, followed by those that the host has stored.
fn masters(host: &Host, given: Option<&str>) -> Vec<String> {
    let mut stored = host.masters();
    stored.retain(|address| Some(address.as_str()) != given);
    given.map(str::to_owned).into_iter().chain(stored).collect()
}

/// Checks that the masters still accept this host, and stores their current addresses. Returns
/// whether the given address has led to masters that the host had not stored.
fn contact(host: &Host, given: &Arguments<'_>) -> Result<bool, Failure> {
    let Some(before) = host.security.identity().map_err(Failure::run)? else {
        return Ok(false);
    };
    let known = host.masters();
    let is_new = |address: &&str| !known.iter().any(|one| one == address);
    if let Some(address) = given.master.filter(is_new) {
        let only = [address.to_owned()];
        join::wait(directory::confirm(&host.security, before.clone(), &only))?;
        let after = host.security.identity().map_err(Failure::run)?;
        // Every answer contains a new certificate.
        if let Some(after) = after.filter(|after| *after != before) {
            return Ok(after.addresses().iter().any(|one| !known.contains(one)));
        }
        // Continue, because the masters may need this host to elect a leader.
        report(format_args!(
            "{address} is not used, because no leader answers through it. This host keeps its \
             masters {}. Repeat this command when {address} is up",
            known.join(",")
        ));
    }
    if given.token.is_some() {
        join::wait(directory::confirm(&host.security, before, &known))?;
    }
    Ok(false)
}

fn promote(host: &Host, masters: &[String], request: &UpdateHost) -> Result<(), Failure> {
    let update = || directory::update(&host.security, masters, request);
    join::wait(directory::with_retries(update))
}

/// Asks for a certificate with the new names. If no leader answers, the host's next start asks
/// again: the leader may be this host's own master, at its new address.
fn certify(host: &Host, masters: &[String], request: &UpdateHost) -> Result<(), Failure> {
    process::block_on(1, async {
        match directory::update(&host.security, masters, request).await {
            Err(refused) if refused.is_final => Err(Failure::run(format!(
                "nothing was changed: {}",
                refused.why.trim_end_matches(['.', '\n'])
            ))),
            Err(_) => {
                report("the certificate changes once this host runs and reaches the leader");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    })
}

fn stop(setup: &SetupFlags) -> Result<(), Failure> {
    if !setup.uses_units() {
        return Ok(());
    }
    if setup.no_start {
        report(format_args!(
            "if this host is running, apply the change with '{}'",
            units::RESTART
        ));
        return Ok(());
    }
    units::stop()
}

fn announce(before: &NodeConfig, after: &NodeConfig) {
    if before.ip != after.ip {
        report(format_args!(
            "this host's address is now {}, instead of {}",
            after.ip, before.ip
        ));
    }
    if after.components.len() > before.components.len() {
        report("this host is now a master too. Its agent keeps its tasks and volumes");
    }
}
