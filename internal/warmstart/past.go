package warmstart

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/windowed"
)

// past is what a plan says of columns that remember. Pages of a group that both jobs have are carried; those of any other are made of the rows
// before the snapshot, which the caller reads (Backfill, AddPages).
type past struct {
	forgets  bool           // no page of the snapshot is carried
	backfill *windowed.Plan // of the columns whose pages are made anew; nil: none
	pages    map[int]*windowed.Pages
}

// remembered decides on pages.
func (p *Plan) remembered(from Source, to Target) {
	if p.forgets = !p.sameStream || p.to.Memory == nil; p.forgets {
		return // another stream is read one window back instead
	}
	names, all := p.to.Memory.Lacks(p.from.Memory)
	// A job with lanes has one set of pages for all partitions, and any other job a set for each.
	if len(from.Cut) > 1 && (p.from.Spec.Train.Lanes > 0) != (p.to.Spec.Train.Lanes > 0) {
		names, all = p.to.Memory.Made(), true
	}
	for i, was := range from.Cut {
		if to.Offsets && p.begin[i] > was { // rows that are passed over were never remembered
			names, all = p.to.Memory.Made(), true
		}
	}
	if p.forgets = all; len(names) == 0 {
		p.add(Carried, "what columns remember", "")
		return
	}
	s := *p.to.Spec
	s.Columns = slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return m.Expr == "" && !slices.Contains(names, m.Name) })
	var err error
	if p.backfill, err = windowed.Compile(&s, p.to.Schema, nil); err != nil { // it was compiled with the others
		p.add(Refused, "what columns remember", "%v", err)
		return
	}
	p.add(Initialised, "what "+strings.Join(names, " and ")+" remember", "it is read from the rows before the snapshot, %s back", p.backfill.Reach())
}

// Backfill returns the plan whose pages the snapshot lacks, nil where it has all. They belong to the rows before the cut at which the new job
// begins, and are given to AddPages.
func (p *Plan) Backfill() *windowed.Plan { return p.backfill }

// AddPages takes the pages that Backfill's plan has of a partition of the new job. Write writes them.
func (p *Plan) AddPages(partition int, pages *windowed.Pages) {
	if p.pages == nil {
		p.pages = map[int]*windowed.Pages{}
	}
	p.pages[partition] = pages
}

// addBackfilled adds the pages that were made anew to the shards at hand. They stand in for those of the snapshot.
func (c *converter) addBackfilled() {
	if c.p.backfill == nil {
		return
	}
	c.fresh = map[uint64]bool{}
	tables := make([]int, len(c.p.backfill.Tables()))
	for i, t := range c.p.backfill.Tables() {
		tables[i] = slices.IndexFunc(c.p.to.Layout.Tables, func(l snapshot.TableLayout) bool { return l.Name == t.Name })
	}
	for partition, pages := range c.p.pages {
		pages.Export(partition, func(table int, id uint64, page []float32) {
			s := tidemill.ShardOf(id, c.v)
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
			c.fresh[id] = true
		})
	}
}
