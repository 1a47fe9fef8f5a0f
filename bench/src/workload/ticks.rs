//! A week of trades and as many quotes of 1,000 symbols, and as-of joins of them.

use super::{Column, Dialect, Files, Kind, Table, Type, Workload, time_text};
use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::path::Path;

const START_S: u64 = 1_704_067_200;
const SPAN_US: u64 = 7 * 86_400_000_000;
const FILE_ROWS: u64 = 500_000;

/// # Errors
/// When the disk refuses.
pub fn generate(dir: &Path, rows: u64, seed: u64, instances: u32) -> Result<Workload> {
    let mut rng = StdRng::seed_from_u64(seed);
    Ok(Workload {
        title: format!("{rows} trades and as many quotes, seed {seed}"),
        tables: vec![table(dir, "trades", rows, &mut rng)?, table(dir, "quotes", rows, &mut rng)?],
        live: None,
        kinds: Box::new(move |dialect| {
            queries(dialect).map(|(name, query)| Kind::new(name, instances as usize, || query.clone())).into()
        }),
    })
}

fn table(dir: &Path, name: &'static str, rows: u64, rng: &mut StdRng) -> Result<Table> {
    let (mut files, step_us) = (Files::new(dir, name)?, (SPAN_US / rows).max(1));
    for first in (0..rows).step_by(FILE_ROWS as usize) {
        files.write((first..rows.min(first + FILE_ROWS)).map(|row| {
            let (us, symbol, cents) =
                (row * step_us + rng.random_range(0..step_us), rng.random_range(0..1000), rng.random_range(0..100));
            format!(
                "{}.{:06},S{symbol},{symbol}.{cents:02}\n",
                time_text((START_S + us / 1_000_000) as i64),
                us % 1_000_000
            )
        }))?;
    }
    Ok(Table {
        name,
        columns: vec![
            Column::new("time", Type::Time),
            Column::new("symbol", Type::Word),
            Column::new("price", Type::Float),
        ],
        hypertable: Some(("time", "symbol")),
        segment_by: true,
        chunk: "1 day".to_owned(),
        sorted: true,
        rows,
        bytes: files.bytes,
        parts: files.parts,
    })
}

/// Peers get their own as-of join for both.
fn queries(dialect: Dialect) -> [(&'static str, String); 2] {
    let lateral = "LEFT JOIN LATERAL (SELECT price FROM quotes WHERE symbol = t.symbol AND time <= t.time ORDER BY time DESC LIMIT 1) q ON true";
    let [first, second] = match dialect {
        Dialect::Timescale => ["ASOF JOIN quotes q MATCH_CONDITION (t.time >= q.time) ON t.symbol = q.symbol", lateral],
        Dialect::Postgres => [lateral; 2],
        Dialect::DuckDb | Dialect::ClickHouse => {
            ["ASOF LEFT JOIN quotes q ON t.symbol = q.symbol AND t.time >= q.time"; 2]
        }
    };
    [
        ("spread", format!("SELECT avg(t.price - q.price) FROM trades t {first}")),
        (
            "lateral-by-symbol",
            format!("SELECT t.symbol, avg(t.price - q.price) FROM trades t {second} GROUP BY t.symbol"),
        ),
    ]
}
