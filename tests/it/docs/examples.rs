//! The `sql` blocks of a page run in order, in one session of a fresh server. Each statement must succeed, unless the `output`
//! block that follows shows its error.

use super::links::contents;
use super::output;
use super::page::{Block, Page};
use super::script::{Statement, statements};
use crate::cluster::{Cluster, Session, Shape, error_of};

const GUIDES: [&str; 6] =
    ["docs/start/", "docs/tables/", "docs/ingest/", "docs/query/", "docs/prometheus/", "docs/clients/"];
/// This guide needs a server with a tier, and names a chunk by its number.
const TIERS: &str = "docs/tables/tiers.md";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_examples_of_the_guides_print_what_is_shown() {
    run_pages(is_guide).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_examples_of_the_other_pages_print_what_is_shown() {
    run_pages(|page| !is_guide(page)).await;
}

/// A reader keeps the tutorial's data directory, so no guide may stumble over the tables, roles or jobs of another.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn the_guides_run_in_a_row_on_one_data_directory() {
    let pages = contents().into_iter().map(|path| Page::read(&path));
    let guides = pages.filter(|page| is_guide(page) && page.path != TIERS).collect::<Vec<_>>();
    assert!(!guides.is_empty());
    let cluster = Cluster::start(Shape::Embedded).await;
    for page in &guides {
        let session = cluster.connect().await;
        let failures = run_page(&session, page).await;
        assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
    }
}

fn is_guide(page: &Page) -> bool {
    GUIDES.iter().any(|folder| page.path.starts_with(*folder))
}

async fn run_pages(is_wanted: fn(&Page) -> bool) {
    let filter = std::env::var("SERIATIM_PAGE").unwrap_or_default();
    assert!(Page::all().iter().any(|page| page.path.contains(&filter)), "no page has {filter} in its name");
    let mut failures = Vec::<String>::new();
    for page in Page::all() {
        if is_wanted(&page) && page.path.contains(&filter) && page.blocks().iter().any(is_example) {
            let cluster = Cluster::start_with_bucket(Shape::Embedded, &[]).await;
            let session = cluster.connect().await;
            failures.extend(run_page(&session, &page).await);
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

fn is_example(block: &Block) -> bool {
    block.info == "sql"
}

/// Returns a report for each example that does not print what the page shows.
pub async fn run_page(session: &Session, page: &Page) -> Vec<String> {
    let (blocks, mut failures) = (page.blocks(), Vec::new());
    for (index, block) in blocks.iter().enumerate().filter(|(_, block)| is_example(block)) {
        let mut printed = String::new();
        for statement in statements(&block.body) {
            match run(session, statement).await {
                Ok(text) => printed.push_str(&text),
                Err(error) => printed.push_str(&format!("ERROR:  {}\n", error_of(&error).message())),
            }
        }
        let shown = blocks.get(index + 1).filter(|next| next.info == "output" && next.is_adjacent);
        let expected = shown.map_or("...", |shown| shown.body.as_str());
        if !output::agrees(expected, &printed) {
            let place = format!("{}:{}", page.path, block.line);
            failures.push(format!("{place}\n{}\n-- The page shows:\n{expected}\n-- It prints:\n{printed}", block.body));
        }
    }
    failures
}

async fn run(session: &Session, statement: Statement) -> Result<String, tokio_postgres::Error> {
    let Some(input) = statement.input else {
        let messages = session.client.simple_query(&statement.sql).await?;
        return Ok(output::printed(&messages));
    };
    session.copy_in(statement.sql.as_str(), input).await?;
    Ok(String::new())
}
