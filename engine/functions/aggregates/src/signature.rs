//! The types that an aggregate takes and returns.

use datafusion::logical_expr::{Signature, Volatility};
use std::sync::LazyLock;

/// With this signature, DataFusion asks `coerce_types` for the types of the arguments.
pub(crate) static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// The methods of `AggregateUDFImpl` that follow from a `fn(&[DataType]) -> Option<Overload>`. Coercing the coerced types must
/// change nothing.
macro_rules! typed_by {
    ($overload:ident) => {
        fn signature(&self) -> &datafusion::logical_expr::Signature {
            &$crate::signature::SIGNATURE
        }

        fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
            Ok(Overload::required($overload(types), self.name(), types)?.args)
        }

        fn return_type(&self, types: &[DataType]) -> Result<DataType> {
            Ok(Overload::required($overload(types), self.name(), types)?.result)
        }
    };
}
pub(crate) use typed_by;
