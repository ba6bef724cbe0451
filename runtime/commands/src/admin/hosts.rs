//! `tepui hosts`: lists, removes, replaces and revokes the hosts of a secure cluster.

use super::{Asking, Changing, ListFlags, get, send, time};
use crate::act::hosts::{self, Machine, Question, Removal};
use crate::failure::Failure;
use crate::list::{Only, refuse_before_subcommand};
use crate::session::Session;
use crate::text::command;
use clap::{Args, Subcommand};
use serde_json::json;
use tepui_security::api::{self, Issued, ListedHost, NewToken, Purpose};

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tepui hosts remove host-7 --dry-run
  tepui hosts replace host-3
  tepui hosts revoke 10.0.0.7")]
pub struct Hosts {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    #[command(flatten)]
    pub(super) how: Changing,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Permanently remove a host, running or lost, with its agent and its master.
    ///
    /// A running host is drained first. No volume is deleted. If the command is interrupted, repeat
    /// it.
    Remove(Removal),
    /// Remove a host, and print the command with which a new host takes its role and its name.
    Replace(Removal),
    /// Permanently revoke a host's certificate and close its connections.
    Revoke {
        /// The host's ID, or an address or name that is unique to it.
        host: String,
    },
}

impl Hosts {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.verb.is_some() {
            refuse_before_subcommand(&self.list)?;
        }
        match &self.verb {
            None => self.list.run(session, &self.how.asking, "id", list),
            Some(Verb::Remove(flags)) => {
                match hosts::remove(session, flags, self.question(false))? {
                    Some(machine) => self.how.asking.done(session, &removed(&machine)),
                    None => Ok(()),
                }
            }
            Some(Verb::Replace(flags)) => {
                match hosts::remove(session, flags, self.question(true))? {
                    Some(machine) => self.invite(session, &machine),
                    None => Ok(()),
                }
            }
            Some(Verb::Revoke { host }) => {
                (self.how).confirm(session, format!("Revoke the host {host} forever?"))?;
                send(session, api::REVOKE, &api::Id { id: host.clone() })?;
                session.hint(format_args!(
                    "If it ran a load balancer, run `tepui balancer add` for it after it has \
                     joined again."
                ));
                let remove = command(&["hosts", "remove", host]);
                let text = format!(
                    "Revoked {host}. To replace its tasks at once, and remove its master: {remove}"
                );
                self.how.asking.done(session, &text)
            }
        }
    }

    fn question(&self, is_replaced: bool) -> Question {
        Question {
            is_replaced,
            yes: self.how.yes,
            json: self.how.asking.json,
        }
    }

    /// Prints the join command for the successor of `machine`. Only that command goes to standard
    /// output, for use in scripts.
    fn invite(&self, session: &mut Session<'_, '_>, machine: &Machine) -> Result<(), Failure> {
        let is_master = machine.host.master.is_some();
        // Prompt here too: a host that was already removed has not been asked about.
        if machine.is_removed() {
            self.how.protect(session, "Create a token?".into())?;
        }
        let mut members = hosts::members(session)?;
        members.sort_by_key(|member| !member.leads);
        let request = NewToken {
            purpose: if is_master {
                Purpose::Master
            } else {
                Purpose::Agent
            },
            principal: None,
            ttl_seconds: None,
            uses: Some(1),
            note: format!("replaces host {}", machine.host.id),
        };
        let issued: Issued = session.call(api::TOKENS, Some(&request))?;
        let leader = members.first().map_or("", |member| &member.address);
        let mut words = vec!["join", leader, &issued.token];
        if let Some(name) = &machine.host.name {
            words.extend(["--name", name]);
        }
        if is_master && !machine.had_agent {
            words.push("--no_agent");
        }
        let join = command(&words);
        let done = removed(machine);
        if !self.how.asking.json {
            let done = session.shown(&done);
            session.hint(format_args!(
                "{done}\nRun this on the new host within a day. It may have any address:"
            ));
        }
        let mut json = json!(issued);
        json["join"] = json!(join);
        json["done"] = json!(done);
        self.how.asking.show(session, &json, &join)
    }
}

fn list(session: &mut Session<'_, '_>, only: &Only, asking: &Asking) -> Result<(), Failure> {
    let mut hosts: Vec<ListedHost> = get(session, api::HOSTS)?;
    only.retain(&mut hosts, "host", |host, name| {
        host.id == name || host.name.iter().chain(&host.names).any(|own| own == name)
    })?;
    hosts.sort_by_key(|host| host.joined);
    let now = session.now();
    let titles = [
        "HOST",
        "NAMES",
        "ROLE",
        "AUTHORITY",
        "JOINED",
        "REVOKED",
        "NAME",
    ];
    asking.list(session, &hosts, titles, |host| {
        let name = host.name.as_ref().or(host.names.first());
        [
            host.id.clone(),
            host.names.join(","),
            (host.master).map_or("agent".into(), |number| format!("master {number}")),
            host.authority.to_string(),
            time(host.joined, now),
            host.revoked.map_or("-".into(), |at| time(at, now)),
            name.cloned().unwrap_or_default(),
        ]
    })
}

/// The outcome of a removal. `machine` is the host as it was before.
fn removed(machine: &Machine) -> String {
    let name = machine.name();
    if machine.is_removed() {
        return format!("{name} is already removed.");
    }
    format!("Removed {name}. If it still runs, switch it off, or uninstall Tepui there.")
}
