package trainer

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// A notice is raised while tables without a limit are large on one server and grow.
func TestGrowthNotice(t *testing.T) {
	var g tableGrowthMonitor
	now := time.Unix(0, 0)
	for _, c := range []struct {
		name                     string
		a, b, maxRows, available int64 // a and b are the numbers of rows on two servers; a row takes 64 bytes
		later                    time.Duration
		notice                   bool
	}{
		{"empty, without memory", 0, 0, 0, 0, 0, false},
		{"small", 100_000, 0, 0, 1 << 30, 0, false},
		{"large for the memory", 600_000, 0, 0, 1 << 30, 0, true},
		{"spread over two servers", 3e6, 3e6, 0, math.MaxInt64, 0, false},
		{"large", 5e6, 3e6, 0, math.MaxInt64, 0, true},
		{"limited", 5e6, 4e6, 1e9, 1 << 30, 0, false},
		{"no new rows for a minute", 5e6, 4e6, 0, math.MaxInt64, time.Minute, true},
		{"no new rows for hours", 5e6, 4e6, 0, math.MaxInt64, 2 * time.Hour, false},
		{"growing again", 5e6, 4e6 + 1, 0, math.MaxInt64, 0, true},
	} {
		now = now.Add(c.later)
		tables := []snapshot.TableLayout{{TableSpec: tidemill.TableSpec{Dim: 10, MaxRows: c.maxRows}}}
		shards := []timestampedShardRate{{ShardRate: jobs.ShardRate{Owner: "a", Rows: c.a}}, {ShardRate: jobs.ShardRate{Owner: "b", Rows: c.b}}}
		if got := g.recordSizes(tables, shards, c.available, now); strings.Contains(got, "train.max_rows") != c.notice {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}
