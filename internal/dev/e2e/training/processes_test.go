package training

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/trainer"
)

// Several nodes that share the work of workers and parameter servers over gRPC give the same bits as one node, even if
// one node leaves and another joins during training.
func TestSameDigestOnSeveralNodes(t *testing.T) {
	testrun.SkipUnlessSlow(t, "each job runs on several clusters")
	yaml, csv := e2e.PowerExampleJobAndRows(t, e2e.PowerRows)
	t.Run("power", func(t *testing.T) { sameOnSeveralNodes(t, "power", yaml, csv, e2e.PowerRows, 8, 240) })
	// Repeat the test with the architecture "auto". It keeps learned state besides its parameters in one shard, and
	// that state must also move between servers.
	yaml = fmt.Appendf(nil, autoJob, "columns", "column: y, positive: 1")
	t.Run("columns", func(t *testing.T) { sameOnSeveralNodes(t, "columns", yaml, autoData(32, autoRows), autoRows, 8, 240) })
	// The node leaves while parts sleep and pushes omit rare values. The parts then wake.
	t.Run("sleeps", func(t *testing.T) {
		sameOnSeveralNodes(t, "sleeps", []byte(sleepingJob), sleepingData(), sleepingRows, spec.AutoBatch, 24_000)
	})
}

// sameOnSeveralNodes compares one node with several, for a job that has the same name as its topic. The job takes a snapshot
// at the given interval of rows, and a node leaves at the third.
func sameOnSeveralNodes(t *testing.T, name string, yaml, csv []byte, rows int64, batch int, every int64) {
	job := func() *spec.Document {
		return e2e.Parse(t, yaml, func(s *tidemill.Spec) { s.Train.Batch, s.Train.Snapshot.Rows, s.Train.PS = batch, every, 3 })
	}
	alone := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	alone.Produce(name, 4, csv)
	doc := job()
	e2e.OnlyFirstAndLastVersions(doc.Spec)
	alone.Submit(doc)
	want := alone.Finish(name)
	alone.Stop()

	leave, cancel := context.WithCancel(t.Context())
	defer cancel()
	left := make(chan struct{})
	release := sync.OnceFunc(func() { close(left) })
	defer release()
	first := e2e.Start(t, t.TempDir(), node.Config{
		Slots: 2, Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0",
		Trainer: trainer.Events{Committed: func(_ string, _ int64, _ tidemill.Cut, examples int64, _, _ time.Duration) {
			if examples >= 3*every-every/12 {
				// No further snapshot is taken until this callback returns, so the job cannot end in the meantime.
				cancel()
				<-left
			}
		}},
	})
	helper := func() *e2e.System {
		return e2e.StartWithoutWaiting(t, t.TempDir(), node.Config{
			Slots: 2, Gossip: "127.0.0.1:0", Join: []string{first.Info().Gossip},
			Roles: []string{node.RoleWorker, node.RolePS},
		})
	}
	second, third := helper(), helper()
	first.Produce(name, 4, csv)
	first.Submit(job())
	first.Until("shards are on three nodes", func() bool { return len(first.Status(name).Shards) == 3 })
	first.Until("some examples are in a snapshot", func() bool { return leave.Err() != nil })
	second.Stop()
	release()
	fourth := helper()
	got := first.Finish(name)
	if got.Digest != want.Digest || got.Examples != rows || got.Progress != want.Progress {
		t.Errorf("several nodes: digest %s of %d examples, %+v\none node: %s of %d, %+v", got.Digest, got.Examples, got.Progress, want.Digest, want.Examples, want.Progress)
	}
	if got.Generation < 2 {
		t.Errorf("a node left, and the job is still in generation %d", got.Generation)
	}
	third.Stop()
	fourth.Stop()
}
