-- The steps of `routines.sql` that those of `tables.sql` need: for generated columns and indexes. Rows may name any routine
-- if a column has a type such as `regproc`.
-- PostgreSQL does not record what a body calls, so every function that it mentions counts.
SELECT what FROM (
    WITH RECURSIVE needed (class, id) AS (
        SELECT refclassid, refobjid FROM pg_depend
        WHERE refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass) AND (classid = 'pg_class'::regclass
            OR (classid, objid) IN (
                SELECT d.tableoid, d.oid FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE attgenerated <> ''))
        UNION
        SELECT * FROM (SELECT 'pg_proc'::regclass::oid, oid FROM functions UNION SELECT tableoid, oid FROM pg_operator WHERE oid >= 16384) AS routines
        WHERE EXISTS (SELECT FROM pg_attribute JOIN relations c ON c.oid = attrelid WHERE relkind IN ('r', 'p') AND atttypid::regtype::text ~ '^reg(proc|oper)')
        UNION
        SELECT more.* FROM needed, LATERAL (
            SELECT refclassid, refobjid FROM pg_depend WHERE (classid, objid) = (class, id)
            UNION
            SELECT class, called.oid FROM functions caller JOIN functions called ON strpos(lower(caller.prosrc), lower(called.proname)) > 0
            WHERE class = 'pg_proc'::regclass AND caller.oid = id) AS more)
    SELECT format('function %s', id::regprocedure) FROM needed WHERE class = 'pg_proc'::regclass
    UNION
    SELECT format('operator %s', id::regoperator) FROM needed WHERE class = 'pg_operator'::regclass
    UNION
    SELECT format('cast from %s to %s', castsource::regtype, casttarget::regtype) FROM pg_cast WHERE ('pg_proc'::regclass, castfunc) IN (TABLE needed)
) AS steps (what)
