//! The manual, `README.md` and every page below `docs`, held against the product. `docs/develop/contributing.md` tells writers the rules.
//!
//! `page` reads Markdown · `examples` runs the SQL of each page, which `script` cuts into statements and `output` compares ·
//! `links` follows every link · `reference` asks the code what the reference must list, `flags` reads `--help` for it, and
//! `parts` writes that into the pages · `as_of` checks where the joins of one page run.
//!
//! Knobs (environment)
//! - `SERIATIM_PAGE`: run the examples of only those pages whose path contains it.
//! - `SERIATIM_RECORD=1`: rewrite the generated parts of the reference. The results of examples are never recorded.

mod as_of;
mod examples;
mod flags;
mod links;
mod listing;
mod output;
mod page;
mod parts;
mod reference;
mod script;
mod tiers;
