//! Draws what the users of the queue submit.

use super::{Context, Settings};
use crate::sharing::{Size, pick, seconds};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::model::CommandInfo;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_queue::{Indices, Submission, Template};
use tepui_workload::Constraint;

const OWNERS: [&str; 3] = ["a", "b", "c"];

/// How long a member runs at most when shares are compared.
pub(super) const SHARE_RUNS_FOR: Duration = Duration::from_secs(2);

/// A submission, and how its program behaves.
#[derive(Clone, Debug)]
pub(super) struct Work {
    pub submission: Arc<Submission>,
    pub size: Size,
    /// The shortest and the longest time that an attempt needs.
    pub runs_for: (Duration, Duration),
    /// The percentage of attempts that fail.
    pub fails: u64,
    /// The host to which a constraint restricts it.
    pub only_on: Option<String>,
    /// Whether a member fits into the empty cluster.
    pub fits: bool,
}

fn template(size: Size) -> Template {
    let mut template = Template::default();
    template.spec.command = CommandInfo::shell("sleep infinity");
    template.needs.cpus = Scalar::from_units(size.cpus);
    template.needs.mem = Scalar::from_units(size.mem);
    template.needs.gpus = size.gpus;
    template
}

fn percent(rng: &mut Rng, share: u64) -> bool {
    rng.chance(share.min(100), 100)
}

/// Draws a submission with any of the queue's features.
pub(super) fn any(cx: &Context<'_>, rng: &mut Rng, settings: &Settings, name: &str) -> Work {
    let size = Size::largest(cx.agents()).draw(rng);
    let longest = rng.between(settings.longest / 8, settings.longest);
    let mut template = template(size);
    if percent(rng, settings.limits) {
        // Some attempts exceed their limit.
        let tenths = pick(rng, &[8, 11, 11, 11, 12, 15, 15, 25]);
        template.spec.time_limit = Some(longest * tenths / 10 + Duration::from_secs(1));
    }
    template.needs.accepts_revocable = percent(rng, settings.revocable);
    let mut hosts: Vec<_> = cx.agents().collect();
    let mut gang = 1;
    let mut only_on = None;
    if percent(rng, settings.gangs) {
        gang = pick(rng, &[2, 2, 2, 3]);
    } else if rng.chance(1, 10) {
        hosts = vec![pick(rng, &hosts)];
        let constraint = Constraint::parse(&["hostname", "IS", hosts[0].hostname.as_str()]);
        template.constraints = vec![constraint.expect("the constraint is valid")];
        only_on = Some(hosts[0].hostname.clone());
    }
    let mut submission = Submission::new(name, pick(rng, &OWNERS), template);
    submission.key = Some(name.to_owned());
    submission.hosts = gang;
    submission.retries = pick(rng, &[0, 0, 1, 2]);
    if percent(rng, settings.arrays) {
        let last = if gang > 1 { 2 } else { pick(rng, &[2, 3, 5]) };
        submission.array = Some(Indices::range(1, last));
        submission.running_max = rng.chance(1, 5).then(|| pick(rng, &[1, 2]));
    }
    // Only work with a constraint on `@region` leaves the masters' region.
    hosts.retain(|host| !cx.is_remote(host));
    Work {
        submission: Arc::new(submission),
        size,
        runs_for: (longest / 2, longest),
        fails: pick(rng, &[0, 0, 0, 40]),
        only_on,
        fits: hosts.iter().filter(|host| size.fits(host)).count() >= gang as usize,
    }
}

/// Draws one large array for each of two or three users. All members have the same size, so that
/// only the users' shares decide which one starts.
pub(super) fn shares(cx: &Context<'_>, rng: &mut Rng) -> Vec<Work> {
    let size = Size {
        cpus: (Size::largest(cx.agents()).cpus / 2).max(1),
        mem: 32,
        gpus: 0,
    };
    let users = pick(rng, &[2, 2, 3]);
    let array = |owner: &&str| {
        let name = format!("share-{owner}");
        let mut submission = Submission::new(&name, owner, template(size));
        submission.key = Some(name);
        submission.array = Some(Indices::range(1, 30 / users));
        let shortest = seconds(rng, 1, SHARE_RUNS_FOR.as_secs());
        Work {
            submission: Arc::new(submission),
            size,
            runs_for: (shortest, SHARE_RUNS_FOR),
            fails: 0,
            only_on: None,
            fits: true,
        }
    };
    OWNERS[..users as usize].iter().map(array).collect()
}
