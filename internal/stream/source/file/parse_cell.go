package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// cell holds one parsed value until it is appended to a builder. Its slices are valid until the next record is read.
type cell struct {
	null   bool
	form   literalKind // set by the caller of a parseFunc
	i      int64
	u      uint64
	f      float64
	s      []byte
	list   bool // whether the value is a list, stored in ints, floats or texts
	ints   []int64
	floats []float64
	texts  [][]byte
	holes  []int // positions of the list's null items, in rising order
}

// literalKind tells whether the format marks a value as a number or as a string, as JSON does.
type literalKind uint8

const (
	unmarkedValue literalKind = iota
	bareValue
	quotedValue
	unixTimeValue // a number in a column of times
)

func (c *cell) reset() {
	c.null, c.list = false, false
	c.ints, c.floats, c.texts, c.holes = c.ints[:0], c.floats[:0], c.texts[:0], c.holes[:0]
}

// parseFunc parses the text of one non-null value into c. It returns a description of the problem, or "" on success.
type parseFunc func(text []byte, c *cell) string

// unsafeString returns b as a string without copying. It is only for parsers that do not retain the string.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// quoteTruncated quotes a value for an error message, and truncates it if it is long.
func quoteTruncated(b []byte) string {
	const most = 40
	if len(b) > most {
		return strconv.Quote(string(b[:most])) + "…"
	}
	return strconv.Quote(string(b))
}

// hasOnlyNumberChars reports whether b has only the characters of a decimal number. The check is needed because Go's parser also
// accepts hexadecimal, underscores, NaN and infinities.
func hasOnlyNumberChars(b []byte) bool {
	for _, c := range b {
		switch {
		case c >= '0' && c <= '9', c == '.', c == '-', c == '+', c == 'e', c == 'E':
		default:
			return false
		}
	}
	return len(b) > 0
}

// isMissingValueMarker reports whether b is one of the markers that R, Python, databases and spreadsheets write for a missing number
// or time.
func isMissingValueMarker(b []byte) bool {
	if len(b) >= 10 && string(b[:10]) == "0000-00-00" { // MySQL's zero date
		return true
	}
	switch lowercaseShortWord(b) {
	case "na", "n/a", "#n/a", "nan", "-nan", "null", "none", "nil", `\n`, "?", "-", "--", ".", "nat", "<na>", "(null)", "#n/a n/a":
		return true
	}
	return false
}

// IsMissingValue reports whether b is a word for a missing value in a column of type t, which is not text. An infinite time, as
// PostgreSQL writes it, is missing too.
func IsMissingValue(t arrow.DataType, b []byte) bool {
	return isMissingValueMarker(b) || (t.ID() == arrow.TIMESTAMP || t.ID() == arrow.DATE32) && IsInfinity(b)
}

// hasDecimalComma reports whether b is a number with a decimal comma, such as 12,5.
func hasDecimalComma(b []byte) bool {
	_, _, ok := appendPlainNumber(nil, b, ',')
	return ok && bytes.IndexByte(b, ',') >= 0
}

func lowercaseShortWord(b []byte) string {
	var out [9]byte
	if len(b) > len(out) {
		return ""
	}
	for i, c := range b {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		out[i] = c
	}
	return string(out[:len(b)])
}

// normalizeNumber converts a formatted number, such as $1,234.50, to the plain form that strconv parses. It reports whether b
// is such a number.
func (r parseSettings) normalizeNumber(b []byte, buf *[64]byte) ([]byte, bool) {
	out, _, ok := appendPlainNumber(buf[:0], b, r.mark)
	return out, ok
}

