package roles

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// The job counts rows. It is a factorisation machine whose label and two numeric features are the constant big. The
// product of these features puts every prediction far to one side of the label, so with Huber loss all rows have the same
// gradient. Plain SGD then adds exactly ±step to the weight of the row's id and to the bias. A job without lanes also has
// a windowed aggregate over all rows, whose state counts the trained rows of each partition.
const (
	jobName    = "counts"
	batch      = 8
	partitions = 3
	rows       = 60 * batch // rows per partition
	keys       = 50
	big        = 64
	step       = 0x1p-39 // the learning rate, which is too small to change a prediction
)

var schema = arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "part", Type: arrow.PrimitiveTypes.Int64},
	{Name: "x", Type: arrow.PrimitiveTypes.Int64}}, nil)

func idOf(partition, offset int) int64 {
	return int64(tidemill.Mix(uint64(partition)<<32+uint64(offset)) % keys)
}

// fill creates and fills the topic, and returns its rows.
func (c *cluster) fill() []arrow.RecordBatch {
	topic, err := c.stream.Create(context.Background(), jobName, partitions, schema)
	if err != nil {
		c.t.Fatal(err)
	}
	defer topic.Close()
	var out []arrow.RecordBatch
	for p := range partitions {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for o := range rows {
			b.Field(0).(*array.Int64Builder).Append(idOf(p, o))
			b.Field(1).(*array.Int64Builder).Append(big)
			b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(1e12 + o*60_000))
			b.Field(3).(*array.Int64Builder).Append(int64(p))
			b.Field(4).(*array.Int64Builder).Append(big)
		}
		rec := b.NewRecordBatch()
		b.Release()
		if _, err := topic.Append(context.Background(), p, rec, ""); err != nil {
			c.t.Fatal(err)
		}
		out = append(out, rec)
	}
	return out
}

// submit submits the job to the current leader, retrying until the job exists. With 0 lanes, each partition is trained
// by itself.
func (c *cluster) submit(staleness, lanes int) {
	order, columns := fmt.Sprintf("lanes: %d", lanes), ""
	if lanes == 0 {
		order, columns = "order: 'off'", `columns: [{name: seen, count: "*", by: [part], within: 1h}]`
	}
	text := fmt.Sprintf(`
model: %s
stream: {topic: %[1]s, from: earliest}
label: {column: y, type: regression}
time: {column: ts}
%s
features: [{name: id, column: id, hash: {}}, {name: a, column: x, raw: true}, {name: b, column: x, raw: true}]
architecture: {kind: fm, dim: 1, init: uniform, init_scale: 1, loss: huber, huber_delta: 1}
optimizer: {sparse: {sgd: {lr: %g}}, dense: {sgd: {lr: %[3]g}}}
train: {%s, batch: %d, reduction: sum, linger: 1h, staleness: %d, until_end: true, snapshot: {every: 200 rows, keep: 3}}
gate: {mode: off}
`, jobName, columns, step, order, batch, staleness)
	doc, err := spec.Parse([]byte(text), "job.yaml")
	if err != nil {
		c.t.Fatal(err)
	}
	for range 1000 {
		if t := c.leader(); t != nil {
			_, err := t.SubmitSpec(context.Background(), doc)
			if err == nil || errors.Is(err, tidemill.ErrExists) {
				return
			}
		}
		retry.Sleep(context.Background(), 100*time.Millisecond)
	}
	c.t.Fatal("the job could not be submitted")
}

// errorf reports a test failure, prefixed with the schedule.
func (c *cluster) errorf(format string, args ...any) {
	c.t.Helper()
	c.t.Errorf(c.schedule+": "+format, args...)
}

// record returns the job's current record and its revision.
func (c *cluster) record() (a tidemill.Assignment, revision uint64) {
	e, err := c.records.Get(context.Background(), wire.JobPrefix+jobName)
	if err == nil {
		err = json.Unmarshal(e.Value, &a)
	}
	if err != nil {
		c.t.Error(err)
	}
	return a, e.Revision
}

// finished waits for the job to end, for at most five minutes of fake time. It reports whether the job finished
// successfully.
func (c *cluster) finished() bool {
	for range 3000 {
		a, _ := c.record()
		switch a.State {
		case tidemill.JobFinished:
			return true
		case tidemill.JobFailed:
			// The job may fail only if the store has lost acknowledged data, and its reason must then report
			// corruption.
			if !c.store.hasLied() || !strings.Contains(a.Reason, tidemill.ErrCorrupt.Error()) {
				c.errorf("the job failed: %s", a.Reason)
			}
			return false
		}
		retry.Sleep(context.Background(), 100*time.Millisecond)
	}
	a, _ := c.record()
	c.errorf("the job did not finish: %s, generation %d, snapshot %d, cut %v", a.State, a.Generation, a.Snapshot, a.Cut)
	return false
}

// counts holds the state read from a snapshot.
type counts struct {
	layout snapshot.Layout
	rows   map[uint64]float32
	bias   float32
	pages  tidemill.Cut // number of rows in the windowed aggregate, by partition
}

