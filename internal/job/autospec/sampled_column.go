package autospec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// columnKind classifies a column by its Arrow type.
type columnKind uint8

const (
	other columnKind = iota
	number
	boolean
	moment // a timestamp or a date
	text
	list
)

func columnKindOfArrowType(t arrow.DataType) columnKind {
	switch t.ID() {
	case arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32, arrow.UINT64,
		arrow.FLOAT16, arrow.FLOAT32, arrow.FLOAT64:
		return number
	case arrow.BOOL:
		return boolean
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		return moment
	case arrow.STRING, arrow.LARGE_STRING, arrow.BINARY, arrow.LARGE_BINARY:
		return text
	case arrow.DICTIONARY:
		return columnKindOfArrowType(t.(*arrow.DictionaryType).ValueType)
	case arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST:
		switch e := columnKindOfArrowType(t.(arrow.ListLikeType).Elem()); {
		case e == text, e == number && arrow.IsInteger(t.(arrow.ListLikeType).Elem().ID()):
			return list
		}
	}
	return other
}

// column is one column of the sample. A missing value has present set to false, and is stored as NaN or "".
type column struct {
	name    string
	kind    columnKind
	whole   bool // the column has an integer type
	numbers []float64
	texts   []string
	present []bool
	exact   map[int]string // digits of the integers that are too large for a float64, keyed by row
	// digitsPerDay is 1, 1e4 or 1e6 if all values are times such as 20260301, 202603011230 or 20260301123000. Otherwise it is 0.
	digitsPerDay float64
}

func (c *column) len() int { return len(c.present) }

// readColumn collects the values of field f from all parts of the sample.
func readColumn(f arrow.Field, parts []arrow.RecordBatch) *column {
	c := &column{name: f.Name, kind: columnKindOfArrowType(f.Type), whole: arrow.IsInteger(f.Type.ID())}
	for _, part := range parts {
		at := part.Schema().FieldIndices(f.Name)
		for i := range int(part.NumRows()) {
			if len(at) == 0 {
				c.add(math.NaN(), "", false)
				continue
			}
			c.add(c.arrayValueAt(part.Column(at[0]), i))
		}
	}
	c.findDigitDates()
	return c
}

// digitsAt returns the value of row i as an integer, or 0 if it is none.
func (c *column) digitsAt(i int) int64 {
	n, _ := strconv.ParseInt(c.formatValue(i), 10, 64)
	return n
}

// findDigitDates sets c.digitsPerDay. Unless the name suggests a time, the column must have many values, and not be named like an id.
func (c *column) findDigitDates() {
	distinct := map[int64]bool{}
	for i, ok := range c.present {
		if !ok {
			continue
		}
		if _, isDate := zone.ParseDigits(c.digitsAt(i)); !isDate {
			return
		}
		distinct[c.digitsAt(i)] = true
	}
	isNamed := nameSuggestsTime(c.name) || slices.Contains(colname.Words(c.name), "day")
	if (isNamed && len(distinct) > 0) || (len(distinct) >= minRising && !NameSuggestsID(c.name)) {
		c.digitsPerDay = math.Pow10(len(strconv.FormatInt(slices.Max(slices.Collect(maps.Keys(distinct))), 10)) - len("20060102"))
	}
}

func (c *column) add(x float64, s string, present bool) {
	if c.kind == text {
		c.texts = append(c.texts, "")
	} else {
		c.numbers = append(c.numbers, 0)
	}
	c.present = append(c.present, false)
	c.set(len(c.present)-1, x, s, present)
}

// set replaces the value of row i.
func (c *column) set(i int, x float64, s string, present bool) {
	c.present[i] = present
	if c.kind == text {
		c.texts[i] = s
		return
	}
	c.numbers[i] = x
	if s != "" {
		if c.exact == nil {
			c.exact = map[int]string{}
		}
		c.exact[i] = s
	} else if c.exact != nil {
		delete(c.exact, i)
	}
}

// arrayValueAt returns row i of an array, in the form that set takes.
func (c *column) arrayValueAt(a arrow.Array, i int) (x float64, s string, present bool) {
	if a.IsNull(i) {
		return math.NaN(), "", false
	}
	x, s = cellAsNumberOrText(a, i)
	return x, s, c.kind != number || x == x
}

// maxExact is the limit up to which a float64 represents every integer exactly.
const maxExact = 1 << 53

// intToFloat converts an integer to a float64. If that may lose digits, it also returns the integer as text.
func intToFloat[T int64 | uint64](v T) (float64, string) {
	if v <= maxExact && (v >= 0 || -v <= maxExact) {
		return float64(v), ""
	}
	return float64(v), fmt.Sprint(v)
}

