//! Tests how apps, pods and jobs join the cluster network.

use super::*;
use tepui_workload::Network;

fn on_cluster_network(mut keys: Value) -> Value {
    keys["networks"] = json!([{ "mode": "container" }]);
    keys
}

#[test]
fn every_spelling_of_the_cluster_network_is_read_back() {
    for keys in [
        on_cluster_network(json!({})),
        on_cluster_network(json!({ "container": { "docker": { "image": "i" } } })),
        json!({ "networks": [{ "mode": "container", "name": "", "labels": { "a": "b" } }] }),
        json!({ "ipAddress": {} }),
        json!({ "container": { "docker": { "image": "i", "network": "USER" } } }),
    ] {
        let app = read(&keys).unwrap();
        assert_eq!(app.network, Network::cluster(), "{keys}");
        assert!(app.ports.is_empty(), "{keys}");
        let whole = shown(&app);
        assert_eq!(whole["networks"], json!([{ "mode": "container" }]));
        assert_eq!(whole["ipAddress"].get("networkName"), None);
        // A client may know only the old or only the new spelling.
        for dropped in ["networks", "ipAddress", "version"] {
            let mut body = whole.clone();
            body[dropped] = Value::Null;
            for is_partial in [true, false] {
                assert_eq!(updated(&app, &body, is_partial), app, "{body}");
            }
        }
    }
    let pod = read(&on_cluster_network(
        json!({ "containers": [{ "name": "a" }] }),
    ))
    .unwrap();
    assert_eq!(shown(&pod)["networks"], json!([{ "mode": "container" }]));
    assert_eq!(read(&shown(&pod)).unwrap(), pod);
}

#[test]
fn editing_networks_in_a_response_moves_the_app_in_both_directions() {
    for other in [
        json!([{ "mode": "host" }]),
        json!([{ "mode": "container/bridge" }]),
        json!([{ "mode": "container", "name": "n" }]),
    ] {
        let container = json!({ "docker": { "image": "i" } });
        let before = read(&json!({ "networks": other, "container": container })).unwrap();
        let joined = updated(&before, &on_cluster_network(shown(&before)), true);
        assert_eq!(joined.network, Network::cluster());
        assert!(joined.ports.is_empty());

        let mut body = shown(&joined);
        body["networks"] = other;
        assert_eq!(updated(&joined, &body, true).network, before.network);
    }
}

#[test]
fn a_new_image_keeps_an_app_on_its_named_network() {
    let container = |image: &str| json!({ "docker": { "image": image, "network": "USER" } });
    let keys = json!({ "container": container("old"), "ipAddress": { "networkName": "n" } });
    let app = read(&keys).unwrap();
    let after = updated(&app, &json!({ "container": container("new") }), true);
    assert_eq!(after.network, app.network);
}

#[test]
fn a_check_without_a_port_uses_the_published_one() {
    let publish = json!([{ "domain": "a", "port": 80 }, { "domain": "b", "port": 80 }]);
    for (key, name) in [
        ("healthChecks", None),
        ("readinessChecks", Some("http-api")),
    ] {
        let app = read(&on_cluster_network(
            json!({ "publish": publish, key: [{}] }),
        ))
        .unwrap();
        assert_eq!(app.ports.len(), 1);
        let port = &app.ports[0];
        assert_eq!((port.container_port, port.host_port), (80, None));
        assert_eq!(port.name.as_deref(), name);
        assert_eq!(updated(&app, &shown(&app), false), app);
    }
}

#[test]
fn the_cluster_network_has_no_port_without_a_number() {
    let two = json!([{ "domain": "a", "port": 80 }, { "domain": "b", "port": 81 }]);
    for (keys, wanted) in [
        (
            json!({ "healthChecks": [{}] }),
            "/healthChecks: must say which port",
        ),
        (
            json!({ "healthChecks": [{}], "publish": two }),
            "/healthChecks: must say which port",
        ),
        (
            json!({ "readinessChecks": [{}] }),
            "/readinessChecks: must say which port",
        ),
        (
            json!({ "container": { "portMappings": [{ "name": "http" }] } }),
            "/container/portMappings(0): must have a containerPort",
        ),
    ] {
        let error = read(&on_cluster_network(keys)).unwrap_err().to_string();
        assert!(error.contains(wanted), "{error}");
    }
    let keys = json!({ "id": "a", "ports": [0], "healthChecks": [{ "port": 80 }] });
    let keys = on_cluster_network(keys);
    assert!(read(&keys).unwrap().ports.is_empty());
    let (_, hints) = app_or_group(&keys).unwrap();
    assert!(
        hints[0].contains("portDefinitions are ignored"),
        "{hints:?}"
    );
}

#[test]
fn a_jobs_network_group_is_a_path_and_is_read_back() {
    let with_group = |group: &str| {
        let definition = json!({
            "name": "a", "manual": true, "container": { "image": "i" }, "networkGroup": group,
        });
        job(&definition, Wall(0)).map(|(own, _)| own)
    };
    let joined = with_group("shop/eu/").unwrap();
    assert_eq!(joined.validate(), Ok(()));
    let written = write_job(&joined);
    assert_eq!(written["networkGroup"], "/shop/eu");
    assert_eq!(job(&written, Wall(0)).unwrap().0, joined);

    assert_eq!(
        write_job(&with_group("").unwrap()).get("networkGroup"),
        None
    );
    let error = with_group("/Shop").unwrap_err().to_string();
    assert!(error.contains("such as /shop"), "{error}");
}

#[test]
fn an_open_port_is_read_back_and_stored_only_if_it_differs_from_the_default() {
    let mapped = |mapping: Value| {
        let container = json!({ "type": "MESOS", "portMappings": [mapping] });
        read(&json!({ "networks": [{ "mode": "container/bridge" }], "container": container }))
    };
    let open = mapped(json!({ "containerPort": 80, "internal": false })).unwrap();
    assert!(open.ports[0].is_public);
    for body in [shown(&open), write_app(&open)] {
        assert_eq!(read(&body).unwrap().ports, open.ports);
    }
    assert_eq!(
        mapped(json!({ "hostPort": 31_080, "internal": false })),
        mapped(json!({ "hostPort": 31_080 }))
    );
    assert!(mapped(json!({ "hostPort": 31_080, "internal": "yes, please" })).is_err());

    let endpoint = json!({ "name": "http", "hostPort": 0, "internal": false });
    let pod = json!({ "containers": [{ "name": "a", "endpoints": [endpoint] }] });
    let pod = read(&on_cluster_network(pod)).unwrap();
    assert!(read(&write_app(&pod)).unwrap().ports[0].is_public);
}
