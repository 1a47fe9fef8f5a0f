//! What a role may do, and how that is granted and revoked.

mod creation;
mod grants;
mod interference;
mod later_rights;
mod measurements;
mod policies;
mod rights;
mod rules;
mod trust;
