package versions

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// deltaData generates words that appear and disappear, so that parameter rows are created, expire, and are refused by a
// full table.
func deltaData(r *rand.Rand, from, n int) []byte {
	var b bytes.Buffer
	b.WriteString("x,word,other,y\n")
	for i := range n {
		x, w, o := r.NormFloat64(), (from+i)/7+r.IntN(40), r.IntN(300)
		y := 0
		if x+float64(w%3-1)+0.5*r.NormFloat64() > 0 {
			y = 1
		}
		fmt.Fprintf(&b, "%g,w%d,o%d,%d\n", x, w, o, y)
	}
	return b.Bytes()
}

const deltaJob = `
model: %s
stream: {topic: words}
label: {column: y, positive: 1}
features: [{column: x}, {name: word, column: word, hash: {}}, {name: other, column: other, hash: {}}]
train: {batch: 16, linger: 5ms, snapshot: {every: 300ms, keep: 1000}%s}
gate: {mode: "off"}
%s
`

// followed collects the model states that result from applying deltas to a model's versions.
type followed struct {
	mu     sync.Mutex
	states []state
	gone   int   // number of parameter rows that deltas have removed
	held   int64 // largest number of rows in any shard of a size-limited table
}

// statesAt returns how many of the given stream positions have a model state that was built from deltas.
func (f *followed) statesAt(cuts []tidemill.Cut) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, cut := range cuts {
		if slices.ContainsFunc(f.states, func(s state) bool { return slices.Equal(s.cut, cut) }) {
			n++
		}
	}
	return n
}

// expired reports whether a delta has removed rows.
func (f *followed) expired() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gone > 0
}

type state struct {
	generation uint64
	cut        tidemill.Cut
	answers    []float32
}

// follow applies each delta of a model to the previous state. After a gap, it starts again from the newest version to
// which the delta applies. It records each state's predictions for rows.
func follow(ctx context.Context, s *e2e.System, model string, rows arrow.RecordBatch, f *followed) {
	var now *predict.Model
	var generation uint64
	versions := func(d *delta.Delta) *predict.Model {
		numbers, err := registry.ListVersions(ctx, s.Bucket(), model)
		if err != nil {
			return nil
		}
		for _, n := range slices.Backward(numbers) {
			files, err := snapshot.ReadVersion(ctx, s.Bucket(), model, n)
			if err != nil || !d.Follows(0, files.Version.Cut) {
				continue
			}
			if m, err := predict.Load(files); err == nil {
				return m
			}
		}
		return nil
	}
	for ctx.Err() == nil {
		if j := s.Judge(); j != nil {
			_ = j.Follow(ctx, model, func(d *delta.Delta) error {
				if now == nil || !d.Follows(generation, now.Version().Cut) {
					if now = versions(d); now == nil {
						return tidemill.ErrConflict
					}
				}
				next, err := now.WithDelta(d, nil)
				if err != nil {
					s.T.Error(err)
					return err
				}
				now, generation = next, d.Generation
				answers, err := now.NewScorer().Predict(nil, rows)
				if err != nil {
					s.T.Error(err)
				}
				f.mu.Lock()
				f.states = append(f.states, state{generation, d.Cut, answers})
				for _, t := range d.Tables {
					f.gone += len(t.Gone)
					f.held = max(f.held, slices.Max(append(t.Held, 0)))
				}
				f.mu.Unlock()
				return nil
			})
		}
		retry.Sleep(ctx, 5*time.Millisecond)
	}
}