// describeNumericLoss describes how a numeric column would alter a value that may be a code. It returns "" if the value is a number,
// or if the column's type was declared.
func (r parseSettings) describeNumericLoss(b []byte, c *cell) string {
	switch {
	case !r.lossless || c.form == bareValue || len(b) < 2:
		return ""
	case (b[0] == '0' || b[0] == '+') && isDigitIdentifier(b):
		return fmt.Sprintf("%s would lose its leading zero or plus as a number", quoteTruncated(b))
	case !r.widened && (c.form != quotedValue || hasOnlyNumberChars(b)):
		return ""
	}
	var buf [64]byte
	_, fig, ok := appendPlainNumber(buf[:0], b, r.mark)
	if ok && (fig.power && r.widened || fig.spaced && c.form == quotedValue && !fig.money) {
		return fmt.Sprintf("%s may be a code, which would be altered as a number", quoteTruncated(b))
	}
	return ""
}

func parseInt(bits int, r parseSettings) parseFunc {
	return func(b []byte, c *cell) string {
		if v, ok := parseIntFast(b); ok && bits == 64 {
			c.i = v
			return ""
		}
		if what := r.describeNumericLoss(b, c); what != "" {
			return what
		}
		v, err := strconv.ParseInt(unsafeString(b), 10, bits)
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			var buf [64]byte
			if p, ok := r.normalizeNumber(b, &buf); ok {
				if whole, fraction, _ := bytes.Cut(p, []byte{'.'}); len(bytes.TrimRight(fraction, "0")) == 0 {
					v, err = strconv.ParseInt(unsafeString(whole), 10, bits)
				}
			}
		}
		if err != nil {
			if errors.Is(err, strconv.ErrRange) {
				return fmt.Sprintf("%s does not fit into %d bits", quoteTruncated(b), bits)
			}
			return fmt.Sprintf("whole number expected, found %s", quoteTruncated(b))
		}
		c.i = v
		return ""
	}
}

func parseUint(bits int) parseFunc {
	return func(b []byte, c *cell) string {
		v, err := strconv.ParseUint(unsafeString(b), 10, bits)
		if err != nil {
			if errors.Is(err, strconv.ErrRange) {
				return fmt.Sprintf("%s does not fit into %d bits", quoteTruncated(b), bits)
			}
			return fmt.Sprintf("non-negative whole number expected, found %s", quoteTruncated(b))
		}
		c.u = v
		return ""
	}
}

func parseFloat(bits int, r parseSettings) parseFunc {
	return func(b []byte, c *cell) string {
		if what := r.describeNumericLoss(b, c); what != "" {
			return what
		}
		if bits == 64 && r.mark != ',' {
			if v, ok := parseFloatFast(b); ok {
				c.f = v
				return ""
			}
		}
		text := b
		if !hasOnlyNumberChars(b) || r.mark == ',' && bytes.IndexByte(b, '.') >= 0 {
			var buf [64]byte
			var ok bool
			if text, ok = r.normalizeNumber(b, &buf); !ok {
				return fmt.Sprintf("number expected, found %s", quoteTruncated(b))
			}
		}
		v, err := strconv.ParseFloat(unsafeString(text), bits)
		// a value such as 12.5- has only the characters of a number, but must be normalized before it parses
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			var buf [64]byte
			if p, ok := r.normalizeNumber(b, &buf); ok {
				text = p
				v, err = strconv.ParseFloat(unsafeString(text), bits)
			}
		}
		if err != nil {
			if errors.Is(err, strconv.ErrRange) {
				return fmt.Sprintf("%s is too large for %d bits", quoteTruncated(b), bits)
			}
			return fmt.Sprintf("number expected, found %s", quoteTruncated(b))
		}
		if r.lossless && !floatPreservesDigits(text, v) {
			return fmt.Sprintf("%s would lose digits as a number with a fraction", quoteTruncated(b))
		}
		c.f = v
		return ""
	}
}

func parseBool(b []byte, c *cell) string {
	switch lowercaseShortWord(b) {
	case "true", "1":
		c.i = 1
	case "false", "0":
		c.i = 0
	default:
		return fmt.Sprintf("true or false expected, found %s", quoteTruncated(b))
	}
	return ""
}

func parseStringCell(b []byte, c *cell) string {
	c.s = b
	return ""
}

