# Predicts whether a payment is fraud. The card's activity in the last hour and day matters more than the payment itself.
model: fraud
stream: {topic: payments, from: earliest}
label: {column: fraud, delay: 7d} # fraud is known only once the card's owner has claimed the money back
time: {column: ts}
columns:
  - {name: card_1h, count: "*", by: [card], within: 1h}
  - {name: card_1d, count: "*", by: [card], within: 1d}
  - {name: spent_1h, sum: amount, by: [card], within: 1h}
features:
  - {column: card}
  - {column: amount}
  - {column: shop}
  - {column: country}
  - {column: card_1h}
  - {column: card_1d}
  - {column: spent_1h}
architecture: {kind: auto}
