-- What needs the user: tables that are in the way, DDL at the source, and a lost slot.
CREATE TYPE mood AS ENUM ('fine');
CREATE TABLE items (id int PRIMARY KEY, price numeric(8,2), mood mood);
INSERT INTO items VALUES (1, 1.25, 'fine');
CREATE TABLE skipped (at circle);
\fails --finish: does not follow that source
\succeeds --follow --dry-run: table public.items
\slots 0
\fails --follow: public.skipped is missing here
\here CREATE TABLE skipped AS SELECT 'ours' AS at
\fails --follow: public.skipped has other rows here
\here CREATE TABLE ours (id int REFERENCES items ON DELETE CASCADE)
\fails --follow --skip skipped: is part of a foreign key here
\here DROP TABLE ours
\follow --skip skipped
\equal

INSERT INTO skipped VALUES ('<(1,2),3>');
CREATE TABLE later AS SELECT 1 AS n;
\equal
ALTER TABLE items ADD note text DEFAULT 'old';
\stops the source has the column note text
\here ALTER TABLE items ADD note text
\follow --skip skipped
\equal

ALTER TABLE items ALTER price TYPE numeric; UPDATE items SET price = 1.255;
\stops the source has the column price numeric
\here DROP TABLE items
ALTER TABLE later RENAME TO latest;
\fails --follow --skip skipped: public.later was dropped or renamed
\here DROP TABLE later
ALTER TYPE mood RENAME VALUE 'fine' TO 'good';
\fails --finish --skip skipped: has the labels 'good' at the source
\here ALTER TYPE mood RENAME VALUE 'fine' TO 'good'
\follow --skip skipped
\equal
\same SELECT conname FROM pg_constraint WHERE conrelid = 'items'::regclass AND contype <> 'n'

-- Labels are swapped and swapped back. The stream has those of the time in between.
CREATE TYPE side AS ENUM ('left', 'right');
CREATE DOMAIN sides AS side[];
CREATE TYPE route AS (turns sides);
CREATE TABLE turns (side side); CREATE TABLE routes (route route);
\equal
CREATE PROCEDURE pg_temp.swap() LANGUAGE sql AS $$ALTER TYPE side RENAME VALUE 'left' TO 'x'; ALTER TYPE side
    RENAME VALUE 'right' TO 'left'; ALTER TYPE side RENAME VALUE 'x' TO 'right'$$;
CALL pg_temp.swap(); INSERT INTO turns VALUES ('left'); INSERT INTO routes VALUES ('({left})'); CALL pg_temp.swap();
\equal
CALL pg_temp.swap();
\stops has the labels 'right', 'left' at the source
CALL pg_temp.swap(); DROP TABLE turns, routes;
\here DROP TABLE turns, routes
\follow --skip skipped
\equal

-- Somebody else reads from the slot.
\kill
\slots 1
UPDATE items SET note = 'taken';
SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots WHERE database = current_database();
\fails --finish --skip skipped: the slot is lost
\follow --skip skipped
\equal

\kill
\slots 1
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database();
UPDATE items SET note = 'dropped';
ALTER TABLE items DROP CONSTRAINT items_pkey;
\follow --skip skipped
\said the slot is lost
\said do the same here: constraint items_pkey
\equal

\succeeds --abandon: is dropped
\slots 0
\equal
\fails --follow --skip skipped: has other rows here
\here DROP TABLE items, latest, marks
\succeeds --finish --skip skipped: public.items: 1 rows
\equal
