//! DataFusion's errors in PostgreSQL's words, with its SQLSTATEs.

use arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use proto::{Error, SqlState};

/// What a client is told. An `Error` of ours that travelled inside comes out unchanged.
pub fn to_error(error: DataFusionError) -> Error {
    match error {
        DataFusionError::External(inner) => external(inner),
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => to_error(*inner),
        DataFusionError::Collection(errors) => match errors.into_iter().next() {
            Some(first) => to_error(first),
            None => Error::internal("an error without a cause"),
        },
        DataFusionError::Shared(shared) => match std::sync::Arc::try_unwrap(shared) {
            Ok(inner) => to_error(inner),
            Err(shared) => borrowed(&shared),
        },
        DataFusionError::ArrowError(inner, _) => arrow(*inner),
        DataFusionError::ResourcesExhausted(text) => out_of_memory(&text),
        DataFusionError::NotImplemented(text) if text.contains("OuterReferenceColumn") => {
            Error::unsupported("a sub-select that refers to columns around it in this way")
                .hint("Move the subquery into FROM as a LATERAL join, and use its column.")
        }
        DataFusionError::NotImplemented(text) => not_implemented(format!("{} (not supported yet)", first_line(&text))),
        DataFusionError::Plan(text) | DataFusionError::Execution(text) => of_text(&text),
        DataFusionError::ExecutionJoin(inner) => Error::internal(inner.to_string()),
        other => of_text(&other.strip_backtrace()),
    }
}

/// An error that other holders still share: its innermost error of ours, else its text.
fn borrowed(error: &DataFusionError) -> Error {
    match error {
        DataFusionError::External(inner) => match inner.downcast_ref::<Error>() {
            Some(ours) => ours.clone(),
            None => of_text(&inner.to_string()),
        },
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => borrowed(inner),
        DataFusionError::Shared(inner) => borrowed(inner),
        DataFusionError::ArrowError(inner, _) => match inner.as_ref() {
            ArrowError::ExternalError(inner) if inner.downcast_ref::<DataFusionError>().is_some() => {
                inner.downcast_ref::<DataFusionError>().map_or_else(|| Error::internal(inner.to_string()), borrowed)
            }
            other => of_text(&other.to_string()),
        },
        DataFusionError::ResourcesExhausted(text) => out_of_memory(text),
        other => of_text(&other.strip_backtrace()),
    }
}

fn external(inner: Box<dyn std::error::Error + Send + Sync>) -> Error {
    match inner.downcast::<Error>() {
        Ok(ours) => *ours,
        Err(inner) => match inner.downcast::<DataFusionError>() {
            Ok(nested) => to_error(*nested),
            Err(inner) => match inner.downcast::<ArrowError>() {
                Ok(nested) => arrow(*nested),
                Err(other) => of_text(&other.to_string()),
            },
        },
    }
}

fn arrow(error: ArrowError) -> Error {
    match error {
        ArrowError::DivideByZero => Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"),
        ArrowError::ExternalError(inner) => external(inner),
        ArrowError::ArithmeticOverflow(text) => overflow(&text),
        ArrowError::CastError(text) | ArrowError::InvalidArgumentError(text) | ArrowError::ComputeError(text) => {
            of_text(&text)
        }
        ArrowError::MemoryError(text) => out_of_memory(&text),
        other => of_text(&other.to_string()),
    }
}

/// A limit of DataFusion that the binder does not know of. Most concern one type of an operation, or one place of a subquery.
fn not_implemented(message: String) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint("Cast the operands to a basic type such as text or double precision, or compute that part into a temporary table first.")
}

/// Division overflows only for the least number over -1, which tells the type.
fn overflow(text: &str) -> Error {
    let ty = [("-9223372036854775808", "bigint"), ("-2147483648", "integer"), ("-32768", "smallint")]
        .into_iter()
        .find(|(least, _)| text.contains(&format!("{least} / -1")));
    let message = match ty {
        Some((_, ty)) => format!("{ty} out of range"),
        None => "value out of range".to_owned(),
    };
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
}

