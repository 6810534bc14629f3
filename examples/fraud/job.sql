-- The same job as job.yaml.
CREATE MODEL fraud WITH (label.delay = '7d') AS
SELECT card, amount, shop, country,
       COUNT(*) OVER hour AS card_1h,
       COUNT(*) OVER day AS card_1d,
       SUM(amount) OVER hour AS spent_1h,
       fraud AS label
FROM payments
WINDOW hour AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW),
       day AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW)
