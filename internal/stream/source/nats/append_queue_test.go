package nats

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// The events that wait for the append lock share one message. A repeated key, another input and a caller that has left do not join it.
func TestWaitingEventsShareAMessage(t *testing.T) {
	b, err := broker.Start(broker.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	nc, err := b.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(nc, Config{AllReadCompact: func(context.Context) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	rows := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}}, nil))
	rows.Field(0).AppendEmptyValue()
	row := rows.NewRecordBatch()
	top, err := s.Create(t.Context(), "t", 1, row.Schema())
	if err != nil {
		t.Fatal(err)
	}
	p := top.(*topic).partitions()[0]
	queued := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.queue)
	}
	enqueue := func(ctx context.Context, key string) chan appendResult {
		done, before := make(chan appendResult, 1), queued()
		go func() { done <- top.(*topic).append(ctx, 0, row, key, source.Write{}) }()
		for queued() == before {
			runtime.Gosched()
		}
		return done
	}
	request := func(name string) string { return fmt.Sprint(source.RequestPrefix, name, "/1") }

	<-p.turn
	leaving, leave := context.WithCancel(t.Context())
	left := enqueue(leaving, "")
	calls := []struct {
		key      string
		first    int64
		repeated bool
	}{{request("a"), 0, false}, {"file/1", 3, false}, {"", 1, false}, {request("a"), 0, true}, {request("b"), 2, false}}
	var results []chan appendResult
	for _, c := range calls {
		results = append(results, enqueue(t.Context(), c.key))
	}
	leave()
	if res := <-left; !errors.Is(res.err, context.Canceled) {
		t.Errorf("the caller that has left got %+v", res)
	}
	p.turn <- struct{}{}
	for i, c := range calls {
		if got, want := <-results[i], (appendResult{rows: tidemill.Range{First: c.first, Next: c.first + 1}, repeated: c.repeated}); got != want {
			t.Errorf("key %q: %+v, want %+v", c.key, got, want)
		}
	}
	if st, err := p.fetchStreamState(t.Context()); err != nil || st.Msgs != 2 {
		t.Errorf("%d messages, %v", st.Msgs, err)
	}
}
