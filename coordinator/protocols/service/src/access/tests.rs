//! `postgres15.json` has 200 files of rules, what `pg_hba_file_rules` of a PostgreSQL 15 said of each, and whom it let in.

use super::*;
use proto::Protection;
use serde_json::Value as Json;
use std::net::{IpAddr, SocketAddr};

/// Address, role, database, and of an encrypted connection whom the client's certificate is for.
const CLIENTS: [(&str, &str, &str, Option<Option<&str>>); 8] = [
    ("127.0.0.1", "alice", "sales", None),
    ("127.0.0.1", "bob", "sales", Some(None)),
    ("127.0.0.5", "alice", "alice", None),
    ("127.0.0.5", "bob", "staff", None),
    ("127.0.0.1", "alice", "alice", Some(Some("alice"))),
    ("127.0.0.5", "bob", "sales", Some(Some("alice"))),
    ("127.0.0.9", "nobody", "sales", None),
    ("127.0.0.9", "carol", "staff", Some(None)),
];

fn files() -> Vec<Json> {
    serde_json::from_str(include_str!("postgres15.json")).unwrap()
}

fn lines(file: &Json) -> Vec<Line> {
    read(file["rules"].as_str().unwrap(), &|name| match name {
        "names" => Ok("sales, alice\n\"staff\"\n".to_owned()),
        _ => Err(format!("no file {name}")),
    })
}

#[test]
fn lines_are_read_as_postgres_reads_them() {
    let (mut good, mut wrong) = (0, 0);
    for file in files() {
        let (ours, theirs) = (lines(&file), file["lines"].as_array().unwrap());
        assert_eq!(ours.len(), theirs.len(), "{file}");
        for (ours, theirs) in ours.iter().zip(theirs) {
            assert_eq!(theirs["line"], ours.number, "{file}");
            let error = ours.rule.as_ref().err();
            assert_eq!(theirs["error"].as_str(), error.map(String::as_str), "{file}");
            if error.is_some() {
                wrong += 1;
                continue;
            }
            good += 1;
            let list = |texts: &[String]| if texts.is_empty() { Json::Null } else { Json::from(texts.to_vec()) };
            let text = |text: &Option<String>| text.clone().map_or(Json::Null, Json::from);
            let shown = &ours.shown;
            let all = [
                ("type", Json::from(shown.kind.clone())),
                ("database", list(&shown.databases)),
                ("user", list(&shown.users)),
                ("address", text(&shown.address)),
                ("netmask", text(&shown.netmask)),
                ("method", Json::from(shown.method.clone())),
                ("options", list(&shown.options)),
            ];
            for (name, value) in all {
                assert_eq!(theirs[name], value, "{name} of line {} in {file}", ours.number);
            }
        }
    }
    assert!(good > 300 && wrong > 30, "{good}, {wrong}");
}

#[test]
fn clients_are_let_in_and_refused_as_by_postgres() {
    let own = |address: &str, mask: &str| (address.parse::<IpAddr>().unwrap(), mask.parse::<IpAddr>().unwrap());
    let verifier = Verifier::from_password("pa", &proto::SystemRng);
    let mut asked = 0;
    for file in files() {
        let Some(decisions) = file["clients"].as_array() else { continue };
        let rules = Rules::of(lines(&file));
        let surroundings = Surroundings { own: vec![own("127.0.0.1", "255.0.0.0")], ..Surroundings::default() };
        let access = Access::new(rules, surroundings);
        for ((address, user, database, tls), theirs) in CLIENTS.into_iter().zip(decisions) {
            let protection = |client: Option<&str>| {
                let client = client.map(str::to_owned);
                Arc::new(Protection {
                    version: "TLSv1.3".to_owned(),
                    cipher: String::new(),
                    bits: 256,
                    client,
                    binding: None,
                })
            };
            let peer = Some(SocketAddr::new(address.parse().unwrap(), 1));
            let origin = Origin { peer, tls: tls.map(protection) };
            let memberships = match user {
                "nobody" => Vec::new(),
                "bob" => vec!["bob".to_owned(), "staff".to_owned()],
                user => vec![user.to_owned()],
            };
            let verifier = (user != "nobody").then(|| verifier.clone());
            let claim = Claim {
                user,
                database,
                origin: &origin,
                is_member: &|role| memberships.iter().any(|held| held == role),
                verifier,
            };
            let ours = match access.authentication(claim, || Verifier::mock(b"secret", user)) {
                Authentication::Trust => "trust".to_owned(),
                Authentication::Scram { .. } => "scram".to_owned(),
                Authentication::Refuse(error) => format!("{} {}", error.code.as_str(), error.message),
            };
            assert_eq!(*theirs, ours, "{user} from {address}, {tls:?}: {file}");
            asked += 1;
        }
    }
    assert!(asked > 800, "{asked}");
}

/// What PostgreSQL takes, and cannot be done here.
#[test]
fn what_is_not_served_is_refused_and_not_skipped() {
    let error = |line: &str| read(line, &|_| Err("no file".to_owned())).pop().unwrap().rule.unwrap_err();
    for method in ["password", "ident", "gss", "ldap", "radius", "pam"] {
        let wanted = format!("invalid authentication method \"{method}\": not supported by this build");
        assert_eq!(error(&format!("host all all all {method}")), wanted);
    }
    assert!(error("host all all .example.com trust").contains("not supported"));
    assert!(error("hostssl all all all cert map=m").contains("not supported"));
    assert_eq!(error("host @x all all trust"), "no file");
}

#[test]
fn who_guesses_waits_longer_each_time_and_nobody_else_does() {
    let access = Access::default();
    let from = |address: &str| Origin { peer: Some(SocketAddr::new(address.parse().unwrap(), 1)), tls: None };
    let wait = |user: &str, address: &str| {
        let delay = access.delays.delay(user, &from(address));
        delay.map_or(0, |(delay, _)| delay.as_millis())
    };
    let waits = (0..8).map(|_| wait("a", "10.0.0.1")).collect::<Vec<_>>();
    assert_eq!(waits, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    assert_eq!((wait("b", "10.0.0.1"), wait("a", "10.0.0.2"), wait("a", "127.0.0.1")), (100, 100, 0));
    access.right_password("a", &from("10.0.0.1"));
    assert_eq!(wait("a", "10.0.0.1"), 100);
    assert_eq!((wait("a", "2001:db8::1"), wait("a", "2001:db8::ffff:1")), (100, 200), "one network");

    let refused = |user| {
        let claim = Claim { user, database: "d", origin: &from("10.0.0.1"), is_member: &|_| false, verifier: None };
        matches!(access.authentication(claim, || Verifier::mock(b"s", user)), Authentication::Refuse(_))
    };
    let guesses = (0..16).map(|_| access.delays.delay("c", &from("10.0.0.1"))).collect::<Vec<_>>();
    assert!(refused("c") && !refused("d"));
    drop(guesses);
    assert!(!refused("c"), "who hangs up waits no more");
}
