package file

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// # Rarer values
//
// Rows of JSON may have 4,096 different fields, whose names have up to 4,096 bytes each and 512 KiB together.
//
// A date column accepts timestamps. Two kinds of column never widen to floats: the one that --key partitions the topic by, and one of
// integers above 2⁵³, which would lose digits.
//
//	cell of a workbook                           is read as
//	a date, with or without a time               a local time. An existing column of instants takes it as UTC
//	a duration such as [h]:mm, or a time of day  a number of days: 36:00 is 1.5
//	a percentage                                 a fraction: 20% is 0.2. In CSV, 20% is 20. Both are converted for a topic that began
//	                                             with the other
//	merged cells                                 their value in each row and column. Titles and headings are not repeated sideways
//	a formula                                    its stored result. Libraries such as openpyxl store none: such a cell is refused, so
//	                                             open the workbook in a spreadsheet program and save it. Above the header and in the last
//	                                             row it is a missing value, with a notice
//
// A body over HTTP is read about ten times faster if it has only the topic's columns in their exact spelling, numbers with a decimal point,
// and dates that begin with the year.
//
// In Parquet and Arrow, the first batch of rows decides two types. Decimals with more than 15 digits before the point get the type that
// they would have in CSV, if a float would round one of them. Bytes are text if all are UTF-8 without control characters, as in Parquet's
// JSON type and unannotated strings. A later value that does not fit is refused. A struct stays one column if the topic has it as one.
//
// A list of objects in JSON is stored as its text if its objects have so few members in common that the lists of members would be over 16
// times larger.

// timestampType is the type of times parsed from text. It uses microseconds in UTC, because nanosecond timestamps end
// in the year 2262.
var timestampType = &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}

// typeInference collects evidence about each column's type from the first rows.
type typeInference struct {
	names []string
	at    map[string]int
	cols  []columnTypeEvidence
	given map[string]arrow.DataType
	rows  int

	nameBytes int // total length of the names that were added by column
}

// A parseSettings holds the settings for parsing a column's text values.
type parseSettings struct {
	mark  byte  // decimal mark; 0 means a point
	order Order // order of day and month in dates
	// lossless rejects values that the numeric type would alter, such as 007, or 9007199254740993 as a float64. It is
	// set if the type was inferred, not declared.
	lossless bool
	widened  bool     // the column has held only whole numbers, which may be codes
	unit     string   // unit of the column's numbers, such as kg or €; "" if there is none
	bareUnit string   // unit of the numbers that are written without one; "" means unit
	times    timeKind // the kind of times that the column accepts
	exact    bool     // accept only unambiguous machine formats; see OpenWithKnownSchema

	convertTo baseUnit      // unit to which a log's values are converted; "" for none
	offsets   *zone.Offsets // Options.Offsets
}

// columnTypeEvidence counts how many of a column's values fit each candidate type.
type columnTypeEvidence struct {
	values  int // number of non-empty values
	missing int // number of missing-value markers, such as NaN and NA
	faults  int // number of infinities and spreadsheet errors, such as #DIV/0!
	bools   int

	numbers                  int // number of values that are numbers in any notation
	floats                   int // count of numbers with a fraction or an exponent
	point, comma             int // counts of values that parse only if the decimal mark is a point, and only if it is a comma
	eitherPoint, eitherComma int // counts of values such as 1.234 and 1,234, which are numbers with either decimal mark
	money, percent, spaced   int
	// counts of values that a numeric type would alter: codes such as 007, forms such as 10e1, integers beyond int64,
	// and integers beyond 2⁵³
	codes, powers, huge, wide   int
	times, dayFirst, monthFirst int
	eitherOrder                 int // number of dates that fit both orders, such as 01/02/2024
	zoned                       int // number of times that state their offset from UTC
	odd                         int // number of values that are not numbers, booleans or times
	oddCodes                    int // number of text values that look like codes: they contain digits and no space, such as 12A

	// mayBeText is set if the column has no declared type, or is declared as text. Its counts then stop once they show
	// that it is text.
	mayBeText bool

	samples   []string
	ambiguous string // the first value that can be read in two ways

	unit         string              // unit of the first number that has one, such as kg or €
	mixedSymbols bool                // whether the numbers have symbols that cannot be converted, such as $ and ¥
	bare         int                 // number of numbers other than 0 that have no symbol
	amounts      *columnTypeEvidence // evidence for the numbers without their unit; nil if no value has a unit
	withUnit     int                 // number of values that are followed by the column's unit

	typ   arrow.DataType // type that the format itself states, as JSON does; nil otherwise
	empty bool           // whether an empty list was seen, whose element type is unknown
	words int            // number of string values, in a format that distinguishes strings from numbers
	first bool           // whether a string value came before any typed value
	other bool           // whether a list of lists was seen, which is stored as its JSON text

	base64   numtext.Base64Detector
	quantity unitEvidence
}

