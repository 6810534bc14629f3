package judge

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// The tests of this file use a stream of one row per second, and a version after every stepRows rows.
const (
	stepRows  = 300
	lateSteps = 4 // the label delay, in steps
)

var lateDelays = map[string]tidemill.Delay{"time": {Time: lateSteps * stepRows * time.Second}, "rows": {Rows: lateSteps * stepRows}}

// lateStream writes the test stream and its versions.
type lateStream struct {
	*world
	delay tidemill.Delay
	cut   tidemill.Cut
}

// turned returns a model whose weights are rotated by 30 degrees per step. It beats the baseline on the labels of a
// model that is one step away, and is far worse on those of a model that is one delay away.
func turned(t *testing.T, steps int64) *snapshot.VersionFiles {
	f, other := opinion(t, 1), predicttest.RandomVersionFiles(t, "m", 2)
	sin, cos := math.Sincos(float64(steps) * math.Pi / 6)
	for k, table := range f.Tables {
		for i, w := range table.Weights {
			table.Weights[i] = float32(cos)*w + float32(sin)*other.Tables[k].Weights[i]
		}
	}
	probe(t, f)
	return f
}

// version stores version n, whose weights are rotated by view steps.
func (s *lateStream) version(n, view int64, ready tidemill.Cut, changes ...func(*snapshot.VersionFiles)) {
	f := turned(s.t, view)
	v := &f.Version
	v.Number, v.Cut, v.Ready, v.Examples, v.Created, v.Baseline = n, s.cut.Clone(), ready, s.cut.Rows(), time.Now().UTC(), []float32{0.5}
	v.Watermark = math.MaxInt64 / 2 // simulates a watermark that a row with a wrong time has advanced
	for _, change := range changes {
		change(f)
	}
	f.Spec.Gate.Prove, f.Spec.Label.Delay, f.Spec.Time.Column = tidemill.ProveLine, s.delay, "count"
	must(s.t, snapshot.WriteVersion(s.t.Context(), s.b, f))
}

// step appends stepRows rows that are labelled by a rotated model, and returns that model's mean loss on them. The last
// row of each partition has a time that is a century ahead.
func (s *lateStream) step(view int64) (loss float64) {
	first, parts := s.cut.Rows(), int64(len(s.cut))
	truth := turned(s.t, view)
	m, err := predict.Load(truth)
	must(s.t, err)
	defer m.Close()
	for p := range parts {
		b := array.NewInt64Builder(memory.DefaultAllocator)
		for i := p; i < stepRows; i += parts {
			at := 1_700_000_000 + first + i
			if i+parts >= stepRows {
				at += 3_000_000_000
			}
			b.Append(at)
		}
		plain, times := predicttest.Rows(b.Len(), uint64(first+p)), b.NewArray()
		columns := slices.Clone(plain.Columns())
		columns[1] = times
		rows := labelled(s.t, array.NewRecordBatch(plain.Schema(), columns, plain.NumRows()), truth)
		losses, err := m.NewScorer().Losses(nil, rows)
		must(s.t, err)
		for _, l := range losses {
			loss += float64(l) / stepRows
		}
		s.cut[p] += rows.NumRows()
		s.append(int(p), rows)
		plain.Release()
		times.Release()
		b.Release()
	}
	return loss
}

// figure returns the served loss from the list of versions.
func (s *lateStream) figure(j *Judge) *tidemill.ServedLoss {
	s.t.Helper()
	all, err := j.Versions(s.t.Context(), "m", false)
	must(s.t, err)
	all = slices.DeleteFunc(all, func(v VersionStatus) bool { return v.Served == nil })
	if len(all) != 1 {
		s.t.Fatalf("%d versions have the headline figure", len(all))
	}
	return all[0].Served
}

// The functions steady and turning give the rotation of the model that generates the labels of a step: none, or 30
// degrees more with each step.
func steady(int64) int64       { return 0 }
func turning(step int64) int64 { return step }

