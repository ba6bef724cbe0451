//! Plans and applies a [`SetupChange`].

use super::{Services, Turn};
use crate::api::{Error, NetworkChange, RefusalReason, Request, SetupChange, SetupEffect};
use crate::volumes::{no_backup_place, no_recovery};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use tepui_core::access::HostId;
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::time::Now;
use tepui_network::Subnet;

/// How many characters of an unknown name an error quotes.
const QUOTED_MAX: usize = 200;

fn unfit(message: &str) -> Error {
    Error::Refused(RefusalReason::Unfit, message.into())
}

fn id_of(host: &HostRef) -> String {
    match host {
        HostRef::Certificate(id) => HostId(*id).to_string(),
        HostRef::Agent(id) => id.to_string(),
    }
}

impl Services {
    /// What `change` would do now. Fails if applying it would.
    pub(super) fn plan_setup(&self, change: &SetupChange, now: Now) -> Result<SetupEffect, Error> {
        let effect = match change {
            SetupChange::EnableNetwork(change) => self.plan_network(change)?,
            SetupChange::DisableNetwork => match self.network().settings() {
                Some(_) => SetupEffect::DisableNetwork,
                None => SetupEffect::Nothing,
            },
            SetupChange::ForgetHost(wanted) => self.plan_forgetting(wanted, now)?,
            SetupChange::AddBalancer {
                host,
                settings,
                only_new,
            } => self.plan_balancer(host, settings, *only_new)?,
            SetupChange::RemoveBalancer(wanted) => self.plan_balancer_removal(wanted)?,
            SetupChange::EnableAcme if self.shared.config.is_trial => {
                return Err(unfit("A trial cluster orders no certificates."));
            }
            SetupChange::EnableAcme => SetupEffect::EnableAcme {
                before: self.acme().map(|acme| acme.thumbprint.clone()),
            },
            SetupChange::DisableAcme => match self.routing.acme() {
                Some(_) => SetupEffect::DisableAcme,
                None => SetupEffect::Nothing,
            },
            SetupChange::RetryOrder(_) if self.acme().is_none() => {
                return Err(unfit(
                    "ACME is disabled, so no certificate is ordered. Run `tepui acme enable`.",
                ));
            }
            SetupChange::RetryOrder(domain) => {
                SetupEffect::RetryOrder(domain.trim_end_matches('.').to_ascii_lowercase())
            }
            SetupChange::SetBackupPlace(url) => self.plan_backup_place(url.as_ref())?,
            SetupChange::SaveState if self.backup_place().is_none() => {
                return Err(no_backup_place());
            }
            SetupChange::SaveState => SetupEffect::SaveState,
            SetupChange::ContinueRecovery if self.recovery().is_none() => return Err(no_recovery()),
            SetupChange::ContinueRecovery => SetupEffect::ContinueRecovery,
        };
        match effect.request() {
            Some(Request::Routing(request)) => self.routing.check_request(&request)?,
            Some(request) => self.refuse_in_trial(&request)?,
            None => {}
        }
        Ok(effect)
    }

    pub(super) fn apply_setup(
        &mut self,
        change: &SetupChange,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        if let Some(request) = self.plan_setup(change, turn.now)?.request() {
            let answer = self.handle_request(request, turn);
            assert!(answer.is_ok(), "a fresh plan was refused: {answer:?}");
        }
        Ok(())
    }

    fn plan_network(&self, change: &NetworkChange) -> Result<SetupEffect, Error> {
        let before = self.network().settings().copied();
        let after = change.applied_to(before);
        // A subnet that is too large would contain a host too, but its size is the better reason.
        if before.map(|before| before.subnet) != Some(after.subnet)
            && after.validate().is_ok()
            && let Some(address) = self.host_within(after.subnet, &change.servers)
        {
            let message = format!(
                "The subnet {} contains {address}, which is the address of a host of this cluster. \
                 Choose a range that your network does not use, with `--subnet`.",
                after.subnet
            );
            return Err(Error::invalid("/subnet", message));
        }
        let replaces_tunnel =
            before.is_some_and(|before| before.tunnel != after.tunnel || before.port != after.port);
        Ok(SetupEffect::EnableNetwork {
            before,
            after,
            interrupts: replaces_tunnel && !self.network().apps().is_empty(),
        })
    }

