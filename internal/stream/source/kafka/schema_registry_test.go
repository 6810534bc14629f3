package kafka_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// registered holds successive schemas of one subject. They add a field, reorder two fields and reference a shared type,
// and one describes a different record.
var registered = map[string]any{
	"/schemas/ids/1": map[string]any{"schema": `{"type":"record","name":"r","fields":[{"name":"id","type":"long"},{"name":"name","type":"string"}]}`},
	"/schemas/ids/2": map[string]any{"schema": `{"type":"record","name":"r","fields":[{"name":"name","type":"string"},{"name":"x","type":"double"},{"name":"id","type":"int"}]}`},
	"/schemas/ids/3": map[string]any{
		"schema":     `{"type":"record","name":"r","fields":[{"name":"more","type":"a.pair"},{"name":"id","type":["null","long"]}]}`,
		"references": []any{map[string]any{"name": "a.pair", "subject": "pair", "version": 4}},
	},
	"/subjects/pair/versions/4": map[string]any{"schema": `{"type":"record","name":"pair","namespace":"a","fields":[{"name":"l","type":"long"},{"name":"r","type":"long"}]}`},
	"/schemas/ids/4":            map[string]any{"schema": `{"type":"record","name":"other","fields":[{"name":"id","type":"string"}]}`},
}

