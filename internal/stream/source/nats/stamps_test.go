package nats_test

import (
	"slices"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// Rows get the time of their append if the header is damaged, or if the stream's limit leaves no space for it.
func TestStampsWithoutAWrite(t *testing.T) {
	ctx, nc := within(t, time.Minute), connect(t, start(t, broker.Config{}))
	top := make1(t, stream(t, nc, nats.Config{}))
	js, st := log(t, nc)
	cfg := st.CachedInfo().Config
	cfg.MaxMsgSize = 8800
	if _, err := js.UpdateStream(ctx, cfg); err != nil {
		t.Fatal(err)
	}
	const n = 1000
	w := source.Write{Time: 1, Of: 3 * n}
	for i := range int32(n) {
		w.Index = append(w.Index, 3*i+i%2)
	}
	if _, err := source.AppendWithWriteHeader(ctx, top, 0, ids(make([]int64, n)...), "", w); err != nil {
		t.Fatal(err)
	}
	m, err := st.GetMsg(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	frame.SetOffsetAndChecksum(m.Data, n)
	if _, err := js.PublishMsg(ctx, &natsgo.Msg{Subject: m.Subject, Data: m.Data, Header: natsgo.Header{source.WriteHeader: {"damaged"}}}); err != nil {
		t.Fatal(err)
	}
	got := sourcetest.ReadWriteStamps(ctx, t, top, 0, 0, 300)
	if len(got) != 2*n || got[0].Time != m.Time.UnixNano() || slices.ContainsFunc(got, func(s source.WriteStamp) bool { return s.Of != source.AppendTime }) {
		t.Errorf("%d stamps, from %v to %v", len(got), got[0], got[len(got)-1])
	}
}

func TestBringKeepsWrites(t *testing.T) {
	ctx := within(t, time.Minute)
	from := stream(t, connect(t, start(t, broker.Config{})), nats.Config{})
	to := stream(t, connect(t, start(t, broker.Config{})), nats.Config{})
	w := source.Write{Time: 1, Of: 9, Index: []int32{0, 3, 8}}
	if _, err := source.AppendWithWriteHeader(ctx, make1(t, from), 0, ids(1, 2, 3), "", w); err != nil {
		t.Fatal(err)
	}
	if _, err := from.CopyMissingRows(ctx, to); err != nil {
		t.Fatal(err)
	}
	if got := sourcetest.ReadWriteStamps(ctx, t, make1(t, to), 0, 0, 10); !slices.Equal(got, sourcetest.ExpectedWriteStamps(w)) {
		t.Errorf("got %v", got)
	}
}
