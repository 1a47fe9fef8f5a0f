//! A function in PL/pgSQL as one expression, so that it can be called for each row, on the nodes too. That takes a function
//! which only computes: variables, `IF`, `CASE`, `RETURN`, `RAISE EXCEPTION`, and `SELECT … INTO` one variable.
//!
//! A variable is replaced by the expression it was last given, and what follows an `IF` is written into each of its branches.

use super::bound;
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::expression::{any_part, calls_over_rows, calls_volatile, keep_argument_names};
use crate::sql::session::parse::procedure::{Block, Query as Asked, Step, parse_block};
use crate::sql::session::parse::{Command, fold, parse};
use crate::sql::session::procedure::code_of;
use crate::sql::session::write::parsed_expr;
use catalog::{CatalogState, FunctionDef};
use engine::PgType;
use engine::functions::RAISE_ERROR;
use proto::{Error, Result};
use sqlparser::ast::{Expr, Query, Select, SelectItem, SetExpr, Statement, TableFactor, Value, Visitor, VisitorMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use syntax::walk::{visit, visit_mut};
use syntax::{literal, print};

/// Of all expressions that are made on the way.
const TEXT_BYTES_MAX: usize = 256 << 10;
/// Of `IF`s on one path through the function.
const DEPTH_MAX: usize = 40;

/// By name: the type, and the value as SQL text.
type Variables = BTreeMap<String, (String, String)>;

/// Whether `query` may find one.
pub(super) fn is_candidate(def: &FunctionDef) -> bool {
    let is_value = !def.is_procedure && !def.is_trigger && !def.returns_set && !def.has_out && def.columns.len() == 1;
    def.language == "plpgsql" && is_value && !def.has_environment()
}

/// As `bound` gives it for a function in SQL.
///
/// # Errors
/// `0A000` for a function that does more; of names and types in it.
pub(super) async fn query(session: &mut Session, catalog: &CatalogState, def: &FunctionDef) -> Result<Query> {
    let value = Inliner { session, catalog, def, bytes: 0 }.function()?;
    let body = format!("SELECT {value}");
    let mut def = FunctionDef { body, ..def.clone() };
    def.arguments.iter_mut().for_each(|argument| argument.name.clear());
    bound(session, &def).await
}

pub(super) fn refusal(def: &FunctionDef) -> Error {
    Error::unsupported(format!("a call of {} for each row", def.signature())).hint(
        "A function that loops, writes or catches errors may get constants if it is STABLE or IMMUTABLE, and anything in a \
         SELECT without FROM.",
    )
}

struct Inliner<'a> {
    session: &'a Session,
    catalog: &'a CatalogState,
    def: &'a FunctionDef,
    bytes: usize,
}

