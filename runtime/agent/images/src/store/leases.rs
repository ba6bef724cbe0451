//! Leases protect the images of running containers from eviction. They are stored on disk, because
//! containers survive a restart of the agent.

use super::Store;
use super::index::LeaseRecord;
use crate::error::Error;
use crate::image::Image;

impl Store {
    /// Adds an image to those that the container uses.
    pub(crate) fn lease(&self, container: &str, image: &Image) -> Result<(), Error> {
        let mut index = self.index.lock();
        let known = index.leases.get(container).cloned();
        let mut record = known.unwrap_or_else(|| LeaseRecord {
            container: container.to_owned(),
            images: Default::default(),
        });
        if record.images.insert(image.digest) {
            let written = self.leases.write(container, &record);
            written.map_err(Error::storage(format!(
                "lease an image to container {container}"
            )))?;
            index.leases.insert(container.to_owned(), record);
        }
        Ok(())
    }

    /// Ends the lease of a container. Does nothing if it has none.
    pub(crate) fn release(&self, container: &str) -> Result<(), Error> {
        let mut index = self.index.lock();
        let removed = self.leases.remove(container);
        removed.map_err(Error::storage(format!(
            "end the lease of container {container}"
        )))?;
        if let Some(lease) = index.leases.remove(container) {
            // Update the images' time of last use, because they were in use until now.
            for digest in &lease.images {
                if let Some((_, used)) = index.images.get_mut(digest) {
                    *used = std::time::SystemTime::now();
                    self.images.touch(&digest.to_string());
                }
            }
        }
        Ok(())
    }

    /// The containers that have leases.
    pub(crate) fn containers(&self) -> Vec<String> {
        self.index.lock().leases.keys().cloned().collect()
    }
}
