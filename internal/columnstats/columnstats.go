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
)

// Finding is something odd about the newest rows.
type Finding struct {
	Kind   string // Column or Time
	Column string
	What   string // in a sentence
}

// Kinds of findings.
const (
	Column = "column" // it stopped coming, or comes under another name
	Time   = "time"   // event times lie far from the rows' arrival
)

// What is worth a word.
const (
	leastGone  = 100            // rows in a row without a value
	surprise   = 12             // values that as many rows used to have; e^-12 is the chance of none
	leastEver  = 500            // rows of which none ever had a value
	clockSlack = time.Minute    // that clocks may be ahead of the stream's
	farPast    = 24 * time.Hour // from event to arrival
	mostPast   = 10_000         // rows that past censuses count for
	nearlyAll  = 0.95           // of the rows used to have a value, so that one in four without is news
	leastSome  = 40             // rows without a value then
)

// Census counts what rows have in the columns that a job reads, and in those named alike.
type Census struct {
	names  []string
	rows   int
	values map[string]int         // rows with a value, by column, also those that the job does not read
	gone   map[string]map[int]int // by column and partition: how many of the newest rows have none
	alike  map[string]map[string]int
	time   string          // the column of event times
	late   []time.Duration // from event to arrival; not of past ones
	// Expected is how long after its event the job expects a row to arrive, for example because the row waits for its label.
	Expected time.Duration
	// Near returns a time zone whose clocks are so far ahead of UTC. It is given where event times were written without one, and are read as if in UTC.
	Near func(ahead time.Duration) string
}

// New returns an empty census of the named columns; time is that of event times, "" where there is none.
func New(names []string, time string) *Census {
	return &Census{names: names, time: time, values: map[string]int{}, gone: map[string]map[int]int{}, alike: map[string]map[string]int{}}
}

