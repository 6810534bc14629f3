"""ONNX Runtime: predictions of a DeepFM, with the same weights and rows as Tidemill's.

Each row consists of the numbers and of a table index for each category. Unlike Tidemill, ONNX Runtime therefore neither
hashes text nor looks up ids. The script tries one single-threaded session per thread and one session with all threads, and
reports the faster. The quality figure is the largest difference from Tidemill's predictions.
"""

import os
import threading
import time

import numpy as np
import onnx
import onnxruntime as ort
from onnx import TensorProto, helper, numpy_helper

import peer


def graph(w, hidden):
    """Returns the serialized model: (ids [batch, field] int64, x [batch, number]) -> p [batch, 1]."""
    fields, numbers = w["ids"].shape[-1], w["x"].shape[-1]
    dim = w["factors"].shape[1] - 1
    initializers, nodes = [], []

    def const(name, value):
        initializers.append(numpy_helper.from_array(np.ascontiguousarray(value), name))
        return name

    def node(op, inputs, output, **attributes):
        nodes.append(helper.make_node(op, inputs, [output], **attributes))
        return output

    axis = const("axis", np.array([1], np.int64))
    embeddings = node("Gather", [const("embeddings", w["factors"][:, 1:]), "ids"], "e")
    linear = node("ReduceSum", [node("Gather", [const("linear", w["factors"][:, 0]), "ids"], "l"), axis], "ls", keepdims=1)
    # Numeric features have latent factors too: x_j * f_j.
    factors = node(
        "Mul",
        [node("Unsqueeze", ["x", const("last", np.array([2], np.int64))], "x3"), const("f", w["dense_factors"][None])],
        "xf",
    )
    every = node("Concat", [embeddings, factors], "every", axis=1)
    total = node("ReduceSum", [every, axis], "total", keepdims=0)
    t2 = node("ReduceSumSquare", [total, axis], "t2", keepdims=1)
    e2 = node(
        "ReduceSumSquare",
        [node("Reshape", [every, const("flat", np.array([0, (fields + numbers) * dim], np.int64))], "ev"), axis],
        "e2",
        keepdims=1,
    )
    fm = node("Mul", [node("Sub", [t2, e2], "d"), const("half", np.float32(0.5))], "fm")
    h = node(
        "Concat", [node("Reshape", [embeddings, const("wide", np.array([0, fields * dim], np.int64))], "h0"), "x"], "h", axis=1
    )
    for i in range(1, hidden + 1):
        h = node(
            "Relu", [node("Gemm", [h, const(f"w{i}", w[f"hidden{i}"]), const(f"b{i}", w[f"hidden{i}_bias"])], f"g{i}")], f"r{i}"
        )
    out = node("Gemm", [h, const("head", w["head"]), const("bias", w["bias"])], "out")
    dense = node("MatMul", ["x", const("dense", w["dense"])], "dx")
    node("Sigmoid", [node("Sum", [out, fm, linear, dense], "z")], "p")
    g = helper.make_graph(
        nodes,
        "deepfm",
        [
            helper.make_tensor_value_info("ids", TensorProto.INT64, ["n", fields]),
            helper.make_tensor_value_info("x", TensorProto.FLOAT, ["n", numbers]),
        ],
        [helper.make_tensor_value_info("p", TensorProto.FLOAT, ["n", 1])],
        initializers,
    )
    return helper.make_model(g, opset_imports=[helper.make_opsetid("", 18)], ir_version=10).SerializeToString()


def session(model, threads):
    options = ort.SessionOptions()
    options.intra_op_num_threads = threads
    return ort.InferenceSession(model, options, providers=["CPUExecutionProvider"])


def measure(sessions, ids, x, seconds):
    """Returns the total rows per second, with one calling thread per session."""
    done = [0] * len(sessions)
    end = time.perf_counter() + seconds

    def ask(k):
        i = k
        while time.perf_counter() < end:
            sessions[k].run(["p"], {"ids": ids[i % len(ids)], "x": x[i % len(ids)]})
            done[k] += ids.shape[1]
            i += len(sessions)

    start = time.perf_counter()
    callers = [threading.Thread(target=ask, args=(k,)) for k in range(len(sessions))]
    for c in callers:
        c.start()
    for c in callers:
        c.join()
    return sum(done) / (time.perf_counter() - start)


def main():
    p = peer.arguments(__doc__, "deepfm")
    p.add_argument("--seconds", type=float, default=2)
    a = p.parse_args()
    w = {n[:-4]: np.load(os.path.join(a.rows, n)) for n in os.listdir(a.rows) if n.endswith(".npy")}
    ids, x = w["ids"], w["x"]
    model = graph(w, sum(n.startswith("hidden") and n.endswith("_bias") for n in w))
    onnx.checker.check_model(model)
    together, each = [session(model, a.threads)], [session(model, 1) for _ in range(a.threads)]
    got = np.stack([together[0].run(["p"], {"ids": i, "x": v})[0][:, 0] for i, v in zip(ids, x, strict=True)])
    apart = float(np.abs(got - w["want"]).max())
    if not apart < 1e-3:
        raise SystemExit(f"its predictions are {apart} from Tidemill's")
    clock = peer.Clock()
    speeds = [measure(s, ids, x, a.seconds) for s in (together, each)]
    seconds, cpu = clock.read()
    peer.say(
        int(max(speeds) * seconds),
        (seconds, cpu),
        apart,
        quality_metric="furthest from Tidemill's",
        threads=a.threads,
        version=ort.__version__,
    )


if __name__ == "__main__":
    main()
