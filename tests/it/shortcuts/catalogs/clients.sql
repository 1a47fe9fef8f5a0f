SELECT a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
JOIN pg_index i ON i.indrelid = c.oid AND a.attnum = ANY (i.indkey) WHERE c.relname = 't_main' AND i.indisprimary

-- JDBC's columns: the name is a pattern.
SELECT * FROM (SELECT attname, typname, row_number() OVER (PARTITION BY attrelid ORDER BY attnum), pg_get_expr(adbin, adrelid), description
FROM pg_namespace n JOIN pg_class c ON c.relnamespace = n.oid JOIN pg_attribute ON attrelid = c.oid JOIN pg_type t ON atttypid = t.oid
LEFT JOIN pg_attrdef ON attrelid = adrelid AND attnum = adnum LEFT JOIN pg_description ON c.oid = objoid AND attnum = objsubid
LEFT JOIN pg_class dc ON dc.oid = classoid AND dc.relname = 'pg_class' WHERE nspname LIKE 'public' AND c.relname LIKE 't_main') s WHERE attname LIKE '%'

-- JDBC's exported keys.
SELECT f.relname, fa.attname, pa.attname, i.relname
FROM pg_class f, pg_attribute fa, pg_class p, pg_attribute pa, pg_constraint, generate_series(1, 32) pos(n), pg_class i
WHERE f.oid = fa.attrelid AND fa.attnum = conkey[n] AND conrelid = f.oid AND p.oid = pa.attrelid AND pa.attnum = confkey[n]
AND confrelid = p.oid AND contype = 'f' AND i.oid = conindid AND p.relname = 't_main'

-- SQLAlchemy's columns.
SELECT attname, format_type(atttypid, atttypmod),
(SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum AND atthasdef),
(SELECT json_build_object('always', attidentity = 'a', 'start', seqstart) FROM pg_sequence
WHERE attidentity != '' AND seqrelid = pg_get_serial_sequence(attrelid::regclass::text, attname)::regclass::oid)
FROM pg_class c LEFT JOIN pg_attribute ON c.oid = attrelid AND attnum > 0 JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = ANY (ARRAY['r', 'p']) AND pg_table_is_visible(c.oid) AND nspname != 'pg_catalog' AND relname IN ('sites'::varchar)

-- SQLAlchemy's keys and domains.
SELECT conname, array_agg(attname ORDER BY place) FROM pg_attribute JOIN (SELECT conrelid, conname, unnest(conkey) AS number,
generate_subscripts(conkey, 1) AS place FROM pg_constraint LEFT JOIN pg_description ON objoid = oid WHERE conrelid IN ('sites'::regclass)) k
ON attnum = number AND attrelid = conrelid GROUP BY conname

SELECT typname, checks FROM pg_type t LEFT JOIN (SELECT contypid, array_agg(pg_get_constraintdef(oid, true)) AS checks
FROM pg_constraint WHERE contypid != 0 GROUP BY contypid) d ON t.oid = contypid WHERE typname = 'positive'

-- Django's constraints and sequences.
SELECT conname, ARRAY(SELECT attname FROM unnest(conkey) WITH ORDINALITY k(number, place) JOIN pg_attribute ON number = attnum
WHERE attrelid = conrelid ORDER BY place),
(SELECT f.relname || '.' || attname FROM pg_attribute JOIN pg_class f ON attrelid = f.oid WHERE attrelid = confrelid AND attnum = confkey[1])
FROM pg_constraint JOIN pg_class c ON conrelid = c.oid WHERE c.relname = 't_main' AND pg_table_is_visible(c.oid)

SELECT s.relname, attname FROM pg_class s JOIN pg_depend ON objid = s.oid AND classid = 'pg_class'::regclass
JOIN pg_attribute ON refobjid = attrelid AND refobjsubid = attnum JOIN pg_class t ON t.oid = refobjid AND t.relname = 't_main' WHERE s.relkind = 'S'

-- Django's indexes.
SELECT i.relname, attname FROM (SELECT * FROM pg_index, unnest(indkey, indoption) WITH ORDINALITY k(number, option, place)) x
LEFT JOIN pg_class c ON indrelid = c.oid LEFT JOIN pg_class i ON indexrelid = i.oid LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = number
WHERE c.relname = 't_main' AND pg_table_is_visible(c.oid)

-- Rails' indexes.
SELECT DISTINCT i.relname, indkey, pg_get_indexdef(indexrelid), obj_description(i.oid, 'pg_class') FROM pg_class t
JOIN pg_index ON t.oid = indrelid JOIN pg_class i ON indexrelid = i.oid LEFT JOIN pg_namespace n ON n.oid = t.relnamespace
WHERE t.relname = 't_main' AND nspname = ANY (current_schemas(false))

