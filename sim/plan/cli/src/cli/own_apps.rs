//! The verdict of `what-if` for Tepui's own apps, computed with their scheduler's placement logic.

use super::verdict::Verdict;
use crate::report::Headline;
use crate::report::words::{count, first_of};
use std::collections::BTreeMap;
use tepui_capacity::impact::{Finding, Impact};
use tepui_capacity::{Capacity, Cause, Outage, Preempted, STEPS_DEFAULT, Shortfall, Uncertainty};
use tepui_core::ids::AgentId;
use tepui_export::Gap;
use tepui_plan::PlanError;
use tepui_plan::cluster::Machine;
use tepui_plan::input::{Exported, Given};
use tepui_what_if::Changes;

/// The maximum number of search steps for all losses together.
const STEPS_MAX: u64 = 4 * STEPS_DEFAULT;
/// The maximum number of apps to name in the first line of the answer.
const NAMED_MAX: usize = 3;
/// The maximum number of notes about domains and data.
const CONSEQUENCES_MAX: usize = 10;

/// In a larger cluster, the tasks that would be preempted are not named, because that takes a pass
/// over all agents for each loss.
const VICTIMS_NAMED_UP_TO_AGENTS: usize = 200;

/// The effect of the simulated machine losses on the apps of Tepui's own scheduler.
struct OwnApps {
    /// The name of the simulated loss that leaves the most instances without capacity, and the apps
    /// that then lack instances.
    worst: Option<(String, Vec<Shortfall>)>,
    failed: usize,
    /// The first loss that takes the leader or the last load balancer, and sentences about that.
    fatal: Option<(String, String)>,
    /// Further consequences of the loss in `worst`, or of the only loss.
    consequences: Vec<String>,
    /// The loss for which the most tasks are preempted, and these tasks.
    preempted: Option<(String, Vec<Preempted>)>,
    /// Whether tasks may be preempted without being in `preempted`.
    omits_victims: bool,
    /// The first loss for which no verdict could be reached, and the reason.
    uncertainty: Option<(String, Uncertainty)>,
    /// A description of the machine losses that were tried, such as `any one host`.
    name: String,
    /// Whether this verdict alone decides the outcome. That is the case if other frameworks have
    /// only preemptible tasks, because the simulation then adds no information.
    decides: bool,
}

/// The values of the flags `--lose-any` and `--times`.
#[derive(Clone, Copy)]
pub(super) struct Any<'a> {
    pub(super) field: Option<&'a str>,
    pub(super) times: usize,
}

/// Combines the verdict of the simulation with the verdict for Tepui's own apps, and corrects the
/// headline accordingly.
pub(super) fn combined_verdict(
    given: &Given,
    changes: &Changes,
    any: Any<'_>,
    simulated: Verdict,
    headline: &mut Headline,
) -> Result<Verdict, PlanError> {
    let verdict = match OwnApps::judge(given, changes, any)? {
        Some(own) => own.amend(headline, simulated),
        None => simulated,
    };
    let gaps = given.export.iter().flat_map(|one| &one.export.gaps);
    let mut unknown = gaps.filter(|gap| matches!(gap, Gap::NotRecorded(_) | Gap::HiddenApps));
    let loses = !changes.lose.is_empty() || any.field.is_some();
    if let Some(gap) = unknown.next()
        && loses
        && verdict != Verdict::DoesNotSurvive
    {
        headline.verdict = format!("Cannot tell. {gap}");
        return Ok(Verdict::CannotTell);
    }
    Ok(verdict)
}

