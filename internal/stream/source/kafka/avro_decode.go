package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"
)

func (s *avroSchema) read(record []byte, b *fieldSlotBinding, values []fieldValue) error {
	r := avroReader{b: record, slots: values, current: s.current}
	if err := r.applyDefaults(b); err != nil {
		return err
	}
	for i, f := range s.root.fields {
		if err := r.decodeField(f.t, b.subfieldBinding(i), 0); err != nil {
			return fmt.Errorf("field %q, byte %d: %w", f.name, r.at, err)
		}
	}
	if r.at != len(record) {
		return fmt.Errorf("%d bytes after the record's end: it was written with another schema", len(record)-r.at)
	}
	return nil
}

// avroReader reads Avro's binary encoding. It never allocates memory based on a length read from the input.
type avroReader struct {
	b       []byte
	at      int
	values  int          // number of values read so far
	unused  fieldValue   // receives the values that are skipped; its kind stays kindNone
	slots   []fieldValue // destination values, indexed by fieldSlotBinding.slots
	current bool         // false with KafkaSpec.PlainRecords
}

var (
	errShort   = errors.New("the record is cut short, or was written with another schema")
	errNotUTF8 = errors.New("the text is not UTF-8")
)

func (r *avroReader) long() (int64, error) {
	v, n := binary.Varint(r.b[r.at:])
	if n <= 0 {
		return 0, errShort
	}
	r.at += n
	return v, nil
}

func (r *avroReader) takeBytes(n int64) ([]byte, error) {
	if n < 0 || n > int64(len(r.b)-r.at) {
		return nil, errShort
	}
	b := r.b[r.at : r.at+int(n)]
	r.at += int(n)
	return b, nil
}

func (r *avroReader) bytes() ([]byte, error) {
	n, err := r.long()
	if err != nil {
		return nil, err
	}
	return r.takeBytes(n)
}

// applyDefaults stores the defaults of the fields that a record's schema lacks. b may be nil.
func (r *avroReader) applyDefaults(b *fieldSlotBinding) error {
	for i := 0; b != nil && i < len(b.defaults); i++ {
		if err := b.defaults[i](r.slots); err != nil {
			return err
		}
	}
	return nil
}

// decodeField decodes one field of a record, and stores its value in the decoder slots that b lists. If b is nil, the field
// is skipped.
func (r *avroReader) decodeField(t *avroType, b *fieldSlotBinding, depth int) error {
	if b == nil || len(b.slots) == 0 {
		return r.value(t, nil, b, depth)
	}
	err := r.value(t, &r.slots[b.slots[0]], nil, depth)
	b.copyToOtherSlots(r.slots)
	return err
}

// value decodes one Avro value into c, or skips it if c is nil. If the value is a record, the argument within says
// which decoder slots receive its fields; it may be nil.
func (r *avroReader) value(t *avroType, c *fieldValue, within *fieldSlotBinding, depth int) error {
	if depth > 2*maxAvroDepth {
		return errors.New("it nests too deeply")
	}
	target := c
	if c == nil {
		c = &r.unused
	} else if t.kind != "union" && t.shape != nil { // every type has a shape, except the null branch of a union
		c.kind, c.unit, c.scale = t.shape.kind, t.shape.unit, t.shape.scale
	}
	// Types such as null take no bytes, so a small record could otherwise expand to an unlimited number of values.
	if r.values++; r.values > maxAvroTypes+16*len(r.b) {
		return errors.New("it has too many values for its size")
	}
	var err error
	switch t.kind {
	case "null":
		c.kind = kindNone
	case "boolean":
		var b []byte
		if b, err = r.takeBytes(1); err == nil {
			c.i = int64(b[0])
			if b[0] > 1 {
				err = fmt.Errorf("%d is not a boolean", b[0])
			}
		}
	case "int", "long":
		if c.i, err = r.long(); err == nil && t.kind == "int" && int64(int32(c.i)) != c.i {
			err = fmt.Errorf("%d does not fit into 32 bits", c.i)
		}
	case "float":
		var b []byte
		if b, err = r.takeBytes(4); err == nil {
			c.f = float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
		}
	case "double":
		var b []byte
		if b, err = r.takeBytes(8); err == nil {
			c.f = math.Float64frombits(binary.LittleEndian.Uint64(b))
		}
	case "bytes":
		if c.b, err = r.bytes(); err == nil && c.scale == anyScale { // a big-decimal holds its digits, then its scale
			inner := avroReader{b: c.b}
			if c.b, err = inner.bytes(); err == nil {
				c.scale, err = inner.decimalScale()
			}
		}
	case "string":
		switch c.b, err = r.bytes(); {
		case err != nil, r.current && target == nil, utf8.Valid(c.b):
		case r.current:
			c.fault = errNotUTF8
		default:
			err = errNotUTF8
		}
	case "fixed":
		if c.b, err = r.takeBytes(t.size); err == nil && c.kind == kindText {
			c.b = fmt.Appendf(nil, "%x-%x-%x-%x-%x", c.b[:4], c.b[4:6], c.b[6:8], c.b[8:10], c.b[10:])
		}
	case "enum":
		var n int64
		if n, err = r.long(); err == nil {
			if n < 0 || n >= int64(len(t.symbols)) {
				return fmt.Errorf("enum index %d is out of range for %d symbols", n, len(t.symbols))
			}
			c.b = t.symbols[n]
		}
	case "union":
		var n int64
		if n, err = r.long(); err == nil {
			if n < 0 || n >= int64(len(t.of)) {
				return fmt.Errorf("union index %d is out of range for %d branches", n, len(t.of))
			}
			return r.value(t.of[n], target, within, depth+1)
		}
	case "record":
		if c.kind == kindDecimal {
			if c.scale, err = r.decimalScale(); err == nil {
				c.b, err = r.bytes()
			}
			return err
		}
		for i := range t.fields {
			if err := r.decodeField(t.fields[i].t, within.subfieldBinding(i), depth+1); err != nil {
				return err
			}
		}
		return r.applyDefaults(within)
	case "array", "map":
		return r.decodeItemBlocks(t, c, depth)
	}
	return err
}

func (r *avroReader) decimalScale() (int, error) {
	n, err := r.long()
	return int(max(-maxDecimal-1, min(n, maxDecimal+1))), err
}

// decodeItemBlocks reads the items of an array or a map, which Avro stores in blocks.
func (r *avroReader) decodeItemBlocks(t *avroType, c *fieldValue, depth int) error {
	for {
		n, err := r.long()
		if err != nil || n == 0 {
			return err
		}
		if n < 0 { // a negative count is followed by the block's size in bytes
			if n = -n; n < 0 {
				return errShort
			}
			if _, err := r.long(); err != nil {
				return err
			}
		}
		for range n {
			if t.kind == "map" {
				if _, err := r.bytes(); err != nil {
					return err
				}
			}
			if c.kind == kindNone {
				if err := r.value(t.elem, nil, nil, depth+1); err != nil {
					return err
				}
				continue
			}
			var item fieldValue
			if err := r.value(t.elem, &item, nil, depth+1); err != nil {
				return err
			}
			c.appendListItem(&item)
		}
	}
}
