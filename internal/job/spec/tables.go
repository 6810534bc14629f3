package spec

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// checkTables checks the job's per-table settings.
func (c *checker) checkTables() {
	for _, name := range slices.Sorted(maps.Keys(c.s.Tables)) {
		t, path := c.s.Tables[name], "tables."+name
		c.tableExists(path, name)
		if _, ok := quant.Parse(t.Values); !ok {
			c.addProblem(path+".values", suggestValidName(t.Values, quant.FormatNames()), "unknown values %q", t.Values)
		}
		if e := t.Expire; e != (tidemill.Expiry{}) {
			c.requireAtLeast(path+".expire.every", e.Every, 1000)
			c.requireInRange(path+".expire.uses", e.Uses, 0, 1<<20)
		}
		a, path := t.Admit, path+".admit"
		switch {
		case a.After != 0 && a.Probability != 0:
			c.addProblem(path, "leave one of them out", "%s has both after and probability", path)
		case a.Probability != 0 && !(a.Probability > 0 && a.Probability < 1):
			c.addProblem(path+".probability", "give a share such as 0.1", "%s.probability must be above 0 and below 1, not %s", path, numtext.Exact(a.Probability))
		case a.After != 0:
			c.requireInRange(path+".after", a.After, 2, 255)
		}
		if a.Counters != 0 && a.After == 0 {
			c.addProblem(path+".counters", "leave it out, or set after", "%s.counters has no meaning without after", path)
		} else if a.Counters != 0 && (a.Counters < 1<<10 || a.Counters > 1<<32) {
			c.addProblem(path+".counters", "", "%s.counters must be %d to %d, not %d", path, 1<<10, 1<<32, a.Counters)
		}
	}
}

// tableExists checks that the architecture has the named table. A graph is not checked, because only its file lists its
// tables.
func (c *checker) tableExists(path, name string) {
	has := tableNames(c.s.Architecture.Kind)
	if has == nil || slices.Contains(has, name) {
		return
	}
	remedy := "it has " + strings.Join(has, " and ")
	if near := tidemill.Nearest(name, has); near != "" {
		remedy = "did you mean " + near + "?"
	}
	c.addProblem(path, remedy, "kind %s has no table %s", c.s.Architecture.Kind, name)
}
