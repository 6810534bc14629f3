package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoType implements recordType for a Protobuf message.
type protoType struct {
	message protoreflect.MessageDescriptor
	shape   *shape
}

func (t *protoType) describe() *shape { return t.shape }

// messageShape returns the shape of a message with all its fields. known caches the shapes by message name, which lets
// recursive messages terminate.
func messageShape(m protoreflect.MessageDescriptor, known map[protoreflect.FullName]*shape) *shape {
	if s := known[m.FullName()]; s != nil {
		return s
	}
	s := &shape{kind: kindRecord, name: "message"}
	known[m.FullName()] = s
	for i := range m.Fields().Len() {
		fd := m.Fields().Get(i)
		inner := itemShape(fd, known)
		switch {
		case fd.IsMap():
			inner = &shape{name: "map"}
		case fd.IsList():
			inner = &shape{kind: listOf(inner.kind), name: "repeated " + inner.name}
		}
		s.fields = append(s.fields, field{name: string(fd.Name()), shape: inner})
	}
	return s
}

// itemShape returns the shape of one value of a field.
func itemShape(fd protoreflect.FieldDescriptor, known map[protoreflect.FullName]*shape) *shape {
	m := fd.Message()
	if m == nil {
		return &shape{kind: scalarKind(fd.Kind()), name: fd.Kind().String()}
	}
	switch name := string(m.FullName()); wellKnown(m) {
	case protoWrapper:
		return itemShape(m.Fields().Get(0), known)
	case protoTimestamp, protoDate:
		return &shape{kind: kindTime, unit: time.Microsecond, name: name}
	case protoDuration:
		return &shape{kind: kindFloat64, name: name}
	case protoDecimal:
		return &shape{kind: kindDecimal, scale: anyScale, name: name}
	case protoOpaque:
		return &shape{name: name}
	}
	return messageShape(m, known)
}

func scalarKind(k protoreflect.Kind) kind {
	switch k {
	case protoreflect.BoolKind:
		return kindBool
	case protoreflect.EnumKind:
		return kindEnum
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return kindInt32
	case protoreflect.FloatKind:
		return kindFloat32
	case protoreflect.DoubleKind:
		return kindFloat64
	case protoreflect.StringKind:
		return kindText
	case protoreflect.BytesKind:
		return kindBytes
	}
	return kindInt64
}

// Classes of Protobuf message types. All but protoOrdinary and protoOpaque are read as a single value.
const (
	protoOrdinary = iota
	protoWrapper
	protoTimestamp
	protoDuration
	protoDate
	protoDecimal
	protoOpaque // a type such as Any or Struct, whose content the schema does not describe
)

// wellKnown classifies a message type. Any schema may use these names, so the fields are checked too.
func wellKnown(m protoreflect.MessageDescriptor) int {
	has := func(k protoreflect.Kind, names ...protoreflect.Name) bool {
		for _, name := range names {
			if fd := m.Fields().ByName(name); fd == nil || fd.Kind() != k || fd.IsList() {
				return false
			}
		}
		return true
	}
	switch name := string(m.FullName()); name {
	case "google.protobuf.Any", "google.protobuf.Struct", "google.protobuf.Value", "google.protobuf.ListValue":
		return protoOpaque
	case "google.protobuf.Timestamp", "google.protobuf.Duration":
		if has(protoreflect.Int64Kind, "seconds") && has(protoreflect.Int32Kind, "nanos") {
			if m.Name() == "Duration" {
				return protoDuration
			}
			return protoTimestamp
		}
	case "google.type.Date":
		if has(protoreflect.Int32Kind, "year", "month", "day") {
			return protoDate
		}
	default:
		if m.ParentFile().Path() == "google/protobuf/wrappers.proto" {
			return protoWrapper
		}
		if (name == "confluent.type.Decimal" || m.Name() == "VariableScaleDecimal") && has(protoreflect.BytesKind, "value") && has(protoreflect.Int32Kind, "scale") {
			return protoDecimal
		}
	}
	return protoOrdinary
}

func (t *protoType) read(record []byte, b *binding, values []value) error {
	m := dynamicpb.NewMessage(t.message)
	if err := (proto.UnmarshalOptions{RecursionLimit: 4 * maxAvroDepth}).Unmarshal(record, m); err != nil {
		return fmt.Errorf("it is not a valid %s message: %w", t.message.FullName(), err)
	}
	return readMessage(m, t.shape, b, values)
}

