use super::*;
use crate::ids::MasterId;
use crate::time::Wall;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

fn list(names: &[&str]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

fn team() -> Rights {
    Rights {
        may: vec![Verb::Run],
        roles: list(&["*", "eng/%"]),
        apps: list(&["/shop/%"]),
        users: list(&["%"]),
        secrets: list(&["shop/%"]),
        host_paths: list(&["/cache:ro", "/data/"]),
        ..Rights::default()
    }
}

#[test]
fn a_principal_without_rights_may_do_nothing() {
    for &action in Action::ALL {
        assert!(!Rights::default().allows_some(action), "{action:?}");
        assert!(
            !Rights::default().allows(action, &Object::role("*")),
            "{action:?}"
        );
        assert!(Rights::all().allows(action, &Object::CLUSTER), "{action:?}");
    }
}

#[test]
fn verbs_apply_only_to_their_subtrees() {
    let may = |action, object| team().allows(action, &object);
    assert!(may(Action::UpdateApps, Object::app("/shop/web")));
    assert!(may(Action::ViewApps, Object::app("/shop/a/b")));
    for other in ["/shop", "/shopping/web", "/"] {
        assert!(!may(Action::UpdateApps, Object::app(other)), "{other}");
    }
    assert!(may(Action::RegisterFrameworks, Object::role("eng/ci")));
    assert!(!may(Action::RegisterFrameworks, Object::role("eng")));
    let in_own_role = Object {
        role: Some("*"),
        ..Object::app("/bank")
    };
    assert!(!may(Action::AccessSandboxes, in_own_role));
    assert!(!may(Action::UpdateQuotas, Object::role("eng/ci")));
    assert!(may(Action::ViewCluster, Object::CLUSTER));
    assert!(!may(Action::KillTasks, Object::CLUSTER) && !team().sees_all());
}

#[test]
fn a_launch_needs_each_of_its_users_paths_and_secrets() {
    let as_user = |user| {
        team().may_launch(&Launch {
            users: list(&[user]),
            ..Launch::default()
        })
    };
    assert_eq!(as_user("www"), Ok(()));
    for root in ["root", "0", "00", "+0", "0:1", "www:root"] {
        assert!(as_user(root).is_err(), "{root}");
    }
    let with_path = |path: &str, is_writable| {
        let host_paths = vec![HostPath {
            path: path.into(),
            is_writable,
        }];
        team()
            .may_launch(&Launch {
                host_paths,
                ..Launch::default()
            })
            .is_ok()
    };
    assert!(with_path("/cache/a", false) && with_path("/data", true));
    assert!(!with_path("/cache/a", true));
    assert!(!with_path("/database", false) && !with_path("/data/../etc", false));
    let secrets = list(&["shop/db", "bank/db"]);
    let refused = team().may_launch(&Launch {
        secrets,
        ..Launch::default()
    });
    assert_eq!(refused.unwrap_err().to_string(), "use the secret 'bank/db'");
    let privileges = list(&["privileged"]);
    assert!(
        team()
            .may_launch(&Launch {
                privileges,
                ..Launch::default()
            })
            .is_err()
    );
}

#[test]
fn the_first_acl_that_matches_decides_and_gives_no_other_right() {
    let rule = |objects: Option<&[&str]>, allows| Rule {
        action: "register_frameworks".into(),
        objects: objects.map(list),
        allows,
    };
    let rules = vec![rule(Some(&["eng/%"]), true), rule(None, false)];
    let rights = Rights {
        acls: Some(Acls {
            rules,
            permissive: true,
        }),
        ..Rights::default()
    };
    assert!(rights.allows(Action::RegisterFrameworks, &Object::role("eng/ci")));
    assert!(!rights.allows(Action::RegisterFrameworks, &Object::role("eng")));
    assert!(rights.allows(Action::UpdateWeights, &Object::role("eng")));
    assert!(!rights.allows_some(Action::Administer) && !rights.allows_some(Action::UpdateApps));
}

fn token(id: u64, grant: Grant, parent: Option<u64>) -> Change {
    let token = Token {
        digest: Bytes::default(),
        grant,
        created: Wall(0),
        expires: Some(Wall(100)),
        uses: Some(1),
        parent: parent.map(TokenId),
        note: String::new(),
    };
    Change::AddToken {
        id: TokenId(id),
        token,
    }
}

fn join(id: u64, master: Option<u32>, at: i64) -> [Change; 1] {
    let host = Host {
        names: list(&["10.0.0.2"]),
        master: master.map(MasterId),
        key: Bytes::from(&id.to_le_bytes()[..]),
        authority: 1,
        joined: Wall(at),
        revoked: None,
    };
    [Change::Join {
        token: Some(TokenId(1)),
        id: HostId(id),
        host,
    }]
}

#[test]
fn only_a_masters_token_promotes_a_host_and_a_repetition_needs_no_further_use() {
    let id = HostId(7);
    let promote = |token: u64, master: u32| Change::PromoteHost {
        id,
        master: MasterId(master),
        token: TokenId(token),
        at: Wall(1),
    };
    let mut access = Access::default();
    let of_agents = [token(1, Grant::Agent, None), token(3, Grant::Agent, None)];
    access.apply(&of_agents).unwrap();
    access.apply(&[token(2, Grant::Master, None)]).unwrap();
    access.apply(&join(7, None, 1)).unwrap();
    let refused = access.apply(&[promote(3, 2)]).unwrap_err();
    assert!(refused.0.contains("not for joining a master"));
    access.apply(&[promote(2, 2), promote(2, 2)]).unwrap();
    assert_eq!(access.hosts[&id].master, Some(MasterId(2)));
    assert!(access.apply(&[promote(2, 3)]).is_err());
    access.apply(&[Change::Revoke { id, at: Wall(2) }]).unwrap();
    let names = Vec::new();
    assert!(access.apply(&[Change::SetHostNames { id, names }]).is_err());
}

#[test]
fn a_join_token_is_good_for_its_role_time_and_uses() {
    let mut access = Access::default();
    access.apply(&[token(1, Grant::Agent, None)]).unwrap();
    let mut refusal = |changes: &[Change]| {
        access
            .apply(changes)
            .err()
            .map(|why| why.0)
            .unwrap_or_default()
    };
    assert!(refusal(&join(7, Some(2), 1)).contains("not for joining a master"));
    assert!(refusal(&join(7, None, 100)).contains("has expired"));
    assert_eq!(refusal(&join(7, None, 1)), "");
    assert_eq!(refusal(&join(7, None, 2)), "", "a repetition");
    assert!(refusal(&join(8, None, 2)).contains("used up"));
    assert_eq!(
        refusal(&[Change::Revoke {
            id: HostId(7),
            at: Wall(3)
        }]),
        ""
    );
    assert!(refusal(&join(7, None, 4)).contains("was revoked"));
    assert!(
        refusal(&[Change::Renew {
            id: HostId(7),
            authority: 1
        }])
        .contains("was revoked")
    );
}

#[test]
fn tokens_end_with_their_parent_and_the_last_administrator_stays() {
    let name = String::from("operator");
    let mut access = Access::default();
    let principal = Principal {
        rights: Rights::all(),
        password: None,
    };
    let own = |id, parent| token(id, Grant::Principal(name.clone()), parent);
    let added = Change::SetPrincipal {
        name: name.clone(),
        principal,
    };
    access
        .apply(&[
            added,
            own(3, None),
            own(2, Some(3)),
            own(1, Some(2)),
            own(4, None),
        ])
        .unwrap();
    access
        .apply(&[Change::DeleteToken { id: TokenId(3) }])
        .unwrap();
    assert_eq!(access.tokens.keys().collect::<Vec<_>>(), [&TokenId(4)]);
    assert!(access.apply(&[own(5, Some(3))]).is_err());
    // Deleting a principal also deletes the tokens derived from its tokens, even those of other
    // principals. Otherwise a deleted administrator could keep a login under another name.
    let other = String::from("ana");
    let of_other = token(6, Grant::Principal(other.clone()), None);
    let name_of_other = other.clone();
    let principal = Principal::default();
    let added = Change::SetPrincipal {
        name: name_of_other,
        principal,
    };
    let deleted = Change::DeletePrincipal { name: other };
    let changes = [added, of_other, own(7, Some(6)), deleted];
    access.apply(&changes).unwrap();
    assert_eq!(access.tokens.keys().collect::<Vec<_>>(), [&TokenId(4)]);
    let before = access.clone();
    assert!(access.apply(&[Change::DeletePrincipal { name }]).is_err());
    assert_eq!(access, before);
}

#[test]
fn run_includes_deploy_and_set_secrets_and_deploy_deletes_nothing() {
    let may = |verb, action| {
        let rights = Rights {
            may: vec![verb],
            ..team()
        };
        rights.allows_some(action)
    };
    let mut changes = Vec::new();
    for &action in Action::ALL {
        for weaker in [Verb::Deploy, Verb::SetSecrets] {
            assert!(!may(weaker, action) || may(Verb::Run, action), "{action:?}");
        }
        for stronger in [Verb::Deploy, Verb::Balance] {
            assert!(
                !may(Verb::View, action) || may(stronger, action),
                "{action:?}"
            );
        }
        if may(Verb::Deploy, action) && !action.is_read() {
            changes.push(action.name());
        }
    }
    changes.sort_unstable();
    let expected = "kill_tasks run_jobs update_apps update_jobs use_secrets";
    assert_eq!(changes.join(" "), expected);
}

/// A change of a secret or a token, which the state may reject.
fn scattered_change(step: u64, access: &Access) -> Change {
    // Multiples of a prime give a scattered order.
    let draw = step * 7_919 % 1_009;
    let name = alloc::format!("secret-{}", draw % 7);
    let sealed = |key| Sealed {
        key,
        bytes: Bytes::from(&vec![0; (draw % 13) as usize][..]),
    };
    let at = Wall(i64::try_from(step).unwrap() * 24 * 3_600_000);
    match draw % 6 {
        0 => Change::DeleteSecret { name },
        1 => Change::Reseal {
            version: access.secrets.get(&name).map_or(0, |one| one.version),
            name,
            value: sealed(2 + step % 3),
        },
        2 => Change::DeleteToken {
            id: TokenId(step.saturating_sub(draw % 5)),
        },
        3 => Change::AddToken {
            id: TokenId(step),
            token: Token {
                digest: Bytes::default(),
                grant: Grant::Agent,
                created: at,
                expires: (draw % 4 == 1).then_some(at),
                uses: None,
                parent: None,
                note: String::new(),
            },
        },
        _ => Change::ReplaceSecret {
            name,
            value: sealed(1),
            at,
            keep: 2,
        },
    }
}

#[test]
fn the_indexes_of_secrets_and_tokens_match_their_tables() {
    let mut access = Access {
        key: Some(1),
        ..Access::default()
    };
    for step in 0..600 {
        let change = scattered_change(step, &access);
        if access.apply(core::slice::from_ref(&change)).is_err() {
            continue;
        }
        // Decoding builds the indexes from scratch.
        let decoded: Access = crate::wire::decode(&crate::wire::encode(&access)).unwrap();
        assert_eq!(decoded, access);

        let secrets = &access.secrets;
        let values = || secrets.values().flat_map(Secret::values);
        assert_eq!(secrets.value_count(), values().count());
        let keys = values().map(|(_, value)| value.key);
        assert_eq!(secrets.cluster_keys(), keys.collect());
        let bytes: usize = values().map(|(_, value)| value.bytes.0.len()).sum();
        assert_eq!(secrets.current_bytes() + secrets.previous_bytes(), bytes);
        let versions: Vec<u64> = secrets.newest_first().map(|(_, one)| one.version).collect();
        assert_eq!(versions.len(), secrets.len());
        assert!(versions.is_sorted_by(|newer, older| newer >= older));

        if let Change::AddToken { token, .. } = change {
            let week_ago = Wall(token.created.0 - 7 * 24 * 3_600_000);
            let mut ends = access.tokens.values().filter_map(|one| one.expires);
            assert!(ends.all(|end| end > week_ago));
        }
    }
    assert!(!access.tokens.is_empty());
}
