//! Decides which updates reach the kernel, what the host reports, and when a container may join.

use super::{Problem, Status};
use crate::{Change, HostReport, Join, Poll, Settings, Update, Version};
use alloc::format;
use alloc::string::{String, ToString};
use core::net::IpAddr;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::time::Time;

/// How long a launch waits for the host to be on the network.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long a launch waits if another one has just given up. A waiting launch occupies one of the
/// few threads that start containers, including those on other networks.
const SHORT_WAIT_MAX: Duration = Duration::from_secs(1);

/// How far this host is on the cluster network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Membership {
    /// The cluster has no network, or no master has mentioned one yet.
    #[default]
    Disabled,
    /// The host waits for its subnet.
    Joining,
    /// The kernel is configured.
    Joined,
    /// The cause and the fix.
    Failed(String),
}

/// What the driver must do after [`Follower::maintain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// Leave a mark on the disk, create a [`Setup`](super::Setup) with the attached containers,
    /// and call [`Follower::on_start`].
    Start,
    /// Stop the name server, tear the setup down, drop it, and delete the mark. This needs a
    /// temporary setup if there is none.
    Remove,
}

/// The addresses of a /24, without its first, its last and the gateway's.
const LEASES_MAX: usize = 253;

/// The state of the parts that run while there is a setup.
#[derive(Debug)]
pub struct Observation {
    /// The host's public WireGuard key, or an empty string.
    pub public_key: String,
    /// The state of the setup and of the probes.
    pub status: Status,
    /// Why the name server could not be started.
    pub name_server_problem: Option<String>,
    /// How many addresses of the host's subnet containers have.
    pub leases: usize,
}

/// The network's part of a poll.
#[derive(Debug, Default)]
pub struct Report {
    /// Why the host cannot run containers on the network.
    pub problem: Option<String>,
    /// What `tepui join` is told.
    pub membership: Membership,
    applied: Option<Version>,
    public_key: String,
    status: Status,
    has_remote_hosts: bool,
}

/// The rest of a poll.
#[derive(Debug)]
pub struct Identity {
    /// The host's agent.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The address at which other hosts reach this one.
    pub address: IpAddr,
    /// Whether the host is marked as a load balancer.
    pub has_balancer: bool,
    /// Why the host cannot run its load balancer.
    pub balancer_problem: Option<String>,
}

impl Report {
    /// The poll to send. `None` if the host has no reason to poll.
    #[must_use]
    pub fn into_poll(self, identity: Identity) -> Option<Poll> {
        if self.membership == Membership::Disabled && !identity.has_balancer {
            return None;
        }
        let address = identity.address;
        let mut problem = self.problem;
        if problem.is_none() && address.is_loopback() && self.has_remote_hosts {
            problem = Some(format!(
                "other hosts cannot reach the agent's address {address}: start the agent with --ip \
                 or --advertise_ip"
            ));
        }
        let report = HostReport {
            agent_id: identity.agent_id,
            hostname: identity.hostname,
            address: address.to_string(),
            public_key: self.public_key,
            subnet: self.status.subnet,
            problem,
            unresponsive: self.status.unresponsive,
            drop_large_packets: self.status.drop_large_packets,
            balancer_problem: identity.balancer_problem,
        };
        Some(Poll {
            applied: self.applied,
            report,
        })
    }
}

/// What a launch depends on besides the view.
#[derive(Debug, Default)]
pub struct Readiness {
    /// The error of [`Setup::usable_layout`](super::Setup::usable_layout).
    pub setup_problem: Option<Problem>,
    /// Whether the name server runs.
    pub has_name_server: bool,
    /// Why it could not be started.
    pub name_server_problem: Option<String>,
    /// Why the latest poll has failed.
    pub poll_error: Option<String>,
}

/// Whether a container may join the network.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// The driver attaches it, and then calls [`Follower::end_attaching`] in any case.
    Granted(Settings),
    /// Not yet, for this reason. The driver asks again after a change, and at the deadline.
    Delayed(String),
    /// The launch fails for this reason.
    Refused(String),
}

/// Follows the assignments of the masters and the updates of the scheduler.
#[derive(Debug, Default)]
pub struct Follower {
    is_enabled: bool,
    has_setup: bool,
    /// Why the setup could not be created.
    start_problem: Option<String>,
    /// The version of the latest update, and the settings in that version.
    version: Option<Version>,
    settings: Option<Settings>,
    /// Whether the setup has received all updates up to `version`.
    is_current: bool,
    /// Whether some host of the network has an address other than loopback.
    has_remote_hosts: bool,
    /// The problem in the latest report.
    problem: Option<String>,
    /// The number of containers for which CNI plugins are running.
    attaching: usize,
    /// When a launch last gave up waiting for the network.
    gave_up_at: Option<Time>,
}

/// Whether a host that has applied the first version will still receive the second.
pub(super) fn is_behind(applied: Version, wanted: Version) -> bool {
    if wanted.has_leader_of(applied) {
        applied.changes < wanted.changes
    } else {
        applied.term < wanted.term
    }
}

