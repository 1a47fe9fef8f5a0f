//! The table of the scalar functions that rules know. A rule about one function asks for its [`ScalarKind`], and a rule about many asks
//! for a [`ScalarProperty`]. No rule compares names. `crate::callee` finds the kind of a call in a plan.
//!
//! A function needs an entry only if a rule cares about it.
//!
//! Invariants
//! - An entry has the function's own name, not an alias. A test in `crate::callee` fails if there is no such function.
//! - An entry whose name begins with the prefix of a family has the properties of that family, too.

/// An entry must have the first five if they apply. The others only allow a rewrite or guide a choice, so leaving one out is safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScalarProperty {
    /// It converts its argument to another type, so it may fail on a text that does not parse.
    Casts,
    /// It casts to a date or a time. A text may be `'today'`, so the call may give another value tomorrow although it is immutable.
    CastsToTime,
    /// It needs the session's sequences, which only the coordinator has.
    UsesSequence,
    /// It advances or sets a sequence.
    ChangesSequence,
    /// Its constant arguments decide the type of its result, or how the call is planned. A cached plan keeps them as literals.
    PlannedByConstants,
    /// It costs so little that it may be computed for rows that do not need it.
    Cheap,
    /// It is quick for any short arguments, so a plan that calls it can still be light (`exec::light`).
    Light,
    /// It looks into texts or documents, so a scan has to compute it for each row.
    Costly,
    /// It is volatile, but a call has no effect besides its result.
    ChangesNothing,
    /// No value of a column makes it fail or have another effect, so it may see rows that a policy hides.
    Leakproof,
    /// It gives equal results for equal floats, so it does not tell `0` from `-0`.
    KeepsEquality,
    /// It returns the text in its first argument, changed at most in the case of its letters.
    KeepsLetters,
    /// It rounds a number to the decimal places in its second argument, or to none. The scale of its result depends only on those.
    Rounds,
    /// Its result depends on neither the session's zone nor its styles, even if it takes or gives a `timestamptz`.
    IgnoresSession,
    /// The texts that it takes or gives are not times in the session's styles. Its result may depend on the session's zone.
    IgnoresStyles,
    /// It gives the start of the bucket of a time. Its first argument is the width or the unit of the buckets.
    BucketsTime,
    /// It gives the field of a time that its first argument names, such as the hour.
    ExtractsField,
    /// If it is true, the bounding boxes of its first two arguments overlap.
    BoxesOverlap,
    /// If it is true, its first two arguments are at most the third argument apart.
    WithinDistance,
    /// It gives the distance between its first two arguments.
    Distance,
    /// Goes with one of the three above: the shapes lie on the earth, not in the plane.
    OnEarth,
    /// It has a result for all arguments.
    NeverFails,
    /// It may fail on a bad pattern or collation, but not because of its first argument.
    TakesAnyFirst,
    /// It may fail on a bad unit or width, but not because of its second argument. Times whose bucket would begin before 4713 BC are
    /// disregarded, so that conditions on buckets still exclude chunks on both sides of a join.
    TakesAnySecond,
}

macro_rules! kinds {
    (
        functions { $($kind:ident = $name:literal, [$($property:ident),*];)* }
        families { $($family:ident = $prefix:literal, [$($family_property:ident),*];)* }
    ) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ScalarKind {
            $($kind,)*
            $($family,)*
            /// A user's function, or a built-in one that is not in the table. It has no properties.
            Unknown,
        }

        impl ScalarKind {
            #[cfg(test)]
            pub(crate) const FUNCTIONS: &[ScalarKind] = &[$(ScalarKind::$kind),*];
            #[cfg(test)]
            pub(crate) const FAMILIES: &[(&str, &[ScalarProperty])] =
                &[$(($prefix, &[$(ScalarProperty::$family_property),*])),*];

            /// Resolves the name of a built-in function, such as the implementation of a signature. For a call in a plan, which may
            /// be one of a user's function, use [`ScalarKind::of`].
            pub fn named(name: &str) -> ScalarKind {
                match name {
                    $($name => ScalarKind::$kind,)*
                    $(_ if name.starts_with($prefix) => ScalarKind::$family,)*
                    _ => ScalarKind::Unknown,
                }
            }

            /// It is empty for a family and for `Unknown`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(ScalarKind::$kind => $name,)*
                    _ => "",
                }
            }

            pub fn has(self, property: ScalarProperty) -> bool {
                let properties: &[ScalarProperty] = match self {
                    $(ScalarKind::$kind => &[$(ScalarProperty::$property),*],)*
                    $(ScalarKind::$family => &[$(ScalarProperty::$family_property),*],)*
                    ScalarKind::Unknown => &[],
                };
                properties.contains(&property)
            }
        }
    };
}

