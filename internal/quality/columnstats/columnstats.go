package columnstats

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// A DataQualityFinding is an anomaly in the newest rows.
type DataQualityFinding struct {
	Kind   string // kind of finding: Column or Time
	Column string
	What   string // description for the user, in one sentence
}

// Kinds of findings.
const (
	Column = "column" // a column no longer has values, or was renamed
	Time   = "time"   // event times are far from the rows' arrival times, or out of order
)

// Thresholds for reporting a finding.
const (
	minGoneRows = 100 // number of consecutive rows without a value after which a column counts as gone
	// A column counts as gone only if its past rate predicts at least this many values in the rows that have none. The
	// probability of seeing no value by chance is then e^-12.
	minExpectedValues = 12
	minEmptyRows      = 500            // minimum number of rows before a column that never had a value is reported
	clockSlack        = time.Minute    // how far a producer's clock may be ahead of the stream's clock
	farPast           = 24 * time.Hour // delay from event to arrival above which rows are reported as old
	maxPastRows       = 10_000         // once the statistics of past rows cover more rows than this, their counts are halved
	// If at least this fraction of past rows had a value in a column, the column is reported when a quarter of the new
	// rows have none.
	nearlyAll      = 0.95
	minMissingRows = 40 // A partly missing column is reported only if at least this many rows have no value.
)

// A PresenceCounts counts present and missing values in the columns that a job reads, and in columns with similar names.
type PresenceCounts struct {
	names  []string
	rows   int
	values map[string]int         // number of rows with a value, by column, including columns that the job does not read
	gone   map[string]map[int]int // number of consecutive newest rows without a value, by column and partition
	alike  map[string]map[string]int
	time   string          // name of the event-time column
	late   []time.Duration // delay between each row's event time and its arrival; Add does not merge these delays
	order  outOfOrderRowCounter
	others int                              // number of records of types that the job does not read
	texts  map[string]*suspiciousTextCounts // by column

	// Tolerated is how far a row's time may lie before those of earlier rows in its partition; 0 means any distance.
	Tolerated time.Duration
	// Expected is how long after its event the job expects a row to arrive, for example because the row waits for its label.
	Expected time.Duration
	// Near returns the name of a time zone with the given offset from UTC. The caller sets it only if event times have
	// no time zone and are therefore read as UTC.
	Near func(ahead time.Duration) string
}

// New returns an empty census of the named columns. time is the name of the event-time column, or "" if there is none.
func New(names []string, time string) *PresenceCounts {
	return &PresenceCounts{names: names, time: time, values: map[string]int{}, gone: map[string]map[int]int{}, alike: map[string]map[string]int{}, texts: map[string]*suspiciousTextCounts{}}
}

// normalizeName lowercases a name and removes all but letters and digits, so that different spellings of it compare equal.
func normalizeName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// Count adds the next rows of partition p.
func (c *PresenceCounts) Count(p int, rows arrow.RecordBatch) {
	n := int(rows.NumRows())
	c.rows += n
	fields, has := rows.Schema().Fields(), make([][]bool, rows.NumCols())
	for i, f := range fields {
		has[i] = nonMissingMask(rows.Column(i))
		for _, v := range has[i] {
			if v {
				c.values[f.Name]++
			}
		}
	}
	for _, name := range c.names {
		at := slices.IndexFunc(fields, func(f arrow.Field) bool { return f.Name == name })
		if at < 0 {
			continue
		}
		c.countSuspiciousTexts(name, rows.Column(at))
		if c.gone[name] == nil {
			c.gone[name] = map[int]int{}
		}
		for _, v := range has[at] {
			c.gone[name][p]++
			if v {
				c.gone[name][p] = 0
			}
		}
		for i, f := range fields {
			if i == at || normalizeName(f.Name) != normalizeName(name) || slices.Contains(c.names, f.Name) {
				continue
			}
			for row := range n {
				if has[i][row] && !has[at][row] {
					if c.alike[name] == nil {
						c.alike[name] = map[string]int{}
					}
					c.alike[name][f.Name]++
				}
			}
		}
	}
}

// nonMissingMask reports for each row whether it has a value. An empty string counts as missing.
func nonMissingMask(a arrow.Array) []bool {
	out := make([]bool, a.Len())
	text, _ := a.(*array.String)
	for i := range out {
		out[i] = !a.IsNull(i) && (text == nil || text.ValueLen(i) > 0)
	}
	return out
}

// Add merges the counts of newer rows into c, a census of past rows. Older counts decay by being halved.
func (c *PresenceCounts) Add(now *PresenceCounts) {
	if c.names == nil {
		*c = *New(now.names, now.time)
	}
	if c.rows > maxPastRows {
		c.rows /= 2
		for name := range c.values {
			c.values[name] /= 2
		}
	}
	c.rows += now.rows
	for name, n := range now.values {
		c.values[name] += n
	}
}

// RecordArrivalDelay records the delay between a row's event time and its arrival.
func (c *PresenceCounts) RecordArrivalDelay(d time.Duration) { c.late = append(c.late, d) }

// Rows returns the number of rows counted.
func (c *PresenceCounts) Rows() int { return c.rows }

// nonMissingFraction returns the fraction of c's rows that have a value in a column.
func (c *PresenceCounts) nonMissingFraction(column string) float64 {
	if c.rows == 0 {
		return 0
	}
	return float64(c.values[column]) / float64(c.rows)
}

