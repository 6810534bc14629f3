package judge

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/judge/gate"
)

// Values of RowCost. A version of the large graph has a budget of 250 rows.
const smallGraph, largeGraph = 50_000, 100_000_000

// graphJob is a running job of a graph, with a judge.
type graphJob struct {
	*world
	judge       *Judge
	rules       int
	minExamples int64
	version     int64
	evaluated   atomic.Int64 // number of rows that the engine has scored
}

func newGraphJob(t *testing.T, rowCost int64, rules int, proofs ...int64) *graphJob {
	t.Helper()
	j := &graphJob{world: newWorld(t, 1, mem.Config{}), rules: rules}
	j.isolator = predicttest.StandIn{RowCost: rowCost, OnEvaluate: func(rows int) { j.evaluated.Add(int64(rows)) }}
	j.trainsLine(tidemill.JobRunning, proofs...)
	judge, stop := j.judges("a", nil)
	j.judge = judge
	t.Cleanup(stop)
	return j
}

// offer writes the next version, and returns the gate's state after its decision.
func (j *graphJob) offer(cut, ready int64) (s gate.LineState) {
	j.t.Helper()
	j.version++
	f := lined(j.t, j.version, tidemill.Cut{cut}, tidemill.Cut{ready})
	f.Spec.Engine, f.Spec.Architecture.Kind, f.Spec.Rules = "tensorflow", tidemill.Graph, j.rules
	f.Spec.Gate.MinExamples = max(f.Spec.Gate.MinExamples, j.minExamples)
	f.Version.SpecHash = f.Spec.Hash()
	must(j.t, snapshot.WriteVersion(j.t.Context(), j.b, f))
	j.judge.Offered("m")
	retry.Sleep(j.t.Context(), 15*time.Second)
	if d, err := registry.ReadDecision(j.t.Context(), j.b, "m", j.version); err == nil {
		must(j.t, json.Unmarshal(d.Line, &s))
	}
	return s
}

func (j *graphJob) appendRows(n int) {
	j.append(0, labelled(j.t, predicttest.Rows(n, 1), opinion(j.t, 1)))
}

// The judge scores a share of the rows of a large graph, whether they arrive slowly, in a backlog, or before the job. The gate still
// publishes the version that was trained on all of them.
func TestTheBudgetOfALargeGraph(t *testing.T) {
	const rows = 4250
	const share = 250 + (rows-250)/8
	arrivals := map[string]func(t *testing.T, rowCost int64, rules int) gate.LineState{
		"live": func(t *testing.T, rowCost int64, rules int) gate.LineState {
			t.Helper()
			j := newGraphJob(t, rowCost, rules, 0)
			j.offer(0, 0)
			for range rows / 250 {
				j.appendRows(250)
				retry.Sleep(t.Context(), 5*time.Second)
			}
			return j.offer(rows, rows)
		},
		"backlog": func(t *testing.T, rowCost int64, rules int) gate.LineState {
			t.Helper()
			j := newGraphJob(t, rowCost, rules, 0)
			j.offer(0, 0)
			j.appendRows(rows)
			return j.offer(rows, rows)
		},
		"before the job": func(t *testing.T, rowCost int64, rules int) gate.LineState {
			t.Helper()
			j := newGraphJob(t, rowCost, rules, 100, 100+rows)
			j.appendRows(100 + rows)
			j.offer(100, 100+rows)
			return j.offer(100+rows, 100+rows)
		},
	}
	for name, arrive := range arrivals {
		t.Run(name, func(t *testing.T) {
			all := int64(rows)
			if name == "before the job" {
				all = jobrecord.DefaultProofRows
			}
			for _, c := range []struct {
				rowCost int64
				rules   int
				want    int64
			}{{largeGraph, 7, share}, {largeGraph, 6, all}, {smallGraph, 7, all}} {
				synctest.Test(t, func(t *testing.T) {
					s := arrive(t, c.rowCost, c.rules)
					if s.Newest != 2 || s.Judged < c.want-5 || s.Judged > c.want+5 {
						t.Errorf("%+v: %d rows were scored before version %d", c, s.Judged, s.Newest)
					}
				})
			}
		})
	}
}

// All rows are scored until the gate has gate.min_examples of them. After that, the job's status mentions the sample.
func TestTheGateGetsTheRowsForItsFirstDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newGraphJob(t, largeGraph, 7, 0)
		j.minExamples = 3000
		j.offer(0, 0)
		for _, sampled := range []bool{false, true} {
			j.appendRows(3000)
			retry.Sleep(t.Context(), time.Minute)
			s, err := jobrecord.ReadJudgeLeaseState(t.Context(), j.sessions, "m")
			must(t, err)
			if rec := j.serves(); rec == nil || rec.Version != 1 || strings.Contains(s.Sampling, "the model is large") != sampled {
				t.Errorf("%+v serves, and the judge says %q", rec, s.Sampling)
			}
		}
	})
}

// A version is compared with its predecessor by the losses that the predecessor has already given.
func TestKnownLossesAreReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newGraphJob(t, smallGraph, 7, 0)
		j.offer(0, 0)
		j.appendRows(400)
		retry.Sleep(t.Context(), 10*time.Second)
		for range 2 {
			before := j.evaluated.Load()
			if s := j.offer(400, 400); s.Newest != j.version {
				t.Fatalf("version %d was not accepted", j.version)
			}
			if n := j.evaluated.Load() - before; n != 400 {
				t.Errorf("version %d and its predecessor were compared on 400 rows, for which %d were scored", j.version, n)
			}
		}
	})
}
