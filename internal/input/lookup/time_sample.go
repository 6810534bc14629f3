package lookup

import (
	"cmp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// An Input is the events or a table of a join.
type Input struct {
	Schema *arrow.Schema
	Sample feature.Sampler
}

// These are the numbers of rows that are read to find the columns with times, and to compare the times of the two sides.
const typeSample, eventSample, tableSample = 1 << 10, 1 << 16, 1 << 21

// hasWord returns a function that reports whether a column's name has one of the words, which spaces separate.
func hasWord(words string) func(name string) bool {
	all := strings.Fields(words)
	return func(name string) bool {
		return slices.ContainsFunc(colname.Words(name), func(word string) bool { return slices.Contains(all, word) })
	}
}

var (
	namesTime = hasWord("t ts dt at time timestamp datetime epoch date day changed created updated modified effective valid from since asof")
	// namesMoment leaves out the words of namesTime that durations and counts have too.
	namesMoment = hasWord("ts at timestamp changed updated modified")
)

// countsElapsedTime reports whether the named column exists, and holds seconds since an arbitrary start.
func (in Input) countsElapsedTime(name string) (bool, error) {
	if f, ok := colname.Field(in.Schema, name); !ok || !isNumber(f) {
		return false, nil
	}
	var numbers feature.TimeNumbers
	err := in.Sample(typeSample, func(rows arrow.RecordBatch) { numbers.Add(column(rows, name)) })
	return numbers.AreElapsed(), err
}

// HoldsTimes reports whether a column holds timestamps, dates, or texts or numbers that look like them.
func (in Input) HoldsTimes(f arrow.Field) (bool, error) {
	if isTime(f) {
		return true, nil
	}
	names, _, err := in.timeColumns("", false)
	return slices.Contains(names, f.Name), err
}

// checkTextTimes refuses the named column if it has texts, and neither they nor the name suggest times.
func (in Input) checkTextTimes(name string) error {
	f, ok := colname.Field(in.Schema, name)
	if !ok || !feature.IsText(f.Type) || namesTime(name) {
		return nil
	}
	if holdsTimes, err := in.HoldsTimes(f); err != nil || holdsTimes {
		return err
	}
	return noTimeError(name)
}

// timeColumns returns the columns that hold times, whether as timestamps, dates, texts or numbers. If elapsed is true, the events' time
// is the column at, which counts from an arbitrary start. doubtful lists the numbers that may be Unix times, although their names
// do not say so.
func (in Input) timeColumns(at string, elapsed bool) (names, doubtful []string, err error) {
	numbers := map[string]feature.TimeNumbers{}
	values, times := map[string]int{}, map[string]int{}
	err = in.Sample(typeSample, func(rows arrow.RecordBatch) {
		for c, f := range rows.Schema().Fields() {
			n := numbers[f.Name]
			n.Add(rows.Column(c))
			numbers[f.Name] = n
			for i, t := range feature.ColumnToUnixMillis(nil, rows.Column(c)) {
				if feature.IsText(f.Type) && len(AppendKeyText(nil, rows.Column(c), i)) > 0 {
					values[f.Name]++
					times[f.Name] += min(1, cmp.Compare(t, feature.NoTime))
				}
			}
		}
	})
	for _, f := range in.Schema.Fields() {
		holdsTimes := isTime(f)
		switch n := numbers[f.Name]; {
		case holdsTimes || (!isNumber(f) && !feature.IsText(f.Type)):
		case values[f.Name] > 0:
			holdsTimes = float64(times[f.Name]) >= most*float64(values[f.Name])
		case len(n) == 0 || n.AreElapsed():
			holdsTimes = (len(n) == 0 || elapsed) && (namesMoment(f.Name) || f.Name == at)
		default:
			if holdsTimes = namesTime(f.Name) || n.AreDates(); !holdsTimes {
				doubtful = append(doubtful, f.Name)
			}
		}
		if holdsTimes {
			names = append(names, f.Name)
		}
	}
	return names, doubtful, err
}

// A timeSample holds the keys and times of some rows.
type timeSample struct {
	columns []string           // the time columns; unless there are no rows, each has some time
	times   map[string][]int64 // the times of each column, by row
	keys    []uint64
	hasKeys bool // false if the rows lack a column of the key
}

// readTimes samples the given columns. It skips the rows that delete a key, which may have no times.
func (in Input) readTimes(limit int64, keys, columns []string, rule feature.TimeRule) (*timeSample, error) {
	s := &timeSample{times: map[string][]int64{}}
	s.hasKeys = !slices.ContainsFunc(keys, func(name string) bool { return !in.Schema.HasField(name) })
	err := in.Sample(limit, func(rows arrow.RecordBatch) {
		var parts []arrow.Array
		for i := 0; i < len(keys) && s.hasKeys; i++ {
			parts = append(parts, column(rows, keys[i]))
		}
		times := map[string][]int64{}
		for _, name := range columns {
			f, _ := colname.Field(in.Schema, name)
			times[name] = rule.UnixMillis(nil, f, column(rows, name))
		}
		deleted := column(rows, DeletedColumn)
		for i, key := range HashKeys(parts, int(rows.NumRows())) {
			if deleted != nil && isTrue(deleted, i) {
				continue
			}
			s.keys = append(s.keys, key)
			for name, t := range times {
				if len(t) > 0 {
					s.times[name] = append(s.times[name], t[i])
				}
			}
		}
	})
	s.columns = slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return len(s.keys) > 0 && s.missingShare(name) == 1 })
	return s, err
}

