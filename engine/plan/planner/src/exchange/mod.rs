//! The coordinator's side of running fragments.
//!
//! `remote` sends a fragment and gathers the answers (`node_answer`), unless a client fetches them (`direct`). First the fragment waits for its
//! `runtime_inputs`: a `build_side` that takes the place of a `broadcast` leaf, `subquery_results`, the values that a scan can skip
//! (`runtime_filter`), and the nodes that publish for a `shuffle` or keep a shared subplan. If these show that the cut was
//! a bad one, that part is cut again. A `rerun` copies a cut that a template has kept, and gives it its `bindings`.
//!
//! `small_query` learns from the answers which plans read little, and `estimate` looks through the exchanges.

pub(crate) mod bindings;
pub(crate) mod broadcast;
pub(crate) mod build_side;
pub(crate) mod direct;
pub(crate) mod estimate;
mod node_answer;
pub(crate) mod remote;
pub(crate) mod rerun;
pub(crate) mod runtime_filter;
pub(crate) mod runtime_inputs;
pub(crate) mod shuffle;
pub(crate) mod small_query;
pub(crate) mod subquery_results;
