//! The functions behind PostgreSQL's operators and aggregates, such as `int4pl`. Only users' aggregates and operators can name them.
//! A signature can have one as its implementation.

use super::{casts, table};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use types::PgType;

/// A strict function.
pub struct Formula {
    pub parameters: Vec<PgType>,
    /// An expression over `$1` and `$2`.
    pub sql: &'static str,
}

/// By name.
pub fn formulas() -> &'static BTreeMap<String, Formula> {
    static ALL: LazyLock<BTreeMap<String, Formula>> = LazyLock::new(|| {
        let (mut all, mut families) = (BTreeMap::new(), "");
        for line in table::lines(&[include_str!("data/formulas.txt")]) {
            let Some((head, sql)) = line.split_once(") = ") else {
                families = line;
                continue;
            };
            let (name, types) = head.split_once('(').expect("a formula has parameters");
            for family in families.split(' ').skip(1) {
                let ty = |name| casts::named(if name == "*" { family.trim_end_matches('_') } else { name });
                let parameters =
                    types.split_terminator(", ").map(|name| ty(name).expect("a formula names types")).collect();
                all.insert(name.replace('*', family), Formula { parameters, sql });
            }
        }
        all
    });
    &ALL
}
