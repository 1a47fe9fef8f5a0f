//! Points in time.
//!
//! `moment` reads dates and clocks as people write them, and `form` those with a pattern or as numbers. `parts` combines columns
//! into one time. `detection` decides how a column is read, `zone` finds the zone that a file states, and `timeline` gives each
//! local time its offset. `start` completes times that lack a date or a year, and `zone_column` those whose zone is in the row.
//! `summer_time` notices a clock that does not keep its fixed offset, and `century` completes years of two digits.

mod century;
mod detection;
mod form;
pub mod moment;
pub mod parts;
mod start;
mod summer_time;
mod timeline;
mod zone;
mod zone_column;

pub use detection::{Surroundings, TimeProfile};
pub use form::Form;
pub use moment::Order;
pub use start::Start;
pub use timeline::{Survey, Timeline};
pub use zone::{ABBREVIATIONS, Zone, is_zone_name, stated_zone, zone_in_sentence};
pub use zone_column::ZoneColumn;
