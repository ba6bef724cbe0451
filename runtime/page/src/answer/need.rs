use crate::act::{Act, RoomQuestion};
use crate::schedulers::{Calls, Reply};
use crate::view::{Fit, Shape, Why, WhyQuestion};
use serde::{Deserialize, Serialize};

/// An operation that needs IO, which the server must perform for a handler.
#[derive(Clone, Debug, PartialEq)]
pub enum Need {
    /// Send the stream of events. `after` is the last id that the client received. This is the
    /// whole answer: there is no second call.
    Stream { after: Option<String> },
    /// List a directory of a sandbox: [`Given::Directory`].
    Directory(Place),
    /// Read a part of a file: [`Given::Part`].
    Part { file: Place, part: Part },
    /// Send a whole file as a download. This is the whole answer: there is no second call.
    Download(Place),
    /// Ask the agents for sandboxes, and add their tasks to the cluster: [`Given::Recalled`].
    Sandboxes(SandboxSearch),
    /// Have the leader apply this change: [`Given::Acted`].
    Act(Act),
    /// Ask the leader's allocator why something waits: [`Given::Why`].
    Why(WhyQuestion),
    /// Ask the planner how many tasks of a shape fit: [`Given::Fit`].
    Fit(Shape),
    /// Run this capacity check on an export filtered for the caller: [`super::Request::room`].
    Room(RoomQuestion),
    /// Send requests to a scheduler: [`Given::Replies`]. Up to two more such needs can follow.
    Calls(Calls),
}

/// The result of a [`Need`].
#[derive(Clone, Debug)]
pub enum Given {
    Directory(Result<Vec<Entry>, String>),
    Part(Result<Text, String>),
    /// How many tasks were added.
    Recalled(usize),
    /// What was done, in one sentence; or why not.
    Acted(Result<String, String>),
    Why(Result<Why, String>),
    Fit(Result<Fit, String>),
    /// The replies to all calls of this request so far, in order; or why one has none.
    Replies(Vec<Result<Reply, String>>),
}

/// A search of the agents' sandboxes for finished tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxSearch {
    /// The full task id if a framework is given. Otherwise a name, or part of an id.
    pub name: String,
    pub framework_id: Option<String>,
}

/// A file or directory in the sandbox of an executor's newest run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub agent_id: String,
    /// The id that the agent had when it ran the task, if its id has changed since.
    pub former_agent_id: Option<String>,
    pub framework_id: String,
    pub executor_id: String,
    /// The task of a pod's container. It has a sandbox of its own, inside that of the executor.
    pub member: Option<String>,
    /// Below the sandbox, without `..`; empty for the sandbox itself.
    pub path: String,
}

/// A part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The last bytes.
    End {
        length: u64,
    },
    From {
        offset: u64,
        length: u64,
    },
}

/// An entry of a directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    #[serde(rename = "is_folder")]
    pub is_directory: bool,
    pub size: u64,
    pub changed_at: crate::time::Moment,
}

/// A part of a file as text. Bytes that are not UTF-8 are replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Text {
    /// The offset of the returned data. It is later than the requested offset if that output was
    /// already deleted.
    pub offset: u64,
    /// How many bytes the part has.
    pub length: u64,
    /// The size of the file.
    pub size: u64,
    pub text: String,
}
