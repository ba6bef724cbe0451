//! Tests aliases, and the hints about public domains.

use super::*;
use tepui_network::Lookup;

fn with_alias(id: &str, alias: &str) -> App {
    let mut app = joined(id, 0);
    app.naming.aliases.insert(alias.into());
    app
}

#[test]
fn an_alias_is_unique_within_its_zone() {
    let mut bench = with_hosts();
    let mut db = with_alias("/shop/db", "sql");
    db.naming.has_identity = true;
    db.upgrade = UpgradeStrategy::ONE_AT_A_TIME;
    db.unreachable = UnreachableStrategy::Disabled;
    deploy(&mut bench, &db);
    deploy(&mut bench, &with_alias("/blog/db", "sql"));
    deploy(&mut bench, &with_alias("/shop/eu/web", "web_app"));
    let found = bench.services.network().lookup("/shop", "sql");
    let own = Vec::from_iter(address(&bench, "/shop/db"));
    assert_eq!(found, Lookup::Addresses(own));
    for (other, why) in [
        (with_alias("/shop/eu/x", "sql"), "also lead to /shop/db"),
        (with_alias("/shop/x", "db"), "also lead to /shop/db"),
        (with_alias("/shop/x", "db-1"), "also lead to /shop/db"),
        (joined("/shop/sql", 0), "also lead to /shop/db"),
        (joined("/shop/db-0", 0), "also lead to /shop/db"),
        (with_alias("/shop/x", "a b"), "not a valid name"),
        (with_alias("/shop/x", "10.0.0.1"), "not a valid name"),
        (with_alias("/shop/x", "localhost"), "reserved"),
    ] {
        let problems = bench.refusal(put(&other));
        assert!(problems[0].message.contains(why), "{problems:?}");
    }
}

#[test]
fn a_name_that_may_be_a_public_domain_gets_a_hint_once() {
    let mut bench = with_hosts();
    let mut hints = |app: &App| bench.try_change(put(app), true).expect("valid").hints;
    let mut api = joined("/dev/api", 0);
    assert!(hints(&api)[0].text.contains("use api.dev.tepui.internal"));
    assert_eq!(hints(&with_cmd(&api, "two")), []);
    api.routing.is_open = true;
    assert!(hints(&api)[0].text.contains("get that domain instead"));
    assert_eq!(hints(&joined("/billing/api", 0)), []);
}
