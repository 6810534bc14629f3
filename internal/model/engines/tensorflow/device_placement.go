//go:build tensorflow

package tensorflow

import (
	"os"
	"strings"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"
	"github.com/tensorflow/tensorflow/tensorflow/go/op"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill"
)

// device returns the device that this process computes on.
func device() (string, error) {
	switch d := os.Getenv(DeviceEnvironment); d {
	case "", CPU:
		return CPU, nil
	case CUDA:
		return d, nil
	default:
		return "", tidemill.Invalid("device %q", "use cpu or cuda", d)
	}
}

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
var sayPlacement = protowire.AppendVarint(protowire.AppendTag(nil, optionsPartitionGraphs, protowire.VarintType), 1)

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
					return tidemill.Invalid("TensorFlow computes %s (%q) on %s, and not on a %s", "omit --device, or name a library that supports this operation on the device in "+Environment, kind, name, at, want)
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

// checkCUDA returns an error unless TensorFlow finds a GPU and runs a test product on it.
func checkCUDA() error {
	s := op.NewScope()
	x := op.Placeholder(s.SubScope("x"), tf.Float, op.PlaceholderShape(tf.MakeShape(2, 2)))
	product := op.MatMul(s.SubScope("y"), x, x)
	g, err := s.Finalize()
	if err != nil {
		return err
	}
	run, err := newSession(g, 1, []tf.Output{x})
	if err != nil {
		return err
	}
	devices, err := run.s.ListDevices()
	if err != nil {
		return err
	}
	found := false
	for _, d := range devices {
		found = found || d.Type == "GPU"
	}
	if !found {
		return tidemill.Invalid("TensorFlow finds no GPU for --device cuda: the library supports only the CPU, or the driver or the device is missing",
			"omit --device, or install NVIDIA's driver and name the directory of a GPU wheel's libtensorflow_cc.so.2 in "+Environment)
	}
	fill(run, 0, float32s, []float32{1, 2, 3, 4}, 2, 2)
	return run.run(&program{feeds: []int{0}, fetches: []tf.Output{product}}, [][]float32{make([]float32, 4)})
}