// cellAsNumberOrText returns row i of an array as a number or as text. Times become Unix seconds. An integer that is too large for a
// float64 is returned in both forms.
func cellAsNumberOrText(a arrow.Array, i int) (float64, string) {
	switch a := a.(type) {
	case *array.Int8:
		return float64(a.Value(i)), ""
	case *array.Int16:
		return float64(a.Value(i)), ""
	case *array.Int32:
		return float64(a.Value(i)), ""
	case *array.Int64:
		return intToFloat(a.Value(i))
	case *array.Uint8:
		return float64(a.Value(i)), ""
	case *array.Uint16:
		return float64(a.Value(i)), ""
	case *array.Uint32:
		return float64(a.Value(i)), ""
	case *array.Uint64:
		return intToFloat(a.Value(i))
	case *array.Float16:
		return float64(a.Value(i).Float32()), ""
	case *array.Float32:
		return float64(a.Value(i)), ""
	case *array.Float64:
		return a.Value(i), ""
	case *array.Boolean:
		if a.Value(i) {
			return 1, ""
		}
		return 0, ""
	case *array.Timestamp:
		return float64(a.Value(i).ToTime(a.DataType().(*arrow.TimestampType).Unit).UnixMilli()) / 1000, ""
	case *array.Date32:
		return float64(a.Value(i)) * 86400, ""
	case *array.Date64:
		return float64(a.Value(i)) / 1000, ""
	case *array.Dictionary:
		return cellAsNumberOrText(a.Dictionary(), a.GetValueIndex(i))
	case *array.String:
		return 0, a.Value(i)
	case *array.LargeString:
		return 0, a.Value(i)
	case *array.Binary:
		return 0, string(a.Value(i))
	case *array.LargeBinary:
		return 0, string(a.Value(i))
	}
	return 0, ""
}

// formatValue formats the value of row i as it would appear in a spec.
func (c *column) formatValue(i int) string {
	switch c.kind {
	case text:
		return c.texts[i]
	case boolean:
		return strconv.FormatBool(c.numbers[i] != 0)
	}
	if s := c.exact[i]; s != "" {
		return s
	}
	return strconv.FormatFloat(c.numbers[i], 'f', -1, 64)
}

// valueCounts counts how often each non-missing value occurs. The keys are the formatted values.
func (c *column) valueCounts() map[string]int {
	n := map[string]int{}
	for i, ok := range c.present {
		if ok {
			n[c.formatValue(i)]++
		}
	}
	return n
}

// columnSummary summarizes the values of a column.
type columnSummary struct {
	n, distinct int
	whole       bool    // all numbers are integers
	rising      bool    // within each partition, every value is greater than the previous value
	steady      bool    // nearly every value equals the previous value plus 1
	sorted      bool    // at most 5 % of the values are less than the previous value
	wide        bool    // some integers are too large for a float64 to represent exactly
	unit        float64 // units per second if the numbers are Unix times; otherwise 0
	low, high   float64
	mean, sd    float64
	times       bool    // every text parses as a timestamp
	clocks      bool    // every text is a time of day
	words       float64 // mean number of words per text
	longest     int     // number of words in the longest text
	amounts     bool    // every text is a number with a unit, such as "$75.70" or "20%"
}

// summarize summarizes the column. ends holds the row index at which each partition of the sample ends.
func (c *column) summarize(ends []int) columnSummary {
	f := columnSummary{whole: true, rising: true, low: math.Inf(1), high: math.Inf(-1), times: true, clocks: true, amounts: true, wide: len(c.exact) > 0}
	f.distinct = len(c.valueCounts())
	last, falls, steps, part := -1, 0, 0, 0
	var sq float64
	for i, ok := range c.present {
		for part < len(ends) && i >= ends[part] {
			part, last = part+1, -1
		}
		if !ok {
			continue
		}
		f.n++
		if c.kind == text {
			f.addText(c.texts[i])
			continue
		}
		x := c.numbers[i]
		f.whole = f.whole && x == math.Trunc(x)
		if last >= 0 {
			switch order := c.compare(last, i); {
			case order == 0:
				f.rising = false
			case order > 0:
				f.rising = false
				falls++
			case x-c.numbers[last] == 1:
				steps++
			}
		}
		last = i
		f.low, f.high = min(f.low, x), max(f.high, x)
		d := x - f.mean
		f.mean += d / float64(f.n)
		sq += d * (x - f.mean)
	}
	if f.n == 0 {
		return columnSummary{}
	}
	f.words /= float64(f.n)
	f.sd = math.Sqrt(sq / float64(f.n))
	f.rising = f.rising && f.n >= minRising
	f.steady = f.rising && 10*steps >= 9*(f.n-1)
	f.sorted = 20*falls <= f.n
	if c.kind == number && f.n >= minRising && f.distinct > 2 {
		f.unit = unixTimeUnitsPerSecond(c.name, &f)
	}
	return f
}

