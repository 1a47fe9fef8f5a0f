//! A PL/pgSQL block as its statements, whose SQL stays text. `plpgsql` reads them.

pub use super::plpgsql::parse_block;

use super::{Command, parse};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, SelectItem, SetExpr, Statement};

/// A variable, with the label of its block before it or a field after it.
pub type Name = Vec<String>;

/// Reads an expression of a block. As in PostgreSQL, it is whatever a query may select, and the rest of that query may
/// follow: `max(n) FROM t`.
///
/// # Errors
/// `42601` for anything else.
pub fn parse_expression(text: &str) -> Result<Expr> {
    let statements = parse(&format!("SELECT ({text})"))
        .or_else(|error| parse(&format!("SELECT (SELECT {text})")).map_err(|_| Error { position: None, ..error }))?;
    if let Some(Command::Sql(Statement::Query(query))) = statements.into_iter().next().map(|parsed| parsed.command)
        && let SetExpr::Select(select) = *query.body
        && let Ok([SelectItem::UnnamedExpr(expr)]) = <[SelectItem; 1]>::try_from(select.projection)
        && select.from.is_empty()
    {
        return Ok(expr);
    }
    Err(Error::new(SqlState::SYNTAX_ERROR, format!("syntax error in the expression \"{text}\"")))
}

/// Reads the name of a type, as the NULL of that type.
///
/// # Errors
/// `42601` for anything else.
pub fn parse_typed_null(ty: &str) -> Result<Expr> {
    parse_expression(&format!("CAST(NULL AS {ty})"))
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Block {
    pub label: Option<String>,
    pub declared: Vec<Declaration>,
    pub body: Vec<Step>,
    /// What EXCEPTION does: names of conditions, and the statements for them.
    pub handlers: Vec<(Vec<String>, Vec<Step>)>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Declaration {
    pub name: String,
    /// As it was written; `record` has the columns of what it is given. Empty: that of the value.
    pub ty: String,
    pub value: Option<String>,
    pub not_null: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    Block(Block),
    Assign {
        variable: Name,
        value: String,
    },
    /// Conditions with what they guard; the last may be `true`.
    If(Vec<(String, Vec<Step>)>),
    While {
        condition: String,
        body: Vec<Step>,
    },
    ForRange {
        variable: String,
        reverse: bool,
        bounds: [String; 2],
        by: String,
        body: Vec<Step>,
    },
    /// Over the rows of a query, or of a text that is one.
    ForRows {
        into: Vec<Name>,
        query: Query,
        body: Vec<Step>,
    },
    /// EXIT or CONTINUE, when the condition is true.
    Leave {
        ends_loop: bool,
        /// How many loops lie within the one that is meant.
        inner: usize,
        when: String,
    },
    /// With the value of a function.
    Return(Option<String>),
    /// One more row of the function's: a value, or what its columns are now.
    ReturnNext(Option<String>),
    ReturnQuery(Query),
    /// Variables, and what each is told of the error that was caught.
    Caught(Vec<(Name, String)>),
    Raise {
        level: String,
        format: String,
        args: Vec<String>,
        code: Option<String>,
        /// Of USING: `detail`, `hint`, and an `errcode` that is no constant, with their expressions.
        options: Vec<(String, String)>,
    },
    /// The error that was caught.
    RaiseAgain,
    Run {
        query: Query,
        into: Vec<Name>,
        strict: bool,
    },
    RowCount(Name),
    /// COMMIT or ROLLBACK, perhaps AND CHAIN.
    EndTransaction {
        commits: bool,
        chain: bool,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum Query {
    Sql(String),
    /// An expression whose value is the statement, and its parameters.
    Text(String, Vec<String>),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_becomes_its_statements() {
        let block = parse_block(
            "DECLARE n int := 1; r record; BEGIN \
             IF NOT EXISTS (SELECT 1 FROM t WHERE a = CASE WHEN true THEN 1 END) THEN CREATE TABLE t (a int); ELSE n := n + 1; END IF; \
             FOR i IN 1..3 LOOP INSERT INTO t SELECT i; EXIT WHEN i > 1; END LOOP; \
             SELECT count(*) INTO n FROM t; \
             EXCEPTION WHEN duplicate_table OR unique_violation THEN RAISE NOTICE 'x %', n; END",
        )
        .unwrap();
        assert_eq!(
            block.declared[0],
            Declaration { name: "n".into(), ty: "int".into(), value: Some("1".into()), not_null: false }
        );
        let Step::If(branches) = &block.body[0] else { panic!("{block:?}") };
        assert_eq!(branches.len(), 2);
        let Step::ForRange { bounds, body, .. } = &block.body[1] else { panic!("{block:?}") };
        assert_eq!((bounds, body.len()), (&["1".to_owned(), "3".to_owned()], 2));
        let query = Query::Sql("SELECT count(*) FROM t".into());
        assert_eq!(block.body[2], Step::Run { query, into: vec![vec!["n".into()]], strict: false });
        assert_eq!(block.handlers[0].0, ["duplicate_table", "unique_violation"]);
        assert_eq!(parse_block("BEGIN OPEN c; END").unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED);
        assert_eq!(parse_block("BEGIN IF true THEN").unwrap_err().code, SqlState::SYNTAX_ERROR);
    }
}