func (s *counts) Rows(_, table int, ids []uint64, values []float32) error {
	t := s.layout.Tables[table]
	if t.Lasts > 0 {
		for i := range ids {
			page := t.Weight(values[i*t.Width() : (i+1)*t.Width()])
			for _, n := range page[:16] {
				s.pages[windowed.OwnerPartition(page)] += int64(n)
			}
		}
		return nil
	}
	for i, id := range ids {
		s.rows[id] = rowsIn(values[i*t.Width()])
	}
	return nil
}

func (s *counts) Block(_ int, b snapshot.Block) error {
	if len(b.Weight) == 1 {
		s.bias += rowsIn(b.Weight[0])
	}
	return nil
}

func (s *counts) Aux(int, string, []byte) error { return nil }

// audit checks the counts of every complete snapshot, and returns the last one. It returns nil if the store has damaged
// a record.
func (c *cluster) audit(log []arrow.RecordBatch) *snapshot.Manifest {
	ctx := context.Background()
	chain, err := snapshot.ManifestChain(c.store.in, jobName)
	if err != nil {
		c.t.Fatal(err)
	}
	numbers, err := chain.List(ctx, 0)
	if c.excused(err) {
		return nil
	}
	taken, err := snapshot.ReadGarbageCollectedSet(ctx, c.store.in, jobName)
	if c.excused(err) {
		return nil
	}
	var last *snapshot.Manifest
	damaged := false
	for _, n := range numbers {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		if c.excused(err) {
			damaged = true
			continue
		}
		if m.Fence != nil {
			continue
		}
		if last != nil && slices.ContainsFunc([]int{0, 1, 2}, func(p int) bool { return m.Cut[p] < last.Cut[p] }) {
			c.errorf("snapshot %d goes back from %v to %v", m.Number, last.Cut, m.Cut)
		}
		last = m
		if !taken.Has(n) {
			c.count(m, log)
		}
	}
	if damaged {
		return nil
	}
	return last
}

// excused reports whether err is not nil, so that the caller can skip its check. Any error fails the test, except for
// corruption caused by writes that the store has lost.
func (c *cluster) excused(err error) bool {
	if err != nil && !(c.store.hasLied() && errors.Is(err, tidemill.ErrCorrupt)) {
		c.errorf("%v", err)
	}
	return err != nil
}

// below returns how often each id occurs in the rows below the given offsets.
func (c *cluster) below(s *tidemill.Spec, cut tidemill.Cut, log []arrow.RecordBatch) map[uint64]float32 {
	compiled, err := model.Compile(s, schema)
	if err != nil {
		c.t.Fatal(err)
	}
	want := map[uint64]float32{}
	ws := compiled.Plan.NewWorkspace()
	for p, rec := range log {
		below := rec.NewSlice(0, cut[p])
		var in engine.Inputs
		if err := compiled.Plan.Sparse(ws, &in, below, nil); err != nil {
			c.t.Fatal(err)
		}
		for _, id := range in.IDs {
			want[id]++
		}
		below.Release()
	}
	return want
}

// rowsIn returns the number of rows that have added to a weight. The division is exact, because step is a power of two.
func rowsIn(weight float32) float32 { return max(weight, -weight) / step }

// count checks that a snapshot has counted exactly the rows below its offsets.
func (c *cluster) count(m *snapshot.Manifest, log []arrow.RecordBatch) {
	got := &counts{layout: m.Layout, rows: map[uint64]float32{}, pages: make(tidemill.Cut, partitions)}
	if err := snapshot.ReadParts(context.Background(), c.store.in, m.Parts, m.Layout, nil, got); c.excused(err) {
		return
	}
	want := c.below(&m.Spec, m.Cut, log)
	if len(m.Lanes) > 0 && m.Lanes.Rows() != m.Cut.Rows() {
		c.errorf("snapshot %d at %v has the lanes %v", m.Number, m.Cut, m.Lanes)
	}
	if n := m.Cut.Rows(); m.Examples != n || got.bias != float32(n) || !maps.Equal(got.rows, want) {
		c.errorf("snapshot %d at %v says %d examples, counts %v rows and %d ids, and its cut has %d rows of %d ids",
			m.Number, m.Cut, m.Examples, got.bias, len(got.rows), n, len(want))
	}
	if len(m.Lanes) == 0 && !slices.Equal(got.pages, m.Cut) {
		c.errorf("snapshot %d at %v remembers %v rows", m.Number, m.Cut, got.pages)
	}
}

// serves checks that the version that a replica has begun to serve was published.
func (c *cluster) serves(by string, version int64) {
	chain, err := registry.ChampionChain(c.store.in, jobName)
	if err != nil {
		panic(err)
	}
	numbers, err := chain.List(context.Background(), 0)
	if c.excused(err) {
		return
	}
	for _, n := range numbers {
		rec, err := registry.ReadChampion(context.Background(), chain, n)
		if c.excused(err) || rec.Kind != registry.ChampionFence && rec.Version == version {
			return
		}
	}
	c.errorf("%s serves version %d, which was never published", by, version)
}

