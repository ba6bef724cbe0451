//! The named volumes in the change that completes a conversion.

use super::Draft;
use super::draft::NO_PATH_PREFIX;
use crate::definition::{App, PathId};

impl Draft<'_> {
    /// Defines `volumes` and removes `removed`, and leaves the other volumes of their groups alone.
    pub fn convert_volumes(&mut self, volumes: &[App], removed: Option<&PathId>) {
        for volume in volumes {
            self.put_volume(volume.clone(), NO_PATH_PREFIX);
        }
        if let Some(id) = removed {
            self.volumes.insert(id.clone(), None);
        }
    }
}
