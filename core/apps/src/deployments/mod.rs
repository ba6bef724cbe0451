//! The deployments machine leads apps to the definitions in the catalog: it plans the steps of a
//! change, locks its apps, and pauses, promotes, cancels or rolls it back. Each app replaces its
//! own tasks, and reports when its action is finished or has failed.
//!
//! **State.** [`Deployments`] has each running deployment with its step, its pause and its
//! promotions, and the locks. It has no timers: a deadline depends on the tasks of one app, which
//! keeps it under the [`RolloutPlan`](crate::service::RolloutPlan) that it gets from here.
//!
//! **Inputs** are [`Input`], [`Request`] and [`Deployments::fail`]. It reads the apps through
//! [`Apps`]. Before a change is committed, [`Deployments::admit`] and [`Deployments::prepare`]
//! check and plan it.
//!
//! **Outputs** are [`Order`]s for apps, a rollback as the result of [`Deployments::fail`], events
//! and [`Ending`]s of deployments, and writes under the keys `deployment:`, `step:` and `brakes:`.
//!
//! | module | contents |
//! |---|---|
//! | [`interface`] | inputs, outputs and the view of the apps |
//! | [`plan`] | the conflicts and the steps of a change |
//! | [`running`] | the stored records, and the locks |
//! | [`steps`] | starting, advancing and cancelling |
//! | [`edges`] | apps that wait only for their own dependencies |
//! | [`optional`] | apps without which a deployment continues |
//! | [`rollout`] | pauses and promotions |
//! | [`approval`] | pauses and pending promotions that outlive their deployment |
//! | [`failure`] | failures, and automatic rollbacks |
//! | [`versions`] | which version a rollback restores |
//! | [`views`] | queries |

mod approval;
mod edges;
mod failure;
mod interface;
mod invariants;
mod optional;
mod plan;
mod rollout;
mod running;
mod steps;
mod versions;
mod views;

pub use interface::{Apps, Ending, Host, Input, Order, Request, Turn};
#[cfg(test)]
pub use running::trace;
pub use running::{RolloutState, apps_of_record};

use crate::api::DeploymentId;
use crate::definition::PathId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use running::Running;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Deployments {
    running: BTreeMap<DeploymentId, Running>,
    /// For each app that a deployment locks: the id of that deployment, and whether the deployment
    /// replaces the app's tasks.
    locks: BTreeMap<PathId, (DeploymentId, bool)>,
    /// The failure whose rollback the host is submitting. It is `None` between steps.
    #[serde(skip)]
    failure: Option<failure::Failure>,
    /// The deployments that have ended in this step.
    #[serde(skip)]
    endings: Vec<(DeploymentId, Ending)>,
}
