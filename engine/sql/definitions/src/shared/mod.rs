//! Ordered maps and sets whose versions share what they have in common. A clone is free, a change copies one path of a B-tree, and
//! comparing two versions costs what differs between them. They are serialized as `BTreeMap` and `BTreeSet` are.

mod map;
mod node;
mod set;
#[cfg(test)]
mod tests;

pub use map::SharedMap;
pub use set::SharedSet;
