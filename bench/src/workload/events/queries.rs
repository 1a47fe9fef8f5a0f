//! What people ask about visits. PostgreSQL's SQL, with another spelling for an engine where it has none.

use super::super::calendar::time_text;
use super::super::{Dialect, Kind, fill};
use super::data::{CATEGORIES, COUNTRIES, DAYS, START_S};
use rand::rngs::StdRng;
use rand::seq::index;
use rand::{Rng, SeedableRng};

/// In a statement: values that are drawn for each instance, and words that engines spell in their own way.
struct Maker {
    rng: StdRng,
    dialect: Dialect,
}

const STATEMENTS: [(&str, &str); 30] = [
    ("count-window", "SELECT count(*), sum(bytes) FROM events WHERE {window}"),
    (
        "errors-per-hour",
        "SELECT {hour} AS hour, count(*) AS visits, count(*) FILTER (WHERE status >= 500) AS errors FROM events GROUP BY hour ORDER BY hour",
    ),
    ("countries-slow", "SELECT count(*), avg(latency) FROM events WHERE country IN ({countries}) AND latency > 500"),
    ("url-like", "SELECT count(*) FROM events WHERE url LIKE '%item-{item}%'"),
    (
        "url-prefix",
        "SELECT count(*), avg(bytes) FROM events WHERE url LIKE 'https://shop.example/category-{category}/%'",
    ),
    ("top-urls", "SELECT url, count(*) AS visits FROM events GROUP BY url ORDER BY visits DESC, url LIMIT 10"),
    (
        "sums-by-user",
        "SELECT user_id, sum(bytes) AS total FROM events GROUP BY user_id ORDER BY total DESC, user_id LIMIT 10",
    ),
    (
        "means-by-country",
        "SELECT country, count(*), avg(latency), max(bytes) FROM events GROUP BY country ORDER BY country",
    ),
    (
        "browsers-by-country",
        "SELECT country, browser, system, count(*) FROM events GROUP BY country, browser, system ORDER BY country, browser, system",
    ),
    ("distinct-users", "SELECT count(DISTINCT user_id) FROM events"),
    ("distinct-users-per-day", "SELECT {day} AS day, count(DISTINCT user_id) FROM events GROUP BY day ORDER BY day"),
    ("sessions-by-country", "SELECT country, count(DISTINCT session) FROM events GROUP BY country ORDER BY country"),
    (
        "latest-of-user",
        "SELECT time, url, status, latency FROM events WHERE user_id = {user} ORDER BY time DESC LIMIT 10",
    ),
    ("history-of-user", "SELECT * FROM events WHERE user_id = {user} AND {window} ORDER BY time"),
    ("latest-errors", "SELECT time, url, user_id FROM events WHERE status = 500 ORDER BY time DESC LIMIT 20"),
    ("slowest", "SELECT time, user_id, url, latency FROM events ORDER BY latency DESC, time LIMIT 10"),
    (
        "slowest-by-country",
        "SELECT country, time, latency FROM (SELECT country, time, latency, row_number() OVER (PARTITION BY country ORDER BY latency DESC, time) AS place FROM events) AS ranked WHERE place <= 3 ORDER BY country, place",
    ),
    (
        "top-urls-by-country",
        "SELECT country, url, visits FROM (SELECT country, url, count(*) AS visits, row_number() OVER (PARTITION BY country ORDER BY count(*) DESC, url) AS place FROM events GROUP BY country, url) AS ranked WHERE place <= 3 ORDER BY country, place",
    ),
    (
        "visits-by-plan",
        "SELECT plan, count(*), avg(latency) FROM events JOIN users ON user_id = id GROUP BY plan ORDER BY plan",
    ),
    ("sales-of-city", "SELECT count(*), sum(price) FROM events JOIN users ON user_id = id WHERE city = 'city {city}'"),
    (
        "users-who-saw",
        "SELECT count(*) FROM users WHERE id IN (SELECT user_id FROM events WHERE url LIKE '%/item-{item}')",
    ),
    (
        "users-without-visit",
        "SELECT plan, count(*) FROM users WHERE NOT EXISTS (SELECT 1 FROM events WHERE user_id = id AND status = 200) GROUP BY plan ORDER BY plan",
    ),
    ("percentiles", "SELECT country, {p95} AS p95 FROM events GROUP BY country ORDER BY country"),
    (
        "gaps-in-sessions",
        "SELECT count(*) FROM (SELECT time AS now, lag(time) OVER (PARTITION BY session ORDER BY time) AS previous FROM events WHERE {window}) AS steps WHERE now > previous + INTERVAL '1 hour'",
    ),
    (
        "moving-average",
        "SELECT day, avg(visits) OVER (ORDER BY day ROWS BETWEEN 6 PRECEDING AND CURRENT ROW) AS week FROM (SELECT {day} AS day, count(*) AS visits FROM events GROUP BY day) AS days ORDER BY day",
    ),
    (
        "latency-histogram",
        "SELECT floor(latency / 50) AS bucket, count(*) FROM events WHERE latency < 1000 GROUP BY bucket ORDER BY bucket",
    ),
    (
        "sales-by-referrer",
        "SELECT referrer, count(*) AS visits, sum(price) FROM events WHERE referrer IS NOT NULL GROUP BY referrer ORDER BY visits DESC, referrer LIMIT 10",
    ),
    (
        "busy-sessions",
        "SELECT count(*) FROM (SELECT session FROM events GROUP BY session HAVING count(*) > 10) AS busy",
    ),
    (
        "by-category",
        "SELECT {category_of_url} AS category, count(*), sum(price) FROM events GROUP BY category ORDER BY category",
    ),
    ("export-hours", "SELECT * FROM events WHERE {hours}"),
];

