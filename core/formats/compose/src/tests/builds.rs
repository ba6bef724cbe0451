//! The names and the order of builds.

use super::*;

fn builds(services: &str, options: &Options) -> Vec<crate::Build> {
    let compose = format!("name: shop\nservices:\n{services}");
    let tree = Tree::of(&[
        ("compose.yaml", &compose),
        ("app/Dockerfile", "FROM shop-base:latest"),
        ("base/Dockerfile", "FROM alpine:3.20"),
        ("other/Dockerfile", "FROM alpine:3.20"),
    ]);
    let loaded = crate::read("/shop/compose.yaml", &tree, options).unwrap();
    let project = loaded.translate(&Deployed::default());
    assert!(project.refusals.is_empty(), "{:?}", project.refusals);
    project.builds
}

fn repositories(builds: &[crate::Build]) -> Vec<&str> {
    Vec::from_iter(builds.iter().map(|build| build.repository.as_str()))
}

#[test]
fn a_shared_build_is_named_after_a_service_that_is_no_step() {
    let services = "  migrate: {build: base}\n  web:\n    build: base\n    \
                    depends_on: {migrate: {condition: service_completed_successfully}}";
    let all = builds(services, &Options::default());
    assert_eq!(repositories(&all), ["tepui.internal/shop/web"]);
    assert_eq!(all[0].tags, ["shop-migrate", "shop-web"]);
    let options = Options {
        registry: Some("registry.example/team/".into()),
        ..Options::default()
    };
    let all = builds(services, &options);
    assert_eq!(repositories(&all), ["registry.example/team/shop-migrate"]);
    let services = "  a: {build: base}\n  b: {build: base, image: registry.example/b:1}";
    assert_eq!(
        repositories(&builds(services, &Options::default())),
        ["registry.example/b"]
    );
}

#[test]
fn builds_follow_their_dependencies() {
    // `base` waits for the service that is built on it.
    let services = "  app: {build: app, depends_on: [other]}\n  \
                    base: {build: base, image: shop-base, depends_on: [app]}\n  \
                    other: {build: other}";
    let all = builds(services, &Options::default());
    let names = ["other", "base", "app"].map(|name| format!("tepui.internal/shop/{name}"));
    assert_eq!(repositories(&all), names);
    assert_eq!(all[2].bases, [1]);
    assert!(all[0].bases.is_empty() && all[1].bases.is_empty());
}
