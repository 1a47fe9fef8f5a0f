CREATE ROLE analyst;
CREATE ROLE auditor;
CREATE TABLE readings (time timestamptz NOT NULL, meter integer, kwh integer);
SELECT create_hypertable('readings', 'time', 'meter');
INSERT INTO readings
SELECT timestamptz '2024-01-01' + hour * interval '1 hour', meter, hour FROM generate_series(0, 71) hour, generate_series(1, 2) meter;
