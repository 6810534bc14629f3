package main

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// Rates of TestSwap.
const (
	swapRows     = 400 // rows appended per second, and rows per version
	swapChunk    = 20  // rows per append
	swapRequests = 200 // requests per second
	swapHTTP     = 5   // every fifth request is JSON over HTTP
	swapConns    = 8   // number of gRPC connections
)

// swaps records the node's events: the published versions, and the times at which versions began to serve.
type swaps struct {
	mu        sync.Mutex
	published []int64 // numbers of the published versions, in order
	live      []liveSwap
}

type liveSwap struct {
	version, rows int64
	at            time.Time
}

func (s *swaps) decided(d tidemill.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Decision == tidemill.Published {
		s.published = append(s.published, d.Version)
	}
}

func (s *swaps) onLive(_ string, version int64, cut tidemill.Cut, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.live = append(s.live, liveSwap{version, cut.Rows(), at})
}

// rows returns the number of rows that the serving version was trained on, or 0 if no version serves.
func (s *swaps) rows() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.live) == 0 {
		return 0
	}
	return s.live[len(s.live)-1].rows
}

// While a version is published every second, no request of a steady load fails. Each answer equals, bit for bit, the
// prediction computed from its version's files.
func TestSwap(t *testing.T) {
	testrun.SkipUnlessSlow(t, "requests go on for several seconds")
	if testing.Short() {
		t.Skip("it takes some seconds, and -short is given")
	}
	seconds := testrun.Size(4, 60)
	var s swaps
	var cfg node.Config
	cfg.Judge.Decided, cfg.Serving.OnLive = s.decided, s.onLive
	dir := t.TempDir()
	n := startLive(t, dir, cfg)
	job, csv := exampleJob(t, "intrusion", math.MaxInt-1)
	job.Spec.Gate.Mode, job.Spec.Serve.Every = tidemill.GateOff, time.Hour // turn off the gate and live updates
	job.Spec.Train.Snapshot = tidemill.Interval{Rows: swapRows, Keep: 1000}
	name := job.Spec.Model
	rows := openRows(t, csv)
	if _, err := n.Stream().Create(n.ctx, job.Spec.Stream.Topic, 1, rows.Schema()); err != nil {
		t.Fatal(err)
	}
	n.submit(job)

	feeding, stopFeeding := context.WithCancel(n.ctx)
	defer stopFeeding()
	fed := make(chan error, 1)
	go func() { fed <- n.feed(feeding, job.Spec.Stream.Topic, rows, &s) }()
	n.until("a version serves", func() bool { return n.Serving().Live(name) > 0 })

	l := newLoad(n, name)
	replies := l.run(swapRequests / 2) // warm up, so that connections and pools exist before goroutines are counted
	goroutines := runtime.NumGoroutine()
	start := time.Now()
	replies = append(replies, l.run(seconds*swapRequests)...)
	elapsed, after := time.Since(start), runtime.NumGoroutine()
	s.mu.Lock()
	published, live := slices.Clone(s.published), slices.Clone(s.live)
	s.mu.Unlock()
	stopFeeding()
	if err := <-fed; err != nil {
		t.Fatal(err)
	}
	n.until("the last version serves", func() bool {
		st, err := n.Jobs().Status(n.ctx, name)
		return err == nil && n.Serving().Live(name) == st.Champion
	})
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}

	failed := 0
	answered := map[int64]bool{}
	for _, r := range replies {
		if r.err != nil {
			if failed++; failed <= 5 {
				t.Errorf("a request failed (HTTP %v): %v", r.http, r.err)
			}
			continue
		}
		answered[r.version] = true
	}
	if failed > 0 {
		t.Errorf("%d of %d requests failed", failed, len(replies))
	}
	if len(answered) < len(published)-2 {
		t.Errorf("%d versions were published and %d answered", len(published), len(answered))
	}
	// The load may have added up to swapConns idle HTTP connections, with three goroutines each.
	if after > goroutines+3*swapConns+20 {
		t.Errorf("%d goroutines before the load, %d after it", goroutines, after)
	}
	neverBack(t, replies)
	l.compare(filepath.Join(dir, "store"), replies)

	t.Logf("%d requests in %v, %d failed; %d versions published, %d answered; goroutines %d before, %d after", len(replies),
		elapsed.Round(time.Millisecond), failed, len(published), len(answered), goroutines, after)
	logLatencies(t, replies, live)
}

// feed appends rows at a steady rate until ctx ends. It holds back the rows of the next version until the previous one
// serves, so that no version is superseded.
func (n *liveNode) feed(ctx context.Context, name string, rows file.Rows, s *swaps) error {
	topic, err := n.Stream().Open(ctx, name)
	if err != nil {
		return err
	}
	defer topic.Close()
	tick := time.NewTicker(time.Second * swapChunk / swapRows)
	defer tick.Stop()
	for appended := int64(0); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if appended+swapChunk >= s.rows()+2*swapRows {
			continue
		}
		c, err := rows.Next(swapChunk)
		if err != nil {
			return fmt.Errorf("the example's rows: %w", err)
		}
		_, err = topic.Append(ctx, 0, c.Rows, "")
		appended += c.Rows.NumRows()
		c.Rows.Release()
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// neverBack checks that a request never gets an older version than a request that was answered before it was sent.
func neverBack(t *testing.T, replies []reply) {
	t.Helper()
	byDone := make([]*reply, 0, len(replies))
	for i := range replies {
		if replies[i].err == nil {
			byDone = append(byDone, &replies[i])
		}
	}
	slices.SortFunc(byDone, func(a, b *reply) int { return a.done.Compare(b.done) })
	newest, next := int64(0), 0
	for i := range replies { // replies are ordered by due time, and no request is sent before it is due
		for next < len(byDone) && byDone[next].done.Before(replies[i].due) {
			newest = max(newest, byDone[next].version)
			next++
		}
		if replies[i].err == nil && replies[i].version < newest {
			t.Errorf("request %d was answered by version %d after version %d had answered", i, replies[i].version, newest)
		}
	}
}
