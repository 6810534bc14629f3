-- Predicts whether a click leads to an order within a week. The campaign's orders so far show its rate days before its labels do.
CREATE MODEL cvr AS
SELECT campaign, device,
       COUNT(*) OVER (PARTITION BY campaign ORDER BY ts RANGE INTERVAL '7' DAY PRECEDING) AS n,
       (SELECT COUNT(*) FROM orders o WHERE o.campaign = c.campaign AND o.ts BETWEEN c.ts - INTERVAL '7' DAY AND c.ts)
         / COUNT(*) OVER (PARTITION BY campaign ORDER BY ts RANGE INTERVAL '7' DAY PRECEDING) AS rate,
       EXISTS (SELECT 1 FROM orders o WHERE o.click = c.id AND o.ts BETWEEN c.ts AND c.ts + INTERVAL '7' DAY) AS label
FROM clicks c
