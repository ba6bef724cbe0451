//! The capacity check of a preview: whether the cluster has enough free resources for a change. It
//! runs on an export of the cluster that is filtered for the caller, so the verdict reveals nothing
//! that the caller may not see. Unlike `tepui rehearse`, it does not simulate time.

mod answers;

pub(super) use answers::failing_runs;

use super::Preview;
use crate::answer::{Context, Need, Stop};
use serde_json::Value;

/// The capacity check that a preview needs.
#[derive(Clone, Debug, PartialEq)]
pub enum RoomQuestion {
    /// Whether the tasks of one app or pod fit in the cluster after `change` is applied to it.
    App {
        framework_id: String,
        id: String,
        change: AppQuestion,
    },
    /// A change of a group to this definition. The instances of the apps listed in `replaced` are
    /// replaced.
    Group {
        framework_id: String,
        definition: Value,
        replaced: Vec<String>,
    },
    /// The rollback of the deployment with this id.
    Rollback {
        framework_id: String,
        deployment: String,
    },
    /// Whether one run of the job with this definition fits in the cluster.
    Run { framework_id: String, job: Value },
    /// Whether the tasks on the agents with these ids fit on other agents.
    Drain(Vec<String>),
    /// Another check, to be made as if these definitions were already deployed.
    After(Vec<Value>, Box<RoomQuestion>),
    /// Several checks. What one takes as deployed stays so for the later ones.
    InOrder(Vec<RoomQuestion>),
}

/// How an app or a pod changes.
#[derive(Clone, Debug, PartialEq)]
pub enum AppQuestion {
    Scale(u32),
    Restart,
    Destroy,
    /// The app is created, or its instances are replaced.
    Define(Value),
    /// The app's definition is changed to this one, without replacing its running instances.
    Adjust(Value),
}

/// The result of a capacity check. The default adds nothing to the preview.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoomAnswer {
    /// Whether the change fits, or `None` if it needs no capacity or the check could not decide.
    pub fits: Option<bool>,
    pub cannot_tell: bool,
    pub sentence: Option<String>,
    /// The results of [`RoomQuestion::InOrder`]. The other fields stand for any that is missing.
    pub each: Vec<RoomAnswer>,
}

impl RoomAnswer {
    /// A result without a verdict. `why` consists of complete sentences.
    #[must_use]
    pub fn cannot_tell(why: &str) -> RoomAnswer {
        RoomAnswer {
            cannot_tell: true,
            sentence: Some(format!("Cannot tell whether it fits. {why}")),
            ..RoomAnswer::default()
        }
    }
}

impl Preview {
    /// Requests a capacity check. Its result will be inserted after the effects added so far.
    pub(crate) fn ask_for_room(&mut self, question: RoomQuestion) {
        self.room = Some((self.effects.len(), question));
    }

    /// Makes the capacity check account for the earlier definitions in the same file.
    pub(crate) fn ask_after(&mut self, earlier: Vec<Value>) {
        if let Some((place, question)) = self.room.take() {
            self.room = Some((place, RoomQuestion::After(earlier, Box::new(question))));
        }
    }

    /// Inserts the result of the capacity check into the preview. Call this before showing the
    /// preview. If the check has not run yet, asks the server to run it.
    pub(crate) fn add_room(&mut self, context: &Context<'_>) -> Result<(), Stop> {
        let Some((place, question)) = self.room.take() else {
            return Ok(());
        };
        let Some(answer) = context.request.room else {
            return Err(Need::Room(question).into());
        };
        self.insert_room(place, answer);
        Ok(())
    }

    /// As [`Self::add_room`], for the previews of a list of changes, in their order. Each comes
    /// with the definition that its change deploys. `earlier` is deployed before all of them.
    pub fn add_rooms<'a>(
        parts: impl IntoIterator<Item = (&'a mut Preview, Option<&'a Value>)>,
        earlier: &[Value],
        context: &Context<'_>,
    ) -> Result<(), Stop> {
        let mut deployed = earlier.to_vec();
        let mut questions = Vec::new();
        let mut waiting = Vec::new();
        for (preview, definition) in parts {
            if let Some((place, question)) = preview.room.take() {
                let before = std::mem::take(&mut deployed);
                questions.push(RoomQuestion::After(before, Box::new(question)));
                waiting.push((preview, place));
            }
            deployed.extend(definition.cloned());
        }
        if questions.is_empty() {
            return Ok(());
        }
        let Some(answer) = context.request.room else {
            return Err(Need::Room(RoomQuestion::InOrder(questions)).into());
        };
        for (index, (preview, place)) in waiting.into_iter().enumerate() {
            preview.insert_room(place, answer.each.get(index).unwrap_or(answer));
        }
        Ok(())
    }

    fn insert_room(&mut self, place: usize, answer: &RoomAnswer) {
        self.fits = answer.fits;
        self.cannot_tell = answer.cannot_tell;
        let place = place.min(self.effects.len());
        self.effects.splice(place..place, answer.sentence.clone());
        if let Some(count) = &mut self.task_effects
            && answer.sentence.is_some()
        {
            *count += 1;
        }
    }
}
