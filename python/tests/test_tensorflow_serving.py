"""TensorFlow Serving's unmodified client stubs get the same predictions from a node as tidemill's client."""

from __future__ import annotations

import asyncio
import json
import os
import urllib.request

import numpy as np
import pytest
from conftest import clicks, trained

if not os.environ.get("TIDEMILL_REQUIRE_TENSORFLOW"):
    pytest.importorskip("tensorflow_serving", reason="the stubs are missing: pip install tensorflow-serving-api tensorflow-cpu")

import grpc
import tensorflow as tf
from google.protobuf import json_format
from tensorflow_serving.apis import (
    classification_pb2,
    get_model_metadata_pb2,
    get_model_status_pb2,
    model_service_pb2_grpc,
    predict_pb2,
    prediction_service_pb2_grpc,
)

import tidemill


def addresses(node: tidemill.LocalNode) -> dict[str, str]:
    return dict(json.loads((node.data_dir / "node.json").read_text()))


def test_stubs_get_the_same_predictions(node: tidemill.LocalNode, client: tidemill.Client, topic: str) -> None:
    trained(client, topic)
    rows = clicks(7, seed=5)
    want = client.predict(topic, rows)
    channel = grpc.insecure_channel(addresses(node)["grpc"])
    stub = prediction_service_pb2_grpc.PredictionServiceStub(channel)

    request = predict_pb2.PredictRequest()
    request.model_spec.name = topic
    request.model_spec.version.value = want.version
    request.inputs["user"].CopyFrom(tf.make_tensor_proto(rows["user"].to_pylist()))
    request.inputs["hour"].CopyFrom(tf.make_tensor_proto(rows["hour"].to_numpy().reshape(-1, 1)))
    answer = stub.Predict(request, timeout=30)
    np.testing.assert_array_equal(tf.make_ndarray(answer.outputs["prediction"]), np.asarray(want, np.float32))
    assert answer.model_spec.version.value == want.version

    # If a whole column has one value, TensorFlow's client sends that value only once.
    request.inputs["hour"].CopyFrom(tf.make_tensor_proto(3, dtype=tf.int64, shape=[7]))
    same = stub.Predict(request, timeout=30)
    ones = client.predict(topic, {"user": rows["user"].to_pylist(), "hour": [3] * 7})
    np.testing.assert_array_equal(tf.make_ndarray(same.outputs["prediction"]), np.asarray(ones, np.float32))

    examples = classification_pb2.ClassificationRequest()
    examples.model_spec.name = topic
    for user, hour in zip(rows["user"].to_pylist(), rows["hour"].to_pylist(), strict=True):
        features = examples.input.example_list.examples.add().features.feature
        features["user"].bytes_list.value.append(user.encode())
        features["hour"].int64_list.value.append(hour)
    classes = stub.Classify(examples, timeout=30).result.classifications
    np.testing.assert_array_equal([c.classes[1].score for c in classes], np.asarray(want, np.float32))

    described = get_model_metadata_pb2.GetModelMetadataRequest(metadata_field=["signature_def"])
    described.model_spec.name = topic
    signature = json.loads(json_format.MessageToJson(stub.GetModelMetadata(described, timeout=30)))["metadata"]["signature_def"]
    assert signature["signatureDef"]["serving_default"]["inputs"]["user"]["dtype"] == "DT_STRING"

    status = get_model_status_pb2.GetModelStatusRequest()
    status.model_spec.name = topic
    states = model_service_pb2_grpc.ModelServiceStub(channel).GetModelStatus(status, timeout=30).model_version_status
    assert (want.version, get_model_status_pb2.ModelVersionStatus.AVAILABLE) in [(s.version, s.state) for s in states]

    unknown = predict_pb2.PredictRequest()
    unknown.model_spec.name = "nobody"
    with pytest.raises(grpc.RpcError) as refused:
        stub.Predict(unknown, timeout=30)
    assert refused.value.code() == grpc.StatusCode.NOT_FOUND


NUMBERS = ("int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64", "float16", "bfloat16", "float32", "float64")


def test_every_datatype_and_asyncio(node: tidemill.LocalNode, client: tidemill.Client, topic: str) -> None:
    trained(client, topic)
    rows = clicks(7, seed=5)
    want = client.predict(topic, rows)

    def request(datatype: str, values: list[int]) -> predict_pb2.PredictRequest:
        r = predict_pb2.PredictRequest()
        r.model_spec.name = topic
        r.model_spec.version_label = "champion"
        r.inputs["user"].CopyFrom(tf.make_tensor_proto(rows["user"].to_pylist()[: len(values)]))
        r.inputs["hour"].CopyFrom(tf.make_tensor_proto(tf.cast(tf.constant(values), datatype)))
        return r

    async def ask() -> None:
        async with grpc.aio.insecure_channel(addresses(node)["grpc"]) as channel:
            stub = prediction_service_pb2_grpc.PredictionServiceStub(channel)
            for datatype in NUMBERS:
                for n in (1, 7):  # one value is sent in a typed field, and several values as raw bytes
                    answer = await stub.Predict(request(datatype, rows["hour"].to_pylist()[:n]), timeout=30)
                    got = tf.make_ndarray(answer.outputs["prediction"])
                    np.testing.assert_array_equal(got, np.asarray(want, np.float32)[:n], datatype)

    asyncio.run(ask())


def test_rest(node: tidemill.LocalNode, client: tidemill.Client, topic: str) -> None:
    trained(client, topic)
    rows = clicks(3, seed=6)
    want = client.predict(topic, rows)
    body = json.dumps({"instances": rows.select(["user", "hour"]).to_pylist()}).encode()
    with urllib.request.urlopen(f"http://{addresses(node)['http']}/v1/models/{topic}:predict", body, timeout=30) as answer:
        got = json.load(answer)["predictions"]
    np.testing.assert_array_equal(np.asarray(got, np.float32), np.asarray(want, np.float32))
