-- The objects of the extension postgis. The types geometry and geography have the oids 15156 and 15158.
-- A superuser runs this script, so the schema's name must not appear in a string, which that name could end.

CREATE TABLE @schema@.spatial_ref_sys (
    srid integer PRIMARY KEY, auth_name varchar(256), auth_srid integer, srtext varchar(2048), proj4text varchar(2048));

-- The definitions are those of the EPSG dataset, which the International Association of Oil & Gas Producers publishes.
WITH added AS (INSERT INTO @schema@.spatial_ref_sys VALUES
    (4326, 'EPSG', 4326,
        'GEOGCS["WGS 84",DATUM["WGS_1984",SPHEROID["WGS 84",6378137,298.257223563,AUTHORITY["EPSG","7030"]],AUTHORITY["EPSG","6326"]],'
        'PRIMEM["Greenwich",0,AUTHORITY["EPSG","8901"]],UNIT["degree",0.0174532925199433,AUTHORITY["EPSG","9122"]],AUTHORITY["EPSG","4326"]]',
        '+proj=longlat +datum=WGS84 +no_defs '),
    (3857, 'EPSG', 3857,
        'PROJCS["WGS 84 / Pseudo-Mercator",'
        'GEOGCS["WGS 84",DATUM["WGS_1984",SPHEROID["WGS 84",6378137,298.257223563,AUTHORITY["EPSG","7030"]],AUTHORITY["EPSG","6326"]],'
        'PRIMEM["Greenwich",0,AUTHORITY["EPSG","8901"]],UNIT["degree",0.0174532925199433,AUTHORITY["EPSG","9122"]],AUTHORITY["EPSG","4326"]],'
        'PROJECTION["Mercator_1SP"],PARAMETER["central_meridian",0],PARAMETER["scale_factor",1],PARAMETER["false_easting",0],'
        'PARAMETER["false_northing",0],UNIT["metre",1,AUTHORITY["EPSG","9001"]],AXIS["X",EAST],AXIS["Y",NORTH],EXTENSION["PROJ4",'
        '"+proj=merc +a=6378137 +b=6378137 +lat_ts=0.0 +lon_0=0.0 +x_0=0.0 +y_0=0 +k=1.0 +units=m +nadgrids=@null +wktext +no_defs"],'
        'AUTHORITY["EPSG","3857"]]',
        '+proj=merc +a=6378137 +b=6378137 +lat_ts=0.0 +lon_0=0.0 +x_0=0.0 +y_0=0 +k=1.0 +units=m +nadgrids=@null +wktext +no_defs')
    RETURNING srid)
SELECT srid FROM added;

CREATE VIEW @schema@.geometry_columns AS
SELECT pg_catalog.current_database()::varchar(256) AS f_table_catalog, nspname AS f_table_schema, relname AS f_table_name,
    attname AS f_geometry_column, coalesce(pg_catalog.postgis_typmod_dims(atttypmod), 2) AS coord_dimension,
    pg_catalog.postgis_typmod_srid(atttypmod) AS srid,
    pg_catalog.upper(pg_catalog.rtrim(pg_catalog.postgis_typmod_type(atttypmod), 'Z'))::varchar(30) AS type
FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_class c ON c.oid = attrelid JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
WHERE atttypid = 15156 AND relkind IN ('r', 'p', 'v', 'm') AND NOT pg_catalog.pg_is_other_temp_schema(n.oid)
    AND pg_catalog.has_table_privilege(c.oid, 'SELECT');

CREATE VIEW @schema@.geography_columns AS
SELECT pg_catalog.current_database() AS f_table_catalog, nspname AS f_table_schema, relname AS f_table_name,
    attname AS f_geography_column, pg_catalog.postgis_typmod_dims(atttypmod) AS coord_dimension,
    pg_catalog.postgis_typmod_srid(atttypmod) AS srid, pg_catalog.postgis_typmod_type(atttypmod) AS type
FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_class c ON c.oid = attrelid JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
WHERE atttypid = 15158 AND relkind IN ('r', 'p', 'v', 'm') AND NOT pg_catalog.pg_is_other_temp_schema(n.oid)
    AND pg_catalog.has_table_privilege(c.oid, 'SELECT');

GRANT SELECT ON @schema@.spatial_ref_sys, @schema@.geometry_columns, @schema@.geography_columns TO PUBLIC;

CREATE FUNCTION @schema@.find_srid(schema_name varchar, table_name varchar, column_name varchar)
    RETURNS integer STABLE STRICT LANGUAGE plpgsql AS $$
DECLARE
    srid integer := (SELECT pg_catalog.postgis_typmod_srid(atttypmod)
        FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_class c ON c.oid = attrelid JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
        WHERE atttypid = 15156 AND relname = table_name::name AND attname = column_name::name AND schema_name::text IN ('', nspname::text)
            AND NOT pg_catalog.pg_is_other_temp_schema(n.oid) AND pg_catalog.has_table_privilege(c.oid, 'SELECT')
        LIMIT 1);
BEGIN
    IF srid IS NULL THEN
        RAISE 'table "%" has no geometry column "%"', table_name, column_name;
    END IF;
    RETURN srid;
END $$;

-- Functions.
-- Each is created for three ways to name a table. A column always gets modifiers instead of constraints.

CREATE FUNCTION @schema@.addgeometrycolumn(@qualifiers@table_name varchar, column_name varchar,
    new_srid integer, new_type varchar, new_dim integer, use_typmod boolean DEFAULT true) RETURNS text STRICT LANGUAGE plpgsql AS $$
DECLARE
    @variables@
BEGIN
    IF new_dim NOT BETWEEN 2 AND 4 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a shape has 2 or 3 dimensions';
    END IF;
    EXECUTE pg_catalog.format('ALTER TABLE %s ADD COLUMN %I %s(%L, %s)', relation, column_name, pg_catalog.format_type(15156, NULL),
        pg_catalog.concat(new_type, CASE WHEN new_type::text !~* '[zm]$' THEN pg_catalog.left('ZM', new_dim - 2) END), new_srid);
    RETURN pg_catalog.format('%s SRID:%s TYPE:%s DIMS:%s ', full_name, greatest(new_srid, 0), new_type, new_dim);
END $$;

CREATE FUNCTION @schema@.dropgeometrycolumn(@qualifiers@table_name varchar, column_name varchar) RETURNS text STRICT LANGUAGE plpgsql AS $$
DECLARE
    @variables@
BEGIN
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = relation AND attname = column_name::name AND atttypid = 15156) THEN
        RAISE 'table % has no geometry column "%"', relation, column_name;
    END IF;
    EXECUTE pg_catalog.format('ALTER TABLE %s DROP COLUMN %I', relation, column_name);
    RETURN pg_catalog.format('%s effectively removed.', full_name);
END $$;

CREATE FUNCTION @schema@.updategeometrysrid(@qualifiers@table_name varchar, column_name varchar, new_srid integer)
    RETURNS text STRICT LANGUAGE plpgsql AS $$
DECLARE
    @variables@
    modifier integer := (SELECT atttypmod FROM pg_catalog.pg_attribute WHERE attrelid = relation AND attname = column_name::name AND atttypid = 15156);
BEGIN
    IF modifier IS NULL THEN
        RAISE 'table % has no geometry column "%"', relation, column_name;
    END IF;
    EXECUTE pg_catalog.format('ALTER TABLE %1$s ALTER COLUMN %2$I TYPE %3$s(%4$s, %5$s) USING pg_catalog.st_setsrid(%2$I, %5$s)',
        relation, column_name, pg_catalog.format_type(15156, NULL), pg_catalog.postgis_typmod_type(modifier), new_srid);
    RETURN pg_catalog.format('%s SRID changed to %s', full_name, new_srid);
END $$;
