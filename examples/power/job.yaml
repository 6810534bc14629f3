# Predicts whether the price of electricity goes up. The data is Elec2, with one row per half hour. Each row is its own batch.
model: power
stream: {topic: power, from: earliest}
label: {column: class, positive: 1}
features:
  - {name: price, column: nswprice, bucketize: {geometric: [0.01, 0.3, 19]}}
  - {name: hour, column: period, bucketize: {uniform: [0, 1, 48]}}
  - {name: nswprice, column: nswprice, standardize: false}
  - {name: nswdemand, column: nswdemand, standardize: false}
  - {name: vicprice, column: vicprice, standardize: false}
  - {name: vicdemand, column: vicdemand, standardize: false}
  - {name: transfer, column: transfer, standardize: false}
architecture: {kind: logistic}
optimizer: {sparse: {sgd: {lr: 0.4}}, dense: {sgd: {lr: 0.4}}, average: {decay: 0.999}}
train: {batch: 1, linger: 20ms, staleness: 0, snapshot: {every: 250 rows, keep: 200}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 250}
