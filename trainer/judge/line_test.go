package judge

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// lined returns a version of a job with gate.prove: line. All such versions have the same weights.
func lined(t *testing.T, number int64, cut, ready tidemill.Cut) *snapshot.VersionFiles {
	t.Helper()
	f := opinion(t, 1)
	f.Version.Number, f.Version.Cut, f.Version.Ready = number, cut, ready
	f.Version.Created, f.Spec.Gate.Prove = time.Now().UTC(), tidemill.ProveLine
	return f
}

// trainsLine writes the record of a job with gate.prove: line and an initial backlog of the given number of rows.
func (w *world) trainsLine(state string, proofs ...int64) {
	w.t.Helper()
	a := tidemill.Assignment{Job: "m", Lineage: "1", State: state, Spec: predicttest.Spec("m"), Proofs: proofs}
	a.Spec.Gate.Prove = tidemill.ProveLine
	value, err := json.Marshal(&a)
	must(w.t, err)
	_, err = w.records.Create(w.t.Context(), wire.JobPrefix+"m", value)
	must(w.t, err)
}

// If all rows were in the topic before the job, the version that was trained on all of them serves at the end, unless
// there is nothing to learn.
func TestTheVersionThatKnowsAllRowsServes(t *testing.T) {
	for name, c := range map[string]struct {
		rows   int
		chance bool
		want   int64
	}{"a few rows": {400, false, 10}, "many": {5000, false, 10}, "labels are chance": {5000, true, 0}, "hardly any": {60, false, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, mem.Config{})
				g := rand.New(rand.NewPCG(1, 1))
				w.append(0, drawn(t, predicttest.Rows(c.rows, 1), opinion(t, 1), func(b *array.Int64Builder, p float32) {
					if c.chance {
						p = 0.5
					}
					b.Append(bit(p > g.Float32()))
				}))
				end := tidemill.Cut{int64(c.rows)}
				for n := int64(1); n <= 10; n++ {
					must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, tidemill.Cut{end[0] * n / 10}, end)))
				}
				w.trainsLine(tidemill.JobFinished, end[0])
				_, stop := w.judges("a", nil)
				defer stop()
				retry.Sleep(t.Context(), time.Minute)
				var got int64
				if rec := w.serves(); rec != nil && rec.Kind != gate.KindWithdraw {
					got = rec.Version
				}
				d, err := registry.ReadDecision(t.Context(), w.b, "m", 10)
				if err != nil || got != c.want || (d.Decision == tidemill.Published) != (c.want == 10) {
					t.Errorf("version %d serves, want %d; version 10: %s, %q, %v", got, c.want, d.Decision, d.Reason, err)
				}
			})
		})
	}
}

// Of a fast stream, the judge scores a sample and says so. It still passes every row, and sees that labels are stuck.
func TestLineSamplesAFastStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		j, stop := w.judges("a", nil)
		defer stop()
		truth, seed := opinion(t, 1), testrun.Seed(t)
		must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 1, tidemill.Cut{0}, tidemill.Cut{0})))
		retry.Sleep(t.Context(), 10*time.Second)
		const batches, each = 100, 2000
		batch := labelled(t, predicttest.Rows(each, seed), truth)
		defer batch.Release()
		for range batches {
			batch.Retain()
			w.append(0, batch)
			retry.Sleep(t.Context(), 20*time.Millisecond)
		}
		for range 10 {
			w.append(0, drawn(t, predicttest.Rows(30, seed), truth, func(b *array.Int64Builder, _ float32) { b.Append(0) }))
			retry.Sleep(t.Context(), 4*time.Second)
		}
		s, err := jobrecord.ReadJudgeLeaseState(t.Context(), j.cfg.Sessions, "m")
		must(t, err)
		if s.From.Rows() != batches*each+300 || !strings.Contains(s.Sampling, "sample") || !strings.Contains(s.Watch, "labels are all") {
			t.Errorf("the judge is at %v, and says %q and %q", s.From, s.Sampling, s.Watch)
		}
	})
}

