//! Concurrent writes of one server commit together, and no client can tell. Each client owns its rows, so a naive model gives its
//! tags, errors and rows.

use crate::cluster::{Machines, Session, connect, error_of};
use crate::http::Port;
use dice::Dice;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_postgres::types::ToSql;
use tokio_postgres::{NoTls, Statement};

const CLIENTS_COUNT: i32 = 16;
/// Far fewer rounds form a group, on any machine.
const ROUNDS_MAX: usize = 300;

const TABLES: &str = "
    CREATE TABLE owners (id int PRIMARY KEY);
    INSERT INTO owners SELECT generate_series(0, 99);
    CREATE TABLE t (k int PRIMARY KEY, owner int REFERENCES owners, v int CHECK (v >= 0));
    CREATE TABLE numbered (id serial PRIMARY KEY, client int);
    CREATE TABLE loaded (time timestamptz NOT NULL, k int, PRIMARY KEY (k, time));
    SELECT create_hypertable('loaded', 'time', 'k')";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Insert,
    Upsert,
    Update,
    Delete,
}

const KINDS: [(Kind, &str); 4] = [
    (Kind::Insert, "INSERT INTO t VALUES ($1, $2, $3)"),
    (Kind::Upsert, "INSERT INTO t VALUES ($1, $2, $3) ON CONFLICT (k) DO UPDATE SET v = t.v + excluded.v"),
    (Kind::Update, "UPDATE t SET owner = $2, v = $3 WHERE k = $1"),
    (Kind::Delete, "DELETE FROM t WHERE k = $1 AND owner <> $2 + 1000 AND v <> $3 + 1000"),
];

struct Client {
    number: i32,
    session: Session,
    statements: Vec<Statement>,
    dice: Dice,
    /// The value of each of its rows.
    model: BTreeMap<i32, i32>,
}

impl Client {
    /// Only the first two clients make mistakes, because a failed write keeps its client out of groups for a while.
    async fn write(&mut self, at: usize) {
        let (kind, errs) = (KINDS[at].0, self.number < 2 && self.dice.percent(30));
        let own = |dice: &Dice| dice.below(1000_i32) * CLIENTS_COUNT + self.number;
        let known =
            self.dice.choose(self.model.keys().copied()).filter(|_| kind != Kind::Insert && self.dice.percent(70));
        let mut key = known.unwrap_or_else(|| own(&self.dice));
        let (mut owner, mut value) = (self.number, self.dice.below(100_i32));
        match self.dice.below(3_u8) {
            _ if !errs => {}
            0 => key = self.model.keys().next().copied().unwrap_or(key),
            1 if kind != Kind::Upsert => owner = 500,
            _ => value = -1,
        }
        let stored = self.model.get(&key).copied();
        let expected = match (kind, stored) {
            (Kind::Update | Kind::Delete, None) => Ok(0),
            (Kind::Delete, Some(_)) => Ok(1),
            _ if value < 0 => Err("23514".to_owned()),
            (Kind::Insert, Some(_)) => Err("23505".to_owned()),
            _ if owner == 500 => Err("23503".to_owned()),
            _ => Ok(1),
        };
        let params: [&(dyn ToSql + Sync); 3] = [&key, &owner, &value];
        let outcome = self.session.client.execute(&self.statements[at], &params).await;
        let outcome = outcome.map_err(|error| error_of(&error).code().code().to_owned());
        assert_eq!(outcome, expected, "{kind:?} of ({key}, {owner}, {value}), where the value was {stored:?}");
        match kind {
            _ if expected != Ok(1) => None,
            Kind::Delete => self.model.remove(&key),
            Kind::Upsert => self.model.insert(key, stored.unwrap_or(0) + value),
            Kind::Insert | Kind::Update => self.model.insert(key, value),
        };
    }
}

async fn sessions(machines: &Machines, machine: usize, user: &str) -> Vec<Session> {
    let mut config = machines.config(machine);
    config.user(user).dbname("postgres");
    join_all((0..CLIENTS_COUNT).map(|_| connect(&config))).await.into_iter().map(Result::unwrap).collect()
}

async fn groups_count(session: &Session, table: &str) -> i64 {
    session.number(&format!("SELECT count(*) FROM seriatim.commits('{table}') WHERE statements > 1")).await
}

