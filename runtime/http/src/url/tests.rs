use super::{Url, split_login};

#[test]
fn addresses_are_split() {
    let url = Url::parse("https://Example.com/v2/?a=b#c").unwrap();
    assert_eq!((url.host.as_str(), url.port), ("example.com", 443));
    assert_eq!(url.target, "/v2/?a=b");
    assert_eq!(url.to_string(), "https://example.com/v2/");
    let url = Url::parse("http://[::1]:5000").unwrap();
    assert_eq!(
        (url.host.as_str(), url.port, url.target.as_str()),
        ("::1", 5000, "/")
    );
    assert_eq!(url.authority(), "[::1]:5000");
    assert!(url.is_loopback());
    assert_eq!(Url::parse("https://a?x").unwrap().target, "/?x");
}

#[test]
fn invalid_addresses_are_rejected() {
    let cases = [
        "",
        "ftp://a/",
        "https://",
        "https:///x",
        "https://a:b@c/",
        "https://a b/",
        "http://a:x/",
        "https://a/\u{e4}",
        "https://a/ b",
        "https://[::1/",
        "https://[::1]x/",
        "https://a\\b/",
        "https://a,b/",
        "https:a/",
        "é",
    ];
    for text in cases {
        assert!(Url::parse(text).is_err(), "{text:?} was accepted");
    }
}

#[test]
fn signed_addresses_are_sent_as_they_are_written() {
    let base = Url::parse("https://registry/v2/").unwrap();
    for target in [
        "/bucket/a%2Fb//c+d%20e~%2a(1)'.tgz?X-Amz-Credential=K%2F2027%2fs3&X-Amz-Signature=0a",
        "/blob?rscd=attachment;filename*=UTF-8''a&Signature=a~b_c-d+/==&path=/../{x}\\",
        "/blob?",
    ] {
        let text = format!("https://xn--bcher-kva.my_store.example{target}");
        assert_eq!(Url::parse(&text).unwrap().target, target);
        assert_eq!(Url::with_login(&text).unwrap().0.target, target);
        assert_eq!(base.join(&text).unwrap().target, target);
    }
}

#[test]
fn errors_show_no_login_and_no_signature() {
    for text in ["ftp://a:hush@b/", "http://a:hush@b/", "http://a:x/?s=hush"] {
        let error = Url::parse(text).unwrap_err().to_string();
        assert!(!error.contains("hush"), "{error}");
    }
}

#[test]
fn locations_are_resolved() {
    let url = Url::parse("https://a/x/y").unwrap();
    assert_eq!(url.join("/z?q").unwrap().target, "/z?q");
    assert_eq!(
        url.join("//b/z").unwrap(),
        Url::parse("https://b/z").unwrap()
    );
    assert_eq!(
        url.join("http://b/z").unwrap(),
        Url::parse("http://b/z").unwrap()
    );
    assert_eq!(url.join("z").unwrap().target, "/x/z");
    assert!(url.join("").is_err());
    assert!(url.join("ftp://b/").is_err());
    assert!(!url.same_origin(&Url::parse("https://a:444/x").unwrap()));
    assert!(!url.same_origin(&Url::parse("http://a:443/x").unwrap()));
    assert!(url.same_origin(&Url::parse("https://A:443/").unwrap()));
}

#[test]
fn relative_locations_follow_rfc_3986() {
    let url = Url::parse("http://a/b/c/d?q=/r").unwrap();
    for (location, target) in [
        ("x?from=http://e/f", "/b/c/x?from=http://e/f"),
        ("x/http://e", "/b/c/x/http://e"),
        ("?y", "/b/c/d?y"),
        ("./g#s", "/b/c/g"),
        ("..", "/b/"),
        ("../g?y/../x", "/b/g?y/../x"),
        ("../../../g", "/g"),
        ("/./g//h/.", "/g//h/"),
        ("HTTP://a/g/../h", "/h"),
    ] {
        let next = url.join(location).unwrap();
        assert_eq!((next.host.as_str(), next.target.as_str()), ("a", target));
    }
}

#[test]
fn addresses_of_users_are_encoded_once() {
    let target = |text| Url::with_login(text).map(|(url, _)| url.target);
    let encoded = target("http://a/x/../grün <1>%20.txt?a b").unwrap();
    assert_eq!(encoded, "/gr%C3%BCn%20%3C1%3E%20.txt?a%20b");
    assert!(target("http://a/b\r\nHost: c").is_err());
    assert!(target("http://a b/").is_err());
}

#[test]
fn logins_are_removed_from_addresses() {
    for (address, without, login) in [
        ("https://a/x@y", "https://a/x@y", None),
        ("http://u:p@a:1/x?y@z", "http://a:1/x?y@z", Some("dTpw")),
        // The decoded login is `u@v:p%w`.
        ("http://u%40v:p%w@a", "http://a", Some("dUB2OnAldw==")),
        ("http://u@a", "http://a", Some("dTo=")),
        ("/a:b@c", "/a:b@c", None),
    ] {
        let login = login.map(|text| format!("Basic {text}"));
        assert_eq!(
            split_login(address),
            (without.to_owned(), login),
            "{address}"
        );
    }
}
