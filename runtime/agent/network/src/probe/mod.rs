//! Finds the hosts that do not respond through the tunnel, or only to small packets.

mod socket;

use crate::{Problem, device, monotonic_now};
use parking_lot::Mutex;
use socket::EchoSocket;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tepui_isolation::network::Children;
use tepui_network::host::{Layout, Schedule, Size, TICK};
use tepui_network::{Settings, Subnet};

/// How often [`check_peers`] repeats an unanswered probe, and how long it waits each time.
const ATTEMPTS: usize = 6;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

const HOSTS_IN_MESSAGE_MAX: usize = 10;

/// The state that the probing thread shares. It is never locked while a program runs, so slow
/// changes of the kernel do not delay the probes.
#[derive(Debug, Default)]
pub struct Probes {
    /// `None` while this host's tunnel is not set up.
    socket: Option<Arc<EchoSocket>>,
    pub schedule: Schedule,
}

impl Probes {
    /// The device must have the gateway address.
    pub fn open(layout: &Layout) -> Result<Probes, Problem> {
        let socket = EchoSocket::open(layout.gateway(), layout.settings.mtu)?;
        Ok(Probes {
            socket: Some(Arc::new(socket)),
            schedule: Schedule::default(),
        })
    }

    pub fn is_open(&self) -> bool {
        self.socket.is_some()
    }
}

/// Sends the probes that are due, and records replies for the length of a [`TICK`].
pub fn tick(probes: &Mutex<Probes>) {
    let socket = probes.lock().socket.clone();
    let Some(socket) = socket else {
        thread::sleep(TICK);
        return;
    };
    let due = probes.lock().schedule.due(monotonic_now());
    let replies = socket.exchange(&due, TICK);
    let mut probes = probes.lock();
    for (host, size) in replies {
        probes.schedule.on_reply(host, size);
    }
}

/// Sends small and full-size packets to all hosts to which this host has a route through the
/// tunnel. Takes up to 3 s, and does not need an agent.
///
/// # Errors
/// If the network is not set up, or a host does not reply.
pub fn check_peers(children: &dyn Children) -> Result<(), Problem> {
    if !rustix::process::geteuid().is_root() {
        return Err(Problem::NotRoot);
    }
    let device = device::read(children)?.ok_or(Problem::NotJoined)?;
    let gateway = device.gateway.ok_or(Problem::NotJoined)?;
    let socket = EchoSocket::open(gateway, device.mtu)?;
    let mut unanswered = BTreeSet::new();
    for route in device::routes()? {
        if route == Settings::host_subnet_of(route.gateway()) {
            unanswered.extend([(route, Size::Small), (route, Size::Full)]);
        }
    }
    for _ in 0..ATTEMPTS {
        if unanswered.is_empty() {
            break;
        }
        let probes: Vec<_> = unanswered.iter().copied().collect();
        for reply in socket.exchange(&probes, ATTEMPT_TIMEOUT) {
            unanswered.remove(&reply);
        }
    }
    if let Some(subnets) = describe(&unanswered, Size::Small) {
        return Err(Problem::Unresponsive(subnets));
    }
    if let Some(subnets) = describe(&unanswered, Size::Full) {
        let mtu = device.mtu;
        return Err(Problem::LargePackets { mtu, subnets });
    }
    Ok(())
}

/// Lists the hosts that have not answered probes of this size. `None` if there are none.
fn describe(unanswered: &BTreeSet<(Subnet, Size)>, size: Size) -> Option<String> {
    let probes = unanswered.iter().filter(|(_, of)| *of == size);
    let hosts: Vec<String> = probes.map(|(host, _)| host.to_string()).collect();
    match hosts.len() {
        0 => None,
        1..=HOSTS_IN_MESSAGE_MAX => Some(hosts.join(", ")),
        count => Some(format!(
            "{} and {} more",
            hosts[..HOSTS_IN_MESSAGE_MAX].join(", "),
            count - HOSTS_IN_MESSAGE_MAX
        )),
    }
}