// newTypeInference returns an inference with one column for each of names, in order. Several names may be "", for fields
// that are ignored.
func newTypeInference(names []string, given map[string]arrow.DataType) *typeInference {
	in := &typeInference{at: make(map[string]int), given: given, names: slices.Clone(names), cols: make([]columnTypeEvidence, len(names))}
	for i, n := range names {
		in.at[n] = i
	}
	return in
}

// findOrAddColumn returns the index of the named column, and adds the column if it is new.
func (in *typeInference) findOrAddColumn(name string) int {
	i, ok := in.at[name]
	if !ok {
		i = len(in.names)
		in.at[name] = i
		in.nameBytes += len(name)
		in.names = append(in.names, name)
		in.cols = append(in.cols, columnTypeEvidence{})
	}
	return i
}

// addText adds a text value to the evidence. Empty values are ignored.
func (e *columnTypeEvidence) addText(b []byte) {
	if len(b) == 0 {
		return
	}
	e.values++
	e.addSampleValue(b)
	if e.mayBeText && e.oddCodes > 0 && e.odd > e.withUnit {
		return // the column is text, whatever follows; see mostly and columnTypeEvidence.resolveUnit
	}
	if e.addIfPlainNumber(b) {
		return
	}
	switch {
	case isMissingValueMarker(b):
		e.missing++
		return
	case isInfinityOrFormulaError(b):
		e.faults++
		return
	}
	hasClock := bytes.IndexByte(b, ':') >= 0 // such a text is no number, with or without a unit
	if !hasClock && e.addIfNumber(b) {
		return
	}
	if !hasClock && e.odd == e.withUnit {
		e.addNumberWithUnit(b)
	}
	switch lowercaseShortWord(b) {
	case "true", "false":
		e.bools++
		return
	}
	day, isDay := parseDateTime(b, DayFirst)
	month, isMonth := day, isDay
	if isDigit(b[0]) { // the order applies only to dates of three numbers
		month, isMonth = parseDateTime(b, MonthFirst)
	}
	e.zoned += boolToInt((isDay || isMonth) && HasZoneOrUTCOffset(b))
	switch {
	case isDay && isMonth && day.Equal(month):
		e.times++
	case isDay && isMonth:
		e.times++
		e.eitherOrder++
		e.recordAmbiguousValue(b)
	case isDay:
		e.times++
		e.dayFirst++
	case isMonth:
		e.times++
		e.monthFirst++
	default:
		e.odd++
		if hasDigit(b) && bytes.IndexByte(b, ' ') < 0 {
			e.oddCodes++
		}
	}
}

// addIfPlainNumber is a fast path of columnTypeEvidence.addIfNumber for forms such as -12 and 0.25. It returns false for all others.
func (e *columnTypeEvidence) addIfPlainNumber(b []byte) bool {
	if v, ok := parseIntFast(b); ok && len(b) <= 15 {
		e.numbers++
		e.bare += boolToInt(v != 0)
		return true
	}
	whole, fraction, _ := bytes.Cut(b, []byte{'.'})
	if _, ok := parseIntFast(whole); !ok || len(fraction) == 0 {
		return false
	}
	for _, c := range fraction {
		if !isDigit(c) {
			return false
		}
	}
	e.numbers++
	e.bare += boolToInt(hasNonzeroDigit(b))
	e.floats++
	if len(fraction) == 3 && len(bytes.TrimPrefix(whole, []byte{'-'})) <= 3 { // the digits may be a group of thousands
		e.eitherPoint++
		e.recordAmbiguousValue(b)
	} else {
		e.point++
	}
	return true
}

func hasNonzeroDigit(b []byte) bool {
	return slices.ContainsFunc(b, func(c byte) bool { return c >= '1' && c <= '9' })
}