pub fn all(instances: u32, seed: u64, dialect: Dialect) -> Vec<Kind> {
    let mut maker = Maker { rng: StdRng::seed_from_u64(seed), dialect };
    let count = (instances as usize / 3).max(3);
    STATEMENTS.iter().map(|(name, text)| Kind::new(name, count, || fill(text, |word| maker.word(word)))).collect()
}

impl Maker {
    fn word(&mut self, word: &str) -> String {
        let clickhouse = self.dialect == Dialect::ClickHouse;
        match word {
            "window" => self.times(7 * 86_400),
            "hours" => self.times(3 * 3600),
            "countries" => {
                let chosen = index::sample(&mut self.rng, COUNTRIES.len(), 3);
                chosen.iter().map(|country| format!("'{}'", COUNTRIES[country])).collect::<Vec<_>>().join(", ")
            }
            "item" => self.rng.random_range(100..1000).to_string(),
            "category" => self.rng.random_range(0..CATEGORIES).to_string(),
            "user" => self.rng.random_range(0..5000).to_string(),
            "city" => self.rng.random_range(0..1000).to_string(),
            "hour" if clickhouse => "toStartOfHour(time)".to_owned(),
            "hour" => "date_trunc('hour', time)".to_owned(),
            "day" if clickhouse => "toStartOfDay(time)".to_owned(),
            "day" => "date_trunc('day', time)".to_owned(),
            "p95" if clickhouse => "quantileExactInclusive(0.95)(latency)".to_owned(),
            "p95" => "percentile_cont(0.95) WITHIN GROUP (ORDER BY latency)".to_owned(),
            "category_of_url" if clickhouse => "splitByChar('/', url)[4]".to_owned(),
            "category_of_url" => "split_part(url, '/', 4)".to_owned(),
            other => unreachable!("no statement has {{{other}}}"),
        }
    }

    fn times(&mut self, length: i64) -> String {
        let start = START_S + self.rng.random_range(0..=DAYS * 86_400 - length);
        // ClickHouse does not read a zone in a literal; its column is UTC already.
        let zone = if self.dialect == Dialect::ClickHouse { "" } else { "+00" };
        format!("time >= '{}{zone}' AND time < '{}{zone}'", time_text(start), time_text(start + length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_is_filled_and_every_engine_gets_the_same_values() {
        let digits = |kind: &Kind| {
            let digits = |text: &String| text.matches(|c: char| c.is_ascii_digit()).collect::<String>();
            kind.statements.iter().map(digits).collect::<Vec<_>>()
        };
        let [ours, duckdb] = [Dialect::Timescale, Dialect::DuckDb].map(|dialect| all(9, 42, dialect));
        for (ours, duckdb) in ours.iter().zip(&duckdb) {
            assert_eq!(digits(ours), digits(duckdb), "{}", ours.name);
            assert!(ours.statements.iter().all(|text| !text.contains(['{', '}'])), "{:?}", ours.statements);
        }
    }
}
