//! Constants about time in a statement that was prepared under another zone or style than it is run in. PostgreSQL reads
//! them once, when it prepares.

use super::untyped::UntypedLiterals;
use super::{Zone, literal};
use crate::functions::scalar::raise;
use crate::functions::types::{Class, class};
use crate::{PgType, Settings};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use types::{Styles, TimeZone};

/// What of a session decides how such texts are read.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Reading {
    time_zone: String,
    /// As `Styles::code`.
    styles: u32,
}

impl Reading {
    pub fn of(settings: &Settings) -> Reading {
        Reading { time_zone: settings.time_zone.clone(), styles: settings.styles.code() }
    }

    /// The defaults in all else.
    pub(crate) fn settings(&self) -> Settings {
        Settings { time_zone: self.time_zone.clone(), styles: Styles::from_code(self.styles), ..Settings::default() }
    }

    pub fn is_of(&self, settings: &Settings) -> bool {
        self.time_zone == settings.time_zone && self.styles == settings.styles.code()
    }

    /// Reads the constants of a plan that is not analyzed yet. `now()` is that of the run.
    ///
    /// # Errors
    /// For texts that are no times, and as the analysis of types does.
    pub fn read(&self, plan: LogicalPlan, config: &ConfigOptions, now_us: i64) -> Result<LogicalPlan> {
        let zone =
            Zone::of(TimeZone::of_session(&self.time_zone).map_err(raise)?).with_styles(Styles::from_code(self.styles));
        // Literals without a type get theirs first.
        let plan = UntypedLiterals.analyze(plan, config)?;
        let read = |expr: Expr| -> Result<Transformed<Expr>> {
            match expr {
                Expr::Cast(Cast { expr, field }) if is_time(class(field.data_type())) => {
                    match (*expr, PgType::from_field(&field)) {
                        (Expr::Literal(ScalarValue::Utf8(Some(text)), _), Some(ty)) => {
                            let value = literal::parse(&text, &ty, zone, now_us).map_err(raise)?;
                            Ok(Transformed::yes(Expr::Literal(value, None)))
                        }
                        (expr, _) => Ok(Transformed::no(Expr::Cast(Cast { expr: Box::new(expr), field }))),
                    }
                }
                other => Ok(Transformed::no(other)),
            }
        };
        let read = plan.transform_up_with_subqueries(|plan| {
            let names = NamePreserver::new(&plan);
            plan.map_expressions(|expr| {
                let name = names.save(&expr);
                Ok(expr.transform_up(read)?.update_data(|expr| name.restore(expr)))
            })
        });
        Ok(read?.data)
    }
}

fn is_time(class: Class) -> bool {
    matches!(class, Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz | Class::Interval)
}
