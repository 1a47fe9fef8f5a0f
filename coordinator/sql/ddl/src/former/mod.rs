//! What earlier releases have stored. `upgrade` and `former_views` bind their texts, and `former_keys` rebuilds their keys.

pub mod former_keys;
pub mod former_views;
pub mod upgrade;
