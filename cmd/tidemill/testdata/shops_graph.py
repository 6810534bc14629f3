"""Writes shops.graph, the Keras model of the test of all entrances. Run it in this folder."""

import keras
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
