package graphfile

import (
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill/internal/text/protofields"
)

// dataTypeSet is a bit set of TensorFlow's DataType numbers.
type dataTypeSet uint32

func (t dataTypeSet) has(d uint64) bool { return d < 32 && t&(1<<d) != 0 }

// The TensorFlow DataType numbers that this package refers to by name.
const (
	typeFloat  = 1
	typeString = 7
	typeUint64 = 23
)

// sizes maps a DataType number to the size of one value, in bytes.
var sizes = map[uint64]int64{1: 4, 2: 8, 3: 4, 4: 1, 5: 2, 6: 1, 9: 8, 10: 1, 14: 2, 17: 2, 19: 2, 22: 4, 23: 8}

// typeNames are TensorFlow's names of types, for messages.
var typeNames = map[uint64]string{
	1: "float32", 2: "float64", 3: "int32", 4: "uint8", 5: "int16", 6: "int8", 7: "string", 8: "complex64", 9: "int64", 10: "bool",
	11: "qint8", 12: "quint8", 13: "qint32", 14: "bfloat16", 15: "qint16", 16: "quint16", 17: "uint16", 18: "complex128", 19: "half",
	20: "resource", 21: "variant", 22: "uint32", 23: "uint64",
}

func typeName(d uint64) string {
	if n, ok := typeNames[d]; ok {
		return n
	}
	return fmt.Sprintf("type %d", d)
}

// protoField is one field of a protobuf message.
type protoField struct{ protofields.Field }

// forEachField calls f for each field of a serialized message.
func forEachField(b []byte, f func(protoField) error) error {
	return protofields.Each(b, func(v protofields.Field) error { return f(protoField{v}) })
}

// varint returns the field's value, which must be a varint.
func (f protoField) varint() (uint64, error) {
	if f.Kind != protowire.VarintType {
		return 0, fmt.Errorf("field %d is not a number", f.Number)
	}
	return f.Bits, nil
}

// bytes returns the field's bytes.
func (f protoField) bytes() ([]byte, error) {
	if f.Kind != protowire.BytesType {
		return nil, fmt.Errorf("field %d is not a text or message", f.Number)
	}
	return f.Bytes, nil
}

// unknownFieldError returns the error for an unknown field.
func (f protoField) unknownFieldError() error {
	return fmt.Errorf("it has an unknown field %d", f.Number)
}

// forEachRepeated calls add for each number of a repeated field, whether packed or not. width is the size of a number in bytes,
// or 0 for varints. More than limit numbers are an error.
func (f protoField) forEachRepeated(width int, limit int, add func(uint64)) error {
	b := f.Bytes
	if f.Kind != protowire.BytesType {
		if width == 0 != (f.Kind == protowire.VarintType) || width == 4 != (f.Kind == protowire.Fixed32Type) {
			return fmt.Errorf("field %d has numbers of another type", f.Number)
		}
		add(f.Bits)
		return nil
	}
	for count := 0; len(b) > 0; count++ {
		var v uint64
		var n int
		switch width {
		case 0:
			v, n = protowire.ConsumeVarint(b)
		case 4:
			var x uint32
			x, n = protowire.ConsumeFixed32(b)
			v = uint64(x)
		default:
			v, n = protowire.ConsumeFixed64(b)
		}
		if n < 0 {
			return protofields.ErrCut
		}
		if count >= limit {
			return fmt.Errorf("field %d has more than %d values", f.Number, limit)
		}
		add(v)
		b = b[n:]
	}
	return nil
}

// shape is a TensorShapeProto: nil for unknown rank, -1 for an unknown size.
type shape []int64

const maxRank = 8