// parseKnownTime is like parseDateTime, for a column that is known to hold times. There, a number such as 20260301 is a local time too.
func parseKnownTime(b []byte, order Order) (time.Time, bool) {
	if n, isWhole := parseIntFast(b); isWhole {
		millis, ok := zone.ParseDigits(n)
		return time.UnixMilli(millis).UTC(), ok
	}
	return parseDateTime(b, order)
}

// isDigitTime reports whether a text is a number such as 20260301.
func isDigitTime(text []byte) bool {
	n, isWhole := parseIntFast(text)
	_, ok := zone.ParseDigits(n)
	return isWhole && ok
}

// withUnixTimesAndZone extends the parser of a timestamp column by Unix times, and converts each time to the kind that the column holds.
// unit is that of all numbers, or 0 if each shows its own.
func withUnixTimesAndZone(parse parseFunc, t *arrow.TimestampType, unit *time.Duration, times *zone.Column) parseFunc {
	return func(b []byte, c *cell) string {
		problem, isUnix := parse(b, c), false
		if (problem != "" || *unit != 0) && isPlainNumber(b) {
			problem, isUnix = parseUnixTime(b, *unit, t.Unit, c), true
		}
		if times.Clock != nil && problem == "" {
			c.i = times.ToStoredTime(c.i, t.Unit, isUnix || HasZoneOrUTCOffset(b))
		}
		return problem
	}
}

func parseTimestamp(unit arrow.TimeUnit, r parseSettings) parseFunc {
	per := unitsPerSecond(unit)
	return func(b []byte, c *cell) string {
		if c.form == unixTimeValue {
			return cmp.Or(parseUnixTime(b, 0, unit, c), r.times.describeMismatch(b, true))
		}
		if v, ok := parseTimestampFast(b, per); ok {
			c.i = v
			return r.times.describeMismatch(b, b[len(b)-1] == 'Z')
		}
		t, ok := parseKnownTime(b, r.order)
		if !ok {
			return fmt.Sprintf("time as in 2006-01-02T15:04:05Z expected, found %s", quoteTruncated(b))
		}
		if offset, ok := offsetAtEnd(b); ok && r.offsets != nil {
			r.offsets.Add(t.Unix(), offset)
		}
		ts, err := arrow.TimestampFromTime(t, unit)
		if err != nil {
			return fmt.Sprintf("time %s does not fit", quoteTruncated(b))
		}
		c.i = int64(ts)
		return r.times.describeMismatch(b, r.times != anyTimes && HasZoneOrUTCOffset(b))
	}
}

// offsetAtEnd returns the offset in seconds with which the text of a time ends, as in 08:00+01:00, 08:00+0100 or 08:00+01.
func offsetAtEnd(b []byte) (seconds int64, ok bool) {
	sign := bytes.LastIndexAny(b, "+-")
	if sign < 0 || len(b)-sign > len("+01:00") || bytes.IndexByte(b[:sign], ':') < 0 {
		return 0, false
	}
	hours, minutes := b[sign+1:min(len(b), sign+3)], bytes.TrimPrefix(b[min(len(b), sign+3):], []byte{':'})
	h, ok := parseIntFast(bytes.TrimPrefix(hours, []byte{'0'}))
	m, _ := parseIntFast(minutes)
	if b[sign] == '-' {
		return -3600*h - 60*m, ok
	}
	return 3600*h + 60*m, ok
}

func parseDate(r parseSettings) parseFunc {
	return func(b []byte, c *cell) string {
		t, ok := parseKnownTime(b, r.order)
		if !ok {
			return fmt.Sprintf("date as in 2006-01-02 expected, found %s", quoteTruncated(b))
		}
		if r.lossless && !t.Equal(t.Truncate(24*time.Hour)) {
			return fmt.Sprintf("%s would lose its time of day as a date", quoteTruncated(b))
		}
		c.i = int64(arrow.Date32FromTime(t))
		return ""
	}
}

func failListExpected([]byte, *cell) string { return "list expected" }

