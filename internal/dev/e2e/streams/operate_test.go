package streams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/trainer/judge"
)

// journal captures a node's log for a test to read.
type journal struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

func (j *journal) has(what ...string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for line := range strings.Lines(j.text.String()) {
		all := true
		for _, w := range what {
			all = all && strings.Contains(line, w)
		}
		if all {
			return true
		}
	}
	return false
}

func (j *journal) logger() *slog.Logger { return slog.New(slog.NewTextHandler(j, nil)) }

// A node's log records every stage of a job's life, and the job's status shows its lag.
func TestTheLogTellsAJobsLife(t *testing.T) {
	log := &journal{}
	s := e2e.Start(t, t.TempDir(), node.Config{Logger: log.logger()})
	yaml, csv := e2e.PowerExampleJobAndRows(t, 400)
	s.Produce("power", 1, csv)
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Train.Snapshot.Time, sp.Train.Snapshot.Rows, sp.Gate.Mode, sp.Train.UntilEnd = 0, 100, tidemill.GateOff, false
	}))
	s.Until("the last of four versions serves", func() bool { return s.Status("power").Champion == 4 })
	s.Until("it is known how far behind the job is", func() bool { return len(s.Status("power").Lag) == 1 })
	s.Savepoint("power", "good")
	s.Pause("power")
	s.Resume("power")
	if _, err := s.Judge().ByHand(s.Ctx, judge.Order{Kind: judge.VerbRollback, Model: "power", By: "ann", Why: "a try"}); err != nil {
		t.Fatal(err)
	}
	s.Cancel("power")
	for _, line := range [][]string{
		{"submitted", "power"}, {"running", "power"}, {"snapshot is committed", "examples=400"}, {"version=4", "published"},
		{"savepoint", "good"}, {"paused by ann"}, {"running", "was paused"}, {"ann", "a try"}, {"cancelled by ann"},
	} {
		s.Until(fmt.Sprintf("the log has a line with %q", line), func() bool { return log.has(line...) })
	}
}

// An unread topic fills the stream. The node logs this, and refuses new rows of every topic with a remedy. Deleting the
// topic frees the space.
func TestTheStreamIsFull(t *testing.T) {
	t.Parallel()
	log := &journal{}
	s := e2e.Start(t, t.TempDir(), node.Config{MaxStore: 8 << 20, Logger: log.logger()})
	var csv bytes.Buffer
	csv.WriteString("user,clicked\n")
	for i := range 100_000 {
		fmt.Fprintf(&csv, "u%d,%d\n", i*7919%100_003, i%2)
	}
	add := func(topic, id string) error {
		_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: topic, Stdin: bytes.NewReader(csv.Bytes()), ID: id, Read: file.Options{Format: file.CSV}})
		return err
	}
	var err error
	for i := 0; err == nil && i < 100; i++ {
		err = add("old", fmt.Sprint(i))
	}
	if !errors.Is(err, tidemill.ErrFull) || !strings.Contains(err.Error(), "tidemill delete topic") {
		t.Fatalf("100 times 100,000 rows in 8 MiB: %v", err)
	}
	s.Until("the log says that the stream is full", func() bool { return log.has("stream is full", "tidemill delete topic") })
	if err := add("new", "0"); !errors.Is(err, tidemill.ErrFull) {
		t.Errorf("another topic: %v", err)
	}
	if err := s.Stream().Delete(context.WithoutCancel(s.Ctx), "old"); err != nil {
		t.Fatal(err)
	}
	s.Until("there is room", func() bool { return add("new", "0") == nil })
}
