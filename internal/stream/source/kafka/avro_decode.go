package kafka

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"sync"
	"unicode/utf8"
	"unsafe"

	"github.com/twmb/avro"
)

// The library decodes a record into a struct that has only the bound fields, and skips the others. The struct is made once for each
// binding and reused, and its texts point into the record.

var (
	avroDecoding = []avro.Opt{avro.SkipUnknown(), avro.AliasInput()}
	errNotUTF8   = errors.New("the text is not UTF-8")
)

// avroTarget receives the decoded values of one binding.
type avroTarget struct {
	field   *avroGoType
	value   reflect.Value
	pointer any // the address of value
}

func (s *avroSchema) read(record []byte, b *fieldSlotBinding, values []fieldValue) error {
	if b.avro == nil {
		field := newAvroGoType(s.root, b)
		pointer := reflect.New(field.goType)
		b.avro = &avroTarget{field, pointer.Elem(), pointer.Interface()}
	}
	rest, err := s.codec.Decode(record, b.avro.pointer, avroDecoding...)
	switch {
	case err != nil:
		return fmt.Errorf("the record is cut short, or was written with another schema: %w", err)
	case len(rest) > 0:
		return fmt.Errorf("%d bytes after the record's end: it was written with another schema", len(rest))
	}
	return b.avro.field.storeInSlots(b.avro.value, values)
}

// avroGoType is the Go type into which an Avro type is decoded.
type avroGoType struct {
	goType   reflect.Type
	nullable bool // goType is a pointer

	t       *avroType // without a union with null around it
	binding *fieldSlotBinding
	parts   []*avroGoType // the bound fields of a record, or the item of a list
	symbols [][]byte      // of an enum
}

var avroGoTypes = map[string]reflect.Type{
	"boolean": reflect.TypeFor[bool](), "int": reflect.TypeFor[int32](), "long": reflect.TypeFor[int64](), "enum": reflect.TypeFor[int](),
	"float": reflect.TypeFor[float32](), "double": reflect.TypeFor[float64](),
	"string": reflect.TypeFor[string](), "bytes": reflect.TypeFor[[]byte](), "fixed": reflect.TypeFor[[]byte](),
}

// newAvroGoType returns the Go type for the parts of t that b selects. b may be nil.
func newAvroGoType(t *avroType, b *fieldSlotBinding) *avroGoType {
	if of := t.nonNullBranches(); t.kind == "union" && len(of) == 1 {
		g := newAvroGoType(of[0], b)
		g.goType, g.nullable = reflect.PointerTo(g.goType), true
		return g
	}
	g := &avroGoType{goType: avroGoTypes[t.kind], t: t, binding: b}
	switch shape := t.describe(); {
	case t.kind == "record":
		var fields []reflect.StructField
		for i, f := range t.fields {
			if within := b.subfieldBinding(i); within != nil || shape.kind == kindDecimal {
				part := newAvroGoType(f.t, within)
				g.parts = append(g.parts, part)
				fields = append(fields, reflect.StructField{Name: "F" + strconv.Itoa(i), Type: part.goType, Tag: reflect.StructTag("avro:" + strconv.Quote(f.Name))})
			}
		}
		g.goType = reflect.StructOf(fields)
	case t.kind == "array" && shape.kind != kindNone:
		g.parts = []*avroGoType{newAvroGoType(t.elem, nil)}
		g.goType = reflect.SliceOf(g.parts[0].goType)
	case g.goType == nil: // a union of numbers, or a type that no column holds
		g.goType = reflect.TypeFor[any]()
	}
	for _, symbol := range t.Symbols {
		g.symbols = append(g.symbols, []byte(symbol))
	}
	return g
}

// storeInSlots stores a decoded value, or the fields of a decoded record, in the slots of its binding.
func (g *avroGoType) storeInSlots(v reflect.Value, slots []fieldValue) error {
	b := g.binding
	if len(b.slots) > 0 {
		err := g.store(v, &slots[b.slots[0]])
		b.copyToOtherSlots(slots)
		return err
	}
	if g.nullable {
		v = v.Elem()
	}
	if !v.IsValid() || g.t.shape.kind != kindRecord {
		return nil
	}
	for i, part := range g.parts {
		if err := part.storeInSlots(v.Field(i), slots); err != nil {
			return err
		}
	}
	for _, fill := range b.defaults {
		if err := fill(slots); err != nil {
			return err
		}
	}
	return nil
}

// store stores a decoded value in c, which is null before.
func (g *avroGoType) store(v reflect.Value, c *fieldValue) (err error) {
	shape := g.t.shape
	if g.nullable || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if !v.IsValid() || shape.kind == kindNone {
		return nil
	}
	c.kind, c.unit, c.scale = shape.kind, shape.unit, shape.scale
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			c.i = 1
		}
	case reflect.Int32, reflect.Int64:
		c.i = v.Int()
		if c.kind == kindFloat64 { // in a union of numbers
			c.kind = kindInt64
		}
	case reflect.Float32, reflect.Float64:
		c.f = v.Float()
	case reflect.String:
		text := v.String()
		c.b = unsafe.Slice(unsafe.StringData(text), len(text)) //nolint:gosec // the bytes are only read
		if !utf8.ValidString(text) {
			c.fault = errNotUTF8
		}
	case reflect.Int:
		c.b = g.symbols[v.Int()]
	case reflect.Struct:
		if c.kind == kindDecimal {
			c.scale, c.b = boundedScale(v.Field(0).Int()), v.Field(1).Bytes()
		}
	default:
		if g.parts == nil {
			return storeAvroBytes(v.Bytes(), c)
		}
		for i := 0; i < v.Len() && err == nil; i++ {
			var item fieldValue
			err = g.parts[0].store(v.Index(i), &item)
			c.appendListItem(&item)
		}
	}
	return err
}

// bigDecimal is the content of the bytes of a big-decimal.
var bigDecimal = sync.OnceValue(func() *avro.Schema {
	return avro.MustParse(`{"type": "record", "name": "d", "fields": [{"name": "Digits", "type": "bytes"}, {"name": "Scale", "type": "long"}]}`)
})

func storeAvroBytes(b []byte, c *fieldValue) (err error) {
	c.b = b
	switch {
	case c.kind == kindText: // a UUID
		c.b = fmt.Appendf(nil, "%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	case c.scale == anyScale:
		var d struct {
			Digits []byte
			Scale  int64
		}
		_, err = bigDecimal().Decode(b, &d, avroDecoding...)
		c.b, c.scale = d.Digits, boundedScale(d.Scale)
	}
	return err
}
