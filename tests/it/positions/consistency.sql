-- PostGIS 3.6.3 contradicts itself in a few cases, which therefore have no reference answer. These functions find such cases on the
-- reference alone. Each comment gives an example.

-- ST_Relate('MULTILINESTRING((2 -2,3 0,3 -2,2 -2),(1 -1,2 1))', 'POINT(-3 3)') finds no boundary, although ST_Boundary has two points.
-- And a multiline may fail to cover what one of its members covers.
CREATE FUNCTION is_consistent(a geometry, b geometry) RETURNS boolean LANGUAGE sql AS $$
    SELECT CASE WHEN GeometryType(a) <> 'MULTILINESTRING' OR ST_IsEmpty(a) THEN true ELSE
        (substr(ST_Relate(a, b), 6, 1) || substr(ST_Relate(b, a), 8, 1) = repeat(substr(ST_Relate(ST_Boundary(a), b), 3, 1), 2))
        AND (ST_Covers(a, b) AND ST_Relate(b, a, '**F******') OR NOT EXISTS (SELECT FROM ST_Dump(a) WHERE ST_Covers(geom, b)))
    END
$$;

-- ST_Distance('POLYGON((11 58,10 58,10 62,11 62,11 58))'::geography, 'POINT(-170 -60)') is 0, but half the way round the earth without
-- PostGIS' own shortcut. And a polygon as large as a continent may intersect the antipode of its center, although its ST_Area is
-- less than a hemisphere's.
CREATE FUNCTION is_consistent(g geography, p geography) RETURNS boolean LANGUAGE sql AS $$
    SELECT coalesce(abs(ST_Distance(g, p, false) - _ST_DistanceUnCached(g, p, false)) < 1
        AND abs(ST_Distance(p, g, false) - _ST_DistanceUnCached(g, p, false)) < 1, true)
    AND NOT EXISTS (
        SELECT FROM ST_Dump(ST_CollectionExtract(g::geometry, 3)), geometry(ST_Centroid(ST_Points(geom)::geography)) AS center,
            geography(ST_Point(ST_X(center) + 180, -ST_Y(center))) AS antipode
        WHERE _ST_DistanceUnCached(geom::geography, antipode) = 0 OR ST_Distance(geom::geography, antipode) = 0
    )
$$;

-- By rounding, a line or a ring may fail to cover one of its own vertices, which it intersects. And the rim of a hole, which
-- belongs to the hole, may be covered by the polygon too.
CREATE FUNCTION covers_consistently(g geography, p geography) RETURNS boolean LANGUAGE sql AS $$
    SELECT NOT EXISTS (
        SELECT FROM (
            SELECT geom, false AS is_hole, geom AS whole FROM ST_Dump(ST_CollectionExtract(g::geometry, 2))
            UNION ALL
            SELECT ring.geom, ring.path[1] > 0, whole.geom
            FROM ST_Dump(ST_CollectionExtract(g::geometry, 3)) AS whole, ST_DumpRings(whole.geom) AS ring
        ) AS paths
        WHERE CASE WHEN ST_Covers(geom::geography, p) THEN is_hole AND ST_Covers(whole::geography, p)
            ELSE ST_Intersects(geom::geography, p) END
    )
$$;
