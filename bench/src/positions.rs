//! Joins of positions with fences, the size of a stored position, and exact search in vectors, beside PostGIS and pgvector.

use crate::args::PlaceArgs;
use crate::cluster::{Mode, backend_id, until_idle, used_ms};
use crate::load::{connect, value};
use crate::side_by_side::{print_header, print_row};
use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use clap::{Parser, value_parser};
use futures::SinkExt;
use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::f64::consts::TAU;
use std::pin::pin;
use tokio_postgres::Client;

const VEHICLES: u32 = 1000;
const CORNERS: u32 = 16;
const DIMENSIONS: u16 = 384;
const SEARCHES: usize = 5;
/// After the load, there is one wait for an idle server for so many positions.
const WAIT_ROWS: u32 = 1_000_000;
const DROP_SCHEMA: &str = "DROP SCHEMA IF EXISTS bench_positions CASCADE";
const TABLES: &str = "CREATE SCHEMA bench_positions; SET search_path = bench_positions, public;
    CREATE EXTENSION IF NOT EXISTS postgis; CREATE EXTENSION IF NOT EXISTS vector;
    CREATE TABLE positions (time timestamptz NOT NULL, vehicle integer, place geometry(Point, 4326));
    CREATE TABLE fences (id integer, area geometry(Polygon, 4326), center geography(Point, 4326));
    CREATE TABLE items (id integer, embedding vector(384))";
/// PostGIS builds an index of geometries by sorting, but one of geographies row by row, which takes minutes for the positions.
const INDEXES: &str = "CREATE INDEX ON positions USING gist (place);
    CREATE INDEX ON fences USING gist (area); CREATE INDEX ON fences USING gist (center)";
const OUR_INDEX: &str = "CREATE INDEX ON positions USING gist (place)";
/// The box holds all that is within 500 m at these latitudes. It lets PostGIS use its index of the positions.
const NEARBY: &str = "AND place && ST_Expand(center::geometry, 0.008, 0.0046)";

#[derive(Parser)]
pub struct PositionsArgs {
    /// Positions of 1,000 vehicles, which report every ten seconds.
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(u32).range(1..))]
    rows: u32,
    /// Polygons of 16 corners, which are up to 3 km wide.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    fences: u32,
    /// Vectors of 384 dimensions.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    vectors: u32,
    /// Also this PostgreSQL with PostGIS and pgvector on the same machine, e.g. `host=127.0.0.1 port=5432 user=postgres`. Its schema
    /// `bench_positions` is dropped.
    #[arg(long)]
    against: Option<String>,
    #[command(flatten)]
    place: PlaceArgs,
}

struct Side {
    client: Client,
    /// The processes whose time is counted.
    ids: Vec<u32>,
    is_ours: bool,
}

/// # Errors
/// A statement has failed, or the answers differ.
pub async fn run(args: &PositionsArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Embedded, &["--log", "error"]).await?;
    let mut sides = vec![Side { client: connect(&cluster.url()).await?, ids: cluster.ids(), is_ours: true }];
    if let Some(url) = &args.against {
        let client = connect(url).await?;
        // Only the backend's time is counted, so it gets no workers.
        let settings = "SET max_parallel_workers_per_gather = 0; SET jit = off; SET random_page_cost = 1.1;
            SET maintenance_work_mem = '512MB'";
        client.batch_execute(settings).await?;
        sides.push(Side { ids: vec![backend_id(&client).await?], client, is_ours: false });
    }
    try_join_all(sides.iter().map(|side| load(side, args))).await?;

    let title = format!(
        "Processor time in ms, for {} positions, {} fences and {} vectors",
        args.rows, args.fences, args.vectors
    );
    print_header(&title, &["seriatim", "postgres"][..sides.len()]);
    let join = "SELECT count(*) || ' ' || coalesce(sum(id * vehicle::bigint), 0) FROM positions JOIN fences ON";
    let inside = format!("{join} ST_Contains(area, place)");
    measure(&sides, "positions in fences", &[inside.clone(), inside], "").await?;
    let near = format!("{join} ST_DWithin(center, place::geography, 500)");
    measure(&sides, "positions within 500 m", &[near.clone(), near], NEARBY).await?;
    let mut rng = StdRng::seed_from_u64(0);
    for operator in ["<->", "<=>"] {
        let searches = (0..=SEARCHES).map(|_| {
            let nearest =
                format!("SELECT id FROM items ORDER BY embedding {operator} '{:?}' LIMIT 10", vector(&mut rng));
            format!("SELECT array_agg(id ORDER BY id) FROM ({nearest}) nearest")
        });
        measure(&sides, &format!("the nearest 10 vectors by `{operator}`"), &searches.collect::<Vec<_>>(), "").await?;
    }
    print_sizes(&sides[0].client, args.rows).await?;
    try_join_all(sides.iter().map(|side| side.client.batch_execute(DROP_SCHEMA))).await?;
    Ok(())
}