impl OwnApps {
    /// Checks whether the apps survive the losses. Returns `None` if the input is not an export of
    /// a Tepui cluster, or if `changes` contains anything other than losses.
    fn judge(given: &Given, changes: &Changes, any: Any<'_>) -> Result<Option<OwnApps>, PlanError> {
        let losses = Changes {
            lose: changes.lose.clone(),
            ..Changes::default()
        };
        let Some(Exported { export, .. }) = &given.export else {
            return Ok(None);
        };
        let loses_nothing = changes.lose.is_empty() && any.field.is_none();
        if *changes != losses || !given.arrivals.is_empty() || loses_nothing {
            return Ok(None);
        }
        let mut capacity =
            Capacity::of(export).map_err(|why| PlanError::Mismatch(why.to_string()))?;
        capacity.set_steps(STEPS_MAX);
        let omits_victims = !export.operator.preemptible.is_empty()
            && any.field.is_some()
            && export.agents.len() > VICTIMS_NAMED_UP_TO_AGENTS;
        if omits_victims {
            capacity.skip_victims();
        }
        let machines = &given.snapshot.machines;
        let always = changes.lost(machines)?;
        let named = Vec::from_iter(changes.lose.iter().map(ToString::to_string));
        let mut frameworks = export.frameworks.iter();
        let mut own = OwnApps {
            worst: None,
            failed: 0,
            fatal: None,
            consequences: Vec::new(),
            preempted: None,
            omits_victims,
            uncertainty: None,
            name: match any.field {
                Some(field) if any.times == 1 => format!("any one {field}"),
                Some(field) => format!("any {} of {field}", any.times),
                None => named.join(" and "),
            },
            decides: frameworks.all(|one| {
                one.apps().is_some() || one.tasks.iter().all(|task| export.is_preemptible(task))
            }),
        };
        let domains = any.field.map_or(Vec::new(), |one| domains(machines, one));
        let times = any.field.map_or(0, |_| any.times.min(domains.len()));
        let mut chosen = Vec::from_iter(0..times);
        loop {
            let lost = chosen
                .iter()
                .flat_map(|one| &domains[*one].1)
                .chain(&always)
                .filter_map(|one| AgentId::new(&machines[*one].name).ok());
            let lost = Vec::from_iter(lost);
            let verdict = capacity.outage(&lost, Outage::Loss);
            let impact = capacity.impact(&lost, Outage::Loss, &verdict);
            let names = chosen.iter().map(|one| domains[*one].0.clone());
            let name = Vec::from_iter(names.chain(named.clone())).join(" and ");
            own.add(name.clone(), verdict);
            own.add_impact(name, &impact);
            if !next_combination(&mut chosen, domains.len()) {
                return Ok(Some(own));
            }
            if capacity.is_spent() {
                own.uncertainty
                    .get_or_insert((own.name.clone(), Uncertainty::TooLarge));
                return Ok(Some(own));
            }
        }
    }

    fn add(&mut self, loss: String, verdict: tepui_capacity::Verdict) {
        let missing = |all: &[Shortfall]| all.iter().map(|one| one.missing).sum::<usize>();
        match verdict {
            tepui_capacity::Verdict::Fits => {}
            tepui_capacity::Verdict::FitsByPreempting(victims) => {
                let most = self.preempted.as_ref();
                if most.is_none_or(|(_, most)| victims.len() > most.len()) {
                    self.preempted = Some((loss, victims));
                }
            }
            tepui_capacity::Verdict::CannotTell(uncertainty) => {
                self.uncertainty.get_or_insert((loss, uncertainty));
            }
            tepui_capacity::Verdict::DoesNotFit(shortfalls) => {
                self.failed += 1;
                let worst = self.worst.as_ref();
                if worst.is_none_or(|(_, worst)| missing(&shortfalls) > missing(worst)) {
                    self.worst = Some((loss, shortfalls));
                }
            }
        }
    }

    fn add_impact(&mut self, loss: String, impact: &Impact) {
        let is_worst = self.worst.as_ref().is_some_and(|(name, _)| *name == loss);
        let is_first_fatal = self.fatal.is_none() && impact.takes_infrastructure();
        if !is_worst && !is_first_fatal && loss != self.name {
            return;
        }
        let (fatal, others): (Vec<_>, Vec<_>) =
            impact.findings().into_iter().partition(Finding::is_fatal);
        if is_first_fatal || self.fatal.is_none() {
            let texts = others
                .into_iter()
                .take(CONSEQUENCES_MAX)
                .map(|one| one.text);
            self.consequences = texts.collect();
        }
        if is_first_fatal {
            let texts = Vec::from_iter(fatal.into_iter().map(|one| one.text));
            self.fatal = Some((loss, texts.join(" ")));
        }
    }

