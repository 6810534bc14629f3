package training

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer"
)

const autoRows = 3000

// autoJob uses untransformed columns. It takes snapshots during its first batches, and both before and after row 200,
// where feature pairs are chosen.
const autoJob = `
model: %[1]s
stream: {topic: columns}
label: {%[2]s}
features: [{column: a}, {column: b}, {column: word}, {column: word_again, hash: {}}]
architecture: {kind: auto}
train: {linger: 20ms, snapshot: {every: 190 rows, keep: 1000}}
gate: {mode: "off"}
`

// autoData generates typical table columns: a skewed number with missing values, a number far from 0, and words with
// few and with many distinct values.
func autoData(seed uint64, n int) []byte {
	r := rand.New(rand.NewPCG(seed, 3))
	var b bytes.Buffer
	b.WriteString("a,b,word,word_again,amount,kind,y\n")
	for range n {
		x, z, w, v := r.NormFloat64(), r.NormFloat64(), r.IntN(6), int(50*r.Float64()*r.Float64())
		a := fmt.Sprintf("%g", math.Exp(3+x))
		if r.Float64() < 0.05 {
			a = ""
		}
		score := 1.5*x - z + 0.5*float64(w%3-1) + math.Sin(float64(v))
		y, kind := 0, "blue"
		if score+0.5*r.NormFloat64() > 0 {
			y, kind = 1, []string{"red", "green"}[w%2]
		}
		fmt.Fprintf(&b, "%s,%g,w%d,v%d,%g,%s,%d\n", a, 1e5+2e3*z, w, v, 100+10*score+r.NormFloat64(), kind, y)
	}
	return b.Bytes()
}

// A single parameter server updates the state of the architecture "auto" from the batches, in partition order. The
// result is therefore bit-identical for any number of training loops, snapshot times and restarts, and versions can be
// rebuilt.
func TestAutoSameDigest(t *testing.T) {
	const seed = 30
	t.Logf("seed %d", seed)
	rows := testrun.SlowSize(t, 1000, autoRows)
	csv := autoData(seed, rows)
	for _, partitions := range testrun.Size([]int{4}, []int{1, 4, 8}) {
		t.Run(fmt.Sprintf("%d partitions", partitions), func(t *testing.T) {
			job := func(every int64) *spec.Document {
				return e2e.Parse(t, fmt.Appendf(nil, autoJob, "auto", "column: y, positive: 1"), func(s *tidemill.Spec) { s.Train.Snapshot.Rows = every })
			}
			dir := t.TempDir()
			s := e2e.Start(t, dir, node.Config{Slots: 1})
			s.Produce("columns", partitions, csv)
			s.Submit(job(190))
			want := s.Finish("auto")
			t.Logf("loss %.4f, of a constant %.4f", want.Progress.Loss, want.Progress.PriorLoss)
			if want.Examples != int64(rows) || !(want.Progress.Loss < 0.8*want.Progress.PriorLoss) {
				t.Errorf("learned too little: %+v", want.Progress)
			}
			numbers, err := registry.ListVersions(s.Ctx, s.Bucket(), "auto")
			if err != nil || len(numbers) < 2 {
				t.Fatalf("versions %v, %v", numbers, err)
			}
			for _, n := range []int64{numbers[0], numbers[1], numbers[len(numbers)-1]} {
				if r := s.Rebuild("auto", n, rebuild.Nearest); r.Outcome != rebuild.Same || r.Digest != r.Rebuilt {
					t.Errorf("auto@%d: %+v", n, r)
				}
			}
			s.Stop()
			check := func(how string, st jobs.Status) {
				t.Helper()
				if st.Digest != want.Digest || st.Progress != want.Progress {
					t.Errorf("%s: digest %s, loss %v; want %s, loss %v", how, st.Digest, st.Progress.Loss, want.Digest, want.Progress.Loss)
				}
			}
			s = e2e.Start(t, t.TempDir(), node.Config{Slots: 4})
			s.Produce("columns", partitions, csv)
			doc := job(777)
			e2e.OnlyFirstAndLastVersions(doc.Spec)
			s.Submit(doc)
			check("slots 4, every 777", s.Finish("auto"))
			s.Stop()
			check("stopped twice", stopped(t, partitions, csv, "columns", job(100), 150, int64(rows)*3/10))
		})
	}
}

const sleepingRows, additiveRows = 120_000, 70_000

// sleepingJob has two lanes and three classes. Its trees and its network fall asleep on the first rows of sleepingData.
const sleepingJob = `
model: sleeps
stream: {topic: sleeps}
label: {column: kind, type: multiclass, classes: [red, green, blue]}
features: [{column: a}, {column: b}, {column: word}, {column: visit, hash: {}}]
architecture: {kind: auto}
train: {lanes: 2, linger: 20ms, snapshot: {every: 5000 rows}}
gate: {mode: "off"}
`

// sleepingData has additive effects in its first additiveRows rows, and also an interaction in the others. No two rows have
// the same visit.
func sleepingData() []byte {
	r := rand.New(rand.NewPCG(34, 3))
	var text bytes.Buffer
	text.WriteString("a,b,word,visit,kind\n")
	for i := range sleepingRows {
		a, b, w := r.NormFloat64(), r.NormFloat64(), r.IntN(6)
		score := 0.5*a + 0.3*float64(w%3-1)
		if i > additiveRows {
			score += math.Copysign(1.2, a*b)
		}
		kind := "blue"
		if r.Float64() < 1/(1+math.Exp(-score)) {
			kind = []string{"red", "green"}[r.IntN(2)]
		}
		fmt.Fprintf(&text, "%.3f,%.3f,w%d,v%d,%s\n", a, b, w, i, kind)
	}
	return text.Bytes()
}

