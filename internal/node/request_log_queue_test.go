package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/serving"
)

// unsteadyTopic stores the appends of a request log, and fails on demand.
type unsteadyTopic struct {
	source.Topic

	mu        sync.Mutex
	down      bool
	unacked   int // number of further appends that are stored, and still fail
	keys      map[string]bool
	positions []string // request and row of each stored row
}

func (u *unsteadyTopic) Close() error { return nil }

func (u *unsteadyTopic) Append(_ context.Context, _ int, rec arrow.RecordBatch, key string) (tidemill.Range, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.down || rows.Size(rec) > rows.MaxAppend {
		return tidemill.Range{}, errors.New("no stream")
	}
	for i := 0; !u.keys[key] && i < int(rec.NumRows()); i++ {
		u.positions = append(u.positions, fmt.Sprint(rec.Column(3).(*array.String).Value(i), "/", rec.Column(4).(*array.Int64).Value(i)))
	}
	u.keys[key] = true
	if u.unacked--; u.unacked >= 0 {
		return tidemill.Range{}, errors.New("no answer")
	}
	return tidemill.Range{}, nil
}

func (u *unsteadyTopic) setDown(down bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.down = down
}

// runLog starts a request log in a synctest bubble. The function stops it.
func runLog(t *testing.T, dir string, topic *unsteadyTopic) (*requestLog, func()) {
	t.Helper()
	topic.keys = map[string]bool{}
	l := newRequestLog(func(context.Context) (source.Topic, error) { return topic, nil }, openRequestLogLosses(dir, slog.New(slog.DiscardHandler)))
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { l.run(ctx) })
	return l, func() {
		stop()
		writer.Wait()
	}
}

func sampledRequest(id string, n, bytesPerRow int) serving.Sampled {
	s := serving.Sampled{ID: id, Answer: serving.Answer{Model: "m", Outputs: 1, Values: make([]float32, n)}}
	features := strings.Repeat("x", bytesPerRow)
	for range n {
		s.Features = append(s.Features, features)
	}
	return s
}

func lossesAfterRestart(dir string) string {
	return openRequestLogLosses(dir, slog.New(slog.DiscardHandler)).describe(time.Now())["m"]
}

func TestRequestLogHasEachRowOnceAfterAnOutage(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		topic := &unsteadyTopic{unacked: 3}
		l, stop := runLog(t, dir, topic)
		var want []string
		for i := range 3000 {
			n := 1
			if i%500 == 0 { // this request needs several appends
				n = 1000
				topic.setDown(i == 1000)
				<-time.After(3 * time.Second)
			}
			if text := l.losses.describe(time.Now())["m"]; i == 1000 && !strings.Contains(text, "cannot be written") {
				t.Errorf("the problem during the outage is %q", text)
			}
			l.add(sampledRequest(fmt.Sprint(i), n, 2000))
			for row := range n {
				want = append(want, fmt.Sprint(i, "/", row))
			}
		}
		stop()
		if strings.Join(topic.positions, " ") != strings.Join(want, " ") {
			t.Errorf("the topic has %d rows, want %d in the order of the requests", len(topic.positions), len(want))
		}
		if text := lossesAfterRestart(dir); text != "" {
			t.Errorf("the log reports that it %s", text)
		}
	})
}

func TestRequestLogReportsEachLoss(t *testing.T) {
	for name, c := range map[string]struct {
		down   bool
		s      serving.Sampled
		times  int
		stored int
		says   string
	}{
		"a full queue":        {s: sampledRequest("a", 1000, maxQueuedLogBytes/1000), times: 2, says: "2,000 rows"},
		"a large row":         {s: sampledRequest("a", 1, rows.MaxAppend), times: 1, stored: 1, says: "without its features"},
		"a large id":          {s: sampledRequest(strings.Repeat("a", rows.MaxAppend), 3, 1), times: 1, says: "3 rows"},
		"no stream at a stop": {down: true, s: sampledRequest("a", 7, 1), times: 2, says: "14 rows"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				topic := &unsteadyTopic{down: c.down}
				l, stop := runLog(t, dir, topic)
				for range c.times {
					l.add(c.s)
				}
				stop()
				if text := lossesAfterRestart(dir); !strings.Contains(text, c.says) || len(topic.positions) != c.stored {
					t.Errorf("the topic has %d rows, and the log %s", len(topic.positions), text)
				}
				<-time.After(lossReportedFor + time.Minute)
				if text := lossesAfterRestart(dir); text != "" {
					t.Errorf("a day later the log still %s", text)
				}
			})
		})
	}
}

func TestRequestLogReportsACrash(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, stop := runLog(t, dir, &unsteadyTopic{})
		defer stop()
		l.add(sampledRequest("a", 1, 1))
		<-time.After(time.Second)
		if text := lossesAfterRestart(dir); !strings.Contains(text, "crash") {
			t.Errorf("the problem is %q", text)
		}
	})
}
