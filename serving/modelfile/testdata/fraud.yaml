# The job of fraud.tidemill. It was trained on generated payments, in which a card's third payment within an hour is fraud.
# The file has format 1. Do not write it again: later programs must still read it.
model: fraud
stream: {topic: payments}
label: {column: fraud, positive: 1}
time: {column: ts}
columns: [{name: card_1h, count: "*", by: [card], within: 1h}]
features: [{column: card, hash: {}}, {column: amount, standardize: {}}, {column: card_1h, standardize: {}}]
architecture: {kind: logistic}
optimizer: {dense: {adagrad: {lr: 0.5}}}
train: {batch: 8}
gate: {mode: off}