// missingShare returns the share of the rows that have no time in a column.
func (s *timeSample) missingShare(name string) float64 {
	missing := len(s.keys)
	for _, t := range s.times[name] {
		if t != feature.NoTime {
			missing--
		}
	}
	return float64(missing) / float64(max(1, len(s.keys)))
}

// areOfPeriod reports whether nearly all times lie around the period of the events' times, and some are later than its start. Numbers
// that are no times hardly do.
func areOfPeriod(times, events []int64) bool {
	const year = 365 * series.DayMillis
	isMissing := func(t int64) bool { return t == feature.NoTime || t == 0 }
	times, events = slices.DeleteFunc(slices.Clone(times), isMissing), slices.DeleteFunc(slices.Clone(events), isMissing)
	if len(times) == 0 || len(events) == 0 {
		return false
	}
	first, last, all := slices.Min(events), slices.Max(events), float64(len(times))
	near := slices.DeleteFunc(times, func(t int64) bool { return t < first-5*year || t > last+year })
	return float64(len(near)) >= most*all && slices.Max(near) > first
}

// firstTimes returns the earliest time of each key in a column.
func (s *timeSample) firstTimes(name string) map[uint64]int64 {
	first := map[uint64]int64{}
	for i, t := range s.times[name] {
		if was, ok := first[s.keys[i]]; t != feature.NoTime && s.keys[i] != NoKey && (!ok || t < was) {
			first[s.keys[i]] = t
		}
	}
	return first
}

// variesWithinKeys reports whether some key has rows with different times in a column.
func (s *timeSample) variesWithinKeys(name string) bool {
	first := s.firstTimes(name)
	for i, t := range s.times[name] {
		if was, ok := first[s.keys[i]]; ok && t != was {
			return true
		}
	}
	return false
}

// latestFirst sorts columns by the number of rows in which they hold the latest time.
func (s *timeSample) latestFirst(columns []string) []string {
	wins := map[string]int{}
	for i := 0; i < len(s.keys) && len(columns) > 1; i++ {
		latest := slices.MaxFunc(columns, func(a, b string) int { return cmp.Compare(s.times[a][i], s.times[b][i]) })
		for _, name := range columns {
			if s.times[name][i] == s.times[latest][i] {
				wins[name]++
			}
		}
	}
	return slices.SortedStableFunc(slices.Values(columns), func(a, b string) int { return wins[b] - wins[a] })
}

// likelyEventTimes returns the columns that may be the time of a sample of events, the earliest first. Of several, it keeps those that
// rise with the rows.
func (s *timeSample) likelyEventTimes() []string {
	if len(s.columns) == 1 {
		return s.columns
	}
	names := slices.DeleteFunc(slices.Clone(s.columns), func(name string) bool { return namesAttribute(name) || s.missingShare(name) > few })
	rising := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		times, falls := s.times[name], 0
		for i := 1; i < len(times); i++ {
			falls += max(0, cmp.Compare(times[i-1], times[i]))
		}
		return float64(falls) > few*float64(len(times))
	})
	if len(rising) > 0 {
		names = rising
	}
	names = s.latestFirst(names)
	slices.Reverse(names)
	return names
}
