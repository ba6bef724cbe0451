//! Sample clusters for tests and previews. The same size always gives the same cluster.

mod agents;
mod apps;
mod changes;
mod hostile;
mod jobs;
mod named_volumes;
mod operations;
mod others;
mod protocol;
mod queue;
mod random;
mod releases;
mod schedulers;
mod setup;
mod tasks;
pub(crate) mod volumes;

pub use apps::edit_app;
pub use named_volumes::with_named_volumes;
pub use protocol::{answer, asked, edit, ok, ordered, refused};
pub use schedulers::{recall, reply};

use crate::model::{About, Cluster};
use crate::time::{DAY, HOUR, MINUTE, Moment};
use random::Random;
use std::sync::Arc;

/// The current time in all sample clusters: 2026-12-17T14:07:05Z.
pub const NOW: Moment = Moment(1_797_516_425_000);

/// Which sample cluster to build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// An empty cluster, whose master has just been started.
    Empty,
    /// One agent with one task.
    One,
    /// 24 agents with 300 tasks, and some problems.
    Small,
    /// 24 agents with 300 tasks, and no problems.
    Well,
    /// 10,000 agents with 100,000 tasks.
    Full,
    /// A cluster with malicious names, chosen to break the pages.
    Hostile,
}

impl Size {
    pub const ALL: [Size; 6] = [
        Size::Empty,
        Size::One,
        Size::Small,
        Size::Well,
        Size::Full,
        Size::Hostile,
    ];
}

/// The time `millis` milliseconds before [`NOW`].
fn ago(millis: u64) -> Moment {
    Moment(NOW.0 - millis)
}

/// Builds a sample cluster.
#[must_use]
pub fn cluster(size: Size) -> Cluster {
    let mut random = Random(7);
    let mut cluster = Cluster::default();
    cluster.about = About {
        is_secure: false,
        is_trial: false,
        ca_expires: None,
        name: Arc::from(if size == Size::Full { "prod-eu" } else { "" }),
        colour: Arc::from(if size == Size::Full { "#9b0808" } else { "" }),
        version: Arc::from("0.2.0"),
        here: Arc::from("2"),
        address: Arc::from("10.0.0.2:5050"),
        leader: Some(Arc::from("2")),
        elected_at: ago(6 * MINUTE),
        quorum: 2,
    };
    cluster.at = Arc::from("2:48211");
    cluster.as_of = NOW;
    match size {
        Size::Empty => cluster.about.elected_at = ago(20_000),
        Size::One => {
            agents::add(&mut cluster, &mut random, 1, false);
            tasks::add(&mut cluster, &mut random, 1, false);
            others::add_roles(&mut cluster);
        }
        Size::Small | Size::Well => {
            let has_trouble = size == Size::Small;
            cluster.about.elected_at = ago(9 * DAY);
            agents::add(&mut cluster, &mut random, 24, has_trouble);
            tasks::add(&mut cluster, &mut random, 300, has_trouble);
            others::add(&mut cluster, has_trouble);
            if has_trouble {
                operations::add(&mut cluster);
            }
        }
        Size::Full => {
            cluster.about.elected_at = ago(3 * HOUR);
            agents::add(&mut cluster, &mut random, 10_000, true);
            tasks::add(&mut cluster, &mut random, 100_000, true);
            others::add(&mut cluster, true);
        }
        Size::Hostile => hostile::add(&mut cluster),
    }
    others::add_masters(&mut cluster, size);
    cluster
}
