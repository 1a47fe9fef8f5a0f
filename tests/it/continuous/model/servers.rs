//! The servers that histories run on, and the events that happen to them.

use super::steps::Event;
use crate::backups::{backup, dump};
use crate::cluster::{
    Cluster, Machines, Member, Session, Shape, connect, postgres, scratch_database, scratch_dir, until_true,
};
use tokio_postgres::Config;

pub enum Servers {
    One(Box<Cluster>),
    /// The session is at the machine with this number.
    Three(Box<Machines>, usize),
    Timescale(Box<Config>),
}

/// A session in the database that has the current history.
pub struct Target {
    pub session: Session,
    servers: Servers,
    /// Each restore and each dump makes a new database.
    copies_count: usize,
}

impl Servers {
    pub async fn one() -> Servers {
        Servers::One(Box::new(Cluster::start(Shape::Embedded).await))
    }

    pub async fn three() -> Servers {
        let (machines, [_, follower, _]) = Machines::three(&[]).await;
        Servers::Three(Box::new(machines), follower)
    }

    pub async fn timescale() -> Servers {
        let config = scratch_database(&postgres()).await;
        connect(&config).await.unwrap().run("CREATE EXTENSION timescaledb").await;
        Servers::Timescale(Box::new(config))
    }

    async fn connect(&self, copies_count: usize) -> Session {
        let config = match self {
            Servers::One(cluster) => cluster.config(&database(copies_count)),
            Servers::Three(machines, machine) => machines.config(*machine),
            Servers::Timescale(config) => Config::clone(config),
        };
        let session = connect(&config).await.unwrap();
        session.run("SET TIME ZONE 'UTC'").await;
        session
    }
}

impl Target {
    pub async fn on(servers: Servers) -> Target {
        if let Servers::One(cluster) = &servers {
            cluster.connect().await.run(&format!("CREATE DATABASE {}", database(0))).await;
        }
        Target { session: servers.connect(0).await, servers, copies_count: 0 }
    }

    pub fn is_timescale(&self) -> bool {
        matches!(self.servers, Servers::Timescale(_))
    }

    pub async fn undergo(&mut self, event: Event) {
        let (old, new) = (database(self.copies_count), database(self.copies_count + 1));
        match (&mut self.servers, event) {
            (Servers::One(cluster), Event::Crash) => cluster.kill_and_restart(Member::Coordinator(0)),
            (Servers::One(cluster), Event::Restore) => {
                let dir = scratch_dir();
                let place = dir.path().to_str().unwrap();
                backup::run(cluster, &[], &["backup", place]).unwrap();
                backup::run(cluster, &[], &["restore", place, "--only-database", &old, "--as", &new]).unwrap();
            }
            (Servers::One(cluster), Event::Dump) => {
                let address = cluster.sql_addr();
                let script = dump::dumped(&address.ip().to_string(), address.port(), &old).await;
                dump::restored(cluster, &new, &script).await;
            }
            (Servers::Three(machines, machine), Event::Crash) => {
                let leader = (0..3).find(|it| machines.leads(*it)).unwrap_or(*machine);
                machines.take(leader).kill();
                *machine = (leader + 1) % 3;
                until_true("a new leader", async || (0..3).any(|it| it != leader && machines.leads(it))).await;
                machines.start(leader);
                machines.until(*machine, Machines::THREE_UP).await;
                let in_sync =
                    "SELECT count(*) = 0 FROM seriatim_information.replicas WHERE state <> 'in sync' OR NOT node_up";
                machines.until(*machine, in_sync).await;
            }
            _ => panic!("these servers cannot undergo a {event:?}"),
        }
        self.copies_count += usize::from(event != Event::Crash);
        self.session = self.servers.connect(self.copies_count).await;
        if event != Event::Crash {
            self.session.run(&format!("DROP DATABASE {old} WITH (FORCE)")).await;
        }
        until_true("the data nodes", async || self.session.try_rows("SELECT sum(kwh) FROM readings").await.is_ok())
            .await;
    }
}

fn database(copies_count: usize) -> String {
    format!("histories_{copies_count}")
}
