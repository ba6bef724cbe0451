//! The periods in which a domain does not answer, or an app has too few ready instances.

use super::Observer;
use crate::time::SimTime;
use crate::units::show_duration;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// What has an outage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A domain that has answered before.
    Domain(String),
    /// An app that has had enough ready instances before.
    App {
        /// The app's id.
        id: String,
        /// How many instances must be ready: the number in `expect.serving`, or else 1.
        least: usize,
    },
}

impl Subject {
    /// The domain, or the app's id.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Subject::Domain(name) | Subject::App { id: name, .. } => name,
        }
    }

    fn failure(&self) -> String {
        match self {
            Subject::Domain(name) => format!("{name} did not answer"),
            Subject::App { id, least: 1 } => format!("{id} had no ready instance"),
            Subject::App { id, least } => format!("{id} had fewer than {least} ready instances"),
        }
    }
}

/// One outage. Times count from the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// When it began.
    pub from: Duration,
    /// When it ended. `None` if it has not.
    pub until: Option<Duration>,
    /// Why it began, for people.
    pub cause: String,
}

impl Outage {
    /// How long the outage has lasted by the time `now`.
    #[must_use]
    pub fn length(&self, now: Duration) -> Duration {
        self.until.unwrap_or(now).saturating_sub(self.from)
    }
}

/// All outages of a run.
#[derive(Clone, Debug, Default)]
pub struct Outages(BTreeMap<Subject, Vec<Outage>>);

impl Outages {
    /// The outages of one subject, the oldest first.
    #[must_use]
    pub fn of(&self, subject: &Subject) -> &[Outage] {
        self.0.get(subject).map_or(&[], Vec::as_slice)
    }

    /// All outages, by subject.
    pub fn iter(&self) -> impl Iterator<Item = (&Subject, &Outage)> {
        let subjects = self.0.iter();
        subjects.flat_map(|(subject, all)| all.iter().map(move |one| (subject, one)))
    }

    /// One sentence for each subject, for a run that ended at `end`. Domains come first, and among
    /// them the one that was down longest.
    #[must_use]
    pub fn sentences(&self, end: Duration) -> Vec<String> {
        let total = |all: &[Outage]| all.iter().map(|one| one.length(end)).sum::<Duration>();
        let mut subjects = Vec::from_iter(&self.0);
        subjects.sort_by_key(|(subject, all)| {
            (matches!(subject, Subject::App { .. }), Reverse(total(all)))
        });
        let sentence = |(subject, all): (&Subject, &Vec<Outage>)| {
            let mut text = format!("{} for {}", subject.failure(), show_duration(total(all)));
            if all.len() > 1 {
                text += &format!(" in {} outages", all.len());
            }
            text += &format!(", from {}", show_duration(all[0].from));
            match all[all.len() - 1].until {
                Some(until) => format!("{text} to {}.", show_duration(until)),
                None => format!("{text} to the end of the run."),
            }
        };
        subjects.into_iter().map(sentence).collect()
    }
}

impl Observer {
    pub(crate) fn begin_outage(&mut self, at: SimTime, subject: Subject, cause: String) {
        let last = self.outages.of(&subject).last();
        if last.is_some_and(|outage| outage.until.is_none()) {
            return;
        }
        self.timeline.on_trouble(at);
        let text = format!("{}: begins, because {cause}", subject.name());
        self.timeline.push_outage(at, text);
        self.outages.0.entry(subject).or_default().push(Outage {
            from: at.since(SimTime::ZERO),
            until: None,
            cause,
        });
    }

    pub(crate) fn end_outage(&mut self, at: SimTime, subject: &Subject) {
        let all = self.outages.0.get_mut(subject);
        if let Some(outage) = all.and_then(|all| all.last_mut())
            && outage.until.is_none()
        {
            let now = at.since(SimTime::ZERO);
            outage.until = Some(now);
            let length = show_duration(outage.length(now));
            let text = format!("{}: ends after {length}", subject.name());
            self.timeline.push_outage(at, text);
        }
    }
}
