//! Tests the issued certificates with the verifier of `tepui_http` and with OpenSSL.

mod handshakes;

use super::*;
use std::path::Path;
use std::process::Command;

/// 2027-01-15T08:00:00Z
const ISSUED: u64 = 1_800_000_000;
const MASTER: Name = Name::Master { host: 7, id: 1 };

fn issued(authority: &Authority, name: &Name, key: &Key, now: u64) -> Vec<u8> {
    let subject = Subject {
        public_key: &key.public(),
        name,
        hosts: &["127.0.0.1", "[::1]", "One.example.", "*.example", "no name"].map(String::from),
    };
    authority.issue(&subject, now, LIFETIME).unwrap()
}

fn of_master(authority: &Authority, now: u64) -> Vec<u8> {
    issued(authority, &MASTER, &Key::generate().unwrap(), now)
}

fn trusting(authority: &Authority) -> Trust {
    Trust::new(std::slice::from_ref(&authority.certificate), None).unwrap()
}

fn pinning(authority: &Authority) -> Trust {
    Trust::new(&[], Some(authority.pin())).unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString>, parts: &[&str]) {
    let why = result.map_err(|why| why.to_string()).unwrap_err();
    assert!(parts.iter().all(|part| why.contains(part)), "{why}");
}

#[test]
fn clocks_may_differ_by_minutes_and_errors_have_both_times() {
    let authority = Authority::new(ISSUED).unwrap();
    let chain = [of_master(&authority, ISSUED)];
    let at = |now| trusting(&authority).verify(&chain, now);
    assert_eq!(at(ISSUED - 600), Ok(MASTER));
    assert_eq!(at(ISSUED + 600), Ok(MASTER));
    let early = [
        "only from 2027-01-15T07:00:00Z",
        "shows 2026-01-15T08:00:00Z",
        "timedatectl",
    ];
    assert_fails(at(ISSUED - 365 * DAY), &early);
    let late = [
        "expired at 2027-02-14T08:00:00Z",
        "shows 2028-01-15T08:00:00Z",
        "renewed",
    ];
    assert_fails(at(ISSUED + 365 * DAY), &late);
    assert_eq!(validity(&chain[0]).unwrap().half_life(), ISSUED + 15 * DAY);
}

#[test]
fn names_and_keys_are_read_as_they_were_written() {
    let authority = Authority::new(ISSUED).unwrap();
    let key = Key::generate().unwrap();
    let key = Key::from_pem(&key.to_pem()).unwrap();
    let scheduler = String::from("service/d\u{e9}v 100%");
    for wanted in [
        MASTER,
        Name::Agent { host: u64::MAX },
        Name::Instance {
            token: 3,
            scheduler,
        },
    ] {
        let chain = [issued(&authority, &wanted, &key, ISSUED)];
        assert_eq!(from_pem(&to_pem(&chain)).unwrap(), chain);
        assert_eq!(public_key(&chain[0]).unwrap(), key.public());
        assert_eq!(name(&chain[0]).as_ref(), Ok(&wanted));
        assert_eq!(trusting(&authority).verify(&chain, ISSUED), Ok(wanted));
    }
    for odd in [
        "master/1",
        "master/1/2/3",
        "master/01/2",
        "agent/+1",
        "agent/1/",
        "user/1",
    ] {
        assert_eq!(Name::from_uri(&format!("tepui://{odd}")), None, "{odd}");
    }
    assert_eq!(authority.pin().to_string().parse(), Ok(authority.pin()));
    assert!("abc".parse::<Pin>().is_err());
    assert_eq!(format!("{key:?}"), "Key { .. }");
}

#[test]
fn another_cluster_is_rejected_also_if_it_sends_the_pinned_authority() {
    let [own, other] = [0, 1].map(|_| Authority::new(ISSUED).unwrap());
    let sent = [
        of_master(&other, ISSUED),
        other.certificate.clone(),
        own.certificate.clone(),
    ];
    for trust in [trusting(&own), pinning(&own)] {
        assert_fails(trust.verify(&sent, ISSUED), &["another cluster", "token"]);
        assert_fails(trust.verify(&sent[2..], ISSUED), &["invalid"]);
        assert_fails(trust.verify(&sent[..0], ISSUED), &["invalid"]);
    }
}

#[test]
fn an_agent_cannot_issue_a_certificate_of_a_master() {
    let authority = Authority::new(ISSUED).unwrap();
    let key = Key::generate().unwrap();
    let agent = issued(&authority, &Name::Agent { host: 9 }, &key, ISSUED);
    let forged = of_master(&Authority::of(&agent, key).unwrap(), ISSUED);
    let sent = [forged, agent, authority.certificate.clone()];
    for trust in [trusting(&authority), pinning(&authority)] {
        assert_fails(trust.verify(&sent, ISSUED), &["EndEntityUsedAsCa"]);
    }
}

