//! Mounts named volumes in the agent's own containers.

use super::claims::Ability;
use super::launch::Containers;
use super::mounts::{Place, create};
use super::start::Order;
use super::user::User;
use super::volumes::named::{self, Opened};
use super::volumes::{VolumeMount, link_at};
use std::path::Path;
use tepui_isolation::launch::Part;
use tepui_isolation::spec::{Bind, Mount};

impl Containers {
    /// The mounts for the named volumes of a task, in any order. Blocks.
    pub(super) fn named_mounts(
        &self,
        order: &Order<'_>,
        place: &Place<'_>,
    ) -> Result<Vec<Mount>, String> {
        let settings = self.settings();
        let user = (!place.has_root).then(|| order.user.numbers());
        let mut all = Vec::new();
        for mount in order.named_volumes {
            let numbering = settings.isolation.numbering();
            all.push(named::open(&settings.volumes, numbering, mount, user)?);
        }
        let mut binds = Vec::new();
        for (opened, mount) in all.iter().zip(order.named_volumes) {
            let added = match settings.missing.get(&Ability::Volumes) {
                Some(reason) => self.link_instead(&opened.mount, place, reason),
                None if place.has_root => in_image(opened, place).map(|bind| binds.push(bind)),
                None => self.add_on_host(&opened.mount, &all, place, &mut binds),
            };
            added.map_err(|why| format!("volume {}: {why}", named::name_of(mount)))?;
        }
        Ok(binds.into_iter().map(Mount::Bind).collect())
    }

    /// An agent that cannot mount anything links a volume into the sandbox, as it does with others.
    fn link_instead(
        &self,
        volume: &VolumeMount<'_>,
        place: &Place<'_>,
        reason: &str,
    ) -> Result<(), String> {
        let can_mount = self.settings().isolation.support().of(Part::Mounts).is_ok();
        if can_mount || volume.read_only || volume.path.starts_with('/') {
            return Err(reason.to_owned());
        }
        link_at(
            place.sandbox,
            volume.path,
            &volume.directory,
            |_| true,
            place.user,
        )
    }

    /// Adds the mounts of `volume` for a container without an image. `all` are its named volumes.
    fn add_on_host(
        &self,
        volume: &VolumeMount<'_>,
        all: &[Opened<'_>],
        place: &Place<'_>,
        binds: &mut Vec<Bind>,
    ) -> Result<(), String> {
        let isolation = &self.settings().isolation;
        let path = place.inside.join(volume.path);
        let others = || all.iter().map(|other| &other.mount);
        let around = others().filter_map(|other| {
            let rest = path.strip_prefix(place.inside.join(other.path)).ok()?;
            (rest != Path::new("")).then_some((other, rest))
        });
        let target = match around.min_by_key(|(_, rest)| rest.components().count()) {
            // Only in an image does the helper process create mount points.
            Some((outer, rest)) => {
                if !outer.read_only {
                    let root = User::numbered(isolation.numbering().on_disk(0));
                    create(&outer.directory, &rest.to_string_lossy(), true, &root)?;
                }
                path.clone()
            }
            None => place.target(volume.path, true)?,
        };
        binds.push(Bind {
            source: volume.directory.clone(),
            target,
            read_only: volume.read_only,
            unshifted_by: isolation.unshifting_path()?,
            ..Bind::default()
        });
        if volume.read_only && !isolation.hides_files() {
            // The container also sees the volume at its path on the host.
            binds.push(Bind {
                source: volume.directory.clone(),
                target: volume.directory.clone(),
                read_only: true,
                ..Bind::default()
            });
        }
        Ok(())
    }
}

fn in_image(opened: &Opened<'_>, place: &Place<'_>) -> Result<Bind, String> {
    let volume = &opened.mount;
    let is_writable = !volume.read_only;
    Ok(Bind {
        source: volume.directory.clone(),
        target: place.target(volume.path, true)?,
        read_only: volume.read_only,
        owned: is_writable,
        persistent: is_writable.then(|| opened.persistent()),
        ..Bind::default()
    })
}
