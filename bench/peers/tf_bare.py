"""Plain TensorFlow: DeepFM in a bare loop over a tf.function, without XLA and without a system around it.

Each batch looks up its rows by id, runs the forward and backward pass, and applies Adagrad to the rows and Adam to the
layers. An id that occurs several times in a batch is looked up and updated once. All of this matches the job of `tidemill
bench train --model deepfm`. This script is the reference for the engine tensorflow, which uses the same library.
"""

import os

os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import numpy as np
import tensorflow as tf

import peer

FIELDS, NUMBERS, DIM, HIDDEN = 26, 13, 16, (256, 128)


class DeepFM:
    """DeepFM with one table that holds a linear weight and DIM factors per id, and layers over the factors and numbers."""

    def __init__(self, bits):
        self.table, self.table_accum = tf.Variable(tf.zeros([1 << bits, DIM + 1])), tf.Variable(tf.zeros([1 << bits, DIM + 1]))
        sizes = [FIELDS * DIM + NUMBERS, *HIDDEN, 1]
        shapes = [s for n, m in zip(sizes[:-1], sizes[1:]) for s in ([n, m], [m])] + [[NUMBERS, 1], [NUMBERS, DIM]]
        self.dense = [tf.Variable(tf.zeros(s)) for s in shapes]
        self.moments = [(tf.Variable(tf.zeros(s)), tf.Variable(tf.zeros(s))) for s in shapes]
        self.powers = tf.Variable(0.0), tf.Variable(0.0)
        self.begin()

    def begin(self):
        """Resets all parameters and optimizer state to their initial values."""
        rng = np.random.default_rng(1)
        self.table.assign(tf.random.stateless_normal(self.table.shape, [1, 2], stddev=0.01))
        self.table_accum.assign(tf.ones(self.table.shape))
        for v, moments in zip(self.dense, self.moments):
            deviation = 0 if len(v.shape) == 1 or v.shape[1] == 1 else 0.01 if v.shape[0] == NUMBERS else np.sqrt(2 / v.shape[0])
            v.assign(rng.normal(0, deviation, v.shape).astype(np.float32))
            for m in moments:
                m.assign(tf.zeros(v.shape))
        for p, value in zip(self.powers, (0.9, 0.999)):
            p.assign(value)

    def scores(self, rows, x):
        """The logits of rows [N, FIELDS, 1 + DIM] and numbers [N, NUMBERS]."""
        *layers, linear, factors = self.dense
        v = rows[:, :, 1:]
        sums = tf.reduce_sum(v, 1) + x @ factors
        squares = tf.reduce_sum(v * v, 1) + (x * x) @ (factors * factors)
        h = tf.concat([tf.reshape(v, [-1, FIELDS * DIM]), x], 1)
        for i in range(0, len(layers), 2):
            h = h @ layers[i] + layers[i + 1]
            if i + 2 < len(layers):
                h = tf.nn.relu(h)
        wide = tf.reduce_sum(rows[:, :, 0], 1) + (x @ linear)[:, 0]
        return h[:, 0] + wide + 0.5 * tf.reduce_sum(sums * sums - squares, 1)

    @tf.function(jit_compile=False)
    def step(self, y, x, ids):
        unique, index = tf.unique(tf.reshape(ids, [-1]))
        table = tf.gather(self.table, unique)
        with tf.GradientTape() as tape:
            tape.watch(table)
            rows = tf.reshape(tf.gather(table, index), [-1, FIELDS, DIM + 1])
            score = self.scores(rows, x)
            loss = tf.reduce_sum(tf.nn.sigmoid_cross_entropy_with_logits(y, score))
        grad, *rest = tape.gradient(loss, [table, *self.dense])
        grad = tf.math.unsorted_segment_sum(grad.values, grad.indices, tf.shape(unique)[0])
        tf.raw_ops.ResourceSparseApplyAdagradV2(
            var=self.table.handle, accum=self.table_accum.handle, lr=0.02, epsilon=1e-10, grad=grad, indices=unique
        )
        b1, b2 = self.powers
        for v, (m, n), g in zip(self.dense, self.moments, rest):
            tf.raw_ops.ResourceApplyAdam(
                var=v.handle, m=m.handle, v=n.handle, beta1_power=b1, beta2_power=b2, lr=0.001, beta1=0.9, beta2=0.999, epsilon=1e-8, grad=g
            )
        b1.assign(b1 * 0.9)
        b2.assign(b2 * 0.999)
        return tf.sigmoid(score)


def main():
    a = peer.arguments(__doc__, "deepfm").parse_args()
    tf.config.threading.set_intra_op_parallelism_threads(a.threads)
    tf.config.threading.set_inter_op_parallelism_threads(a.threads)
    arrays = peer.load(a.rows, in_memory=a.source == "prepared")
    n = len(arrays[0])

    def one_pass(chunks):
        parts = []
        for chunk in chunks:
            for lo in range(0, len(chunk[0]), a.batch):
                parts.append(model.step(*(tf.constant(t[lo : lo + a.batch]) for t in chunk)))
        return np.concatenate([p.numpy() for p in parts])

    def predict(x, ids):
        return model.scores(tf.gather(model.table, ids), tf.constant(x))

    model = DeepFM(a.bits)
    # Warm-up: trace both batch shapes and touch the memory.
    one_pass([[np.array(t[: 8 * a.batch + n % a.batch]) for t in arrays]])
    model.begin()
    _, chunks = peer.source(a, arrays, n)
    clock = peer.Clock()
    peer.finish_pass(a, clock, one_pass(chunks()), arrays[0], [model.table, *model.dense], predict, tf.__version__)


if __name__ == "__main__":
    main()