/// The first query fills the caches, and is not timed. PostgreSQL's queries end with `their_suffix`.
async fn measure(sides: &[Side], name: &str, queries: &[String], their_suffix: &str) -> Result<()> {
    let mut means_ms = vec![0.0; sides.len()];
    for (round, sql) in queries.iter().enumerate() {
        let mut answers = Vec::new();
        for (side, mean_ms) in sides.iter().zip(&mut means_ms) {
            let (before, suffix) = (used_ms(&side.ids)?, if side.is_ours { "" } else { their_suffix });
            answers.push(value(&side.client, &format!("{sql} {suffix}")).await.with_context(|| name.to_owned())?);
            if round > 0 {
                *mean_ms += (used_ms(&side.ids)? - before) / (queries.len() - 1) as f64;
            }
        }
        ensure!(answers.first() == answers.last(), "{name}: the answers differ: {answers:?}");
    }
    print_row(name, &means_ms);
    Ok(())
}

/// A position costs what its table has more than one with only the times and the vehicles.
async fn print_sizes(client: &Client, rows: u32) -> Result<()> {
    let size = async |table: &str| -> Result<f64> {
        let sql = format!("SELECT sum(table_bytes) FROM hypertable_detailed_size('{table}')");
        Ok(value(client, &sql).await?.parse::<f64>()? / f64::from(rows))
    };
    for (table, columns) in [("bare", ""), ("floats", ", ST_X(place) AS x, ST_Y(place) AS y")] {
        let query = format!("SELECT time, vehicle{columns} FROM positions");
        client.batch_execute(&format!("CREATE TABLE {table} AS {query} WITH NO DATA")).await?;
        for step in [hypertable(table), format!("INSERT INTO {table} {query}"), compress(table)] {
            client.batch_execute(&step).await?;
        }
    }
    let bare = size("bare").await?;
    print_header("Stored bytes", &["geometry", "two floats"]);
    print_row("a position", &[size("positions").await? - bare, size("floats").await? - bare]);
    Ok(())
}

fn hypertable(table: &str) -> String {
    format!(
        "SELECT create_hypertable('{table}', 'time', chunk_time_interval => interval '12 hours');
        ALTER TABLE {table} SET (timescaledb.compress, timescaledb.compress_segmentby = 'vehicle')"
    )
}

fn compress(table: &str) -> String {
    format!("SELECT compress_chunk(c) FROM show_chunks('{table}') c")
}

