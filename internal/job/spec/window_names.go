package spec

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Rows that have a column with the name of a window bring that window's values, as a request may. In a stored spec, a window must
// therefore not be named like a column of the topic. Such a window gets a name of its own, as in refund_window_1, and an expression
// with the written name reads it. That expression is its alias. Like any expression, it hides the topic's column only from features.

// SeparateWindowNames gives an alias to each window that is named like a column of the topic. It also resolves the names in a statement
// that may mean a column of the topic or an expression. Call it before anything else reads the job's columns. A second call changes nothing.
func (d *Document) SeparateWindowNames(topic *arrow.Schema) {
	columns := colname.NewSet(colname.ListFromSchema(topic)...)
	d.Change(func(s *tidemill.Spec) {
		s.Columns = slices.Clone(s.Columns)
		resolveTimeColumn(s, topic)
		resolveCopies(s, columns)
		respellArguments(s, columns)
		isTaken := namesInUse(s, columns)
		for i := range len(s.Columns) {
			m := &s.Columns[i]
			isUsersHistory := m.Name == task.HistoryColumn && task.History(s) != nil
			if _, found := columns.Find(m.Name); found && m.Expr == "" && !isUsersHistory {
				renameWindow(s, i, isTaken)
			}
		}
	})
}

// respellArguments gives the columns that windows aggregate the spelling of the topic, or that of the label. Expressions ignore case,
// so SUM(Fraud * 2) would otherwise read the label fraud as an ordinary column, and hold the row's own.
func respellArguments(s *tidemill.Spec, topic colname.Set) {
	label, _ := topic.Find(s.Label.Column)
	spell := func(name string) string {
		column, found := topic.Find(name)
		switch {
		case !found, name == "", name == s.Label.Column:
			return name
		case column == label && indexOfColumn(s, s.Label.Column) < 0:
			return s.Label.Column
		}
		return column
	}
	for i := range s.Columns {
		m := &s.Columns[i]
		readLabel := windowed.DependsOnLabel(s, m)
		for _, text := range Arguments(m) {
			of := strings.TrimSuffix(*text, " IGNORE NULLS")
			spelled := spell(of)
			_, isColumn := topic.Find(of)
			if n := windowed.ParseArgument(of, s.Stream.Topic, nil); n != nil && !isColumn {
				n.Walk(func(part *expr.Node) {
					if part.Op == expr.OpColumn && spell(part.Name) != part.Name {
						part.Name = spell(part.Name)
						spelled = "(" + n.String() + ")"
					}
				})
			}
			*text = spelled + (*text)[len(of):]
		}
		if m.Within == windowed.Unbounded && !readLabel && windowed.DependsOnLabel(s, m) { // a window over the label has another default
			m.Within = cmp.Or(windowed.DefaultWindowLength(s, m), m.Within)
		}
	}
}

// Arguments returns the fields of a column that can hold the argument of an aggregate.
func Arguments(m *tidemill.MemorySpec) []*string {
	return []*string{&m.Count, &m.Sum, &m.Mean, &m.Stddev, &m.Min, &m.Max, &m.Distinct, &m.First, &m.Last, &m.Lag, &m.Since, &m.Recent}
}

// resolveCopies makes a column that names an expression, and no column of the topic, compute that expression.
func resolveCopies(s *tidemill.Spec, topic colname.Set) {
	texts := map[string]string{}
	for i := range s.Columns {
		m := &s.Columns[i]
		if n, err := expr.Parse(m.Expr, s.Stream.Topic); err == nil && n.Op == expr.OpColumn {
			m.Expr = cmp.Or(texts[n.Name], m.Expr)
		}
		if _, hides := topic.Find(m.Name); !hides {
			texts[m.Name] = m.Expr
		}
	}
}

const copyOfTimeSuffix = " (time)"

// CopyOfTime returns a column that reads the topic's column of the given name. A statement adds it if an expression is named like
// its time, because SQL prefers a column of the topic.
func CopyOfTime(name string) tidemill.MemorySpec {
	return tidemill.MemorySpec{Name: name + copyOfTimeSuffix, Expr: expr.QuoteIdentifier(name)}
}

// resolveTimeColumn makes the CopyOfTime the job's time column, if the statement means the topic's column. Otherwise it removes it.
func resolveTimeColumn(s *tidemill.Spec, topic *arrow.Schema) {
	copied, at := indexOfColumn(s, CopyOfTime(s.Time.Column).Name), indexOfColumn(s, s.Time.Column)
	if copied < 0 || at < 0 {
		return
	}
	f, found := colname.Field(topic, s.Time.Column)
	if n, err := expr.Parse(s.Columns[at].Expr, s.Stream.Topic); found && err == nil && !convertsToTime(n, f) {
		s.Time.Column = s.Columns[copied].Name
	} else {
		s.Columns = slices.Delete(s.Columns, copied, copied+1)
	}
}

