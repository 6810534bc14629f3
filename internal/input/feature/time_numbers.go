package feature

import (
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file decides what the numbers in a time column mean. One value cannot show it: 20260301 is a date among dates, and a second
// among the seconds since an arbitrary start.

// A Sampler calls visit with up to the given number of rows of a topic or table. visit keeps no batch.
type Sampler func(rows int64, visit func(arrow.RecordBatch)) error

// EarliestUnixTime is the start of 1980, in milliseconds. Numbers that give earlier times are hardly Unix times.
const EarliestUnixTime = 315_532_800_000

// timeNumbersSample is the number of rows that decide the meaning of a column.
const timeNumbersSample = 4096

// TimeNumbers holds a sample of a column of numbers, without nulls and zeros.
type TimeNumbers []float64

// Add adds the values of a column, if they are numbers.
func (n *TimeNumbers) Add(values arrow.Array) {
	numbers := make([]float64, values.Len())
	if !columnTypeClassOf(values.DataType()).isNumeric() || loadNumbers(numbers, values, nil) != nil {
		return
	}
	fillNulls(numbers, values, 0)
	*n = append(*n, slices.DeleteFunc(numbers, func(x float64) bool { return x == 0 || math.IsNaN(x) })...)
}

// share returns the share of the numbers that meet a condition, or 0 if there are none.
func (n TimeNumbers) share(holds func(float64) bool) float64 {
	count := 0
	for _, x := range n {
		if holds(x) {
			count++
		}
	}
	return float64(count) / float64(max(1, len(n)))
}

func isDigitDate(x float64) bool {
	_, ok := zone.ParseDigits(int64(x))
	return ok && x == math.Trunc(x)
}

// AreDates reports whether nearly all numbers are like 20260301.
func (n TimeNumbers) AreDates() bool { return n.share(isDigitDate) >= 0.9 }

// AreElapsed reports whether the numbers are neither dates nor recent Unix times.
func (n TimeNumbers) AreElapsed() bool {
	return !n.AreDates() && n.share(func(x float64) bool { return TimeRule{NoDigits: true}.ofFloat(x) < EarliestUnixTime }) > 0.5
}

// shortDates lists the ways to write a date that the rule does not read, because single values look like seconds. x*factor + offset is
// the number that it reads.
var shortDates = []struct {
	what                  string
	least, factor, offset float64
}{
	{"years", 1900, 1e4, 101},
	{"months", 1900e2, 100, 1},
	{"dates with two digits for the year", 10e4, 1, 2000e4},
	{"hours with two digits for the year", 10e6, 100, 2000e8},
	{"hours", 1900e6, 100, 0},
}

// secondsPerUnit has the words in a column's name that show that small numbers are no seconds.
var secondsPerUnit = map[string]int{"hour": 3600, "day": 86400, "date": 86400, "week": 7 * 86400, "month": 2_629_746, "year": 31_556_952}

// checkUnit returns an error if the numbers of the named column seem to be something other than seconds.
func (n TimeNumbers) checkUnit(name string) error {
	const remedy = "compute the time as %s in a column of the job, and use that column"
	if n.AreDates() || len(slices.Compact(slices.Sorted(slices.Values(n)))) < 3 {
		return nil
	}
	column := expr.QuoteIdentifier(name)
	for _, d := range shortDates {
		if n.share(func(x float64) bool { return x >= d.least && x < 10*d.least && isDigitDate(x*d.factor+d.offset) }) == 1 {
			return tidemill.Invalid("column %q seems to hold %s, such as %.0f, which would be read as seconds",
				fmt.Sprintf(remedy, fmt.Sprintf("%s * %.0f + %.0f", column, d.factor, d.offset)), name, d.what, n[0])
		}
	}
	for _, word := range colname.Words(name) {
		if seconds := secondsPerUnit[word]; seconds > 0 && slices.Max(n) < 1e5 {
			return tidemill.Invalid("column %q holds small numbers, such as %v, which would be read as seconds",
				fmt.Sprintf(remedy, fmt.Sprintf("%s * %d", column, seconds)), name, n[0])
		}
	}
	return nil
}

// measuresTime reports whether a job depends on the distances between its event times, and not only on their order.
func measuresTime(s *tidemill.Spec) bool {
	hasInterval := func(m tidemill.MemorySpec) bool { return m.Within > 0 && m.Lag == "" && m.Recent == "" }
	return s.Label.Delay.Time > 0 || slices.ContainsFunc(s.Columns, hasInterval)
}

// IsInstantType reports whether column f has timestamps that are no local times.
func IsInstantType(f arrow.Field) bool {
	return f.Type != nil && f.Type.ID() == arrow.TIMESTAMP && !zone.IsLocalTimeColumn(f)
}

// HoldsInstants reports whether the times in column f are the same in every zone. For numbers and texts most of a sample must show it.
func HoldsInstants(f arrow.Field, sample Sampler) (bool, error) {
	if f.Type == nil || columnTypeClassOf(f.Type) == classTime {
		return IsInstantType(f), nil
	}
	elsewhere, lead := TimeRuleOf(tidemill.TimeSpec{Zone: "Etc/GMT-1"}, tidemill.Former{}), 0
	err := sample(timeNumbersSample, func(rows arrow.RecordBatch) {
		if !rows.Schema().HasField(f.Name) {
			return
		}
		inUTC := TimeRule{}.NamedColumn(rows, f.Name)
		for i, t := range elsewhere.NamedColumn(rows, f.Name) {
			if t != inUTC[i] {
				lead--
			} else if t != NoTime {
				lead++
			}
		}
	})
	return lead > 0, err
}

// SettleTimeNumbers sets s.Time.Elapsed and s.Time.Instants from a sample of the columns that the job reads as times, and reports
// whether one of them holds numbers such as 20260301. It returns a *tidemill.InputError if the job would measure time in numbers that
// are no seconds. It takes no sample of timestamps and dates.
func SettleTimeNumbers(s *tidemill.Spec, schema *arrow.Schema, sample Sampler) (holdsDates bool, err error) {
	if s.Time.Zone != "" && s.Time.Column != "" && !s.Former.UTCDates {
		f, _ := colname.Field(SchemaWithComputedColumns(s, schema), s.Time.Column)
		if s.Time.Instants, err = HoldsInstants(f, sample); err != nil {
			return false, err
		}
	}
	columns := map[string]*TimeNumbers{}
	add := func(name string) {
		_, isComputed := ComputedColumnExprs(s)[name]
		if f, ok := colname.Field(schema, name); ok && !isComputed && columnTypeClassOf(f.Type).isNumeric() {
			columns[f.Name] = new(TimeNumbers)
		}
	}
	add(s.Time.Column)
	for i := range s.Features {
		if s.Features[i].Part != "" {
			add(s.Features[i].Column)
		}
	}
	if len(columns) == 0 {
		return false, nil
	}
	err = sample(timeNumbersSample, func(rows arrow.RecordBatch) {
		for name, numbers := range columns {
			for _, at := range rows.Schema().FieldIndices(name) {
				numbers.Add(rows.Column(at))
			}
		}
	})
	for name, numbers := range columns {
		holdsDates, s.Time.Elapsed = holdsDates || numbers.AreDates(), s.Time.Elapsed || numbers.AreElapsed()
		if err == nil && name == s.Time.Column && measuresTime(s) && !s.Former.DaysAsSeconds {
			err = numbers.checkUnit(name)
		}
	}
	s.Time.Elapsed = s.Time.Elapsed && !holdsDates
	return holdsDates, err
}