kinds! {
    // An entry has the kind, the name and the properties.
    functions {
        // Conditions and rows
        Coalesce = "coalesce", [KeepsEquality, IgnoresSession, NeverFails];
        Greatest = "greatest", [KeepsEquality, IgnoresSession, NeverFails];
        Least = "least", [KeepsEquality, IgnoresSession, NeverFails];
        NullIf = "nullif", [KeepsEquality, IgnoresSession, NeverFails];
        GreatestNumber = "greatest_number", [Cheap, Light, NeverFails];
        LeastNumber = "least_number", [Cheap, Light, NeverFails];
        NumNonnulls = "num_nonnulls", [IgnoresSession];
        NumNulls = "num_nulls", [IgnoresSession];
        MakeRow = "make_row", [Light, IgnoresSession];
        // Casts
        CastArray = "cast_array", [Casts];
        CastBool = "cast_bool", [Light, Casts];
        CastDate = "cast_date", [Cheap, Casts, CastsToTime];
        CastDecimal = "cast_decimal", [Cheap, Light, Casts];
        CastFloat4 = "cast_float4", [Light, Casts, KeepsEquality];
        CastFloat8 = "cast_float8", [Cheap, Light, Casts];
        CastInt2 = "cast_int2", [Light, Casts, KeepsEquality];
        CastInt4 = "cast_int4", [Cheap, Light, Casts, KeepsEquality];
        CastInt8 = "cast_int8", [Cheap, Light, Casts, KeepsEquality];
        CastInterval = "cast_interval", [Casts];
        CastNumeric = "cast_numeric", [Cheap, Light, Casts, KeepsEquality];
        CastText = "cast_text", [Light, Casts, NeverFails];
        CastTime = "cast_time", [Casts, CastsToTime];
        CastTimestamp = "cast_timestamp", [Cheap, Casts, CastsToTime];
        CastTimestamptz = "cast_timestamptz", [Casts, CastsToTime];
        CheckLength = "check_length", [Light];
        LimitedTime = "limited_time", [IgnoresStyles];
        // Arithmetic
        IntAdd = "int_add", [Cheap];
        IntSub = "int_sub", [Cheap];
        IntMul = "int_mul", [Cheap];
        IntDiv = "int_div", [Cheap];
        IntMod = "int_mod", [Cheap];
        IntNeg = "int_neg", [Cheap];
        FloatAdd = "float_add", [Cheap, KeepsEquality];
        FloatSub = "float_sub", [Cheap, KeepsEquality];
        FloatMul = "float_mul", [Cheap, KeepsEquality];
        FloatDiv = "float_div", [Cheap, KeepsEquality];
        NumericAdd = "numeric_add", [Cheap, Light];
        NumericSub = "numeric_sub", [Cheap, Light];
        NumericMul = "numeric_mul", [Cheap, Light];
        NumericDiv = "numeric_div", [Cheap, Light];
        NumericNeg = "numeric_neg", [Cheap, Light];
        Abs = "abs", [Cheap, Light, KeepsEquality];
        Sign = "sign", [Light];
        Power = "power", [KeepsEquality];
        Sqrt = "sqrt", [KeepsEquality];
        WidthBucket = "width_bucket", [KeepsEquality, IgnoresSession];
        Ceil = "ceil", [Cheap, Light, KeepsEquality, Rounds];
        Floor = "floor", [Cheap, Light, KeepsEquality, Rounds];
        Round = "round", [Cheap, Light, PlannedByConstants, KeepsEquality, Rounds];
        Trunc = "trunc", [Light, PlannedByConstants, KeepsEquality, Rounds];
        RoundFloat = "round_float", [];
        Random = "random", [ChangesNothing];
        // Times
        Now = "now", [NeverFails];
        ClockTimestamp = "clock_timestamp", [ChangesNothing];
        DateAddDays = "date_add_days", [Cheap];
        DateDiff = "date_diff", [Cheap];
        TimeAdd = "time_add", [Cheap];
        TimeSub = "time_sub", [Cheap];
        TimeDiff = "time_diff", [Cheap, IgnoresSession];
        DateBin = "date_bin", [IgnoresSession, BucketsTime, TakesAnySecond];
        DateTrunc = "date_trunc", [Light, PlannedByConstants, IgnoresStyles, BucketsTime, TakesAnySecond];
        TimeBucket = "time_bucket", [Light, PlannedByConstants, BucketsTime, TakesAnySecond];
        DatePart = "date_part", [Cheap, Light, IgnoresStyles, ExtractsField, TakesAnySecond];
        Extract = "extract", [Cheap, Light, PlannedByConstants, IgnoresStyles, ExtractsField];
        IsFinite = "isfinite", [IgnoresSession, NeverFails];
        Overlaps = "overlaps", [];
        Timezone = "timezone", [Light, IgnoresSession];
        ToChar = "to_char", [IgnoresStyles];
        ToDate = "to_date", [IgnoresStyles];
        ToTimestamp = "to_timestamp", [];
        ToUuidv7Boundary = "to_uuidv7_boundary", [IgnoresSession];
        UuidTime = "uuid_time", [IgnoresSession];
        UuidTimestamp = "uuid_timestamp", [IgnoresSession];
        UuidTimestampMicros = "uuid_timestamp_micros", [IgnoresSession];
        // Gap filling
        TimeBucketGapfill = "time_bucket_gapfill", [TakesAnySecond];
        Interpolate = "interpolate", [];
        Locf = "locf", [];
        // Texts
        AsciiLower = "ascii_lower", [KeepsLetters];
        Lower = "lower", [Light, KeepsLetters, NeverFails];
        Upper = "upper", [Light, KeepsLetters, NeverFails];
        Initcap = "initcap", [Light];
        Btrim = "btrim", [NeverFails];
        Ltrim = "ltrim", [NeverFails];
        Rtrim = "rtrim", [NeverFails];
        CharacterLength = "character_length", [NeverFails];
        Concat = "concat", [Light];
        ConcatWs = "concat_ws", [Light];
        TextConcat = "text_concat", [Light];
        Length = "length", [Light];
        QuoteIdent = "quote_ident", [];
        StartsWith = "starts_with", [NeverFails];
        Substr = "substr", [Light];
        WithoutBlanks = "without_blanks", [Light, NeverFails];
        RegexpImatch = "regexp_imatch", [Costly, PlannedByConstants, TakesAnyFirst];
        RegexpIsMatch = "regexp_is_match", [Costly, PlannedByConstants, TakesAnyFirst];
        ToTsvector = "to_tsvector", [];
        TsMatch = "ts_match", [];
        // JSON
        JsonGet = "json_get", [Light, Costly, NeverFails];
        JsonGetText = "json_get_text", [Light, Costly, NeverFails];
        JsonGetPath = "json_get_path", [Costly, NeverFails];
        JsonGetPathText = "json_get_path_text", [Costly, NeverFails];
        JsonbContains = "jsonb_contains", [Light, Costly, NeverFails];
        JsonbExists = "jsonb_exists", [Light, Costly, NeverFails];
        JsonbExistsAll = "jsonb_exists_all", [Costly];
        JsonbExistsAny = "jsonb_exists_any", [Costly];
        JsonbGet = "jsonb_get", [Light, Costly];
        JsonbGetPath = "jsonb_get_path", [Light, Costly];
        JsonbGetPathText = "jsonb_get_path_text", [Light, Costly];
        JsonbGetText = "jsonb_get_text", [Light, Costly];
        JsonBuildArray = "json_build_array", [Light, Costly];
        JsonBuildObject = "json_build_object", [Light, Costly];
        JsonbBuildArray = "jsonb_build_array", [Light, Costly];
        JsonbBuildObject = "jsonb_build_object", [Light, Costly];
        JsonElement = "json_element", [Light, Costly];
        JsonPair = "json_pair", [Light, Costly];
        JsonEnclosed = "json_enclosed", [Light, Costly];
        JsonbEnclosed = "jsonb_enclosed", [Light, Costly];
        RowToJson = "row_to_json", [Light];
        ToJson = "to_json", [Light];
        ToJsonb = "to_jsonb", [Light];
        // Arrays
        ArrayContains = "array_contains", [IgnoresSession, NeverFails];
        ArrayHas = "array_has", [IgnoresSession, NeverFails];
        ArrayOverlaps = "array_overlaps", [IgnoresSession, NeverFails];
        ArrayLength = "array_length", [Light, IgnoresSession];
        ArraySubscript = "array_subscript", [Light, IgnoresSession];
        Cardinality = "cardinality", [IgnoresSession];
        CompareAll = "compare_all", [IgnoresSession, NeverFails];
        CompareAny = "compare_any", [IgnoresSession, NeverFails];
        EvenArray = "even_array", [IgnoresSession];
        InnerArray = "inner_array", [IgnoresSession];
        MakeArray = "make_array", [IgnoresSession];
        TrimArray = "trim_array", [IgnoresSession];
        // Ranges
        RangeContains = "range_contains", [IgnoresSession];
        RangeContainsElem = "range_contains_elem", [IgnoresSession];
        RangeLower = "range_lower", [IgnoresSession];
        RangeOverlaps = "range_overlaps", [IgnoresSession];
        RangeUpper = "range_upper", [IgnoresSession];
        // Shapes
        PlanarBox = "planar_box", [];
        SphericalBox = "spherical_box", [];
        BoxesAreSame = "boxes_are_same", [BoxesOverlap];
        BoxesOverlap = "boxes_overlap", [BoxesOverlap];
        BoxContainsBox = "box_contains_box", [BoxesOverlap];
        StContains = "st_contains", [BoxesOverlap];
        StCoveredby = "st_coveredby", [BoxesOverlap];
        StCovers = "st_covers", [BoxesOverlap];
        StCrosses = "st_crosses", [BoxesOverlap];
        StEquals = "st_equals", [BoxesOverlap];
        StIntersects = "st_intersects", [BoxesOverlap];
        StOverlaps = "st_overlaps", [BoxesOverlap];
        StTouches = "st_touches", [BoxesOverlap];
        StWithin = "st_within", [BoxesOverlap];
        StDwithin = "st_dwithin", [WithinDistance];
        StDistance = "st_distance", [Distance];
        StDistancesphere = "st_distancesphere", [Distance, OnEarth];
        Geography = "geography", [];
        GeographyCoveredby = "geography_coveredby", [BoxesOverlap, OnEarth];
        GeographyCovers = "geography_covers", [BoxesOverlap, OnEarth];
        GeographyIntersects = "geography_intersects", [BoxesOverlap, OnEarth];
        GeographyOverlaps = "geography_overlaps", [BoxesOverlap, OnEarth];
        GeographyDwithin = "geography_dwithin", [WithinDistance, OnEarth];
        GeographyDistance = "geography_distance", [Distance, OnEarth];
        GeographyNearness = "geography_nearness", [Distance, OnEarth];
        // Sequences
        Nextval = "nextval", [UsesSequence, ChangesSequence];
        Setval = "setval", [UsesSequence, ChangesSequence];
        Currval = "currval", [UsesSequence];
        CurrvalOrNull = "currval_or_null", [UsesSequence];
        Lastval = "lastval", [UsesSequence];
        LastvalOrNull = "lastval_or_null", [UsesSequence];
        // The keys by which values are compared
        CanonicalForm = "canonical_form", [Light, KeepsEquality, NeverFails];
        ElementKeys = "element_keys", [IgnoresSession, NeverFails];
        EnumKey = "enum_key", [Light, NeverFails];
        IntervalKey = "interval_key", [Cheap, NeverFails];
        NestedKey = "nested_key", [IgnoresSession, NeverFails];
        NumericKey = "trim_scale", [Cheap, Light, NeverFails];
        JsonbKey = "jsonb_key", [Costly, NeverFails];
        VectorKey = "vector_key", [NeverFails];
        GeometryKey = "geometry_key", [NeverFails];
        GeographyKey = "geography_key", [NeverFails];
        ToCollationKey = "to_collation_key", [TakesAnyFirst];
        FromCollationKey = "from_collation_key", [TakesAnyFirst];
        // Only plans call these.
        AsOfMatch = "as_of_match", [NeverFails];
        ColumnType = "column_type", [Light, KeepsLetters, NeverFails];
        FirstOfGroup = "first_of_group", [];
        Identity = "identity", [Light, NeverFails];
        LongConstant = "long_constant", [NeverFails];
        NestedConstant = "nested_constant", [NeverFails];
        NearestMatches = "nearest_matches", [NeverFails];
        SubqueryOutcome = "subquery_outcome", [];
        // The coordinator or the session computes these. `HostFunction::kind` recognizes them.
        ObjectName = "object_name", [];
        PgTableIsVisible = "pg_table_is_visible", [];
        SetConfig = "set_config", [];
        // No registry has these. The plan cache and the crate `samples` create them, under the names that they find here.
        Held = "held for its run", [];
        SeriesMatches = "series_matches", [Light, Leakproof];
        MetricMatches = "metric_matches", [Leakproof];
        LabelsMatch = "labels_match", [Leakproof];
        TagsMatch = "tags_match", [Leakproof];
    }
    // A function without an entry belongs to the first family whose prefix begins its name.
    families {
        OtherCast = "cast_", [Casts];
        OtherJson = "json", [Costly];
        OtherRegexp = "regexp", [Costly];
        // These print the elements of an array. The others only move, count or compare them.
        ArrayConversion = "array_to_", [];
        OtherArray = "array_", [IgnoresSession];
        OtherRange = "range_", [IgnoresSession];
        OtherMultirange = "multirange_", [IgnoresSession];
    }
}
