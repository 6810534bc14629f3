package file

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/zone"
)

// timestamps of text are microseconds in UTC: nanoseconds end in the year 2262.
var timestampType = &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}

// inference gathers what the first rows say about each column.
type inference struct {
	names []string
	at    map[string]int
	cols  []evidence
	given map[string]arrow.DataType
	rows  int
}

// reading says how the texts of a column are read as its type.
type reading struct {
	mark  byte  // decimal mark; 0 means a point
	order Order // of dates
	// kept refuses what a number would change (007, 9007199254740993 as a float64): the type was
	// inferred from other rows, nobody has asked for it.
	kept  bool
	unit  string // that stands beside the numbers
	exact bool   // see OpenExact
}

// evidence counts what a column's values could be.
type evidence struct {
	values  int // that are not empty
	missing int // words for no value, such as NaN and NA
	faults  int // errors of spreadsheets, such as #DIV/0!
	bools   int

	numbers                         int // of any writing
	floats                          int // with a fraction or an exponent
	point, comma                    int // that are numbers with this decimal mark only
	eitherPoint, eitherComma        int // 1.234 and 1,234, which are numbers with both
	money, percent, grouped, spaced int
	codes, powers, huge, wide       int // what a number would not keep
	times, dayFirst, monthFirst     int
	eitherOrder                     int // 01/02/2024
	zoned                           int // times that say their offset from UTC
	odd                             int // that are none of these
	oddCodes                        int // of letters and digits, as in 12A

	samples   []string
	ambiguous string // the first value that can be read in two ways

	unit    string    // that numbers have beside them
	amounts *evidence // of these numbers without it; nil where units differ
	united  int       // how many have it

	typ   arrow.DataType // set by formats that know it
	empty bool           // there was a list without elements, which says nothing of their type
	words int            // texts of a format that tells them from numbers
	first bool           // the first value was such a text
}

// newInference returns one with a column for each of names, in their order. Several may be "": fields that are left out.
func newInference(names []string, given map[string]arrow.DataType) *inference {
	in := &inference{at: make(map[string]int), given: given, names: slices.Clone(names), cols: make([]evidence, len(names))}
	for i, n := range names {
		in.at[n] = i
	}
	return in
}

// column returns the index of the column called name, added when it is new.
func (in *inference) column(name string) int {
	i, ok := in.at[name]
	if !ok {
		i = len(in.names)
		in.at[name] = i
		in.names = append(in.names, name)
		in.cols = append(in.cols, evidence{})
	}
	return i
}

// text shows a value as text; an empty one says nothing.
func (e *evidence) text(b []byte) {
	if len(b) == 0 {
		return
	}
	e.values++
	e.sample(b)
	switch {
	case noValue(b):
		e.missing++
		return
	case noNumber(b):
		e.faults++
		return
	}
	if e.number(b) {
		return
	}
	if e.odd == e.united {
		e.amount(b)
	}
	switch lower(b) {
	case "true", "false":
		e.bools++
		return
	}
	day, isDay := parseMoment(b, DayFirst)
	month, isMonth := parseMoment(b, MonthFirst)
	e.zoned += one((isDay || isMonth) && HasOffset(b))
	switch {
	case isDay && isMonth && day.Equal(month):
		e.times++
	case isDay && isMonth:
		e.times++
		e.eitherOrder++
		e.unsure(b)
	case isDay:
		e.times++
		e.dayFirst++
	case isMonth:
		e.times++
		e.monthFirst++
	default:
		e.odd++
		if bytes.ContainsAny(b, "0123456789") && bytes.IndexByte(b, ' ') < 0 {
			e.oddCodes++
		}
	}
}

// amount shows a number that has a unit beside it, as long as all values do.
func (e *evidence) amount(b []byte) {
	rest, unit := cutUnit(b)
	if unit == "" || e.unit != "" && e.unit != unit {
		return
	}
	if e.amounts == nil {
		e.amounts, e.unit = &evidence{}, unit
	}
	if e.amounts.number(rest) {
		e.amounts.values++
		e.united++
	}
}

// settle takes the numbers of a column for it where all have the same unit beside them.
func (e *evidence) settle() {
	if e.words > 0 || e.united < 2 || e.united != e.values-e.missing || e.typ != nil {
		return
	}
	a := e.amounts
	a.values, a.missing, a.samples, a.unit = e.values, e.missing, e.samples, e.unit
	*e = *a
}

// sample keeps the first few different values.
func (e *evidence) sample(b []byte) {
	const most = 3
	if len(e.samples) == most {
		return
	}
	for _, s := range e.samples {
		if s == string(b) {
			return
		}
	}
	e.samples = append(e.samples, string(b))
}

func (e *evidence) unsure(b []byte) {
	if e.ambiguous == "" {
		e.ambiguous = string(b)
	}
}

