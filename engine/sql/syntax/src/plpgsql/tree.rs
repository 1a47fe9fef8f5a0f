//! A PL/pgSQL block as a tree. Its nodes are named after those of PostgreSQL's grammar, and their locations are in the block's text.

use super::Sql;
use crate::ast::{Expr, FetchDirection, Location, QualifiedName, TypeName};
use proto::Result;
use std::sync::Arc;

/// A variable, with the label of its block before it or a field after it. `$1` names an argument.
pub type Name = Vec<String>;

/// An expression that cannot be read fails only when it is reached.
pub type Expression = Result<Arc<Expr>>;

#[derive(Debug, Clone, Default)]
pub struct Block {
    pub label: Option<String>,
    pub declared: Vec<DeclStmt>,
    pub body: Vec<Stmt>,
    /// What EXCEPTION does: names of conditions, and the statements for them.
    pub handlers: Vec<(Vec<String>, Vec<Stmt>)>,
    /// What `#variable_conflict` says before the outermost block.
    pub preferred: Option<Preferred>,
}

#[derive(Debug, Clone)]
pub enum Preferred {
    Variable,
    Column,
}

#[derive(Debug, Clone)]
pub struct DeclStmt {
    pub name: String,
    pub kind: DeclKind,
    pub location: Location,
}

#[derive(Debug, Clone)]
pub enum DeclKind {
    Variable { ty: VariableType, value: Option<Expression>, not_null: bool },
    Alias { of: Name },
    Cursor { scrollable: Option<bool>, arguments: Vec<(String, VariableType)>, query: Sql },
}

#[derive(Debug, Clone)]
pub enum VariableType {
    /// A type, or a table that stands for the type of its rows.
    Named(Result<Arc<TypeName>>),
    /// `type COLLATE name`.
    Collated(Box<VariableType>, QualifiedName),
    /// `table%ROWTYPE`.
    RowOf(Name),
    /// `variable%TYPE` or `table.column%TYPE`.
    Like(Name),
    /// The variable has the columns of whatever it is given.
    Record,
    /// The type of the initial value.
    Inferred,
}

#[derive(Debug, Clone)]
pub struct Stmt {
    pub kind: StmtKind,
    pub location: Location,
}

#[derive(Debug, Clone)]
pub enum StmtKind {
    Block(Block),
    Assign {
        variable: Name,
        value: Expression,
    },
    /// `target` is the variable with subscripts, and perhaps with fields after them.
    AssignPart {
        variable: Name,
        target: Expression,
        value: Expression,
    },
    /// Conditions with what they guard. ELSE has no condition.
    If(Vec<(Option<Expression>, Vec<Stmt>)>),
    Loop {
        label: Option<String>,
        head: Box<LoopControl>,
        body: Vec<Stmt>,
    },
    /// EXIT or CONTINUE. Without a label it means the innermost loop.
    Exit {
        exits: bool,
        label: Option<String>,
        when: Option<Expression>,
    },
    /// With the value of a function.
    Return(Option<Expression>),
    /// One more row of the function's: a value, or what its columns are now.
    ReturnNext(Option<Expression>),
    ReturnQuery(Query),
    /// Variables, and what each is told of the error that was caught.
    GetStackedDiag(Vec<(Name, String)>),
    Raise {
        level: String,
        format: String,
        args: Vec<Expression>,
        code: Option<String>,
        /// Of USING: `detail`, `hint`, and an `errcode` that is no constant, with their expressions.
        options: Vec<(String, Expression)>,
    },
    /// The error that was caught.
    RaiseAgain,
    ExecSql {
        query: Query,
        into: Vec<Name>,
        strict: bool,
    },
    GetDiag(Name),
    /// OPEN of a cursor that was declared with its query.
    Open(CursorCall),
    OpenFor {
        cursor: Name,
        scrollable: Option<bool>,
        query: Query,
    },
    /// MOVE has no targets. The value of `count` takes the place of the number in `direction`.
    Fetch {
        cursor: Name,
        direction: FetchDirection,
        count: Option<Expression>,
        into: Vec<Name>,
    },
    Close(Name),
    /// COMMIT or ROLLBACK, perhaps AND CHAIN.
    EndTransaction {
        commits: bool,
        chain: bool,
    },
}

#[derive(Debug, Clone)]
pub enum Query {
    Sql(Sql),
    /// An expression whose value is the statement, and its parameters.
    Text(Expression, Vec<Expression>),
}

/// What stands before LOOP.
#[derive(Debug, Clone)]
pub enum LoopControl {
    While(Option<Expression>),
    /// `bounds` are the first value, the last value and the step.
    ForI {
        variable: String,
        reverse: bool,
        bounds: Box<[Expression; 3]>,
    },
    ForS {
        into: Vec<Name>,
        query: Query,
    },
    ForC {
        record: String,
        call: CursorCall,
    },
    /// FOREACH over parts of an array that have `slice` dimensions.
    ForEachA {
        into: Vec<Name>,
        slice: usize,
        array: Expression,
    },
}

/// A bound cursor with its arguments, which may have names.
#[derive(Debug, Clone)]
pub struct CursorCall {
    pub cursor: Name,
    pub arguments: Vec<(Option<String>, Expression)>,
}

impl Block {
    /// The `n` of the first `FOREACH variable SLICE n`, for a variable that is declared outside of the block.
    pub fn slice_into(&self, variable: &str) -> Option<usize> {
        if self.declared.iter().any(|own| own.name == variable && matches!(own.kind, DeclKind::Variable { .. })) {
            return None;
        }
        let handlers = self.handlers.iter().flat_map(|(_, stmts)| stmts);
        self.body.iter().chain(handlers).find_map(|stmt| stmt.slice_into(variable))
    }
}

impl Stmt {
    fn slice_into(&self, variable: &str) -> Option<usize> {
        let within = |stmts: &[Stmt]| stmts.iter().find_map(|stmt| stmt.slice_into(variable));
        match &self.kind {
            StmtKind::Block(block) => block.slice_into(variable),
            StmtKind::If(branches) => branches.iter().find_map(|(_, stmts)| within(stmts)),
            StmtKind::Loop { head, body, .. } => match &**head {
                LoopControl::ForEachA { into, slice, .. } if *slice > 0 && into.concat() == [variable] => Some(*slice),
                _ => within(body),
            },
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plpgsql::parse_block;

    fn head(text: &str) -> LoopControl {
        match parse_block(&format!("BEGIN FOR i IN {text} LOOP END LOOP; END")).unwrap().body.remove(0).kind {
            StmtKind::Loop { head, .. } => *head,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_two_points_outside_quotes_and_comments_make_a_range() {
        for (text, expected) in [("1..3", "1 3 1"), ("r.a..5 BY\n2", "r.a 5 2"), ("1.._n", "1 _n 1")] {
            let LoopControl::ForI { bounds, .. } = head(text) else { panic!("{text}") };
            assert_eq!((*bounds).map(|bound| bound.unwrap().kind.to_string()).join(" "), expected);
        }
        assert!(matches!(head("SELECT $$..$$ /* ... */, 1"), LoopControl::ForS { .. }));
    }
}
