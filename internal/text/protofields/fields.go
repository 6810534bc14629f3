// Package protofields reads the fields of a serialized protocol buffer without generated code for its type.
package protofields

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field is one field of a message.
type Field struct {
	Number protowire.Number
	Kind   protowire.Type
	Bits   uint64 // value of a varint or fixed-size field
	Bytes  []byte // content of a string, bytes or message field; it shares the message's memory
}

// ErrCut means that the bytes are not a valid message, or are truncated.
var ErrCut = errors.New("it is cut off or damaged")

// Each calls f for each field of a serialized message. It returns ErrCut for a malformed message, or the first error
// from f.
func Each(b []byte, f func(Field) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return ErrCut
		}
		b = b[n:]
		v := Field{Number: number, Kind: kind}
		switch kind {
		case protowire.VarintType:
			v.Bits, n = protowire.ConsumeVarint(b)
		case protowire.Fixed32Type:
			var x uint32
			x, n = protowire.ConsumeFixed32(b)
			v.Bits = uint64(x)
		case protowire.Fixed64Type:
			v.Bits, n = protowire.ConsumeFixed64(b)
		case protowire.BytesType:
			v.Bytes, n = protowire.ConsumeBytes(b)
		default:
			return ErrCut
		}
		if n < 0 {
			return ErrCut
		}
		b = b[n:]
		if err := f(v); err != nil {
			return err
		}
	}
	return nil
}