// parserForType returns the function that parses text as type t, or nil if t is not supported. The parser for a list type
// always fails, because formats with lists fill those cells themselves.
func parserForType(t arrow.DataType, r parseSettings) parseFunc {
	if r.exact {
		return strictParserForType(t, r)
	}
	if unit := r.convertTo; unit != "" && arrow.IsFloating(t.ID()) {
		r.convertTo, r.unit = "", ""
		return quantityParser(unit, parserForType(t, r))
	}
	if r.unit != "" {
		return unitParser(t, r)
	}
	switch t := t.(type) {
	case *arrow.Int8Type, *arrow.Int16Type, *arrow.Int32Type, *arrow.Int64Type:
		return parseInt(t.(arrow.FixedWidthDataType).BitWidth(), r)
	case *arrow.Uint8Type, *arrow.Uint16Type, *arrow.Uint32Type, *arrow.Uint64Type:
		return parseUint(t.(arrow.FixedWidthDataType).BitWidth())
	case *arrow.Float32Type:
		return parseFloat(32, r)
	case *arrow.Float64Type:
		return parseFloat(64, r)
	case *arrow.BooleanType:
		return parseBool
	case *arrow.StringType, *arrow.LargeStringType:
		return parseStringCell
	case *arrow.TimestampType:
		return parseTimestamp(t.Unit, r)
	case *arrow.Date32Type:
		return parseDate(r)
	case *arrow.ListType:
		if t.Elem().ID() != arrow.LIST && parserForType(t.Elem(), r) != nil {
			return failListExpected
		}
	}
	return nil
}

// cellAppender returns a function that appends a cell to b. b's type must be one that parserForType supports.
func cellAppender(b array.Builder) func(*cell) {
	var add func(*cell)
	switch b := b.(type) {
	case *array.Int8Builder:
		add = func(c *cell) { b.Append(int8(c.i)) }
	case *array.Int16Builder:
		add = func(c *cell) { b.Append(int16(c.i)) }
	case *array.Int32Builder:
		add = func(c *cell) { b.Append(int32(c.i)) }
	case *array.Int64Builder:
		add = func(c *cell) { b.Append(c.i) }
	case *array.Uint8Builder:
		add = func(c *cell) { b.Append(uint8(c.u)) }
	case *array.Uint16Builder:
		add = func(c *cell) { b.Append(uint16(c.u)) }
	case *array.Uint32Builder:
		add = func(c *cell) { b.Append(uint32(c.u)) }
	case *array.Uint64Builder:
		add = func(c *cell) { b.Append(c.u) }
	case *array.Float32Builder:
		add = func(c *cell) { b.Append(float32(c.f)) }
	case *array.Float64Builder:
		add = func(c *cell) { b.Append(c.f) }
	case *array.BooleanBuilder:
		add = func(c *cell) { b.Append(c.i != 0) }
	case *array.StringBuilder:
		add = func(c *cell) { b.BinaryBuilder.Append(c.s) }
	case *array.LargeStringBuilder:
		add = func(c *cell) { b.BinaryBuilder.Append(c.s) }
	case *array.TimestampBuilder:
		add = func(c *cell) { b.Append(arrow.Timestamp(c.i)) }
	case *array.Date32Builder:
		add = func(c *cell) { b.Append(arrow.Date32(c.i)) }
	case *array.ListBuilder:
		add = listAppender(b)
	}
	return func(c *cell) {
		if c.null {
			b.AppendNull()
		} else {
			add(c)
		}
	}
}

// listAppender returns a function that appends the list in a cell to b.
func listAppender(b *array.ListBuilder) func(*cell) {
	addItem := cellAppender(b.ValueBuilder())
	var item cell
	return func(c *cell) {
		b.Append(true)
		holes := c.holes
		for k := range len(c.ints) + len(c.floats) + len(c.texts) { // only one of the three has items
			switch item.null = len(holes) > 0 && holes[0] == k; {
			case item.null:
				holes = holes[1:]
			case len(c.ints) > 0:
				item.i, item.u = c.ints[k], uint64(c.ints[k]) //nolint:gosec // the bits were those of an unsigned number
			case len(c.floats) > 0:
				item.f = c.floats[k]
			default:
				item.s = c.texts[k]
			}
			addItem(&item)
		}
	}
}
