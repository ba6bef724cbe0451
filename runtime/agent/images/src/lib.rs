//! Container images for Tepui's agents.
//!
//! [`Images`] pulls images from registries (Docker v2 and OCI), unpacks their layers for overlayfs
//! and stores them until the space is needed. Mounting them is the caller's part. It also keeps
//! the blobs of the images that schedulers list, and fetches those from other agents.
//!
//! ```no_run
//! # async fn example() -> Result<(), tepui_images::Error> {
//! use tepui_images::{Images, Options, PullOptions, command};
//!
//! let images = Images::open(Options::new("/var/lib/tepui/images"))?;
//! let pull = images.pull(&"nginx:1.27".parse()?, PullOptions::default());
//! let image = pull.image().await?;
//! images.lease("container-1", &image)?;
//! let command = command(&image.config, false, None, &[]);
//! println!("{command:?} in {:?}", image.layers);
//! images.release("container-1")?;
//! # Ok(())
//! # }
//! ```
//!
//! Registries and images are not trusted. All responses have limits of size and time, the digests
//! of all blobs and unpacked layers are verified, and archives cannot write outside their
//! directory.

mod cluster;
mod config;
mod credentials;
mod digest;
mod error;
mod image;
mod images;
mod kept;
mod layer;
mod manifest;
mod options;
mod pull;
mod reference;
mod registry;
mod store;
mod uploads;

pub use cluster::{BlobFiles, Restoring};
pub use config::{Command, Config, HealthCheck, command, signal_number};
pub use credentials::{Credentials, Login};
pub use digest::{Digest, InvalidDigest};
pub use error::Error;
pub use image::{ID_COUNT, Image};
pub use images::Images;
pub use layer::volume;
pub use options::{Limits, Options};
pub use pull::{LayerProgress, Progress, Pull, PullOptions, Step};
pub use reference::Reference;
pub use store::{BlobReader, Evicted, StoredImage};
pub use tepui_http::Timeouts;
pub use uploads::{Appender, Uploads};
