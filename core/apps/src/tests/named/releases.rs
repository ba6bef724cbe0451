//! Tests releases of projects with named volumes, and the paths that images declare with `VOLUME`.

use super::*;
use alloc::boxed::Box;
use tepui_core::access::Rights;

const DB: &str = "/shop/db";
const DATA: &str = "/shop/db-var-db";

fn with_image(mut app: App) -> App {
    app.container.as_mut().unwrap().image = Some("db:1".into());
    app
}

fn declaring(paths: &[&str]) -> Resolution {
    Resolution::Found(ResolvedImage {
        digest: format!("sha256:{:064}", 1),
        volumes: paths.iter().map(ToString::to_string).collect(),
        ..ResolvedImage::default()
    })
}

impl Cluster {
    fn try_release(&mut self, change: Change, answer: &Resolution) -> Result<Changed, Error> {
        let mut intent = Intent::of(change, false);
        intent.release = Some(Box::new(ReleaseOrder::of(path("/shop"))));
        let queries = self.services().image_queries(&intent, &Rights::all());
        let answers = queries.into_iter().map(|one| (one.image, answer.clone()));
        intent.pulls = Pulls::Resolved(answers.collect());
        let reply = self.host.bench.request(Request::apply(intent))?;
        Ok(reply.into_changed().unwrap())
    }

    #[track_caller]
    fn release(&mut self, change: Change, answer: &Resolution) -> Changed {
        let changed = self.try_release(change, answer).unwrap();
        self.run(8);
        let current = self.services().current_release(&path("/shop")).unwrap();
        let number = changed.release.as_ref().unwrap().number;
        assert_eq!(
            (current.number, current.state),
            (number, ReleaseState::Succeeded)
        );
        changed
    }

    fn mounted(&self) -> Vec<String> {
        let app = &self.host.bench.view(DB).definition.app;
        Vec::from_iter(app.mounts().iter().map(|one| one.volume.clone()))
    }
}

#[test]
fn a_rollback_of_a_group_keeps_the_data_of_its_volumes() {
    let mut cluster = Cluster::new();
    let none = Resolution::NoAgent;
    let db = writer(DB, "data");
    cluster.release(shop(&["data"], core::slice::from_ref(&db)), &none);
    let key = cluster.key("/shop/data");
    let apps = [with_cmd(&db, "two"), writer("/shop/cache", "cache")];
    cluster.release(shop(&["data", "cache"], &apps), &none);
    cluster.release(Change::RestoreRelease(path("/shop"), 1), &none);
    assert_eq!(cluster.host.bench.view(DB).definition.app.cmd, db.cmd);
    assert_eq!(cluster.key("/shop/data"), key);
    assert_eq!(cluster.services().app(&path("/shop/cache")), None);
}

#[test]
fn the_volume_of_an_image_outlasts_releases_and_rollbacks() {
    let mut cluster = Cluster::new();
    let db = with_image(mounting(DB, 1, &[]));
    let file = |cmd| shop(&[], &[with_cmd(&db, cmd)]);
    let image = declaring(&["/var/db", "/var/db/"]);
    let changed = cluster.release(file("one"), &image);
    assert!(
        changed
            .hints
            .iter()
            .any(|hint| hint.text.contains("/var/db"))
    );
    let key = cluster.key(DATA);
    assert!(cluster.release(file("one"), &image).is_unchanged);
    let unreachable = Resolution::Unreachable("no response".into());
    for (change, answer) in [
        (file("two"), &image),
        (file("three"), &unreachable),
        (Change::RestoreRelease(path("/shop"), 1), &unreachable),
    ] {
        cluster.release(change, answer);
        assert_eq!(cluster.mounted(), [DATA]);
        assert_eq!(cluster.key(DATA), key);
    }
}

#[test]
fn a_declared_path_needs_a_decision_unless_one_instance_can_get_a_volume() {
    let mut cluster = Cluster::new();
    let long = format!("/{}", "a".repeat(300));
    for (instances, paths) in [(2, &["/var/db"][..]), (1, &[&long]), (1, &["/a/b", "/a-b"])] {
        let db = with_image(mounting(DB, instances, &[]));
        let answer = cluster.try_release(shop(&[], &[db]), &declaring(paths));
        assert!(
            format!("{answer:?}").contains("tmpfs if its files"),
            "{answer:?}"
        );
    }
    let db = with_image(writer(DB, "data"));
    cluster.release(shop(&["data"], &[db]), &declaring(&["/srv/0/inner"]));
    assert_eq!(cluster.mounted(), ["/shop/data"]);
}
