SELECT day, site, kwh FROM {{ ref('daily') }} JOIN {{ ref('sites') }} USING (meter)
