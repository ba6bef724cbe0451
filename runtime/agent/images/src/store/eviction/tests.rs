use super::choose;
use crate::config::Config;
use crate::digest::Digest;
use crate::store::index::{ImageRecord, Index, LayerRecord, LeaseRecord};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

fn digest(name: &str) -> Digest {
    Digest::of(name.as_bytes())
}

/// Builds an index from pairs of an image name and its layers, least recently used first. Each
/// layer has 10 bytes.
fn index(images: &[(&str, &[&str])]) -> Index {
    let mut index = Index::default();
    for (age, (name, layers)) in images.iter().enumerate() {
        let layers: Vec<Digest> = layers.iter().map(|layer| digest(layer)).collect();
        for layer in &layers {
            let record = LayerRecord {
                bytes: 10,
                ..LayerRecord::default()
            };
            index.layers.insert(*layer, record);
        }
        let record = ImageRecord {
            digest: digest(name),
            layers,
            config: Config::default(),
        };
        let used = SystemTime::UNIX_EPOCH + Duration::from_secs(age as u64);
        index.images.insert(record.digest, (record, used));
    }
    index
}

/// What an eviction of `wanted` bytes would delete: the number of images, the layers, and the freed
/// bytes.
fn freed(index: &Index, wanted: u64) -> (usize, BTreeSet<Digest>, u64) {
    let choice = choose(index, &BTreeSet::new(), wanted);
    assert_eq!(choice.bytes, 10 * choice.layers.len() as u64);
    (
        choice.images.len(),
        choice.layers.into_iter().collect(),
        choice.bytes,
    )
}

fn digests(names: &[&str]) -> BTreeSet<Digest> {
    names.iter().map(|name| digest(name)).collect()
}

#[test]
fn the_oldest_go_first_and_shared_layers_last() {
    let index = index(&[("a", &["base", "1"]), ("b", &["base", "2"]), ("c", &["3"])]);
    assert_eq!(freed(&index, 0), (0, digests(&[]), 0));
    assert_eq!(freed(&index, 1), (1, digests(&["1"]), 10));
    assert_eq!(freed(&index, 11), (2, digests(&["1", "2", "base"]), 30));
    assert_eq!(
        freed(&index, u64::MAX),
        (3, digests(&["1", "2", "base", "3"]), 40)
    );
}

#[test]
fn what_is_in_use_stays() {
    let mut index = index(&[("a", &["base", "1"]), ("b", &["base", "2"]), ("c", &["3"])]);
    let lease = LeaseRecord {
        container: "x".to_owned(),
        images: digests(&["a"]),
    };
    index.leases.insert("x".to_owned(), lease);
    assert_eq!(freed(&index, u64::MAX), (2, digests(&["2", "3"]), 20));
    index.hold(&[digest("3")]);
    assert_eq!(freed(&index, u64::MAX), (1, digests(&["2"]), 10));
    index.release(&[digest("3")]);
    index.leases.clear();
    assert_eq!(freed(&index, u64::MAX).0, 3);
}

#[test]
fn layers_without_an_image_go_before_images() {
    let mut index = index(&[("a", &["1"]), ("b", &["2"])]);
    index.images.remove(&digest("b"));
    assert_eq!(freed(&index, 5), (0, digests(&["2"]), 10));
}

#[test]
fn excluded_images_stay() {
    let index = index(&[("a", &["1"]), ("b", &["2"])]);
    let choice = choose(&index, &digests(&["a"]), u64::MAX);
    assert_eq!(choice.images, [digest("b")]);
}
