//! Points in time.
//!
//! `moment` reads dates and clocks as people write them, and `form` those with a pattern or as numbers. `parts` combines columns
//! into one time. `detection` decides how a column is read, `zone` finds the zone that a file states, and `timeline` gives each
//! local time its offset.

mod detection;
mod form;
pub mod moment;
pub mod parts;
mod timeline;
mod zone;

pub use detection::{Surroundings, TimeProfile};
pub use form::Form;
pub use moment::Order;
pub use timeline::{Survey, Timeline};
pub use zone::{Zone, stated_zone};
