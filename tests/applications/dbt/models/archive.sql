{{ config(materialized='incremental', unique_key=['time', 'meter']) }}
SELECT * FROM {{ source('public', 'readings') }}
{% if is_incremental() %} WHERE time >= (SELECT max(time) FROM {{ this }}) {% endif %}
