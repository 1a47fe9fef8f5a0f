-- The functions of TimescaleDB that histories call, for a PostgreSQL without it.
CREATE FUNCTION time_bucket(width interval, at timestamptz) RETURNS timestamptz IMMUTABLE LANGUAGE sql
    AS $$ SELECT date_bin(width, at, '2000-01-03 00:00+00') $$;

-- The state of `first` and `last` is a time and a value, both as text.
CREATE FUNCTION keep_first(state text[], value anyelement, at timestamptz) RETURNS text[] LANGUAGE sql
    AS $$ SELECT CASE WHEN state IS NULL OR at < state[1]::timestamptz THEN ARRAY[at::text, value::text] ELSE state END $$;
CREATE FUNCTION keep_last(state text[], value anyelement, at timestamptz) RETURNS text[] LANGUAGE sql
    AS $$ SELECT CASE WHEN state IS NULL OR at > state[1]::timestamptz THEN ARRAY[at::text, value::text] ELSE state END $$;
CREATE FUNCTION kept_value(state text[], anyelement, timestamptz) RETURNS anyelement LANGUAGE plpgsql
    AS $$ BEGIN RETURN state[2]; END $$;
CREATE AGGREGATE first(anyelement, timestamptz) (sfunc = keep_first, stype = text[], finalfunc = kept_value, finalfunc_extra);
CREATE AGGREGATE last(anyelement, timestamptz) (sfunc = keep_last, stype = text[], finalfunc = kept_value, finalfunc_extra);

SET jit = off;
-- It would reuse the result of a volatile subquery.
SET enable_memoize = off;
