"""TensorFlow: the DeepFM of tf.py with ParameterServerStrategy, two workers and a ClusterCoordinator.

Task 0 is the coordinator, tasks 1 and 2 are the workers, and the others are parameter servers. Training is asynchronous, as
it always is with this strategy: each worker computes whole batches, and each batch is one optimizer step.

The embedding table is partitioned over the servers, and a batch fetches each of its ids once. The dense parameters are one
vector, partitioned likewise, so that a step moves few tensors. The dense part is compiled by XLA. One scheduled function runs
several steps, as steps_per_execution does in Keras. Compilation and warm-up are not timed.
"""

import os

os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "2")

import socket
from pathlib import Path

import numpy as np
import tensorflow as tf

import delayed
import peer
import tf as single
from delayed import DENSE_RATE, SPARSE_INITIAL, SPARSE_RATE, WORKERS
from tf import DIM, FIELDS

STEPS_PER_EXECUTION = 25
HOST = "127.0.0.1"


def cluster_of(shared: Path, servers: int) -> tf.train.ClusterSpec:
    """Returns the ClusterSpec, in which each task has the address of its delay proxy."""
    addresses = [delayed.receive(shared / f"task{i + 1}").decode() for i in range(WORKERS + servers)]
    return tf.train.ClusterSpec({"worker": addresses[: WORKERS], "ps": addresses[WORKERS :]})


def restrict_to_loopback() -> None:
    """Binds this process's listening sockets to the loopback device. TensorFlow's servers listen on all interfaces."""
    for name in os.listdir("/proc/self/fd"):
        try:
            s = socket.fromfd(int(name), socket.AF_INET, socket.SOCK_STREAM)
        except OSError:  # the descriptor is not a socket
            continue
        with s:
            if s.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")


def serve(task: int, shared: Path, servers: int, threads: int) -> None:
    """Runs a worker or a parameter server behind a delay proxy."""
    with socket.socket() as s:
        s.bind((HOST, 0))
        port = s.getsockname()[1]
        delayed.publish(shared / f"task{task}", f"{HOST}:{delayed.proxy_port(HOST, port)}".encode())
        cluster = cluster_of(shared, servers)
    job, index = ("worker", task - 1) if task <= WORKERS else ("ps", task - 1 - WORKERS)
    # With one inter-op thread the first execution hangs.
    config = tf.compat.v1.ConfigProto(intra_op_parallelism_threads=threads, inter_op_parallelism_threads=2 * threads)
    definition = tf.train.ServerDef(
        cluster=cluster.as_cluster_def(),
        job_name=job,
        task_index=index,
        protocol="grpc",
        port=port,
        default_session_config=config,
    )
    server = tf.distribute.Server(definition)
    restrict_to_loopback()
    delayed.publish(shared / f"ready{task}", b"")
    delayed.idle()
    del server