// sleepPhases is a snapshot.StateSink that lists the phases of a job of auto, from the flags that sleeping_parts.go of package auto describes.
type sleepPhases []string

func (*sleepPhases) Rows(int, int, []uint64, []float32) error { return nil }
func (*sleepPhases) Block(int, snapshot.Block) error          { return nil }

func (p *sleepPhases) Aux(_ int, name string, state []byte) error {
	const reviewed, trees, network, trial = 19, 3 * 8, 4 * 8, 5 * 8
	phase := "awake"
	switch {
	case name != "transforms":
		return nil
	case state[0] != reviewed:
	case state[trial] == 1:
		phase = "trial"
	case state[network] == 1:
		phase = "trees and network sleep"
	case state[trees] == 1:
		phase = "trees sleep"
	}
	*p = slices.Compact(append(*p, phase))
	return nil
}

// A job whose parts sleep and wake has the same bits if its node is restarted in each phase.
func TestAutoSameDigestThroughSleep(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains 240,000 rows")
	csv := sleepingData()
	job := func() *spec.Document { return e2e.Parse(t, []byte(sleepingJob), e2e.OnlyFirstAndLastVersions) }
	var s *e2e.System
	var phases sleepPhases
	s = e2e.Start(t, t.TempDir(), node.Config{Slots: 2, Trainer: trainer.Events{
		Committed: func(string, int64, tidemill.Cut, int64, time.Duration, time.Duration) {
			m := s.Manifest("sleeps")
			if err := snapshot.ReadParts(s.Ctx, s.Bucket(), m.Parts, m.Layout, nil, &phases); err != nil {
				t.Error(err)
			}
		},
	}})
	s.Produce("sleeps", 2, csv)
	s.Submit(job())
	want := s.Finish("sleeps")
	s.Stop()
	if want := []string{"awake", "trees sleep", "trees and network sleep", "trees sleep", "trial", "awake"}; !slices.Equal(phases, want) {
		t.Errorf("phases %q; want %q", phases, want)
	}
	got := stopped(t, 2, csv, "sleeps", job(), 19_000, 19_000, 29_000, 29_000, 4000, 4000, 4000)
	if got.Digest != want.Digest || got.Progress != want.Progress || got.Examples != sleepingRows {
		t.Errorf("restarted: digest %s, %+v; want %s, %+v", got.Digest, got.Progress, want.Digest, want.Progress)
	}
}

// For each kind of label, a version passes the gate, and the served predictions match those computed from its files.
func TestAutoServes(t *testing.T) {
	const seed = 31
	t.Logf("seed %d", seed)
	csv := autoData(seed, testrun.SlowSize(t, 2000, 2*autoRows))
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("columns", 1, csv)
	labels := map[string]string{
		"binary": "column: y, positive: 1", "regression": "column: amount, type: regression", "multiclass": "column: kind, type: multiclass, classes: [red, green, blue]",
	}
	for name, label := range labels {
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, autoJob, name, label), func(s *tidemill.Spec) {
			s.Train.Snapshot.Rows, s.Gate.Mode, s.Gate.MinExamples = 1000, tidemill.GateOn, 500
		}))
	}
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	in, err := file.OpenRows("columns.csv", bytes.NewReader(csv), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	some, err := in.Next(64)
	if err != nil {
		t.Fatal(err)
	}
	defer some.Rows.Release()
	for name := range labels {
		st := s.Finish(name)
		late := s.Validation(name).Since(0)
		t.Logf("%s: loss %.4f, of a constant %.4f; of versions %.4f, %.4f", name, st.Progress.Loss, st.Progress.PriorLoss, late.Loss, late.PriorLoss)
		if !(st.Progress.Loss < 0.8*st.Progress.PriorLoss) || !(late.Loss < 0.8*late.PriorLoss) || st.Champion == 0 {
			t.Errorf("%s: %+v, %+v, champion %d", name, st.Progress, late, st.Champion)
			continue
		}
		answers(s, conn, name, st.Champion, some.Rows)
	}
}

// With staleness other than 0 the order of updates is not fixed, but the model must still learn well.
func TestAutoStale(t *testing.T) {
	testrun.SkipUnlessSlow(t, "auto trains at several stalenesses")
	csv := autoData(33, 2*autoRows)
	for _, staleness := range []int{-1, 4} {
		t.Run(fmt.Sprintf("staleness %d", staleness), func(t *testing.T) {
			s := e2e.Start(t, t.TempDir(), node.Config{Slots: 4})
			s.Produce("columns", 4, csv)
			s.Submit(e2e.Parse(t, fmt.Appendf(nil, autoJob, "stale", "column: amount, type: regression"), func(s *tidemill.Spec) {
				e2e.OnlyFirstAndLastVersions(s)
				s.Train.Staleness = staleness
			}))
			st := s.Finish("stale")
			t.Logf("loss %.4f, of a constant %.4f", st.Progress.Loss, st.Progress.PriorLoss)
			if st.Examples != 2*autoRows || !(st.Progress.Loss < 0.5*st.Progress.PriorLoss) {
				t.Errorf("%+v", st.Progress)
			}
		})
	}
}
