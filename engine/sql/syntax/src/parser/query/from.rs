//! FROM: relations, functions, subqueries and their joins.

use crate::ast::{
    Alias, AliasColumn, Expr, ExprKind, FuncArg, FuncCall, Ident, JoinExpr, JoinQual, JoinType, Location,
    QualifiedName, RangeFunction, RangeVar, TableRef,
};
use crate::parser::operand::VALUE_FUNCTIONS;
use crate::parser::{Parser, former};
use proto::Result;

const JOIN_SYNONYMS: [(&str, JoinType); 6] = [
    ("INNER JOIN", JoinType::Inner),
    ("LEFT OUTER JOIN", JoinType::Left),
    ("RIGHT OUTER JOIN", JoinType::Right),
    ("FULL OUTER JOIN", JoinType::Full),
    ("SEMI JOIN", JoinType::LeftSemi),
    ("ANTI JOIN", JoinType::LeftAnti),
];
const JOIN_STARTS: &[&str] = &["JOIN", "INNER", "LEFT", "RIGHT", "FULL", "CROSS", "NATURAL"];

/// These are no alias, and neither is the start of a join or of a clause.
#[rustfmt::skip]
const AFTER_RELATION: &[&str] = &[
    "OUTER", "USING", "TABLESAMPLE", "SELECT", "LATERAL", "END", "WINDOW", "FOR", "ON", "ASOF JOIN", "SEMI JOIN",
    "ANTI JOIN", "MATCH_CONDITION (",
];

/// No condition of a QUALIFY clause begins with one of these.
#[rustfmt::skip]
const AFTER_ALIAS: &[&str] = &[
    "USING", "JOIN", "INNER", "CROSS", "NATURAL", "FULL", "LEFT JOIN", "RIGHT JOIN", "LEFT OUTER", "RIGHT OUTER", "SET",
];

/// SQL Server's hints that ask for no stronger locks. They change no result here.
#[rustfmt::skip]
const TABLE_HINTS: &[&str] = &[
    "NOLOCK", "READUNCOMMITTED", "READCOMMITTED", "ROWLOCK", "PAGLOCK", "INDEX", "FORCESEEK", "FORCESCAN", "NOEXPAND",
];

/// A join whose left side is not known yet.
struct Step {
    kind: JoinType,
    right: TableRef,
    match_condition: Option<Expr>,
    qual: JoinQual,
    location: Location,
    /// The offset after `right`.
    end: usize,
}

fn joined(first: TableRef, steps: Vec<Step>) -> TableRef {
    steps.into_iter().fold(first, |left, Step { kind, right, match_condition, qual, location, .. }| {
        TableRef::JoinExpr(Box::new(JoinExpr { left, kind, right, match_condition, qual, alias: None, location }))
    })
}