impl Inliner<'_> {
    fn function(&mut self) -> Result<String> {
        let block = parse_block(&self.def.body)?;
        let mut variables = Variables::from([("found".to_owned(), ("boolean".to_owned(), "false".to_owned()))]);
        for (at, argument) in self.def.arguments.iter().enumerate() {
            variables.insert(argument.name.clone(), (argument.ty.in_sql(), format!("${}", at + 1)));
        }
        self.block(&block, &[], variables, 0)
    }

    /// `rest` comes behind it.
    fn block(&mut self, block: &Block, rest: &[&Step], mut variables: Variables, depth: usize) -> Result<String> {
        self.require(block.handlers.is_empty())?;
        for declared in &block.declared {
            // A cast to a text of limited length would cut where an assignment fails.
            let ty = declared.ty.to_lowercase();
            let is_limited =
                (ty.contains("char") || ty.contains("bit")) && !["varchar", "character varying"].contains(&&*ty);
            // It stays known behind its block, so it must not hide anything there.
            let hides = variables.contains_key(&declared.name) || (depth > 0 && !ty.is_empty());
            self.require(ty != "record" && !ty.contains('%') && !is_limited && !hides && !declared.not_null)?;
            let value = self.read(declared.value.as_deref().unwrap_or("NULL"), &variables)?;
            variables.insert(declared.name.clone(), (declared.ty.clone(), String::new()));
            self.assign(&mut variables, &declared.name, &value)?;
        }
        self.value(&block.body.iter().chain(rest.iter().copied()).collect::<Vec<_>>(), variables, depth)
    }

    fn require(&self, holds: bool) -> Result<()> {
        if holds { Ok(()) } else { Err(refusal(self.def)) }
    }

    /// What the function returns when these steps are all that is left of it.
    fn value(&mut self, steps: &[&Step], mut variables: Variables, depth: usize) -> Result<String> {
        self.require(depth <= DEPTH_MAX)?;
        for (at, step) in steps.iter().enumerate() {
            match step {
                Step::Assign { variable, value } => {
                    let value = self.read(value, &variables)?;
                    self.assign(&mut variables, variable, &value)?;
                }
                Step::Run { query: Asked::Sql(sql), into, strict: false } if into.len() == 1 => {
                    self.require(is_select(sql)?)?;
                    let query = self.read(sql, &variables)?;
                    self.assign(&mut variables, &into[0], &format!("(SELECT c FROM {query} AS q (c) LIMIT 1)"))?;
                    self.assign(&mut variables, "found", &format!("EXISTS {query}"))?;
                }
                Step::Block(block) => return self.block(block, &steps[at + 1..], variables, depth + 1),
                Step::If(branches) => {
                    let (rest, mut case) = (&steps[at + 1..], String::from("CASE"));
                    for (condition, own) in branches {
                        let path = own.iter().chain(rest.iter().copied()).collect::<Vec<_>>();
                        let value = self.value(&path, variables.clone(), depth + 1)?;
                        if condition == "true" && case.len() > "CASE".len() {
                            return Ok(format!("{case} ELSE {value} END"));
                        }
                        case += &format!(" WHEN CAST({} AS boolean) THEN {value}", self.read(condition, &variables)?);
                    }
                    return Ok(format!("{case} ELSE {} END", self.value(rest, variables, depth + 1)?));
                }
                Step::Return(Some(value)) => {
                    return Ok(format!("CAST({} AS {})", self.read(value, &variables)?, self.returned().in_sql()));
                }
                Step::Raise { level, format, args, code, options } if level == "EXCEPTION" && options.is_empty() => {
                    let mut args = args.iter();
                    let mut parts = Vec::new();
                    // `%%` is one that stands for itself.
                    for (at, text) in format.replace("%%", "\0").split('%').enumerate() {
                        if at > 0 {
                            let value = self.read(args.next().ok_or_else(|| refusal(self.def))?, &variables)?;
                            parts.push(format!("CASE WHEN {value} IS NULL THEN '<NULL>' ELSE concat({value}) END"));
                        }
                        parts.push(literal(&text.replace('\0', "%")));
                    }
                    return Ok(self.failure(code_of(code.as_deref()).as_str(), &parts.join(" || ")));
                }
                _ => return Err(refusal(self.def)),
            }
        }
        Ok(self.failure("2F005", "'control reached end of function without RETURN'"))
    }

    fn returned(&self) -> &PgType {
        &self.def.columns[0].1
    }

    fn failure(&self, code: &str, message: &str) -> String {
        let code = literal(code);
        format!("CAST({RAISE_ERROR}({code}, {message}) AS {})", self.returned().in_sql())
    }

    /// The value is computed wherever the variable is read, so it must be the same each time.
    fn assign(&mut self, variables: &mut Variables, name: &str, value: &str) -> Result<()> {
        let is_volatile = |part: &Expr| {
            let Expr::Function(call) = part else { return false };
            let mut own = self.catalog.functions(&self.session.database);
            own.any(|def| def.volatility == 'v' && def.name == object_name(&call.name).1)
        };
        let expr = parsed_expr(value)?;
        self.require(!calls_volatile(&expr) && !any_part(&expr, is_volatile))?;
        let (ty, known) = variables.get_mut(name).ok_or_else(|| refusal(self.def))?;
        *known = if ty.is_empty() { value.to_owned() } else { format!("CAST({value} AS {ty})") };
        Ok(())
    }

    /// In parentheses, with the values of the variables in their places.
    fn read(&mut self, text: &str, variables: &Variables) -> Result<String> {
        let mut expr = parsed_expr(&format!("({text})")).map_err(|_| refusal(self.def))?;
        let is_itself =
            |part: &Expr| matches!(part, Expr::Function(call) if object_name(&call.name).1 == self.def.name);
        self.require(!any_part(&expr, is_itself) && !calls_over_rows(&expr))?;
        let mut columns = Columns { inliner: self, names: BTreeSet::new() };
        let is_known = visit(&expr, &mut columns).is_continue();
        let mut values = Values { def: self.def, variables, columns: columns.names, bytes: self.bytes + text.len() };
        self.require(is_known && visit_mut(&mut expr, &mut values).is_continue() && values.bytes <= TEXT_BYTES_MAX)?;
        self.bytes = values.bytes;
        Ok(print(&expr))
    }
}

fn is_select(sql: &str) -> Result<bool> {
    Ok(parse(sql)?.iter().all(|parsed| match &parsed.command {
        Command::Sql(Statement::Query(query)) => {
            matches!(*query.body, SetExpr::Select(_)) && query.with.is_none() && query.locks.is_empty()
        }
        _ => false,
    }))
}

/// The names that sub-queries give to columns: one that is a variable's, too, is ambiguous.
struct Columns<'a> {
    inliner: &'a Inliner<'a>,
    names: BTreeSet<String>,
}

impl Visitor for Columns<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let Inliner { session, catalog, .. } = self.inliner;
        let TableFactor::Table { name, alias, args: None, .. } = factor else { return ControlFlow::Break(()) };
        let Some(found) = session.find(catalog, &object_name(name)) else { return ControlFlow::Break(()) };
        self.names.extend(found.column_names().into_iter().map(|(_, name)| name));
        self.names.extend(alias.iter().flat_map(|alias| &alias.columns).map(|column| fold(&column.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                self.names.insert(fold(alias));
            }
        }
        ControlFlow::Continue(())
    }
}

struct Values<'a> {
    def: &'a FunctionDef,
    variables: &'a Variables,
    columns: BTreeSet<String>,
    bytes: usize,
}

impl VisitorMut for Values<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        keep_argument_names(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let arguments = &self.def.arguments;
        let name = match &*expr {
            Expr::Identifier(name)
                if self.columns.contains(&fold(name)) && self.variables.contains_key(&fold(name)) =>
            {
                return ControlFlow::Break(());
            }
            Expr::Identifier(name) => Some(fold(name)),
            Expr::CompoundIdentifier(parts) => match &parts[..] {
                [function, name] if fold(function) == self.def.name => Some(fold(name)),
                _ => None,
            },
            Expr::Value(value) => match &value.value {
                Value::Placeholder(place) => {
                    let at = place[1..].parse::<usize>().ok().and_then(|number| number.checked_sub(1));
                    at.and_then(|at| arguments.get(at)).map(|argument| argument.name.clone())
                }
                _ => None,
            },
            _ => None,
        };
        if let Some((_, value)) = name.filter(|name| !name.is_empty()).and_then(|name| self.variables.get(&name)) {
            self.bytes += value.len();
            match parsed_expr(value).ok().filter(|_| self.bytes <= TEXT_BYTES_MAX) {
                Some(value) => *expr = value,
                None => return ControlFlow::Break(()),
            }
        }
        ControlFlow::Continue(())
    }
}
