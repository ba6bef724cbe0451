//! The operator of a shared cluster, who marks roles as preemptible and sets quotas.

use super::{Context, Settings};
use crate::sharing::pick;
use std::collections::BTreeSet;
use tepui_core::message::operator::{Amount, QuotaConfig, Request};
use tepui_core::rng::Rng;
use tepui_sim::replicated::Intervention;

/// The roles of the scenario: that of the apps, of the queue, and of another framework.
const ROLES: [&str; 3] = ["services", "batch", "spark"];

#[derive(Debug, Default)]
pub(super) struct Operator {
    with_quota: BTreeSet<&'static str>,
}

fn mark(cx: &mut Context<'_>, role: &str, preemptible: bool) {
    let role = role.to_owned();
    let request = Request::SetPreemptible { role, preemptible };
    cx.intervene(Intervention::Ask(request));
}

fn set_quota(cx: &mut Context<'_>, config: QuotaConfig) {
    let configs = vec![config];
    let force = true;
    cx.intervene(Intervention::Ask(Request::UpdateQuota { configs, force }));
}

fn no_quota(role: &str) -> QuotaConfig {
    QuotaConfig {
        role: role.to_owned(),
        guarantees: Vec::new(),
        limits: Vec::new(),
    }
}

impl Operator {
    pub(super) fn begin(&mut self, cx: &mut Context<'_>, rng: &mut Rng, settings: &Settings) {
        let marked: &[&str] = match rng.below(14) {
            _ if rng.chance(settings.preemptible.min(100), 100) => &["services", "spark"],
            0 => &[],
            1..=3 => &["spark"],
            4 => &["batch"],
            _ => &["batch", "spark"],
        };
        for role in marked {
            mark(cx, role, true);
        }
        if rng.chance(settings.quotas.min(100), 100) {
            self.add_quota(cx, rng);
            self.add_quota(cx, rng);
        }
    }

    pub(super) fn change(&mut self, cx: &mut Context<'_>, rng: &mut Rng) {
        match rng.below(3) {
            0 => self.add_quota(cx, rng),
            _ => mark(cx, pick(rng, &ROLES[1..]), rng.chance(2, 3)),
        }
    }

    fn add_quota(&mut self, cx: &mut Context<'_>, rng: &mut Rng) {
        let role = pick(rng, &ROLES);
        if !self.with_quota.insert(role) {
            return;
        }
        let cpus = |value: u64| {
            let name = String::from("cpus");
            let value = value as f64;
            vec![Amount { name, value }]
        };
        let mut config = no_quota(role);
        let guarantee = rng.below(4);
        if guarantee > 0 {
            config.guarantees = cpus(guarantee);
        }
        if guarantee == 0 || rng.chance(1, 4) {
            config.limits = cpus(guarantee + 2 + rng.below(4));
        }
        set_quota(cx, config);
    }

    /// Removes the quotas, so that all remaining work can run.
    pub(super) fn end(&mut self, cx: &mut Context<'_>) {
        for role in std::mem::take(&mut self.with_quota) {
            set_quota(cx, no_quota(role));
        }
    }
}
