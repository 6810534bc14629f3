package history

import (
	"context"
	"encoding/json"
	"net"
	"reflect"
	"strconv"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// fill gives every field of v a distinct value, so that the test detects a field that is not transmitted.
func fill(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("s" + strconv.Itoa(*n))
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(*n))
	case reflect.Float64:
		v.SetFloat(float64(*n) + 0.1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte(`"text"`))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), n)
		fill(v.Index(1), n)
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), n)
		}
	default:
		panic("a field of kind " + v.Kind().String())
	}
}

// fixed is a stub that answers with the values of its fields. Its Judged method also echoes its arguments.
type fixed struct {
	History    Judged
	Curve      progress.Curve
	Importance Matters
	Evaluation Evaluation
	Contenders []wire.Contender
}

func (f *fixed) Judged(_ context.Context, model string, versionsAfter, changesAfter int64) (*Judged, error) {
	j := f.History
	j.Model, j.Seq = model, 100*versionsAfter+changesAfter
	return &j, nil
}

func (f *fixed) Learned(context.Context, string) (progress.Curve, error) { return f.Curve, nil }
func (f *fixed) Matters(context.Context, string) (*Matters, error) {
	return &f.Importance, nil
}
func (f *fixed) Curves(context.Context, string) (*Evaluation, error) {
	return &f.Evaluation, nil
}
func (f *fixed) Rivals(context.Context, string) ([]wire.Contender, error) { return f.Contenders, nil }

// dial returns a connection to a server of s.
func dial(t *testing.T, s Service) *grpc.ClientConn {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer()
	Register(srv, s)
	go func() { _ = srv.Serve(lis) }()
	t.Cleanup(srv.Stop)
	conn, err := grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Every field of a reply reaches the client. A field that is added to a reply must also be added to history.proto.
func TestClientGetsEveryField(t *testing.T) {
	f := new(fixed)
	fill(reflect.ValueOf(f).Elem(), new(int))
	f.Evaluation.Recall = new(float64) // a metric of 0 differs from an absent one
	f.Evaluation.Precision = nil
	for _, value := range []string{`0`, `9007199254740993`, `-1.5`, `false`, `""`, `"7"`, `null`, `[]`, `["a",null,2]`} {
		c := &f.Importance.Columns[0]
		c.Dependence = append(c.Dependence, attribution.Point{Value: json.RawMessage(value), Mean: []float64{0.5}})
	}
	ctx := t.Context()
	encode := func(v any, err error) string {
		t.Helper()
		data, merr := json.Marshal(v)
		if err != nil || merr != nil {
			t.Fatal(err, merr)
		}
		return string(data)
	}
	client := NewClient(dial(t, f))
	for name, call := range map[string]func(Service) string{
		"judged":  func(s Service) string { return encode(s.Judged(ctx, "m", 3, 4)) },
		"learned": func(s Service) string { return encode(s.Learned(ctx, "m")) },
		"matters": func(s Service) string { return encode(s.Matters(ctx, "m")) },
		"rivals":  func(s Service) string { return encode(s.Rivals(ctx, "")) },
		"curves":  func(s Service) string { return encode(s.Curves(ctx, "m")) },
	} {
		if want, got := call(f), call(client); got != want {
			t.Errorf("%s: want\n%s\ngot\n%s", name, want, got)
		}
	}
}