// addNumberWithUnit counts b as evidence for a numeric column if it is a number with a unit, such as 5 kg, that can be converted to
// the unit of the earlier values.
func (e *columnTypeEvidence) addNumberWithUnit(b []byte) {
	rest, unit := cutUnit(b)
	if unit == "" || !canConvertUnit(unit, cmp.Or(e.unit, unit)) {
		return
	}
	if e.amounts == nil {
		e.amounts = &columnTypeEvidence{}
	}
	if e.amounts.addIfNumber(rest) {
		e.unit = cmp.Or(e.unit, unit)
		from, to := unitSizes(unit, e.unit)
		e.amounts.floats += boolToInt(from != to) // a converted number may have a fraction
		e.amounts.values++
		e.withUnit++
	}
}

// resolveUnit treats the column as numeric if all its values are numbers with units of one family.
func (e *columnTypeEvidence) resolveUnit() {
	if e.words > 0 || e.withUnit < 2 || e.withUnit != e.values-e.missing || e.typ != nil {
		return
	}
	a := e.amounts
	a.values, a.missing, a.samples, a.unit = e.values, e.missing, e.samples, e.unit
	*e = *a
}

// addSampleValue records b if it is among the column's first few distinct values.
func (e *columnTypeEvidence) addSampleValue(b []byte) {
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

func (e *columnTypeEvidence) recordAmbiguousValue(b []byte) {
	if e.ambiguous == "" {
		e.ambiguous = string(b)
	}
}

// addIfNumber reports whether b is a number in any notation, and if so adds it to the evidence for the column's type.
func (e *columnTypeEvidence) addIfNumber(b []byte) bool {
	if !slices.ContainsFunc(b, func(c byte) bool { return isDigit(c) || c == 0xEF }) { // full-width digits begin with 0xEF
		return false
	}
	var with, other [48]byte
	p, fig, isPoint := appendPlainNumber(with[:0], b, '.')
	c, figC, isComma := appendPlainNumber(other[:0], b, ',')
	switch {
	case !isPoint && !isComma:
		return false
	case isPoint && isComma && !bytes.Equal(p, c):
		if bytes.IndexByte(b, ',') >= 0 {
			e.eitherComma++
		} else {
			e.eitherPoint++
		}
		e.recordAmbiguousValue(b)
	case !isPoint:
		e.comma++
		p, fig = c, figC
	case !isComma:
		e.point++
	}
	e.numbers++
	if fig.symbol != "" {
		e.unit = cmp.Or(e.unit, fig.symbol)
		e.mixedSymbols = e.mixedSymbols || !canConvertUnit(fig.symbol, e.unit)
	} else {
		e.bare += boolToInt(hasNonzeroDigit(p))
	}
	e.money += boolToInt(fig.money)
	e.percent += boolToInt(fig.percent)
	e.spaced += boolToInt(fig.spaced)
	e.powers += boolToInt(fig.power)
	e.codes += boolToInt(isDigitIdentifier(b))
	if bytes.ContainsAny(p, ".e") {
		e.floats += boolToInt(!fig.power)
		return true
	}
	v, err := strconv.ParseInt(unsafeString(p), 10, 64)
	e.huge += boolToInt(err != nil)
	e.wide += boolToInt(v > 1<<53 || v < -1<<53)
	return true
}

func boolToInt(is bool) int {
	if is {
		return 1
	}
	return 0
}

// isInfinityOrFormulaError reports whether b is an infinity or a spreadsheet's formula error. In a numeric column, such a value makes
// its row bad.
func isInfinityOrFormulaError(b []byte) bool {
	if IsInfinity(b) {
		return true
	}
	switch string(b) {
	case "#DIV/0!", "#REF!", "#VALUE!", "#NAME?", "#NUM!", "#NULL!", "#SPILL!", "#CALC!":
		return true
	}
	return false
}

var farTime = regexp.MustCompile(`^[+-]\d{6,9}-\d\d-\d\d[TZ]`)

// IsInfinity reports whether b is a word for infinity, or a time with a year of six digits or more. Debezium writes such
// times for infinite ones.
func IsInfinity(b []byte) bool {
	if len(b) >= len("+100000-01-01") && (b[0] == '+' || b[0] == '-') {
		return farTime.Match(b)
	}
	word := lowercaseShortWord(bytes.TrimLeft(b, "+-"))
	return word == "inf" || word == "infinity" || string(b) == "POSITIVE_INFINITY" || string(b) == "NEGATIVE_INFINITY"
}

// isIntegerText reports whether b consists only of digits, after an optional sign.
func isIntegerText(b []byte) bool {
	for i, c := range b {
		if (c < '0' || c > '9') && !(i == 0 && (c == '-' || c == '+')) {
			return false
		}
	}
	return true
}

// addTypedValue records that column i has a value of type t. int64 is widened to float64, and lists of different
// kinds are lists of texts. For any other conflict, the first type is kept.
func (in *typeInference) addTypedValue(i int, t arrow.DataType) {
	e := &in.cols[i]
	switch {
	case e.typ == nil || canWidenType(e.typ, t):
		e.typ = t
	case t.ID() == arrow.LIST && e.typ.ID() == arrow.LIST && !canWidenType(t, e.typ) && !arrow.TypeEqual(t, e.typ):
		e.typ = arrow.ListOf(arrow.BinaryTypes.String)
	}
}

// addString records a string value of column i, for a format that distinguishes strings from numbers.
func (in *typeInference) addString(i int, b []byte) {
	if len(b) == 0 {
		return
	}
	e := &in.cols[i]
	e.first = e.first || e.typ == nil
	e.words++
	e.base64.Add(b)
	e.quantity.add(b)
	e.addText(b)
}

// typeOfQuotedColumn returns the type of a column that has quoted string values, as in JSON. Many programs quote numbers and
// booleans, but a string may also be intentional. A wrong guess would lose rows, so the column gets a type other than
// text only if all values fit that type in one notation.
func (e *columnTypeEvidence) typeOfQuotedColumn() (t arrow.DataType, why string) {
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
		case e.hasMixedUnits():
			return text, mixedUnitsReason
		case e.codes > 0:
			return text, "leading zeros or a leading plus would be lost in numbers"
		case e.huge > 0 || e.wide > 0 && fraction:
			return text, "digits would be lost in numbers"
		case e.powers > 0 && e.floats == 0:
			return text, "values such as 10e1 may be codes"
		case e.spaced > 0:
			return text, "digits in groups may be telephone numbers"
		case e.eitherComma > 0 || e.comma > 0 && (e.point+e.eitherPoint > 0 || e.typ != nil):
			return text, "a comma could be a decimal mark or a thousands separator"
		}
		return int64OrFloat64Type(!fraction), ""
	case e.bools == plain && (e.typ == nil || e.typ.ID() == arrow.BOOL):
		return arrow.FixedWidthTypes.Boolean, ""
	case e.times > 0 && e.times == plain-e.faults && e.typ == nil: // an infinite time is a missing value
		if (e.dayFirst > 0) == (e.monthFirst > 0) && e.dayFirst+e.eitherOrder > 0 {
			return text, "dates could have the day or the month first"
		}
		return timestampType, ""
	}
	return text, ""
}

