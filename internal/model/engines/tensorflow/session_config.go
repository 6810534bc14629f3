//go:build tensorflow

package tensorflow

import "google.golang.org/protobuf/encoding/protowire"

// Field numbers of tensorflow.ConfigProto and of its nested messages.
const (
	configDeviceCount  = 1
	deviceKind         = 1 // field number of the key in a device_count entry; an entry without a count means 0 devices
	configIntraThreads = 2
	configInterThreads = 5
	configGPU          = 6
	gpuGrows           = 4 // allocate GPU memory on demand, because worker slots and child processes share the device
	configPerSession   = 9 // give each session its own threads
	configGraphOptions = 10
	graphOptimizer     = 3
	graphRewrite       = 10
	optimizerLevel     = 3
	rewriteDisable     = 19
	optimizerLevelNone = -1
	inCallersThread    = -1
)

// configure returns a serialized ConfigProto for sessions with the given number of threads and device. It disables
// graph optimization. The optimizers fuse operations depending on which tensors are fetched, so Predict and Step would
// otherwise give different bits.
func configure(threads int, on string) []byte {
	varint := func(b []byte, field protowire.Number, v int64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(v))
	}
	message := func(b []byte, field protowire.Number, m []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), m)
	}
	inter := int64(threads)
	if threads == 1 {
		inter = inCallersThread
	}
	b := varint(nil, configIntraThreads, int64(threads))
	b = varint(b, configInterThreads, inter)
	b = varint(b, configPerSession, 1)
	options := message(nil, graphOptimizer, varint(nil, optimizerLevel, optimizerLevelNone))
	options = message(options, graphRewrite, varint(nil, rewriteDisable, 1))
	if on == CUDA {
		b = message(b, configGPU, varint(nil, gpuGrows, 1))
	} else {
		b = message(b, configDeviceCount, message(nil, deviceKind, []byte("GPU")))
	}
	return message(b, configGraphOptions, options)
}