// number counts b if it is one in some writing.
func (e *evidence) number(b []byte) bool {
	var with, other [48]byte
	p, fig, isPoint := plainNumber(with[:0], b, '.')
	c, figC, isComma := plainNumber(other[:0], b, ',')
	switch {
	case !isPoint && !isComma:
		return false
	case isPoint && isComma && !bytes.Equal(p, c):
		if bytes.IndexByte(b, ',') >= 0 {
			e.eitherComma++
		} else {
			e.eitherPoint++
		}
		e.unsure(b)
	case !isPoint:
		e.comma++
		p, fig = c, figC
	case !isComma:
		e.point++
	}
	e.numbers++
	e.money += one(fig.money)
	e.percent += one(fig.percent)
	e.grouped += one(fig.grouped)
	e.spaced += one(fig.spaced)
	e.powers += one(fig.power)
	e.codes += one(codeLike(b))
	if bytes.ContainsAny(p, ".e") {
		e.floats += one(!fig.power)
		return true
	}
	v, err := strconv.ParseInt(str(p), 10, 64)
	e.huge += one(err != nil)
	e.wide += one(v > 1<<53 || v < -1<<53)
	return true
}

func one(is bool) int {
	if is {
		return 1
	}
	return 0
}

// noNumber reports an infinity, and what spreadsheets write where a formula failed: among numbers it is a fault of its row.
func noNumber(b []byte) bool {
	switch lower(bytes.TrimLeft(b, "+-")) {
	case "inf", "infinity":
		return true
	}
	switch string(b) {
	case "#DIV/0!", "#REF!", "#VALUE!", "#NAME?", "#NUM!", "#NULL!", "#SPILL!", "#CALC!":
		return true
	}
	return false
}

// wholeNumber reports digits alone, after a sign or none.
func wholeNumber(b []byte) bool {
	for i, c := range b {
		if (c < '0' || c > '9') && !(i == 0 && (c == '-' || c == '+')) {
			return false
		}
	}
	return true
}

// typed shows that column i has values of type t; int64 gives way to float64, and any other
// contradiction leaves the first type standing.
func (in *inference) typed(i int, t arrow.DataType) {
	e := &in.cols[i]
	if e.typ == nil || widens(e.typ, t) {
		e.typ = t
	}
}

// word shows a text of a format that tells texts from numbers.
func (in *inference) word(i int, b []byte) {
	if len(b) == 0 {
		return
	}
	e := &in.cols[i]
	e.first = e.first || e.typ == nil
	e.words++
	e.text(b)
}

// ofWords is decide for a column with such texts. Many programs write numbers and booleans in quotes, but a text may be one on purpose, and
// no other row is to be lost by a guess: all values have to fit, in one writing.
func (e *evidence) ofWords() (t arrow.DataType, why string) {
	text := arrow.BinaryTypes.String
	plain := e.values - e.missing
	number := e.typ == nil || e.typ.ID() == arrow.INT64 || e.typ.ID() == arrow.FLOAT64
	switch {
	case e.typ != nil && e.typ.ID() == arrow.LIST:
		if e.first {
			return text, ""
		}
		return e.typ, ""
	case plain == 0 && e.typ != nil:
		return e.typ, ""
	case plain == 0:
		return text, ""
	case e.numbers == plain && number:
		fraction := e.floats+e.money+e.percent > 0 || e.typ != nil && e.typ.ID() == arrow.FLOAT64
		switch {
		case e.codes > 0:
			return text, "zeros or a plus in front would be lost in numbers"
		case e.huge > 0 || e.wide > 0 && fraction:
			return text, "digits would be lost in numbers"
		case e.powers > 0 && e.floats == 0:
			return text, "values such as 10e1 may be codes"
		case e.spaced > 0:
			return text, "digits in groups may be telephone numbers"
		case e.eitherComma > 0 || e.comma > 0 && (e.point+e.eitherPoint > 0 || e.typ != nil):
			return text, "nothing tells whether a comma is before the fraction"
		}
		return numberType(!fraction), ""
	case e.bools == plain && (e.typ == nil || e.typ.ID() == arrow.BOOL):
		return arrow.FixedWidthTypes.Boolean, ""
	case e.times == plain && e.typ == nil:
		if (e.dayFirst > 0) == (e.monthFirst > 0) && e.dayFirst+e.eitherOrder > 0 {
			return text, "nothing tells whether dates have the day first"
		}
		return timestampType, ""
	}
	return text, ""
}

func widens(from, to arrow.DataType) bool {
	if from.ID() == arrow.INT64 && to.ID() == arrow.FLOAT64 {
		return true
	}
	l, ok := from.(*arrow.ListType)
	m, ok2 := to.(*arrow.ListType)
	return ok && ok2 && widens(l.Elem(), m.Elem())
}

// mostly reports that n of all values make the column what they are, and the others odd cells in it:
// one among a few, or two in a hundred. Whole numbers are also what codes begin with.
func mostly(n, all int, e *evidence, atLeast int) bool {
	if n == all {
		return n > 0
	}
	return n >= atLeast && e.oddCodes == 0 && (all-n == 1 || 50*(all-n) <= all)
}

