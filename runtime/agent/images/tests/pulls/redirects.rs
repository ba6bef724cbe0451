//! Tests pulls from registries that redirect to other repositories and registries.

use super::fake::{Files, Reply, Server};
use super::installed::{Builder, Registry, available};
use super::login::{BASIC, TOOLS, has_login, pull_with};
use super::{open, options, pull};
use std::fs;
use std::net::Ipv4Addr;
use tepui_images::Error;

/// A registry without any images, which redirects each request to `start` followed by the request's
/// path.
fn pointing_to(start: String) -> Server {
    Server::start(move |request| {
        Reply::status(307).with("Location", &format!("{start}{}", request.path))
    })
}

fn login_for(address: &str) -> String {
    format!(r#"{{"auths":{{"{address}":{{"auth":"{BASIC}"}}}}}}"#)
}

fn with_password() -> Server {
    let mut files = Files::default();
    files.image("1", &[b"1"]);
    Server::start(move |request| match has_login(request) {
        true => files.reply(request),
        false => Reply::status(401).with("WWW-Authenticate", "Basic realm=x"),
    })
}

#[tokio::test]
async fn an_insecure_registry_does_not_expose_the_login_for_another() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let second = Registry::with_tls_and_password();
    let first = pointing_to(format!("https://{}", second.address));
    let mut settings = options(directory.path());
    settings.certificates = Some(directory.path().to_owned());
    settings.plain_http = vec![first.address.clone()];
    let Some(images) = open(settings) else {
        return;
    };
    let login = ["--dest-creds", "tester:secret"];
    second.push(Builder::new().write("/a", "1"), "a", &login);
    let name = format!("{}/a", first.address);
    let config = login_for(&second.address);
    let error = pull_with(&images, &name, &config).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("--registry_certificates"), "{error}");

    let own = directory.path().join(&second.address);
    fs::create_dir(&own).unwrap();
    let certificate = second.directory.path().join("certificate.pem");
    fs::copy(certificate, own.join("ca.crt")).unwrap();
    pull_with(&images, &name, &config).await.unwrap();
    // The second registry's certificate is also trusted after a redirect from a registry that has
    // no TLS settings.
    let other = pointing_to(format!("https://{}", second.address));
    let name = format!("{}/a", other.address);
    pull_with(&images, &name, &config).await.unwrap();
}

#[tokio::test]
async fn an_image_stays_private_if_the_second_registry_needed_a_login() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let second = with_password();
    let first = pointing_to(format!("http://{}", second.address));
    let name = format!("{}/a:1", first.address);
    let config = login_for(&second.address);
    let (with, without) = tokio::join!(pull_with(&images, &name, &config), pull(&images, &name));
    with.unwrap();
    assert!(matches!(without, Err(Error::Denied { .. })));
    let later = pull(&images, &name).await;
    assert!(matches!(later, Err(Error::Denied { .. })));
    drop((first, second));
    pull_with(&images, &name, &config).await.unwrap();
}

#[tokio::test]
async fn a_login_opens_only_repositories_of_another_host() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let second = with_password();
    let first = pointing_to(format!("http://{}/admin", second.address));
    let name = format!("{}/a:1", first.address);
    let pulled = pull_with(&images, &name, &login_for(&second.address)).await;
    assert!(matches!(pulled, Err(Error::Denied { .. })));
    assert!(!second.requests().iter().any(has_login));
}

#[tokio::test]
async fn a_renamed_repository_has_a_token_of_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    files.image("1", &[b"1", b"2", b"3"]);
    let tokens = Server::start(|request| {
        let repository = request.path.split("%3A").nth(1).unwrap();
        Reply::ok(format!(r#"{{"token":"{repository}"}}"#))
    });
    let challenge = format!(r#"Bearer realm="http://{}/""#, tokens.address);
    let registry = Server::start(move |request| {
        match (
            request.path.split('/').nth(2),
            request.header("authorization"),
        ) {
            (Some("old"), "Bearer old") => {
                Reply::status(307).with("Location", &request.path.replace("/old/", "/new/"))
            }
            (Some("new"), "Bearer new") => files.reply(request),
            _ => Reply::status(401).with("WWW-Authenticate", &challenge),
        }
    });
    let name = format!("{}/old:1", registry.address);
    pull(&images, &name).await.unwrap();
    assert_eq!(tokens.requests().len(), 2);
}

#[tokio::test]
async fn a_registry_on_the_cluster_network_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(directory.path());
    let own = Ipv4Addr::LOCALHOST;
    options.blocked.set(Some(own..=own));
    let Some(images) = open(options) else {
        return;
    };
    let server = Server::start(|_| Reply::ok("secret"));
    let pulled = pull(&images, &format!("{}/app", server.address)).await;
    let error = pulled.err().unwrap().to_string();
    assert!(error.contains("is on the cluster network"), "{error}");
    assert!(server.requests().is_empty());
}
