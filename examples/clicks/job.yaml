# Predicts whether a user clicks on an item, with a factorisation machine. Each synthetic row is one impression.
model: clicks
stream: {topic: clicks, from: earliest}
label: {column: clicked, positive: 1}
time: {column: ts, max_out_of_order: 1m}
features:
  - {name: user, column: user, hash: {}}
  - {name: item, column: item, hash: {}}
  - {name: category, column: category, hash: {}}
  - {name: device, column: device, hash: {}}
  - {name: hour, column: hour, bucketize: {uniform: [0, 24, 9]}}
architecture: {kind: fm, dim: 4, init_scale: 0.1}
optimizer: {sparse: {adagrad: {lr: 0.15}}, dense: {adagrad: {lr: 0.1}}}
train: {batch: 4, linger: 20ms, staleness: 0, snapshot: {every: 200 rows}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 200}