// Each row is counted once even if judges stop at any time, because each judge resumes where the previous one stopped.
func TestLineCountsEachRowOnce(t *testing.T) {
	from := testrun.Seed(t)
	for i := range uint64(5) {
		seed := from + i
		synctest.Test(t, func(t *testing.T) {
			g := rand.New(rand.NewPCG(seed, 1))
			w := newWorld(t, 3, mem.Config{})
			w.trainsLine(tidemill.JobRunning, int64(1000*g.IntN(2))) // the first versions may not cover the whole initial backlog
			truth := opinion(t, 1)
			ends := make(tidemill.Cut, 3)
			var first int64
			_, stop := w.judges("a", nil)
			for n := int64(1); n <= 12; n++ {
				for p := range ends {
					rows := 20 + g.IntN(200)
					w.append(p, labelled(t, predicttest.Rows(rows, g.Uint64()), truth))
					ends[p] += int64(rows)
				}
				if g.IntN(3) == 0 { // restart the judge before or while it scores the rows
					synctest.Wait()
					stop()
					_, stop = w.judges("a", nil)
				}
				must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, ends.Clone(), ends.Clone())))
				if n == 1 {
					first = ends.Rows()
				}
				retry.Sleep(t.Context(), time.Duration(g.IntN(8000))*time.Millisecond)
			}
			retry.Sleep(t.Context(), time.Minute)
			stop()
			if rec := w.serves(); rec == nil || rec.Version != 12 {
				t.Fatalf("seed %d: %+v serves", seed, rec)
			}
			d, err := registry.ReadDecision(t.Context(), w.b, "m", 12)
			must(t, err)
			var s gate.LineState
			must(t, json.Unmarshal(d.Line, &s))
			if s.Judged != s.Counted.Rows()-first || s.Newest != 12 || !s.Caught {
				t.Errorf("seed %d: %d rows judged up to %v, after the first %d", seed, s.Judged, s.Counted, first)
			}
		})
	}
}

// Judging continues when the topic gains partitions, and counts the new partitions from their first rows.
func TestLineOnATopicThatGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		truth := opinion(t, 1)
		_, stop := w.judges("a", nil)
		defer func() { stop() }()
		cut := tidemill.Cut{0}
		for n := int64(1); n <= 4; n++ {
			if n == 3 {
				must(t, w.topic.Grow(t.Context(), 2))
				cut = append(cut, 0)
			}
			for p := range cut {
				w.append(p, labelled(t, predicttest.Rows(300, uint64(10*n)+uint64(p)), truth))
				cut[p] += 300
			}
			must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, cut.Clone(), cut.Clone())))
			retry.Sleep(t.Context(), 10*time.Second)
		}
		if rec := w.serves(); rec == nil || rec.Version != 4 {
			t.Errorf("%+v serves", rec)
		}
	})
}

// A broken version never serves. A version that an operator chose serves until control returns to the gate, even if the
// judge changes.
func TestBrokenAndChosen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		truth := opinion(t, 1)
		j, stop := w.judges("a", nil)
		defer func() { stop() }()
		comes := func(n int64, broken bool) {
			w.append(0, labelled(t, predicttest.Rows(500, uint64(n)), truth))
			f := lined(t, n, tidemill.Cut{500 * n}, tidemill.Cut{500 * n})
			if broken {
				for _, table := range f.Tables {
					for k := range table.Weights {
						table.Weights[k] *= -1
					}
				}
				probe(t, f)
			}
			must(t, snapshot.WriteVersion(t.Context(), w.b, f))
			retry.Sleep(t.Context(), 10*time.Second)
		}
		serves := func(want int64) {
			t.Helper()
			if rec := w.serves(); rec == nil || rec.Version != want {
				t.Fatalf("%+v serves, want version %d", rec, want)
			}
		}
		comes(1, false)
		comes(2, false)
		serves(2)
		comes(3, true)
		if d, err := registry.ReadDecision(t.Context(), w.b, "m", 3); err != nil || d.Decision != tidemill.Rejected {
			t.Fatalf("the broken version: %+v, %v", d, err)
		}
		serves(2)
		_, err := j.ByHand(t.Context(), Order{Kind: gate.KindPromote, Model: "m", Version: 1, By: "ann", Why: "to compare"})
		must(t, err)
		serves(1)
		comes(4, false)
		stop()
		j, stop = w.judges("b", nil)
		comes(5, false)
		serves(1)
		_, err = j.ByHand(t.Context(), Order{Kind: gate.KindPromote, Model: "m", By: "ann", Why: "compared"})
		must(t, err)
		serves(5)
		comes(6, false)
		serves(6)
	})
}

