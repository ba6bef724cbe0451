//! Chooses between the two models of the hosts' part in the cluster network.

use super::Fact;
use super::machines::Machines;
use crate::site::Context;
use tepui_apps::Event;
use tepui_sim::replicated::Process;
use tepui_sim_workloads::network::NetworkHosts;

#[derive(Debug)]
pub(crate) enum Network {
    /// Hosts that have no kernel, and poll only when the scheduler waits for them.
    Simple(NetworkHosts),
    Machines(Machines),
}

impl Network {
    pub fn machines(&self) -> Option<&Machines> {
        match self {
            Network::Simple(_) => None,
            Network::Machines(machines) => Some(machines),
        }
    }

    pub fn on_wake(&mut self, cx: &mut Context<'_>, facts: &mut Vec<Fact>) {
        match self {
            Network::Simple(hosts) => hosts.poll(cx),
            Network::Machines(machines) => machines.wake(cx, facts),
        }
    }

    pub fn on_leader(&mut self, cx: &mut Context<'_>) {
        match self {
            Network::Simple(hosts) => hosts.plan_poll(cx),
            Network::Machines(machines) => machines.release_polls(cx),
        }
    }

    pub fn on_event(&mut self, cx: &mut Context<'_>, event: &Event) {
        match self {
            Network::Simple(hosts) => hosts.on_event(cx, event),
            Network::Machines(machines) => machines.on_event(cx, event),
        }
    }

    /// Returns whether the process can run.
    pub fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) -> bool {
        match self {
            Network::Simple(hosts) => hosts.on_process_start(cx, process),
            Network::Machines(machines) => machines.on_process_start(cx, process),
        }
    }

    pub fn on_process_end(&mut self, cx: &Context<'_>, process: &Process) {
        match self {
            Network::Simple(hosts) => hosts.on_process_end(cx, process),
            Network::Machines(machines) => machines.on_process_end(cx, process),
        }
    }
}
