package sql

import (
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// This file parses the condition in an ON clause that gives the end of a row's validity, such as p.ts < c.valid_to.

// openEndForm is an example for error messages. It shows the condition for a table in which the end of validity may be null.
const openEndForm = "(p.ts < c.valid_to OR c.valid_to IS NULL)"

// distantYear is the first year whose dates, such as 9999-12-31, are taken to mean that a row never expires.
const distantYear = 2099

// parseConditionOrNull parses a condition after an opening parenthesis. The condition may be combined by OR with a test for
// null, before or after it, as in openEndForm.
func (r *parser) parseConditionOrNull(on *relation) {
	atNullTest := func(from int) bool { return isKeywordOrSymbol(r.PeekAt(from+3), "IS") }
	before, tested := *on, operand{}
	parseNullTest := func() {
		tested = r.parseQualifiedColumn(on)
		r.Expect("IS", "write "+openEndForm)
		r.Expect("NULL", "write "+openEndForm)
	}
	if atNullTest(0) {
		parseNullTest()
		r.Expect("OR", "write "+openEndForm)
		r.parseCondition(on)
	} else {
		r.parseCondition(on)
		if !atNullTest(1) || !r.Accept("OR") {
			return
		}
		parseNullTest()
	}
	addsOnlyEnd := on.lower != before.lower && on.upper == before.upper
	if !tested.theirs || !addsOnlyEnd || !r.Is(")") {
		r.Fail(tested.at, "write "+openEndForm, "in ON, only the end of a row can be tested for null")
	}
	on.mayBeNull = identifier{tested.column, tested.at}
}

// parseEndWithDefault parses an expression such as COALESCE(c.valid_to, '9999-12-31'), starting after the opening parenthesis. It
// returns the column. The date must mean that a row never expires; see distantYear.
func (r *parser) parseEndWithDefault(on *relation) operand {
	const remedy = "write COALESCE(c.valid_to, '9999-12-31'), or " + openEndForm
	o := r.parseQualifiedColumn(on)
	r.Expect(",", remedy)
	_ = r.Accept("TIMESTAMP") || r.Accept("DATE")
	t := r.Next()
	date, _ := tidemill.ParseTime(t.Text) // invalid text gives the zero time, which the next check rejects unless the text is "infinity"
	if !o.theirs || t.Kind != expr.Text || (date.Year() < distantYear && t.Text != "infinity") {
		r.Fail(t.At, remedy, "in ON, COALESCE can only give a distant end to the rows without one")
	}
	r.Expect(")", remedy)
	on.mayBeNull = identifier{o.column, o.at}
	return o
}

// acceptMonths parses an interval of months or years, and returns the months. It returns 0 and reads nothing for another interval.
func (r *parser) acceptMonths() int {
	words, tokens := strings.Fields(r.PeekAt(1).Text), 2
	if len(words) == 1 {
		words, tokens = append(words, r.PeekAt(2).Text), 3
	}
	if len(words) != 2 {
		return 0
	}
	unit := map[string]int{"MONTH": 1, "QUARTER": 3, "YEAR": 12}[strings.TrimSuffix(strings.ToUpper(words[1]), "S")]
	n, err := strconv.ParseUint(words[0], 10, 10)
	if err != nil || n == 0 || unit == 0 {
		return 0
	}
	for range tokens {
		r.Next()
	}
	return int(n) * unit
}

// applyEnd sets l.End, the time at which a joined row stops being valid, from the ON clause. l.Time must already be set.
func (r *parser) applyEnd(l *tidemill.Lookup, on *relation) {
	b := on.lower
	if name := on.mayBeNull; name.text != "" && (b == nil || !strings.EqualFold(name.text, b.column)) {
		r.Fail(name.at, "write "+openEndForm, "in ON, only the end of a row can be tested for null")
	}
	if b == nil {
		return
	}
	l.End = tidemill.LookupEnd{Column: b.column, Months: b.months, Offset: time.Millisecond - b.inclusive(1)}
	switch {
	case l.End.Offset < 0:
		r.Fail(b.at, "compare the event's own time with the end", "a join cannot look ahead of the event's time")
	case strings.EqualFold(b.column, l.Time) && b.months == 0 && l.End.Offset <= l.Back:
		r.Fail(b.at, "add the length of a period to the end, as in p.ts < c.day + INTERVAL '1' DAY", "the time range is empty")
	}
}
