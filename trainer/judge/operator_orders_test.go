package judge

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// A rollback without a number passes over the versions that were replaced as bad.
func TestLastGood(t *testing.T) {
	const published, rollback, withdraw = gate.KindGate, gate.KindRollback, gate.KindWithdraw
	type record struct {
		version int64
		kind    string
	}
	for name, c := range map[string]struct {
		records []record
		want    int64 // 0 if there is none
	}{
		"the previous one":           {[]record{{1, published}, {2, published}, {3, published}}, 2},
		"after the gate's rollback":  {[]record{{1, published}, {2, published}, {3, published}, {4, published}, {2, rollback}}, 1},
		"after a recovery":           {[]record{{1, published}, {2, published}, {1, rollback}, {3, published}}, 1},
		"after a withdrawal":         {[]record{{1, published}, {2, published}, {2, withdraw}, {3, published}}, 1},
		"while the baseline serves":  {[]record{{1, published}, {2, published}, {2, withdraw}}, 1},
		"only bad versions are left": {[]record{{1, published}, {2, published}, {1, rollback}}, 0},
	} {
		w := newWorld(t, 1, mem.Config{})
		for n := int64(1); n <= 4; n++ {
			must(t, snapshot.WriteVersion(t.Context(), w.b, predicttest.RandomVersionFiles(t, "m", n)))
		}
		var records []tidemill.Champion
		for _, r := range c.records {
			records = append(records, tidemill.Champion{Version: r.version, Kind: r.kind})
		}
		w.crown(records...)
		if got, err := w.still().j.lastGoodChampion(t.Context(), "m", func(int64) error { return nil }); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got version %d, want %d: %v", name, got, c.want, err)
		}
	}
}

// slowStream takes a second to open a reader.
type (
	slowStream struct{ source.Stream }
	slowTopic  struct{ source.Topic }
)

func (s slowStream) Open(ctx context.Context, name string) (source.Topic, error) {
	topic, err := s.Stream.Open(ctx, name)
	return slowTopic{topic}, err
}

func (t slowTopic) Reader(ctx context.Context, partition int, offset int64) (source.Reader, error) {
	retry.Sleep(ctx, time.Second)
	return t.Topic.Reader(ctx, partition, offset)
}

// An order does not wait for the versions that the judge has yet to read, and the judge then skips most of them.
func TestOrderGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiting = 20
		w := newWorld(t, 1, mem.Config{})
		w.stream = slowStream{w.stream}
		w.trains(tidemill.JobRunning)
		appendRows := func(n int64) { w.append(0, labelled(t, predicttest.Rows(500, uint64(n)), opinion(t, 1))) }
		write := func(n int64) {
			f := opinion(t, 1)
			f.Version.Number, f.Version.Cut, f.Version.Job, f.Version.Lineage = n, tidemill.Cut{500 * n}, "m", "1"
			f.Spec.Gate.Prove = tidemill.ProveLine
			must(t, snapshot.WriteVersion(t.Context(), w.b, f))
		}
		j, stop := w.judges("a", nil)
		defer stop()
		for n := int64(1); n <= 4; n++ {
			appendRows(n)
			write(n)
			j.Offered("m")
			retry.Sleep(t.Context(), time.Minute)
		}
		if rec := w.serves(); rec == nil || rec.Version != 4 {
			t.Fatalf("%+v serves", rec)
		}
		for n := int64(5); n < 5+waiting; n++ {
			appendRows(n)
		}
		synctest.Wait() // new rows make the judge poll, and it must find all the versions at once
		for n := int64(5); n < 5+waiting; n++ {
			write(n)
		}
		j.Offered("m")
		retry.Sleep(t.Context(), 100*time.Millisecond)
		began := time.Now()
		rec, err := j.ByHand(t.Context(), Order{Kind: gate.KindRollback, Model: "m", By: "ann", Why: "a test"})
		if took := time.Since(began); err != nil || rec.Version != 3 || took > 2*time.Second {
			t.Errorf("after %v: %+v, %v", took, rec, err)
		}
		retry.Sleep(t.Context(), 10*time.Second)
		s, err := jobrecord.ReadJudgeLeaseState(t.Context(), w.sessions, "m")
		if err != nil || s.Seen != 4+waiting || !strings.Contains(s.Behind, "skipped 19 versions") || w.serves().Version != 3 {
			t.Errorf("the judge reports %+v, %v, and %+v serves", s, err, w.serves())
		}
	})
}
