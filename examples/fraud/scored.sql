-- Writes each payment with its predicted fraud risk, based on the card's activity up to that payment.
INSERT INTO scored
SELECT ts, card, shop, amount, PREDICT(fraud) AS risk
FROM payments