    /// Corrects the simulation's headline with the result for the apps, and returns the combined
    /// verdict.
    fn amend(&self, headline: &mut Headline, simulated: Verdict) -> Verdict {
        let has_failed = simulated == Verdict::DoesNotSurvive;
        headline.notes.extend(self.consequences.iter().cloned());
        if let Some((loss, text)) = &self.fatal {
            headline.verdict = format!("The cluster does not survive the loss of {loss}. {text}");
            headline.next.clear();
            return Verdict::DoesNotSurvive;
        }
        let verdict = if let Some((loss, shortfalls)) = &self.worst {
            headline.verdict = self.failure(loss, shortfalls);
            Verdict::DoesNotSurvive
        } else if has_failed && !self.decides {
            return simulated;
        } else if let Some((loss, uncertainty)) = &self.uncertainty {
            headline.verdict =
                format!("Cannot tell whether the apps survive {loss}. {uncertainty}");
            Verdict::CannotTell
        } else if self.decides && (simulated != Verdict::Survives || self.preempted.is_some()) {
            headline.verdict = self.survival();
            Verdict::Survives
        } else {
            return simulated;
        };
        if has_failed != (verdict == Verdict::DoesNotSurvive) {
            headline.next.clear();
            let note = "the verdict follows the scheduler's own rules. The simulation below only \
                        approximates them, and has another result.";
            headline.notes.push(note.to_owned());
        }
        verdict
    }

    fn survival(&self) -> String {
        let how = match &self.preempted {
            Some((loss, victims)) if *loss == self.name => {
                format!(" by stopping {}", Preempted::in_words(victims))
            }
            Some((loss, victims)) => format!(
                " by stopping at worst {}, after the loss of {loss}",
                Preempted::in_words(victims)
            ),
            None if self.omits_victims => ", but preemptible tasks may be stopped".to_owned(),
            None => String::new(),
        };
        format!("The cluster survives the loss of {}{how}.", self.name)
    }

    fn failure(&self, loss: &str, shortfalls: &[Shortfall]) -> String {
        let apps = shortfalls.iter().map(|one| {
            if one.cause == Cause::Job {
                return format!("the job {} cannot run", one.name);
            }
            let left = one.wanted - one.missing;
            format!("{} has {left} of {} instances", one.name, one.wanted)
        });
        let apps = Vec::from_iter(apps);
        let apps = first_of(&apps, NAMED_MAX, |more| {
            format!(", and {more} more lack some")
        });
        let first = &shortfalls[0];
        let mut text = format!(
            "The cluster does not survive the loss of {loss}: {apps}. {}: {}",
            first.name, first.why
        );
        if self.failed > 1 {
            text += &format!(" This is the worst of {} such losses.", count(self.failed));
        }
        text
    }
}

/// Groups the machines by their value of `field`. Returns each group's name, such as `rack=r1`,
/// with the indices of its machines.
fn domains(machines: &[Machine], field: &str) -> Vec<(String, Vec<usize>)> {
    let mut by_value: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, machine) in machines.iter().enumerate() {
        if let Some(value) = machine.value(field) {
            let name = format!("{field}={value}");
            by_value.entry(name).or_default().push(index);
        }
    }
    by_value.into_iter().collect()
}

/// Advances `chosen`, a sorted combination of numbers below `count`, to the next combination.
/// Returns false if it was the last one.
fn next_combination(chosen: &mut [usize], count: usize) -> bool {
    let length = chosen.len();
    let Some(at) = (0..length).rfind(|at| chosen[*at] < count - length + at) else {
        return false;
    };
    chosen[at] += 1;
    for next in at + 1..length {
        chosen[next] = chosen[next - 1] + 1;
    }
    true
}
