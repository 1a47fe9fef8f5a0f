//! Finds objects without a walk over all of them. `tags` says by what each kind of object is found, `Indexed` keeps the index of a map
//! in step with it, and `lookups` has the questions. Indexes are never stored: they are built when a catalog is loaded.

mod lookups;
mod tags;
#[cfg(test)]
mod tests;
