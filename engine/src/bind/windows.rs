//! Named windows: `OVER w` and `OVER (w ORDER BY …)` become the windows they mean, so that later steps meet one form only.
//!
//! The parser knows no EXCLUDE of frames. A window that has one comes with the exclusion behind its name, even if it has no
//! other ([`Exclusion::named`]), and hands it on to the functions over it.

use super::scope::{folded, quoted, relation_name};
use crate::functions::FUNCTIONS;
use crate::functions::excluded::Exclusion;
use crate::semantics::output_name;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, NamedWindowDefinition,
    NamedWindowExpr, ObjectName, OrderBy, Query, Select, Value, VisitorMut, WindowFrameBound, WindowSpec, WindowType,
};
use std::ops::ControlFlow;
use syntax::walk;

/// Spells out the windows of a SELECT and its ORDER BY.
///
/// # Errors
/// `42704` for an unknown name, `42P20` for a window that says again what the one it is based on says.
pub(super) fn spell_out(select: &mut Select, order_by: Option<&mut OrderBy>) -> Result<()> {
    let mut windows = Windows { named: Vec::new(), query_depth: 0 };
    for NamedWindowDefinition(name, definition) in std::mem::take(&mut select.named_window) {
        let name = folded(&name);
        if windows.named.iter().any(|(other, _)| *other == name) {
            return Err(invalid(format!("window \"{name}\" is already defined")));
        }
        let window = match definition {
            NamedWindowExpr::NamedWindow(base) => windows.find(&folded(&base))?.clone(),
            NamedWindowExpr::WindowSpec(window) => windows.complete(window)?,
        };
        windows.named.push((name, window));
    }
    let visited = match walk::visit_mut(&mut select.projection, &mut windows) {
        ControlFlow::Continue(()) => {
            order_by.map_or(ControlFlow::Continue(()), |keys| walk::visit_mut(keys, &mut windows))
        }
        error => error,
    };
    match visited {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Windows {
    named: Vec<(String, WindowSpec)>,
    /// Sub-queries have windows of their own.
    query_depth: usize,
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::new("42P20"), message)
}

impl Windows {
    fn find(&self, name: &str) -> Result<&WindowSpec> {
        let found = self.named.iter().find(|(known, _)| known == name).map(|(_, window)| window);
        found.ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist")))
    }

    /// With the partitions and the order of the window it is based on.
    fn complete(&self, window: WindowSpec) -> Result<WindowSpec> {
        let Some(name) = window.window_name.as_ref().map(folded) else { return Ok(window) };
        let (name, exclusion) = match Exclusion::ALL.iter().find(|it| name == it.named(output_name(&name))) {
            Some(exclusion) => (output_name(&name).to_owned(), Some(quoted(exclusion.named("")))),
            None => (name, None),
        };
        if name.is_empty() {
            return Ok(WindowSpec { window_name: exclusion, ..window });
        }
        let base = self.find(&name)?;
        if !window.partition_by.is_empty() {
            return Err(invalid(format!("cannot override PARTITION BY clause of window \"{name}\"")));
        }
        if !window.order_by.is_empty() && !base.order_by.is_empty() {
            return Err(invalid(format!("cannot override ORDER BY clause of window \"{name}\"")));
        }
        if base.window_frame.is_some() {
            return Err(invalid(format!("cannot copy window \"{name}\" because it has a frame clause")));
        }
        let order_by = if window.order_by.is_empty() { base.order_by.clone() } else { window.order_by };
        Ok(WindowSpec { window_name: exclusion, partition_by: base.partition_by.clone(), order_by, ..window })
    }
}

/// The planner knows `*` as an argument of its own `count` only.
fn count_rows(args: &mut FunctionArguments) {
    let FunctionArguments::List(list) = args else { return };
    if let [FunctionArg::Unnamed(all @ FunctionArgExpr::Wildcard)] = list.args.as_mut_slice() {
        *all = FunctionArgExpr::Expr(Expr::value(Value::Boolean(true)));
    }
}

fn is_parameter(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(value.value, Value::Placeholder(_)),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_parameter(inner),
        _ => false,
    }
}

fn has_parameter_as_distance(window: &WindowSpec) -> bool {
    let Some(frame) = &window.window_frame else { return false };
    std::iter::once(&frame.start_bound).chain(&frame.end_bound).any(|bound| match bound {
        WindowFrameBound::Preceding(Some(distance)) | WindowFrameBound::Following(Some(distance)) => {
            is_parameter(distance)
        }
        _ => false,
    })
}

/// A parameter that counts rows or groups is an integer. The planner would take it for text.
fn type_count(call: &mut Function) {
    let position = match relation_name(&call.name).as_ref().map(|(_, name)| name.as_str()) {
        Some("lag" | "lead" | "nth_value") => 1,
        Some("ntile") => 0,
        _ => return,
    };
    if let FunctionArguments::List(list) = &mut call.args
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(count))) = list.args.get_mut(position)
        && is_parameter(count)
    {
        let expr = Box::new(count.clone());
        *count = Expr::Cast { kind: CastKind::Cast, expr, data_type: DataType::Integer(None), format: None };
    }
}

impl VisitorMut for Windows {
    type Break = Error;

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Error> {
        self.query_depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Error> {
        self.query_depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
        if self.query_depth > 0 {
            return ControlFlow::Continue(());
        }
        let window = match call.over.take() {
            Some(WindowType::NamedWindow(name)) => self.find(&folded(&name)).cloned(),
            Some(WindowType::WindowSpec(window)) => self.complete(window),
            None => return ControlFlow::Continue(()),
        };
        match window {
            Ok(window) if has_parameter_as_distance(&window) => {
                ControlFlow::Break(Error::unsupported("a parameter as the distance of a window frame"))
            }
            Ok(mut window) => {
                type_count(call);
                if let Some(exclusion) = window.window_name.take().map(|name| folded(&name))
                    && let Some((_, name)) = relation_name(&call.name)
                {
                    // The aggregate `nth_value` needs a constant, which it does not get over a frame.
                    let over_frames = FUNCTIONS.aggregate(&name).filter(|_| name != "nth_value");
                    let over_frames = over_frames.map(|function| function.name());
                    match over_frames {
                        Some(name) => {
                            call.name = ObjectName::from(vec![quoted(format!("{name}{exclusion}"))]);
                            count_rows(&mut call.args);
                        }
                        // `row_number` and its kin look at no frame.
                        None if !matches!(name.as_str(), "first_value" | "last_value" | "nth_value") => {}
                        None => {
                            return ControlFlow::Break(Error::unsupported(format!("{name} over a frame with EXCLUDE")));
                        }
                    }
                }
                call.over = Some(WindowType::WindowSpec(window));
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        }
    }
}
