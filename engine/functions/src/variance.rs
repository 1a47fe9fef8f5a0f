//! Variances and standard deviations: `numeric` for exact arguments, as PostgreSQL has them. They are computed in double
//! precision all the same, so a `numeric` one has 15 digits.

use super::float_moments::{self, Moments, Sliding};
use super::moments::{self, Moment};
use super::scalar::{no_function, raise};
use super::types::{Class, NUMERIC, class, is_exact};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::variance::var_samp_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
};
use std::sync::Arc;
use types::numeric;

pub fn functions() -> Vec<Arc<AggregateUDF>> {
    let measure = |sample, root| Measure { sample, root };
    let named: [(&'static str, &[&str], Measure); 4] = [
        ("variance", &["var_samp"], measure(true, false)),
        ("var_pop", &[], measure(false, false)),
        ("stddev", &["stddev_samp"], measure(true, true)),
        ("stddev_pop", &[], measure(false, true)),
    ];
    named
        .into_iter()
        .map(|(name, aliases, measure)| {
            let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
            let signature = Signature::user_defined(Volatility::Immutable);
            Arc::new(AggregateUDF::new_from_impl(Spread { name, aliases, inner: var_samp_udaf(), measure, signature }))
        })
        .collect()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Spread {
    name: &'static str,
    aliases: Vec<String>,
    /// It only collects distinct values.
    inner: Arc<AggregateUDF>,
    measure: Measure,
    signature: Signature,
}

/// What is made of a count and the sum of squared differences from the mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Measure {
    sample: bool,
    root: bool,
}

impl Measure {
    fn of(self, moments: &Moments) -> Option<f64> {
        let divisor = if self.sample { moments.count.checked_sub(1)? } else { moments.count };
        if divisor == 0 {
            return None;
        }
        let variance = moments.squares / divisor as f64;
        Some(if self.root { variance.sqrt() } else { variance })
    }

    fn function(self) -> float_moments::Measure {
        match (self.sample, self.root) {
            (true, true) => |moments| Measure { sample: true, root: true }.of(moments),
            (true, false) => |moments| Measure { sample: true, root: false }.of(moments),
            (false, true) => |moments| Measure { sample: false, root: true }.of(moments),
            (false, false) => |moments| Measure { sample: false, root: false }.of(moments),
        }
    }
}

impl Spread {
    /// `(argument, result)`. Coercing a coerced type changes nothing.
    fn types(&self, arguments: &[DataType]) -> Result<(DataType, DataType)> {
        match arguments {
            [ty] if is_exact(ty) => Ok((ty.clone(), NUMERIC)),
            [ty] if matches!(class(ty), Class::Float | Class::Unknown) => Ok((DataType::Float64, DataType::Float64)),
            _ => Err(raise(no_function(self.name, arguments))),
        }
    }
}

impl Spread {
    /// Of integers and numerics.
    fn exact(&self) -> Moment {
        Moment::Spread(numeric::Spread { sample: self.measure.sample, root: self.measure.root })
    }
}

/// The call as the inner function sees it.
fn in_double(field: &FieldRef) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(DataType::Float64))
}

impl AggregateUDFImpl for Spread {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(vec![self.types(types)?.0])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(self.types(types)?.1)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if *args.return_field.data_type() == NUMERIC {
            return Ok(moments::state_fields(args.name, args.is_distinct));
        }
        if !args.is_distinct {
            return Ok(float_moments::state_fields(args.name));
        }
        let input_fields: Vec<FieldRef> = args.input_fields.iter().map(in_double).collect();
        let return_field = in_double(&args.return_field);
        self.inner.state_fields(StateFieldsArgs { input_fields: &input_fields, return_field, ..args })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if *args.return_field.data_type() == NUMERIC {
            return Ok(moments::accumulator(self.exact(), args.is_distinct));
        }
        if !args.is_distinct {
            return Ok(Box::new(float_moments::One::new(self.measure.function())));
        }
        Ok(Box::new(float_moments::Distinct {
            measure: self.measure.function(),
            values: self.inner.accumulator(args)?,
        }))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match *args.return_field.data_type() == NUMERIC || args.is_distinct {
            true => self.accumulator(args),
            false => Ok(Box::new(Sliding::new(self.measure.function()))),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match *args.return_field.data_type() == NUMERIC {
            true => moments::groups_accumulator(self.exact()),
            false => Box::new(float_moments::Groups::new(self.measure.function())),
        })
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
