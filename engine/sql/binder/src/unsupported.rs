//! Hints for the better-known types and functions of PostgreSQL that do not exist here. Their errors have the codes of any unknown name.
//! What our subsets of PostGIS and pgvector leave out gives `0A000`.

use proto::{Error, SqlState};
use types::PgType;

/// Each hint, with the names of the types and functions that it is for.
const HINTS: &[(&str, &str)] = &[
    (
        "This part of text search is not supported. tsvector_to_array lists lexemes, and a generated column keeps a tsvector up to date.",
        "querytree ts_debug ts_lexize ts_parse ts_rewrite ts_stat tsvector_update_trigger tsvector_update_trigger_column",
    ),
    (
        "Of the geometric types, only point is supported. Use points, or the extension cube.",
        "box circle line lseg path polygon",
    ),
    (
        "XML is not supported. Store documents as text or jsonb.",
        "xml query_to_xml table_to_xml xml_is_well_formed xmlagg xmlcomment xpath xpath_exists",
    ),
    (
        "Large objects are not supported. Use a bytea column.",
        "lo_creat lo_create lo_export lo_from_bytea lo_get lo_import lo_open lo_put lo_unlink",
    ),
    (
        "Logical decoding messages are not supported. Insert the message into a published table, and delete it in a later transaction.",
        "pg_logical_emit_message",
    ),
    (
        "The numbers of transactions do not tell which of them a snapshot sees. Read new rows from a replication slot, which has the order of commits.",
        "pg_current_snapshot pg_snapshot pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_visible_in_snapshot \
         txid_current_snapshot txid_snapshot txid_snapshot_xip txid_snapshot_xmax txid_snapshot_xmin txid_visible_in_snapshot",
    ),
    (
        "It is built into PostgreSQL, but Seriatim does not support it.",
        "abbrev cash_words current_query inet_merge macaddr8 setseed timeofday to_ascii txid_status",
    ),
];

/// What PostGIS and pgvector have beyond our subsets, by the way round.
const LEFT_OUT: &[(&str, &str)] = &[
    ("To find what lies within a distance, use ST_DWithin.", "st_buffer"),
    ("ST_Collect gathers shapes without merging them.", "st_union st_unaryunion st_memunion"),
    ("Find such shapes with ST_IsValid, and repair them before you load them.", "st_makevalid"),
    ("Cast to geography, and use ST_Distance or ST_Length.", "st_distancespheroid st_lengthspheroid spheroid"),
    ("Use ST_GeometryN with generate_series and ST_NumGeometries.", "st_dump"),
    ("Use box2d, ST_ZMin and ST_ZMax.", "box3d st_3dextent"),
    ("Keep such data in a bytea column, and process it in the client.", "raster topogeometry"),
    ("Use the type vector.", "halfvec sparsevec binary_quantize"),
];

const IN_CLIENT: &str = "Seriatim has a subset of PostGIS. Fetch the shapes with ST_AsBinary or ST_AsGeoJSON, and compute this in the client.";

const BY_ELEMENTS: &str = "Cast the vectors to real[], and compute with their elements.";

fn way_round(name: &str) -> Option<&'static str> {
    LEFT_OUT.iter().find(|(_, names)| names.split(' ').any(|own| own == name)).map(|(hint, _)| *hint)
}

/// The error for a function of PostGIS or pgvector that is left out. `has_postgis` is asked only about names like its own.
pub(crate) fn left_out(function: &str, has_postgis: impl FnOnce() -> bool) -> Option<Error> {
    let is_missing =
        || function.starts_with("st_") && tree::signatures::functions(function).is_empty() && has_postgis();

    let hint = way_round(function).or_else(|| is_missing().then_some(IN_CLIENT))?;
    Some(Error::unsupported(format!("function {function}")).hint(hint))
}

/// The error for an operator or a function with which pgvector computes a vector.
pub(crate) fn vector_arithmetic<'a>(name: &str, mut types: impl Iterator<Item = &'a PgType>) -> Option<Error> {
    let is_meant = ["+", "-", "*", "||", "avg", "sum", "subvector"].contains(&name)
        && types.any(|ty| matches!(ty, PgType::Vector(_)));
    is_meant.then(|| Error::unsupported(format!("\"{name}\" for vectors")).hint(BY_ELEMENTS))
}

/// The error for the name of a type that does not exist.
pub fn no_type(name: &str) -> Error {
    let word = name.trim_start_matches("pg_catalog.").split('(').next().unwrap_or(name);
    if let Some(hint) = way_round(word.trim_start_matches("public.")) {
        return Error::unsupported(format!("type {word}")).hint(hint);
    }
    let error = Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
    match PgType::named(word).and_then(|ty| ty.extension()) {
        Some(own) => error.hint(format!("Create the extension {} in a schema of the search path.", own.name())),
        None => with_hint(error, word),
    }
}

pub(crate) fn with_hint(error: Error, name: &str) -> Error {
    if matches!(name, "json_value" | "json_query" | "json_exists" | "json_arrayagg") {
        return Error::unsupported(name.to_ascii_uppercase())
            .hint("Use jsonb_path_query_first, jsonb_path_exists or json_agg.");
    }
    match HINTS.iter().find(|(_, names)| names.split(' ').any(|own| own == name)) {
        Some((hint, _)) => error.hint(*hint),
        None => error,
    }
}

/// Whether the error is about a function, an operator or a type that does not exist here.
pub fn is_missing(error: &Error) -> bool {
    let is_left_out =
        |hint: &str| [IN_CLIENT, BY_ELEMENTS].contains(&hint) || LEFT_OUT.iter().any(|(own, _)| *own == hint);
    [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_OBJECT].contains(&error.code)
        || error.hint.as_deref().is_some_and(is_left_out)
}
