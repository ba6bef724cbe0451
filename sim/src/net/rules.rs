//! Scripted faults on single messages, such as dropping the third `accept` from one node to
//! another. Scenarios use them to reproduce an exact sequence of messages.

use crate::kind;
use crate::node::NodeIndex;
use crate::observe::Tracer;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_explain::State;

/// What a rule does with a message that it matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleAction {
    /// The message is lost. On a connection, the connection breaks too.
    Drop,
    /// The message is delayed by this additional duration.
    Delay(Duration),
    /// The message is held back until the rule ends. This works only for datagrams. On a
    /// connection, the connection breaks instead.
    Hold,
    /// The message arrives twice. This works only for datagrams, and has no effect on a connection.
    Duplicate,
}

/// The senders or receivers that a rule matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeFilter {
    /// Only these nodes.
    Of(Vec<NodeIndex>),
    /// All nodes from this index upwards. Used for executors, to include those that start later.
    From(NodeIndex),
}

impl NodeFilter {
    fn has(&self, node: NodeIndex) -> bool {
        match self {
            NodeFilter::Of(list) => list.contains(&node),
            NodeFilter::From(first) => node >= *first,
        }
    }
}

/// A scripted fault: which messages it affects, and what happens to them.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The senders; all nodes if absent.
    pub from: Option<NodeFilter>,
    /// The receivers; all nodes if absent.
    pub to: Option<NodeFilter>,
    /// The kind of message, as in [`kind::matches`]; all messages if absent.
    pub kind: Option<String>,
    /// How many matching messages pass before the rule applies.
    pub skip: u32,
    /// How many matching messages the rule affects, after the first `skip` have passed. If absent,
    /// it affects all of them.
    pub count: Option<u32>,
    /// What happens to the message.
    pub action: RuleAction,
    /// A name by which the scenario can end the rule; see [`Rules::release`].
    pub name: Option<String>,
}

/// Identifies a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleKey(u32);

/// A message whose delivery a rule of the simulated network is holding back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The node that sent the message.
    pub from: NodeIndex,
    /// The receiver.
    pub to: NodeIndex,
    /// The key of the message in the world's slab of messages.
    pub payload: u32,
}

/// All rules that are in effect.
#[derive(Debug, Default)]
pub struct Rules {
    rules: Vec<(RuleKey, Rule, Vec<Held>)>,
    last: u32,
    /// Rules that have affected a message, including rules that have ended.
    used: BTreeSet<RuleKey>,
    pub(crate) tracer: Tracer,
}

impl Rules {
    /// Whether there are no rules. This is checked for every message, so it must be fast.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Adds a rule after the others. If several rules match a message, only the first of them
    /// affects it.
    pub fn add(&mut self, rule: Rule) -> RuleKey {
        self.last += 1;
        let key = RuleKey(self.last);
        (self.tracer).with(|trace| {
            let made_by = trace.story.current();
            trace.rules.extend(made_by.map(|event| (key, event)));
        });
        self.rules.push((key, rule, Vec::new()));
        key
    }

    /// Returns the first rule that matches a message, and its action. The message counts towards
    /// the rules' `skip` and `count`.
    pub fn first_match<T: Serialize + ?Sized>(
        &mut self,
        from: NodeIndex,
        to: NodeIndex,
        message: &T,
    ) -> Option<(RuleKey, RuleAction)> {
        for (key, rule, _) in &mut self.rules {
            let named = |filter: &Option<NodeFilter>, node| {
                filter.as_ref().is_none_or(|filter| filter.has(node))
            };
            if rule.count == Some(0) || !named(&rule.from, from) || !named(&rule.to, to) {
                continue;
            }
            if let Some(kind) = &rule.kind
                && !kind::matches(message, kind)
            {
                continue;
            }
            if rule.skip > 0 {
                rule.skip -= 1;
                continue;
            }
            if let Some(count) = &mut rule.count {
                *count -= 1;
            }
            self.used.insert(*key);
            self.tracer.with(|trace| {
                let state = match rule.action {
                    RuleAction::Drop | RuleAction::Hold => State::Cut,
                    RuleAction::Delay(_) => State::Slow,
                    RuleAction::Duplicate => return,
                };
                let cause = trace.rules.get(key).copied();
                trace.story.disturb(state, from.slot(), to.slot(), cause);
            });
            return Some((*key, rule.action));
        }
        None
    }

    /// Whether a rule has ever affected a message. The rule may have ended since.
    #[must_use]
    pub fn was_used(&self, key: RuleKey) -> bool {
        self.used.contains(&key)
    }

    /// Holds a message back until its rule ends.
    pub fn hold(&mut self, key: RuleKey, held: Held) {
        let found = self.rules.iter_mut().find(|(known, _, _)| *known == key);
        let (_, _, list) = found.expect("the rule that matched exists");
        list.push(held);
    }

    /// Removes a rule, and returns the messages that it held back.
    pub fn remove(&mut self, key: RuleKey) -> Vec<Held> {
        self.take(|known, _| known == key)
    }

    /// Removes all rules with this name, and returns the messages that they held back.
    pub fn release(&mut self, name: &str) -> Vec<Held> {
        self.take(|_, rule| rule.name.as_deref() == Some(name))
    }

    /// Removes all rules, and returns the messages that they held back.
    pub fn clear(&mut self) -> Vec<Held> {
        self.take(|_, _| true)
    }

    fn take(&mut self, chosen: impl Fn(RuleKey, &Rule) -> bool) -> Vec<Held> {
        let mut held = Vec::new();
        self.rules.retain_mut(|(key, rule, list)| {
            if chosen(*key, rule) {
                held.append(list);
                return false;
            }
            true
        });
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::message::scheduler::Event;

    #[test]
    fn a_rule_skips_counts_and_then_lets_everything_pass() {
        let mut rules = Rules::default();
        rules.add(Rule {
            from: Some(NodeFilter::Of(vec![NodeIndex(0)])),
            to: None,
            kind: Some("heartbeat".into()),
            skip: 1,
            count: Some(1),
            action: RuleAction::Drop,
            name: None,
        });
        let mut first_match = |from, event: Event| {
            rules
                .first_match(NodeIndex(from), NodeIndex(9), &event)
                .map(|(_, action)| action)
        };
        assert_eq!(first_match(0, Event::Heartbeat), None);
        assert_eq!(first_match(1, Event::Heartbeat), None);
        assert_eq!(first_match(0, Event::Offers(Vec::new())), None);
        assert_eq!(first_match(0, Event::Heartbeat), Some(RuleAction::Drop));
        assert_eq!(first_match(0, Event::Heartbeat), None);
    }
}
