//! The editor's fields mean what the same words mean in a file.

use crate::TestRequest;
use crate::schedulers::{encoded, exchange, send};
use serde_json::{Value, json};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, Reply};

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
    let reply = |_: &Call| Reply {
        status: 200,
        total: None,
        body: json!({ "app": stored }).to_string().into_bytes(),
    };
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
