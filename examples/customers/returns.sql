CREATE MODEL returns AS
SELECT o.amount, c.tier,
       (SELECT COUNT(*) FROM logins l
        WHERE l.customer = o.customer AND l.ts BETWEEN o.ts - INTERVAL '1' HOUR AND o.ts AND NOT l.ok) AS failed_1h,
       o.returned AS label
FROM orders o
ASOF LEFT JOIN customers c ON c.id = o.customer AND o.ts >= c.changed