func TestRegistry(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a reader tries a registry that refuses it for ten seconds")
	var asked, refused atomic.Int64 // asked counts the requests for schemas that exist
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/9") {
			asked.Add(1)
		}
		if user, pass, _ := r.BasicAuth(); user != "u" || pass != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if refused.Add(1) < 3 { // simulate a registry that is still starting
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		answer := registered[r.URL.Path]
		if answer == nil {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer srv.Close()
	c := cluster(t)
	if err := c.CreateTopic("t", 1, nil); err != nil {
		t.Fatal(err)
	}
	text := func(s string) []byte { return append(zigzag(nil, int64(len(s))), s...) }
	var recs []*kgo.Record
	add := func(schema byte, parts ...[]byte) {
		recs = append(recs, &kgo.Record{Topic: "t", Value: slices.Concat(append([][]byte{{0, 0, 0, 0, schema}}, parts...)...)})
	}
	add(1, zigzag(nil, 10), text("a"))
	add(2, text("b"), make([]byte, 8), zigzag(nil, 11))
	add(3, zigzag(nil, 5), zigzag(nil, 6), zigzag(nil, 1), zigzag(nil, 12))
	add(4, text("no number"))
	add(9)
	add(1, zigzag(nil, 13), text("c"))
	if err := producer(t, c.ListenAddrs()).ProduceSync(within(t), recs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := plainSpec(c.ListenAddrs(), tidemill.KafkaJSON) // reuse the columns of the JSON spec
	spec.Format, spec.Registry, spec.RegistryUser, spec.RegistryPasswordFile = tidemill.KafkaAvro, srv.URL+"/", "u", secret
	top, err := stream(t, kafka.Config{Spec: spec}).Open(within(t), "t")
	if err != nil {
		t.Fatal(err)
	}
	r, err := top.Reader(within(t), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var got, bad []string
	for r.Position() < int64(len(recs)) {
		b, err := r.Next(within(t), 10)
		if err != nil {
			t.Fatal(err)
		}
		for i := range int(b.Rows.NumRows()) {
			id, name := b.Rows.Column(0).(*array.Int64), b.Rows.Column(1).(*array.String)
			got = append(got, fmt.Sprintf("%d %s %t", id.Value(i), name.Value(i), name.IsNull(i)))
		}
		for _, x := range b.Bad {
			bad = append(bad, x.Reason)
		}
		b.Rows.Release()
	}
	if want := []string{"10 a false", "11 b false", "12  true", "13 c false"}; !slices.Equal(got, want) {
		t.Errorf("read %q, want %q", got, want)
	}
	if len(bad) != 2 || !strings.Contains(bad[0], `field "id", string, cannot be a column of type int64`) || !strings.Contains(bad[1], "schema 9 is not in the registry") {
		t.Errorf("put aside: %q", bad)
	}
	if n := asked.Load(); n > 8 {
		t.Errorf("%d requests for 5 schemas and one that they use", n)
	}

	// With wrong registry credentials, the reader returns an error and no rows.
	spec.RegistryUser = "v"
	top, err = stream(t, kafka.Config{Spec: spec}).Open(within(t), "t")
	if err != nil {
		t.Fatal(err)
	}
	denied, err := top.Reader(within(t), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer denied.Close()
	_, err = denied.Next(within(t), 1)
	says(t, err, tidemill.ErrDenied, "registry returned 401")
}

// While a reader waits for the registry, the brokers answer, so only Info.ReadFailure shows that rows are missing.
func TestInfoReportsRegistryOutage(t *testing.T) {
	var back atomic.Bool
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !back.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(registered[r.URL.Path])
	}))
	defer srv.Close()
	c := cluster(t)
	if err := c.CreateTopic("t", 1, nil); err != nil {
		t.Fatal(err)
	}
	record := &kgo.Record{Topic: "t", Value: slices.Concat([]byte{0, 0, 0, 0, 1}, zigzag(nil, 10), zigzag(nil, 0))}
	if err := producer(t, c.ListenAddrs()).ProduceSync(within(t), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	spec := plainSpec(c.ListenAddrs(), tidemill.KafkaJSON) // reuse the columns of the JSON spec
	spec.Format, spec.Registry = tidemill.KafkaAvro, srv.URL
	top, err := stream(t, kafka.Config{Spec: spec}).Open(within(t), "t")
	if err != nil {
		t.Fatal(err)
	}
	r, err := top.Reader(within(t), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, isBack := range []bool{false, true} {
		back.Store(isBack)
		for ctx := within(t); ; retry.Sleep(ctx, 10*time.Millisecond) {
			info, err := top.Info(ctx)
			if err != nil {
				t.Fatalf("the registry answers: %t: %v", isBack, err)
			}
			if (info.ReadFailure == nil) == isBack {
				break
			}
		}
	}
}

// The reader copes with lagging registry replicas, types that are referenced by several paths, and schemas identified
// by a GUID in a record header.
func TestRegistriesOfConfluent(t *testing.T) {
	ref := func(name, subject string) any { return map[string]any{"name": name, "subject": subject, "version": 1} }
	money := ref("a.Money", "money")
	answers := map[string]any{
		"/schemas/ids/1": map[string]any{"schema": `{"type":"record","name":"r","fields":[{"name":"id","type":"long"},{"name":"price","type":"a.Price"},{"name":"tax","type":"a.Tax"}]}`,
			"references": []any{ref("a.Price", "price"), ref("a.Tax", "tax")}},
		"/subjects/price/versions/1?deleted=true":             map[string]any{"schema": `{"type":"record","name":"Price","namespace":"a","fields":[{"name":"m","type":"a.Money"}]}`, "references": []any{money}},
		"/subjects/tax/versions/1?deleted=true":               map[string]any{"schema": `{"type":"record","name":"Tax","namespace":"a","fields":[{"name":"m","type":"a.Money"}]}`, "references": []any{money}},
		"/subjects/money/versions/1?deleted=true":             map[string]any{"schema": `{"type":"record","name":"Money","namespace":"a","fields":[{"name":"cents","type":"long"}]}`},
		"/schemas/guids/00010203-0405-0607-0809-0a0b0c0d0e0f": map[string]any{"schema": `{"type":"record","name":"r","fields":[{"name":"id","type":"long"}]}`},
	}
	var asked atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := answers[r.URL.RequestURI()]
		if asked.Add(1) < 4 || answer == nil { // simulate a replica that does not have the schema yet
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer srv.Close()
	c := cluster(t)
	if err := c.CreateTopic("t", 1, nil); err != nil {
		t.Fatal(err)
	}
	header := func(name ...byte) []kgo.RecordHeader {
		return []kgo.RecordHeader{{Key: "trace", Value: []byte("x")}, {Key: "__value_schema_id", Value: name}}
	}
	guid := []byte{1, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	money3 := func(b []byte, id int64) []byte { return zigzag(zigzag(zigzag(b, id), 100), 19) }
	recs := []*kgo.Record{
		{Topic: "t", Value: money3([]byte{0, 0, 0, 0, 1}, 5)}, {Topic: "t", Value: zigzag(nil, 6), Headers: header(guid...)},
		{Topic: "t", Value: money3(nil, 7), Headers: header(0, 0, 0, 0, 1)}, {Topic: "t", Value: zigzag(slices.Clone(guid), 8)},
	}
	if err := producer(t, c.ListenAddrs()).ProduceSync(within(t), recs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	spec := plainSpec(c.ListenAddrs(), tidemill.KafkaJSON)
	spec.Format, spec.Registry = tidemill.KafkaAvro, srv.URL
	top, err := stream(t, kafka.Config{Spec: spec}).Open(within(t), "t")
	if err != nil {
		t.Fatal(err)
	}
	r, err := top.Reader(within(t), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var got []int64
	for r.Position() < int64(len(recs)) {
		b, err := r.Next(within(t), 10)
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range b.Bad {
			t.Error("put aside:", x.Reason)
		}
		got = append(got, b.Rows.Column(0).(*array.Int64).Int64Values()...)
		b.Rows.Release()
	}
	if !slices.Equal(got, []int64{5, 6, 7, 8}) {
		t.Errorf("read %v", got)
	}
}
