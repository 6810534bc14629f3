package nats_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// While an older node runs, the record keeps every schema whole, but is not transferred again. Afterwards it shrinks. Rows of all
// schemas stay readable.
func TestColumnsThatComeOneByOne(t *testing.T) {
	b := start(t, broker.Config{Unsynced: true})
	var upgraded atomic.Bool
	s := stream(t, connect(t, b), nats.Config{AllReadCompact: func(context.Context) bool { return upgraded.Load() }})
	nc := connect(t, b)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	var want []int64
	addColumns := func(n int) (record string) {
		t.Helper()
		for range n {
			id := len(want)
			want = append(want, int64(id))
			if _, err := request(t.Context(), s, produce.Config{}, "", fmt.Sprintf(`{"id":%d,"column_%d":1}`, id, id)); err != nil {
				t.Fatal(err)
			}
		}
		kv, err := js.KeyValue(t.Context(), nats.TopicsBucket)
		if err != nil {
			t.Fatal(err)
		}
		e, err := kv.Get(t.Context(), "t.t")
		if err != nil {
			t.Fatal(err)
		}
		return string(e.Value())
	}
	whole := addColumns(60)
	if strings.Count(whole, `"fingerprint"`) != 60 || strings.Contains(whole, "newer release") {
		t.Fatalf("an older node cannot read the record: %.300s", whole)
	}
	top, err := stream(t, nc, nats.Config{}).Open(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	before := nc.Stats().InBytes
	if _, err := top.Info(t.Context()); err != nil || nc.Stats().InBytes-before > uint64(len(whole)/10) {
		t.Errorf("%d bytes were transferred for an unchanged record of %d: %v", nc.Stats().InBytes-before, len(whole), err)
	}
	upgraded.Store(true)
	if folded := addColumns(60); len(folded) > 150*len(want) {
		t.Errorf("the record of %d columns takes %d bytes", len(want), len(folded))
	}
	if info, err := top.Info(t.Context()); err != nil || info.Schema.NumFields() != len(want)+1 {
		t.Errorf("the change is not seen: %v", err)
	}
	if got := readIDs(t, top, len(want)); !slices.Equal(got, want) {
		t.Errorf("the rows are %v", got)
	}
}
