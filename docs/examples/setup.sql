-- A database for what agents write, a role for them, and one for Grafana. Put in your own passwords, and run it with psql.
CREATE ROLE agent LOGIN PASSWORD 'agent-secret';
CREATE ROLE grafana LOGIN PASSWORD 'grafana-secret';
CREATE DATABASE metrics;
\connect metrics
CREATE EXTENSION IF NOT EXISTS timescaledb;
GRANT USAGE ON FOREIGN SERVER dn1, dn2, dn3 TO agent;
ALTER DEFAULT PRIVILEGES FOR ROLE agent GRANT SELECT ON TABLES TO grafana;
