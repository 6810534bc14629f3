package roles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// gatedJob is the template of a job that predicts y from one column. Its arguments are the model name, the column and
// further YAML keys. With a higher learning rate, the versions would be so noisy that the anchor (the last version
// proven superior) could be good by chance and stay better than the newest versions.
const gatedJob = `
model: %s
stream: {topic: counts}
label: {column: y}
features: [{column: %s, hash: {}}]
architecture: {kind: logistic}
optimizer: {sparse: {sgd: {lr: 0.5}}, dense: {sgd: {lr: 0.01}}}
shards: 2
train: {batch: 16, lanes: 1, snapshot: {every: 3s}}
%s
`

// feeder appends rows whose label is the parity of their id. One label in ten is flipped.
type feeder struct {
	t     *testing.T
	topic source.Topic
	rng   *rand.Rand
	odd   int64 // the label that rows with odd ids get
}

// feed appends 40 rows per second for the given time.
func (f *feeder) feed(ctx context.Context, lasts time.Duration) {
	for end := time.Now().Add(lasts); time.Now().Before(end) && retry.Sleep(ctx, 500*time.Millisecond); {
		p := f.rng.IntN(partitions)
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for range 20 {
			id := f.rng.Int64N(4)
			y := id&1 ^ f.odd ^ 1
			if f.rng.IntN(10) == 0 {
				y ^= 1
			}
			b.Field(0).(*array.Int64Builder).Append(id)
			b.Field(1).(*array.Int64Builder).Append(y)
			b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(time.Now().UnixMilli()))
			b.Field(3).(*array.Int64Builder).Append(int64(p))
			b.Field(4).(*array.Int64Builder).Append(big)
		}
		rec := b.NewRecordBatch()
		if _, err := f.topic.Append(context.Background(), p, rec, ""); err != nil {
			f.t.Error(err)
		}
		rec.Release()
		b.Release()
	}
}

// TestGateUnderFaults changes the meaning of the label while judges crash and the store fails.
func TestGateUnderFaults(t *testing.T) {
	end := endSeed(t)
	inBubble(t, func(t *testing.T) {
		for seed := *from; seed < end && !t.Failed(); seed++ {
			playGate(t, seed)
		}
	})
}

func playGate(t *testing.T, seed uint64) {
	ctx := context.Background()
	c := newCluster(t, seed)
	c.schedule = fmt.Sprintf("seed %d", seed)
	defer c.close()
	defer c.stop()
	topic, err := c.stream.Create(ctx, jobName, partitions, schema)
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	for i, role := range []string{"trainer", "trainer", "trainer", "ps", "worker"} {
		c.add(fmt.Sprint(role, i), role).start()
	}
	f := &feeder{t: t, topic: topic, rng: rand.New(rand.NewPCG(seed, 2))}
	f.feed(ctx, time.Second)
	c.await("a leader", func() bool { return c.leader() != nil })
	for _, s := range []*jobs.Submission{
		{YAML: fmt.Appendf(nil, gatedJob, jobName, "id", "")},
		{YAML: fmt.Appendf(nil, gatedJob, "blind", "part", "gate: {mode: off, every: 20s}"), RivalOf: jobName},
	} {
		if _, err := c.leader().Accept(ctx, s); err != nil {
			t.Fatal(err)
		}
	}
	f.feed(ctx, 10*time.Second)

	var feeding sync.WaitGroup
	faulty, stop := context.WithCancel(ctx)
	feeding.Go(func() {
		f.feed(faulty, time.Duration(f.rng.IntN(15))*time.Second)
		f.odd = 1
		f.feed(faulty, time.Hour)
	})
	faultLog := c.faults(t, false)
	stop()
	feeding.Wait()

	f.feed(ctx, 15*time.Second)
	for i := 0; !c.newestServes(); i++ {
		// Allow a long time. If the anchor (the last version proven superior) predicts the true probabilities, a newer
		// version replaces it only because the gate tolerates a loss that is 2 % higher.
		if i == 300 {
			rec, err := registry.Serving(ctx, c.store.in, jobName)
			c.errorf("the newest version does not serve: %+v, %v", rec, err)
			break
		}
		f.feed(ctx, 2*time.Second)
	}
	c.stop()
	c.auditGate()
	if t.Failed() {
		t.Errorf("seed %d, after %v", seed, faultLog)
	}
}

// newestServes reports whether the gate has published a version that the job made in the last ten seconds.
func (c *cluster) newestServes() bool {
	rec, err := registry.Serving(context.Background(), c.store.in, jobName)
	if c.excused(err) || rec == nil || rec.Kind != gate.KindGate {
		return false
	}
	v, err := registry.ReadVersionMetadata(context.Background(), c.store.in, jobName, rec.Version)
	return !c.excused(err) && time.Since(v.Created) < 10*time.Second
}

// auditGate checks the stored decisions and champion records.
func (c *cluster) auditGate() {
	ctx, b := context.Background(), c.store.in
	versions, err := registry.ListVersions(ctx, b, jobName)
	c.excused(err)
	decisions := map[int64][]tidemill.Decision{}
	// The rows before the first version are never scored. Every decision must omit the same number of rows.
	uncounted := map[int64]bool{}
	for _, n := range versions {
		if decisions[n], err = registry.ReadDecisions(ctx, b, jobName, n); !errors.Is(err, tidemill.ErrNotFound) {
			c.excused(err)
		}
		for _, d := range decisions[n] {
			if d.Decision == tidemill.Superseded && strings.Contains(d.Reason, "the judge was behind") {
				continue // the gate never saw this version, so the decision has no state
			}
			var s gate.LineState
			if !c.excused(json.Unmarshal(d.Line, &s)) && s.Caught {
				uncounted[s.Counted.Rows()-s.Judged] = true
			}
		}
	}
	if len(uncounted) != 1 {
		c.errorf("rows were counted twice or skipped: the decisions leave out these numbers of rows: %v", uncounted)
	}
	chain, err := registry.ChampionChain(b, jobName)
	c.excused(err)
	numbers, err := chain.List(ctx, 0)
	c.excused(err)
	replaced := false
	var history []string
	for _, n := range numbers {
		rec, err := registry.ReadChampion(ctx, chain, n)
		if c.excused(err) || rec.Kind == registry.ChampionFence {
			continue
		}
		history = append(history, fmt.Sprintf("%s %s of version %d: %s", rec.At.Format(time.TimeOnly), rec.Kind, rec.Version, rec.Why))
		replaced = replaced || rec.Kind == gate.KindWithdraw
		if rec.Kind == gate.KindTakeover {
			c.errorf("a rival that cannot predict the label took over: %s", rec.Why)
		}
		if !slices.ContainsFunc(decisions[rec.Version], func(d tidemill.Decision) bool {
			supports := d.Decision == tidemill.Published || d.Withdrawn
			return supports && d.Withdrawn == (rec.Kind == gate.KindWithdraw) && !d.At.After(rec.At) &&
				slices.ContainsFunc(d.Evidence, func(e tidemill.Check) bool { return e.Name != "served" })
		}) {
			c.errorf("champion record %d (%s of version %d) has no earlier decision with evidence", n, rec.Kind, rec.Version)
		}
	}
	if !replaced {
		c.errorf("no version was withdrawn when the label changed its meaning:\n%s", strings.Join(history, "\n"))
	}
}
