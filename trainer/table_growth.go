package trainer

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/jobs"
)

// A job's tables count as large when they take largeTables bytes on one parameter server, or 1/largeShare of the
// available memory. That leaves time to act, although snapshots, the judge and serving each hold further copies.
const (
	largeTables = 256 << 20
	largeShare  = 32
	rowOverhead = 24        // bytes of a row's id and of its entry in the index
	stillAfter  = time.Hour // time without a new row after which tables no longer count as growing
)

// tableGrowthMonitor watches the size of a job's tables.
type tableGrowthMonitor struct {
	most   int64     // the highest number of table rows seen so far
	grown  time.Time // when the tables first had that many rows
	warned bool      // the last call of tableGrowthMonitor.recordSizes returned a notice
}

// recordSizes records a measurement. It returns a notice if the tables have no limit, are large and have grown recently, and
// otherwise "". available is the assumed memory of a parameter server, in bytes.
func (g *tableGrowthMonitor) recordSizes(tables []snapshot.TableLayout, shards []timestampedShardRate, available int64, now time.Time) string {
	var rows, fullest, rowBytes int64
	byServer := map[string]int64{}
	for _, s := range shards {
		rows += s.Rows
		byServer[s.Owner] += s.Rows
		fullest = max(fullest, byServer[s.Owner])
	}
	if rows > g.most {
		g.most, g.grown = rows, now
	}
	for i := range tables {
		if tables[i].MaxRows > 0 { // train.max_rows applies to all tables
			return ""
		}
		rowBytes += 4*int64(tables[i].Width()) + rowOverhead
	}
	bytes := fullest * rowBytes / int64(max(1, len(tables))) // use the average row size, because servers report one row count for all tables
	if bytes == 0 || bytes < min(largeTables, available/largeShare) || now.Sub(g.grown) > stillAfter {
		return ""
	}
	return fmt.Sprintf("the job's tables grow without a limit: they hold %d rows, about %d MiB on one parameter server, and each version is a further copy. "+
		"Set train.max_rows, or limit the ids with hash.buckets or tables.NAME.expire", rows, max(1, bytes>>20))
}

// availableMemory returns the bytes that this process can still allocate, at most GOMEMLIMIT. It serves as an estimate
// of the parameter servers' memory.
func availableMemory() int64 {
	limit := debug.SetMemoryLimit(-1)
	if free, known := ram.AvailableBytes(); known {
		return min(limit, free)
	}
	return limit
}

// addTableGrowthNotice adds g's notice about growing tables, if there is one, to a new sample, and logs it.
func (r *jobRunner) addTableGrowthNotice(g *tableGrowthMonitor, s *loadSample) {
	what := g.recordSizes(r.model.Load().Layout.Tables, s.shards, availableMemory(), time.Now())
	if what != "" {
		s.notices = []jobs.Notice{{Kind: jobs.NoticeMemory, What: what}}
		if !g.warned {
			r.log.Warn("a table grows without a limit", "why", what)
		}
	}
	g.warned = what != ""
}
