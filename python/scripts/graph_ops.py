"""Generates the table of ops that a graph file may use, from TensorFlow's registry. It writes internal/model/graphfile/ops.txt,
and src/tidemill/keras/_ops.py for the export.

    python scripts/graph_ops.py            writes both files
    python scripts/graph_ops.py --check    fails if either file is out of date

This script decides which ops are allowed. They only compute numbers from numbers: they use no file, network, Python,
resource, queue, string, output, random draw, function or loop.
"""

from __future__ import annotations

import argparse
import pathlib
import sys
from typing import Any

NAMES = """
Abs Acos Acosh Add AddN AddV2 All Any ApproximateEqual ArgMax ArgMin Asin Asinh Atan Atan2 Atanh
AvgPool AvgPool3D AvgPool3DGrad AvgPoolGrad BatchMatMul BatchMatMulV2 BatchMatMulV3 BatchToSpaceND BiasAdd BiasAddGrad
BitwiseAnd BitwiseOr BitwiseXor BroadcastArgs BroadcastGradientArgs BroadcastTo Bucketize Cast Ceil ClipByValue Concat
ConcatOffset ConcatV2 Const Conv2D Conv2DBackpropFilter Conv2DBackpropInput Conv3D Conv3DBackpropFilterV2
Conv3DBackpropInputV2 Cos Cosh Cross Cumprod Cumsum DepthToSpace DepthwiseConv2dNative
DepthwiseConv2dNativeBackpropFilter DepthwiseConv2dNativeBackpropInput Diag DiagPart Digamma Div DivNoNan
DynamicStitch Einsum Elu EluGrad EnsureShape Equal Erf Erfc Erfinv EuclideanNorm Exp ExpandDims Expm1 Fill Floor FloorDiv
FloorMod FusedBatchNormGradV3 FusedBatchNormV3 Gather GatherNd GatherV2 Greater GreaterEqual Identity IdentityN
Inv InvGrad Invert InvertPermutation IsFinite IsInf IsNan L2Loss LRN LRNGrad LeakyRelu LeakyReluGrad LeftShift Less
LessEqual Lgamma LinSpace Log Log1p LogSoftmax LogicalAnd LogicalNot LogicalOr MatMul MatrixBandPart MatrixDiagPartV3
MatrixDiagV3 MatrixSetDiagV3 Max MaxPool MaxPool3D MaxPool3DGrad MaxPoolGrad Maximum Mean Min Minimum MirrorPad
MirrorPadGrad Mod Mul MulNoNan Ndtri Neg NoOp NotEqual OneHot OnesLike Pack Pad PadV2 Placeholder Polygamma Pow
PreventGradient Prod Range Rank RealDiv Reciprocal ReciprocalGrad Relu Relu6 Relu6Grad ReluGrad Reshape ReverseV2
ReverseSequence RightShift Rint Roll Round Rsqrt RsqrtGrad ScatterNd SegmentMax SegmentMean SegmentMin SegmentSum Select SelectV2
Selu SeluGrad Shape ShapeN Sigmoid SigmoidGrad Sign Sin Sinh Size Slice Softmax SoftmaxCrossEntropyWithLogits
Softplus SoftplusGrad Softsign SoftsignGrad SpaceToBatchND SpaceToDepth SparseSoftmaxCrossEntropyWithLogits Split SplitV
Sqrt SqrtGrad Square SquaredDifference Squeeze StopGradient StridedSlice StridedSliceGrad Sub Sum Tan Tanh TanhGrad
TensorScatterAdd TensorScatterUpdate Tile TopKV2 Transpose ConjugateTranspose TruncateDiv TruncateMod Unpack
UnsortedSegmentMax UnsortedSegmentMin UnsortedSegmentProd UnsortedSegmentSum Where Xdivy Xlog1py Xlogy ZerosLike Zeta
"""
OPS = NAMES.split()