/// Builds the certificate chain that a master presents after the cluster has rotated through the
/// CAs in `authorities`, oldest first. Each CA is cross-signed by the previous one.
fn after_rotations(authorities: &[Authority], now: u64) -> Vec<Vec<u8>> {
    let stored = authorities.iter().enumerate().map(|(index, new)| {
        let previous = index.checked_sub(1).map(|index| &authorities[index]);
        let cross = previous.map(|previous| previous.cross_sign(new).unwrap());
        let new = match previous {
            Some(previous) => previous.cross_sign_root(new.clone()).unwrap(),
            None => new.clone(),
        };
        let key = Sealed {
            key: 0,
            bytes: access::Bytes::default(),
        };
        new.record(index as u64 + 1, key, cross.as_deref())
    });
    let stored: Vec<_> = stored.collect();
    chain(of_master(authorities.last().unwrap(), now), &stored)
}

#[test]
fn previous_cas_and_their_pins_verify_the_newest_one() {
    let all: Vec<_> = (0..=AUTHORITIES_MAX)
        .map(|_| Authority::new(ISSUED).unwrap())
        .collect();
    let sent = after_rotations(&all, ISSUED);
    for authority in &all[1..] {
        assert_eq!(trusting(authority).verify(&sent, ISSUED), Ok(MASTER));
        assert_eq!(pinning(authority).verify(&sent, ISSUED), Ok(MASTER));
    }
    assert_fails(
        trusting(&all[0]).verify(&sent, ISSUED),
        &["another cluster"],
    );
    // A client that trusts only the newest CA must reject chains from earlier CAs, which may be
    // compromised.
    let previous = after_rotations(&all[..2], ISSUED);
    assert_fails(
        trusting(&all[2]).verify(&previous, ISSUED),
        &["another cluster"],
    );
}

