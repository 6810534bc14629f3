package rpc

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"
)

// The decoded size of a message is estimated from its wire bytes. Strings and unknown fields add little; nested
// messages and one-byte numbers add much.
func TestUnpacked(t *testing.T) {
	file := (&descriptorpb.FileDescriptorProto{}).ProtoReflect().Descriptor()
	within := []byte{}
	for range 2000 {
		within = append(protowire.AppendVarint([]byte{3<<3 | 2}, uint64(len(within))), within...)
	}
	for name, c := range map[string]struct {
		b          []byte
		least, top int64
	}{
		"nothing":                  {nil, 0, 0},
		"a long name":              {append([]byte{1<<3 | 2, 100}, make([]byte, 100)...), 0, 0},
		"a thousand messages":      {bytes.Repeat([]byte{4<<3 | 2, 0}, 1000), 100_000, 400_000},
		"a thousand texts":         {bytes.Repeat([]byte{3<<3 | 2, 0}, 1000), 20_000, 40_000},
		"numbers in one field":     {append([]byte{10<<3 | 2, 100}, make([]byte, 100)...), 1000, 3000},
		"numbers by themselves":    {bytes.Repeat([]byte{10 << 3, 1}, 100), 1000, 3000},
		"unknown fields":           {bytes.Repeat(append(protowire.AppendTag(nil, 99, protowire.BytesType), 0), 1000), 0, 0},
		"no message":               {[]byte{0xff, 0xff}, 0, 0},
		"messages within messages": {append(protowire.AppendVarint([]byte{4<<3 | 2}, uint64(len(within))), within...), 1000, 10_000},
	} {
		if n := estimateDecodedSize(file, c.b, 0); n < c.least || n > c.top {
			t.Errorf("%s: %d bytes, want %d to %d", name, n, c.least, c.top)
		}
	}
}

func FuzzUnpacked(f *testing.F) {
	f.Add([]byte{4<<3 | 2, 2, 2<<3 | 2, 0})
	f.Add([]byte{10<<3 | 2, 3, 1, 0x80, 1})
	d := (&descriptorpb.FileDescriptorProto{}).ProtoReflect().Descriptor()
	f.Fuzz(func(t *testing.T, b []byte) {
		if n := estimateDecodedSize(d, b, 0); n < 0 || n > 400*int64(len(b)) {
			t.Errorf("%d bytes of %d", n, len(b))
		}
	})
}
