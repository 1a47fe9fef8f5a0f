//! The SEARCH and CYCLE clauses of a recursive query. Their parts are kept as [`Clause`]s of that query.

use crate::marks::Clause;
use crate::read::{Cursor, Read};
use sqlparser::ast::{Cte, Expr, Ident, Query};
use sqlparser::parser::Parser;

pub struct Traversal {
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH DEPTH FIRST BY a, b SET sequence`
pub struct Search {
    pub is_breadth_first: bool,
    pub by: Vec<Ident>,
    pub sequence: Ident,
}

/// `CYCLE a, b SET mark [TO 'Y' DEFAULT 'N'] USING path`
pub struct Cycle {
    pub by: Vec<Ident>,
    pub mark: Ident,
    pub values: Option<[Expr; 2]>,
    pub path: Ident,
}

impl Traversal {
    /// Reads the clauses that come next, if any, and adds them to the query before them.
    pub(crate) fn read(parser: &mut Parser<'_>, query: &mut Query) -> Read<()> {
        let orders = [("SEARCH DEPTH FIRST BY", Clause::DepthFirst), ("SEARCH BREADTH FIRST BY", Clause::BreadthFirst)];
        if let Some(order) = parser.choose(orders) {
            order.add(&mut query.settings, columns_and_name(parser)?);
        }
        if parser.eat("CYCLE") {
            Clause::Cycle.add(&mut query.settings, columns_and_name(parser)?);
            if parser.eat("TO") {
                let marked = parser.parse_prefix()?;
                parser.require("DEFAULT")?;
                Clause::CycleValues.add(&mut query.settings, [marked, parser.parse_prefix()?]);
            }
            parser.require("USING")?;
            Clause::Cycle.add(&mut query.settings, [Expr::Identifier(parser.parse_identifier()?)]);
        }
        Ok(())
    }

    /// The clauses of a query in WITH, if it has any.
    pub fn of(cte: &Cte) -> Option<Traversal> {
        let clauses = &cte.query.settings;
        let names = |clause: Clause| -> Vec<Ident> {
            let name = |part: &Expr| if let Expr::Identifier(name) = part { Some(name.clone()) } else { None };
            clause.of(clauses).filter_map(name).collect()
        };
        let search = [Clause::DepthFirst, Clause::BreadthFirst].into_iter().find_map(|order| {
            let mut by = names(order);
            Some(Search { is_breadth_first: order == Clause::BreadthFirst, sequence: by.pop()?, by })
        });
        let values = <[Expr; 2]>::try_from(Clause::CycleValues.of(clauses).cloned().collect::<Vec<_>>()).ok();
        let mut by = names(Clause::Cycle);
        let cycle = by.pop().zip(by.pop()).map(|(path, mark)| Cycle { by, mark, values, path });
        clauses.is_some().then_some(Traversal { search, cycle })
    }
}

fn columns_and_name(parser: &mut Parser<'_>) -> Read<Vec<Expr>> {
    let columns = parser.list(Parser::parse_identifier)?;
    parser.require("SET")?;
    Ok(columns.into_iter().chain([parser.parse_identifier()?]).map(Expr::Identifier).collect())
}
