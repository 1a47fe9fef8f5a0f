{{ config(materialized='table', indexes=[{'columns': ['site']}]) }}
SELECT site, sum(kwh) AS kwh FROM {{ ref('located') }} GROUP BY site