// Each version beats the baseline on the rows that directly follow it. While the versions are worse one label delay
// later, the baseline serves. The test restarts the judge at random, and deletes every version that retention allows.
func TestLiveRowsAtTheLabelDelay(t *testing.T) {
	for name, delay := range lateDelays {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := rand.New(rand.NewPCG(1, 1))
				s := &lateStream{newWorld(t, 3, mem.Config{}), delay, make(tidemill.Cut, 3)}
				s.trainsLine(tidemill.JobRunning, 0)
				j, stop := s.judges("a", nil)
				defer func() { stop() }()
				var n, last int64
				run := func(steps int, view func(int64) int64) (loss float64) {
					for range steps {
						n++
						s.version(n, last, s.cut.Clone())
						retry.Sleep(t.Context(), 5*time.Second)
						if g.IntN(3) == 0 {
							stop()
							j, stop = s.judges("a", nil)
							retry.Sleep(t.Context(), 15*time.Second)
						}
						last = view(n)
						loss += s.step(last) / float64(steps)
						retry.Sleep(t.Context(), 5*time.Second)
						gone, err := registry.RetirableVersions(t.Context(), s.b, "m", 1, 0)
						must(t, err)
						for _, v := range gone {
							must(t, registry.RetireVersion(t.Context(), s.b, "m", v, "test", time.Now()))
						}
						if loaded := j.activeModelJudges()[0].models.Len(); loaded > 5 {
							t.Fatalf("%d versions are loaded", loaded)
						}
					}
					return loss
				}
				run(3, steady)
				if f := s.figure(j); f.AtDelay || f.Version != n {
					t.Errorf("before a delay has passed: %+v", f)
				}
				want := run(8, steady)
				if f := s.figure(j); !f.AtDelay || f.Version != n || math.Abs(f.Loss-want) > 0.03 || math.Abs(f.Baseline-math.Ln2) > 1e-3 || f.Rows < stepRows {
					t.Errorf("on steady rows with a loss of %.3f: %+v", want, f)
				}
				run(13, turning) // the labelling model turns through a full rotation
				if f := s.figure(j); !f.AtDelay || f.Of != tidemill.OfConstant || f.Loss != f.Baseline || f.VersionsLoss < 1.5*f.Baseline {
					t.Errorf("on rows that change within the delay: %+v", f)
				}
				if rec := s.serves(); len(rec.Constant) == 0 || !strings.Contains(rec.Why, "at the label delay") {
					t.Errorf("%+v serves", rec)
				}
				run(7, steady)
				if rec := s.serves(); rec.Version != n || rec.Kind != gate.KindGate {
					t.Errorf("on steady rows again, %+v serves, want version %d", rec, n)
				}
				versions, err := registry.ListRetentionStates(t.Context(), s.b, "m")
				must(t, err)
				if kept := len(slices.DeleteFunc(versions, func(v registry.VersionRetentionState) bool { return v.Gone })); kept < gate.MaxMarks || kept > gate.MaxMarks+4 {
					t.Errorf("%d versions have their files", kept)
				}
			})
		})
	}
}

