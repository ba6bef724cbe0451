//! The JSON API under `/tepui/v1`: its routes, requests, views and errors, and the logic behind
//! them. The masters serve it, the web UI renders its views, and the commands read them. This crate
//! does no IO.
//!
//! A server copies the leader's state into a [`model::Cluster`], keeps it up to date, and calls
//! [`answer`] for each request. The function returns either a complete [`Response`] or a [`Need`]:
//! an operation that only the server can perform, such as reading a file on an agent. The server
//! then calls [`answer`] again with the result.
//!
//! | module | contents |
//! |---|---|
//! | [`routes`] | every route, with its permission, its types and its handler |
//! | [`error`] | error responses and their codes |
//! | [`change`] | changes of apps and jobs, and their previews: `tepui run`, `scale` and others |
//! | [`act`] | changes of the cluster, and their previews: `tepui drain`, `kill` and others |
//! | [`model`] | the cluster, indexed, with counts and sums that are always up to date |
//! | [`view`] | the responses about the cluster |
//! | [`schedulers`] | the responses about apps and jobs, and the protocol with their schedulers |
//! | [`query`] | filtering, sorting and paging |
//! | [`problems`] | the conditions that need an operator |
//! | [`risks`] | capacity for losing a host or rack, and for rolling updates |
//! | [`log`], [`terminal`] | the output of an app's tasks; a shell in a task |
//! | [`oci`] | the names, manifests and errors of the masters' registry API |
//! | [`link`] | the paths of the web UI's pages, which some responses contain |
//! | `openapi` | generates `openapi.json`, only in tests |
//! | `sample` | sample clusters for tests and previews, with the feature `sample` |

#![allow(
    missing_docs,
    reason = "most fields have the names that Mesos gave them"
)]

pub mod act;
mod answer;
pub mod change;
pub mod error;
pub mod link;
pub mod log;
pub mod model;
pub mod oci;
#[cfg(test)]
mod openapi;
mod percent;
pub mod problems;
pub mod query;
pub mod rights;
pub mod risks;
pub mod routes;
#[cfg(feature = "sample")]
pub mod sample;
pub mod schedulers;
pub mod terminal;
pub mod text;
pub mod time;
pub mod view;

pub use answer::{
    Answer, Context, Entry, FileError, FormKey, Given, Need, POLICY, Parameters, Part, Place,
    Refusal, Request, Response, SandboxSearch, ServerCall, ServerKind, Stop, Text, answer, serve,
};
pub use percent::encoded;

/// The label in which a framework announces the resources that its next task needs. `tepui why`
/// uses it to explain why the framework is waiting.
pub const ASKS_FOR_LABEL: &str = "tepui.asks_for";
