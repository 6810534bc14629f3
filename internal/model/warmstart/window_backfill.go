package warmstart

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// windowCarryOverPlan is the part of a Plan that covers windowed aggregates. Aggregates with the same key and time bucket form a
// group, whose state is stored in pages (package windowed). The pages of a group that both jobs have are carried over.
// Other groups are backfilled from the rows before the snapshot, which the caller reads (see WindowsToBackfill and AddBackfilledPages).
type windowCarryOverPlan struct {
	dropPages bool           // whether all of the snapshot's state for windowed aggregates is dropped
	backfill  *windowed.Plan // plan of the aggregates that must be backfilled; nil if there are none
	pages     map[int]*windowed.Pages
}

// planWindows decides which windowed aggregates are carried over and which are backfilled.
func (p *Plan) planWindows(from Source, to TargetJob) {
	if p.dropPages = p.to.Memory == nil || (!p.sameStream && p.readFrom == nil); p.dropPages {
		return // the job fills any aggregates by starting one window earlier
	}
	names, all := p.to.Memory.Lacks(p.from.Memory)
	// A job that merges its partitions into one log (train.lanes > 0) has one state of the windowed aggregates for all
	// partitions. Any other job has one per partition.
	wasMerged := p.from.Spec.Train.Lanes > 0
	isUnfit := len(from.Cut) > 1 && wasMerged != (p.to.Spec.Train.Lanes > 0)
	if !p.sameStream {
		isUnfit = (len(from.Cut) > 1 && !wasMerged) || len(p.changedColumns()) > 0
	}
	for i, was := range from.Cut { // the snapshot's aggregates do not include the rows that the new job skips
		isUnfit = isUnfit || (p.sameStream && to.Offsets && p.begin[i] > was)
	}
	if isUnfit {
		names, all = p.to.Memory.Made(), true
	}
	p.dropPages = all
	if len(names) == 0 {
		why := ""
		if !p.sameStream {
			why = "they hold the rows of topic " + from.Topic + " up to " + formatTime(to.Seam.Newest)
		}
		p.addDecision(jobs.Carried, "windowed aggregates", "%s", why)
		return
	}
	s := *p.to.Spec
	s = *windowed.FilterAggregates(&s, func(m *tidemill.MemorySpec) bool { return slices.Contains(names, m.Name) })
	var err error
	if p.backfill, err = windowed.Compile(&s, p.to.Schema, nil); err != nil { // not expected, because the full spec has already compiled
		p.addDecision(jobs.Refused, "windowed aggregates", "%v", err)
		return
	}
	what := "windowed aggregates " + strings.Join(names, ", ")
	if !p.sameStream {
		if why := to.Seam.whyHistoryFails(from.Topic, p.backfill); why != "" {
			p.addDecision(jobs.Dropped, what, "they lack the rows up to %s, because %s", formatTime(to.Seam.Newest), why)
			return
		}
	}
	p.addDecision(jobs.Initialised, what, "computed from the rows of the last %s before the snapshot", p.backfill.Reach())
}

// WindowsToBackfill returns the plan of the windowed aggregates that the snapshot lacks, or nil if it has them all. The caller
// computes their pages from the rows before the new job's starting cut, and passes them to AddBackfilledPages.
func (p *Plan) WindowsToBackfill() *windowed.Plan { return p.backfill }

// AddBackfilledPages supplies the backfilled state of the windowed aggregates for one partition of the new job. Plan.Write
// includes it in the snapshot.
func (p *Plan) AddBackfilledPages(partition int, pages *windowed.Pages) {
	if p.pages == nil {
		p.pages = map[int]*windowed.Pages{}
	}
	p.pages[partition] = pages
}

// addBackfilledPages adds the backfilled pages to the shards being converted. They replace the snapshot's pages with the
// same ids.
func (c *converter) addBackfilledPages() {
	if c.p.backfill == nil {
		return
	}
	c.backfilled = map[uint64]bool{}
	tables := make([]int, len(c.p.backfill.Tables()))
	for i, t := range c.p.backfill.Tables() {
		tables[i] = slices.IndexFunc(c.p.to.Layout.Tables, func(l snapshot.TableLayout) bool { return l.Name == t.Name })
	}
	for partition, pages := range c.p.pages {
		pages.Export(partition, func(table int, id uint64, page []float32) {
			s := tidemill.ShardOf(id, c.newShards)
			if s < c.lo || s >= c.hi {
				return
			}
			to := tables[table]
			l := c.p.to.Layout.Tables[to]
			row := make([]float32, l.Width())
			copy(l.Weight(row), page)
			c.p.to.Sparse[to].Init(l.StateOf(row), page)
			out := &c.shards[s-c.lo]
			out.ids[to], out.rows[to] = append(out.ids[to], id), append(out.rows[to], row...)
			c.backfilled[id] = true
		})
	}
}
