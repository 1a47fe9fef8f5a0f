//! The planner against a cluster of in-memory nodes.

mod answers;
mod array_parameters;
mod best_first;
mod check;
mod cluster;
mod codec;
mod cuts;
mod equality;
mod explain;
mod gapfill;
mod joins;
mod last_point;
mod prepare;
mod printing;
mod round_trip;
mod run;
mod runs;
mod sequence;
mod shortcuts;
mod shuffle;
mod spilled;
mod subqueries;
mod target;
mod template;