// isRowNumber reports whether a column with these facts and this name just numbers the rows of a table. rows is the
// size of the table, or 0 if it is unknown.
func (f *columnSummary) isRowNumber(name string, rows int) bool {
	if !f.whole || f.n < minRising || f.distinct < f.n {
		return false
	}
	dense := rows > 0 && f.high-f.low < 1.5*float64(rows)
	nameless := name == "c0" // a data frame's index column has no name in CSV, and may have been shuffled
	return f.rising && (f.steady || dense || NameSuggestsID(name)) || isRowNumberName(name) || nameless && dense && f.n >= minUnique
}

// addText updates the facts with one text value.
func (f *columnSummary) addText(s string) {
	s = strings.TrimSpace(s)
	if f.times {
		_, err := tidemill.ParseTime(s)
		f.times = err == nil
	}
	f.clocks = f.clocks && isTimeOfDay(s)
	words := len(strings.Fields(s))
	f.words += float64(words)
	f.longest = max(f.longest, words)
	f.amounts = f.amounts && isAmountWithUnit(s)
}

// compare orders the numbers in rows i and j. It is exact even for integers that round to the same float64.
func (c *column) compare(i, j int) int {
	if d := cmp.Compare(c.numbers[i], c.numbers[j]); d != 0 || c.exact[i] == c.exact[j] {
		return d
	}
	a, b := c.exact[i], c.exact[j]
	if c.numbers[i] < 0 {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

const (
	// minUnique is the number of rows needed to conclude that a column is unique in every row.
	minUnique = 100
	// minRising is the number of values needed to conclude that a column rises with every row.
	minRising = 10
	// phraseWords is the mean number of words above which a column holds texts of several words.
	phraseWords = 1.2
)

// unixTimeUnitsPerSecond returns the units per second if a column's numbers are Unix times, and 0 otherwise. Unless the column's name
// suggests a time, its values must be nearly sorted and lie between the years 2000 and 2039.
func unixTimeUnitsPerSecond(name string, f *columnSummary) float64 {
	low, high := 315_532_800.0, 4_102_444_800.0 // Unix seconds from the year 1980 to 2100
	if !nameSuggestsTime(name) {
		low, high = 946_684_800, 2_177_452_800
		if !f.sorted || NameSuggestsID(name) || f.steady {
			return 0
		}
	}
	for _, unit := range []float64{1, 1e3, 1e6, 1e9} {
		if f.low >= low*unit && f.high <= high*unit {
			return unit
		}
	}
	return 0
}

// NameSuggestsID reports whether a column's name suggests an id, a code or a serial number.
func NameSuggestsID(name string) bool {
	last := strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	if len(last) == 0 {
		return false
	}
	word := last[len(last)-1]
	for _, end := range []string{"Id", "ID", "Key", "No", "Nr"} { // camel-case suffixes, as in userId
		if rest, ok := strings.CutSuffix(word, end); ok && rest != "" && unicode.IsLower(rune(rest[len(rest)-1])) {
			return true
		}
	}
	switch strings.ToLower(word) {
	case "id", "ids", "uuid", "guid", "key", "no", "nr", "num", "number", "code", "zip", "phone", "serial", "invoice", "ref", "reference", "row", "rownum", "index", "idx", "seq", "sequence", "line":
		return true
	}
	return false
}

// isRowNumberName reports whether a column has a name that pandas, Arrow or R gives to row numbers.
func isRowNumberName(name string) bool {
	switch strings.ToLower(strings.TrimSpace(name)) {
	case "", "unnamed: 0", "unnamed: 0.1", "unnamed:0", "index", "level_0", "__index_level_0__", "rownames", "row.names", "row_names", "rowname", "row_number", "rownumber", "rownum", "rowid", "row_id", "row":
		return true
	}
	return false
}

// nameSuggestsTime reports whether a column's name suggests a time.
func nameSuggestsTime(name string) bool {
	name = strings.ToLower(name)
	for _, w := range []string{"time", "date", "_at", "_ts", "epoch"} {
		if strings.Contains(name, w) {
			return true
		}
	}
	return name == "ts" || name == "at"
}

// isTimeOfDay reports whether s is a time of day, such as 9:05 or 21:30:00.
func isTimeOfDay(s string) bool {
	for _, layout := range []string{"15:04", "15:04:05"} {
		if _, err := time.Parse(layout, s); err == nil {
			return true
		}
	}
	return false
}

// isAmountWithUnit reports whether s is a number with a currency or percent sign before or after it.
func isAmountWithUnit(s string) bool {
	bare := strings.TrimFunc(s, func(r rune) bool { return strings.ContainsRune("$€£¥% ", r) })
	_, err := strconv.ParseFloat(strings.ReplaceAll(bare, ",", ""), 64)
	return err == nil && strings.ContainsAny(s, "$€£¥%") // digits without such a sign are a code, such as 02139
}