class DeepFM:
    """The variables on the parameter servers. Server s has the table's rows whose id is s modulo the number of servers."""

    def __init__(self, bits: int, servers: int) -> None:
        self.servers = servers
        layers = single.initial_dense()
        self.shapes = [v.shape for v in layers]
        pieces = np.array_split(np.concatenate([v.reshape(-1) for v in layers]), servers)
        self.sizes = [len(p) for p in pieces]
        shape = [-(-(1 << bits) // servers), DIM + 1]
        self.shards = []
        for s, piece in enumerate(pieces):
            with tf.device(f"/job:ps/task:{s}"):
                values = {
                    "table": tf.random.stateless_normal(shape, [1, 2 + s], stddev=0.01),
                    "accum": tf.fill(shape, SPARSE_INITIAL),
                    "dense": tf.constant(piece),
                    "m": tf.zeros(piece.shape),
                    "v": tf.zeros(piece.shape),
                }
                self.shards.append({name: tf.Variable(value) for name, value in values.items()})

    @tf.function(jit_compile=True)
    def gradients(self, y: tf.Tensor, x: tf.Tensor, rows: tf.Tensor, pieces: list[tf.Tensor]) -> tuple[tf.Tensor, ...]:
        """Returns predictions, and the gradients of the mean loss with respect to the rows and the dense vector's pieces."""
        parts = tf.split(tf.concat(pieces, 0), [int(np.prod(s)) for s in self.shapes])
        p, (grad, *rest) = single.gradients(y, x, rows, [tf.reshape(v, s) for v, s in zip(parts, self.shapes, strict=True)])
        return p, grad, tf.split(tf.concat([tf.reshape(g, [-1]) for g in rest], 0), self.sizes)

    def step(self, y: tf.Tensor, x: tf.Tensor, ids: tf.Tensor, number: tf.Tensor, weight: tf.Tensor) -> tf.Tensor:
        """Trains on batch `number` and returns its predictions. With a weight of 0 it changes no variable."""
        unique, index = tf.unique(tf.reshape(ids, [-1]))
        owner = unique % self.servers
        local = tf.dynamic_partition(unique // self.servers, owner, self.servers)
        places = tf.dynamic_partition(tf.range(tf.size(unique)), owner, self.servers)
        fetched, pieces = [], []
        for shard, wanted in zip(self.shards, local, strict=True):
            with tf.device(shard["table"].device):
                fetched.append(tf.gather(shard["table"], wanted))
                pieces.append(shard["dense"].read_value())
        rows = tf.reshape(tf.gather(tf.dynamic_stitch(places, fetched), index), [-1, FIELDS, DIM + 1])
        p, grad, dense_grads = self.gradients(y, x, rows, pieces)
        # The table gets the gradient of the batch's sum, as in tf.py.
        summed = tf.math.unsorted_segment_sum(tf.reshape(grad, [-1, DIM + 1]), index, tf.size(unique)) * (weight * y.shape[0])
        row_grads = tf.dynamic_partition(summed, owner, self.servers)
        dense_grads = [g * weight for g in dense_grads]
        for shard, wanted, row_grad, dense_grad in zip(self.shards, local, row_grads, dense_grads, strict=True):
            with tf.device(shard["table"].device):
                single.sparse_adagrad(shard["table"], shard["accum"], SPARSE_RATE, row_grad, wanted)
                t = tf.cast(number + 1, tf.float32)
                tf.raw_ops.ResourceApplyAdam(
                    var=shard["dense"].handle,
                    m=shard["m"].handle,
                    v=shard["v"].handle,
                    beta1_power=0.9**t,
                    beta2_power=0.999**t,
                    lr=DENSE_RATE,
                    beta1=0.9,
                    beta2=0.999,
                    epsilon=1e-8,
                    grad=dense_grad,
                )
        return p


def read_batches(array: np.memmap, batch: int, first: tf.Tensor, count: tf.Tensor) -> tf.Tensor:
    """Reads count batches of a .npy file on the worker, so that the rows do not cross the network."""
    size = batch * array.strides[0]
    begin, length = array.offset + first * size, count * size
    rest = array.offset + array.nbytes - begin - length
    record = tf.data.FixedLengthRecordDataset(str(array.filename), length, begin, rest).get_single_element()
    return tf.reshape(tf.io.decode_raw(record, tf.as_dtype(array.dtype)), [-1, batch, *array.shape[1:]])


def coordinate(folder: str, shared: Path, servers: int, bits: int, batch: int, threads: int) -> None:
    for task in range(WORKERS + servers):
        delayed.receive(shared / f"ready{task + 1}")
    resolver = tf.distribute.cluster_resolver.SimpleClusterResolver(cluster_of(shared, servers), rpc_layer="grpc")
    strategy = tf.distribute.experimental.ParameterServerStrategy(resolver)
    restrict_to_loopback()
    coordinator = tf.distribute.coordinator.ClusterCoordinator(strategy)
    model = DeepFM(bits, servers)
    arrays = peer.load(folder, in_memory=False)
    steps = len(arrays[0]) // batch

    @tf.function
    def execution(first: tf.Tensor, count: tf.Tensor, weight: tf.Tensor) -> tf.Tensor:
        """Trains on `count` batches, starting at `first` and skipping the other worker's batches."""
        y, x, ids = (read_batches(array, batch, first, (count - 1) * WORKERS + 1) for array in arrays)
        out = tf.TensorArray(tf.float32, tf.cast(count, tf.int32))
        for k in tf.range(count):
            i = k * WORKERS
            out = out.write(tf.cast(k, tf.int32), model.step(y[i], x[i], ids[i], first + i, weight))
        return out.stack()

    def train(plan: list[range], weight: float) -> list[tf.distribute.coordinator.RemoteValue]:
        results = []
        for batches in plan:
            args = tf.constant(batches.start, tf.int64), tf.constant(len(batches), tf.int64), tf.constant(weight)
            results.append(coordinator.schedule(execution, args=args))
        coordinator.join()
        return results

    # Concurrent executions take alternating batches, so the rows are trained nearly in order.
    stride = STEPS_PER_EXECUTION * WORKERS
    plan = [range(lo + w, min(lo + stride, steps), WORKERS) for lo in range(0, steps, stride) for w in range(WORKERS)]
    plan = [batches for batches in plan if batches]
    train([range(0, 3 * WORKERS, WORKERS)] * 3 * WORKERS, 0.0)  # warm-up, so that every worker compiles
    delayed.ask(clock="start")
    clock = peer.Clock()
    results = train(plan, 1.0)
    took = clock.read()
    delayed.ask(clock="stop")
    scores, n = np.empty((steps, batch), np.float32), steps * batch
    for batches, result in zip(plan, results, strict=True):
        scores[batches] = result.fetch()
    tail = peer.last_tenth(n)
    peer.say(n, took, peer.auc(scores.reshape(-1)[tail:], arrays[0][tail:n]), threads=threads, version=tf.__version__)


def main() -> None:
    p = delayed.arguments(__doc__)
    p.add_argument("--servers", type=int, required=True, help="number of parameter servers")
    a = p.parse_args()
    if a.task == 0:
        coordinate(a.rows, a.shared, a.servers, a.bits, a.batch, a.threads)
    else:
        serve(a.task, a.shared, a.servers, a.threads)


if __name__ == "__main__":
    main()
