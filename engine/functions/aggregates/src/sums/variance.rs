//! Variances and standard deviations: `numeric` for exact arguments, as PostgreSQL has them.

use super::float_moments::{self, OfFloats};
use super::moments::{self, Moment};
use crate::Kind;
use crate::fold::Fold;
use crate::signature::typed_by;
use crate::state::with_type;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::variance::var_samp_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF};
use functions::scalar::Overload;
use functions::types::{Class, FLOAT8, NUMERIC, class, is_exact};
use std::sync::Arc;
use types::numeric;

pub fn function(kind: Kind) -> AggregateUDF {
    let spread = kind.spread().expect("the table calls this for variances");
    let alias = spread.sample.then_some(if spread.root { "stddev_samp" } else { "var_samp" });
    let aliases = Vec::from_iter(alias.map(str::to_owned));
    Spread { name: kind.name(), aliases, inner: var_samp_udaf(), moment: Moment::Spread(spread) }.into()
}

impl Kind {
    /// Which variance or standard deviation it is, if any.
    pub fn spread(self) -> Option<numeric::Spread> {
        let sample = matches!(self, Kind::Variance | Kind::Stddev);
        let root = matches!(self, Kind::Stddev | Kind::StddevPop);
        (sample || root || self == Kind::VarPop).then_some(numeric::Spread { sample, root })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Spread {
    name: &'static str,
    aliases: Vec<String>,
    /// It only collects distinct values.
    inner: Arc<AggregateUDF>,
    moment: Moment,
}

fn overload(types: &[DataType]) -> Option<Overload> {
    match types {
        [ty] if is_exact(ty) => Some(Overload::new(types, NUMERIC)),
        [ty] if matches!(class(ty), Class::Float | Class::Unknown) => Some(Overload::new([FLOAT8], FLOAT8)),
        _ => None,
    }
}

impl AggregateUDFImpl for Spread {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    typed_by!(overload);

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if *args.return_field.data_type() == NUMERIC {
            return Ok(moments::state_fields(args.name, args.is_distinct));
        }
        if !args.is_distinct {
            return Ok(float_moments::state_fields(args.name));
        }
        let input_fields: Vec<FieldRef> = args.input_fields.iter().map(|field| with_type(field, FLOAT8)).collect();
        let return_field = with_type(&args.return_field, FLOAT8);
        self.inner.state_fields(StateFieldsArgs { input_fields: &input_fields, return_field, ..args })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if *args.return_field.data_type() == NUMERIC {
            return Ok(moments::accumulator(self.moment, args.is_distinct));
        }
        if !args.is_distinct {
            return Ok(OfFloats(self.moment).accumulator());
        }
        Ok(Box::new(float_moments::Distinct { moment: self.moment, values: self.inner.accumulator(args)? }))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match *args.return_field.data_type() == NUMERIC || args.is_distinct {
            true => self.accumulator(args),
            false => Ok(OfFloats(self.moment).sliding_accumulator()),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match *args.return_field.data_type() == NUMERIC {
            true => moments::groups_accumulator(self.moment),
            false => OfFloats(self.moment).groups_accumulator(),
        })
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