// served waits until every replica serves the job's final version, and checks that version's counts.
func (c *cluster) served(log []arrow.RecordBatch) {
	ctx := context.Background()
	chain, err := snapshot.ManifestChain(c.store.in, jobName)
	if err != nil {
		c.t.Fatal(err)
	}
	_, end, err := snapshot.LatestRecordNumber(ctx, chain)
	if c.excused(err) || end == nil {
		return
	}
	var last int64
	for range 600 {
		retry.Sleep(ctx, 100*time.Millisecond)
		numbers, err := registry.ListVersions(ctx, c.store.in, jobName)
		if c.excused(err) {
			return
		}
		if len(numbers) == 0 {
			continue
		}
		last = numbers[len(numbers)-1]
		files, err := snapshot.ReadVersion(ctx, c.store.in, jobName, last)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue // the version is still being written
		}
		if c.excused(err) {
			return
		}
		if files.Version.Snapshot < end.Number || slices.ContainsFunc(c.procs, func(p *process) bool { return p.role == "serving" && p.serving.Load().Live(jobName) != last }) {
			continue
		}
		got := map[uint64]float32{}
		for i, id := range files.Tables[0].IDs {
			got[id] = rowsIn(files.Tables[0].Weights[i*files.Tables[0].Dim])
		}
		if want := c.below(&files.Spec, files.Version.Cut, log); !maps.Equal(got, want) {
			c.errorf("version %d at %v does not count the rows below its cut", last, files.Version.Cut)
		}
		return
	}
	if !c.store.hasLied() {
		var live []int64
		for _, p := range c.procs {
			if p.role == "serving" {
				live = append(live, p.serving.Load().Live(jobName))
			}
		}
		v, err := registry.ReadVersionMetadata(ctx, c.store.in, jobName, last)
		c.errorf("a minute after the job's end replicas serve versions %v; the last one is %d, of snapshot %d, and the job's last snapshot %d: %v", live, last, v.Snapshot, end.Number, err)
	}
}

var (
	schedules = flag.Uint64("schedules", 0, "random schedules per job; by default 1, and 3 in the slow tier")
	from      = flag.Uint64("seed", 1, "the first seed")
)

// endSeed returns the seed after the last one to run.
func endSeed(t *testing.T) uint64 {
	return *from + cmp.Or(*schedules, testrun.SlowSize[uint64](t, 1, 3))
}

// TestRolesUnderFaults runs each job without faults and under random fault schedules. All runs share one synctest
// bubble, because pooled requests outlive a job.
func TestRolesUnderFaults(t *testing.T) {
	end := endSeed(t)
	inBubble(t, func(t *testing.T) {
		for _, job := range []struct{ staleness, lanes int }{{0, 0}, {2, 0}, {-1, 0}, {0, 4}, {2, 2}} {
			staleness := job.staleness
			calm := play(t, 0, staleness, job.lanes, false)
			for seed := *from; calm != nil && seed < end; seed++ {
				m := play(t, seed, staleness, job.lanes, true)
				if t.Failed() {
					return
				}
				if m == nil {
					continue // the store has lost acknowledged data, and the job has reported it
				}
				if m.Cut.Rows() != rows*partitions {
					t.Errorf("seed %d, staleness %d: the job ended at %v", seed, staleness, m.Cut)
				}
				if staleness == 0 && m.Digest != calm.Digest {
					t.Errorf("seed %d: faults have changed the result from %s to %s", seed, calm.Digest, m.Digest)
				}
			}
		}
	})
}

// play runs the job to its end and returns its last snapshot.
func play(t *testing.T, seed uint64, staleness, lanes int, faults bool) *snapshot.Manifest {
	began := time.Now()
	c := newCluster(t, seed)
	c.schedule = fmt.Sprintf("seed %d, staleness %d, %d lanes", seed, staleness, lanes)
	log := c.fill()
	defer func() {
		for _, rec := range log {
			rec.Release()
		}
	}()
	for i := range 2 {
		c.add(fmt.Sprintf("t%d", i+1), "trainer").start()
	}
	for i := range 3 {
		c.add(fmt.Sprintf("p%d", i+1), "ps").start()
		c.add(fmt.Sprintf("w%d", i+1), "worker").start()
	}
	for i := range 2 {
		c.add(fmt.Sprintf("s%d", i+1), "serving").start()
	}
	c.submit(staleness, lanes)
	var faultLog []string
	if faults {
		faultLog = c.faults(t, seed%3 == 0)
	}
	finished := c.finished()
	if finished {
		c.served(log)
	}
	c.stop()
	a, _ := c.record()
	last := c.audit(log)
	c.close()
	c.log.Info("over", "seed", seed, "staleness", staleness, "took", time.Since(began), "generation", a.Generation, "faults", len(faultLog))
	if t.Failed() {
		t.Errorf("seed %d, staleness %d, after %v", seed, staleness, faultLog)
	}
	if !finished || last != nil && last.Cut.Rows() != rows*partitions && c.store.hasLied() {
		return nil
	}
	return last
}
