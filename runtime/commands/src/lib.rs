//! The daily commands of operators: what runs, what is wrong, why something waits; and how to
//! change it. They read the JSON API below `/tepui/v1`, which is also what the web interface shows.
//!
//! These commands reach the masters through a [`World`]. [`daily`] implements it for real
//! clusters, and tests with samples. [`exec`] and [`execute`] speak Mesos' APIs instead.
//!
//! | module | contents |
//! |---|---|
//! | [`world`](World) | what the program provides: masters to ask, a clock, a user |
//! | `command` | the commands |
//! | `contexts` | which cluster a command asks |
//! | [`credentials`] | with which token it asks a secure one |
//! | `admin` | tokens, principals, hosts, the authority, the audit log |
//! | `session` | requests to the API, and output |
//! | `list`, `changes` | lists: filtered, sorted, watched, or waited for |
//! | `leader` | whether a master leads, and where |
//! | `find` | the thing that a user means by a part of its name |
//! | `things` | tasks, agents, frameworks, roles, offers, masters |
//! | `top` | the same on the whole terminal, with keys |
//! | `table`, `text` | output that fits the terminal, and that hostile names cannot control |

#![allow(
    missing_docs,
    reason = "most fields have the names of flags or of Mesos"
)]

mod act;
mod admin;
mod agents;
mod answering;
mod attention;
mod changes;
mod check;
mod command;
mod completion;
mod contexts;
pub mod credentials;
pub mod daily;
mod events;
pub mod exec;
pub mod execute;
mod failure;
mod files;
mod find;
mod leader;
mod list;
mod logs;
mod output;
mod program;
mod raw;
mod recall;
mod search;
mod session;
mod short;
mod status;
mod table;
mod text;
mod things;
mod top;
mod waiting;
mod why;
mod world;

pub use agents::leader_page;
pub use command::{Command, run};
pub use contexts::{Access, Reach, To};
pub use failure::{EXIT_CODES, code};
pub use leader::absence_at;
pub use text::{command as command_line, plain};
pub use things::masters::Flags as MastersFlags;
pub use world::{Reply, Request, Screen, Surroundings, Unreachable, World};