// fold is what names that people take for the same have in common.
func fold(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// Count adds rows of partition p, which follow those before.
func (c *Census) Count(p int, rows arrow.RecordBatch) {
	n := int(rows.NumRows())
	c.rows += n
	fields, has := rows.Schema().Fields(), make([][]bool, rows.NumCols())
	for i, f := range fields {
		has[i] = present(rows.Column(i))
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
		if c.gone[name] == nil {
			c.gone[name] = map[int]int{}
		}
		for _, v := range has[at] {
			if c.gone[name][p]++; v {
				c.gone[name][p] = 0
			}
		}
		for i, f := range fields {
			if i == at || fold(f.Name) != fold(name) || slices.Contains(c.names, f.Name) {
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

// present says which rows have a value. An empty text is none.
func present(a arrow.Array) []bool {
	out := make([]bool, a.Len())
	text, _ := a.(*array.String)
	for i := range out {
		out[i] = !a.IsNull(i) && (text == nil || text.ValueLen(i) > 0)
	}
	return out
}

// Add takes newer rows into a census of past ones, of which the older count for less and less.
func (c *Census) Add(now *Census) {
	if c.names == nil {
		*c = *New(now.names, now.time)
	}
	if c.rows > mostPast {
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

// Late adds how long after its event a row arrived.
func (c *Census) Late(d time.Duration) { c.late = append(c.late, d) }

// Rows returns how many were counted.
func (c *Census) Rows() int { return c.rows }

// share returns how many of c's rows have a value in a column, from 0 to 1.
func (c *Census) share(column string) float64 {
	if c.rows == 0 {
		return 0
	}
	return float64(c.values[column]) / float64(c.rows)
}

// Findings returns what is odd about c's rows, the newest, given those of before.
func (c *Census) Findings(past *Census) []Finding {
	var out []Finding
	column := func(name, format string, args ...any) {
		out = append(out, Finding{Column, name, fmt.Sprintf(format, args...)})
	}
	for _, name := range c.names {
		if alike := c.alike[name]; len(alike) > 0 {
			other := slices.MaxFunc(sorted(alike), func(a, b string) int { return alike[a] - alike[b] })
			column(name, "column %q is missing in %d of the newest %d rows, which have %q instead: did a producer rename it? The job reads %q alone", name, alike[other], c.rows, other, name)
			continue
		}
		gone := 0
		for _, n := range c.gone[name] {
			gone += n
		}
		switch share := past.share(name); {
		case gone >= leastGone && share*float64(gone) >= surprise:
			instead := ""
			if near := tidemill.Nearest(name, c.fresh(past)); near != "" {
				instead = fmt.Sprintf("; did %q take its place?", near)
			}
			column(name, "column %q has no value in the newest %d rows; before, %.3g %% of the rows had one%s", name, gone, 100*share, instead)
		case share >= nearlyAll && past.rows >= leastGone && c.rows-c.values[name] >= max(leastSome, c.rows/4):
			column(name, "column %q has no value in %d of the newest %d rows; before, %.3g %% of the rows had one: did one of the producers change?", name, c.rows-c.values[name], c.rows, 100*share)
		case share == 0 && c.values[name] == 0 && c.rows+past.rows >= leastEver:
			column(name, "column %q has no value in any of %d rows looked at", name, c.rows+past.rows)
		}
	}
	return append(out, c.times()...)
}

// fresh returns columns that the job does not read and that have values only since lately.
func (c *Census) fresh(past *Census) []string {
	var out []string
	for _, name := range sorted(c.values) {
		if !slices.Contains(c.names, name) && past.values[name] == 0 {
			out = append(out, name)
		}
	}
	return out
}

// times judges how far events lie from their rows' arrival.
func (c *Census) times() []Finding {
	if len(c.late) == 0 {
		return nil
	}
	slices.Sort(c.late)
	if f, ok := c.shifted(); ok {
		return []Finding{f}
	}
	ahead, _ := slices.BinarySearch(c.late, -clockSlack)
	if ahead > 0 {
		return []Finding{{Kind: Time, Column: c.time, What: fmt.Sprintf(
			"%d of the newest %d event times are later than the rows' arrival, by up to %s: is a clock wrong, a time zone missing, or the unit another one? They move no watermark", ahead, len(c.late), far(-c.late[0]))}}
	}
	if mid := c.late[len(c.late)/2]; mid > farPast+c.Expected {
		return []Finding{{Kind: Time, Column: c.time, What: fmt.Sprintf(
			"the newest rows came %s after their event times: right for history; of live events, look at the column's unit and the producer's clock", far(mid))}}
	}
	return nil
}

// shifted reports event times that lie whole hours from the rows' arrival, as those do that clocks of another zone showed. The latest events say
// so: others may have waited. Of a live stream they arrive soon.
func (c *Census) shifted() (Finding, bool) {
	const soon = 3 * time.Minute
	if c.Near == nil {
		return Finding{}, false
	}
	least := c.late[min(len(c.late)/50, 12)] // the others' clocks may be wrong
	hours := (least + clockSlack).Truncate(15 * time.Minute)
	if least+clockSlack < 0 {
		hours -= 15 * time.Minute
	}
	steady := c.late[len(c.late)*9/10]-least < soon // else whole hours alone are no chance
	if hours >= 0 && hours <= c.Expected || hours > 12*time.Hour || hours < -14*time.Hour || least-hours > soon || hours%time.Hour != 0 && !steady {
		return Finding{}, false
	}
	side, by := "before", hours
	if hours < 0 {
		side, by = "after", -hours
	}
	return Finding{Kind: Time, Column: c.time, What: fmt.Sprintf(
		"the newest event times lie %s %s their rows' arrival. Column %q names no time zone and is read as UTC: if clocks elsewhere wrote it, say where, as in time: {column: %s, zone: %s}", strings.Replace(strings.TrimSuffix(by.String(), "0s"), "h0m", "h", 1), side, c.time, c.time, c.Near(-hours))}, true
}

// far writes a long time as people say it.
func far(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*365*day:
		return fmt.Sprintf("%d years", d/(365*day))
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	}
	return d.Round(time.Second).String()
}

func sorted(m map[string]int) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
