//! An image that is ready to run.

use crate::config::Config;
use crate::digest::Digest;
use crate::store::Hold;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// The number of user and group ids, starting at 0, that the files of an image can have. Docker has
/// the same limit. Files with higher ids are given to the overflow user 65534.
pub const ID_COUNT: u32 = 1 << 31;

/// An image on this host. Its layers are not evicted while this value or a clone of it exists.
/// [`Images::lease`](crate::Images::lease) keeps them longer.
#[derive(Clone)]
pub struct Image {
    /// The digest of the manifest, or of the index for several platforms, that the name was
    /// resolved to. `name@digest` pulls the same image again.
    pub digest: Digest,
    /// The layer directories for overlayfs (`lowerdir`), lowest first. Files are owned by the
    /// image's own ids. overlayfs takes the mode and owner of `/` from the upper directory, so copy
    /// them there from the last layer.
    pub layers: Vec<PathBuf>,
    /// The image's configuration, which specifies what a container of this image runs.
    pub config: Config,
    _hold: Arc<Hold>,
}

impl Image {
    pub(crate) fn new(digest: Digest, layers: Vec<PathBuf>, config: Config, hold: Hold) -> Image {
        Image {
            digest,
            layers,
            config,
            _hold: Arc::new(hold),
        }
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Image");
        text.field("digest", &self.digest)
            .field("layers", &self.layers);
        text.field("config", &self.config).finish()
    }
}
