//! The named volumes of a task in Docker Engine.

use crate::container::kind::Kind;
use crate::container::launch::Containers;
use crate::container::user::User;
use crate::container::volumes::{VolumeMount, named};

impl Containers {
    /// Prepares the task's named volumes. `owner` is the owner of its sandbox. Blocks.
    pub(super) fn open_for_docker<'a>(
        &self,
        kind: &'a Kind,
        owner: &User,
    ) -> Result<Vec<VolumeMount<'a>>, String> {
        let settings = self.settings();
        // Only the engine can look up a name in the image.
        let given = kind.command.as_ref().and_then(|own| own.user.as_deref());
        let user = given
            .and_then(numbers_in)
            .unwrap_or_else(|| owner.numbers());
        let mut all = Vec::new();
        for mount in &kind.named_volumes {
            let numbering = settings.isolation.numbering();
            all.push(named::open(&settings.volumes, numbering, mount, Some(user))?.mount);
        }
        Ok(all)
    }
}

/// Parses `UID` or `UID:GID`.
fn numbers_in(user: &str) -> Option<(u32, u32)> {
    let (user, group) = user.split_once(':').unwrap_or((user, "0"));
    Some((user.parse().ok()?, group.parse().unwrap_or(0)))
}
