package pipe

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Rows with equal times are written to random partitions. The target of a pipe merges into the order in which they were written.
func TestTargetKeepsTheOrderOfTies(t *testing.T) {
	for name, c := range map[string]struct {
		partitions int
		statement  string
	}{
		"filter":  {3, "SELECT * FROM events WHERE v > 0"},
		"windows": {3, "SELECT id, ts, COUNT(*) OVER (ORDER BY ts) AS n FROM events WHERE v > 0"},
		"key":     {1, "WITH (key = 'id', partitions = 3) SELECT * FROM events WHERE v > 0"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, r := newWorld(t), rand.New(rand.NewPCG(1, 0))
				events := w.put("events", c.partitions, 0)
				var want []string
				for id := range int64(200) {
					row, write := stamped{id: id, ts: minute, v: r.Int64N(4)}, source.Write{}
					if c.partitions > 1 {
						write = source.Write{Time: time.Now().UnixNano() + id/50, Of: 50, Index: []int32{int32(id % 50)}}
					}
					rec := stampedRows([]stamped{row})
					if _, err := source.AppendWithWriteHeader(t.Context(), events, r.IntN(c.partitions), rec, "", write); err != nil {
						t.Fatal(err)
					}
					rec.Release()
					if row.v > 0 {
						want = append(want, strconv.FormatInt(id, 10))
					}
				}
				w.submit("INSERT INTO out " + c.statement)
				w.join("a")
				retry.Sleep(t.Context(), 10*time.Second)
				if got := w.mergedIDs("out"); !slices.Equal(got, want) {
					t.Errorf("the order is %v, want %v", got, want)
				}
			})
		})
	}
}

// mergedIDs returns the first column of a topic, in the order of a job with the time column ts.
func (w *world) mergedIDs(name string) (ids []string) {
	w.Helper()
	topic, err := w.stream.Open(w.Context(), name)
	if err != nil {
		w.Fatal(err)
	}
	info, err := topic.Info(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	job := &tidemill.Spec{Train: tidemill.TrainSpec{OrderBy: "ts"}}
	err = merged.Scan(w.Context(), topic, info, job, info.First, info.Next, func(b tidemill.Batch, _ order.Span) (bool, error) {
		defer b.Rows.Release()
		for i := range int(b.Rows.NumRows()) {
			ids = append(ids, b.Rows.Column(0).ValueStr(i))
		}
		return true, nil
	})
	if err != nil {
		w.Fatal(err)
	}
	return ids
}
