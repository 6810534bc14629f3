"""Trains three Keras models on MovieLens, with Keras and with Tidemill, and prints their AUCs as a line of JSON.

Both make one pass over the same rows in time order, from the same initial weights, and predict the rows that follow. Keras uses
Adam at its default rate, with the batch size that is best on those very rows. The job has no settings. It runs on two workers
and a parameter server, each a process of its own, and the version that serves in the end answers.
"""

import os

os.environ.setdefault("KERAS_BACKEND", "tensorflow")
os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import keras
import tidemill.keras
from keras import layers
from own_models import CATEGORIES, DIM, HISTORY, auc, compare, split


def embed(columns, categories, numbers):
    """Returns the inputs of some columns, and the list of their embeddings and numbers."""
    ids = [keras.Input((), name=name, dtype="int32") for name in categories]
    values = [keras.Input((1,), name=name) for name in numbers]
    vectors = [layers.Embedding(int(columns[x.name].max()) + 1, DIM)(x) for x in ids]
    return ids + values, vectors + values


def dcn(columns, categories=CATEGORIES, numbers=("age",)):
    """Deep & Cross Network V2, with batch normalization in its deep part."""
    inputs, parts = embed(columns, categories, numbers)
    x = cross = deep = layers.Concatenate()(parts)
    for _ in range(2):
        cross = x * layers.Dense(x.shape[-1])(cross) + cross
    for units in (64, 32):
        deep = layers.ReLU()(layers.BatchNormalization()(layers.Dense(units)(deep)))
    liked = layers.Dense(1, activation="sigmoid", name="liked")(layers.Concatenate()([cross, deep]))
    return keras.Model(inputs, {"liked": liked})


def mmoe(columns, categories=CATEGORIES, numbers=("age",)):
    """Multi-gate Mixture-of-Experts with four experts and two labels."""
    inputs, parts = embed(columns, categories, numbers)
    x = layers.Concatenate()(parts)
    experts = keras.ops.stack([layers.Dense(32, activation="relu")(x) for _ in range(4)], axis=1)
    outputs = {}
    for name in ("liked", "loved"):
        mixed = layers.Dot(axes=1)([layers.Dense(4, activation="softmax")(x), experts])
        outputs[name] = layers.Dense(1, activation="sigmoid", name=name)(layers.Dense(16, activation="relu")(mixed))
    return keras.Model(inputs, outputs)


def transformer(columns, categories=("user_id", "gender", "occupation", "year"), numbers=("age",)):
    """A transformer block over the user's last items, which share their embeddings with the candidate."""
    inputs, parts = embed(columns, categories, numbers)
    item = keras.Input((), name="item_id", dtype="int32")
    history = keras.Input((HISTORY,), name="history", dtype="int32")
    items = layers.Embedding(int(columns["item_id"].max()) + 1, DIM, mask_zero=True)
    candidate, x = items(item), items(history)
    x = layers.LayerNormalization()(x + layers.MultiHeadAttention(2, DIM // 2)(x, x))
    x = layers.LayerNormalization()(x + layers.Dense(DIM)(layers.Dense(2 * DIM, activation="relu")(x)))
    present = keras.ops.expand_dims(keras.ops.cast(keras.ops.not_equal(history, 0), "float32"), -1)
    taste = keras.ops.sum(x * present, axis=1) / HISTORY
    x = layers.Dense(64, activation="relu")(layers.Concatenate()([*parts, candidate, taste, candidate * taste]))
    return keras.Model([*inputs, item, history], {"liked": layers.Dense(1, activation="sigmoid", name="liked")(x)})


def compiled(build, columns, seed):
    keras.backend.clear_session()
    keras.utils.set_random_seed(seed)
    model = build(columns)
    model.compile(optimizer="adam", loss=dict.fromkeys(model.output, "binary_crossentropy"))
    return model


def export(build, columns, seed, path):
    return tidemill.keras.export(compiled(build, columns, seed), path, verbose=False)


def by_keras(build, columns, seed, batch):
    """Returns the AUC of each output after one pass."""
    model = compiled(build, columns, seed)
    trained, tested = split(columns)
    labels = {name: trained[name] for name in model.output}
    model.fit([trained[x.name] for x in model.inputs], labels, batch_size=batch, shuffle=False, verbose=0)
    predicted = model.predict([tested[x.name] for x in model.inputs], batch_size=1024, verbose=0)
    return {name: auc(tested[name], scores) for name, scores in predicted.items()}


if __name__ == "__main__":
    compare("keras", {"dcn": dcn, "mmoe": mmoe, "transformer": transformer}, export, by_keras)
