package gate

import (
	"slices"
	"strings"
)

// The gate scores the rows of the topic. A model that reads a column which requests lack would give clients worse
// answers than those scores show, so it does not take over. Neither does a model without quantiles while requests ask
// for them; the caller then lists that condition like a column.

// Lacking is an event that lists the columns which each contender reads and requests lack. It replaces the last lists.
type Lacking struct {
	Newest      []string // columns of the job's own newest version
	Challengers map[int64][]string
	Rivals      map[string][]string
}

func (Lacking) event() {}

// setMissingRequestColumns stores the columns.
func (l *Line) setMissingRequestColumns(e *Lacking) {
	l.s.Lacks = strings.Join(e.Newest, ", ")
	for i := range l.s.Challengers {
		c := &l.s.Challengers[i]
		columns := e.Challengers[c.Version]
		if c.Rival != "" {
			columns = e.Rivals[c.Rival]
		}
		c.Lacks = strings.Join(columns, ", ")
	}
}

// Lacks reports whether a contender waits for a column.
func (l *Line) Lacks() bool {
	return l.s.Lacks != "" || slices.ContainsFunc(l.s.Challengers, func(c Challenger) bool { return c.Lacks != "" })
}

// Replaces reports whether the job's newest version would have to take over from a model of another source.
func (l *Line) Replaces() bool { return l.s.Outside && l.s.Serves != byNewest }

// isBlockedByMissingColumns reports whether the given predictor may not take over, because requests lack a column.
func (l *Line) isBlockedByMissingColumns(who int) bool {
	return who == byNewest && l.s.Lacks != "" && l.Replaces()
}

// missingColumnsReason describes the wait for some columns. promote holds the arguments of the command that ends it.
func missingColumnsReason(columns, promote string) string {
	return "it waits until requests have " + columns + ", or for `tidemill promote " + promote + " --why …`"
}

// describeAwaitedColumns returns a clause on the columns that a challenger waits for, or "".
func (l *Line) describeAwaitedColumns(c *Challenger) string {
	switch {
	case c.Lacks == "":
		return ""
	case c.Rival != "":
		return "; " + missingColumnsReason(c.Lacks, c.Rival+" --newest")
	}
	return "; " + missingColumnsReason(c.Lacks, l.cfg.Model+"@"+formatThousands(c.Version))
}
