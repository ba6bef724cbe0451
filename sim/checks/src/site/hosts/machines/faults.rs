//! Failing programs, and other programs that change the kernel.

use super::Host;
use crate::site::Context;
use std::ops::Range;
use std::time::Duration;
use tepui_core::rng::Rng;

const FAULT_LASTS_MAX: Duration = Duration::from_secs(20);

/// Full-size probes are rare, so a wrong MTU must last longer to be noticed.
const WRONG_MTU_LASTS_MAX: Duration = Duration::from_secs(90);

/// The manual says "within about a second" and "within 5 s". Slow operations may come on top.
const RESTORED_WITHIN: Duration = Duration::from_secs(3);
const INSPECTED_WITHIN: Duration = Duration::from_secs(7);

/// What fails on a host for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The agent cannot write its mark.
    Start,
    /// The host cannot use new settings.
    Settings,
    Table,
    /// The table can be replaced, but not changed.
    Change,
    Firewall,
    Tunnel,
    Socket,
    NameServer,
    /// No packet passes the tunnel.
    Cut,
}

/// Cuts are more frequent, because only long ones have an effect.
const FAULTS: [Fault; 11] = [
    Fault::Start,
    Fault::Settings,
    Fault::Table,
    Fault::Change,
    Fault::Firewall,
    Fault::Tunnel,
    Fault::Socket,
    Fault::NameServer,
    Fault::Cut,
    Fault::Cut,
    Fault::Cut,
];

#[derive(Debug)]
pub(super) struct Faults {
    pub loses_responses: bool,
    /// Until then, no full-size packet passes the tunnel.
    pub drops_large_until: Duration,
    is_faulty: bool,
    current: Option<(Fault, Range<Duration>)>,
    /// Until then, the kernel may lack what another program has removed.
    pub damaged_until: Duration,
    /// From then on, the agent must have repaired all effects of earlier faults.
    pub sound_from: Duration,
    /// The same, for the faults that keep the agent from writing the table and the routes.
    pub writable_from: Duration,
}

impl Faults {
    pub fn draw(rng: &mut Rng) -> Faults {
        Faults {
            loses_responses: rng.chance(2, 3),
            is_faulty: rng.chance(2, 3),
            drops_large_until: Duration::ZERO,
            current: None,
            damaged_until: Duration::ZERO,
            sound_from: Duration::ZERO,
            writable_from: Duration::ZERO,
        }
    }

    /// When the fault began, if the host has it now.
    pub fn began(&self, fault: Fault) -> Option<Duration> {
        let (current, period) = self.current.as_ref()?;
        (*current == fault).then_some(period.start)
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.began(fault).is_some()
    }

    fn extend_deadlines(&mut self, now: Duration) {
        let Some((fault, _)) = self.current else {
            return;
        };
        match fault {
            Fault::Cut | Fault::Change => return,
            Fault::Firewall | Fault::Socket | Fault::NameServer => {}
            Fault::Start | Fault::Settings | Fault::Table | Fault::Tunnel => {
                self.writable_from = now + INSPECTED_WITHIN;
            }
        }
        self.sound_from = now + INSPECTED_WITHIN;
    }

    pub fn is_cut(&self) -> bool {
        self.has(Fault::Cut)
    }
}

impl Host {
    pub(super) fn inject_faults(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let faults = &mut self.faults;
        faults.extend_deadlines(now);
        (faults.current).take_if(|(_, period)| period.end <= now || cx.is_healed());
        if cx.is_healed() {
            faults.drops_large_until = Duration::ZERO;
        } else if self.rng.chance(1, 150) {
            let lasts = self.rng.between(Duration::ZERO, WRONG_MTU_LASTS_MAX);
            cx.note(|| format!("{} drops large packets for {lasts:?}", self.name));
            faults.drops_large_until = now + lasts;
        }
        if cx.is_healed() || !faults.is_faulty {
            return;
        }
        if faults.current.is_none() && self.rng.chance(1, 20) {
            let fault = FAULTS[self.rng.below(FAULTS.len() as u64) as usize];
            let lasts = self.rng.between(Duration::ZERO, FAULT_LASTS_MAX);
            cx.note(|| format!("{} has the fault {fault:?} for {lasts:?}", self.name));
            faults.current = Some((fault, now..now + lasts));
            faults.extend_deadlines(now);
        }
        let kernel = &mut self.kernel;
        let (part, within) = match (self.rng.below(120), &mut kernel.table) {
            (0, table) => {
                *table = None;
                kernel.is_firewall_open = false;
                ("table", RESTORED_WITHIN)
            }
            (1, Some(table)) => {
                table.has_rules = false;
                ("rules", INSPECTED_WITHIN)
            }
            (2, _) => {
                kernel.tunnel = None;
                ("device", RESTORED_WITHIN)
            }
            (3, _) => {
                kernel.is_firewall_open = false;
                ("firewall's exceptions", INSPECTED_WITHIN)
            }
            (4, _) => {
                (kernel.tunnel.as_mut()).and_then(|tunnel| tunnel.peers.pop_first());
                ("first route", RESTORED_WITHIN)
            }
            _ => return,
        };
        cx.probe("network.kernel-damaged");
        cx.note(|| format!("another program removes the {part} of {}", self.name));
        faults.damaged_until = faults.damaged_until.max(now + within);
        faults.sound_from = faults.sound_from.max(now + within);
        faults.writable_from = faults.writable_from.max(now + within);
    }
}
