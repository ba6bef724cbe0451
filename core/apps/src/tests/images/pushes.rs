//! Tests what users may push, read and remove.

use super::*;
use ImageAction::{MountBlob, PushManifest, Remove};
use tepui_core::access::Verb;

fn of_team(pattern: &str) -> Rights {
    Rights {
        may: [Verb::Deploy].into(),
        apps: [pattern.into()].into(),
        ..Rights::default()
    }
}

#[test]
fn a_push_joins_blobs_of_several_hosts_and_moves_its_tag() {
    let mut site = Site::new(5);
    site.push("shop/base", 1, &[2], None);
    site.upload("shop/web", 3, "agent-3").unwrap();
    site.upload("shop/web", 4, "agent-4").unwrap();
    site.bench.fail_over();
    site.answer();
    let push = PushManifest(manifest(4, &[2, 3], Some("latest")));
    site.change("shop/web", push.clone()).unwrap();
    site.run(2 * SECOND);
    site.change("shop/web", push).unwrap();
    assert_eq!(site.hosts(&pushed(4)).len(), 3);
    let is_upload = |key: &String| key.starts_with(keys::IMAGE_UPLOAD);
    assert!(!site.bench.entries.keys().any(is_upload));
    let name = "Tepui.Internal/shop/web";
    assert_eq!(site.locate(name, Some("any")), Some(blob(4).digest));

    site.push("shop/web", 5, &[2], Some("latest"));
    site.push("shop/web", 5, &[2], Some("v1"));
    assert_eq!(site.locate(name, None), Some(blob(5).digest));
    let services = &site.bench.services;
    let tags = services.image_tags("shop/web", Some("latest"), 5, &site.rights);
    assert_eq!(tags.unwrap(), ["v1"]);
    site.skip(2 * HOUR);
    let [left] = &site.listed()[..] else {
        panic!("{:?}", site.listed());
    };
    assert_eq!((left.bytes, left.copies.hosts.len()), (2 << 20, 3));
    assert_eq!(left.tags, ["latest", "v1"]);
}

#[test]
fn an_index_keeps_the_blobs_of_its_children() {
    let mut site = Site::new(3);
    site.push("shop/web", 1, &[2], None);
    site.push("shop/web", 3, &[4], None);
    site.upload("shop/web", 5, "agent-1").unwrap();
    let index = PushManifest(PushedManifest {
        children: vec![blob(1), blob(3)],
        ..manifest(5, &[], Some("v1"))
    });
    site.change("shop/web", index.clone()).unwrap();
    assert_eq!(site.listed().len(), 1);
    site.skip(2 * HOUR);
    let services = &site.bench.services;
    let find = |number| {
        let reference = Reference::Digest(blob(number).digest);
        services.find_manifest("shop/web", &reference, &site.rights)
    };
    assert_eq!(find(3).unwrap().sources.len(), 3);
    assert_eq!(find(4).unwrap_err().cause, ImageCause::UnknownManifest);
    assert_eq!(site.blobs[&blob(5).digest].len(), 5);
    assert_eq!(site.change("shop/web", index), Ok(()));
}

#[test]
fn a_team_reaches_no_other_teams_images_even_by_digest() {
    let mut site = Site::new(1);
    site.push("shop/web", 1, &[2], Some("v1"));
    site.upload("shop/web", 3, "agent-0").unwrap();
    site.release(&outside(7), &[]);
    site.rights = of_team("/blog/%");
    assert_eq!(site.listed(), []);
    site.upload("blog/web", 9, "agent-0").unwrap();
    for number in [2, 3, 4] {
        let push = PushManifest(manifest(9, &[number], None));
        assert_eq!(
            site.change("blog/web", push),
            Err(ImageCause::MissingReference)
        );
        for from in [None, Some("shop/web".into())] {
            let digest = blob(number).digest;
            let mounted = site.change("blog/web", MountBlob { digest, from });
            assert_eq!(mounted, Err(ImageCause::UnknownBlob));
        }
    }
    let index = PushManifest(PushedManifest {
        children: vec![blob(1)],
        ..manifest(9, &[], None)
    });
    assert_eq!(
        site.change("blog/web", index),
        Err(ImageCause::MissingReference)
    );
    for (repository, cause) in [
        ("shop/web", ImageCause::Denied),
        ("shop/none", ImageCause::Denied),
        ("blog/../shop/web", ImageCause::InvalidName),
        ("blog/Web", ImageCause::InvalidName),
        ("blog/web", ImageCause::UnknownBlob),
    ] {
        let found = (site.bench.services).find_blob(repository, &blob(2).digest, &site.rights);
        assert_eq!(found.unwrap_err().cause, cause, "{repository}");
    }
    site.rights = of_team("/shop/%");
    assert_eq!(site.listed().len(), 2);
    let digest = blob(2).digest;
    assert_eq!(
        site.change("shop/api", MountBlob { digest, from: None }),
        Ok(())
    );
}

