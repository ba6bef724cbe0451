use super::*;
use std::io::Write;

const LAYER: &[u8] = &[7; 3000];

/// A text `-> TARGET` is a link.
fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        if let Some(target) = bytes.strip_prefix(b"-> ") {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            let target = str::from_utf8(target).unwrap();
            builder.append_link(&mut header, name, target).unwrap();
        } else {
            header.set_size(bytes.len() as u64);
            builder.append_data(&mut header, name, *bytes).unwrap();
        }
    }
    builder.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn read(bytes: &[u8], wanted: Option<&str>) -> Result<LocalImage, ArchiveError> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    let image = Archive::read(open(file.path())?, wanted)?;
    for (digest, part) in &image.blobs {
        assert_eq!(&part.digest().unwrap(), digest);
    }
    Ok(image)
}

fn of_docker(layer: &[u8], images: usize) -> Vec<u8> {
    let digest = oci::blob_of(LAYER).digest;
    let config = json!({ "rootfs": { "diff_ids": [digest, digest] } }).to_string();
    let entry = |index: usize| {
        let tags = [format!("localhost/web:v{index}")];
        json!({ "Config": "c.json", "RepoTags": tags, "Layers": ["a/layer.tar", "b/layer.tar"] })
    };
    let list = Value::from_iter((0..images).map(entry)).to_string();
    tar(&[
        ("a/layer.tar", layer),
        ("b/layer.tar", b"-> ../a/layer.tar"),
        ("c.json", config.as_bytes()),
        ("./manifest.json", list.as_bytes()),
        ("index.json", br#"{"schemaVersion":2,"manifests":null}"#),
    ])
}

#[test]
fn dockers_layout_gives_the_same_manifest_each_time() {
    let plain = read(&of_docker(LAYER, 1), None).unwrap();
    assert_eq!(plain.blobs.len(), 2);
    // If this changes, each user's next push restarts their apps.
    let digest = |image: &LocalImage| oci::blob_of(&image.documents[0].bytes).digest;
    let text = str::from_utf8(&plain.documents[0].bytes).unwrap();
    assert!(
        text.starts_with(r#"{"config":{"digest":"sha256:"#),
        "{text}"
    );
    assert!(text.contains(r#"layer.v1.tar","size":3000}"#), "{text}");
    let chosen = read(&gzip(&of_docker(LAYER, 2)), Some("web:v1")).unwrap();
    assert_eq!(digest(&chosen), digest(&plain));
    let compressed = read(&of_docker(&gzip(LAYER), 1), None).unwrap();
    assert!(
        str::from_utf8(&compressed.documents[0].bytes)
            .unwrap()
            .contains("tar+gzip")
    );
}

#[test]
fn an_index_keeps_the_platforms_that_the_archive_has() {
    let named = |bytes: &[u8]| {
        let digest = oci::blob_of(bytes).digest;
        json!({ "mediaType": oci::MANIFEST, "digest": digest, "size": bytes.len() })
    };
    let manifest = json!({ "schemaVersion": 2, "config": named(b"{}"), "layers": [named(LAYER)] });
    let manifest = manifest.to_string().into_bytes();
    let index = |children: &[&[u8]]| {
        let children = Vec::from_iter(children.iter().map(|child| named(child)));
        json!({ "schemaVersion": 2, "manifests": children })
            .to_string()
            .into_bytes()
    };
    let platforms = index(&[b"other", &manifest]);
    let top = index(&[&platforms]);
    let archive = |blobs: &[&[u8]]| {
        let names = Vec::from_iter(blobs.iter().map(|one| blob_path(&oci::blob_of(one).digest)));
        let mut files = Vec::from_iter(names.iter().map(String::as_str).zip(blobs.iter().copied()));
        files.push(("index.json", &top));
        tar(&files)
    };
    let image = read(&archive(&[&platforms, &manifest, b"{}", LAYER]), None).unwrap();
    assert_eq!(image.documents[0].bytes, manifest);
    assert_eq!(image.documents[1].bytes, index(&[&manifest]));
    let lacking = read(&archive(&[&platforms, &manifest, b"{}"]), None);
    assert!(matches!(lacking, Err(ArchiveError::Missing(_))));
}

#[test]
fn a_wrong_archive_gets_its_cause() {
    let whole = of_docker(LAYER, 1);
    for (bytes, cause) in [
        (&whole[..2000], "cut off in a/layer.tar"),
        (&whole[..3584], "cut off or is no image"),
        (&[], "cut off or is no image"),
        (&[b'x'; 2000], "no tar archive"),
        (
            &of_docker(LAYER, 2),
            "--from: localhost/web:v0, localhost/web:v1",
        ),
        (&tar(&[("manifest.json", b"{")]), "manifest.json is invalid"),
    ] {
        let error = read(bytes, None).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert!(read(&gzip(&whole)[..100], None).is_err());
}
