-- Roles follow the rows, so that no password arrives which the source has taken away meanwhile. `steps.rs` says what a query gives.

-- step: roles, tracked
SELECT format('role %I', rolname), NULL, ARRAY[
    format('CREATE ROLE %I %sLOGIN %sSUPERUSER %sCREATEDB %sCREATEROLE %sINHERIT %sBYPASSRLS %sREPLICATION CONNECTION LIMIT %s', rolname,
        CASE WHEN NOT rolcanlogin THEN 'NO' END, CASE WHEN NOT rolsuper THEN 'NO' END, CASE WHEN NOT rolcreatedb THEN 'NO' END,
        CASE WHEN NOT rolcreaterole OR NOT rolsuper AND current_setting('server_version_num')::integer >= 160000 THEN 'NO' END,
        CASE WHEN NOT rolinherit THEN 'NO' END,
        CASE WHEN NOT rolbypassrls THEN 'NO' END, CASE WHEN NOT rolreplication THEN 'NO' END, rolconnlimit)
    || CASE WHEN rolpassword LIKE 'SCRAM-SHA-256$%' THEN format(' PASSWORD %L', rolpassword) ELSE '' END
    || CASE WHEN rolvaliduntil IS NULL THEN '' ELSE format(' VALID UNTIL %L', rolvaliduntil) END], NULL,
    -- The source hides the passwords from all but its superusers.
    CASE rolpassword WHEN '********' THEN 'SELECT 1'
        ELSE format('ALTER ROLE %I PASSWORD %L', rolname, CASE WHEN rolpassword LIKE 'SCRAM-SHA-256$%' THEN rolpassword END) END AS revision
FROM roles ORDER BY rolname;

-- step: passwords
SELECT format('password of role %I', rolname), NULL, NULL,
    CASE WHEN rolpassword LIKE 'md5%' THEN 'it is kept as md5; set it anew' ELSE 'only a superuser of the source can read it' END
FROM roles WHERE rolcanlogin AND rolpassword NOT LIKE 'SCRAM-SHA-256$%' ORDER BY rolname;

-- step: attributes of roles
SELECT format('CREATEROLE of role %I', rolname), NULL, NULL, 'here it would allow changing and granting every role but superusers, as in PostgreSQL 15'
FROM roles WHERE rolcreaterole AND NOT rolsuper AND current_setting('server_version_num')::integer >= 160000 ORDER BY rolname;