// A version that is updated with deltas up to the offsets of a later version gives bit-identical predictions to that
// later version.
func TestDeltasMakeTheNextVersion(t *testing.T) {
	const seed = 17
	t.Logf("seed %d", seed)
	for _, c := range []struct {
		name, train, rest string
		servers           int
		delay             int64 // label delay, in rows
		restart, expires  bool
	}{
		{name: "logistic", rest: "architecture: {kind: logistic}"},
		{name: "deepfm", rest: "architecture: {kind: deepfm, dim: 4, hidden: [16]}"},
		{name: "auto", rest: "architecture: {kind: auto}"},
		{name: "delayed", rest: "architecture: {kind: auto}", delay: 100},
		{name: "averaged", rest: "architecture: {kind: logistic}\noptimizer: {sparse: {ftrl: {alpha: 0.1}}, average: {decay: 0.999}}"},
		{name: "expired", rest: "architecture: {kind: logistic}\ntables: {weights: {expire: {every: 1000, uses: 4}}}", expires: true},
		{name: "full", train: ", max_rows: 200", rest: "architecture: {kind: logistic}\ntables: {weights: {expire: {every: 1000, uses: 4}}}", expires: true},
		{name: "stale", train: ", staleness: 2", rest: "architecture: {kind: logistic}"},
		{name: "restarted", rest: "architecture: {kind: logistic}", restart: true},
		{name: "servers", rest: "architecture: {kind: deepfm, dim: 4, hidden: [16]}", servers: 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name != "auto" && c.name != "full" {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 1))
			dir, cfg := t.TempDir(), node.Config{Slots: 2}
			if c.servers > 0 {
				cfg.Gossip, cfg.Stream = "127.0.0.1:0", "127.0.0.1:0"
			}
			s := e2e.Start(t, dir, cfg)
			for range c.servers - 1 {
				e2e.StartWithoutWaiting(t, t.TempDir(), node.Config{Slots: 1, Gossip: "127.0.0.1:0", Join: []string{s.Info().Gossip}, Roles: []string{node.RoleWorker, node.RolePS}})
			}
			in, err := file.OpenRows("words.csv", bytes.NewReader(deltaData(r, 0, 3000)), file.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer in.Close()
			some, err := in.Next(3000)
			if err != nil {
				t.Fatal(err)
			}
			defer some.Rows.Release()

			// The first constant is the number of rows in a burst. The second is the number of states built from deltas
			// that must end exactly at a version's offsets.
			const rows, enough = 400, 4
			least, total := testrun.Size(4, 8), 0
			burst := func(n int) {
				_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
					Topic: "words", Partitions: 2, Stdin: bytes.NewReader(deltaData(r, total, n)), ID: fmt.Sprint("from ", total), Read: file.Options{Format: file.CSV},
				})
				total += n
				if err != nil {
					t.Fatal(err)
				}
			}
			burst(rows)
			s.Submit(e2e.Parse(t, fmt.Appendf(nil, deltaJob, c.name, c.train, c.rest), func(s *tidemill.Spec) {
				s.Train.UntilEnd, s.Label.Delay.Rows = false, c.delay
				s.Shards = 8
			}))
			f := &followed{}
			begin := func() (end func()) {
				ctx, stop := context.WithCancel(t.Context())
				done, s := make(chan struct{}), s
				go func() { defer close(done); follow(ctx, s, c.name, some.Rows, f) }()
				return sync.OnceFunc(func() { stop(); <-done })
			}
			end := begin()
			defer func() { end() }()
			var cuts []tidemill.Cut // offsets up to which each version so far was trained
			for i, began := 1, time.Now(); time.Since(began) < 2*e2e.WaitTimeout; i++ {
				s.Until("a version has all rows", func() bool { return newestCut(s, c.name).Rows() == int64(total) })
				cuts = append(cuts, newestCut(s, c.name))
				if c.restart && i == least/2 {
					end()
					s.Stop()
					s, cuts = e2e.Start(t, dir, cfg), nil
					end = begin()
				}
				if i < least || c.expires && !f.expired() {
					burst(rows)
				} else if f.statesAt(cuts) < enough {
					burst(1) // A busy machine produces few deltas. Adding single rows makes each delta end at a version's offsets.
				} else {
					break
				}
			}
			end()
			compared := compare(s, c.name, some.Rows, f)
			t.Logf("%d deltas; %d of them stood where a version does", len(f.states), compared)
			if compared < enough {
				t.Errorf("%d deltas were laid, and only %d stood where a version does", len(f.states), compared)
			}
			if c.expires && f.gone == 0 {
				t.Error("no delta had rows that expired")
			}
			if c.name == "full" && f.held < 200/8 {
				t.Errorf("no shard was full: one had %d rows at most", f.held)
			}
		})
	}
}

