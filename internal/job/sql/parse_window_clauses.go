package sql

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// parseOverClause parses the OVER clause of an aggregate in the SELECT list.
func (r *parser) parseOverClause(s *statement, fn expr.Token, it *selectItem) {
	if !r.Accept("OVER") {
		r.Fail(fn.At, "write "+it.fn+"("+it.of.text+") OVER ("+example+")", "%s has no window: an aggregate needs an OVER clause", it.fn)
	}
	if r.Accept("(") {
		it.over = r.parseWindowDefinition(fn.At)
		return
	}
	t := r.Peek()
	r.named = append(r.named, windowReference{len(s.items), r.parseName("the window", "write OVER h, and WINDOW h AS ("+example+") at the end")})
	it.over = &window{at: t.At}
}

// parseWindowDefinition parses a window definition, up to and including its closing parenthesis.
func (r *parser) parseWindowDefinition(at int) *window {
	w := &window{at: r.Peek().At}
	if r.Is(")") {
		r.Fail(at, "write OVER ("+example+")", "the window is empty")
	}
	if r.Accept("PARTITION") {
		r.Expect("BY", "write PARTITION BY card")
		for {
			p := r.parseExpression()
			key := p.node.Name
			if p.node.Op != expr.OpColumn {
				key = "(" + p.node.String() + ")"
			}
			w.by = append(w.by, identifier{key, p.from})
			if !r.Accept(",") {
				break
			}
		}
	}
	if !r.Accept("ORDER") {
		r.Fail(r.Peek().At, "write "+example, "the window has no order")
	}
	r.Expect("BY", "write ORDER BY ts")
	p := r.parseExpression()
	if p.node.Op != expr.OpColumn {
		r.Fail(p.from, "write ORDER BY and the column with the event's time", "a window must be ordered by a column, not an expression")
	}
	w.order = identifier{p.node.Name, p.from}
	switch t := r.Peek(); {
	case r.Is("DESC"):
		r.Fail(t.At, "leave it out: a window looks back", "there is no DESC")
	case r.Is("ASC"):
		r.Next()
	case r.Is(","):
		r.Fail(t.At, "name only the event-time column", "a window can be ordered by only one column")
	case r.Is("NULLS"):
		r.Fail(t.At, "leave it out: rows without a time are in no window", "there is no NULLS FIRST or LAST")
	}
	r.parseWindowFrame(w, at)
	return w
}

// parseWindowFrame parses a window's frame, which sets how far it looks back.
func (r *parser) parseWindowFrame(w *window, at int) {
	const form = "RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW"
	t := r.Peek()
	switch {
	case r.Accept(")"):
		w.open = at + 1
		return
	case r.Is("ROWS", "UNBOUNDED") || r.Is("ROWS", "BETWEEN", "UNBOUNDED"): // the same as RANGE, because a row never sees later ones
	case r.Is("ROWS") || r.Is("GROUPS"):
		r.Fail(t.At, "write "+form, "a window's length must be a time interval, not a number of rows")
	case !r.Is("RANGE"):
		r.Fail(t.At, "write "+form, "%s is not expected here", t)
	}
	r.Next()
	between := r.Accept("BETWEEN")
	t = r.Peek()
	switch {
	case r.Accept("UNBOUNDED"):
		w.open, w.unbounded = at+1, t.At
	case r.Is("CURRENT"):
		r.Fail(t.At, "write "+form, "the window would hold only the current row")
	case r.Is("INTERVAL"):
		w.within = r.interval()
	default:
		r.Fail(t.At, "write INTERVAL '1' HOUR", "a window's length must be a time interval, not %s", t)
	}
	t = r.Peek()
	if r.Is("FOLLOWING") {
		r.Fail(t.At, "write PRECEDING", "a window cannot include future rows")
	}
	r.Expect("PRECEDING", "write "+form)
	if between {
		r.Expect("AND", "write "+form)
		r.parseWindowFrameEnd(w)
	}
	t = r.Peek()
	if r.Accept("EXCLUDE", "CURRENT", "ROW") {
		w.exclude = t.At
	} else if r.Is("EXCLUDE") {
		r.Fail(t.At, "write EXCLUDE CURRENT ROW, or leave it out", "there is no EXCLUDE %s", strings.ToUpper(r.PeekAt(1).Text))
	}
	r.Expect(")", "write "+form+")")
}

// parseWindowFrameEnd parses the end of a frame. A frame that ends where it begins holds the rows of that time.
func (r *parser) parseWindowFrameEnd(w *window) {
	t := r.Peek()
	if r.Accept("CURRENT", "ROW") {
		return
	}
	if r.Is("INTERVAL") {
		w.period = r.interval()
	}
	if w.period == 0 || !r.Accept("PRECEDING") {
		r.Fail(t.At, "write AND CURRENT ROW", "a window cannot include future rows")
	}
	if w.period != w.within {
		r.Fail(t.At, "write AND CURRENT ROW: a window over the label leaves out the labels that are newer than the label delay by itself. "+
			"For the value of one earlier time, write the same interval twice",
			"a window must end at the current row, or where it begins")
	}
}

// seasonalFrame is the frame of the value one week earlier.
const seasonalFrame = "RANGE BETWEEN INTERVAL '7' DAY PRECEDING AND INTERVAL '7' DAY PRECEDING"