async fn load(side: &Side, args: &PositionsArgs) -> Result<()> {
    let (client, mut rng) = (&side.client, StdRng::seed_from_u64(1));
    let (before, after) = match side.is_ours {
        true => (hypertable("positions"), format!("{}; {OUR_INDEX}", compress("positions"))),
        false => ("ALTER TABLE positions SET UNLOGGED; ALTER TABLE items SET UNLOGGED".to_owned(), INDEXES.to_owned()),
    };
    let fences = (0..args.fences).map(|id| fence(id, &mut rng)).collect::<Vec<_>>().join(",");
    for step in [DROP_SCHEMA, TABLES, &before, &format!("INSERT INTO fences VALUES {fences}")] {
        client.batch_execute(step).await?;
    }
    let item = |id: u32, out: &mut Vec<u8>| {
        let elements = vector(&mut rng).into_iter().flat_map(f32::to_be_bytes);
        let embedding = DIMENSIONS.to_be_bytes().into_iter().chain([0, 0]).chain(elements).collect::<Vec<u8>>();
        put_row(out, &[&id.to_be_bytes(), &embedding]);
    };
    copy(client, "items", args.vectors, item).await?;

    let mut vehicles =
        (0..VEHICLES).map(|_| (somewhere(&mut rng), rng.random_range(0.0..TAU))).collect::<Vec<([f64; 2], f64)>>();
    let position = |row: u32, out: &mut Vec<u8>| {
        let (vehicle, time_us) = (row % VEHICLES, u64::from(row / VEHICLES) * 10_000_000);
        let ([x, y], heading) = &mut vehicles[vehicle as usize];
        *heading += rng.random_range(-0.5..0.5_f64);
        *x += 0.0015 * heading.cos();
        *y += 0.001 * heading.sin();
        // A receiver reports six decimals.
        let [x, y] = [*x, *y].map(|degrees| ((degrees * 1e6).round() / 1e6).to_le_bytes());
        let ewkb = [&[1, 1, 0, 0, 0x20][..], &4326_u32.to_le_bytes(), &x, &y].concat();
        put_row(out, &[&time_us.to_be_bytes(), &vehicle.to_be_bytes(), &ewkb]);
    };
    copy(client, "positions", args.rows, position).await?;
    client.batch_execute(&after).await?;
    client.batch_execute("VACUUM ANALYZE positions, fences, items").await?;
    // Our indexes are built in the background, which can outlast one wait.
    for _ in 0..args.rows.div_ceil(WAIT_ROWS) {
        until_idle(&side.ids).await?;
    }
    Ok(())
}

async fn copy(client: &Client, table: &str, rows: u32, mut write_row: impl FnMut(u32, &mut Vec<u8>)) -> Result<()> {
    let sql = format!("COPY {table} FROM STDIN (FORMAT binary)");
    let mut sink = pin!(client.copy_in::<_, Bytes>(sql.as_str()).await?);
    let mut out = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0".to_vec();
    for row in 0..rows {
        write_row(row, &mut out);
        if out.len() > 1 << 18 {
            sink.send(Bytes::from(std::mem::take(&mut out))).await?;
        }
    }
    out.put_i16(-1);
    sink.send(Bytes::from(out)).await?;
    sink.finish().await?;
    Ok(())
}

fn put_row(out: &mut Vec<u8>, fields: &[&[u8]]) {
    out.put_u16(fields.len() as u16);
    for field in fields {
        out.put_u32(field.len() as u32);
        out.put_slice(field);
    }
}

/// The region is about 200 km wide and high.
fn somewhere(rng: &mut StdRng) -> [f64; 2] {
    [rng.random_range(9.0..12.0), rng.random_range(50.0..52.0)]
}

/// Returns a row of `VALUES`.
fn fence(id: u32, rng: &mut StdRng) -> String {
    let [x, y] = somewhere(rng);
    let corners = (0..CORNERS).map(|corner| {
        let (angle, radius) = (TAU * f64::from(corner) / f64::from(CORNERS), rng.random_range(0.006..0.013_f64));
        format!("{} {}", x + 1.5 * radius * angle.cos(), y + radius * angle.sin())
    });
    let corners = corners.collect::<Vec<_>>();
    format!("({id}, 'POLYGON(({},{}))', 'POINT({x} {y})')", corners.join(","), corners[0])
}

fn vector(rng: &mut StdRng) -> Vec<f32> {
    (0..DIMENSIONS).map(|_| rng.random_range(-1.0..1.0_f32)).collect()
}
