package file

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tidemill/tidemill"
)

// unindentedLines returns the first lines of a text that are neither blank nor indented.
func unindentedLines(text []byte) (lines [][]byte) {
	for line := range bytes.Lines(text) {
		if line = trimDamage(trimLineEnding(line)); len(line) > 0 && !isIndented(bytes.TrimPrefix(line, []byte(" "))) {
			lines = append(lines, line)
		}
		if len(lines) == detectionLines {
			break
		}
	}
	return lines
}

// chooseGeneralLayout returns the form and the place of the time that most lines have. The form is nil if no line has a time.
func chooseGeneralLayout(lines [][]byte) (best generalLayout) {
	votes := map[generalLayout]int{}
	for _, line := range lines {
		m, ok := findTime(line, timeForms, true)
		if !ok || (m.form == clockOnlyForm && hasDigit(line[:m.from])) { // the digits may be a date of an unknown form
			continue
		}
		g := generalLayout{form: m.form, afterPrefix: m.from > boolToInt(line[0] == '[')}
		votes[g]++
		if votes[g] > votes[best] {
			best = g
		}
	}
	return best
}

// isGeneralLog reports whether a tenth of the lines have a time and words, and the lines are not those of a table.
func isGeneralLog(text []byte) bool {
	lines := unindentedLines(text)
	g := chooseGeneralLayout(lines)
	if g.form == nil {
		return false
	}
	messages, levels := 0, 0
	for _, line := range lines {
		if m, ok := g.find(line); ok {
			rest := withoutField(line, m.from, m.to)
			level, _ := cutLevel(rest)
			messages += boolToInt(bytes.ContainsFunc(rest, unicode.IsLetter))
			levels += boolToInt(level != nil)
		}
	}
	_, beginsWithTime := g.find(lines[0])
	separators := ""
	switch {
	case !beginsWithTime: // the first line may be a header
		separators = ",;\t| "
	case levels == 0:
		separators = ";\t"
	}
	for _, separator := range []byte(separators) {
		n := bytes.Count(lines[0], []byte{separator})
		alike := 0
		for _, line := range lines {
			alike += boolToInt(bytes.Count(line, []byte{separator}) == n)
		}
		if n > 0 && 4*alike > 3*len(lines) { // quoted cells may hold further separators
			return false
		}
	}
	return 10*messages >= len(lines)
}

// detectGeneralLayout sets d.general, and adds a warning for each assumption.
func (d *DetectedLayout) detectGeneralLayout(name string, text []byte, opts *Options) error {
	g := &d.general
	*g = chooseGeneralLayout(unindentedLines(text))
	g.order = opts.Dates
	switch {
	case g.form == nil:
		return &sampleTooShortError{&tidemill.InputError{
			Place: tidemill.Place{File: name}, What: "none of the first lines has a time", Remedy: "begin each line with a time such as 2006-01-02 15:04:05",
		}}
	case g.form == clockOnlyForm:
		return d.assumeDay(name, text, opts)
	case g.form == unixTimeForm && g.afterPrefix:
		d.Warnings = append(d.Warnings, "the first number of 10 or 13 digits in each line is read as its Unix time")
	case g.form.orders != nil && g.order == "":
		if err := d.chooseDateOrder(name, text); err != nil {
			return err
		}
	}
	return d.assumeYear(name, text, opts, g.stampOf)
}

// chooseDateOrder chooses the order under which most dates exist, and among those the one with the smallest steps between
// lines. If that leaves a choice, a form without a customary order is refused.
func (d *DetectedLayout) chooseDateOrder(name string, text []byte) error {
	type reading struct {
		order       Order
		valid       int     // number of dates that exist
		hours       float64 // sum of the steps between lines
		first, last time.Time
	}
	g := &d.general
	readings := make([]reading, len(g.form.orders))
	for line := range bytes.Lines(text) {
		m, ok := findTime(trimLineEnding(line), []*timeForm{g.form}, g.afterPrefix)
		if !ok {
			continue
		}
		for i, order := range g.form.orders {
			r := &readings[i]
			if s, ok := m.stamp(order); ok {
				if r.valid == 0 {
					*r = reading{order: order, first: s.Time, last: s.Time}
				}
				r.valid++
				r.hours += s.Sub(r.last).Abs().Hours()
				r.last = s.Time
			}
		}
	}
	slices.SortStableFunc(readings, func(a, b reading) int { return cmp.Or(b.valid-a.valid, cmp.Compare(a.hours, b.hours)) })
	best, next := readings[0], readings[1]
	g.order = best.order
	const remedy = "choose with --dates dmy or --dates mdy"
	date := func(r reading) string { return strings.TrimSuffix(r.first.Format("2 January 2006"), " 0000") }
	switch {
	case best.valid > next.valid, best.valid == 0:
	case g.form == yearLastForm && best.hours == next.hours && (d.part || !best.first.Equal(next.first)):
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the dates may have the day or the month first", Remedy: remedy}
	default:
		d.Warnings = append(d.Warnings, fmt.Sprintf("the dates are read in the order %s, so the first is %s; if that is wrong, %s", best.order, date(best), remedy))
	}
	return nil
}