    /// Finds an address in `subnet` that a master, a scheduler or an agent has. Hosts check their
    /// own routes too, but that misses a peer which they reach by the default route.
    fn host_within(&self, subnet: Subnet, servers: &[String]) -> Option<Ipv4Addr> {
        let mut hosts: Vec<&str> = Vec::new();
        for server in servers {
            hosts.extend(server.rsplit_once(':').map(|(host, _)| host));
        }
        hosts.extend(self.network().hosts().values().map(|host| &*host.address));
        for service in self.services.values() {
            let tasks = service.tasks().all().values();
            hosts.extend(tasks.map(|task| &*task.agent.hostname));
        }
        let within = |host: &str| match host.parse::<IpAddr>().ok()?.to_canonical() {
            IpAddr::V4(address) if subnet.contains(address) => Some(address),
            _ => None,
        };
        hosts.into_iter().find_map(within)
    }

    fn plan_forgetting(&self, wanted: &str, now: Now) -> Result<SetupEffect, Error> {
        let mut hosts = self.network_hosts(now);
        hosts.retain(|host| {
            host.hostname.eq_ignore_ascii_case(wanted)
                || host.address == wanted
                || wanted.parse::<Subnet>() == Ok(host.subnet)
        });
        match &hosts[..] {
            [host] => Ok(SetupEffect::ForgetHost {
                subnet: host.subnet,
                hostname: host.hostname.clone(),
            }),
            [] => {
                let message = format!(
                    "No host on the cluster network has the name, address or subnet \
                     '{wanted:.QUOTED_MAX$}'. `tepui network` lists the hosts."
                );
                Err(Error::Refused(RefusalReason::Missing, message))
            }
            [first, ..] => {
                let message = format!(
                    "{} hosts have the name or address '{wanted}'. Give the subnet instead, such \
                     as {}.",
                    hosts.len(),
                    first.subnet
                );
                Err(Error::Refused(RefusalReason::Conflict, message))
            }
        }
    }

    fn plan_balancer(
        &self,
        host: &HostRef,
        settings: &BalancerHost,
        only_new: bool,
    ) -> Result<SetupEffect, Error> {
        let before = self.host_services().balancers.get(host);
        if only_new && let Some(before) = before {
            let message = format!(
                "A load balancer on {} exists already. To change it, use `tepui balancer add`.",
                before.hostname
            );
            return Err(Error::Refused(RefusalReason::Conflict, message));
        }
        Ok(SetupEffect::AddBalancer {
            host: host.clone(),
            before: before.cloned(),
            after: settings.clone(),
        })
    }

    fn plan_balancer_removal(&self, wanted: &str) -> Result<SetupEffect, Error> {
        let all = &self.host_services().balancers;
        let named = all.iter().filter(|(host, balancer)| {
            balancer.hostname.eq_ignore_ascii_case(wanted) || id_of(host) == wanted
        });
        match &Vec::from_iter(named)[..] {
            [(host, balancer)] => Ok(SetupEffect::RemoveBalancer {
                host: (*host).clone(),
                hostname: balancer.hostname.clone(),
                is_last: all.len() == 1,
            }),
            [] => {
                let message = format!(
                    "{wanted:.QUOTED_MAX$} is not marked as a load balancer. `tepui balancer` \
                     lists the hosts that are."
                );
                Err(Error::Refused(RefusalReason::Missing, message))
            }
            several => {
                let ids = Vec::from_iter(several.iter().map(|(host, _)| id_of(host)));
                let message = format!(
                    "Several hosts have the name '{wanted}'. Give one of their ids instead: {}.",
                    ids.join(", ")
                );
                Err(Error::Refused(RefusalReason::Conflict, message))
            }
        }
    }

    fn plan_backup_place(&self, url: Option<&Arc<str>>) -> Result<SetupEffect, Error> {
        if url.is_none() && self.recovery().is_some() {
            return Err(unfit(
                "Volumes are still being restored from the place: see `tepui backups`.",
            ));
        }
        Ok(SetupEffect::SetBackupPlace {
            before: self.backup_place().map(|place| place.url),
            after: url.cloned(),
        })
    }
}
