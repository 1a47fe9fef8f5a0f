//! What a server made of a statement, and how that differs from what PostgreSQL made of it.

use crate::cluster::{Message, RawClient};
use crate::generated::laws::{difference, sorted};
use crate::generated::place::{Refusal, Row, answer};

/// Names of Rust's, Arrow's and DataFusion's that mean nothing to a user.
const INTERNAL_WORDS: &[&str] = &[
    "DataFusion",
    "datafusion",
    "Arrow",
    "Utf8",
    "Int16",
    "Int32",
    "Int64",
    "Float32",
    "Float64",
    "Decimal128",
    "Date32",
    "Boolean",
    "Timestamp(",
    "Interval(",
    "List(",
    "Some(",
    "Field {",
    "Ident {",
    "Expr",
    "LogicalPlan",
    "coerc",
    "physical",
    "accumulator",
    "Literal",
    "Schema error",
    "Execution error",
    "Error during planning",
];

pub struct Answer {
    /// The type ids that the server inferred.
    parameter_types: Vec<u32>,
    column_types: Vec<u32>,
    /// Sorted.
    pub rows: Vec<Row>,
}

pub type Outcome = Result<Answer, Refusal>;

/// Uses the extended protocol if there are parameters, and leaves their types to the server.
pub fn ask(session: &mut RawClient, text: &str, parameters: &[String]) -> Outcome {
    if parameters.is_empty() {
        session.query(text);
    } else {
        let values = parameters.iter().map(|value| Some(value.as_str())).collect::<Vec<_>>();
        session.parse("", text, &[]);
        session.describe_statement("");
        session.bind("", "", &values, false);
        session.execute("", 0);
        session.sync();
    }
    let messages = session.read_until('Z');
    let rows = sorted(answer(&messages)?);
    let find = |tag: char| messages.iter().find(|message| message.tag == tag);
    Ok(Answer {
        parameter_types: find('t').map(Message::parameter_types).unwrap_or_default(),
        column_types: find('T').map(Message::column_types).unwrap_or_default(),
        rows,
    })
}

pub struct Mismatch {
    /// The kind of difference.
    pub symptom: String,
    pub details: String,
}

pub fn mismatch(expected: &Outcome, found: &Outcome) -> Option<Mismatch> {
    let (symptom, details) = match (expected, found) {
        (_, Err(ours)) if ours.code == "XX000" => ("internal error".to_owned(), ours.text.clone()),
        (_, Err(ours)) if INTERNAL_WORDS.iter().any(|word| ours.text.contains(*word)) => {
            ("internal words".to_owned(), ours.text.clone())
        }
        (Err(theirs), Err(ours)) if theirs.code == ours.code => return None,
        (Err(theirs), Err(ours)) => {
            (format!("{} instead of {}", ours.code, theirs.code), format!("{}, instead of {}", ours.text, theirs.text))
        }
        (Err(theirs), Ok(_)) => (format!("rows instead of {}", theirs.code), theirs.text.clone()),
        (Ok(_), Err(ours)) => (format!("{} instead of rows", ours.code), ours.text.clone()),
        (Ok(theirs), Ok(ours)) => return unequal(theirs, ours),
    };
    Some(Mismatch { symptom, details })
}

/// Whether both servers failed on a value. SQL leaves the order of evaluation open, so either error is right for a statement
/// that has two bad values.
pub fn is_other_bad_value(expected: &Outcome, found: &Outcome) -> bool {
    let (Err(theirs), Err(ours)) = (expected, found) else { return false };
    let is_of_value = |refusal: &Refusal| refusal.code.starts_with("22") || refusal.code == "23514";
    theirs.code != ours.code && is_of_value(theirs) && is_of_value(ours)
}

/// Rows come first, so that a known difference of types cannot hide a wrong value.
fn unequal(theirs: &Answer, ours: &Answer) -> Option<Mismatch> {
    let types = |theirs: &[u32], ours: &[u32]| (theirs != ours).then(|| format!("{ours:?} instead of {theirs:?}"));
    let differences = [
        ("wrong rows", difference(&theirs.rows, &ours.rows)),
        ("wrong parameter types", types(&theirs.parameter_types, &ours.parameter_types)),
        ("wrong column types", types(&theirs.column_types, &ours.column_types)),
    ];
    differences
        .into_iter()
        .find_map(|(symptom, details)| details.map(|details| Mismatch { symptom: symptom.to_owned(), details }))
}

/// Whether Seriatim answers for types that PostgreSQL has no operator, function or cast for. It may, as an extension,
/// and may then find that a value does not fit the type that it is read as.
pub fn is_extension(expected: &Outcome, found: &Outcome) -> bool {
    let is_about_types =
        |refusal: &Refusal| ["42883", "42725", "42804", "42846", "42704"].contains(&refusal.code.as_str());
    let is_unreadable = |refusal: &Refusal| ["22003", "22007", "22P02"].contains(&refusal.code.as_str());
    found.as_ref().err().is_none_or(is_unreadable) && expected.as_ref().is_err_and(is_about_types)
}