// Rows that arrive in a burst, faster than versions are made, are scored by the later versions, because the first ones
// have been trained on too few rows.
func TestLineWhereManyRowsComeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, mem.Config{})
		w.trainsLine(tidemill.JobRunning, 0)
		truth := opinion(t, 1)
		_, stop := w.judges("a", nil)
		defer func() { stop() }()
		const rows = 2000
		w.append(0, labelled(t, predicttest.Rows(20, 1), truth))
		last := int64(20)
		for n := int64(1); last < rows; n++ {
			cut := min(rows, last+last/4*min(n-1, 1))
			f := lined(t, n, tidemill.Cut{cut}, tidemill.Cut{max(cut, rows*min(n-1, 1))})
			if cut < 300 {
				for _, table := range f.Tables {
					for k := range table.Weights {
						table.Weights[k] *= -1
					}
				}
				probe(t, f)
			}
			must(t, snapshot.WriteVersion(t.Context(), w.b, f))
			retry.Sleep(t.Context(), 500*time.Millisecond)
			if n == 1 {
				retry.Sleep(t.Context(), 10*time.Second)
				w.append(0, labelled(t, predicttest.Rows(rows-20, 2), truth))
				retry.Sleep(t.Context(), time.Second)
			}
			last = cut
		}
		retry.Sleep(t.Context(), 5*time.Second)
		rec := w.serves()
		if rec == nil || rec.Kind == gate.KindWithdraw {
			t.Fatalf("%+v serves", rec)
		}
		d, err := registry.ReadDecision(t.Context(), w.b, "m", rec.Version)
		must(t, err)
		var s gate.LineState
		must(t, json.Unmarshal(d.Line, &s))
		if rec.Version != s.Newest || s.Judged != rows-20 {
			t.Errorf("version %d serves after %d of %d rows counted: %s", rec.Version, s.Judged, rows-20, d.Reason)
		}
	})
}

// The gate keeps its state however many versions are made while no judge runs. No version serves here, so no champion
// record leads to that state.
func TestLineResumesAfterManyVersions(t *testing.T) {
	for name, skipped := range map[string]bool{"undecided": false, "skipped by a judge that died": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const each, judged, last = 20, 4, 44
				w := newWorld(t, 1, mem.Config{})
				w.trainsLine(tidemill.JobRunning, 0)
				truth := opinion(t, 1)
				train := func(n int64) {
					w.append(0, labelled(t, predicttest.Rows(each, uint64(n)), truth))
					must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, n, tidemill.Cut{n * each}, tidemill.Cut{n * each})))
				}
				_, stop := w.judges("a", nil)
				for n := int64(1); n <= judged; n++ {
					train(n)
					retry.Sleep(t.Context(), 10*time.Second)
				}
				stop()
				if rec := w.serves(); rec != nil {
					t.Fatalf("%+v serves after %d rows", rec, judged*each)
				}
				for n := int64(judged + 1); n < last; n++ {
					train(n)
					if skipped && n < last-1 {
						_, err := registry.WriteDecision(t.Context(), w.b, tidemill.Decision{Model: "m", Version: n, Decision: tidemill.Superseded, By: "gate", Reason: "skipped"})
						must(t, err)
					}
				}
				_, stop = w.judges("b", nil)
				defer stop()
				retry.Sleep(t.Context(), time.Minute)
				for n := range int64(2) { // the second version forces a decision on the first
					train(last + n)
					retry.Sleep(t.Context(), time.Minute)
				}
				d, err := registry.ReadDecision(t.Context(), w.b, "m", last)
				must(t, err)
				var s gate.LineState
				must(t, json.Unmarshal(d.Line, &s))
				if s.Began.Rows() != each || s.Judged != s.Counted.Rows()-each || s.Counted.Rows() < (last-1)*each {
					t.Errorf("the gate began at %v, want [%d], and has judged %d rows up to %v", s.Began, each, s.Judged, s.Counted)
				}
			})
		})
	}
}

