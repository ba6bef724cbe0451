//! Tests the pages and the API's changes for named volumes, using sample scheduler responses.

use crate::crawl::check;
use crate::schedulers::{encoded, exchange, hidden};
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::Response;
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::Call;

fn send(asked: TestRequest<'_>) -> (Response, Vec<Call>) {
    exchange(
        asked,
        &sample::cluster(Size::Well),
        sample::with_named_volumes,
    )
}

fn page(address: &str) -> String {
    let response = send(TestRequest::get(address)).0;
    check(address, &response);
    text(&response)
}

#[test]
fn pages_show_volumes_by_their_names() {
    let list = page("/ui/apps");
    assert!(
        list.contains("<b>/shop/old</b> unused: 39 MiB used, no size"),
        "{list}"
    );
    assert!(list.contains("job export"), "{list}");
    let app = page("/ui/apps/shop%2Fweb");
    assert!(
        app.contains("39 MiB of 1 GiB used") && app.contains("<b>Volume</b>"),
        "{app}"
    );
    assert!(!app.contains("/shop/old"));
    let found = send(TestRequest::get("/ui/search?q=uploads")).0;
    assert_eq!(
        found.header("location"),
        Some("/ui/apps?q=%2Fshop%2Fuploads")
    );
    let subject = send(TestRequest::get("/ui/apps/shop%2Fdata")).0;
    assert_eq!(
        subject.header("location"),
        Some("/ui/apps?q=%2Fshop%2Fdata")
    );
    let destroy = page("/ui/change?do=destroy&app=/shop/web&wipe=true");
    assert!(destroy.contains("/shop/data belongs to its group, and keeps its data, even"));
}

#[test]
fn a_move_names_the_whole_set_and_a_deletion_names_one_copy() {
    let cluster = sample::cluster(Size::Well);
    let agent = &cluster.agents().values().next().unwrap().hostname;
    let button = "/ui/change?do=move-volume&app=/shop/data&named=true&step=choose";
    let form = hidden(&send(TestRequest::get(button)).0) + "agent=" + agent;
    let preview = send(TestRequest::post("/ui/change", &form)).0;
    assert!(text(&preview).contains("Move /shop/data, /shop/uploads to two?"));
    let (_, calls) = send(TestRequest::post("/ui/change", &hidden(&preview)));
    let sent = |calls: Vec<Call>| json!(sample::ordered(&calls[0]).unwrap().changes[0]);
    let start: Value = sent(calls);
    assert!(start["app"] == "/shop/data" && start["named"] == true);

    let delete =
        "/ui/change?do=delete-volumes&app=/shop/old&named=true&volumes=shop_versions_old.1";
    let form = hidden(&send(TestRequest::get(delete)).0) + "typed=/shop/old";
    let deletion = sent(send(TestRequest::post("/ui/change", &form)).1);
    assert!(deletion["volumes"] == "shop_versions_old.1" && deletion["named"] == true);
}

#[test]
fn a_renamed_volume_starts_empty_only_with_an_explicit_order() {
    let definition = json!({ "id": "/shop", "apps": [] });
    let mut body = json!({ "do": "put-group", "definition": definition, "force": true });
    let (refused, calls) = send(TestRequest::post("/tepui/v1/change", &body.to_string()));
    assert!(text(&refused).contains("`start_empty`") && calls.is_empty());
    body["start_empty"] = json!(["/shop/files"]);
    let (done, calls) = send(TestRequest::post("/tepui/v1/change", &body.to_string()));
    assert!(text(&done).contains(r#""effect":"left-behind""#));
    let order = sample::ordered(&calls[0]).unwrap();
    assert_eq!(order.start_empty, ["/shop/files"]);

    let form = format!(
        "definition={}&step=review",
        encoded(&definition.to_string())
    );
    let review = send(TestRequest::post("/ui/define/app", &form)).0;
    check("/ui/define/app", &review);
    for wanted in [
        "volumes rename",
        "Removes the volume /shop/data",
        r#"name="start_empty""#,
    ] {
        assert!(text(&review).contains(wanted), "{}", text(&review));
    }
    let form = hidden(&review);
    assert_eq!(send(TestRequest::post("/ui/change", &form)).1, []);
    let checked = form + "start_empty=/shop/files";
    assert_eq!(send(TestRequest::post("/ui/change", &checked)).1.len(), 1);
}
