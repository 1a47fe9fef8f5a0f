//! One process at a time follows a source into a database, and a new one takes over.
//!
//! The follower holds an advisory lock in the session that writes. A newcomer holds a second one while it waits for the first.

use super::super::target::Target;
use crate::import::connection::{Connection, texts};
use crate::import::say;
use anyhow::ensure;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

/// The error with which a follower makes way.
#[derive(Debug)]
pub struct Replaced;

impl fmt::Display for Replaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("another import of this source takes over")
    }
}

impl std::error::Error for Replaced {}

pub async fn acquire(target: &Target) -> anyhow::Result<()> {
    let [held, wanted] = keys(target);
    if !ask(target, "pg_try_advisory_lock", held).await? {
        say("waiting for the running import of this source to stop\n");
        for key in [wanted, held] {
            (&target.client).run(&format!("SELECT pg_catalog.pg_advisory_lock({key})")).await?;
        }
        ask(target, "pg_advisory_unlock", wanted).await?;
    }
    Ok(())
}

/// # Errors
/// [`Replaced`] if a newcomer waits.
pub async fn check(target: &Target) -> anyhow::Result<()> {
    let [_, wanted] = keys(target);
    ensure!(ask(target, "pg_try_advisory_lock", wanted).await?, Replaced);
    ask(target, "pg_advisory_unlock", wanted).await.map(drop)
}

fn keys(target: &Target) -> [u64; 2] {
    ["held", "wanted"].map(|role| xxh3_64(format!("seriatim import {role} {}", target.source).as_bytes()) >> 1)
}

async fn ask(target: &Target, function: &str, key: u64) -> anyhow::Result<bool> {
    let answer = texts::<1>(&mut &target.client, &format!("SELECT pg_catalog.{function}({key})::text")).await?;
    Ok(answer.iter().any(|[value]| value == "true"))
}
