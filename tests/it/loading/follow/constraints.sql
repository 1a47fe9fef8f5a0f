-- Checks and foreign keys read all rows, so they are validated after the writers' pause.
CREATE ROLE ROLE_owner;
CREATE TABLE devices (id int PRIMARY KEY);
CREATE TABLE readings (device int REFERENCES devices, v int CHECK (v >= 0));
INSERT INTO devices VALUES (1); INSERT INTO readings VALUES (1, 7);
ALTER TABLE readings ADD CONSTRAINT small CHECK (v < 5) NOT VALID, OWNER TO ROLE_owner;
\follow
\equal
\succeeds --finish: the writers can start here
\printed validating checks and foreign keys
\same SELECT conname, convalidated FROM pg_constraint WHERE conrelid = 'readings'::regclass ORDER BY 1
\refused 23503 INSERT INTO readings VALUES (2, 1)
\refused 23514 INSERT INTO readings VALUES (1, -1)

-- One that has changed is validated again.
ALTER TABLE readings DROP CONSTRAINT readings_v_check, ADD CONSTRAINT readings_v_check CHECK (v >= 1);
\here ALTER TABLE readings DROP CONSTRAINT readings_v_check
\succeeds : public.readings: was loaded before
\same SELECT conname, convalidated FROM pg_constraint WHERE conrelid = 'readings'::regclass ORDER BY 1
\refused 23514 INSERT INTO readings VALUES (1, 0)

-- The rows that a key refers to are skipped.
CREATE TABLE skipped (id int PRIMARY KEY); CREATE TABLE orphans (id int REFERENCES skipped);
INSERT INTO skipped VALUES (1); INSERT INTO orphans VALUES (1);
\fails --skip skipped: left out: validation of constraint orphans_id_fkey
\succeeds : public.skipped: 1 rows
\same SELECT convalidated FROM pg_constraint WHERE conname = 'orphans_id_fkey'
