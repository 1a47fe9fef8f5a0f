//! The plain table in which all servers find the chosen replicas.
//!
//! Each role has rows of its own, so it cannot silence the agents of another. Policies decide who may use the table. All roles may
//! update its columns, but not the table as a whole, because that would let them lock it.

use super::choice::{CLUSTERS_MAX, Choice, Choices, Claim, NAME_BYTES_MAX, Sender};
use crate::http::client::Client;
use crate::http::points::{self, SCHEMA, TRIES_MAX, back_off, is_race, qualified};
use crate::http::prometheus::companion::{self, regclass, text_array};
use crate::http::prometheus::table;
use arrow::array::AsArray;
use arrow::datatypes::Float64Type;
use arrow_clients::incoming;
use datafusion::scalar::ScalarValue;
use proto::{Error, Result, SqlState};
use std::time::Duration;
use types::PgType;

const TABLE: &str = "_prometheus_senders";
/// Of the row `known`, in seconds.
const AGE: &str = "(pg_catalog.date_part('epoch', pg_catalog.now()) - pg_catalog.date_part('epoch', known.heard_at))";

/// Writes what the sorted `senders` can claim, and returns the role's choices after that.
///
/// # Errors
/// As `define`, and those of the transaction.
pub async fn consult(client: &mut Client, senders: &[Sender<'_>], timeout: Duration) -> Result<Choices> {
    define(client).await?;
    let mut tries = 1..TRIES_MAX;
    loop {
        let done = read_and_claim(client, senders, timeout).await;
        match client.end(done).await {
            Err(error) if is_race(&error) || error.code == SqlState::UNIQUE_VIOLATION => {
                let busy = || Error::new(SqlState::SERIALIZATION_FAILURE, format!("others keep changing \"{TABLE}\""));
                back_off(tries.next().ok_or_else(busy)?).await;
            }
            ended => return ended,
        }
    }
}

/// Creates the table if it is missing.
///
/// # Errors
/// `42501` if the role may not write samples. `55000` if only an administrator can provide the table, so that agents keep their
/// samples until then.
pub async fn define(client: &mut Client) -> Result<()> {
    let samples = table::defined(client).await?;
    points::columns(client, samples).await?;
    let (samples, mut tries) = (regclass(samples), 1..TRIES_MAX);
    while !companion::exists(client, TABLE, &samples).await?.ok_or_else(unusable)? {
        let done = client.run(&creation(&samples), Vec::new()).await;
        match client.end(done).await {
            Err(error) => back_off(tries.next().filter(|_| is_race(&error)).ok_or(error)?).await,
            Ok(()) => break,
        }
    }
    Ok(())
}

fn unusable() -> Error {
    let text = format!("table \"{TABLE}\" is missing, or does not belong to the owner of the samples");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        .hint("Drop it if it exists. Then send an empty POST request to this URL as that owner or as a superuser.")
}

fn creation(samples: &str) -> String {
    let name = qualified(TABLE);
    let may = |privilege: &str| {
        format!(
            "pg_catalog.has_table_privilege({samples}, '{privilege}') AND NOT pg_catalog.row_security_active({samples})"
        )
    };
    format!(
        "CREATE TABLE {name} (role_name text, cluster varchar({NAME_BYTES_MAX}), replica varchar({NAME_BYTES_MAX}) NOT NULL, \
         heard_at timestamptz NOT NULL, PRIMARY KEY (role_name, cluster)); \
         ALTER TABLE {name} ENABLE ROW LEVEL SECURITY; \
         GRANT SELECT, INSERT, UPDATE (cluster, replica, heard_at) ON {name} TO PUBLIC; \
         CREATE POLICY own_senders ON {name} USING (role_name = current_user::text AND {}); \
         CREATE POLICY like_samples ON {name} FOR SELECT USING ({})",
        may("INSERT"),
        may("SELECT")
    )
}

async fn read_and_claim(client: &mut Client, senders: &[Sender<'_>], timeout: Duration) -> Result<Choices> {
    client.run("SET LOCAL lock_timeout = '5s'", Vec::new()).await?;
    client.worker.sql_session().points()?.check_owner(SCHEMA, TABLE).await?;
    let choices = read(client).await?;
    let claims = choices.claims(senders, timeout);
    if claims.is_empty() {
        return Ok(choices);
    }
    write(client, &claims, timeout).await?;
    read(client).await
}

async fn read(client: &mut Client) -> Result<Choices> {
    let sql = format!(
        "SELECT cluster, replica, {AGE} FROM {} AS known WHERE role_name = current_user::text \
         ORDER BY heard_at DESC LIMIT {}",
        qualified(TABLE),
        16 * CLUSTERS_MAX
    );
    let mut choices = Choices::default();
    client
        .query(&sql, Vec::new(), &mut |rows, _, context| {
            let column = |at: usize, ty: PgType| incoming(rows.column(at), &ty, context);
            let (clusters, replicas, ages) =
                (column(0, PgType::Text)?, column(1, PgType::Text)?, column(2, PgType::Float8)?);
            for row in 0..rows.num_rows() {
                let [cluster, replica] =
                    [&clusters, &replicas].map(|texts| texts.as_string::<i32>().value(row).to_owned());
                let age_seconds = ages.as_primitive::<Float64Type>().value(row);
                choices.0.insert(cluster, Choice { replica, age_seconds });
            }
            Ok(true)
        })
        .await?;
    Ok(choices)
}

/// The statements test the ages again, because another server may have written since they were read.
async fn write(client: &mut Client, claims: &[Claim<'_>], timeout: Duration) -> Result<()> {
    let (name, seconds) = (qualified(TABLE), ScalarValue::from(timeout.as_secs_f64()));
    for claim in claims {
        let Some(evicted) = claim.evicted else { continue };
        let rename = format!(
            "UPDATE {name} AS known SET cluster = $1::text \
             WHERE role_name = current_user::text AND cluster = $2::text AND {AGE} > $3::float8"
        );
        client.run(&rename, vec![claim.sender.cluster.into(), evicted.into(), seconds.clone()]).await?;
    }
    let upsert = format!(
        "INSERT INTO {name} AS known (role_name, cluster, replica, heard_at) \
         SELECT current_user::text, pg_catalog.unnest($1::text[]), pg_catalog.unnest($2::text[]), pg_catalog.now() \
         ON CONFLICT (role_name, cluster) DO UPDATE SET replica = excluded.replica, heard_at = excluded.heard_at \
         WHERE known.replica = excluded.replica OR pg_catalog.abs({AGE}) > $3::float8"
    );
    let clusters = text_array(claims.iter().map(|claim| claim.sender.cluster));
    let replicas = text_array(claims.iter().map(|claim| claim.sender.replica));
    client.run(&upsert, vec![clusters, replicas, seconds]).await
}
