package history

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"reflect"
	"strconv"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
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

// fixed is a stub that answers both the Service methods and the older Command RPC with the values of its fields. Its
// Judged method also echoes its arguments.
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

func (f *fixed) Command(ctx context.Context, _, verb string, args map[string]string) ([]byte, error) {
	versionsAfter, _ := strconv.ParseInt(args["versions_after"], 10, 64)
	changesAfter, _ := strconv.ParseInt(args["changes_after"], 10, 64)
	judged, _ := f.Judged(ctx, args["model"], versionsAfter, changesAfter)
	return json.Marshal(map[string]any{VerbJudged: judged, VerbLearned: f.Curve, VerbMatters: f.Importance, VerbRivals: f.Contenders}[verb])
}

// dial returns a connection to a server of s. If s is nil, the server lacks the service, as an older node does.
func dial(t *testing.T, s Service) *grpc.ClientConn {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer()
	if s != nil {
		Register(srv, s)
	}
	go func() { _ = srv.Serve(lis) }()
	t.Cleanup(srv.Stop)
	conn, err := grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Every field of a reply reaches the client, both through the History service and through the Command RPC of an older
// node. A field that is added to a reply must also be added to history.proto.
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
	typed, old := NewClient(dial(t, f), nil), NewClient(dial(t, nil), f)
	for name, call := range map[string]func(Service) string{
		"judged":  func(s Service) string { return encode(s.Judged(ctx, "m", 3, 4)) },
		"learned": func(s Service) string { return encode(s.Learned(ctx, "m")) },
		"matters": func(s Service) string { return encode(s.Matters(ctx, "m")) },
		"rivals":  func(s Service) string { return encode(s.Rivals(ctx, "")) },
	} {
		if want, got, verb := call(f), call(typed), call(old); got != want || verb != want {
			t.Errorf("%s: want\n%s\nthe typed call gives\n%s\nthe verb gives\n%s", name, want, got, verb)
		}
	}
	if want, got := encode(f.Curves(ctx, "m")), encode(typed.Curves(ctx, "m")); got != want {
		t.Errorf("curves: want\n%s\ngot\n%s", want, got)
	}
	if _, err := old.Curves(ctx, "m"); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("curves from an older node: %v", err)
	}
}
