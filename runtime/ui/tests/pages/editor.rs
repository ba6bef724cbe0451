//! The editor's fields mean what the same words mean in a file.

use crate::TestRequest;
use crate::schedulers::{encoded, exchange, hidden, send};
use serde_json::{Value, json};
use tepui_api::FormKey;
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::Call;

/// The editor's state after `text` was entered into the empty field `name`.
fn edit(definition: &str, name: &str, text: &str) -> Value {
    let form = format!(
        "definition={}&{name}={}",
        encoded(definition),
        encoded(text)
    );
    let view = send(TestRequest::post("/tepui/v1/define/app", &form)).0;
    serde_json::from_slice(&view.body).unwrap()
}

fn app_of(view: &Value) -> Value {
    let documents = tepui_documents::read(view["text"].as_str().unwrap().as_bytes()).unwrap();
    let app = tepui_formats::apps(&documents[0]).unwrap().remove(0);
    tepui_formats::write_app(&app)
}

#[test]
fn a_volume_is_persistent_or_refused() {
    let new = "id: new\nimage: db:1\n";
    for (line, size) in [
        ("1GiB:/data", 1024),
        ("100MB:data", 100),
        ("{path: /data, size: 2Gi}", 2048),
    ] {
        let view = edit(new, "volumes", line);
        assert_eq!(view["problem"], "");
        let volume = &app_of(&view)["container"]["volumes"][0];
        assert_eq!(volume["persistent"]["size"], size, "{line}");
    }
    for line in ["mydata:/data", "/data", "100:/data", "1Gi:/data:ro"] {
        let view = edit(new, "volumes", line);
        assert!(view["problem"].to_string().contains("size: 1Gi"), "{view}");
        let mut fields = view["fields"].as_array().unwrap().iter();
        assert!(fields.any(|field| field["value"] == line), "{view}");
    }
}

#[test]
fn a_variable_without_a_value_is_refused() {
    let view = edit("id: new\ncmd: x\n", "env", "A=1\nDEBUG: true");
    assert!(view["problem"].to_string().contains("NAME=VALUE"), "{view}");
}

#[test]
fn a_stored_app_with_default_strategies_can_get_a_volume() {
    let plain = json!({ "id": "/shop/web", "cmd": "x" });
    let mut stored = tepui_formats::write_app(&tepui_formats::apps(&plain).unwrap()[0]);
    stored["upgradeStrategy"]["minimumHealthCapacity"] = json!(0.25);
    let keys = stored.as_object_mut().unwrap();
    keys.retain(|key, _| !tepui_documents::REDUNDANT_APP_KEYS.contains(&key.as_str()));
    let reply = |_: &Call| sample::ok(&stored);
    let request = TestRequest::get("/tepui/v1/define/app?app=/shop/web");
    let (answer, _) = exchange(request, &sample::cluster(Size::Well), reply);
    let editor: Value = serde_json::from_slice(&answer.body).unwrap();

    let app = app_of(&edit(
        editor["text"].as_str().unwrap(),
        "volumes",
        "100MiB:data",
    ));
    assert_eq!(app["unreachableStrategy"], "disabled");
    let shares = ["minimumHealthCapacity", "maximumOverCapacity"];
    let shares = shares.map(|key| app["upgradeStrategy"][key].as_f64());
    assert_eq!(shares, [Some(0.25), Some(0.0)]);
}

#[test]
fn no_edit_gives_a_new_app_the_conventions_of_mesos() {
    let long_volume = r#"{"containerPath":"/a","hostPath":"/b","mode":"RO"}"#;
    let of_docker = r#"{"id":"new","container":{"docker":{"image":"web"}}}"#;
    let with_port = "id: new\nimage: web\nport: 80\n";
    let with_volume = edit("id: new\n", "volumes", long_volume);
    for view in [
        edit(with_volume["text"].as_str().unwrap(), "image", "web"),
        edit(of_docker, "volumes", long_volume),
        edit(with_port, "mapped", "80 443"),
        edit(with_port, "was-mapped", "80"),
    ] {
        let documents = tepui_documents::read(view["text"].as_str().unwrap().as_bytes()).unwrap();
        let app = tepui_formats::apps(&documents[0]).unwrap().remove(0);
        assert_eq!(app.conventions, None, "{}", view["text"]);
    }
}

#[test]
fn an_image_goes_with_a_container_port_in_json_too() {
    for definition in [r#"{"id":"new"}"#, "id: new\n"] {
        let with_image = edit(definition, "image", "web");
        let view = edit(with_image["text"].as_str().unwrap(), "port", "80");
        assert_eq!(view["problem"], "");
        let mappings = &app_of(&view)["container"]["portMappings"];
        assert_eq!(mappings[0]["containerPort"], 80);
    }
}

#[test]
fn every_form_that_changes_something_has_a_new_key() {
    let cluster = sample::cluster(Size::Small);
    for address in [
        "/ui/change?do=restart&app=/shop/web",
        "/ui/act?do=deactivate&agent=d3f1-S1",
        "/ui/secrets/set",
        "/ui/principals/add",
        "/ui/tokens/add",
    ] {
        let key = || FormKey::in_form(&hidden(&TestRequest::get(address).answer(&cluster)));
        assert!(key().is_some(), "{address}");
        assert_ne!(key(), key());
    }
}