fn out_of_memory(text: &str) -> Error {
    Error::new(SqlState::OUT_OF_MEMORY, "out of memory")
        .detail(first_line(text))
        .hint("Narrow the query, or raise the limit: the role's if the detail names one, or else --query-memory-mib.")
}

/// Of the files that hold what does not fit into memory.
fn spill_full(text: &str) -> Option<Error> {
    let full = |message: &str| Error::new(SqlState::DISK_FULL, message);
    if text.contains("used disk space during the spilling process") {
        let hint = "All queries of a process together may spill --spill-mib to disk.";
        return Some(full("query needs more temporary disk space than is allowed").hint(hint));
    }
    text.contains("No space left on device (os error")
        .then(|| full("could not spill rows of a query: no space left on device"))
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}

/// A part of what DataFusion says, and PostgreSQL's code and words for it.
const SAID: [(&str, SqlState, &str); 6] = [
    ("got invalid index", SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"),
    ("field position must not be zero", SqlState::INVALID_PARAMETER_VALUE, "field position must not be zero"),
    (
        "NTILE requires a positive integer",
        SqlState::INVALID_ARGUMENT_FOR_NTILE_FUNCTION,
        "argument of ntile must be greater than zero",
    ),
    ("LIMIT must be >=", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative"),
    ("OFFSET must be >=", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative"),
    (
        "Scalar subquery returned more than one row",
        SqlState::CARDINALITY_VIOLATION,
        "more than one row returned by a subquery used as an expression",
    ),
];

/// Errors that DataFusion gives as text only.
fn of_text(text: &str) -> Error {
    if let Some(ours) = flattened(text) {
        return ours;
    }
    if let Some(full) = spill_full(text) {
        return full;
    }
    let new = |code: SqlState, message: String| Error::new(code, message);
    if text.contains("Uncomparable values") {
        return Error::new(SqlState::FEATURE_NOT_SUPPORTED, "min and max of this type are not supported yet")
            .hint("Use ORDER BY with LIMIT 1, or DISTINCT ON for each group.");
    }
    if text.contains("type for comparison operation List(") {
        return Error::unsupported("comparing arrays with different numbers of dimensions")
            .hint("Cast both arrays to text.");
    }
    // DataFusion checks the conditions of an as-of join whenever a rule has rewritten them.
    if text.trim_start_matches("Error during planning: ").starts_with("ASOF ") {
        return Error::unsupported("a volatile or constant expression in the conditions of an ASOF JOIN")
            .detail(first_line(text))
            .hint("Compute it in a MATERIALIZED query of WITH, and join on that column.");
    }
    if let Some((_, code, message)) = SAID.iter().find(|(said, ..)| text.contains(said)) {
        return new(*code, (*message).to_owned());
    }
    if text.contains("Divide by zero") || text.contains("DivideByZero") {
        return new(SqlState::DIVISION_BY_ZERO, "division by zero".to_owned());
    }
    if let Some(target) = text.split_once("to type ").map(|(_, ty)| ty).filter(|_| text.contains("Can't cast value")) {
        let name = if target.starts_with("Int16") {
            "smallint"
        } else if target.starts_with("Int32") {
            "integer"
        } else {
            "bigint"
        };
        return new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{name} out of range"));
    }
    if text.contains("too large to store in a Decimal") || text.contains("too small to store in a Decimal") {
        return new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow".to_owned());
    }
    if text.contains("verflow") {
        return overflow(text);
    }
    if text.contains("This feature is not implemented")
        || text.contains("Unsupported")
        || text.contains("not supported")
    {
        let tail = text.rsplit_once("not implemented: ").map_or(text, |(_, tail)| tail);
        return not_implemented(first_line(tail));
    }
    if text.contains("Resources exhausted") {
        return out_of_memory(text);
    }
    Error::internal(first_line(text))
}

/// One of our errors that DataFusion turned into text on its way: `… External error: message (SQLSTATE 22012)…`.
fn flattened(text: &str) -> Option<Error> {
    let (head, tail) = text.split_once(" (SQLSTATE ")?;
    let code = SqlState::parse(tail.get(..5)?);
    let message = head.rsplit_once("External error: ").map_or(head, |(_, message)| message);
    Some(Error::new(code, message))
}
