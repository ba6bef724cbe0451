//! What becomes of a running project's domains.

use super::{Tree, app, deployed, translate, web};
use crate::{Deployed, Options};

#[test]
fn a_forgotten_flag_does_not_take_a_site_offline() {
    let tree = |more: &str| {
        let text = web(&format!("expose: [80]\n{more}")) + "  api: {image: api, expose: [80]}\n";
        Tree::of(&[("compose.yaml", &text)])
    };
    let with = |flag: &str| Options {
        domains: vec![flag.parse().unwrap()],
        ..Options::default()
    };
    let plain = tree("");
    let first = translate(&plain, &with("web=shop.example"), &Deployed::default()).unwrap();
    let running = deployed(&first, &plain);
    for options in [Options::default(), with("api=api.example")] {
        let refusal = translate(&plain, &options, &running).unwrap_err();
        assert!(
            refusal.contains("--domain web:80=shop.example"),
            "{refusal}"
        );
    }
    for flag in ["web=shop.example", "web=new.example", "api=shop.example"] {
        translate(&plain, &with(flag), &running).unwrap();
    }
    let ended = tree("x-tepui: {publish: []}");
    let project = translate(&ended, &Options::default(), &running).unwrap();
    assert!(app(&project, "web")["publish"].is_null());
}
