"""Writes the Keras models of the test of all entrances. Run it in this folder."""

import keras
import numpy as np
from keras import layers

import tidemill.keras

keras.utils.set_random_seed(1)
shop = keras.Input((), name="shop", dtype="int32")
price = keras.Input((1,), name="price")
x = layers.Concatenate()([layers.Embedding(4, 4, name="shops")(shop), layers.Rescaling(0.4, -2)(price)])
x = layers.Dense(16, activation="relu")(x)
outputs = {"sold": layers.Dense(1, activation="sigmoid", name="sold")(x), "share": layers.Dense(1, name="share")(x)}
model = keras.Model([shop, price], outputs)
model.compile(loss={"sold": "binary_crossentropy", "share": "mse"})
tidemill.keras.export(model, "shops.graph")


def unusual(y, p):
    return keras.ops.abs(y - p) ** 1.5


def objective(out, rows):
    return unusual(rows["y"], out["sold"][:, 0]) + (rows["y"] - out["share"][:, 0]) ** 2


model.compile(loss={"sold": unusual, "share": "mse"})
tidemill.keras.export(model, "shops_own_loss.graph")
example = {"shop": np.arange(4), "price": np.ones((4, 1)), "y": np.arange(4.0) % 2}
tidemill.keras.export(model, "shops_own_targets.graph", example=example, objective=objective, judge="sold", embeddings="fresh")
