//! Hints for the better-known types and functions of PostgreSQL that do not exist here. Their errors have the codes of any unknown name.

use proto::{Error, SqlState};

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
        "PostGIS is not supported. Store latitudes and longitudes as numbers, and use the extension earthdistance.",
        "geography geometry addgeometrycolumn st_asgeojson st_astext st_contains st_distance st_dwithin \
         st_geogfromtext st_geomfromtext st_intersects st_makepoint st_point st_setsrid st_within",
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
        "It is built into PostgreSQL, but Seriatim does not support it.",
        "abbrev cash_words current_query inet_merge is_normalized macaddr8 normalize pg_snapshot setseed timeofday \
         to_ascii txid_current_snapshot txid_snapshot txid_status",
    ),
];

/// The error for the name of a type that does not exist.
pub fn no_type(name: &str) -> Error {
    let word = name.trim_start_matches("pg_catalog.").split('(').next().unwrap_or(name);
    let error = Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
    match types::PgType::named(word).and_then(|ty| ty.extension()) {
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