// newestCut returns the offsets up to which a model's newest version was trained.
func newestCut(s *e2e.System, model string) tidemill.Cut {
	numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), model)
	if err != nil || len(numbers) == 0 {
		return nil
	}
	v, err := registry.ReadVersionMetadata(s.Ctx, s.Bucket(), model, numbers[len(numbers)-1])
	if err != nil {
		return nil
	}
	return v.Cut
}

// compare checks each version against the state that deltas produced at the same offsets, and returns the number of
// comparisons.
func compare(s *e2e.System, model string, rows arrow.RecordBatch, f *followed) (n int) {
	s.T.Helper()
	numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), model)
	if err != nil {
		s.T.Fatal(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, number := range numbers {
		files, err := snapshot.ReadVersion(s.Ctx, s.Bucket(), model, number)
		if err != nil {
			continue // the version was garbage-collected
		}
		m, err := predict.Load(files)
		if err != nil {
			s.T.Fatal(err)
		}
		want, err := m.NewScorer().Predict(nil, rows)
		if err != nil {
			s.T.Fatal(err)
		}
		for _, st := range f.states {
			if !slices.Equal(st.cut, files.Version.Cut) {
				continue
			}
			n++
			for i := range want {
				if math.Float32bits(want[i]) != math.Float32bits(st.answers[i]) {
					s.T.Errorf("version %d at %v answers row %d with %v, and the deltas up to there with %v", number, st.cut, i, want[i], st.answers[i])
					break
				}
			}
		}
	}
	return n
}

// Training does not depend on deltas: a job ends with the same bits whether or not a replica follows it. Rows arrive in
// bursts, because a job that works through a backlog may make no delta. They use one partition and fill whole batches,
// so their timing does not affect the batches.
func TestDeltasChangeNoBit(t *testing.T) {
	const burst, bursts, enough = 200, 200, 5
	yaml, csv := e2e.PowerExampleJobAndRows(t, burst*bursts)
	lines := bytes.SplitAfter(csv, []byte("\n"))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	var rows int64
	add := func() {
		s.Add("power", string(lines[0])+string(slices.Concat(lines[1+rows:1+rows+burst]...)))
		rows += burst
	}
	job := func(model string, change func(*tidemill.Spec)) {
		s.Submit(e2e.Parse(t, yaml, func(s *tidemill.Spec) {
			s.Model, s.Gate.Mode = model, tidemill.GateOff
			s.Train.Batch, s.Train.FirstBatch, s.Train.Linger = 4, 4, time.Hour
			change(s)
		}))
	}
	add()
	job("followed", e2e.MakeJobUnbounded)

	var laid atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	var follower sync.WaitGroup
	defer follower.Wait()
	defer stop()
	follower.Go(func() {
		for ; ctx.Err() == nil; retry.Sleep(ctx, 10*time.Millisecond) {
			if j := s.Judge(); j != nil {
				_ = j.Follow(ctx, "followed", func(*delta.Delta) error { laid.Add(1); return nil })
			}
		}
	})
	for rows < burst*bursts && laid.Load() < enough {
		add()
		s.Until("all rows are trained", func() bool { return s.Status("followed").Examples == rows })
	}
	s.End("followed")
	got := s.Finish("followed")

	job("alone", func(s *tidemill.Spec) {
		e2e.OnlyFirstAndLastVersions(s)
		s.Serve.Every = time.Hour
	})
	want := s.Finish("alone")
	t.Logf("%d deltas in %d rows", laid.Load(), rows)
	if got.Examples != rows || want.Examples != rows {
		t.Errorf("%d and %d examples", got.Examples, want.Examples)
	}
	if laid.Load() == 0 || got.Digest != want.Digest {
		t.Errorf("with deltas the digest is %s, without %s", got.Digest, want.Digest)
	}
}
