package file

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tidemill/tidemill"
)

// unindentedLines returns the lines of a text that are neither blank nor indented. It stops after detectionLines such lines.
func unindentedLines(text []byte) (lines [][]byte) {
	for line := range bytes.Lines(text) {
		if line = withoutMarkup(trimDamage(trimLineEnding(line))); len(line) > 0 && !isIndentedFurther(line) {
			lines = append(lines, line)
		}
		if len(lines) == detectionLines {
			break
		}
	}
	return lines
}

// chooseLogTimeLayout finds the most common way in which the lines of a log write their time: its notation, and whether words precede it.
// It also returns the number of such lines. The layout's timeForm is nil if no line has a time.
func chooseLogTimeLayout(lines [][]byte) (best logTimeLayout, count int) {
	votes := map[logTimeLayout]int{}
	for _, line := range lines {
		m, ok := findTime(line, timeForms, true)
		// Skip a line without a time. Also skip a line in which digits precede a bare time of day, because those digits may be a date
		// in an unknown notation.
		if !ok || (m.form == clockOnlyForm && hasDigit(line[:m.startOffset])) {
			continue
		}
		g := logTimeLayout{timeForm: m.form, textPrecedesTime: m.startOffset > boolToInt(line[0] == '[')}
		votes[g]++
		if votes[g] > votes[best] {
			best = g
		}
	}
	return best, votes[best]
}

// isGeneralLog reports whether a text looks like a log: at least a tenth of its lines have a time and words, and the lines are
// not the rows of a delimited table.
func isGeneralLog(text []byte) bool {
	lines := unindentedLines(text)
	g, _ := chooseLogTimeLayout(lines)
	if g.timeForm == nil {
		return false
	}
	messages, levels := 0, 0
	for _, line := range lines {
		if m, ok := g.find(line); ok {
			rest := withoutField(line, m.startOffset, m.endOffset)
			level, _ := cutLevel(rest)
			messages += boolToInt(bytes.ContainsFunc(rest, unicode.IsLetter))
			levels += boolToInt(level != nil)
		}
	}
	_, beginsWithTime := g.find(lines[0])
	separators := ""
	switch {
	// The first line does not start with a time, so it may be the header of a table. Test all common separators.
	case !beginsWithTime:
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
		// The text is a table, not a log, if over 3/4 of its lines have as many separators as the first line. Not all lines need to
		// agree, because a quoted value may contain separators.
		if n > 0 && 4*alike > 3*len(lines) {
			return false
		}
	}
	return 10*messages >= len(lines)
}

// detectGeneralLayout finds out how a log of no known format writes its times, and stores that in d.general. It adds a warning for each
// assumption, such as a missing year.
func (d *DetectedLayout) detectGeneralLayout(name string, text []byte, opts *Options) error {
	g := &d.general
	content := text
	if d.IsContainerLog() {
		content = d.wrapping.unwrap(text)
	}
	lines := unindentedLines(content)
	*g, _ = chooseLogTimeLayout(lines)
	g.dateOrder = opts.Dates
	switch {
	case d.wrapping.time != nil: // the prefixes supply what the lines lack
		if g.textPrecedesTime && 2*d.countOwnTimes(text) < len(lines) { // the times are part of some messages
			*g = logTimeLayout{}
		}
		return nil
	case g.timeForm == nil:
		return &sampleTooShortError{&tidemill.InputError{
			Place: tidemill.Place{File: name}, What: "none of the first lines has a time", Remedy: "begin each line with a time such as 2006-01-02 15:04:05",
		}}
	case g.timeForm == clockOnlyForm:
		return d.assumeDay(name, text, opts)
	case g.timeForm == unixTimeForm && g.textPrecedesTime:
		d.Warnings = append(d.Warnings, "the first number of 10 or 13 digits in each line is read as its Unix time")
	case g.timeForm.possibleDateOrders != nil && g.dateOrder == "":
		if err := d.chooseDateOrder(name, content); err != nil {
			return err
		}
	}
	return d.assumeYear(name, text, opts, g.stampOf)
}

