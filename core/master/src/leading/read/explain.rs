//! Explains why a framework waits: the allocator's explanation, plus the data that only the leader
//! has.

use super::super::Leading;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::allocator::{Cause, Explanation, Finding, Question, Remedy, Unanswered, Wanted};
use tepui_core::ids::FrameworkId;
use tepui_core::resources::{AttributeValue, Role};
use tepui_core::time::{Now, Wall};

/// The attribute in which agents name the model of their GPUs.
const MODEL_ATTRIBUTE: &str = "gpu_model";

/// A framework that waits for an offer, and the resources that it needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Waiting {
    /// The framework. `None` stands for a new one that accepts everything.
    pub framework_id: Option<FrameworkId>,
    /// The role in which the framework waits.
    pub role: Role,
    /// The resources that an offer must contain to be useful to the framework. `None` if any offer
    /// is acceptable.
    pub wanted: Option<Wanted>,
}

impl Leading {
    /// Why a framework is not offered what it waits for, and what would help. `None` if there is no
    /// such framework. Visits every agent once.
    #[must_use]
    pub fn explain(&self, waiting: &Waiting, now: Now) -> Option<Explanation> {
        let framework = match &waiting.framework_id {
            Some(id) => Some(self.frameworks.find(id)?),
            None => None,
        };
        let mut offers: Vec<Unanswered<'_>> = self
            .offers
            .iter()
            .map(|(_, offered)| Unanswered {
                agent: offered.agent,
                framework: offered.framework,
                resources: &offered.offer.resources,
            })
            .collect();
        offers.sort_by_key(|offer| offer.agent.slot());
        let question = Question {
            framework,
            role: &waiting.role,
            wanted: waiting.wanted.as_ref(),
            offers: &offers,
            has_model: &|agent| self.has_model(agent, waiting.wanted.as_ref()),
        };
        let mut explanation = self.allocation.allocator().explain(&question, now);
        for finding in &mut explanation.findings {
            self.add_times(framework, &mut finding.cause, now);
            for remedy in &mut finding.remedies {
                if let Remedy::Reactivate { agents } = remedy {
                    agents.retain(|id| self.operator.is_deactivated(id));
                    if agents.is_empty() {
                        *remedy = Remedy::Wait;
                    }
                }
            }
        }
        if let Some(framework) = framework {
            self.add_failures(framework, &mut explanation);
        }
        self.add_pause(&mut explanation, now);
        Some(explanation)
    }

    fn has_model(&self, agent: AgentIndex, wanted: Option<&Wanted>) -> bool {
        let models = wanted.map_or(&[][..], |wanted| &wanted.gpu_models);
        match self.agents[agent].info.attributes.find(MODEL_ATTRIBUTE) {
            Some(AttributeValue::Text(model)) => models.iter().any(|other| **other == **model),
            _ => false,
        }
    }

    /// Fills in the timestamps of a cause, such as since when it has applied. Only the leader has
    /// them, not the allocator.
    fn add_times(&self, framework: Option<FrameworkIndex>, cause: &mut Cause, now: Now) {
        match cause {
            Cause::SetAside {
                disconnected,
                full,
                down,
                unlisted,
            } => {
                for (index, agent) in self.agents.iter() {
                    if agent.peer.is_none() {
                        *disconnected += 1;
                    } else if agent.full {
                        *full += 1;
                    } else if self.is_down(&agent.info) {
                        *down += 1;
                    } else if self.is_unlisted(index) {
                        *unlisted += 1;
                    }
                }
            }
            Cause::Disconnected { since, ends_at } => {
                let Some(framework) = framework.map(|index| &self.frameworks[index]) else {
                    return;
                };
                if !framework.has_subscribed {
                    let since = self.elected_at();
                    *cause = Cause::NotReturned { since };
                    return;
                }
                *since = framework.disconnected_at;
                *ends_at = framework.ends_at.map(|at| now.wall_at(at));
            }
            Cause::OwnOffers { since, .. } => {
                *since = framework.and_then(|framework| self.oldest_offer(framework));
            }
            Cause::OthersOffers { holders } => {
                for holder in holders {
                    let index = self.frameworks.find(&holder.framework_id);
                    holder.since = index.and_then(|index| self.oldest_offer(index));
                }
            }
            _ => {}
        }
    }

    /// The creation time of the framework's oldest unanswered offer.
    fn oldest_offer(&self, framework: FrameworkIndex) -> Option<Wall> {
        let oldest = self.offers.of_framework(framework).first()?;
        Some(self.offers[*oldest].made_at)
    }

    /// Adds a finding to the explanation if the framework receives enough offers, but its tasks are
    /// all rejected.
    fn add_failures(&self, framework: FrameworkIndex, explanation: &mut Explanation) {
        let memory = self.offers.memory(framework);
        if memory.failed_launches == 0 {
            return;
        }
        let findings = &mut explanation.findings;
        findings.retain(|finding| finding.cause != Cause::Nothing);
        let cause = Cause::LaunchesFail {
            times: memory.failed_launches,
            message: memory.last_failure.clone(),
        };
        let finding = Finding {
            cause,
            stops_all: explanation.agents_ready > 0,
            agents: explanation.agents,
            nearest: Vec::new(),
            remedies: Vec::from([Remedy::CorrectTask]),
        };
        explanation.insert(finding);
    }

    /// Adds a finding to the explanation if this leader is new and has paused offers until enough
    /// agents return.
    fn add_pause(&self, explanation: &mut Explanation, now: Now) {
        let Some((agents, needed, until)) = self.allocation.paused() else {
            return;
        };
        let until = now.wall_at(until);
        let cause = Cause::Recovering {
            agents,
            needed,
            until,
        };
        let findings = &mut explanation.findings;
        findings.retain(|finding| finding.cause != Cause::Nothing);
        explanation.agents_ready = 0;
        explanation.insert(Finding {
            cause,
            stops_all: true,
            agents: explanation.agents,
            nearest: Vec::new(),
            remedies: Vec::from([Remedy::Wait]),
        });
    }
}
