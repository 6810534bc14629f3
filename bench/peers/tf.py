"""TensorFlow: logistic regression and DeepFM with Adagrad and sparse updates. Each batch is predicted, then learned.

The rows are hashed arrays in memory, or come from a Parquet file (parquet_rows.py). Logistic regression is a handwritten
step: gather, gradient, and one fused sparse update. DeepFM's dense part, forward and backward, is compiled by XLA, and its
embedding rows are updated by the fused sparse operation. Compilation is not timed.
"""

import itertools
import os

os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import numpy as np
import tensorflow as tf

import peer

FIELDS, NUMBERS = 26, 13


def adagrad(var, accum, lr, grad):
    tf.raw_ops.ResourceApplyAdagradV2(var=var.handle, accum=accum.handle, lr=lr, epsilon=1e-10, grad=grad)


def sparse_adagrad(var, accum, lr, grad, ids):
    tf.raw_ops.ResourceSparseApplyAdagradV2(
        var=var.handle, accum=accum.handle, lr=lr, epsilon=1e-10, grad=grad, indices=ids
    )


class Logistic:
    """sigmoid(sum of weights by id + numbers · v + b); gradients are summed over the batch."""

    def __init__(self, bits):
        self.w, self.wa = tf.Variable(tf.zeros([1 << bits])), tf.Variable(tf.fill([1 << bits], 0.1))
        self.v, self.va = tf.Variable(tf.zeros([NUMBERS])), tf.Variable(tf.fill([NUMBERS], 1.0))
        self.b, self.ba = tf.Variable(-1.0), tf.Variable(1.0)

    def weights(self):
        return [self.w, self.v, self.b]

    def predict(self, x, ids):
        return tf.sigmoid(tf.reduce_sum(tf.gather(self.w, ids), 1) + tf.linalg.matvec(x, self.v) + self.b)

    def step(self, y, x, ids):
        p = self.predict(x, ids)
        g = p - y
        flat = tf.reshape(tf.tile(g[:, None], [1, FIELDS]), [-1])
        sparse_adagrad(self.w, self.wa, 0.05, flat, tf.reshape(ids, [-1]))
        adagrad(self.v, self.va, 0.02, tf.linalg.matvec(x, g, transpose_a=True))
        adagrad(self.b, self.ba, 0.02, tf.reduce_sum(g))
        return p


DIM, HIDDEN = 16, (256, 128)


def initial_dense() -> list[np.ndarray]:
    """DeepFM's dense parameters: weights and bias of each layer, the numbers' linear weights, and a bias."""
    rng = np.random.default_rng(1)
    sizes = [FIELDS * DIM + NUMBERS, *HIDDEN, 1]
    dense = []
    for n, m in itertools.pairwise(sizes):
        dense += [rng.normal(0, np.sqrt(2 / n), [n, m]), np.zeros(m)]
    return [v.astype(np.float32) for v in [*dense, np.zeros(NUMBERS), np.array(-1.0)]]


@tf.function(jit_compile=True)
def gradients(y, x, rows, dense):
    """Returns DeepFM's predictions, and the gradients of the mean loss with respect to the rows and each dense parameter."""
    with tf.GradientTape() as tape:
        tape.watch([rows, *dense])
        e = rows[:, :, :DIM]
        total = tf.reduce_sum(e, 1)
        fm = 0.5 * tf.reduce_sum(total * total - tf.reduce_sum(e * e, 1), 1)
        h = tf.concat([tf.reshape(e, [-1, FIELDS * DIM]), x], 1)
        layers = dense[:-2]
        for i in range(0, len(layers), 2):
            h = h @ layers[i] + layers[i + 1]
            if i + 2 < len(layers):
                h = tf.nn.relu(h)
        score = h[:, 0] + fm + tf.reduce_sum(rows[:, :, DIM], 1) + tf.linalg.matvec(x, dense[-2]) + dense[-1]
        loss = tf.reduce_mean(tf.nn.sigmoid_cross_entropy_with_logits(y, score))
    return tf.sigmoid(score), tape.gradient(loss, [rows, *dense])


