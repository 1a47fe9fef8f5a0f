//! Plans that read continuous aggregates (`definitions::continuous`), and those that keep them up.
//!
//! Between analysis and optimization, `answer_from_aggregates` looks at each GROUP BY. `grouping` brings it into a normal form over the rows of
//! one source. The `layout` of an aggregate is that form of its own definition (`derivation`). `matching` says whether the one can be computed
//! from the other, and `answer` makes the plan: partials, and the source's rows where those are dirty. The GROUP BY in an
//! aggregate's view must be answered so; any other over its hypertable may be. `guards` applies row security to such an answer.
//!
//! `calls` says what is stored for each aggregate function, with `joined` and `collected` for those that have no states of their own.
//!
//! `basis` says how long such a plan is right · `immutable` says what may be stored · `maintenance` has the plans of a refresh,
//! and `series` limits them · `keys` has the plan of a `DELETE`.

mod answer;
mod answer_from_aggregates;
mod basis;
mod calls;
mod collected;
mod derivation;
mod grouping;
mod guards;
mod immutable;
mod joined;
mod keys;
mod layout;
mod maintenance;
mod matching;
mod series;

pub(super) use answer_from_aggregates::{Rewritten, answer_from_aggregates};
pub(super) use basis::{Basis, Window};
pub use layout::Layout;
pub use maintenance::Maintenance;
pub use series::{Series, SeriesKey};