impl Follower {
    /// Prepares the network if it is enabled, and otherwise removes it once no container uses it.
    ///
    /// `is_marked` says whether the mark of [`Maintenance::Start`] exists. Without it, a network in
    /// the kernel belongs to another agent of the same host, and must stay.
    pub fn maintain(
        &mut self,
        is_enabled: bool,
        has_containers: bool,
        is_marked: bool,
    ) -> Option<Maintenance> {
        self.is_enabled = is_enabled;
        if is_enabled {
            return (!self.has_setup).then_some(Maintenance::Start);
        }
        let is_used = has_containers || self.attaching > 0;
        let may_exist = self.has_setup || is_marked;
        if is_used || !may_exist {
            return None;
        }
        self.has_setup = false;
        self.is_current = false;
        Some(Maintenance::Remove)
    }

    /// Reports how [`Maintenance::Start`] has ended.
    pub fn on_start(&mut self, result: Result<(), String>) {
        self.has_setup = result.is_ok();
        self.start_problem = result.err();
    }

    /// The host's state after [`Self::maintain`]. `observed` is `None` while there is no setup.
    pub fn report(&mut self, observed: Option<Observation>) -> Report {
        let mut report = Report {
            applied: self.version,
            has_remote_hosts: self.has_remote_hosts,
            ..Report::default()
        };
        if !self.is_enabled {
            self.problem = None;
            return report;
        }
        report.problem.clone_from(&self.start_problem);
        if let Some(observed) = observed {
            let problem = observed.status.problem.as_ref().map(ToString::to_string);
            report.problem = problem.or(observed.name_server_problem);
            if report.problem.is_none() && observed.leases >= LEASES_MAX {
                report.problem = Some(Problem::NoAddress(LEASES_MAX).to_string());
            }
            report.public_key = observed.public_key;
            report.status = observed.status;
            if self.settings.is_some() && !self.is_current {
                // The setup has missed updates, so it needs a snapshot.
                report.applied = None;
            }
        }
        report.membership = match &report.problem {
            Some(problem) => Membership::Failed(problem.clone()),
            None if report.status.gateway.is_some() => Membership::Joined,
            None => Membership::Joining,
        };
        self.problem.clone_from(&report.problem);
        report
    }

    /// Records an update. If this returns the settings, the driver must block downloads from their
    /// subnet, and then pass the update to the setup and to the name server.
    pub fn on_update(&mut self, update: &Update) -> Option<Settings> {
        if update.is_snapshot {
            self.settings = None;
            self.has_remote_hosts = false;
        }
        for change in &update.changes {
            match change {
                Change::Settings(settings) => self.settings = *settings,
                Change::Host(_, Some(host)) => {
                    let address = host.address.parse::<IpAddr>();
                    self.has_remote_hosts |= address.is_ok_and(|ip| !ip.is_loopback());
                }
                Change::Host(_, None) | Change::App(..) | Change::Instance(..) => {}
            }
        }
        self.version = Some(update.version);
        let is_complete = update.is_snapshot || self.is_current;
        // An update without settings would remove the network at once, also from under running
        // containers. `maintain` removes it once they have ended.
        let is_usable = self.is_enabled && self.has_setup && self.settings.is_some();
        self.is_current = is_complete && is_usable;
        if self.is_current { self.settings } else { None }
    }

    /// Until when a launch that begins now waits for the network.
    #[must_use]
    pub fn launch_deadline(&self, now: Time) -> Time {
        match self.gave_up_at {
            Some(at) if now.since(at) < WAIT_MAX => now + SHORT_WAIT_MAX,
            _ => now + WAIT_MAX,
        }
    }

    /// Decides about a launch, whose `deadline` is from [`Self::launch_deadline`].
    pub fn admit(&mut self, now: Time, deadline: Time, join: &Join, host: Readiness) -> Admission {
        match self.settings_for(join, host) {
            Ok(settings) => {
                self.attaching += 1;
                self.gave_up_at = None;
                Admission::Granted(settings)
            }
            Err(reason) if now >= deadline => {
                self.gave_up_at = Some(now);
                Admission::Refused(reason)
            }
            Err(reason) => Admission::Delayed(reason),
        }
    }

    /// The CNI plugins of an admitted container have ended. If they have attached it, it must count
    /// as a container in the next [`Self::maintain`].
    pub fn end_attaching(&mut self) {
        self.attaching -= 1;
    }

    /// The settings for a new container, or why it cannot be attached now.
    fn settings_for(&self, join: &Join, host: Readiness) -> Result<Settings, String> {
        if !self.is_enabled {
            return Err(String::from(
                "it is not enabled, or no master has told this agent about it: see `tepui network`",
            ));
        }
        let late = || {
            let reason = host.poll_error.or_else(|| self.problem.clone());
            reason.unwrap_or_else(|| {
                String::from("this host has not received its current state: see `tepui network`")
            })
        };
        let (Some(settings), Some(applied)) = (self.settings, self.version) else {
            return Err(late());
        };
        if !self.is_current || join.version.is_some_and(|one| is_behind(applied, one)) {
            return Err(late());
        }
        if let Some(problem) = host.setup_problem {
            return Err(problem.to_string());
        }
        if !host.has_name_server {
            return Err(host.name_server_problem.unwrap_or_else(late));
        }
        Ok(settings)
    }
}