// readMessage copies the fields of the Protobuf message m that b selects into their elements of values.
func readMessage(m protoreflect.Message, s *shape, b *binding, values []value) error {
	if err := checkWireTypes(m); err != nil {
		return err
	}
	for i, inner := range b.fields {
		if inner == nil {
			continue
		}
		fd := m.Descriptor().Fields().Get(i)
		if fd.HasPresence() && !fd.HasDefault() && !m.Has(fd) {
			continue // an unset field with presence is null; a field without presence gets its zero value
		}
		var err error
		if own := s.fields[i].shape; own.kind == kindRecord {
			err = readMessage(m.Get(fd).Message(), own, inner, values)
		} else {
			err = values[inner.slots[0]].setField(fd, m.Get(fd), own)
			inner.share(values)
		}
		if err != nil {
			return fmt.Errorf("field %q: %w", fd.Name(), err)
		}
	}
	return nil
}

// checkWireTypes returns an error if a field's wire type does not match the schema. The library keeps such a field
// among the unknown fields, so it would be read as zero.
func checkWireTypes(m protoreflect.Message) error {
	for unknown := m.GetUnknown(); len(unknown) > 0; {
		number, _, n := protowire.ConsumeField(unknown)
		if n < 0 {
			return protowire.ParseError(n)
		}
		if fd := m.Descriptor().Fields().ByNumber(number); fd != nil {
			return fmt.Errorf("field %q is not encoded as %s: the record was written with another schema", fd.Name(), fd.Kind())
		}
		unknown = unknown[n:]
	}
	return nil
}

func (v *value) setField(fd protoreflect.FieldDescriptor, from protoreflect.Value, s *shape) error {
	if !fd.IsList() {
		return v.setProto(fd, from)
	}
	v.kind = s.kind
	for i := range from.List().Len() {
		var item value
		if err := item.setProto(fd, from.List().Get(i)); err != nil {
			return err
		}
		if err := v.add(&item); err != nil {
			return err
		}
	}
	return nil
}

// setProto sets v to one value of a field.
func (v *value) setProto(fd protoreflect.FieldDescriptor, from protoreflect.Value) error {
	if fd.Message() != nil {
		return v.setWellKnown(from.Message())
	}
	switch v.kind = scalarKind(fd.Kind()); fd.Kind() {
	case protoreflect.BoolKind:
		if from.Bool() {
			v.i = 1
		}
	case protoreflect.EnumKind:
		v.i = int64(from.Enum())
		if symbol := fd.Enum().Values().ByNumber(from.Enum()); symbol != nil {
			v.b = []byte(symbol.Name())
		} else {
			v.b = strconv.AppendInt(nil, v.i, 10)
		}
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		v.f = from.Float()
	case protoreflect.StringKind:
		if v.b = []byte(from.String()); !utf8.Valid(v.b) {
			return errors.New("the text is not UTF-8")
		}
	case protoreflect.BytesKind:
		v.b = from.Bytes()
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		if v.i = int64(from.Uint()); v.i < 0 { // the value overflows int64; keep it as a decimal, which a text column can hold
			v.kind, v.b = kindDecimal, binary.BigEndian.AppendUint64([]byte{0}, from.Uint())
		}
	default:
		v.i = from.Int()
	}
	return nil
}

func (v *value) setWellKnown(m protoreflect.Message) error {
	if err := checkWireTypes(m); err != nil {
		return err
	}
	fields := m.Descriptor().Fields()
	get := func(name protoreflect.Name) protoreflect.Value { return m.Get(fields.ByName(name)) }
	switch wellKnown(m.Descriptor()) {
	case protoWrapper:
		return v.setProto(fields.Get(0), get("value"))
	case protoTimestamp:
		seconds := get("seconds").Int()
		if math.Abs(float64(seconds)) > 1e12 {
			return fmt.Errorf("%d seconds is out of the range of times", seconds)
		}
		v.kind, v.unit, v.i = kindTime, time.Microsecond, time.Unix(seconds, get("nanos").Int()).UnixMicro()
	case protoDate:
		year, month, day := int(get("year").Int()), time.Month(get("month").Int()), int(get("day").Int())
		if year == 0 && month == 0 && day == 0 {
			return nil
		}
		t := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
		if year < 1 || year > 9999 || t.Month() != month || t.Day() != day {
			return fmt.Errorf("%d-%d-%d is not a full date", year, month, day)
		}
		v.kind, v.unit, v.i = kindTime, time.Microsecond, t.UnixMicro()
	case protoDuration:
		v.kind, v.f = kindFloat64, float64(get("seconds").Int())+float64(get("nanos").Int())/1e9
	case protoDecimal:
		v.kind, v.b, v.scale = kindDecimal, get("value").Bytes(), int(get("scale").Int())
	}
	return nil
}
