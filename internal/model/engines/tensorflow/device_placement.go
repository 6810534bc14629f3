//go:build tensorflow

package tensorflow

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill"
)

// Field numbers of tensorflow.RunOptions, RunMetadata, GraphDef and NodeDef.
const (
	optionsPartitionGraphs  = 5
	metadataPartitionGraphs = 3
	graphNode               = 1
	nodeName                = 1
	nodeOp                  = 2
	nodeDevice              = 4
)

// sayPlacement is a serialized RunOptions that makes a run report the device of each operation.
var sayPlacement = appendVarint(nil, optionsPartitionGraphs, 1)

// heavy lists the expensive operations, which must run on the requested device. Feeds, fetches and shape operations may
// run elsewhere.
var heavy = []string{"MatMul", "BatchMatMul", "Conv", "Einsum"}

// checkPlacement returns an error unless a run's metadata show that all heavy operations ran on the device kind want,
// "CPU" or "GPU".
func checkPlacement(metadata []byte, want string) error {
	return each(metadata, metadataPartitionGraphs, func(graph []byte) error {
		return each(graph, graphNode, func(node []byte) error {
			var name, kind, at string
			for field, to := range map[protowire.Number]*string{nodeName: &name, nodeOp: &kind, nodeDevice: &at} {
				if err := each(node, field, func(v []byte) error { *to = string(v); return nil }); err != nil {
					return err
				}
			}
			for _, h := range heavy {
				if strings.Contains(kind, h) && !strings.Contains(strings.ToUpper(at), "DEVICE:"+want) {
					return tidemill.Invalid("TensorFlow computes %s (%q) on %s, and not on a %s", "omit --device, or replace the layer with one that TensorFlow supports on a GPU", kind, name, at, want)
				}
			}
			return nil
		})
	})
}

// each calls f with the bytes of every field that has the given number in a serialized message.
func each(message []byte, number protowire.Number, f func([]byte) error) error {
	for len(message) > 0 {
		n, kind, size := protowire.ConsumeTag(message)
		if size < 0 {
			return protowire.ParseError(size)
		}
		message = message[size:]
		if size = protowire.ConsumeFieldValue(n, kind, message); size < 0 {
			return protowire.ParseError(size)
		}
		if n == number && kind == protowire.BytesType {
			v, _ := protowire.ConsumeBytes(message)
			if err := f(v); err != nil {
				return err
			}
		}
		message = message[size:]
	}
	return nil
}

// cpuOnly lists the operations that TensorFlow refuses to run on a GPU while its deterministic ops are on.
var cpuOnly = []string{"SoftmaxCrossEntropyWithLogits", "SparseSoftmaxCrossEntropyWithLogits", "FusedBatchNormGradV3"}

// cpuDevice is TensorFlow's name of the CPU.
const cpuDevice = "/device:CPU:0"

// placeOnCPU returns a copy of a serialized GraphDef in which the operations of cpuOnly run on the CPU.
func placeOnCPU(graph []byte) ([]byte, error) {
	placed := make([]byte, 0, len(graph))
	for len(graph) > 0 {
		number, kind, size := protowire.ConsumeField(graph)
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		field := graph[:size]
		graph = graph[size:]
		if number != graphNode || kind != protowire.BytesType {
			placed = append(placed, field...)
			continue
		}
		_, _, tagSize := protowire.ConsumeTag(field)
		node, _ := protowire.ConsumeBytes(field[tagSize:])
		var op string
		err := each(node, nodeOp, func(v []byte) error {
			op = string(v)
			return nil
		})
		if err != nil {
			return nil, err
		}
		if slices.Contains(cpuOnly, op) {
			node = appendMessage(slices.Clip(node), nodeDevice, []byte(cpuDevice))
		}
		placed = appendMessage(placed, graphNode, node)
	}
	return placed, nil
}

func appendVarint(b []byte, field protowire.Number, v int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(v))
}

func appendMessage(b []byte, field protowire.Number, m []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), m)
}
