package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoType implements avroOrProtoType for a Protobuf message.
type protoType struct {
	message protoreflect.MessageDescriptor
	shape   *dataType
}

func (t *protoType) describe() *dataType { return t.shape }
func (t *protoType) fullName() string    { return string(t.message.FullName()) }
func (t *protoType) name() string {
	return strings.TrimPrefix(t.fullName(), string(t.message.ParentFile().Package())+".")
}

// numbersFieldsByPosition reports whether Kafka Connect's converter has made the message. It numbers the fields by their position,
// so a table's columns get other numbers when one is dropped.
func (t *protoType) numbersFieldsByPosition() bool {
	return t.shape.isDebeziumEnvelope() || t.name() == "Value" || strings.HasPrefix(t.name(), "ConnectDefault")
}

// messageDataType returns the shape of a message with all its fields. known caches the shapes by message name, which lets
// recursive messages terminate.
func messageDataType(m protoreflect.MessageDescriptor, known map[protoreflect.FullName]*dataType) *dataType {
	if s := known[m.FullName()]; s != nil {
		return s
	}
	s := &dataType{kind: kindRecord, name: "message"}
	known[m.FullName()] = s
	for i := range m.Fields().Len() {
		fd := m.Fields().Get(i)
		inner := itemDataType(fd, known)
		switch {
		case fd.IsMap():
			inner = &dataType{name: "map"}
		case fd.IsList():
			inner = &dataType{kind: listKindOf(inner.kind), name: "repeated " + inner.name}
		}
		s.fields = append(s.fields, schemaField{name: string(fd.Name()), shape: inner, number: int(fd.Number())})
	}
	return s
}

// itemDataType returns the shape of one value of a field.
func itemDataType(fd protoreflect.FieldDescriptor, known map[protoreflect.FullName]*dataType) *dataType {
	m := fd.Message()
	if m == nil {
		return &dataType{kind: scalarKind(fd.Kind()), name: fd.Kind().String(), wide: fd.Kind() == protoreflect.Uint64Kind || fd.Kind() == protoreflect.Fixed64Kind}
	}
	switch name := string(m.FullName()); classifyWellKnownType(m) {
	case protoWrapper:
		return itemDataType(m.Fields().Get(0), known)
	case protoTimestamp, protoDate:
		return &dataType{kind: kindTime, unit: time.Microsecond, name: name}
	case protoDuration:
		return &dataType{kind: kindFloat64, name: name}
	case protoDecimal:
		return &dataType{kind: kindDecimal, scale: anyScale, name: name}
	case protoOpaque:
		return &dataType{name: name}
	}
	return messageDataType(m, known)
}

