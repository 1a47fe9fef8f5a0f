-- The tables of all cases, which roll their changes back. {n} is the size.
CREATE TABLE orgs (id int PRIMARY KEY, name text NOT NULL, country text);
INSERT INTO orgs SELECT g, 'org ' || g, chr(65 + g % 26) FROM generate_series(1, {n} / 20) g;
CREATE TABLE users (id int PRIMARY KEY, org_id int REFERENCES orgs, email text UNIQUE, name text COLLATE "en-x-icu", active bool,
    prefs jsonb, tags text[], score float8);
INSERT INTO users SELECT g, 1 + g % ({n} / 20), 'User' || g || '@example.org', initcap(md5(g::text)), g % 9 > 0,
    jsonb_build_object('code', 'c' || g, 'age', g % 70, 'address', jsonb_build_object('city', 'city' || g % 50, 'zip', g),
        'roles', jsonb_build_array('r' || g % 7, 'r' || g % 3, 'all')),
    ARRAY['t' || g % 13, 'u' || g, 'x'], g * 7919 % 100003 / 10.0 FROM generate_series(1, {n}) g;

-- A category has four children.
CREATE TABLE categories (id int PRIMARY KEY, parent_id int, name text);
INSERT INTO categories SELECT g, nullif((g + 2) / 4, 0), 'category ' || g FROM generate_series(1, {n}) g;
CREATE TABLE products (id int PRIMARY KEY, category_id int, name text, price numeric(10,2), stock int);
INSERT INTO products SELECT g, 1 + g * 31 % {n}, 'product ' || md5(g::text), g % 997 / 7.0 + 1, 100 FROM generate_series(1, {n}) g;

-- A user has five orders of two items.
CREATE TABLE orders (id int PRIMARY KEY, user_id int REFERENCES users ON DELETE CASCADE, status text, created timestamptz,
    total numeric(10,2), token text);
INSERT INTO orders SELECT g, 1 + g::bigint * 7919 % {n}, (ARRAY['new','paid','sent','done'])[1 + g % 7 % 4],
    timestamptz '2025-01-01' + g * interval '5 minutes', g * 37 % 9973 / 10.0, md5(g::text) FROM generate_series(1, {n} * 5) g;
CREATE TABLE items (id int PRIMARY KEY, order_id int REFERENCES orders ON DELETE CASCADE, product_id int, quantity int, price numeric);
INSERT INTO items SELECT g, (g + 1) / 2, 1 + g::bigint * 104729 % {n}, 1 + g % 5, round(g % 997 / 7.0 + 1, 2)
    FROM generate_series(1, {n} * 10) g;

CREATE TABLE notes (id int PRIMARY KEY, body text, words tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED);
INSERT INTO notes SELECT g, string_agg((ARRAY['pump', 'valve', 'sensor', 'boiler', 'failed', 'started', 'stopped', 'pressure', 'rising',
        'falling', 'alarm', 'checked', 'replaced', 'filter', 'leak', 'noise', 'normal', 'high', 'low', 'urgent'
    ])[1 + (g * w * 31 + w * w + g / 7) % 20], ' ' ORDER BY w) || ' unit' || g || ' site' || g % 200
    FROM generate_series(1, {n}) g, generate_series(1, 12) w GROUP BY g;

-- Twenty devices report each minute.
CREATE TABLE readings (time timestamptz NOT NULL, device int, value float8, counter float8);
SELECT 1 FROM create_hypertable('readings', 'time', chunk_time_interval => interval '30 days') /* needs timescaledb */;
INSERT INTO readings SELECT timestamptz '2025-01-01' + g * interval '1 minute', d, (g * 31 + d * 17) % 1000 / 10.0, g % 500 * d
    FROM generate_series(1, {n} / 2) g, generate_series(1, 20) d;

CREATE INDEX ON users (org_id);
CREATE INDEX ON users (lower(email));
CREATE INDEX ON users (name);
CREATE INDEX ON users (score);
CREATE INDEX ON users USING gin (tags);
CREATE INDEX ON users USING gin (prefs);
CREATE INDEX ON categories (parent_id);
CREATE INDEX ON products USING gin (name gin_trgm_ops) /* needs pg_trgm */;
CREATE INDEX ON orders (user_id, created);
CREATE INDEX ON orders (created);
CREATE INDEX ON orders (status, total);
CREATE INDEX ON orders (token text_pattern_ops);
CREATE INDEX ON items (order_id);
CREATE INDEX ON items (product_id);
CREATE INDEX ON notes USING gin (words);
CREATE INDEX ON readings (device, time);
-- A hypertable has this index already.
CREATE INDEX IF NOT EXISTS readings_time_idx ON readings (time DESC);
VACUUM ANALYZE