# The numeric types that a graph may hold: float32, float64, int32, uint8, int16, int8, int64, bool, bfloat16, uint16, half,
# uint32, uint64.
TYPES = {1, 2, 3, 4, 5, 6, 9, 10, 14, 17, 19, 22, 23}
# The reason and the remedy for refusing other ops, matched by a part of the op's name. The first match applies.
REFUSED: list[tuple[str, str, str]] = [
    ("PyFunc NumpyFunction", "calls Python", "write the layer with keras.ops"),
    (
        "ReadFile WriteFile Save Restore MatchingFiles Checkpoint FileSystem TextFile LMDB ImmutableConst Sql Dump",
        "touches files",
        "read the data into the topic, and load weights before the export",
    ),
    ("Rpc Collective Send Recv RemoteCall", "talks over the network", "export the model without a distribution strategy"),
    (
        "Print Summary Debug Audio Abort Assert CheckNumerics Timestamp",
        "prints, logs or checks",
        "remove prints, summaries and assertions from the model",
    ),
    (
        "Dataset Iterator Queue Stage Reader Barrier Accumulator MapClear",
        "reads from a queue or data set",
        "feed the rows through the topic",
    ),
    (
        "HashTable LookupTable String Regex Unicode Substr DecodeRaw DecodeBase64 DecodeCSV Example",
        "works on text",
        "leave text layers such as StringLookup out of the model: a feature's hash or vocabulary makes the ids",
    ),
    (
        "VarHandle Variable Assign Resource Mutex Handle Anonymous",
        "keeps state of its own",
        "export the model with tidemill.keras.export, which makes variables inputs",
    ),
    (
        "Random Multinomial Rng TruncatedNormal StatefulStandard StatefulUniform Shuffle Sampler NonDeterministic",
        "draws random numbers",
        "use keras.layers.Dropout, whose numbers are functions of the example; those of other layers cannot be repeated",
    ),
    (
        "While If Case For Switch Merge Enter Exit NextIteration LoopCond TensorList TensorArray Stack Call Symbolic Stateless",
        "loops, branches or calls a function",
        "write loops in Python, and branches with keras.ops.where",
    ),
    ("Xla _Mkl _Fused", "belongs to one compiler", "export the model with jit_compile=False, on a CPU"),
    (
        "Quant Sparse Ragged FFT Complex Real Imag Image Jpeg Png Decode Encode Proto",
        "is for data that a graph does not get",
        "make numbers of it before the topic",
    ),
]

KINDS = {"int", "float", "bool", "type", "shape", "tensor", "string", "list(int)", "list(float)", "list(type)"}


def quoted(s: str) -> str:
    return '"' + s + '"'


def arg(a: Any) -> str:
    if a.is_ref:
        raise SystemExit(f"argument {a.name} is a reference")
    if a.type_list_attr:
        text = f"{a.type_list_attr}..."
    elif a.type_attr:
        text = str(a.type_attr)
    elif a.type in TYPES:
        text = str(a.type)
    else:
        raise SystemExit(f"argument {a.name} has type {a.type}")
    return f"{a.number_attr}*{text}" if a.number_attr else text


def attribute(a: Any) -> str:
    if a.type not in KINDS:
        raise SystemExit(f"attribute {a.name} is a {a.type}")
    parts = [a.name, a.type]
    if a.HasField("default_value"):
        if a.type == "int":
            parts.append(f"default={a.default_value.i}")
        elif a.type == "type":
            parts.append(f"default={a.default_value.type}")
        else:
            parts.append("optional")
    if a.has_minimum:
        parts.append(f"least={a.minimum}")
    if a.type in ("type", "list(type)"):
        allowed = set(a.allowed_values.list.type) & TYPES if a.HasField("allowed_values") else TYPES
        parts.append(f"types={sum(1 << t for t in allowed):#x}")
    elif a.HasField("allowed_values"):
        parts.append("texts=" + ",".join(v.decode() for v in a.allowed_values.list.s))
    return ":".join(parts)


def table() -> str:
    from tensorflow.python.framework import op_def_registry

    lines = [
        "# Generated by python/scripts/graph_ops.py from TensorFlow's registry. DO NOT EDIT.",
        "# parseOps in ops.go describes the format.",
    ]
    for name in sorted(set(OPS)):
        op = op_def_registry.get(name)
        if op is None:
            raise SystemExit(f"TensorFlow has no op {name}")
        if op.is_stateful and name not in ("NoOp",):
            raise SystemExit(f"op {name} has state")
        inputs, outputs = (",".join(map(arg, args)) for args in (op.input_arg, op.output_arg))
        lines.append(" ".join([name, f"({inputs})", f"({outputs})", *map(attribute, op.attr)]))
    lines += [f"refuse {parts} | {what} | {remedy}" for parts, what, remedy in REFUSED]
    return "\n".join(lines) + "\n"


def module() -> str:
    lines = ['"""Generated by scripts/graph_ops.py: the ops that a graph file may use, and why others are refused."""', ""]
    lines += ["OPS = frozenset(", '    """']
    line = "   "
    for name in sorted(set(OPS)):
        if len(line) + len(name) > 120:
            lines.append(line)
            line = "   "
        line += " " + name
    lines += [line, '    """.split()', ")", "", "REFUSED = ("]
    for parts, what, remedy in REFUSED:
        lines += [
            "    (",
            f"        {quoted(parts)}.split(),",
            f"        {quoted(what)},",
            f"        {quoted(remedy)},",
            "    ),",
        ]
    return "\n".join([*lines, ")"]) + "\n"


def main() -> int:
    flags = argparse.ArgumentParser(description=__doc__)
    flags.add_argument("--check", action="store_true", help="compare, and write nothing")
    check = flags.parse_args().check
    root = pathlib.Path(__file__).resolve().parents[2]
    stale = 0
    for path, text in (
        (root / "internal" / "model" / "graphfile" / "ops.txt", table()),
        (root / "python" / "src" / "tidemill" / "keras" / "_ops.py", module()),
    ):
        if not check:
            path.write_text(text)
        elif path.read_text() != text:
            print(f"{path.name} is out of date: run {pathlib.Path(__file__).name}", file=sys.stderr)
            stale = 1
    return stale


if __name__ == "__main__":
    sys.exit(main())