func scalarKind(k protoreflect.Kind) valueKind {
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

// classifyWellKnownType classifies a message type. Any schema may use these names, so the fields are checked too.
func classifyWellKnownType(m protoreflect.MessageDescriptor) int {
	has := func(k protoreflect.Kind, names ...protoreflect.Name) bool {
		for _, name := range names {
			if fd := m.Fields().ByName(name); fd == nil || fd.Kind() != k || fd.IsList() {
				return false
			}
		}
		return true
	}
	switch name := string(m.FullName()); name {
	case "google.protobuf.Any", "google.protobuf.Struct", "google.protobuf.Value", "google.protobuf.ListValue", "confluent.type.Variant":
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

func (t *protoType) read(record []byte, b *fieldSlotBinding, values []fieldValue) error {
	m := dynamicpb.NewMessage(t.message)
	selected, err := appendSelectedFields(make([]byte, 0, min(len(record), 1<<10)), record, t.message, b, values)
	if err == nil {
		err = proto.UnmarshalOptions{RecursionLimit: 4 * maxAvroDepth, AllowPartial: true}.Unmarshal(selected, m)
	}
	if err != nil {
		return fmt.Errorf("it is not a valid %s message: %w", t.message.FullName(), err)
	}
	return readProtoFields(m, t.shape, b, values)
}

// appendSelectedFields appends the fields of an encoded message that b selects to dst. The library would decode all fields, and needs
// hundreds of bytes for each nested message. A text that is not UTF-8 is left out, and marked as faulty in values.
func appendSelectedFields(dst, message []byte, md protoreflect.MessageDescriptor, b *fieldSlotBinding, values []fieldValue) ([]byte, error) {
	var required []protowire.Number
	for len(message) > 0 {
		number, wire, tag := protowire.ConsumeTag(message)
		if tag < 0 {
			return nil, protowire.ParseError(tag)
		}
		n := protowire.ConsumeFieldValue(number, wire, message[tag:])
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		whole, fd := message[:tag+n], md.Fields().ByNumber(number)
		message = message[tag+n:]
		if fd == nil {
			continue
		}
		if !acceptsWireType(wire, fd) {
			return nil, errWireType(fd)
		}
		if fd.Cardinality() == protoreflect.Required && !slices.Contains(required, number) {
			required = append(required, number)
		}
		var content []byte
		if wire == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(whole[tag:])
		}
		switch inner := b.subfieldBinding(fd.Index()); {
		case inner == nil && fd.ContainingOneof() == nil:
		case inner == nil && wire == protowire.BytesType: // keep it without content, because it clears the oneof's other fields
			dst = append(append(dst, whole[:tag]...), 0)
		case inner != nil && len(inner.slots) == 0 && wire == protowire.BytesType:
			nested, err := appendSelectedFields(nil, content, fd.Message(), inner, values)
			if err != nil {
				return nil, err
			}
			dst = protowire.AppendBytes(append(dst, whole[:tag]...), nested)
		case inner != nil && fd.Kind() == protoreflect.StringKind && !utf8.Valid(content):
			for _, slot := range inner.slots {
				values[slot].fault = errNotUTF8
			}
		default:
			dst = append(dst, whole...)
		}
	}
	if len(required) < md.RequiredNumbers().Len() {
		return nil, errors.New("a required field is missing")
	}
	return dst, nil
}

// acceptsWireType reports whether a field may be encoded with a wire type.
func acceptsWireType(wire protowire.Type, fd protoreflect.FieldDescriptor) bool {
	packed := wire == protowire.BytesType && fd.IsList()
	switch fd.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return wire == protowire.BytesType
	case protoreflect.GroupKind:
		return wire == protowire.StartGroupType
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return wire == protowire.Fixed64Type || packed
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return wire == protowire.Fixed32Type || packed
	}
	return wire == protowire.VarintType || packed
}

func errWireType(fd protoreflect.FieldDescriptor) error {
	return fmt.Errorf("field %q is not encoded as %s: the record was written with another schema", fd.Name(), fd.Kind())
}

// readProtoFields copies the fields of the Protobuf message m that b selects into their elements of values.
func readProtoFields(m protoreflect.Message, s *dataType, b *fieldSlotBinding, values []fieldValue) error {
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
		own := s.fields[i].shape
		if own.kind != kindRecord {
			v := &values[inner.slots[0]]
			v.fault = cmp.Or(v.fault, v.setFromProtoField(fd, m.Get(fd), own))
			inner.copyToOtherSlots(values)
		} else if err := readProtoFields(m.Get(fd).Message(), own, inner, values); err != nil {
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
			return errWireType(fd)
		}
		unknown = unknown[n:]
	}
	return nil
}

func (v *fieldValue) setFromProtoField(fd protoreflect.FieldDescriptor, from protoreflect.Value, s *dataType) error {
	if !fd.IsList() {
		return v.setFromProtoValue(fd, from)
	}
	v.kind = s.kind
	for i := range from.List().Len() {
		var item fieldValue
		if err := item.setFromProtoValue(fd, from.List().Get(i)); err != nil {
			return err
		}
		v.appendListItem(&item)
		if v.fault != nil {
			break
		}
	}
	return v.fault
}

// setFromProtoValue sets v to one value of a field.
func (v *fieldValue) setFromProtoValue(fd protoreflect.FieldDescriptor, from protoreflect.Value) error {
	if fd.Message() != nil {
		return v.setFromWellKnownType(from.Message())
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
			return errNotUTF8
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

func (v *fieldValue) setFromWellKnownType(m protoreflect.Message) error {
	if err := checkWireTypes(m); err != nil {
		return err
	}
	fields := m.Descriptor().Fields()
	get := func(name protoreflect.Name) protoreflect.Value { return m.Get(fields.ByName(name)) }
	switch classifyWellKnownType(m.Descriptor()) {
	case protoWrapper:
		return v.setFromProtoValue(fields.Get(0), get("value"))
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
