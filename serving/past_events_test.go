package serving_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/serving"
)

// eventTopic is the topic of the model m.
type eventTopic struct {
	t      *testing.T
	stream *mem.Stream
}

// append adds events in JSON, as a request over HTTP does.
func (p eventTopic) append(events string) error {
	_, err := produce.Append(p.t.Context(), p.stream, produce.Config{Topic: "m", Read: file.Options{Format: file.JSONL}}, produce.Request{Body: []byte(events)})
	return err
}

func newEventTopic(t *testing.T, events string) eventTopic {
	t.Helper()
	p := eventTopic{t, mem.New(mem.Config{})}
	t.Cleanup(func() { p.stream.Close() })
	if err := p.append(events); err != nil {
		t.Fatal(err)
	}
	return p
}

// read returns up to 16 rows from an offset.
func (p eventTopic) read(offset int64) arrow.RecordBatch {
	p.t.Helper()
	topic, err := p.stream.Open(p.t.Context(), "m")
	if err != nil {
		p.t.Fatal(err)
	}
	reader, err := topic.Reader(p.t.Context(), 0, offset)
	if err != nil {
		p.t.Fatal(err)
	}
	defer reader.Close()
	batch, err := reader.Next(p.t.Context(), 16)
	if err != nil {
		p.t.Fatal(err)
	}
	return batch.Rows
}

// serveEvents creates a topic with the events, and serves a version of spec that follows it.
func serveEvents(t *testing.T, spec tidemill.Spec, events string) *endpoint {
	t.Helper()
	p := newEventTopic(t, events)
	first := p.read(0)
	plan, err := windowed.Compile(&spec, first.Schema(), nil)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := plan.Batch(plan.Pages(), first)
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, serving.Config{Source: p.stream})
	e.put(predicttest.RandomVersionForSpec(t, spec, 1, first, rows))
	return e
}

// On every protocol, a past event gets the values of its time or is refused, and a late one is answered.
func TestPastEvents(t *testing.T) {
	at := func(minute int) string { return time.Date(2025, 1, 1, 0, minute, 0, 0, time.UTC).Format(time.RFC3339) }
	var events strings.Builder
	for minute := range 600 { // the card "rare" pays at 1:40, and again an hour later
		fmt.Fprintf(&events, `{"ts": %q, "card": %q, "y": 0}`+"\n", at(minute), map[bool]string{false: "busy", true: "rare"}[minute == 100 || minute == 160])
	}
	spec := predicttest.Spec("m")
	spec.Time.Column = "ts"
	spec.Columns = []tidemill.MemorySpec{{Name: "n", Count: "*", By: []string{"card"}, Within: time.Hour}}
	spec.Features = []tidemill.FeatureSpec{{Name: "n", Column: "n", Log1p: true}}
	e := serveEvents(t, spec, events.String())
	for name, ask := range e.ways() {
		t.Run(name, func(t *testing.T) {
			predict := func(row map[string]any) float64 {
				t.Helper()
				p, _, err := ask("", row)
				if err != nil {
					t.Fatalf("%v: %v", row, err)
				}
				return p
			}
			if _, _, err := ask("", map[string]any{"card": "rare", "ts": at(100)}); err == nil || !strings.Contains(err.Error(), "row 0 is a past event, at 2025-01-01T01:40:00Z") {
				t.Errorf("an event that the replica has counted: %v", err)
			}
			one, two := predict(map[string]any{"card": "rare", "ts": at(100), "n": 1}), predict(map[string]any{"n": 2}) // as the error advises
			if got := predict(map[string]any{"card": "rare", "ts": at(130)}); got != two || math.Abs(one-two) < 1e-6 {
				t.Errorf("a time between two events: %v; the counts 1 and 2 give %v and %v", got, one, two)
			}
			predict(map[string]any{"card": "busy", "ts": at(592)})
			predict(map[string]any{"card": "busy"})
		})
	}
	odd := []any{map[string]any{"card": "busy", "ts": at(600)}, map[string]any{"card": "busy", "ts": at(-99_999)}, map[string]any{"card": "busy", "ts": at(9_999_999)}}
	if _, err := e.post("/v1/models/m:predict", jsonOf(t, map[string]any{"instances": odd})); err != nil {
		t.Errorf("a batch with wrong clocks: %v", err)
	}
}
