-- What reads all rows, and need not keep the writers waiting. `steps.rs` says what a query gives.

-- step: late constraints
-- They hold for new rows already. The owner validates each, because by now it could have put a check with its own code in that place.
SELECT format('validation of %s', step), c.name, ARRAY[format('ALTER TABLE %s VALIDATE CONSTRAINT %I', c.name, conname)], NULL,
    step || ARRAY(SELECT name FROM relations WHERE oid IN (conrelid, confrelid)) AS needs,
    CASE WHEN relowner NOT IN (TABLE trusted) THEN relowner::regrole END AS actor
FROM pg_constraint k JOIN relations c ON c.oid = conrelid, format('constraint %I of %s', conname, c.name) AS step
WHERE k.oid IN (TABLE late_constraints) ORDER BY k.oid;
