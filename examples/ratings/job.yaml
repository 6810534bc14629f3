# Predicts whether a viewer rates a film four stars or more. The data is MovieLens 100K, with one rating per row.
model: ratings
stream: {topic: ratings, from: earliest}
label: {column: rating, at_least: 4}
features:
  - {name: user, column: user_id, hash: {}}
  - {name: item, column: item_id, hash: {}}
  - {name: age, column: age, bucketize: {edges: [18, 25, 35, 45, 50, 56]}}
  - {name: gender, column: gender, hash: {}}
  - {name: occupation, column: occupation, hash: {}}
  - {name: year, column: year, bucketize: {edges: [1940, 1950, 1960, 1970, 1975, 1980, 1985, 1990, 1992, 1994, 1995, 1996, 1997, 1998]}}
  - {name: genre, column: genres, multi_hot: {separator: " "}}
  - {cross: [user, genre]}
  - {cross: [gender, item]}
architecture: {kind: deepfm, dim: 8, hidden: [32], init_scale: 0.03}
optimizer: {sparse: {adagrad: {lr: 0.1, initial: 0.1}}, dense: {adagrad: {lr: 0.05}}, average: {decay: 0.9998}}
train: {batch: 2, linger: 20ms, staleness: 0, snapshot: {every: 5000 rows}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 1000}
