//! The leader's end of each `lease`. `serving` and `admin` answer its requests, and `updates` keeps its mirror current.

mod admin;
mod lease;
mod serving;
mod updates;

pub use lease::Lease;
