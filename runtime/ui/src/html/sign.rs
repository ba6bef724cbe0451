use askama::filters::Safe;
use std::fmt;
use tepui_api::model::{AgentState, Family, FrameworkState, TaskState};

/// A state shown as a coloured icon and a label, so that colour is never the only cue.
#[derive(Clone, Copy, Debug)]
pub struct Sign {
    shape: &'static str,
    family: Family,
    word: &'static str,
}

impl Sign {
    pub const fn new(shape: &'static str, family: Family, word: &'static str) -> Sign {
        Sign {
            shape,
            family,
            word,
        }
    }

    /// The id of the icon's SVG symbol.
    pub const fn shape(&self) -> &'static str {
        self.shape
    }

    pub const fn class(&self) -> &'static str {
        self.family.class()
    }

    pub const fn word(&self) -> &'static str {
        self.word
    }
}

/// A state that has an icon.
pub trait Signed {
    fn sign(&self) -> Sign;
}

impl<T: Signed> Signed for &T {
    fn sign(&self) -> Sign {
        (*self).sign()
    }
}

/// Returns the icon and label for a state.
pub fn sign(state: impl Signed) -> Safe<Sign> {
    Safe(state.sign())
}

impl Signed for TaskState {
    fn sign(&self) -> Sign {
        let shape = match self {
            TaskState::Staging => "quarter",
            TaskState::Starting => "half-ring",
            TaskState::Running => "disc",
            TaskState::Killing => "half-disc",
            TaskState::Finished => "tick",
            TaskState::Failed => "cross",
            TaskState::Killed => "square",
            TaskState::Error => "mark",
            TaskState::Lost => "question",
            TaskState::Dropped => "arrow-down",
            TaskState::Unreachable => "broken-ring",
            TaskState::Gone => "ring",
            TaskState::GoneByOperator => "barred-ring",
            TaskState::Unknown => "dot",
        };
        Sign::new(shape, self.family(), self.word())
    }
}

impl Signed for AgentState {
    fn sign(&self) -> Sign {
        let shape = match self {
            AgentState::InUse => "disc",
            AgentState::DiskFull => "mark",
            AgentState::Unlisted => "square",
            AgentState::Draining => "half-disc",
            AgentState::Drained => "tick",
            AgentState::Deactivated => "barred-ring",
            AgentState::Down => "arrow-down",
            AgentState::Disconnected => "half-ring",
            AgentState::Missing => "question",
            AgentState::Unreachable => "broken-ring",
            AgentState::Gone => "ring",
        };
        Sign::new(shape, self.family(), self.word())
    }
}

impl Signed for FrameworkState {
    fn sign(&self) -> Sign {
        let (shape, family) = match self {
            FrameworkState::Connected => ("disc", Family::Running),
            FrameworkState::Away => ("broken-ring", Family::Unseen),
            FrameworkState::Recovered => ("question", Family::Unseen),
            FrameworkState::Ended => ("square", Family::Over),
        };
        Sign::new(shape, family, self.word())
    }
}

impl fmt::Display for Sign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sign {
            shape,
            family,
            word,
        } = self;
        write!(
            f,
            concat!(
                r#"<span class="state s-{}"><svg class="sign" aria-hidden="true">"#,
                r##"<use href="#{}"/></svg>{}</span>"##
            ),
            family.class(),
            shape,
            word
        )
    }
}
