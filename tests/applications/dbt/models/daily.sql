{{ config(materialized='materialized_view', indexes=[{'columns': ['day', 'meter'], 'unique': true}]) }}
SELECT time_bucket('1 day', time) AS day, meter, sum(kwh) AS kwh FROM {{ source('public', 'readings') }} GROUP BY 1, 2
