package sim

import (
	"github.com/tidemill/tidemill"
)

// A synchronous job with several lanes also has a windowed aggregate, whose pages the lanes share. A row's key is derived
// from its id. A page is a hash of its key's rows in log order, and each row's gradient depends on the page before it.

const (
	pageKeys  = 5
	firstPage = 1 << 60 // the id of the first key's page; no row has such an id
)

// hasWindowedAggregate reports whether the simulated job has a windowed aggregate.
func (c *Config) hasWindowedAggregate() bool { return c.Lanes > 1 && c.Staleness == 0 }

func windowPageOf(row uint64) uint64 { return firstPage + row%pageKeys }

func isWindowPageID(id uint64) bool { return id >= firstPage }

// windowPages holds the values of some pages, by id.
type windowPages map[uint64]uint64

// add adds rows to their pages, and ignores the rows of pages that p lacks. It returns a hash of the values that the rows
// have found.
func (p windowPages) add(rows []uint64) (found uint64) {
	for _, row := range rows {
		if value, ok := p[windowPageOf(row)]; ok {
			found += tidemill.Mix(value)
			p[windowPageOf(row)] = tidemill.Mix(value + row + 1)
		}
	}
	return found
}

// windowPagesOfRows returns the pages of rows, as far as shardOf finds their shards.
func windowPagesOfRows(rows []uint64, shardOf func(id uint64) (shard, bool)) windowPages {
	out := windowPages{}
	for _, row := range rows {
		if s, ok := shardOf(windowPageOf(row)); ok {
			out[windowPageOf(row)] = s.value[windowPageOf(row)]
		}
	}
	return out
}

// storeWindowPage replaces a page. A page counts no rows.
func (s shard) storeWindowPage(id, value uint64) { s.count[id], s.value[id] = 0, value }

// earlierRowsInRound returns the rows that precede a lane's batch in its round. They come with the grant, so no read is simulated.
func (w *World) earlierRowsInRound(l *lane, batch tidemill.Range) (rows []uint64) {
	run := l.grantedRunAtOffset(batch.First)
	share, round := run.share.ShareOfEarlierLanes(), (batch.First-run.First)/run.share.Rows
	var ranks []int64
	for i := range share.Rows {
		ranks = append(ranks, run.span.Rank+share.Rank(round*share.Rows+i))
	}
	for p, offset := range run.span.Locate(ranks) {
		if log := w.log[w.topic[p]]; offset < int64(len(log)) { // a lying disk may have lost the row
			rows = append(rows, log[offset])
		}
	}
	return rows
}
