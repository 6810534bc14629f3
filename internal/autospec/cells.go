package autospec

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
)

// kind is what a column's type says of it.
type kind uint8

const (
	other kind = iota
	number
	boolean
	moment // a time or a date
	text
	list
)

func kindOf(t arrow.DataType) kind {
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
		return kindOf(t.(*arrow.DictionaryType).ValueType)
	case arrow.LIST, arrow.LARGE_LIST, arrow.FIXED_SIZE_LIST:
		switch e := kindOf(t.(arrow.ListLikeType).Elem()); {
		case e == text, e == number && arrow.IsInteger(t.(arrow.ListLikeType).Elem().ID()):
			return list
		}
	}
	return other
}

// column is one column of the sample. A value that is missing is NaN, or "" with present false.
type column struct {
	name    string
	kind    kind
	whole   bool // its type is one of whole numbers
	numbers []float64
	texts   []string
	present []bool
	exact   map[int]string // whole numbers whose last digits a float64 does not hold, by row
}

func (c *column) len() int { return len(c.present) }

// read collects a column of all parts of the sample.
func read(f arrow.Field, parts []arrow.RecordBatch) *column {
	c := &column{name: f.Name, kind: kindOf(f.Type), whole: arrow.IsInteger(f.Type.ID())}
	for _, part := range parts {
		at := part.Schema().FieldIndices(f.Name)
		for i := range int(part.NumRows()) {
			if len(at) == 0 {
				c.add(math.NaN(), "", false)
				continue
			}
			c.add(c.at(part.Column(at[0]), i))
		}
	}
	return c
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

// at returns row i of an array for set.
func (c *column) at(a arrow.Array, i int) (x float64, s string, present bool) {
	if a.IsNull(i) {
		return math.NaN(), "", false
	}
	x, s = value(a, i)
	return x, s, c.kind != number || x == x
}

// mostExact is the greatest whole number below which a float64 holds each.
const mostExact = 1 << 53

// whole returns a whole number as value does.
func whole[T int64 | uint64](v T) (float64, string) {
	if v <= mostExact && (v >= 0 || -v <= mostExact) {
		return float64(v), ""
	}
	return float64(v), fmt.Sprint(v)
}

// value returns a value as a number or as text; times are Unix seconds. A number has text where it is whole and a float64 does not hold it.
func value(a arrow.Array, i int) (float64, string) {
	switch a := a.(type) {
	case *array.Int8:
		return float64(a.Value(i)), ""
	case *array.Int16:
		return float64(a.Value(i)), ""
	case *array.Int32:
		return float64(a.Value(i)), ""
	case *array.Int64:
		return whole(a.Value(i))
	case *array.Uint8:
		return float64(a.Value(i)), ""
	case *array.Uint16:
		return float64(a.Value(i)), ""
	case *array.Uint32:
		return float64(a.Value(i)), ""
	case *array.Uint64:
		return whole(a.Value(i))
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
		return value(a.Dictionary(), a.GetValueIndex(i))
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

// write is value i as a spec writes it.
func (c *column) write(i int) string {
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

// distinct counts the values that are there, by how they are written.
func (c *column) distinct() map[string]int {
	n := map[string]int{}
	for i, ok := range c.present {
		if ok {
			n[c.write(i)]++
		}
	}
	return n
}

// facts are what the values of a column have in common.
type facts struct {
	n, distinct int
	whole       bool    // all numbers are
	rising      bool    // each is greater than the one before, in each part
	steady      bool    // nearly all are by one greater than the one before
	sorted      bool    // hardly any is less than the one before
	wide        bool    // some whole numbers are too large for a float64 to hold each
	unit        float64 // of numbers that are Unix times: how many make a second; 0: they are none
	low, high   float64
	mean, sd    float64
	times       bool    // all text is of times
	clocks      bool    // all text is of times of day
	words       float64 // in a text, on average
	longest     int     // how many words the longest has
	amounts     bool    // text is of numbers with units, such as "$75.70" or "20%"
}

// factsOf looks at the values; ends are where the sample's parts end.
func (c *column) factsOf(ends []int) facts {
	f := facts{whole: true, rising: true, low: math.Inf(1), high: math.Inf(-1), times: true, clocks: true, amounts: true, wide: len(c.exact) > 0}
	f.distinct = len(c.distinct())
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
			f.text(c.texts[i])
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
		return facts{}
	}
	f.words /= float64(f.n)
	f.sd = math.Sqrt(sq / float64(f.n))
	f.rising = f.rising && f.n >= minRising
	f.steady = f.rising && 10*steps >= 9*(f.n-1)
	f.sorted = 20*falls <= f.n
	if c.kind == number && f.n >= minRising && f.distinct > 2 {
		f.unit = unixUnit(c.name, &f)
	}
	return f
}

// numbersRows reports whether a column of that name counts the rows of a table of so many; 0: how many is not known.
func (f *facts) numbersRows(name string, rows int) bool {
	if !f.whole || f.n < minRising || f.distinct < f.n {
		return false
	}
	dense := rows > 0 && f.high-f.low < 1.5*float64(rows)
	nameless := name == "c0" // as a frame's row numbers are in csv, also once its rows were shuffled
	return f.rising && (f.steady || dense || idLike(name)) || framed(name) || nameless && dense && f.n >= minUnique
}

// text adds one to the facts.
func (f *facts) text(s string) {
	s = strings.TrimSpace(s)
	if f.times {
		_, err := tidemill.ParseTime(s)
		f.times = err == nil
	}
	f.clocks = f.clocks && clock(s)
	words := len(strings.Fields(s))
	f.words += float64(words)
	f.longest = max(f.longest, words)
	f.amounts = f.amounts && amount(s)
}

// compare orders two rows' numbers, also those that a float64 does not tell apart.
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
	// minUnique is how many different texts say that each row has its own.
	minUnique = 100
	// minRising is how many values in a row say that a number rises with each row.
	minRising = 10
)

// unixUnit returns how many of a column's numbers make a second, if they are Unix times, or 0. A column with another name than one of times has to rise
// as a log's times do, and lie between 2000 and 2039.
func unixUnit(name string, f *facts) float64 {
	low, high := 315_532_800.0, 4_102_444_800.0 // 1980 to 2100
	if !timely(name) {
		low, high = 946_684_800, 2_177_452_800
		if !f.sorted || idLike(name) || f.steady {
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

// idLike reports whether a column's name is one of ids, codes and numbers of things.
func idLike(name string) bool {
	last := strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	if len(last) == 0 {
		return false
	}
	word := last[len(last)-1]
	for _, end := range []string{"Id", "ID", "Key", "No", "Nr"} { // as in userId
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

// framed reports whether a column has the name that tools give to the numbers of a table's rows: pandas, Arrow, R.
func framed(name string) bool {
	switch strings.ToLower(strings.TrimSpace(name)) {
	case "", "unnamed: 0", "unnamed: 0.1", "unnamed:0", "index", "level_0", "__index_level_0__", "rownames", "row.names", "row_names", "rowname", "row_number", "rownumber", "rownum", "rowid", "row_id", "row":
		return true
	}
	return false
}

// timely reports whether a column's name is one of times.
func timely(name string) bool {
	name = strings.ToLower(name)
	for _, w := range []string{"time", "date", "_at", "_ts", "epoch"} {
		if strings.Contains(name, w) {
			return true
		}
	}
	return name == "ts" || name == "at"
}

// clock reports whether s is a time of day, such as 9:05 or 21:30:00.
func clock(s string) bool {
	for _, layout := range []string{"15:04", "15:04:05"} {
		if _, err := time.Parse(layout, s); err == nil {
			return true
		}
	}
	return false
}

// amount reports whether s is a number with a sign of its unit before or after it.
func amount(s string) bool {
	bare := strings.TrimFunc(s, func(r rune) bool { return strings.ContainsRune("$€£¥% ", r) })
	_, err := strconv.ParseFloat(strings.ReplaceAll(bare, ",", ""), 64)
	return err == nil && strings.ContainsAny(s, "$€£¥%") // text without them is codes, such as 02139
}
