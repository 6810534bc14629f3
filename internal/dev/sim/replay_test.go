package sim_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/launch/launchtest"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	pscore "github.com/tidemill/tidemill/ps/core"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	workercore "github.com/tidemill/tidemill/worker/core"
)

// took is one recorded step: an event, and the effects that it had in the real run.
type took[C, Ev, Ef any] struct {
	cfg     C
	ev      Ev
	effects []Ef
}

// TestARealRunReplays records every step of the three cores in a real node, and replays the steps on new cores. Equal
// effects show that no protocol state lives outside the cores, so the simulator tests the logic that runs in
// production.
func TestARealRunReplays(t *testing.T) {
	var mu sync.Mutex
	var pss []took[int, pscore.Event, pscore.Effect]
	var trainers []took[trainercore.Config, trainercore.Event, trainercore.Effect]
	workers := map[string][]took[workercore.Config, workercore.Event, workercore.Effect]{}
	cfg := node.Config{
		DataDir: t.TempDir(), GRPC: "-", HTTP: "-", Slots: 2,
		RecordPS: func(_ string, ev *pscore.Event, effects []pscore.Effect) {
			mu.Lock()
			defer mu.Unlock()
			pss = append(pss, took[int, pscore.Event, pscore.Effect]{0, *ev, slices.Clone(effects)})
		},
		RecordTrainer: func(_ string, c trainercore.Config, ev *trainercore.Event, effects []trainercore.Effect) {
			mu.Lock()
			defer mu.Unlock()
			trainers = append(trainers, took[trainercore.Config, trainercore.Event, trainercore.Effect]{c, *ev, slices.Clone(effects)})
		},
		RecordWorker: func(of string, c workercore.Config, ev *workercore.Event, effects []workercore.Effect) {
			mu.Lock()
			defer mu.Unlock()
			workers[of] = append(workers[of], took[workercore.Config, workercore.Event, workercore.Effect]{c, *ev, slices.Clone(effects)})
		},
	}
	n := launchtest.Start(t, cfg)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "y", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}, nil)
	topic, err := n.Stream().Create(ctx, "t", 2, schema)
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	for p := range 2 {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for i := range 500 + 100*p {
			b.Field(0).(*array.Int64Builder).Append(int64(i % 7))
			b.Field(1).(*array.Int64Builder).Append(int64(i % 2))
		}
		rec := b.NewRecordBatch()
		if _, err := topic.Append(ctx, p, rec, ""); err != nil {
			t.Fatal(err)
		}
		rec.Release()
		b.Release()
	}
	doc, err := spec.Parse([]byte(`
model: replay
stream: {topic: t}
label: {column: y, positive: 1}
features: [{column: x, hash: {}}]
architecture: {kind: logistic}
train: {batch: 7, snapshot: {every: 200 rows}, until_end: true}
gate: {mode: off}
`), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Submit(ctx, doc); err != nil {
		t.Fatal(err)
	}
	if _, err := n.AwaitRows(ctx, "replay", 1100); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Await(ctx, "replay", func(st jobs.Status) bool { return st.State == tidemill.JobFinished }); err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()

	core := pscore.New(0)
	for i, s := range pss {
		same(t, fmt.Sprintf("ps step %d (%+v)", i, s.ev.Kind), s.effects, core.Step(&s.ev))
	}
	lead := trainercore.New(trainers[0].cfg)
	for i, s := range trainers {
		same(t, fmt.Sprintf("trainer step %d (%+v)", i, s.ev.Kind), s.effects, lead.Step(&s.ev))
	}
	for of, steps := range workers {
		c := workercore.New(steps[0].cfg)
		for i, s := range steps {
			same(t, fmt.Sprintf("worker %s step %d (%+v)", of, i, s.ev.Kind), s.effects, c.Step(&s.ev))
		}
	}
	if len(pss) < 300 || len(trainers) < 20 || len(workers) != 2 {
		t.Errorf("recorded %d ps steps, %d trainer steps, %d partitions", len(pss), len(trainers), len(workers))
	}
}

func same[E any](t *testing.T, where string, want, got []E) {
	t.Helper()
	if len(want) == 0 && len(got) == 0 {
		return
	}
	if a, b := fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", got); a != b && !reflect.DeepEqual(want, got) {
		t.Fatalf("%s:\nreal   %s\nreplay %s", where, a, b)
	}
}
