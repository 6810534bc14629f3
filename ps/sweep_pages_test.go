package ps

import (
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/ps/optim"
)

const (
	firstHour   = 490_000 // a time in 2025
	rowsPerHour = 512
)

// sweptLog describes a log in which each row writes a page of its own, which expires two hours later.
type sweptLog struct {
	shards   int
	table    string
	batch    int64
	hour     func(row int64) int64 // the row's event time; nil means that rows are in order
	restarts bool                  // the sweep clocks are stored and loaded after each batch
}

// pagesLeft applies the first rows of the log, and returns the rows whose pages are left.
func (l sweptLog) pagesLeft(t *testing.T, rows int64) (left []int64) {
	m := sumModel(t, "architecture: {kind: logistic}")
	m.Sparse = append(m.Sparse, model.Optimizer{Rule: optim.Latest{}})
	m.Layout.Tables = append(m.Layout.Tables, snapshot.TableLayout{TableSpec: tidemill.TableSpec{Name: l.table, Dim: 4}, State: 1, Lasts: 3})
	pages, j := len(m.Sparse)-1, sumJob(m, l.shards)
	if l.hour == nil {
		l.hour = inOrder
	}
	tableOf := func(row int64) *table { return j.shards[tidemill.ShardOf(uint64(row), l.shards)].tables[pages] }
	for first := int64(0); first < rows; first += l.batch {
		var hours []int64
		for row := first; row < first+l.batch; row++ {
			hours = append(hours, l.hour(row))
			tableOf(row).applyRowGradient(uint64(row), -1, page(int(l.hour(row))+2, 0), 1, 0, 1)
		}
		slices.Sort(hours)
		push := &wire.PushRequest{Range: tidemill.Range{First: first, Next: first + l.batch}, Clock: hours[len(hours)/2] * hourMillis, Earliest: hours[0] * hourMillis}
		j.runPageSweeps(j.sweepInputs(applyEffects(j, first, []*wire.PushRequest{push})))
		for i, s := range j.shards {
			if l.restarts {
				stored := s.auxEntries()[snapshot.AuxSweeps]
				s.sweepClocks = nil
				must(t, newSnapshotLoader(m, j.shards).Aux(i, snapshot.AuxSweeps, stored))
			}
		}
	}
	for row := range rows {
		if tableOf(row).find(uint64(row)) >= 0 {
			left = append(left, row)
		}
	}
	return left
}

func inOrder(row int64) int64 { return firstHour + row/rowsPerHour }

// Expired pages are gone within three blocks, whatever the batches. Shards and restarts do not change the result.
func TestSweepsRemoveExpiredPages(t *testing.T) {
	const rows, live = 30_000, 2 * rowsPerHour
	for _, batch := range []int64{1, 100, 1500} {
		l := sweptLog{shards: 1, table: "memory.2", batch: batch}
		left := l.pagesLeft(t, rows)
		if left[0] < rows-3*sweepBlock-2*live || len(left) < live || left[len(left)-live] != rows-live {
			t.Errorf("batches of %d: %d pages are left, from row %d on", batch, len(left), left[0])
		}
		l.shards, l.restarts = 4, batch > 1
		if other := l.pagesLeft(t, rows); !slices.Equal(left, other) {
			t.Errorf("batches of %d: %d pages are left in one shard, and %d in four", batch, len(left), len(other))
		}
	}
}

func TestSweepsSparePagesThatRowsMayRead(t *testing.T) {
	const rows = 30_000
	for name, l := range map[string]sweptLog{
		"ids":     {table: "dedup"},
		"updates": {table: "updates.2"},
		"series":  {table: "labels.series"},
		"shuffled rows": {table: "memory.2", hour: func(row int64) int64 {
			return inOrder(int64(tidemill.Mix(uint64(row)) % rows))
		}},
		"one late row in a thousand": {table: "memory.2", hour: func(row int64) int64 {
			return inOrder(row * min(1, row%1000))
		}},
		"a clock that is days ahead for less than a block": {table: "memory.2", hour: func(row int64) int64 {
			return firstHour + 100*(row%sweepBlock/(sweepBlock/2))
		}},
		"a clock that is years ahead": {table: "memory.2", hour: func(row int64) int64 {
			return firstHour + 100_000*min(1, row/1000)
		}},
	} {
		l.shards, l.batch = 2, 100
		if left := l.pagesLeft(t, rows); len(left) != rows {
			t.Errorf("%s: %d of %d pages are left", name, len(left), rows)
		}
	}
}

// Sweeps resume after a watermark that was far in the future.
func TestSweepsResumeAfterAWrongClock(t *testing.T) {
	var c sweepClock
	pages := &snapshot.TableLayout{TableSpec: tidemill.TableSpec{Name: "memory.2"}, Lasts: 3}
	covered := false
	for row := int64(0); row < forgetEvery+2*sweepBlock; row += rowsPerHour {
		hour := inOrder(row)
		if row < 2*sweepBlock {
			hour *= 2
		}
		covered = c.advance(nil, rowsPerHour, hour)[0].covers(pages)
	}
	if !covered {
		t.Errorf("no sweep is due at %+v", c)
	}
}
