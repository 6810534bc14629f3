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
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Values of RowCost. A version of the large graph has a budget of 250 rows.
const smallGraph, largeGraph = 50_000, 100_000_000

// graphJob is a running job of a graph, with a judge.
type graphJob struct {
	*world
	judge       *Judge
	minExamples int64
	version     int64
	evaluated   atomic.Int64 // number of rows that the engine has scored
}

func newGraphJob(t *testing.T, rowCost int64) *graphJob {
	t.Helper()
	j := &graphJob{world: newWorld(t, 1, mem.Config{})}
	j.isolator = predicttest.StandIn{RowCost: rowCost, OnEvaluate: func(rows int) { j.evaluated.Add(int64(rows)) }}
	j.trainsLine(tidemill.JobRunning, 0)
	judge, stop := j.judges("a", nil)
	j.judge = judge
	t.Cleanup(stop)
	return j
}

// offer writes the next version, and returns the gate's state after its decision.
func (j *graphJob) offer(cut int64) (s gate.LineState) {
	j.t.Helper()
	j.version++
	f := lined(j.t, j.version, tidemill.Cut{cut}, tidemill.Cut{cut})
	f.Spec.Engine, f.Spec.Architecture.Kind = "tensorflow", tidemill.Graph
	f.Transforms = nil // a graph keeps no statistics of its labels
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

// appendRows waits until the judge has noticed the rows. A version that overtook them would be decided on before all are scored.
func (j *graphJob) appendRows(n int) {
	j.append(0, labelled(j.t, predicttest.Rows(n, 1), opinion(j.t, 1)))
	synctest.Wait()
}

// Once the versions of a large graph serve, the judge scores a share of its rows, whether they arrive slowly or in a backlog.
func TestTheBudgetOfALargeGraph(t *testing.T) {
	const first, rows = 1000, 4250
	for name, arrive := range map[string]func(j *graphJob){
		"backlog": func(j *graphJob) { j.appendRows(rows) },
		"live": func(j *graphJob) {
			for range rows / 250 {
				j.appendRows(250)
				retry.Sleep(j.t.Context(), 5*time.Second)
			}
		},
	} {
		for _, c := range []struct {
			rowCost int64
			want    int64
		}{{largeGraph, 250 + (rows-250)/8}, {smallGraph, rows}} {
			synctest.Test(t, func(t *testing.T) {
				j := newGraphJob(t, c.rowCost)
				j.offer(0)
				j.appendRows(first)
				if s := j.offer(first); s.Judged != first {
					t.Fatalf("%s, %+v: %d rows were scored before a version served", name, c, s.Judged)
				}
				arrive(j)
				s := j.offer(first + rows)
				if scored := s.Judged - first; s.Newest != 3 || scored < c.want-5 || scored > c.want+5 {
					t.Errorf("%s, %+v: %d rows were scored before version %d", name, c, scored, s.Newest)
				}
			})
		}
	}
}

// While no version serves, 10,000 rows are all scored, or gate.min_examples. After that, the job's status mentions the sample.
func TestTheGateGetsTheRowsForItsFirstDecision(t *testing.T) {
	for minExamples, whole := range map[int64]int{0: 10_000, 12_000: 12_000} {
		synctest.Test(t, func(t *testing.T) {
			j := newGraphJob(t, largeGraph)
			j.minExamples = minExamples
			j.offer(0)
			for _, n := range []int{whole, 1000} {
				j.appendRows(n)
				retry.Sleep(t.Context(), time.Minute)
				s, err := jobrecord.ReadJudgeLeaseState(t.Context(), j.sessions, "m")
				must(t, err)
				if rec := j.serves(); rec == nil || rec.Version != 1 || strings.Contains(s.Sampling, "the model is large") != (n != whole) {
					t.Errorf("after %d more rows, %+v serves, and the judge says %q", n, rec, s.Sampling)
				}
			}
		})
	}
}

// A version is compared with its predecessor by the losses that the predecessor has already given.
func TestKnownLossesAreReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newGraphJob(t, smallGraph)
		j.offer(0)
		j.appendRows(400)
		retry.Sleep(t.Context(), 10*time.Second)
		for range 2 {
			before := j.evaluated.Load()
			if s := j.offer(400); s.Newest != j.version {
				t.Fatalf("version %d was not accepted", j.version)
			}
			if n := j.evaluated.Load() - before; n != 400 {
				t.Errorf("version %d and its predecessor were compared on 400 rows, for which %d were scored", j.version, n)
			}
		}
	})
}