fn openssl(directory: &Path, line: &str) {
    let output = Command::new("openssl")
        .args(line.split(' '))
        .current_dir(directory)
        .output()
        .expect("openssl is installed");
    assert!(
        output.status.success(),
        "{line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

fn has_openssl() -> bool {
    let has = Command::new("openssl").arg("version").output().is_ok();
    if !has {
        tepui_needs::skip("openssl is not installed");
    }
    has
}

fn load(
    directory: &Path,
    certificates: &[&str],
    key: &str,
    now: u64,
) -> Result<Authority, CertificateError> {
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let certificates: String = certificates.iter().map(|name| read(name)).collect();
    Authority::from_pem(&certificates, &read(key), now)
}

const EC_KEY: &str = "ecparam -genkey -name secp384r1 -out ec.key";
const AS_AUTHORITY: &str = "-addext keyUsage=critical,keyCertSign";

#[test]
fn own_authorities_issue_what_openssl_accepts_in_its_strict_mode() {
    if !has_openssl() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    openssl(directory, "genrsa -traditional -out rsa.key 2048");
    openssl(directory, EC_KEY);
    let new = format!("req -x509 {AS_AUTHORITY} -subj /C=DE/O=Example/CN");
    openssl(directory, &format!("{new}=Root -key rsa.key -out root.crt"));
    openssl(
        directory,
        &format!("{new}=Below -key ec.key -CA root.crt -CAkey rsa.key -out below.crt"),
    );
    let root = load(directory, &["root.crt"], "rsa.key", now()).unwrap();
    let below = load(directory, &["root.crt", "below.crt"], "ec.key", now()).unwrap();
    let ours = Authority::new(now()).unwrap();
    let stored = Authority::from_der(below.certificate(), &below.key().to_der()).unwrap();
    assert_fails(
        trusting(&below).verify(&[of_master(&root, now())], now()),
        &["another cluster"],
    );

    // Each case lists the CAs that the client trusts, and the cluster's CAs in order.
    for (trusted, history) in [
        (&ours, vec![ours.clone()]),
        (&root, vec![stored.clone()]),
        (&ours, vec![ours.clone(), below.clone()]),
        (&ours, vec![ours.clone(), stored]),
        (&ours, vec![ours.clone(), root.clone()]),
        (&root, vec![root.clone(), ours.clone()]),
        (&ours, vec![root.clone(), ours.clone()]),
    ] {
        let sent = after_rotations(&history, now());
        assert_eq!(trusting(trusted).verify(&sent, now()), Ok(MASTER));
        std::fs::write(
            directory.join("trusted.crt"),
            to_pem(&[trusted.certificate()]),
        )
        .unwrap();
        std::fs::write(directory.join("sent.crt"), to_pem(&sent)).unwrap();
        let checks = "-x509_strict -purpose sslserver -verify_ip ::1 -verify_hostname one.example";
        openssl(
            directory,
            &format!("verify {checks} -CAfile trusted.crt -untrusted sent.crt sent.crt"),
        );
    }
}

/// Creates and loads the CA `name` with a path length limit. The files `above` have its issuer and
/// the rest of its parents.
fn intermediate(directory: &Path, name: &str, limit: u8, above: &[&str]) -> Authority {
    let issuer = above[0].trim_end_matches(".crt");
    openssl(directory, &EC_KEY.replace("ec.key", &format!("{name}.key")));
    openssl(
        directory,
        &format!(
            "req -x509 {AS_AUTHORITY} -addext basicConstraints=critical,CA:TRUE,pathlen:{limit} \
             -subj /CN={name} -key {name}.key -out {name}.crt -CA {issuer}.crt -CAkey {issuer}.key"
        ),
    );
    let own = format!("{name}.crt");
    let files = [above, &[own.as_str()]].concat();
    load(directory, &files, &format!("{name}.key"), now()).unwrap()
}

#[test]
fn a_companys_root_and_every_previous_ca_verify_its_intermediate() {
    if !has_openssl() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    openssl(directory, &EC_KEY.replace("ec.key", "root.key"));
    let root = format!("req -x509 {AS_AUTHORITY} -subj /CN=Root -key root.key -out root.crt");
    openssl(directory, &root);
    intermediate(directory, "policy", 1, &["root.crt"]);
    let mut history = vec![Authority::new(now()).unwrap()];
    let copy = vec![history[0].certificate.clone()];
    std::fs::write(directory.join("copy.crt"), to_pem(&copy)).unwrap();
    for year in 0..=AUTHORITIES_MAX {
        let name = format!("year{year}");
        let new = intermediate(directory, &name, 0, &["policy.crt", "root.crt"]);
        assert_eq!(new.parents().len(), 2);
        history.push(new);
        let sent = after_rotations(&history, now());
        assert!(sent.len() <= 10);
        for previous in history.iter().rev().take(AUTHORITIES_MAX) {
            assert_eq!(trusting(previous).verify(&sent, now()), Ok(MASTER));
            assert_eq!(pinning(previous).verify(&sent, now()), Ok(MASTER));
        }
        std::fs::write(directory.join("sent.crt"), to_pem(&sent)).unwrap();
        let verify = "verify -x509_strict -CAfile root.crt -untrusted sent.crt sent.crt";
        openssl(directory, verify);
        if history.len() <= AUTHORITIES_MAX {
            openssl(directory, &verify.replace("root.crt", "copy.crt"));
        }
    }
    // Another cluster's CA has the same parents, and its hosts send them.
    let foreign = intermediate(directory, "foreign", 0, &["policy.crt", "root.crt"]);
    let sent = after_rotations(&[foreign], now());
    // The root's cross-certificate is public, so they can also send that in place of the root.
    let first = history[0].cross_sign_root(history[1].clone()).unwrap();
    let mut crossed = sent[..3].to_vec();
    crossed.extend([first.parents[2].clone(), copy[0].clone()]);
    for own in &history {
        for chain in [&sent, &crossed] {
            assert!(trusting(own).verify(chain, now()).is_err());
            assert!(pinning(own).verify(chain, now()).is_err());
        }
    }

    let mut new = vec![history[2].certificate.clone()];
    new.extend_from_slice(history[2].parents());
    assert_eq!(check_copies(&copy, &new), Ok(()));
    assert_eq!(check_copies(&copy, &new[..2]), Err(CopiesBreak::NoRoot));
    let limited = [history[1].certificate.clone()];
    assert_fails(check_copies(&limited, &new), &["CN=policy"]);
}

#[test]
fn an_unusable_custom_ca_is_rejected_with_the_fix() {
    if !has_openssl() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    openssl(directory, EC_KEY);
    openssl(
        directory,
        "pkey -in ec.key -aes128 -passout pass:test -out locked.key",
    );
    openssl(directory, "genpkey -algorithm ed25519 -out ed.key");
    openssl(directory, "ecparam -genkey -name prime256v1 -out other.key");
    for (more, key, time, why) in [
        ("", "locked.key", 0, "has a password"),
        ("", "ed.key", 0, "use EC with P-256"),
        ("", "other.key", 0, "does not match the CA certificate"),
        ("", "own.crt", 0, "no valid key"),
        ("", "ec.key", 31 * DAY, "set the clock"),
        (" -addext basicConstraints=CA:FALSE", "ec.key", 0, "CA:TRUE"),
        (
            " -addext keyUsage=digitalSignature",
            "ec.key",
            0,
            "keyCertSign",
        ),
        (
            " -addext nameConstraints=permitted;DNS:a.test",
            "ec.key",
            0,
            "intermediate",
        ),
        ("/DC=example/DC=org", "ec.key", 0, "intermediate"),
    ] {
        openssl(
            directory,
            &format!("req -x509 -days 30 -key ec.key -out own.crt -subj /CN=Own{more}"),
        );
        assert_fails(load(directory, &["own.crt"], key, now() + time), &[why]);
    }
    assert_fails(
        load(directory, &["ec.key"], "ec.key", now()),
        &["no valid certificate"],
    );
}