// A version never scores the rows that it was trained on, even if a judge dies right after it has accepted that version.
// Here the label changes its meaning while version 1 serves and no judge runs. The later versions know the new meaning.
func TestLineScoresOnlyUnseenRowsAfterRestart(t *testing.T) {
	for name, c := range map[string]struct {
		last      int64 // the newest version
		dies      bool  // whether the judge dies after its decision on the newest version
		firstLost bool  // whether version 1 is then deleted
	}{
		"the judge lives":         {last: 2},
		"the judge dies":          {last: 2, dies: true},
		"after several versions":  {last: 4, dies: true},
		"after many versions":     {last: 13, dies: true},
		"the old version is gone": {last: 2, dies: true, firstLost: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const each = 150
				w := newWorld(t, 1, mem.Config{})
				w.trainsLine(tidemill.JobRunning, 0)
				must(t, snapshot.WriteVersion(t.Context(), w.b, lined(t, 1, tidemill.Cut{0}, tidemill.Cut{0})))
				_, stop := w.judges("a", nil)
				retry.Sleep(t.Context(), 10*time.Second)
				w.append(0, labelled(t, predicttest.Rows(each, 1), opinion(t, 1)))
				retry.Sleep(t.Context(), 10*time.Second)
				stop()
				if rec := w.serves(); rec == nil || rec.Version != 1 {
					t.Fatalf("%+v serves, want version 1", rec)
				}

				train := func(n int64) {
					f := opinion(t, 2)
					f.Version.Number, f.Version.Cut, f.Version.Ready = n, tidemill.Cut{n * each}, tidemill.Cut{n * each}
					f.Version.Created, f.Spec.Gate.Prove = time.Now().UTC(), tidemill.ProveLine
					w.append(0, labelled(t, predicttest.Rows(each, uint64(n)), f))
					must(t, snapshot.WriteVersion(t.Context(), w.b, f))
				}
				for n := int64(2); n <= c.last; n++ {
					train(n)
				}
				ctx, kill := context.WithTimeout(t.Context(), time.Minute)
				defer kill()
				withdrawn := false
				w.events.Decided = func(d tidemill.Decision) {
					withdrawn = withdrawn || d.Withdrawn
					if c.dies && d.Version == c.last {
						kill()
					}
				}
				dying := New(Config{Member: tidemill.Member{ID: "b"}, Records: w.records, Sessions: w.sessions, Bucket: w.b, Source: w.stream, Logger: testLog(t), Events: w.events})
				must(t, dying.Run(ctx))
				if c.dies && withdrawn {
					t.Fatal("the judge scored the new rows before it died")
				}
				if c.firstLost {
					must(t, registry.RetireVersions(t.Context(), w.b, "m", []int64{1}, "test", time.Now()))
				}

				_, stop = w.judges("c", nil)
				retry.Sleep(t.Context(), 5*time.Minute)
				train(c.last + 1) // its decision stores the gate's state
				retry.Sleep(t.Context(), time.Minute)
				stop()
				d, err := registry.ReadDecision(t.Context(), w.b, "m", c.last+1)
				must(t, err)
				var s gate.LineState
				must(t, json.Unmarshal(d.Line, &s))
				skipped := int64(0)
				if c.firstLost {
					skipped = each
				}
				if withdrawn == c.firstLost || s.Counted.Rows() < c.last*each || s.Counted.Rows()-s.Judged != skipped {
					t.Errorf("withdrawn: %t; the gate has judged %d rows up to %v, want all but %d", withdrawn, s.Judged, s.Counted, skipped)
				}
			})
		})
	}
}