/// Repeats a round until the table has had two more groups.
async fn until_grouped(observer: &Session, table: &str, mut round: impl AsyncFnMut()) {
    let before = groups_count(observer, table).await;
    for _ in 0..ROUNDS_MAX {
        round().await;
        if groups_count(observer, table).await >= before + 2 {
            return;
        }
    }
    panic!("the writes to {table} form no groups");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_member_of_a_group_gets_its_own_outcome() {
    let (machines, [_, here, there]) = Machines::three(&["--trust"]).await;
    let observer = connect(&machines.config(there)).await.unwrap();
    observer.run(TABLES).await;
    let members = sessions(&machines, here, "postgres").await;
    sequences_stay_with_their_sessions(&observer, &members).await;
    copies_and_points_share_commits(&observer, &members, Port(machines.http_addr(here))).await;
    a_cancelled_member_leaves_no_row(&observer, &members).await;
    no_row_is_skipped_for_the_time_of_its_group(&observer, &members).await;
    random_writes_follow_the_model(&observer, members).await;
    a_revoked_right_stops_every_member(&observer, &machines, here).await;
}

async fn random_writes_follow_the_model(observer: &Session, members: Vec<Session>) {
    let (dice, mut clients) = (Dice::from_environment(), Vec::new());
    for (number, session) in (0..).zip(members) {
        // The plain twin must follow the same model, beside the groups.
        if [1, CLIENTS_COUNT - 1].contains(&number) {
            session.run("SET seriatim.disable_shortcuts = 'grouped_writes'").await;
        }
        let statements = join_all(KINDS.iter().map(|(_, sql)| session.client.prepare(sql))).await;
        let statements = statements.into_iter().map(Result::unwrap).collect();
        clients.push(Client { number, session, statements, dice: dice.split(), model: BTreeMap::new() });
    }
    for at in (0..dice::rounds()).flat_map(|_| 0..KINDS.len()) {
        let round = async || {
            let some_writes = async |client: &mut Client| {
                for _ in 0..4 {
                    client.write(at).await;
                }
            };
            join_all(clients.iter_mut().map(some_writes)).await;
            let rows = clients.iter().flat_map(|client| &client.model).collect::<BTreeMap<_, _>>();
            let rows = rows.into_iter().map(|(key, value)| format!("{key}:{value}")).collect::<Vec<_>>();
            assert_eq!(observer.lines("SELECT k || ':' || v FROM t ORDER BY k").await, rows, "after {:?}", KINDS[at].0);
        };
        until_grouped(observer, "t", round).await;
    }
}

async fn sequences_stay_with_their_sessions(observer: &Session, members: &[Session]) {
    let insert = async |(number, session): (i32, &Session)| {
        let statement =
            session.client.prepare("INSERT INTO numbered (client) VALUES ($1) RETURNING id, client").await.unwrap();
        let mut id = 0;
        for _ in 0..4 {
            let row = session.client.query_one(&statement, &[&number]).await.unwrap();
            assert_eq!(row.get::<_, i32>(1), number);
            id = row.get::<_, i32>(0);
        }
        assert_eq!(session.number("SELECT lastval()").await, i64::from(id));
        assert_eq!(
            observer.number(&format!("SELECT client::bigint FROM numbered WHERE id = {id}")).await,
            i64::from(number)
        );
    };
    until_grouped(observer, "numbered", async || drop(join_all((0..).zip(members).map(insert)).await)).await;

    let group =
        "SELECT lsn, statements FROM seriatim.commits('numbered') WHERE statements > 1 AND added = statements LIMIT 1";
    let group = observer.rows(group).await.remove(0).into_iter().flatten().collect::<Vec<_>>();
    observer.take_notices();
    observer.run(&format!("CALL seriatim.revert('numbered', '{}')", group[0])).await;
    assert!(observer.take_notices()[0].message().contains(&format!("the statements of {} clients", group[1])));
}

async fn copies_and_points_share_commits(observer: &Session, members: &[Session], port: Port) {
    members[0].copy_in("COPY loaded FROM STDIN", "2025-01-01\t-1\n").await.unwrap();
    let mut rows_count = 1;
    let round = async || {
        let copy = async |(key, session): (i64, &Session)| {
            let rows = format!("2025-01-01\t{key}\n2025-01-02\t{key}\n");
            assert_eq!(session.copy_in("COPY loaded FROM STDIN", rows).await.unwrap(), 2);
        };
        let duplicate = format!("2025-01-03\t{rows_count}\n2025-01-01\t-1\n");
        let bad = async {
            // The first round shows that the others come through beside it.
            if rows_count == 1 {
                let error = members[0].copy_in("COPY loaded FROM STDIN", duplicate).await.unwrap_err();
                assert_eq!(error_of(&error).code().code(), "23505");
            }
        };
        tokio::join!(join_all((rows_count..).zip(&members[1..]).map(copy)), bad);
        rows_count += 2 * (members.len() as i64 - 1);
        assert_eq!(observer.number("SELECT count(*) FROM loaded").await, rows_count);
    };
    until_grouped(observer, "loaded", round).await;

    port.post("/write?db=postgres", &[], "m,agent=0 a=0,b=0 1").is(204, "");
    let mut time = 1;
    let round = async || {
        time += 1;
        // Each agent sends the two fields of a point apart, so the second request must keep the first one's value.
        let send = |agent| {
            for field in ["a", "b"] {
                port.post("/write?db=postgres&precision=s", &[], format!("m,agent={agent} {field}=1 {time}"))
                    .is(204, "");
            }
        };
        std::thread::scope(|scope| (0..8).for_each(|agent| drop(scope.spawn(move || send(agent)))));
        assert_eq!(observer.number("SELECT count(*) FROM m WHERE a + b = 2").await, 8 * (time - 1));
    };
    until_grouped(observer, "m", round).await;
}

async fn a_cancelled_member_leaves_no_row(observer: &Session, members: &[Session]) {
    observer.run("CREATE TABLE cancelled (k int PRIMARY KEY)").await;
    let (mut next, mut acknowledged) = (0, Vec::new());
    let round = async || {
        let insert = async |(first, session): (i32, &Session)| {
            let mut written = Vec::new();
            for key in (0..4).map(|step| 4 * first + step) {
                match session.client.simple_query(&format!("INSERT INTO cancelled VALUES ({key})")).await {
                    Ok(_) => written.push(key),
                    Err(error) => assert_eq!((error_of(&error).code().code(), first % CLIENTS_COUNT), ("57014", 0)),
                }
            }
            written
        };
        let cancel = members[0].client.cancel_token();
        let (written, cancelled) =
            tokio::join!(join_all((next..).zip(members).map(insert)), cancel.cancel_query(NoTls));
        cancelled.unwrap();
        next += CLIENTS_COUNT;
        acknowledged.extend(written.concat().iter().map(i32::to_string));
        assert_eq!(observer.lines("SELECT k FROM cancelled ORDER BY k").await, acknowledged);
    };
    until_grouped(observer, "cancelled", round).await;
}

async fn no_row_is_skipped_for_the_time_of_its_group(observer: &Session, members: &[Session]) {
    observer.run("CREATE TABLE stamped (time timestamptz PRIMARY KEY DEFAULT now(), v int)").await;
    let insert = async |session: &Session| {
        for _ in 0..4 {
            session.run("INSERT INTO stamped (v) VALUES (1) ON CONFLICT DO NOTHING").await;
        }
    };
    until_grouped(observer, "stamped", async || drop(join_all(members.iter().map(insert)).await)).await;
    // Two statements may begin in one microsecond by themselves, but not all those of every group.
    assert!(observer.number("SELECT max(added) FROM seriatim.commits('stamped')").await > 1);
}

async fn a_revoked_right_stops_every_member(observer: &Session, machines: &Machines, machine: usize) {
    observer.run("CREATE TABLE guarded (k int); CREATE ROLE writer LOGIN; GRANT INSERT ON guarded TO writer").await;
    let (members, is_revoked) = (sessions(machines, machine, "writer").await, AtomicBool::new(false));
    let insert = async |session: &Session| {
        let statement = session.client.prepare("INSERT INTO guarded VALUES ($1)").await.unwrap();
        for count in 0..100 * ROUNDS_MAX as i64 {
            let was_revoked = is_revoked.load(Ordering::SeqCst);
            match session.client.execute(&statement, &[&1_i32]).await {
                Ok(_) => assert!(!was_revoked, "a write has begun after the REVOKE"),
                Err(error) if error_of(&error).code().code() == "42501" => return count,
                Err(error) => panic!("{error:?}"),
            }
        }
        panic!("the right was never revoked");
    };
    let revoke = async {
        until_grouped(observer, "guarded", async || {}).await;
        observer.run("REVOKE INSERT ON guarded FROM writer").await;
        is_revoked.store(true, Ordering::SeqCst);
    };
    let (counts, ()) = tokio::join!(join_all(members.iter().map(insert)), revoke);
    assert_eq!(observer.number("SELECT count(*) FROM guarded").await, counts.iter().sum::<i64>());
}