// units maps the units of an interval to their durations.
var units = map[string]time.Duration{"SECOND": time.Second, "MINUTE": time.Minute, "HOUR": time.Hour, "DAY": 24 * time.Hour, "WEEK": 7 * 24 * time.Hour}

// interval reads INTERVAL '1' HOUR, also as INTERVAL 1 HOUR, INTERVAL '1 hour' and INTERVAL '1h'.
func (r *parser) interval() time.Duration {
	const form = "write INTERVAL '1' HOUR"
	r.Next()
	t := r.Next()
	if t.Kind != expr.Text && t.Kind != expr.Number {
		r.Fail(t.At, form, "an interval is a number and its unit, not %s", t)
	}
	if d, err := timetext.ParseDuration(t.Text); err == nil && d > 0 && d%time.Second == 0 {
		return d
	}
	words := strings.Fields(t.Text)
	at := t.At
	if len(words) == 1 {
		u := r.Next()
		if u.Kind != expr.Word {
			r.Fail(u.At, form, "the interval has no unit")
		}
		words, at = append(words, u.Text), u.At
	}
	if len(words) != 2 {
		r.Fail(t.At, form, "an interval is a number and its unit")
	}
	unit := strings.TrimSuffix(strings.ToUpper(words[1]), "S")
	by, known := units[unit]
	switch {
	case unit == "YEAR":
		r.Fail(at, "write INTERVAL '365' DAY", "a year has no fixed length")
	case unit == "MONTH" || unit == "QUARTER":
		r.Fail(at, "write INTERVAL '30' DAY", "a %s has no fixed length", strings.ToLower(unit))
	case !known:
		r.Fail(at, "use SECOND, MINUTE, HOUR, DAY or WEEK", "unknown unit %s", words[1])
	}
	n := 0
	for _, c := range words[0] {
		if c < '0' || c > '9' || n > 1_000_000 {
			r.Fail(t.At, form, "%s is not a valid whole number of units", words[0])
		}
		n = 10*n + int(c-'0')
	}
	if n == 0 {
		r.Fail(t.At, form, "the interval is zero")
	}
	return time.Duration(n) * by
}

// namedWindows parses the list of named windows after WINDOW.
func (r *parser) namedWindows(s *statement) {
	for {
		n := r.parseName("the window", "write WINDOW h AS ("+example+")")
		if s.windows[strings.ToLower(n.text)] != nil {
			r.Fail(n.at, "give one of them another name", "window %s is already defined", n.text)
		}
		r.Expect("AS", "write WINDOW h AS ("+example+")")
		r.Expect("(", "write WINDOW h AS ("+example+")")
		s.windows[strings.ToLower(n.text)] = r.parseWindowDefinition(n.at)
		if !r.Accept(",") {
			return
		}
	}
}

// resolveWindows links items to the named windows that they use, and checks that all windows are ordered by the same column.
func (r *parser) resolveWindows(s *statement) {
	for _, ref := range r.named {
		w := s.windows[strings.ToLower(ref.name.text)]
		if w == nil {
			names := slices.Sorted(maps.Keys(s.windows))
			remedy := "add WINDOW " + expr.QuoteIdentifier(ref.name.text) + " AS (" + example + ")"
			if near := tidemill.Nearest(ref.name.text, names); near != "" {
				remedy = "did you mean " + near + "?"
			}
			r.Fail(ref.name.at, remedy, "there is no window %s", ref.name.text)
		}
		s.items[ref.item].over = w
	}
	var order identifier
	for _, it := range s.items {
		if it.over == nil {
			continue
		}
		if it.operand && it.fn == "LAG" && it.of.text == it.over.order.text {
			r.Fail(it.at, sinceForm, "the time of the row before cannot be part of an expression")
		}
		if it.fn == since && !strings.EqualFold(it.newest.text, it.over.order.text) {
			r.Fail(it.newest.at, fmt.Sprintf("write EXTRACT(EPOCH FROM %[1]s) - LAG(EXTRACT(EPOCH FROM %[1]s)) OVER h", expr.QuoteIdentifier(it.newest.text)),
				"LAG takes no time other than %s, which orders the window", expr.QuoteIdentifier(it.over.order.text))
		}
		switch {
		case s.into && !it.estimate, it.fn == "LAG", it.fn == since: // an exact window needs no bound, and LAG keeps only a few rows
		case it.over.unbounded > 0:
			r.Fail(it.over.unbounded, "write RANGE BETWEEN INTERVAL '7' DAY PRECEDING, or as far as it matters", "a window without a bound would keep every row forever")
		case it.over.open > 0:
			r.Fail(it.over.open-1, "add RANGE BETWEEN INTERVAL '1' HOUR PRECEDING AND CURRENT ROW", "this window has no bound")
		}
		switch history := measures[it.fn] == tidemill.MeasureRecent; {
		case history && it.over.exclude == 0:
			r.Fail(it.over.at, "add EXCLUDE CURRENT ROW at the end of the window", "a history holds the values before the row, and this window includes the row")
		case history && it.newest.text != it.over.order.text:
			r.Fail(it.newest.at, "write "+expr.QuoteIdentifier(it.over.order.text), "a history is ordered by the time of its window")
		}
		if order.text != "" && it.over.order.text != order.text {
			r.Fail(it.over.order.at, "order all by "+order.text, "the windows are ordered by different columns")
		}
		order = it.over.order
	}
}