#[test]
fn bad_input_changes_nothing() {
    let mut site = Site::new(1);
    site.upload("shop/web", 1, "agent-0").unwrap();
    assert_eq!(
        site.upload("shop/web", 2, "agent-9"),
        Err(ImageCause::Unavailable)
    );
    let mut shorter = manifest(1, &[1], None);
    shorter.blobs[0].bytes -= 1;
    let bad_digest = ImageAction::RecordBlob {
        blob: Blob {
            digest: "sha256:../x".into(),
            bytes: 1,
        },
        agent_id: "agent-0".into(),
    };
    let bad_tags = ["", "-a", "a:b"].map(|tag| PushManifest(manifest(1, &[], Some(tag))));
    for action in bad_tags
        .into_iter()
        .chain([PushManifest(shorter), bad_digest])
    {
        assert_eq!(
            site.change("shop/web", action),
            Err(ImageCause::InvalidManifest)
        );
    }
    site.skip(3 * HOUR);
    let push = PushManifest(manifest(1, &[], None));
    assert_eq!(
        site.change("shop/web", push),
        Err(ImageCause::MissingReference)
    );
}

#[test]
fn a_lost_image_is_repaired_by_another_push() {
    let mut site = Site::new(3);
    site.push("shop/web", 1, &[2], Some("v1"));
    site.disks.clear();
    site.run(MINUTE);
    let found = (site.bench.services).find_blob("shop/web", &blob(2).digest, &site.rights);
    assert_eq!(found.unwrap_err().cause, ImageCause::UnknownBlob);
    site.push("shop/web", 1, &[2], Some("v1"));
    assert_eq!(site.hosts(&pushed(1)).len(), 3);
}

#[test]
fn what_an_app_uses_cannot_be_removed() {
    let mut site = Site::new(1);
    site.push("shop/web", 1, &[], Some("v1"));
    site.push("shop/web", 1, &[], Some("other"));
    site.define("tepui.internal/shop/web:v1");
    let image = Remove(Reference::Digest(blob(1).digest));
    let tag = |name: &str| Remove(Reference::Tag(name.into()));
    assert_eq!(
        site.change("shop/web", image.clone()),
        Err(ImageCause::InUse)
    );
    assert_eq!(site.change("shop/web", tag("v1")), Err(ImageCause::InUse));
    assert_eq!(site.change("shop/web", tag("other")), Ok(()));
    assert_eq!(site.listed()[0].used_by, ["/shop/web"]);
    site.define("nginx");
    assert_eq!(site.change("shop/web", image.clone()), Ok(()));
    assert_eq!(
        site.change("shop/web", image),
        Err(ImageCause::UnknownManifest)
    );
    assert_eq!(site.locate("tepui.internal/shop/web:v1", None), None);
}

#[test]
fn a_teams_space_counts_each_blob_once_and_is_freed_by_a_removal() {
    let config = Config {
        image_space_mib: 4,
        ..Config::default()
    };
    let mut site = Site::with(1, config);
    site.push("shop/web", 1, &[2, 3], Some("v1"));
    site.push("shop/api", 4, &[2, 3], Some("v1"));
    let targets = (site.bench.services).upload_targets("shop/web", None, &site.rights);
    assert_eq!(targets.unwrap().bytes_left, 0);
    assert_eq!(site.upload("shop/web", 5, "agent-0"), Err(ImageCause::Full));
    assert_eq!(site.upload("blog/web", 5, "agent-0"), Ok(()));
    let tag = Remove(Reference::Tag("v1".into()));
    site.change("shop/api", tag).unwrap();
    site.push("shop/web", 5, &[2, 3], Some("v2"));
    assert_eq!(site.listed().len(), 2);
}
