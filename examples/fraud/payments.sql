-- The example of the README. A payment is fraud if a chargeback follows within seven days. The features compare it with the
-- card's other payments, and count the shop's chargebacks as they arrive.
CREATE MODEL chargeback AS
SELECT amount, country,
       COUNT(*) OVER minutes AS card_10m,
       COUNT(*) OVER hour AS card_1h,
       amount / AVG(amount) OVER month AS unusual,
       (SELECT COUNT(*) FROM chargebacks c
        WHERE c.shop = p.shop AND c.ts BETWEEN p.ts - INTERVAL '7' DAY AND p.ts) AS shop_chargebacks,
       EXISTS (SELECT 1 FROM chargebacks c
               WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY) AS label
FROM payments p
WINDOW minutes AS (PARTITION BY card ORDER BY ts RANGE INTERVAL '10' MINUTE PRECEDING),
       hour AS (PARTITION BY card ORDER BY ts RANGE INTERVAL '1' HOUR PRECEDING),
       month AS (PARTITION BY card ORDER BY ts RANGE INTERVAL '30' DAY PRECEDING)
