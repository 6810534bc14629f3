# Ranks films for a viewer. It uses the same ratings as job.yaml, with attention over the viewer's history.
model: rank
stream: {topic: ratings, from: earliest}
label: {column: rating, at_least: 4}
time: {column: timestamp}
# Train on about half of the negatives. Their weight of 2 keeps the probabilities calibrated.
where: rating >= 4 OR (timestamp + item_id) % 2 = 0
weight: weight
columns:
  - {name: weight, expr: CASE WHEN rating >= 4 THEN 1 ELSE 2 END}
  - {name: liked, recent: CASE WHEN rating >= 4 THEN item_id END, n: 50, by: [user_id], within: 365d}
features:
  - {name: user, column: user_id, hash: {}}
  - {name: item, column: item_id, hash: {}}
  - {column: liked, multi_hot: {attend: item}, ids: item}
architecture: {kind: deepfm, dim: 16, hidden: [64, 32]}
train: {batch: 16}