// convertsToTime reports whether n says which time the values of f stand for: it reads a number or a text, or names the zone of a local time.
func convertsToTime(n *expr.Node, f arrow.Field) bool {
	reads := slices.ContainsFunc(n.Columns(), func(name string) bool { return strings.EqualFold(name, f.Name) })
	if t, _ := expr.TypeOf(f.Type); t == expr.Timestamp {
		return reads && n.Op == expr.OpZone && zone.IsLocalTimeColumn(f)
	}
	return reads && (n.Op != expr.OpExtract || n.Name == "EPOCH")
}

func indexOfColumn(s *tidemill.Spec, name string) int {
	return slices.IndexFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
}

// namesInUse returns a function that reports whether the job or its topic has a column of some name.
func namesInUse(s *tidemill.Spec, topic colname.Set) func(string) bool {
	return func(name string) bool {
		_, found := topic.Find(name)
		return found || slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return strings.EqualFold(m.Name, name) })
	}
}

// unusedName returns the first of prefix1, prefix2 and so on that is not taken.
func unusedName(prefix string, isTaken func(string) bool) string {
	for n := 1; ; n++ {
		if name := prefix + strconv.Itoa(n); !isTaken(name) {
			return name
		}
	}
}

// renameWindow gives the window s.Columns[i] an unused name, and appends its alias. A window that is already part of one
// expression needs no alias, because only that expression reads it.
func renameWindow(s *tidemill.Spec, i int, isTaken func(string) bool) {
	was := s.Columns[i].Name
	for k := range s.Columns {
		whole := &s.Columns[k]
		if whole.Expr == "" || !strings.HasPrefix(was, whole.Name+windowed.NameInfix) {
			continue
		}
		if n, err := expr.Parse(whole.Expr, s.Stream.Topic); err == nil && slices.Contains(n.Columns(), was) {
			s.Columns[i].Name = unusedName(whole.Name+windowed.NameInfix, isTaken)
			n.Walk(func(n *expr.Node) {
				if n.Op == expr.OpColumn && n.Name == was {
					n.Name = s.Columns[i].Name
				}
			})
			whole.Expr = n.String()
			return
		}
	}
	s.Columns[i].Name = unusedName(was+windowed.NameInfix, isTaken)
	s.Columns = append(s.Columns, tidemill.MemorySpec{Name: was, Expr: expr.QuoteIdentifier(s.Columns[i].Name)})
}

// separateWindowsFromLabelAndTime gives an alias to a window that is named like the time column, or like the label that it reads. The
// alias would hide that column, so the job reads it through an expression with another name.
func separateWindowsFromLabelAndTime(s *tidemill.Spec) {
	isTaken := namesInUse(s, colname.Set{})
	for i := range len(s.Columns) {
		m := s.Columns[i]
		role, copied := &s.Time.Column, CopyOfTime(m.Name)
		if m.Name == s.Label.Column && slices.Contains(windowed.InputColumns(s, &m, nil), m.Name) {
			role, copied.Name = &s.Label.Column, "label"
		}
		if m.Name == "" || m.Name != *role || m.Expr != "" {
			continue
		}
		if isTaken(copied.Name) {
			copied.Name = unusedName(copied.Name+"_", isTaken)
		}
		renameWindow(s, i, isTaken)
		*role, s.Columns = copied.Name, append(s.Columns, copied)
	}
}

// WithoutAliases returns a copy of s in which each window has the name of its alias again, and the time column its own.
func WithoutAliases(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	c.Columns = slices.Clone(s.Columns)
	for _, alias := range s.Columns {
		if at := windowed.IndexOfAliased(&c, &alias); at >= 0 {
			c.Columns[at].Name = alias.Name
			c.Columns = slices.DeleteFunc(c.Columns, func(m tidemill.MemorySpec) bool { return m.Name == alias.Name && m.Expr != "" })
		}
	}
	c.Time.Column = strings.TrimSuffix(c.Time.Column, copyOfTimeSuffix)
	c.Columns = slices.DeleteFunc(c.Columns, func(m tidemill.MemorySpec) bool { return m.Name == c.Time.Column+copyOfTimeSuffix })
	return &c
}
