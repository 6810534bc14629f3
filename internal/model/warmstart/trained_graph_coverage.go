package warmstart

import (
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// fewFound is the share of values with a stored row below which Coverage warns.
const fewFound = 0.5

// Coverage counts how many values of a topic find a row that a graph file stores.
type Coverage struct {
	plan     *feature.Plan
	work     *feature.Workspace
	features []featureCoverage // indexed by sparse field
	rows     int64
}

type featureCoverage struct {
	stored      map[uint64]bool // the keys that have a row in a table of the feature; empty if its tables have no stored rows
	found, seen int
}

// NewCoverage returns an empty Coverage. plan holds the job's features.
func (g *GraphStart) NewCoverage(plan *feature.Plan) *Coverage {
	c := &Coverage{plan: plan, work: plan.NewWorkspace(), features: make([]featureCoverage, plan.Shape().Fields)}
	for field := range c.features {
		c.features[field].stored = map[uint64]bool{}
		for t, rows := range g.keyedRowsByTable {
			for i := 0; g.uses[t][field] && i < len(rows); i++ {
				c.features[field].stored[rows[i].tableKey] = true
			}
		}
	}
	return c
}

// Add counts the values of some rows of the topic. It ignores rows from which the features cannot be computed.
func (c *Coverage) Add(rows arrow.RecordBatch) {
	var in engine.Inputs
	if c.plan.Sparse(c.work, &in, rows, c.plan.NewState()) != nil {
		return
	}
	c.rows += int64(in.N)
	for at := range in.N * in.Fields {
		f := &c.features[at%in.Fields]
		for _, id := range in.IDs[in.Offsets[at]:in.Offsets[at+1]] {
			if id != engine.NoID {
				f.seen++
			}
			if f.stored[id] {
				f.found++
			}
		}
	}
}

// Notes returns a note with the share of each feature, and a warning for each low share.
func (c *Coverage) Notes() (notes []string) {
	var shares []string
	for field, f := range c.features {
		if len(f.stored) == 0 || f.seen == 0 {
			continue
		}
		name, share := c.plan.Shape().FieldNames[field], float64(f.found)/float64(f.seen)
		shares = append(shares, fmt.Sprintf("%s %d %%", name, 100*f.found/f.seen))
		if share < fewFound {
			notes = append(notes, fmt.Sprintf("warning: few values of feature %q find a stored row, so the model treats most of them as unknown values. "+
				"Check that the column holds the values of the model's vocabulary, with the same spelling and type", name))
		}
	}
	if len(shares) == 0 {
		return nil
	}
	return append([]string{fmt.Sprintf("share of the values in %d rows of the topic that find a stored row: %s", c.rows, strings.Join(shares, ", "))}, notes...)
}
