//! Calls over windows, named windows, and frames.

use crate::Binder;
use crate::errors::{self, type_name, windowing};
use crate::scope::{Clause, Role};
use proto::{Error, Result, SqlState};
use syntax::ast::{self, CastForm, ExprKind as Form, FrameExclusion, Over, WindowDef};
use tree::signatures::Kind;
use tree::{Aggregate, Computed, Exclusion, Expr, Frame, FrameBound, FrameUnits, SortKey, Volatility, WindowCall};
use types::PgType;

impl Binder<'_> {
    /// The WINDOW clause.
    pub(crate) fn name_windows(&mut self, definitions: &[(ast::Ident, WindowDef)]) -> Result<()> {
        for (name, definition) in definitions {
            let name = name.value.clone();
            if self.level().named_windows.iter().any(|(other, _)| *other == name) {
                return Err(windowing(format!("window \"{name}\" is already defined")));
            }
            let window = self.completed(definition)?;
            self.level().named_windows.push((name, window));
        }
        Ok(())
    }

    fn named_window(&mut self, name: &str) -> Result<WindowDef> {
        let found = self.level().named_windows.iter().find(|(known, _)| known == name);
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist"));
        found.map(|(_, window)| window.clone()).ok_or_else(missing)
    }

    /// With the partitions and the order of the window that it is based on.
    fn completed(&mut self, window: &WindowDef) -> Result<WindowDef> {
        let mut window = window.clone();
        let Some(ast::Ident { value: name, .. }) = &window.base.take() else { return Ok(window) };
        let base = self.named_window(name)?;
        if !window.partition_by.is_empty() {
            return Err(windowing(format!("cannot override PARTITION BY clause of window \"{name}\"")));
        }
        if !window.order_by.is_empty() && !base.order_by.is_empty() {
            return Err(windowing(format!("cannot override ORDER BY clause of window \"{name}\"")));
        }
        if base.frame.is_some() {
            return Err(windowing(format!("cannot copy window \"{name}\" because it has a frame clause")));
        }
        window.partition_by = base.partition_by;
        window.order_by.extend(base.order_by);
        Ok(window)
    }

    /// The column that the innermost query computes for the call.
    pub(super) fn window_column(&mut self, call: Aggregate, ty: PgType, over: &Over) -> Result<Expr> {
        let clause = self.level().clause;
        if !matches!(clause, Clause::Select | Clause::Qualify) {
            return Err(windowing(format!("window functions are not allowed in {}", clause.name())));
        }
        if !call.order_by.is_empty() {
            return Err(errors::not_allowed("aggregate ORDER BY is not implemented for window functions")
                .hint("Put the ORDER BY into the OVER clause."));
        }
        if call.filter.is_some() && call.function.kind == Kind::Window {
            return Err(errors::not_allowed("FILTER is not implemented for non-aggregate window functions")
                .hint("Filter the rows in a subquery, or add the condition to PARTITION BY."));
        }
        let roles = self.roles_read(call.expressions(), self.depth());
        if roles.contains(&Role::Window) {
            return Err(windowing("window function calls cannot be nested"));
        }
        let window = self.window(call, over)?;
        let roles = self.roles_read(window.expressions(), self.depth());
        if roles.contains(&Role::Window) {
            return Err(windowing("window functions are not allowed in window definitions"));
        }
        if roles.iter().any(|role| matches!(role, Role::Set(_))) {
            return Err(errors::not_allowed("window function calls cannot contain set-returning function calls")
                .hint("Move the set-returning function into a LATERAL item of FROM, and use its column."));
        }
        self.unrepeatable_count += 1;
        let is_stable = window.expressions().iter().all(|expr| expr.volatility() != Volatility::Volatile);
        if let Some(known) = self.level().windows.iter().find(|known| is_stable && known.value == window) {
            return Ok(known.column.read());
        }
        let column = self.new_column(window.call.function.label(), ty, Role::Window);
        let value = column.read();
        self.level().windows.push(Computed { column, value: window });
        Ok(value)
    }

    fn window(&mut self, call: Aggregate, over: &Over) -> Result<WindowCall> {
        let written = match over {
            Over::Name(name) => self.named_window(&name.value)?,
            Over::Window(window) => self.completed(window)?,
        };
        let partition_by = written.partition_by.iter().map(|key| self.value(key)).collect::<Result<_>>()?;
        let order_by = self.sort_keys(&written.order_by)?;
        let frame = written.frame.as_ref().map(|frame| self.frame(frame, &order_by)).transpose()?;
        Ok(WindowCall { call, partition_by, order_by, frame })
    }

    fn frame(&mut self, written: &ast::FrameClause, keys: &[SortKey]) -> Result<Frame> {
        use ast::FrameBound::{CurrentRow, Following, Preceding};
        let end = written.end.as_ref().unwrap_or(&CurrentRow);
        let mistake = match (&written.start, end) {
            (Following(None), _) => Some("frame start cannot be UNBOUNDED FOLLOWING"),
            (_, Preceding(None)) => Some("frame end cannot be UNBOUNDED PRECEDING"),
            (CurrentRow, Preceding(_)) => Some("frame starting from current row cannot have preceding rows"),
            (Following(_), _) if written.end.is_none() => {
                Some("frame starting from following row cannot end with current row")
            }
            (Following(_), Preceding(_) | CurrentRow) => {
                Some("frame starting from following row cannot have preceding rows")
            }
            _ if written.units == ast::FrameUnits::Groups && keys.is_empty() => {
                Some("GROUPS mode requires an ORDER BY clause")
            }
            _ => None,
        };
        if let Some(mistake) = mistake {
            return Err(windowing(mistake));
        }
        let units = match written.units {
            ast::FrameUnits::Rows => FrameUnits::Rows,
            ast::FrameUnits::Range => FrameUnits::Range,
            ast::FrameUnits::Groups => FrameUnits::Groups,
        };
        let exclusion = written.exclusion.map(|exclusion| match exclusion {
            FrameExclusion::CurrentRow => Exclusion::CurrentRow,
            FrameExclusion::Group => Exclusion::Group,
            FrameExclusion::Ties => Exclusion::Ties,
        });
        let mut bound = |bound: &ast::FrameBound| match bound {
            CurrentRow => Ok(FrameBound::CurrentRow),
            Preceding(None) | Following(None) => Ok(FrameBound::Unbounded),
            Preceding(Some(offset)) => self.frame_offset(offset, written.units, keys).map(FrameBound::Preceding),
            Following(Some(offset)) => self.frame_offset(offset, written.units, keys).map(FrameBound::Following),
        };
        Ok(Frame { units, start: bound(&written.start)?, end: bound(end)?, exclusion })
    }

    fn frame_offset(&mut self, written: &ast::Expr, units: ast::FrameUnits, keys: &[SortKey]) -> Result<Expr> {
        // Earlier releases stored every quoted offset as an interval, whatever it is the distance of.
        let is_interval = |ty: &ast::TypeName| *ty == ast::TypeName::named(ast::QualifiedName::of(&["interval"]));
        let offset = match &written.kind {
            Form::TypeCast { arg, type_name, form: CastForm::Literal } if is_interval(type_name) => {
                self.expression(arg)?
            }
            _ => self.expression(written)?,
        };
        if !self.roles_read([&offset], self.depth()).is_empty() {
            return Err(errors::bad_reference(format!("argument of {units} must not contain variables")));
        }
        match (units, keys) {
            (ast::FrameUnits::Range, [key]) => {
                self.distance(offset, &key.expr.ty).or_else(|error| match &written.kind {
                    // As an extension, a constant is read without a cast that does not suit the key.
                    Form::TypeCast { arg, type_name, .. }
                        if matches!(arg.kind, Form::Const(_) | Form::ParamRef(_))
                            && type_name.interval_fields.is_none() =>
                    {
                        self.expression(arg).and_then(|value| self.distance(value, &key.expr.ty)).map_err(|_| error)
                    }
                    _ => Err(error),
                })
            }
            (ast::FrameUnits::Range, _) => {
                Err(windowing("RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column"))
            }
            _ => self.argument_of(&units.to_string(), offset, &PgType::Int8),
        }
    }

    /// The offset of a RANGE frame, in the type of distances between keys.
    fn distance(&mut self, offset: Expr, key: &PgType) -> Result<Expr> {
        use PgType::{
            Date, Float4, Float8, Int2, Int4, Int8, Interval, Numeric, Time, Timestamp, Timestamptz, Unknown,
        };
        let refused = |types: String| {
            errors::not_allowed(format!(
                "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {types}"
            ))
            .hint("Use ROWS or GROUPS, or order by a number with a numeric offset or by a time with an interval.")
        };
        let (ty, fits) = match (key.unlimited(), offset.ty.unlimited()) {
            (Int2 | Int4 | Int8, given) => (Int8, matches!(given, Int2 | Int4 | Int8)),
            (Numeric(_), given) => (Numeric(None), matches!(given, Int2 | Int4 | Int8 | Numeric(_))),
            (Float4 | Float8, given) => (Float8, matches!(given, Int2 | Int4 | Int8 | Numeric(_) | Float4 | Float8)),
            (Date | Time | Timestamp | Timestamptz | Interval, given) => (Interval, *given == Interval),
            (PgType::Varchar(_), _) => return Err(refused(PgType::Text.to_string())),
            _ => return Err(refused(type_name(key))),
        };
        match fits || offset.ty == Unknown {
            true => self.convert(offset, &ty),
            false => Err(refused(format!("{} and offset type {}", type_name(key), type_name(&offset.ty)))),
        }
    }
}
