//! Experiments with the app scheduler, and their bench. They share definitions and some checks with
//! the site's deployers, whose setting `experiments` runs them.

mod bench;
pub(crate) mod experiments;

use crate::site::Context;
use crate::site::driver::requests;
use crate::site::generator::deployers::{apps, pods, words};
use crate::site::invariants::deployments::{continuity, events, instances, scene};
