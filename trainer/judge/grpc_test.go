package judge

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// filled gives every field of a struct a distinct value, so that the test detects a field that is not transmitted.
func filled(t *testing.T, v any) {
	t.Helper()
	n := 0
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		n++
		switch v.Kind() {
		case reflect.String:
			v.SetString(string(rune('a' + n%26)))
		case reflect.Uint8:
			v.SetUint(uint64(n % 256))
		case reflect.Int, reflect.Int32, reflect.Int64:
			v.SetInt(int64(n))
		case reflect.Float32, reflect.Float64:
			v.SetFloat(float64(n))
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
			for i := range v.Len() {
				fill(v.Index(i))
			}
		case reflect.Map:
			v.Set(reflect.MakeMap(v.Type()))
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(key)
			fill(value)
			v.SetMapIndex(key, value)
		case reflect.Pointer:
			if v.Type() == reflect.TypeFor[*tidemill.Spec]() { // arbitrary values would not make a valid spec
				v.Set(reflect.ValueOf(&tidemill.Spec{Model: "m", Weight: string(rune('a' + n%26))}))
				return
			}
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case reflect.Struct:
			if v.Type() == reflect.TypeFor[time.Time]() {
				v.Set(reflect.ValueOf(time.Unix(int64(n), int64(n)).UTC()))
				return
			}
			for i := range v.NumField() {
				fill(v.Field(i))
			}
		default:
			t.Fatalf("a member of kind %s", v.Kind())
		}
	}
	fill(reflect.ValueOf(v).Elem())
}

// known is a Service that returns preset answers.
type known struct {
	deltas   []*delta.Delta
	versions []VersionStatus
	story    Explanation
	champion tidemill.Champion
	states   []State
	ordered  Order
	label    Label
	err      error
}

func (k *known) Versions(context.Context, string, bool) ([]VersionStatus, error) {
	return k.versions, k.err
}
func (k *known) Explain(context.Context, string, int64) (Explanation, error) { return k.story, k.err }
func (k *known) ByHand(_ context.Context, o Order) (tidemill.Champion, error) {
	k.ordered = o
	return k.champion, k.err
}
func (k *known) Label(_ context.Context, l Label) (map[string]int64, error) {
	k.label = l
	return map[string]int64{l.Name: l.Version}, k.err
}
func (k *known) Follow(_ context.Context, _ string, f func(*delta.Delta) error) error {
	for _, d := range k.deltas {
		if err := f(d); err != nil {
			return err
		}
	}
	return tidemill.ErrNotFound
}

func (k *known) Watch(ctx context.Context, _ string, f func(*State) error) error {
	for i := range k.states {
		if err := f(&k.states[i]); err != nil {
			return err
		}
	}
	return k.err
}

// A judge's answers, orders and kinds of error all cross a gRPC connection unchanged.
func TestRemote(t *testing.T) {
	k := &known{states: make([]State, 2)}
	k.versions = make([]VersionStatus, 1)
	filled(t, &k.versions[0])
	filled(t, &k.story)
	for i := range k.story.Decisions { // the client fills in each decision's model and version number
		k.story.Decisions[i].Model, k.story.Decisions[i].Version = k.story.Model, k.story.Number
		// Only the judge uses a decision's Line and Served, so they are not sent. Ready and Baseline are not sent
		// either.
		k.story.Decisions[i].Line, k.story.Decisions[i].Served = nil, nil
	}
	k.story.Ready, k.versions[0].Ready, k.story.Baseline, k.versions[0].Baseline = nil, nil, nil, nil
	k.story.Served.Series, k.versions[0].Served.Series = nil, nil // the keys of series are data, which these RPCs must not reveal
	k.story.Served.Slices, k.versions[0].Served.Slices = nil, nil // so are the values of slices
	filled(t, &k.champion)
	for _, c := range []*tidemill.Champion{&k.champion, k.story.Champion} {
		c.Fence, c.Since = 0, 0 // only fence records have these fields, and fences are never sent
	}
	filled(t, &k.states[1])
	k.states[1].Serves = &k.champion

	lis, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	Register(srv, k)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = srv.Serve(lis)
	}()
	defer func() {
		srv.Stop()
		<-served
	}()
	conn, err := grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()
	c := NewClient(conn)

	same := func(what string, got, want any) {
		t.Helper()
		a, aerr := json.Marshal(got)
		b, berr := json.Marshal(want)
		if !reflect.DeepEqual(got, want) || string(a) != string(b) || aerr != nil || berr != nil {
			t.Errorf("%s arrives as\n%s, not\n%s", what, a, b)
		}
	}
	versions, err := c.Versions(t.Context(), "m", true)
	must(t, err)
	same("a version", versions, k.versions)
	story, err := c.Explain(t.Context(), "m", 0)
	must(t, err)
	same("a story", story, k.story)
	for _, o := range []Order{{gate.KindPromote, "m", 3, "me", "why"}, {gate.KindRollback, "m", 0, "me", "why"}} {
		rec, err := c.ByHand(t.Context(), o)
		must(t, err)
		same("a champion", rec, k.champion)
		same("an order", k.ordered, o)
	}
	label := Label{"m", "canary", 7, "me", "why"}
	all, err := c.Label(t.Context(), label)
	must(t, err)
	same("labels", all, map[string]int64{"canary": 7})
	same("an order for a label", k.label, label)
	var states []State
	enough := errors.New("enough")
	err = c.Watch(t.Context(), "m", func(st *State) error {
		if states = append(states, *st); len(states) == 2 {
			return enough
		}
		return nil
	})
	if !errors.Is(err, enough) {
		t.Errorf("a watch ends with %v", err)
	}
	same("a state", states, k.states)
	large := &delta.Delta{Facts: delta.Facts{Generation: 2, Cut: tidemill.Cut{9}}, Tables: []delta.Table{}, Blocks: []delta.Block{}, Transforms: make([]byte, 3*deltaPart)}
	k.deltas = []*delta.Delta{{Facts: delta.Facts{Generation: 1, Cut: tidemill.Cut{8}}, Tables: []delta.Table{}, Blocks: []delta.Block{}, Transforms: []byte("x")}, large}
	var deltas []*delta.Delta
	err = c.Follow(t.Context(), "m", func(d *delta.Delta) error { deltas = append(deltas, d); return nil })
	if !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("following ends with %v", err)
	}
	same("deltas", deltas, k.deltas)
	k.err = tidemill.ErrNotFound
	if _, err := c.Versions(t.Context(), "m", true); !errors.Is(err, tidemill.ErrNotFound) {
		t.Errorf("a model without versions: %v", err)
	}
	k.err = nil
	if _, err := c.Versions(t.Context(), "a/b", true); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a name that cannot be one: %v", err)
	}
}