// parseShape reads a TensorShapeProto. If exact is set, unknown sizes and an unknown rank are errors.
func parseShape(b []byte, exact bool) (shape, error) {
	s, unknown := shape{}, false
	err := forEachField(b, func(f protoField) error {
		switch f.Number {
		case 2:
			d, err := f.bytes()
			if err != nil {
				return err
			}
			var size int64
			if err := forEachField(d, func(f protoField) error {
				switch f.Number {
				case 1:
					v, err := f.varint()
					size = int64(v)
					return err
				case 2: // the dimension's name is ignored
					_, err := f.bytes()
					return err
				}
				return f.unknownFieldError()
			}); err != nil {
				return err
			}
			if size < -1 || exact && size < 0 || size > math.MaxInt32 {
				return fmt.Errorf("its shape has a dimension of %d", size)
			}
			if s = append(s, size); len(s) > maxRank {
				return fmt.Errorf("its shape has more than %d dimensions", maxRank)
			}
			return nil
		case 3:
			v, err := f.varint()
			unknown = v != 0
			return err
		}
		return f.unknownFieldError()
	})
	if err != nil {
		return nil, err
	}
	if unknown {
		if exact || len(s) > 0 {
			return nil, errors.New("its shape is of unknown rank")
		}
		return nil, nil
	}
	return s, nil
}

// elementCount returns the product of the sizes in s, or false if it exceeds limit.
func (s shape) elementCount(limit int64) (int64, bool) {
	n := int64(1)
	for _, d := range s {
		if d == 0 {
			return 0, true
		}
	}
	for _, d := range s {
		if d < 0 || n > limit/d {
			return 0, false
		}
		n *= d
	}
	return n, n <= limit
}

// tensorMetadata holds the type, shape and size of a TensorProto, without its values.
type tensorMetadata struct {
	dtype uint64
	shape shape
	bytes int64 // size of the values once TensorFlow has materialized them
}

const maxConstant = 1 << 26 // limit on the number of values in one constant

// parseTensor reads a numeric TensorProto, and checks that its values match its shape.
func parseTensor(b []byte) (tensorMetadata, error) {
	c := tensorMetadata{shape: shape{}}
	content, listed := int64(-1), int64(0)
	list := uint64(0) // DataType of the typed value list that the message uses; 0 if it has none
	err := forEachField(b, func(f protoField) error {
		count := func(width int, d uint64) error {
			if list != 0 && list != d {
				return errors.New("its values are listed twice")
			}
			list = d
			return f.forEachRepeated(width, maxConstant, func(uint64) { listed++ })
		}
		switch f.Number {
		case 1:
			v, err := f.varint()
			c.dtype = v
			return err
		case 2:
			d, err := f.bytes()
			if err != nil {
				return err
			}
			c.shape, err = parseShape(d, true)
			return err
		case 3: // field 3 is a version number, which is always 0
			_, err := f.varint()
			return err
		case 4:
			d, err := f.bytes()
			content = int64(len(d))
			return err
		case 5:
			return count(4, typeFloat)
		case 6:
			return count(8, 2)
		case 7:
			return count(0, 3)
		case 10:
			return count(0, 9)
		case 11:
			return count(0, 10)
		case 13:
			return count(0, 19)
		case 16:
			return count(0, 22)
		case 17:
			return count(0, typeUint64)
		case 8:
			return errors.New("it holds text")
		}
		return f.unknownFieldError()
	})
	if err != nil {
		return c, err
	}
	width, ok := sizes[c.dtype]
	if !ok {
		return c, fmt.Errorf("it holds values of %s", typeName(c.dtype))
	}
	n, ok := c.shape.elementCount(maxConstant)
	if !ok {
		return c, fmt.Errorf("its shape %v has more than %d values", c.shape, maxConstant)
	}
	c.bytes = n * width
	switch {
	case content > 0 && (listed > 0 || content != c.bytes):
		return c, fmt.Errorf("its shape %v of %s takes %d bytes, and it has %d", c.shape, typeName(c.dtype), c.bytes, content)
	case content <= 0 && listed > n:
		return c, fmt.Errorf("its shape %v takes %d values, and it has %d", c.shape, n, listed)
	case listed > 0 && list != tensorProtoListType(c.dtype):
		return c, fmt.Errorf("its type is %s, but its values are listed as %s", typeName(c.dtype), typeName(list))
	}
	return c, nil
}

// tensorProtoListType returns the DataType of the TensorProto list in which values of type d are stored.
func tensorProtoListType(d uint64) uint64 {
	switch d {
	case 3, 4, 5, 6, 17:
		return 3
	case 14, 19:
		return 19
	}
	return d
}