-- The types that drivers load.
SELECT typname, relkind, attname FROM pg_type LEFT JOIN pg_class c ON c.oid = typrelid LEFT JOIN pg_attribute ON attrelid = typrelid WHERE typname IN ('mood', '_mood')

-- The row type of a table, and its array type.
SELECT t.typname, a.typname FROM pg_class c JOIN pg_type t ON t.oid = reltype JOIN pg_type a ON a.typelem = t.oid WHERE relname = 'sites'

SELECT attname FROM pg_attribute WHERE attnum > 0 AND attrelid = (SELECT oid FROM pg_class WHERE relname = 'sites')

SELECT conname FROM pg_constraint WHERE conrelid = to_regclass('t_main') OR confrelid = to_regclass('t_main')

SELECT column_name FROM information_schema.columns
WHERE (table_schema = 'public' AND table_name = 'sites') OR (table_schema = 'other' AND table_name = 't_main')

SELECT k.column_name, u.table_name, delete_rule FROM information_schema.table_constraints t
JOIN information_schema.key_column_usage k USING (constraint_schema, constraint_name)
JOIN information_schema.constraint_column_usage u USING (constraint_schema, constraint_name)
JOIN information_schema.referential_constraints USING (constraint_schema, constraint_name) WHERE t.table_name = 't_main'

SELECT EXISTS (SELECT FROM information_schema.tables WHERE table_name = 'missing'), to_regclass('public.missing'), 'ann'::regrole,
pg_total_relation_size('sites'), has_table_privilege('ann', 't_main', 'select'), pg_get_viewdef('placed'), pg_sequence_last_value('tickets')

SELECT chunk_name, reltuples, rolname FROM timescaledb_information.chunks JOIN pg_class c
ON c.oid = format('%I.%I', chunk_schema, chunk_name)::regclass JOIN pg_roles r ON r.oid = relowner WHERE hypertable_name = 'readings'

SELECT num_chunks, proc_name, job_status FROM timescaledb_information.hypertables h JOIN timescaledb_information.jobs USING (hypertable_name)
JOIN timescaledb_information.job_stats USING (job_id) WHERE h.hypertable_name = 'readings'

SELECT ARRAY(SELECT g.rolname FROM pg_auth_members JOIN pg_roles g ON g.oid = roleid WHERE member = r.oid ORDER BY 1),
shobj_description(oid, 'pg_authid') FROM pg_roles r WHERE rolname ~ '^(ann)$'

-- Grafana's columns.
SELECT column_name FROM information_schema.columns WHERE CASE WHEN cardinality(parse_ident('sites')) = 2
THEN quote_ident(table_name) = (parse_ident('sites'))[2]
ELSE quote_ident(table_name) = 'sites' AND quote_ident(table_schema) IN (SELECT unnest(current_schemas(false))) END

SELECT relname, attname FROM pg_class c LEFT JOIN pg_namespace n ON relnamespace = n.oid JOIN pg_attribute ON attrelid = c.oid
WHERE nspname ~ '^(other)$'

SELECT tablename FROM pg_tables WHERE schemaname LIKE 'oth%' UNION ALL SELECT relname FROM pg_class WHERE relowner = 'ann'::regrole

SELECT pg_get_functiondef(p.oid), obj_description(p.oid), typname, rolname FROM pg_proc p JOIN pg_type t ON t.oid = ANY (proargtypes), pg_roles
WHERE proname LIKE 'first_of' AND rolname LIKE 'a_n'

SELECT p.udt_name FROM information_schema.routines JOIN information_schema.parameters p USING (specific_name) WHERE routine_name = 'first_of'

SELECT tablename FROM pg_tables WHERE tablename LIKE 't_ma%'

SELECT relname FROM pg_class WHERE relname ~ '^(site.*)$' OR relname LIKE '_hyper_1_%'

SELECT conname FROM pg_constraint WHERE conrelid::regclass::text IN ('sites', 'other.t_main')

SELECT relname FROM pg_class WHERE relnamespace::regnamespace::text = 'other'

SELECT relname FROM pg_class WHERE relname IN ('sites', 'part_1') AND oid NOT IN (SELECT inhrelid FROM pg_inherits)

SELECT column_name, range_start FROM _timescaledb_catalog.hypertable h JOIN _timescaledb_catalog.dimension d ON hypertable_id = h.id
JOIN _timescaledb_catalog.dimension_slice ON dimension_id = d.id WHERE table_name = 'readings'
