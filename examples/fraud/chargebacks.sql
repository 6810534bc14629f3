-- The job of job.sql with late labels: fraud is revealed by a chargeback within seven days of the payment.
-- The join sets label.delay to its interval.
CREATE MODEL chargeback AS
SELECT card, amount, shop, country,
       COUNT(*) OVER hour AS card_1h,
       COUNT(*) OVER day AS card_1d,
       SUM(amount) OVER hour AS spent_1h,
       EXISTS (SELECT 1 FROM chargebacks c
               WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '7' DAY) AS label
FROM payments
WINDOW hour AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW),
       day AS (PARTITION BY card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW)