// countOwnTimes returns the number of a container's first lines that state when they were written, in the layout d.general.
func (d *DetectedLayout) countOwnTimes(text []byte) (n int) {
	l := lineReaderForText(text, len(text))
	l.wrapping = d.wrapping
	for seen := 0; seen < detectionLines; {
		line, err := l.next()
		if err != nil {
			break
		}
		for _, line := range unindentedLines(line) {
			m, ok := d.general.find(line)
			n += boolToInt(ok && m.isTimeOfLine(l.prefix.time))
			seen++
		}
	}
	return n
}

// sparkOrAndroidLine matches the start of a line of these two programs, whose dates always have the first of their form's possible orders.
var sparkOrAndroidLine = regexp.MustCompile(`(?m)^(?:\d\d/\d\d/\d\d \d\d:\d\d:\d\d [A-Z]{4,5} [\w.$]+: |\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} +(?:\d+ +\d+ [A-Z] |[A-Z]/))`)

// chooseDateOrder decides whether dates have the day, the month or the year first. It chooses the order that makes the most dates valid.
// If several orders tie, it adds a warning and chooses the order with the least total time between consecutive lines.
//
// It returns an error if the total times are equal too and the choice could matter, unless the log is Spark's or Android's. The choice
// could matter if the two orders give different first dates, or if text is only a part of the log.
func (d *DetectedLayout) chooseDateOrder(name string, text []byte) error {
	type dateOrderCandidate struct {
		order                  Order
		validDateCount         int // the number of lines whose date is valid when it is read in this order of day, month and year
		totalHoursBetweenLines float64
		firstTime, lastTime    time.Time
	}
	g := &d.general
	readings := make([]dateOrderCandidate, len(g.timeForm.possibleDateOrders))
	for line := range bytes.Lines(text) {
		m, ok := findTime(withoutMarkup(trimLineEnding(line)), []*timeForm{g.timeForm}, g.textPrecedesTime)
		if !ok {
			continue
		}
		for i, order := range g.timeForm.possibleDateOrders {
			r := &readings[i]
			if s, ok := m.stamp(order); ok {
				if r.validDateCount == 0 {
					*r = dateOrderCandidate{order: order, firstTime: s.Time, lastTime: s.Time}
				}
				r.validDateCount++
				r.totalHoursBetweenLines += s.Sub(r.lastTime).Abs().Hours()
				r.lastTime = s.Time
			}
		}
	}
	slices.SortStableFunc(readings, func(a, b dateOrderCandidate) int {
		return cmp.Or(b.validDateCount-a.validDateCount, cmp.Compare(a.totalHoursBetweenLines, b.totalHoursBetweenLines))
	})
	best, next := readings[0], readings[1]
	g.dateOrder = best.order
	remedy := "choose with --dates dmy or --dates mdy"
	if slices.Contains(g.timeForm.possibleDateOrders, YearFirst) {
		remedy = "choose with --dates dmy, --dates mdy or --dates ymd"
	}
	isTie := best.totalHoursBetweenLines == next.totalHoursBetweenLines
	date := func(r dateOrderCandidate) string {
		return strings.TrimSuffix(r.firstTime.Format("2 January 2006"), " 0000")
	}
	switch {
	case best.validDateCount > next.validDateCount, best.validDateCount == 0:
	case best.order == g.timeForm.possibleDateOrders[0] && sparkOrAndroidLine.Match(text):
	case isTie && (d.part || !best.firstTime.Equal(next.firstTime)):
		what := fmt.Sprintf("the dates may have the order %s or %s, and no line shows which", best.order, next.order)
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: what, Remedy: remedy}
	default:
		d.Warnings = append(d.Warnings, fmt.Sprintf("the dates are read in the order %s, so the first is %s; if that is wrong, %s", best.order, date(best), remedy))
	}
	return nil
}