// The initial backlog is scored at the label delay too, and the served loss is still available after the judge has
// stopped.
func TestBacklogAtTheLabelDelay(t *testing.T) {
	for name, c := range map[string]struct {
		delay           tidemill.Delay
		view            func(int64) int64
		serves, atDelay bool
	}{
		"steady, time":      {lateDelays["time"], steady, true, true},
		"steady, rows":      {lateDelays["rows"], steady, true, true},
		"turning, time":     {lateDelays["time"], turning, false, true},
		"turning, rows":     {lateDelays["rows"], turning, false, true},
		"longer than it":    {tidemill.Delay{Time: 1000 * time.Hour}, steady, true, false},
		"forever":           {tidemill.Delay{Forever: true}, steady, true, true},
		"no delay":          {tidemill.Delay{}, turning, true, true},
		"shorter than rows": {tidemill.Delay{Time: time.Millisecond}, turning, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const steps = 20
				s := &lateStream{newWorld(t, 3, mem.Config{}), c.delay, make(tidemill.Cut, 3)}
				end := tidemill.Cut{steps * stepRows / 3, steps * stepRows / 3, steps * stepRows / 3}
				var want float64
				var proofs []int64
				for n := int64(1); n <= steps; n++ {
					loss := s.step(c.view(n))
					if n > steps-6 {
						want += loss / 6
					}
					s.version(n, c.view(n), end)
					proofs = append(proofs, s.cut.Rows())
				}
				s.trainsLine(tidemill.JobFinished, proofs...)
				_, stop := s.judges("a", nil)
				retry.Sleep(t.Context(), time.Minute)
				stop()
				later := s.still().j
				f := s.figure(later)
				if metric := later.Served(t.Context())["m"]; !reflect.DeepEqual(metric, f) {
					t.Errorf("the metrics have %+v, and the versions %+v", metric, f)
				}
				if f.AtDelay != c.atDelay || (f.Version == steps) != c.serves || f.Delay != c.delay.String() {
					t.Fatalf("%+v", f)
				}
				if c.view(1) == 0 && math.Abs(f.Loss-want) > 0.03 {
					t.Errorf("the loss is %.3f on the last third, and the figure is %+v", want, f)
				}
				if d, err := registry.ReadDecision(t.Context(), s.b, "m", steps); err != nil || strings.Contains(d.Reason, "at the label delay") == c.serves {
					t.Errorf("the last version is %s: %s, %v", d.Decision, d.Reason, err)
				}
			})
		})
	}
}

// A rival follows labels that swing once per label delay. One delay later it is worse than a model that stays in the middle.
// It takes over only once the labels have settled. The judge restarts meanwhile.
func TestRivalIsComparedAtTheLabelDelay(t *testing.T) {
	for name, delay := range lateDelays {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &lateStream{newWorld(t, 1, mem.Config{}), delay, make(tidemill.Cut, 1)}
				s.trainsLine(tidemill.JobRunning, 0)
				job, err := json.Marshal(&tidemill.Assignment{Job: "r", Lineage: "1", State: tidemill.JobRunning, Spec: predicttest.Spec("r"), RivalOf: "m"})
				must(t, err)
				_, err = s.records.Create(t.Context(), wire.JobPrefix+"r", job)
				must(t, err)
				j, stop := s.judges("a", nil)
				defer func() { stop() }()

				const swinging = 4 * lateSteps
				var last int64
				for n := int64(1); n <= 2*swinging; n++ {
					s.version(n, 0, s.cut.Clone())
					s.version(n, last, s.cut.Clone(), func(f *snapshot.VersionFiles) { f.Version.Model, f.Version.Job, f.Spec.Model = "r", "r", "r" })
					if n%10 == 0 {
						stop()
						j, stop = s.judges("a", nil)
					}
					retry.Sleep(t.Context(), 15*time.Second)
					last = 2
					if n <= swinging {
						last = (n-1)/lateSteps%2*2 - 1
					}
					s.step(last)
					retry.Sleep(t.Context(), 5*time.Second)

					if n == swinging {
						both, err := j.Contenders(t.Context(), "m")
						must(t, err)
						if own, rival := both[0].Recent.Loss, both[1].Recent.Loss; rival < 1.2*own {
							t.Errorf("the rival has the loss %g, and the model %g", rival, own)
						}
					}
					all, err := j.Versions(t.Context(), "m", false)
					must(t, err)
					if slices.ContainsFunc(all, func(v VersionStatus) bool { return v.CopyOf != 0 }) {
						if n <= swinging {
							t.Errorf("the rival has taken over in step %d", n)
						}
						return
					}
				}
				t.Error("the rival has not taken over")
			})
		})
	}
}
