SELECT * FROM conditions
SELECT FROM conditions
SELECT a AS "A b", b AS "select" FROM conditions "order"(a, b) WHERE a > '2024-01-01 07:00'
SELECT conditions.device FROM conditions WHERE EXISTS (SELECT FROM conditions c WHERE c.temp > conditions.temp)
SELECT (SELECT max(temp) FROM conditions) - temp FROM conditions
SELECT c, to_json(c), ROW(device, temp), (c).host FROM conditions c
SELECT to_json(m) FROM conditions c LEFT JOIN metrics m USING (device)
SELECT * FROM conditions c FULL JOIN metrics m USING (device, time)
SELECT 1 FROM conditions a, metrics b JOIN placed c ON b.device = c.device, hot
SELECT 1 FROM conditions a CROSS JOIN metrics b RIGHT JOIN (placed c JOIN hot d ON true) ON a.device = d.device
SELECT m.temp FROM conditions c ASOF JOIN metrics m MATCH_CONDITION (c.time >= m.time) ON c.device = m.device
SELECT l.temp FROM conditions c, LATERAL (SELECT temp FROM metrics WHERE device = c.device ORDER BY time DESC LIMIT 1) l
SELECT * FROM (SELECT 1, 2, device, device FROM conditions) s(a, b, c)
SELECT s.* FROM (SELECT 1, 2) s
SELECT * FROM conditions TABLESAMPLE BERNOULLI (10)
SELECT * FROM generate_series(1, 3) WITH ORDINALITY g(n, o), generate_series(1, n)
SELECT * FROM unnest(ARRAY[1, 2], ARRAY['a']) u(a, b)
SELECT * FROM json_each('{"a": 1}'), json_to_record('{"a": 1}') r(a int, b text)
SELECT generate_series(1, generate_series(1, 2)), json_each('{}'), (json_each_text('{}')).key
SELECT time_bucket('1 hour', time) b, device, avg(temp) FROM conditions GROUP BY b, 2 HAVING count(*) > 1 ORDER BY 3 DESC NULLS LAST
SELECT time_bucket('1 day', time, 'Europe/Berlin'), time_bucket('1 day', time, "offset" => interval '1 hour') FROM conditions
SELECT time_bucket_gapfill('1 hour', time, start => timestamptz '2024-01-01', finish => timestamptz '2024-01-02'), locf(avg(temp)) FROM conditions GROUP BY 1
SELECT 5, 'a', count(*) FROM conditions GROUP BY 1, 2 ORDER BY 1
SELECT 1 FROM conditions GROUP BY ()
SELECT device, host, GROUPING(device, host), sum(temp) FROM conditions GROUP BY ROLLUP (device, host)
SELECT device a, device b FROM conditions GROUP BY GROUPING SETS ((a), (b))
SELECT (SELECT device + sum(c.temp)) FROM conditions c GROUP BY device
SELECT count(DISTINCT device), string_agg(DISTINCT host, ',' ORDER BY host), sum(temp) FILTER (WHERE device IN (1, 2)) FROM conditions
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY temp DESC), mode() WITHIN GROUP (ORDER BY host) FROM conditions
SELECT rank() OVER w, lag(temp, 2) OVER (w ROWS BETWEEN 1 PRECEDING AND UNBOUNDED FOLLOWING) FROM conditions WINDOW w AS (PARTITION BY device ORDER BY time)
SELECT avg(temp) OVER (ORDER BY time RANGE BETWEEN '1 hour' PRECEDING AND CURRENT ROW), count(*) OVER () FROM conditions
SELECT last_value(temp) IGNORE NULLS OVER (ORDER BY time) FROM conditions QUALIFY row_number() OVER () = 1
SELECT DISTINCT host FROM conditions ORDER BY host OFFSET 2 LIMIT 3
SELECT DISTINCT ON (device % 2) temp FROM conditions ORDER BY device % 2, time DESC
SELECT random() a, random() b ORDER BY b
SELECT device FROM conditions ORDER BY temp FETCH FIRST 2 ROWS WITH TIES
SELECT device FROM conditions LIMIT (SELECT 1 + 1)
VALUES (1, 'a'), (2.5, NULL) ORDER BY 1 DESC
SELECT 1 a UNION SELECT 2.5 UNION ALL (SELECT 3 EXCEPT SELECT 4) INTERSECT SELECT 5 ORDER BY a
(SELECT device FROM conditions ORDER BY time LIMIT 1) UNION (SELECT device FROM metrics LIMIT 2) LIMIT 1
WITH conditions AS (SELECT * FROM conditions), b(x) AS MATERIALIZED (SELECT 1) SELECT * FROM conditions, b, b c
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3) SELECT * FROM n
WITH a AS (SELECT 1) SELECT * FROM a, (WITH a AS (SELECT 2 b) SELECT * FROM a) s
SELECT device IN (SELECT 1), (device, host) NOT IN (SELECT 1, 'a'), temp > ALL (SELECT 1), ARRAY(SELECT 1) FROM conditions
SELECT device = ANY ((SELECT ARRAY[1])::int[]), host LIKE ANY (string_to_array(host, ',')), device NOT IN (1, 2) FROM conditions
SELECT device - (1 - 2), device / (2 * 3), -(-device), (device + 1) * 2, (device > 1) = (temp < 2), 2 ^ (3 ^ 2) FROM conditions
SELECT NOT (device > 1 OR temp IS NULL) AND (device BETWEEN 1 AND 2) IS NOT TRUE, host IS DISTINCT FROM 'it''s \' FROM conditions
SELECT (ARRAY[device])[1], (string_to_array(host, ','))[1:], host::char(2), host::varchar(3), host::bpchar FROM conditions
SELECT CASE device WHEN 1 THEN 'a' END, time AT TIME ZONE 'UTC', extract(epoch FROM time), current_date FROM conditions
