# An online model that corrects a LightGBM model. run.py rewrites model.txt each night.
model: nightly
stream: {topic: prices}
label: {column: class, positive: 1}
columns: [{name: base, score: model.txt}]