class DeepFM:
    """DeepFM with a 16-dimensional embedding and a linear weight per id, and hidden layers of 256 and 128 units."""

    def __init__(self, bits):
        init = tf.random.stateless_normal([1 << bits, DIM + 1], [1, 2], stddev=0.01)
        self.w, self.wa = tf.Variable(init), tf.Variable(tf.fill([1 << bits, DIM + 1], 0.1))
        self.dense = [tf.Variable(v) for v in initial_dense()]
        self.accums = [tf.Variable(tf.fill(v.shape, 0.1)) for v in self.dense]

    def weights(self):
        return [self.w, *self.dense]

    def predict(self, x, ids):
        return gradients(tf.zeros(len(x)), x, tf.gather(self.w, ids), [v.value() for v in self.dense])[0]

    def step(self, y, x, ids):
        rows = tf.gather(self.w, ids)
        p, (grad, *rest) = gradients(y, x, rows, [v.value() for v in self.dense])
        n = tf.cast(tf.shape(y)[0], tf.float32)
        # Scale to per-example gradients. With the batch's mean, rare ids would hardly learn.
        sparse_adagrad(self.w, self.wa, 0.02, tf.reshape(grad * n, [-1, DIM + 1]), tf.reshape(ids, [-1]))
        for v, a, g in zip(self.dense, self.accums, rest):
            adagrad(v, a, 0.01, g)
        return p


def main():
    a = peer.arguments(__doc__, "logistic", "deepfm").parse_args()
    tf.config.threading.set_intra_op_parallelism_threads(a.threads)
    tf.config.threading.set_inter_op_parallelism_threads(a.threads)
    y, x, ids = peer.load(a.rows, in_memory=a.source == "prepared")
    n = len(y) // a.batch * a.batch  # XLA compiles for one shape, so a partial last batch is dropped
    if n == 0:
        raise SystemExit(f"{len(y)} rows are less than a batch of {a.batch}")

    def fresh():
        return Logistic(a.bits) if a.model == "logistic" else DeepFM(a.bits)

    def compiled(model):
        @tf.function
        def several(y, x, ids):
            # Run many batches inside one call, to avoid Python's overhead.
            count = tf.shape(y)[0] // a.batch
            out = tf.TensorArray(tf.float32, count)
            for i in tf.range(count):
                lo = i * a.batch
                part = [t[lo : lo + a.batch] for t in (y, x, ids)]
                for t in part:
                    t.set_shape([a.batch, *t.shape[1:]])
                out = out.write(i, model.step(*part))
            return out.concat()

        return several

    model = fresh()
    step = compiled(model)
    calls, chunks = peer.source(a, (y, x, ids), n)

    def call(chunk):
        return step(*(tf.convert_to_tensor(t) for t in chunk)).numpy()

    kept = [v for v in vars(model).values() if isinstance(v, tf.Variable)]
    kept += getattr(model, "dense", []) + getattr(model, "accums", [])
    small = [(v, v.numpy()) for v in kept if v.shape.num_elements() < 1 << 20]
    # Compile on some rows, then undo their updates. For large tables, only the touched rows are restored.
    large = [v for v in kept if v.shape.num_elements() >= 1 << 20]
    touched = np.unique(ids[: min(calls, n)])
    before = [tf.gather(v, touched) for v in large]
    for rows in {min(calls, n), n % calls} - {0}:  # the last call has a different shape
        call(t[:rows] for t in (y, x, ids))
    for v, old in small:
        v.assign(old)
    for v, rows in zip(large, before):
        v.scatter_nd_update(touched[:, None], rows)
    clock = peer.Clock()
    scores = np.concatenate([call(chunk) for chunk in chunks()])
    peer.finish_pass(a, clock, scores, y, model.weights(), model.predict, tf.__version__)


if __name__ == "__main__":
    main()
