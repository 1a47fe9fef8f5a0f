//! PromQL in a plan: the function `promql`, and `promql_request`, which serves the HTTP API.
//!
//! 1. While the statement is planned, `prepare::promql` looks up the table of samples. That checks the role's privileges, and makes the plan
//!    depend on the table. The call becomes a `node` above the row of its arguments.
//! 2. When that row comes, the `operator` has the query parsed. Its text is therefore a value like any other, and no part of a plan.
//! 3. `samples::Reading` runs a `scan` for each selector, at the statement's snapshot. A scan is a prepared statement whose parameters are
//!    the times, the matchers and the work for each series, so a few cached plans serve all queries. The measurements of line protocol
//!    are looked up only now, with the role's privileges on them, so the plan of the call does not depend on them.
//! 4. The nodes compute the series that they have in full. Their results are merged, and the rest of the query is evaluated here.
//!
//! A request of the HTTP API begins on the thread of its connection, and moves to the query threads before any step that may take long.

mod node;
mod operator;
mod scan;

pub(crate) use node::{Node, Operation, calls_session, is_own, physical};
pub(crate) use operator::{BareRequest, PromqlExec, show_scans};
pub(crate) use samples::Scan;
pub(crate) use scan::{ScanRunner, Sources, computes_series};