// decide returns the column's type and a word on why it is none that its values suggest.
func (e *evidence) decide() (t arrow.DataType, why string) {
	text := arrow.BinaryTypes.String
	plain := e.values - e.missing - e.faults
	fraction := e.floats+e.money+e.percent > 0
	few := 5 // numbers that one odd cell may stand among
	if fraction {
		few = 2
	}
	switch {
	case e.words > 0:
		return e.ofWords()
	case e.typ != nil:
		return e.typ, ""
	case e.empty:
		return arrow.ListOf(arrow.PrimitiveTypes.Int64), ""
	case plain == 0:
		return text, ""
	case mostly(e.numbers, plain, e, few):
		switch {
		case e.codes > 0:
			return text, "zeros or a plus in front would be lost in numbers"
		case e.huge > 0 || e.wide > 0 && fraction:
			return text, "digits would be lost in numbers"
		case e.powers > 0 && e.floats == 0:
			return text, "values such as 10e1 may be codes"
		case e.spaced == e.numbers && e.floats == 0:
			return text, "digits in groups may be telephone numbers"
		case e.point > 0 && e.comma > 0 && !mostly(max(e.point, e.comma), e.point+e.comma, e, 2):
			return text, "some values have a decimal point, others a comma"
		case fraction:
			return arrow.PrimitiveTypes.Float64, ""
		}
		return arrow.PrimitiveTypes.Int64, ""
	case mostly(e.bools, plain, e, 5):
		return arrow.FixedWidthTypes.Boolean, ""
	case mostly(e.times, plain, e, 2):
		if e.dayFirst > 0 && e.monthFirst > 0 {
			return text, "some dates have the day first, others the month"
		}
		return timestampType, ""
	}
	return text, ""
}

// hints are what the other columns and the options say about writing.
type hints struct {
	mark      byte // decimal mark, 0: not known
	order     Order
	separator byte
}

// hints gathers what the columns that leave no doubt say about those that do.
func (in *inference) hints(opts *Options, separator byte) hints {
	h := hints{mark: opts.Decimal, order: opts.Dates, separator: separator}
	var point, comma, day, month int
	for i := range in.cols {
		e := &in.cols[i]
		if t, _ := e.decide(); t.ID() == arrow.FLOAT64 || t.ID() == arrow.INT64 {
			point += e.point
			comma += e.comma
		} else if t.ID() == arrow.TIMESTAMP {
			day += e.dayFirst
			month += e.monthFirst
		}
	}
	if h.mark == 0 && (point == 0) != (comma == 0) {
		h.mark = '.'
		if comma > 0 {
			h.mark = ','
		}
	}
	if h.order == "" && (day == 0) != (month == 0) {
		h.order = DayFirst
		if month > 0 {
			h.order = MonthFirst
		}
	}
	return h
}

// reading decides how the column's texts become values of type t. ambiguity says why that cannot be told.
func (e *evidence) reading(t arrow.DataType, h hints) (r reading, ambiguity *fault) {
	r = reading{mark: '.', order: h.order}
	isNumber := arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID())
	if isNumber {
		r.unit = e.unit
	}
	switch {
	case t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DATE32:
		switch {
		case e.dayFirst > e.monthFirst:
			r.order = DayFirst
		case e.monthFirst > 0:
			r.order = MonthFirst
		case e.eitherOrder > 0 && h.order == "":
			day, _ := parseMoment([]byte(e.ambiguous), DayFirst)
			month, _ := parseMoment([]byte(e.ambiguous), MonthFirst)
			return r, &fault{what: fmt.Sprintf("%q may be %s or %s, and no other row tells", e.ambiguous, day.Format("2 January"), month.Format("2 January")), remedy: "say which with --dates dmy or --dates mdy"}
		}
	case e.numbers == 0 || !isNumber:
	case e.comma > e.point:
		r.mark = ','
	case e.point > 0:
	case h.mark != 0:
		r.mark = h.mark
	case e.eitherComma > 0 && h.separator != ',', e.eitherPoint > 0 && h.separator == ';':
		p, _, _ := plainNumber(nil, []byte(e.ambiguous), '.')
		c, _, _ := plainNumber(nil, []byte(e.ambiguous), ',')
		return r, &fault{what: fmt.Sprintf("%q may be %s or %s, and no other row tells", e.ambiguous, p, c), remedy: "say which with --decimal point or --decimal comma"}
	}
	return r, nil
}

// numberType returns the type of a column of numbers, once it is known what marks their fractions.
func (e *evidence) numberType(mark byte) arrow.DataType {
	fractions := e.floats + e.money + e.percent
	if mark == ',' {
		fractions += e.eitherComma - e.eitherPoint
	}
	return numberType(fractions == 0)
}

// schema returns that of the columns; local says which have times without a zone.
func (in *inference) schema(types []arrow.DataType, local []bool) (*arrow.Schema, error) {
	if len(in.names) == 0 {
		return nil, tidemill.Invalid("the rows have no columns", "")
	}
	fields := make([]arrow.Field, len(in.names))
	for i, n := range in.names {
		if fields[i] = (arrow.Field{Name: n, Type: types[i], Nullable: true}); local[i] {
			fields[i] = zone.Without(fields[i])
		}
	}
	return arrow.NewSchema(fields, nil), nil
}
