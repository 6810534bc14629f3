package control

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/net/protomap"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// fillNonZero fills v with non-zero values.
func fillNonZero(v reflect.Value) {
	switch x := v.Addr().Interface().(type) {
	case *time.Time:
		*x = time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
		return
	case *tidemill.BadBudget:
		*x = tidemill.BadBudget{Rows: 1000}
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("word")
	case reflect.Int, reflect.Int64, reflect.Int32:
		v.SetInt(7)
	case reflect.Uint64, reflect.Uint8:
		v.SetUint(9)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(0.1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillNonZero(v.Index(0))
		fillNonZero(v.Index(1))
	case reflect.Array:
		for i := range v.Len() {
			fillNonZero(v.Index(i))
		}
	case reflect.Map:
		x := reflect.New(v.Type().Elem()).Elem()
		fillNonZero(x)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), x)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillNonZero(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Tag.Get("json") != "-" {
				fillNonZero(v.Field(i))
			}
		}
	}
}

// missingFields returns the JSON field names in o for which m has no field.
func missingFields(m protoreflect.MessageDescriptor, o any) (names []string) {
	switch o := o.(type) {
	case []any:
		for _, x := range o {
			names = append(names, missingFields(m, x)...)
		}
	case map[string]any:
		for name, v := range o {
			f := m.Fields().ByName(protoreflect.Name(name))
			if f == nil {
				names = append(names, string(m.Name())+"."+name)
			} else if f.Message() != nil && !f.IsMap() {
				names = append(names, missingFields(f.Message(), v)...)
			}
		}
	}
	return names
}

// Every field of the Go response types has a protobuf field, and its value survives a round trip. A field that is added
// to a response must also be added to trainer.proto.
func TestMessagesSayAll(t *testing.T) {
	for _, c := range []struct {
		v any
		m proto.Message
	}{
		{&jobs.Status{}, &trainerpb.Job{}},
		{&struct {
			From    *jobs.Ancestor `json:"from"`
			Carried []jobs.Item    `json:"carried"`
			Notes   []string       `json:"notes"`
		}{}, &trainerpb.Submitted{}},
		{&snapshot.Savepoint{}, &trainerpb.SavepointRecord{}},
		{&Deletion{}, &trainerpb.Deletion{}},
		{&jobrecord.Event{}, &trainerpb.Happening{}},
		{&incident.Incident{}, &trainerpb.Incident{}},
		{&wire.Session{}, &trainerpb.Member{}},
		{&Needs{}, &trainerpb.Needed{}},
		{&struct {
			Letters   int    `json:"letters"`
			Replayed  int    `json:"replayed"`
			Before    int    `json:"before"`
			Undecoded int    `json:"undecoded"`
			Left      int    `json:"left"`
			Topic     string `json:"replay_topic"`
			Partition int    `json:"replay_partition"`
		}{}, &trainerpb.Replayed{}},
	} {
		v := reflect.ValueOf(c.v).Elem()
		fillNonZero(v)
		data, err := json.Marshal(c.v)
		if err != nil {
			t.Fatal(err)
		}
		var o any
		if err := json.Unmarshal(data, &o); err != nil {
			t.Fatal(err)
		}
		for _, name := range missingFields(c.m.ProtoReflect().Descriptor(), o) {
			t.Errorf("%s has no field in trainer.proto", name)
		}
		if err := protomap.Fill(c.m, c.v); err != nil {
			t.Errorf("%T: %v", c.v, err)
			continue
		}
		wire, err := proto.Marshal(c.m)
		if err != nil {
			t.Fatal(err)
		}
		there := c.m.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(wire, there); err != nil {
			t.Fatal(err)
		}
		back := reflect.New(v.Type())
		if err := protomap.CopyMessageToStruct(there, back.Interface()); err != nil {
			t.Errorf("%T: %v", c.v, err)
		}
		if !reflect.DeepEqual(back.Interface(), c.v) {
			t.Errorf("%T came back as %+v", c.v, back.Elem().Interface())
		}
	}
}

// The empty status of a new job is still empty after a round trip.
func TestEmptyAnswers(t *testing.T) {
	var st jobs.Status
	m := new(trainerpb.Job)
	if err := protomap.Fill(m, &st); err != nil {
		t.Fatal(err)
	}
	var back jobs.Status
	if err := protomap.CopyMessageToStruct(m, &back); err != nil || !reflect.DeepEqual(st, back) {
		t.Errorf("%+v, %v", back, err)
	}
}
