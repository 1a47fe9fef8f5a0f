//! The arguments and variables of a routine, which are the outermost scope of its statements.

use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use tree::{Expr, ExprKind, RelationName, StoredBody};
use types::{Collation, DomainRef, PgType};

/// Names for the parameters of a statement: the variable at position `i` is `Parameter(i)`. A later one hides an earlier one.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Variables {
    pub all: Vec<Variable>,
    /// Those of the parameters, by position. Missing entries mean none. A prepared statement may have some without any variables.
    pub domains: Vec<Domains>,
    pub conflict: Conflict,
    /// The positions of the arrays whose subscripts begin at 0, as those of `TG_ARGV` do.
    pub zero_based: Vec<usize>,
    /// How many of them `$1 …` may name, if not all.
    pub numbered_count: Option<usize>,
    /// The position of each alias, and that of the variable which it stands for.
    pub aliases: Vec<(usize, usize)>,
    /// The transition tables of a trigger. They hide the catalog's relations of their names.
    pub tables: Vec<(String, RelationName)>,
    /// Those of the columns of the transition tables.
    pub table_collations: Vec<Option<Collation>>,
    pub meaning: Meaning,
}

/// Where a statement of a routine gets its meaning from.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Meaning {
    /// Its text is bound now.
    #[default]
    Written,
    /// Its text is bound now, to be stored. The defaults of columns are left open.
    ToStore,
    /// It was bound when the routine was created, and its text only tells what kind of statement it is.
    Stored {
        body: StoredBody,
        position: usize,
        /// A query need not go beyond its first row.
        wants_one_row: bool,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Variable {
    /// The name of its routine, or the label of its block.
    pub qualifier: Option<String>,
    /// Empty for one that has no name, or is out of scope.
    pub name: String,
    /// A record is a [`PgType::Composite`].
    pub ty: PgType,
}

/// The domains and collations that a variable, an argument or a result is declared with.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Domains {
    pub whole: Option<DomainRef>,
    /// Those of the fields of a [`PgType::Composite`]. It is empty if none has one. A named type knows those of its own fields.
    pub fields: Vec<Option<DomainRef>>,
    /// The fields are certain to have passed their constraints, as those of NEW and OLD are.
    pub have_fields_passed: bool,
    /// One for a text, or one for each field of a [`PgType::Composite`]. It is empty if there is none but that of `whole`.
    pub collations: Vec<Option<Collation>>,
}

/// What a name means that both a column and a variable have.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum Conflict {
    /// As in SQL functions.
    #[default]
    UseColumn,
    UseVariable,
    /// As in PL/pgSQL.
    Error,
}

impl Variables {
    pub const NONE: &'static Variables = &Variables {
        all: Vec::new(),
        domains: Vec::new(),
        conflict: Conflict::UseColumn,
        zero_based: Vec::new(),
        numbered_count: None,
        aliases: Vec::new(),
        tables: Vec::new(),
        table_collations: Vec::new(),
        meaning: Meaning::Written,
    };

    /// Whether a statement with these is like one that a client has sent.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.tables.is_empty() && matches!(self.meaning, Meaning::Written)
    }

    pub(crate) fn table(&self, schema: Option<&str>, name: &str) -> Option<&RelationName> {
        self.tables.iter().find(|(own, _)| schema.is_none() && own == name).map(|(_, rows)| rows)
    }

    /// The variable that the name begins with, and the parts that are left: its fields.
    pub(crate) fn find<'a>(&self, parts: &'a [String]) -> Option<(Expr, &'a [String])> {
        self.all.iter().enumerate().rev().find_map(|(at, variable)| {
            let fields = match parts {
                [first, second, rest @ ..]
                    if variable.qualifier.as_ref() == Some(first) && variable.name == *second =>
                {
                    rest
                }
                [first, rest @ ..] if variable.name == *first => rest,
                _ => return None,
            };
            let at = self.aliases.iter().find(|(alias, _)| *alias == at).map_or(at, |(_, of)| *of);
            let variable = &self.all[at];
            let has_fields = variable.ty.row_fields().is_some();
            (fields.is_empty() || has_fields).then(|| (Expr::new(variable.ty.clone(), ExprKind::Parameter(at)), fields))
        })
    }
}

impl Domains {
    pub fn of(whole: Option<DomainRef>) -> Domains {
        Domains { whole, ..Domains::default() }
    }

    pub fn of_fields(fields: impl Iterator<Item = Option<DomainRef>> + Clone) -> Domains {
        let has_any = fields.clone().any(|domain| domain.is_some());
        Domains { fields: if has_any { fields.collect() } else { Vec::new() }, ..Domains::default() }
    }

    pub fn with_collations(self, all: impl IntoIterator<Item = Option<Collation>>) -> Domains {
        let all = all.into_iter().collect::<Vec<_>>();
        Domains { collations: if all.iter().any(Option::is_some) { all } else { Vec::new() }, ..self }
    }

    /// For a variable of the type `ty`, in a routine whose call has passed this collation.
    pub fn called_in(self, passed: Option<Collation>, ty: &PgType) -> Domains {
        if passed.is_some() && ty.is_collatable() { self.with_collations([passed]) } else { self }
    }

    pub fn field(&self, position: usize) -> Option<DomainRef> {
        self.fields.get(position).copied().flatten()
    }

    pub fn is_empty(&self) -> bool {
        self.whole.is_none() && self.fields.is_empty() && self.collations.is_empty()
    }

    /// What is left to check in a value that has the domains `given`. A field that has its domain already passes, even if an outer
    /// join has made it NULL.
    pub fn unmet_by(&self, given: &Domains) -> Domains {
        let fields = self.fields.iter().enumerate().map(|(at, own)| own.filter(|_| *own != given.field(at)));
        Domains { whole: self.whole, ..Domains::of_fields(fields) }
    }
}

impl Binder<'_> {
    /// The value of a name of one or more parts: a column, a whole row, or a variable.
    pub(crate) fn name(&mut self, parts: Vec<String>) -> Result<Expr> {
        let variables = self.environment.variables;
        let Some((variable, fields)) = variables.find(&parts) else {
            if let [record, _, ..] = &parts[..]
                && variables.find(&parts[..1]).is_some_and(|(variable, _)| variable.ty == PgType::Record)
                && !self.has_relation(&parts[..1])
            {
                let message = format!("record \"{record}\" is not assigned yet");
                return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            return self.column(parts);
        };
        match variables.conflict {
            Conflict::UseColumn if self.has_column(&parts)? => return self.column(parts),
            Conflict::Error if self.has_column(&parts)? => {
                let error = errors::ambiguous_column(format!("column reference \"{}\" is ambiguous", parts.join(".")));
                return Err(error.detail("It could refer to either a PL/pgSQL variable or a table column."));
            }
            _ => {}
        }
        fields.iter().zip(&parts[parts.len() - fields.len() - usize::from(!fields.is_empty())..]).try_fold(
            variable,
            |record, (field, name)| match &record.ty {
                PgType::Composite(own) if own.iter().all(|(own, _)| own != field) => {
                    Err(errors::undefined_column(format!("record \"{name}\" has no field \"{field}\"")))
                }
                _ => self.field(record, field),
            },
        )
    }

    /// The record variable that `name.*` means, where no relation has the name.
    pub(crate) fn record_named(&self, parts: &[String]) -> Option<Expr> {
        let (record, []) = self.environment.variables.find(parts)? else { return None };
        (record.ty.row_fields().is_some() && !self.has_relation(parts)).then_some(record)
    }
}