const mixedUnitsReason = "the values have different currencies or units"

// hasMixedUnits reports whether the numbers cannot be converted to one unit. Beside 20%, a number such as 0.2 has two meanings.
func (e *columnTypeEvidence) hasMixedUnits() bool {
	return e.mixedSymbols || (e.percent > 0 && e.bare > 0)
}

func canWidenType(from, to arrow.DataType) bool {
	if from.ID() == arrow.INT64 && to.ID() == arrow.FLOAT64 {
		return true
	}
	l, ok := from.(*arrow.ListType)
	m, ok2 := to.(*arrow.ListType)
	return ok && ok2 && canWidenType(l.Elem(), m.Elem())
}

// enoughValuesFitType reports whether enough of a column's values fit a type to give the column that type. The arguments n and all
// count the values that fit and all values. If n is atLeast or more, one outlier or 2 % of the values are tolerated. No
// outlier is tolerated if some values look like codes, because codes often begin as plain integers.
func enoughValuesFitType(n, all int, e *columnTypeEvidence, atLeast int) bool {
	if n == all {
		return n > 0
	}
	return n >= atLeast && e.oddCodes == 0 && (all-n == 1 || 50*(all-n) <= all)
}

// chooseType returns the column's type. If the values look like numbers or times but the type is text, why gives the
// reason.
func (e *columnTypeEvidence) chooseType() (t arrow.DataType, why string) {
	text := arrow.BinaryTypes.String
	plain := e.values - e.missing - e.faults
	fraction := e.floats+e.money+e.percent > 0
	few := 5 // minimum count of numbers for one outlier to be tolerated
	if fraction {
		few = 2
	}
	switch {
	case e.other && (e.typ == nil || e.typ.ID() == arrow.LIST):
		return text, "lists of lists are stored as JSON"
	case e.words > 0:
		return e.typeOfQuotedColumn()
	case e.huge > 0 && arrow.TypeEqual(e.typ, arrow.PrimitiveTypes.Int64):
		return text, "digits would be lost in numbers"
	case e.huge > 0 && arrow.TypeEqual(e.typ, arrow.ListOf(arrow.PrimitiveTypes.Int64)):
		return arrow.ListOf(text), "digits would be lost in numbers"
	case e.typ != nil:
		return e.typ, ""
	case e.empty:
		return arrow.ListOf(arrow.PrimitiveTypes.Int64), ""
	case plain == 0:
		return text, ""
	case enoughValuesFitType(e.numbers, plain, e, few):
		switch {
		case e.hasMixedUnits():
			return text, mixedUnitsReason
		case e.codes > 0:
			return text, "leading zeros or a leading plus would be lost in numbers"
		case e.huge > 0 || e.wide > 0 && fraction:
			return text, "digits would be lost in numbers"
		case e.powers > 0 && e.floats == 0:
			return text, "values such as 10e1 may be codes"
		case e.spaced == e.numbers && e.floats == 0:
			return text, "digits in groups may be telephone numbers"
		case e.point > 0 && e.comma > 0 && !enoughValuesFitType(max(e.point, e.comma), e.point+e.comma, e, 2):
			return text, "some values have a decimal point, others a comma"
		case fraction:
			return arrow.PrimitiveTypes.Float64, ""
		}
		return arrow.PrimitiveTypes.Int64, ""
	case enoughValuesFitType(e.bools, plain, e, 5):
		return arrow.FixedWidthTypes.Boolean, ""
	case enoughValuesFitType(e.times, plain, e, 2):
		if e.dayFirst > 0 && e.monthFirst > 0 {
			return text, "some dates have the day first, others the month"
		}
		return timestampType, ""
	}
	return text, ""
}

