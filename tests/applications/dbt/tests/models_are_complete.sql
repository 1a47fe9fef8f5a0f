-- Returns the models that have wrong rows, grants or comments.
{% for model in [ref('daily'), ref('located'), ref('totals'), ref('archive')] %}
SELECT '{{ model }}' AS model WHERE (
    (SELECT sum(kwh) FROM {{ model }}) = (SELECT sum(kwh) FROM {{ source('public', 'readings') }})
    AND has_table_privilege('{{ var("reader", "analyst") }}', '{{ model }}', 'SELECT')
    AND obj_description('{{ model }}'::regclass, 'pg_class') LIKE 'Energy by %'
    {# dbt looks for columns in information_schema, which has none of a materialized view. #}
    {% if model.identifier != 'daily' %}
    AND (SELECT col_description(attrelid, attnum) FROM pg_attribute WHERE attrelid = '{{ model }}'::regclass AND attname = 'kwh') LIKE '% energy'
    {% endif %}
) IS NOT TRUE
UNION ALL
{% endfor %}
SELECT 'not revoked' WHERE has_table_privilege('analyst', '{{ ref("archive") }}', 'SELECT') AND has_table_privilege('auditor', '{{ ref("archive") }}', 'SELECT')
