package rpc

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Approximate memory, in bytes, of the parts of a decoded message.
const (
	messageBytes = 48 // size of an empty message and the pointer to it
	fieldBytes   = 16 // size of each field that a message's type declares
	textBytes    = 24 // size of each element of a string list, excluding the string's content
	numberBytes  = 16 // size of each element of a number list, plus a copy converted to another type
)

// maxDepth limits the nesting depth that unpacked examines. No message type that untrusted clients send is nested as
// deeply.
const maxDepth = 16

// estimateDecodedSize estimates the memory that decoding the message b needs in addition to b itself. Two bytes on the wire can
// decode to an empty message of more than a hundred bytes. Malformed input adds nothing to the estimate; decoding
// reports the error later.
func estimateDecodedSize(d protoreflect.MessageDescriptor, b []byte, depth int) (n int64) {
	fields := d.Fields()
	for len(b) > 0 {
		number, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return n
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if size < 0 {
			return n
		}
		value := b[tag : tag+size]
		b = b[tag+size:]
		f := fields.ByNumber(number)
		switch {
		case f == nil:
		case kind == protowire.BytesType && f.Message() != nil:
			n += messageBytes + fieldBytes*int64(f.Message().Fields().Len())
			inner, _ := protowire.ConsumeBytes(value)
			if depth < maxDepth {
				n += estimateDecodedSize(f.Message(), inner, depth+1)
			}
		case !f.IsList():
		case f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind:
			n += textBytes
		case kind == protowire.BytesType:
			inner, _ := protowire.ConsumeBytes(value)
			n += numberBytes * countPackedValues(f.Kind(), inner)
		default:
			n += numberBytes
		}
	}
	return n
}

// countPackedValues returns the number of values in a packed list.
func countPackedValues(k protoreflect.Kind, b []byte) (n int64) {
	switch k {
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return int64(len(b)) / 4
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return int64(len(b)) / 8
	}
	for _, c := range b { // the last byte of each varint is below 128
		if c < 0x80 {
			n++
		}
	}
	return n
}

// messageDescriptorOf returns the message type that m will be decoded as, or nil if that is unknown.
func messageDescriptorOf(m any) protoreflect.MessageDescriptor {
	switch m := m.(type) {
	case *RawIncomingMessage:
		return m.As
	case proto.Message:
		return m.ProtoReflect().Descriptor()
	}
	return nil
}
