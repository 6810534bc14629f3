-- A table for TestDebezium. The amount and the text decide the label. Rows 1 to 1500 exist before the connectors start.
CREATE TABLE tickets (
  id bigint PRIMARY KEY, opened timestamptz, valid_to timestamp, valid_tz timestamptz, due date, amount numeric(12, 2), account numeric(20),
  score double precision, slots integer[], body text, escalated boolean DEFAULT false
);
ALTER TABLE tickets ALTER body SET STORAGE EXTERNAL;
CREATE TABLE plain (LIKE tickets INCLUDING ALL);
ALTER TABLE tickets REPLICA IDENTITY FULL;

SELECT setseed(0.5);
CREATE TABLE source AS
SELECT id, timestamptz '2026-01-01 00:00Z' + id * interval '61.5 s' AS opened,
  CASE id % 5 WHEN 0 THEN 'infinity' WHEN 1 THEN '-infinity' ELSE timestamp '2027-01-01' + id * interval '1 h' END AS valid_to,
  CASE id % 7 WHEN 0 THEN 'infinity' WHEN 1 THEN '-infinity' ELSE timestamptz '2027-01-01 00:00Z' + id * interval '1 min' END AS valid_tz,
  CASE id % 9 WHEN 0 THEN 'infinity' WHEN 1 THEN '-infinity' ELSE date '2027-01-01' + id % 90 END AS due,
  CASE WHEN id % 50 = 0 THEN 'NaN' ELSE amount END AS amount,
  18446744073709551615 - id % 40 AS account,
  CASE WHEN id % 11 = 0 THEN 'NaN' ELSE round(random()::numeric, 3)::double precision END AS score,
  CASE WHEN id % 3 = 0 THEN ARRAY[1, NULL] ELSE ARRAY[id % 4] END AS slots,
  CASE WHEN angry THEN 'refund ' ELSE 'thanks ' END || 'w' || id || repeat(' about the parcel of my order', 110) AS body,
  random() < 1 / (1 + exp((250 - amount) / 60 - CASE WHEN angry THEN 1.5 ELSE -1.5 END)) AS escalated
FROM (SELECT id, round((random() * 500)::numeric, 2) AS amount, random() < 0.5 AS angry FROM generate_series(1, 3000) AS id) AS drawn;
-- Store the texts uncompressed. They would otherwise stay compressed when they are copied, and be too short for TOAST.
ALTER TABLE source ALTER body SET STORAGE EXTERNAL;
UPDATE source SET body = body || '';
INSERT INTO tickets SELECT * FROM source WHERE id <= 1500 ORDER BY id;
INSERT INTO plain SELECT * FROM source WHERE id <= 100 ORDER BY id;

-- The user and the channel decide this label. The connector moves them into the key and a header.
CREATE TABLE visits AS
SELECT id, 'u' || who AS who, channel, random() AS noise, random() < 1 / (1 + exp(2.5 - 5 * (who % 2) + CASE channel WHEN 'app' THEN -1.5 ELSE 1.5 END)) AS bought
FROM (SELECT id, floor(random() * 20)::int AS who, CASE WHEN random() < 0.5 THEN 'app' ELSE 'web' END AS channel FROM generate_series(1, 3000) AS id) AS drawn;

-- A model joins this table. It has the default replica identity, so a delete has only the key.
CREATE TABLE customers (id bigint PRIMARY KEY, tier text);
INSERT INTO customers SELECT id, CASE id % 2 WHEN 1 THEN 'basic' ELSE 'gold' END FROM generate_series(1, 100) AS id;
