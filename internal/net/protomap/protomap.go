package protomap

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// # Typed calls
//
// One function copies between messages and the types of package jobs by JSON field name, so a status reads the same by call and with
// --json.
//
// Rejected:
//   - Hand-written conversions. A field is easily forgotten.
//   - protojson. It writes 64-bit integers as strings, unlike the command's JSON.

// Message converts the result of a service method to a new message of type A. If err is not nil, it returns err.
func Message[A any, M interface {
	*A
	proto.Message
}](v any, err error) (*A, error) {
	if err != nil {
		return nil, err
	}
	out := new(A)
	return out, Fill(M(out), v)
}

// Fill sets each field of m to the JSON field of v with the same name, except for the fields named in without. JSON
// fields that m lacks are dropped, so each service needs a test that there are none.
func Fill(m proto.Message, v any, without ...string) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var o map[string]any
	if err := d.Decode(&o); err != nil {
		return err
	}
	for _, name := range without {
		delete(o, name)
	}
	return fillMessageFromJSON(m.ProtoReflect(), o)
}

func fillMessageFromJSON(m protoreflect.Message, o any) error {
	if f := arrayWrapperField(m); f != nil {
		return fillFieldFromJSON(m, f, o)
	}
	if choice := m.Descriptor().Oneofs().ByName("any"); choice != nil {
		return fillFirstMatchingField(m, choice.Fields(), o)
	}
	fields, ok := o.(map[string]any)
	if !ok {
		return fmt.Errorf("cannot convert %v to a %s: %w", o, m.Descriptor().Name(), tidemill.ErrCorrupt)
	}
	for name, v := range fields {
		f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
		if f == nil || v == nil {
			continue
		}
		if err := fillFieldFromJSON(m, f, v); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// fillFirstMatchingField stores v in the first of the fields that can hold it. It sets no field if v is null.
func fillFirstMatchingField(m protoreflect.Message, fields protoreflect.FieldDescriptors, v any) error {
	if v == nil {
		return nil
	}
	_, isList := v.([]any)
	for i := range fields.Len() {
		if f := fields.Get(i); isList == (f.Message() != nil) && fillFieldFromJSON(m, f, v) == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot convert %v to a %s: %w", v, m.Descriptor().Name(), tidemill.ErrCorrupt)
}

// arrayWrapperField returns the only field of a message that corresponds to a JSON array, and nil for other messages.
func arrayWrapperField(m protoreflect.Message) protoreflect.FieldDescriptor {
	if fields := m.Descriptor().Fields(); fields.Len() == 1 {
		return fields.ByName("items")
	}
	return nil
}

func fillFieldFromJSON(m protoreflect.Message, f protoreflect.FieldDescriptor, v any) error {
	all, isMap := v.(map[string]any)
	several, isList := v.([]any)
	switch {
	case f.IsMap() && isMap:
		to := m.Mutable(f).Map()
		for k, x := range all {
			value, err := scalarFromJSON(f.MapValue(), x)
			if err != nil {
				return err
			}
			to.Set(protoreflect.ValueOfString(k).MapKey(), value)
		}
	case f.IsList() && isList && f.Message() != nil:
		to := m.Mutable(f).List()
		for _, x := range several {
			if err := fillMessageFromJSON(to.AppendMutable().Message(), x); err != nil {
				return err
			}
		}
	case f.IsList() && isList:
		to := m.Mutable(f).List()
		for _, x := range several {
			value, err := scalarFromJSON(f, x)
			if err != nil {
				return err
			}
			to.Append(value)
		}
	case f.IsMap() || f.IsList():
		return fmt.Errorf("cannot convert %v to a list or map: %w", v, tidemill.ErrCorrupt)
	case f.Message() != nil:
		return fillMessageFromJSON(m.Mutable(f).Message(), v)
	default:
		value, err := scalarFromJSON(f, v)
		if err != nil {
			return err
		}
		m.Set(f, value)
	}
	return nil
}

// scalarFromJSON converts a JSON value to the type of field f. A number may be stored in a string field, where 0 becomes "".
func scalarFromJSON(f protoreflect.FieldDescriptor, v any) (protoreflect.Value, error) {
	number, isNumber := v.(json.Number)
	switch f.Kind() {
	case protoreflect.BoolKind:
		if b, ok := v.(bool); ok {
			return protoreflect.ValueOfBool(b), nil
		}
	case protoreflect.StringKind:
		if s, ok := v.(string); ok {
			return protoreflect.ValueOfString(s), nil
		}
		if isNumber {
			if number == "0" {
				number = ""
			}
			return protoreflect.ValueOfString(number.String()), nil
		}
	case protoreflect.Int64Kind:
		n, err := number.Int64()
		return protoreflect.ValueOfInt64(n), err
	case protoreflect.Int32Kind:
		n, err := strconv.ParseInt(number.String(), 10, 32)
		return protoreflect.ValueOfInt32(int32(n)), err
	case protoreflect.Uint64Kind:
		n, err := strconv.ParseUint(number.String(), 10, 64)
		return protoreflect.ValueOfUint64(n), err
	case protoreflect.DoubleKind:
		x, err := number.Float64()
		return protoreflect.ValueOfFloat64(x), err
	}
	return protoreflect.Value{}, fmt.Errorf("cannot store %v in a field of kind %v: %w", v, f.Kind(), tidemill.ErrCorrupt)
}

// CopyMessageToStruct copies the fields of m into v, except for the fields named in without. v should be a zero value, because fields
// that m omits are left unchanged.
func CopyMessageToStruct(m proto.Message, v any, without ...string) error {
	o := messageToJSON(m.ProtoReflect())
	for _, name := range without {
		delete(o, name)
	}
	data, err := json.Marshal(o)
	if err == nil {
		err = json.Unmarshal(data, v)
	}
	if err != nil {
		return fmt.Errorf("the response cannot be read; the node may run another release: %w: %w", tidemill.ErrCorrupt, err)
	}
	return nil
}

// messageFieldToJSON converts the message in a field to its JSON representation, which may be an array or a scalar.
func messageFieldToJSON(m protoreflect.Message) any {
	o := messageToJSON(m)
	if arrayWrapperField(m) != nil {
		items, _ := o["items"].([]any)
		return append([]any{}, items...) // an empty array is not null
	}
	if choice := m.Descriptor().Oneofs().ByName("any"); choice != nil {
		if f := m.WhichOneof(choice); f != nil {
			return o[string(f.Name())]
		}
		return nil
	}
	return o
}

// messageToJSON converts a message to its JSON representation, omitting zero fields.
func messageToJSON(m protoreflect.Message) map[string]any {
	o := map[string]any{}
	one := func(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
		if f.Message() != nil {
			return messageFieldToJSON(v.Message())
		}
		return v.Interface()
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		name := string(f.Name())
		switch {
		case f.IsMap():
			all := map[string]any{}
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				all[k.String()] = one(f.MapValue(), v)
				return true
			})
			o[name] = all
		case f.IsList():
			all := []any{}
			for i := range v.List().Len() {
				all = append(all, one(f, v.List().Get(i)))
			}
			o[name] = all
		default:
			o[name] = one(f, v)
		}
		return true
	})
	return o
}

// Call invokes the RPC f, which error messages name op, and copies its response into a T.
func Call[T, Q any, A proto.Message](ctx context.Context, op string, f func(context.Context, Q, ...grpc.CallOption) (A, error), m Q) (v T, err error) {
	a, err := f(ctx, m)
	if err != nil {
		return v, rpc.Failed(op, err)
	}
	err = CopyMessageToStruct(a, &v)
	return v, err
}
