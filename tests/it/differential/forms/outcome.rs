//! What a server made of a statement, and how that differs from what PostgreSQL made of it.

use crate::cluster::{Message, RawClient};
use generators::connection::{Error, Row};
use generators::rows::difference;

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

pub type Outcome = Result<Answer, Error>;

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
    let rows = sorted_rows(&messages)?;
    let find = |tag: char| messages.iter().find(|message| message.tag == tag);
    Ok(Answer {
        parameter_types: find('t').map(Message::parameter_types).unwrap_or_default(),
        column_types: find('T').map(Message::column_types).unwrap_or_default(),
        rows,
    })
}

fn sorted_rows(messages: &[Message]) -> Result<Vec<Row>, Error> {
    if let Some(error) = messages.iter().find(|message| message.tag == 'E') {
        let [code, message] = ['C', 'M'].map(|field| error.field(field).unwrap_or_default());
        return Err(Error { code, message });
    }
    let text = |value: Vec<u8>| without_trailing_zeros(String::from_utf8(value).unwrap());
    let rows = messages.iter().filter(|message| message.tag == 'D');
    let mut rows: Vec<Row> = rows.map(|row| row.values().into_iter().map(|value| value.map(text)).collect()).collect();
    rows.sort();
    Ok(rows)
}

/// Of equal numerics such as 1.0 and 1.00, an aggregate may return either.
fn without_trailing_zeros(text: String) -> String {
    let is_decimal = text.contains('.') && text.bytes().all(|b| b.is_ascii_digit() || b == b'.' || b == b'-');
    if is_decimal { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

pub struct Mismatch {
    /// The kind of difference.
    pub symptom: String,
    pub details: String,
}

pub fn mismatch(expected: &Outcome, found: &Outcome) -> Option<Mismatch> {
    let (symptom, details) = match (expected, found) {
        (_, Err(ours)) if ours.code == "XX000" => ("internal error".to_owned(), ours.message.clone()),
        (_, Err(ours)) if INTERNAL_WORDS.iter().any(|word| ours.message.contains(*word)) => {
            ("internal words".to_owned(), ours.message.clone())
        }
        (Err(theirs), Err(ours)) if theirs.code == ours.code => return None,
        (Err(theirs), Err(ours)) => (
            format!("{} instead of {}", ours.code, theirs.code),
            format!("{}, instead of {}", ours.message, theirs.message),
        ),
        (Err(theirs), Ok(_)) => (format!("rows instead of {}", theirs.code), theirs.message.clone()),
        (Ok(_), Err(ours)) => (format!("{} instead of rows", ours.code), ours.message.clone()),
        (Ok(theirs), Ok(ours)) => return unequal(theirs, ours),
    };
    Some(Mismatch { symptom, details })
}

/// Whether both servers failed on a value. SQL leaves the order of evaluation open, so either error is right for a statement
/// that has two bad values.
pub fn is_other_bad_value(expected: &Outcome, found: &Outcome) -> bool {
    let (Err(theirs), Err(ours)) = (expected, found) else { return false };
    let is_of_value = |error: &Error| error.code.starts_with("22") || error.code == "23514";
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
    let is_about_types = |error: &Error| ["42883", "42725", "42804", "42846", "42704"].contains(&error.code.as_str());
    let is_unreadable = |error: &Error| ["22003", "22007", "22P02"].contains(&error.code.as_str());
    found.as_ref().err().is_none_or(is_unreadable) && expected.as_ref().is_err_and(is_about_types)
}