// Findings returns the anomalies in the newest rows, which c has counted, compared with the census of past rows.
func (c *PresenceCounts) Findings(past *PresenceCounts) []DataQualityFinding {
	var out []DataQualityFinding
	column := func(name, format string, args ...any) {
		out = append(out, DataQualityFinding{Column, name, fmt.Sprintf(format, args...)})
	}
	for _, name := range c.names {
		if alike := c.alike[name]; len(alike) > 0 {
			other := slices.MaxFunc(sortedKeys(alike), func(a, b string) int { return alike[a] - alike[b] })
			column(name, "column %q is missing in %d of the newest %d rows, which have %q instead: did a producer rename it? The job reads only %q", name, alike[other], c.rows, other, name)
			continue
		}
		gone := 0
		for _, n := range c.gone[name] {
			gone += n
		}
		switch share := past.nonMissingFraction(name); {
		case gone >= minGoneRows && share*float64(gone) >= minExpectedValues:
			instead := ""
			if near := tidemill.Nearest(name, c.newlyFilledColumns(past)); near != "" {
				instead = fmt.Sprintf("; did %q take its place?", near)
			}
			column(name, "column %q has no value in the newest %d rows; before, %s %% of the rows had one%s", name, gone, numtext.Rounded(100*share, 3), instead)
		case share >= nearlyAll && past.rows >= minGoneRows && c.rows-c.values[name] >= max(minMissingRows, c.rows/4):
			column(name, "column %q has no value in %d of the newest %d rows; before, %s %% of the rows had one: did one of the producers change?", name, c.rows-c.values[name], c.rows, numtext.Rounded(100*share, 3))
		case share == 0 && c.values[name] == 0 && c.rows+past.rows >= minEmptyRows:
			column(name, "column %q has no value in any of %d rows checked", name, c.rows+past.rows)
		}
	}
	return slices.Concat(out, c.misreadRecordFindings(), c.eventTimeFindings())
}

// newlyFilledColumns returns the columns that the job does not read and that have values in the newest rows but had none in the
// past.
func (c *PresenceCounts) newlyFilledColumns(past *PresenceCounts) []string {
	var out []string
	for _, name := range sortedKeys(c.values) {
		if !slices.Contains(c.names, name) && past.values[name] == 0 {
			out = append(out, name)
		}
	}
	return out
}

// eventTimeFindings reports event times that are implausibly far from their rows' arrival times.
func (c *PresenceCounts) eventTimeFindings() []DataQualityFinding {
	if f, ok := c.disorderFindings(); ok {
		return []DataQualityFinding{f}
	}
	if len(c.late) == 0 {
		return nil
	}
	slices.Sort(c.late)
	if f, ok := c.timeZoneFindings(); ok {
		return []DataQualityFinding{f}
	}
	ahead, _ := slices.BinarySearch(c.late, -clockSlack)
	if ahead > 0 {
		return []DataQualityFinding{{Kind: Time, Column: c.time, What: fmt.Sprintf(
			"%d of the newest %d event times are later than the rows' arrival, by up to %s, and do not advance the watermark: check the producer's clock, the time zone and the column's unit", ahead, len(c.late), formatLongDuration(-c.late[0]))}}
	}
	if mid := c.late[len(c.late)/2]; mid > farPast+c.Expected {
		return []DataQualityFinding{{Kind: Time, Column: c.time, What: fmt.Sprintf(
			"the newest rows came %s after their event times: this is normal for historical data; for live events, check the column's unit and the producer's clock", formatLongDuration(mid))}}
	}
	return nil
}

// timeZoneFindings reports event times that differ from their rows' arrival by a time-zone offset. It uses the rows with the
// shortest delay, because in a live stream these arrive almost at once, whereas other rows may have waited.
func (c *PresenceCounts) timeZoneFindings() (DataQualityFinding, bool) {
	const soon = 3 * time.Minute
	if c.Near == nil {
		return DataQualityFinding{}, false
	}
	least := c.late[min(len(c.late)/50, 12)] // skip the few shortest delays, which may come from wrong clocks
	hours := (least + clockSlack).Truncate(15 * time.Minute)
	if least+clockSlack < 0 {
		hours -= 15 * time.Minute
	}
	steady := c.late[len(c.late)*9/10]-least < soon // unless the delay is steady, only offsets of whole hours are reported
	if hours >= 0 && hours <= c.Expected || hours > 12*time.Hour || hours < -14*time.Hour || least-hours > soon || hours%time.Hour != 0 && !steady {
		return DataQualityFinding{}, false
	}
	side, by := "before", hours
	if hours < 0 {
		side, by = "after", -hours
	}
	return DataQualityFinding{Kind: Time, Column: c.time, What: fmt.Sprintf(
		"the newest event times lie %s %s their rows' arrival. Column %q names no time zone and is read as UTC: if it holds local times, set the zone, as in time: {column: %s, zone: %s}", strings.Replace(strings.TrimSuffix(by.String(), "0s"), "h0m", "h", 1), side, c.time, c.time, c.Near(-hours))}, true
}

// formatLongDuration formats a duration, in years or days if it is long enough.
func formatLongDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*365*day:
		return fmt.Sprintf("%d years", d/(365*day))
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	}
	return d.Round(time.Second).String()
}

func sortedKeys(m map[string]int) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