impl Parser<'_> {
    /// A condition belongs to the last join that has none yet: `a JOIN b JOIN c ON x ON y` joins `b` and `c` first.
    pub(super) fn table_ref(&mut self) -> Result<TableRef> {
        self.nested(|parser| {
            let (first, mut steps) = (parser.table_primary()?, Vec::new());
            let is_open = |it: &Step| it.qual == JoinQual::None && !matches!(it.kind, JoinType::Cross | JoinType::AsOf);
            loop {
                if let Some(step) = parser.join()? {
                    steps.push(step);
                } else if parser.sees_join_qual()
                    && let Some(at) = steps.iter().rposition(is_open)
                {
                    let (inner, step) = (steps.split_off(at + 1), steps.remove(at));
                    steps.push(Step { right: joined(step.right, inner), qual: parser.join_qual()?, ..step });
                } else if let Some(ends) = &mut parser.open_joins {
                    ends.extend(steps.iter().filter(|step| is_open(step)).map(|step| step.end));
                    return Ok(joined(first, steps));
                } else if steps.iter().any(is_open) {
                    let hint = "A JOIN needs ON or USING. Write CROSS JOIN to pair every row with every other.";
                    return parser.stop().map_err(|error| error.hint(hint));
                } else {
                    return Ok(joined(first, steps));
                }
                parser.grow()?;
            }
        })
    }

    fn join(&mut self) -> Result<Option<Step>> {
        // ClickHouse's GLOBAL only chooses how a join is distributed.
        self.next += usize::from(self.sees("GLOBAL") && self.peek_at(1).is_any(JOIN_STARTS));
        let (location, is_natural) = (self.location(), self.eat("NATURAL"));
        let kind = match self.choose(JoinType::PHRASES).or_else(|| self.choose(JOIN_SYNONYMS)) {
            None | Some(JoinType::Cross | JoinType::AsOf) if is_natural => return self.stop(),
            None => return Ok(None),
            Some(kind) => kind,
        };
        let qual = if is_natural { JoinQual::Natural } else { JoinQual::None };
        let (right, end) = (self.table_primary()?, self.tokens[self.next - 1].end());
        let mut step = Step { kind, right, match_condition: None, qual, location, end };
        if kind == JoinType::AsOf {
            step.match_condition = Some(self.expect("MATCH_CONDITION", |parser| parser.parenthesized(Self::expr))?);
            if self.sees_join_qual() {
                step.qual = self.join_qual()?;
            }
        }
        Ok(Some(step))
    }

    fn sees_join_qual(&self) -> bool {
        self.sees_any(&["ON", "USING"]) && !self.sees_any(&["ON CONFLICT (", "ON CONFLICT DO", "ON CONFLICT ON"])
    }

    /// As an extension, a column of USING may have a qualifier, which means nothing.
    fn join_qual(&mut self) -> Result<JoinQual> {
        if !self.eat("USING") {
            return self.expect("ON", Self::expr).map(JoinQual::On);
        }
        let columns = self.enclosed(|parser| Ok(parser.qualified_name()?.last().clone()))?;
        Ok(former::using(columns, self.after("AS", Self::ident)?))
    }

    fn table_primary(&mut self) -> Result<TableRef> {
        let lateral = self.eat("LATERAL");
        if self.sees_subquery() {
            return Ok(TableRef::RangeSubselect { lateral, query: self.subquery()?, alias: self.alias()? });
        }
        if !lateral && self.sees("(") {
            return self.parenthesized_join();
        }
        if self.eat("ROWS FROM") {
            let functions = self.enclosed(Self::range_function)?;
            return Ok(TableRef::RowsFrom { functions, ordinality: self.eat("WITH ORDINALITY"), alias: self.alias()? });
        }
        let is_call = self.sees_at(self.name_length(), "(") && !self.sees("ONLY");
        if lateral || is_call || self.peek().is_any(VALUE_FUNCTIONS) {
            return Ok(TableRef::RangeFunction(Box::new(self.range_function()?)));
        }
        let mut relation = Box::new(self.relation_expr()?);
        relation.shows_changes = self.eat("FOR SYSTEM_TIME CHANGES SINCE");
        relation.as_of =
            if relation.shows_changes { Some(self.expr()?) } else { self.expr_after("FOR SYSTEM_TIME AS OF")? };
        relation.alias = self.alias()?;
        self.skip_table_hints()?;
        Ok(match self.table_sample()? {
            Some(percentage) => {
                let has_seed = self.sees("REPEATABLE (") && self.eat("REPEATABLE");
                let seed = has_seed.then(|| self.parenthesized(Self::signed_number)).transpose()?;
                TableRef::RangeTableSample { relation, percentage, seed }
            }
            None => TableRef::RangeVar(relation),
        })
    }

    fn parenthesized_join(&mut self) -> Result<TableRef> {
        let mut table = self.parenthesized(Self::table_ref)?;
        let inner = match &mut table {
            TableRef::JoinExpr(join) => &mut join.alias,
            TableRef::RowsFrom { alias, .. } => alias,
            _ => return self.stop(),
        };
        // As an extension, an alias may rename what has one already.
        if let Some(mut outer) = self.alias()? {
            outer.columns.extend(inner.take().into_iter().flat_map(|inner| inner.columns).skip(outer.columns.len()));
            *inner = Some(outer);
        }
        Ok(table)
    }

    /// `ONLY t` leaves the partitions out. `t *` includes them, as `t` does.
    pub(super) fn relation_expr(&mut self) -> Result<RangeVar> {
        let (only, name) = (self.eat("ONLY"), self.qualified_name()?);
        self.eat("*");
        Ok(RangeVar { only, ..RangeVar::named(name) })
    }

    pub(super) fn alias(&mut self) -> Result<Option<Alias>> {
        let is_bare = self.sees_label() && !self.peek().is_any(JOIN_STARTS) && !self.sees_any(AFTER_RELATION);
        let is_qualify = self.sees("QUALIFY") && AFTER_ALIAS.iter().any(|phrase| self.sees_at(1, phrase));
        if !(self.eat("AS") || is_bare || is_qualify) {
            return Ok(None);
        }
        Ok(Some(Alias { name: self.ident()?, columns: self.enclosed_if_any(Self::alias_column)? }))
    }

    pub(super) fn alias_column(&mut self) -> Result<AliasColumn> {
        Ok(AliasColumn { name: self.ident()?, type_name: self.peek().is_name().then(|| self.type_name()).transpose()? })
    }

    pub(super) fn skip_table_hints(&mut self) -> Result<()> {
        if self.sees_at(1, "(") && self.eat("WITH") {
            self.enclosed(|parser| if parser.sees_any(TABLE_HINTS) { parser.expr() } else { parser.stop() })?;
        }
        Ok(())
    }

    /// The percentage of TABLESAMPLE. All methods choose each row by itself.
    fn table_sample(&mut self) -> Result<Option<Expr>> {
        self.refuse_clause(&["SAMPLE"], "Write TABLESAMPLE.")?;
        if !self.eat("TABLESAMPLE") {
            return Ok(None);
        }
        self.eat_any(&["BERNOULLI", "SYSTEM", "ROW", "BLOCK"]);
        if self.peek().is_name() {
            return self.stop();
        }
        let (is_enclosed, percentage) = (self.eat("("), self.expr()?);
        self.eat("PERCENT");
        if !is_enclosed || self.eat(")") { Ok(Some(percentage)) } else { self.stop() }
    }

    fn range_function(&mut self) -> Result<RangeFunction> {
        let may_be_bare = self.peek().is_any(VALUE_FUNCTIONS);
        let call = if let Some(ExprKind::FuncCall(call)) = self.keyword_call()? {
            *call
        } else if self.sees("CAST (") {
            let name = QualifiedName(vec![Ident::new("coalesce")]);
            FuncCall::new(name, vec![FuncArg::positional(self.expr()?)])
        } else {
            let mut call = FuncCall::new(self.qualified_name()?, Vec::new());
            if !may_be_bare || self.sees("(") {
                self.parenthesized(|parser| parser.arguments(&mut call))?;
            }
            call
        };
        let ordinality = self.eat("WITH ORDINALITY");
        let alias = match self.sees_at(1, "(") && self.eat("AS") {
            true => Some(Alias { name: call.name.last().clone(), columns: self.enclosed(Self::alias_column)? }),
            false => self.alias()?,
        };
        Ok(RangeFunction { call, ordinality, alias })
    }
}