// numberAndDateHints holds the notation of numbers and dates as implied by the options and the other columns.
type numberAndDateHints struct {
	mark      byte // decimal mark; 0 if it is unknown
	order     Order
	separator byte
	offsets   *zone.Offsets
}

// inferNotation derives the decimal mark and the date order from the unambiguous columns, for use in the ambiguous ones.
func (in *typeInference) inferNotation(opts *Options, separator byte) numberAndDateHints {
	h := numberAndDateHints{mark: opts.Decimal, order: opts.Dates, separator: separator, offsets: opts.Offsets}
	var point, comma, day, month int
	for i := range in.cols {
		e := &in.cols[i]
		if t, _ := e.chooseType(); t.ID() == arrow.FLOAT64 || t.ID() == arrow.INT64 {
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

// parseSettingsFor returns the settings for parsing the column's text as type t. If the notation of numbers or dates cannot be
// determined, the second result describes the ambiguity.
func (e *columnTypeEvidence) parseSettingsFor(t arrow.DataType, h numberAndDateHints) (r parseSettings, ambiguity *recordError) {
	r = parseSettings{mark: '.', order: h.order, offsets: h.offsets}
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
			day, _ := parseDateTime([]byte(e.ambiguous), DayFirst)
			month, _ := parseDateTime([]byte(e.ambiguous), MonthFirst)
			return r, &recordError{what: fmt.Sprintf("%q may be %s or %s, and no other row resolves the ambiguity", e.ambiguous, day.Format("2 January"), month.Format("2 January")), remedy: "choose with --dates dmy or --dates mdy"}
		}
	case e.numbers == 0 || !isNumber:
	case e.comma > e.point:
		r.mark = ','
	case e.point > 0:
	case h.mark != 0:
		r.mark = h.mark
	case e.eitherComma > 0 && h.separator != ',', e.eitherPoint > 0 && h.separator == ';':
		p, _, _ := appendPlainNumber(nil, []byte(e.ambiguous), '.')
		c, _, _ := appendPlainNumber(nil, []byte(e.ambiguous), ',')
		return r, &recordError{what: fmt.Sprintf("%q may be %s or %s, and no other row resolves the ambiguity", e.ambiguous, p, c), remedy: "choose with --decimal point or --decimal comma"}
	}
	return r, nil
}

// numberType returns the type of a numeric column, given its decimal mark.
func (e *columnTypeEvidence) numberType(mark byte) arrow.DataType {
	fractions := e.floats + e.money + e.percent
	if mark == ',' {
		fractions += e.eitherComma - e.eitherPoint
	}
	return int64OrFloat64Type(fractions == 0)
}
