package file

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// generalFields lists the columns of a log of no known format.
var generalFields = [...]logField{{name: "ts", typ: logTime}, {name: "level", typ: logText}, {name: "message", typ: logText}}

// A logTimeLayout describes the times of a log of no known format.
type logTimeLayout struct {
	timeForm         *timeForm // the notation of the time in most lines; nil if only a container's prefixes have times
	textPrecedesTime bool      // whether words come before the time
	dateOrder        Order     // the order of day, month and year, if the notation allows several
	assumedFirstDay  time.Time // the date assumed for the first line, if the times have no date
}

// find locates the timestamp in a line. It tries the log's usual notation first. Since several programs may write to one log, it then
// accepts any other notation with an unambiguous date at the start of the line.
func (g *logTimeLayout) find(line []byte) (timeMatch, bool) {
	if g.timeForm != nil {
		if m, ok := findTime(line, []*timeForm{g.timeForm}, g.textPrecedesTime); ok {
			return m, true
		}
	}
	m, ok := findTime(line, timeForms, false)
	return m, ok && m.hasPlainDate()
}

// stampOf returns the time of a line, if it has a valid one.
func (g *logTimeLayout) stampOf(line []byte) (logTimestamp, bool) {
	m, ok := g.find(withoutMarkup(line))
	if !ok {
		return logTimestamp{}, false
	}
	return m.stamp(g.dateOrder)
}

// freeFormLogParser splits the records of a log of no known format into a time, a level and a message. The message is all other text
// of the record. Records must be parsed in order, because a missing year or date is inferred from the lines before.
type freeFormLogParser struct {
	layout      logTimeLayout
	prefix      *linePrefix // the prefix of the record that is being parsed
	yearTracker yearTracker
	dayCounter  dayCounter
	rowValues   [len(generalFields)]logValue
}

// tracebackLine matches the unindented lines in the tracebacks of Python, Java and Go.
var tracebackLine = regexp.MustCompile(`^(?:Traceback \(|During handling of |The above exception |Caused by: |goroutine \d+ \[|created by |\[signal |` +
	`[\w.$]+(?:Exception|Error)(?::|$)|[\w./-]+\.[\w.()*\[\]]+\(.*\)$|panic\(|exit status \d+$)`)

// findTime locates the time at which the first line of a record was written. With anywhere, it also accepts an unambiguous date
// after other words.
func (p *freeFormLogParser) findTime(record []byte, prefix linePrefix, anywhere bool) (timeMatch, bool) {
	line, _, _ := bytes.Cut(record, []byte("\n"))
	line = withoutMarkup(line)
	m, ok := p.layout.find(line)
	if ok || !anywhere {
		return m, ok && m.isTimeOfLine(prefix.time)
	}
	m, ok = findTime(line, timeForms, true)
	return m, ok && m.hasPlainDate()
}

func (p *freeFormLogParser) hasTime(record []byte, prefix linePrefix, anywhere bool) bool {
	_, ok := p.findTime(record, prefix, anywhere)
	return ok
}

// continues reports whether a line belongs to the record last. A line without a time does, with two exceptions:
//   - A container may write its times elsewhere than the others, or none. In the second case each of its lines is a bad row.
//   - A line whose prefix has a time can be a row of its own. It must be part of a traceback, or follow a line with a time at once.
func (p *freeFormLogParser) continues(last *logEntry, line []byte, prefix linePrefix) bool {
	switch {
	case p.hasTime(line, prefix, false):
		return false
	case prefix.hasOnlyName() && !p.hasTime(last.recordText, last.prefix, false):
		return p.hasTime(last.recordText, last.prefix, true) && !p.hasTime(line, prefix, true)
	case prefix.time.IsZero(), isIndentedFurther(line):
		return true
	}
	previous := last.recordText[bytes.LastIndexByte(last.recordText, '\n')+1:]
	if isIndented(previous) && bytes.Contains(last.recordText, []byte("Traceback (")) {
		return true // Python names the exception after the frames
	}
	delay := prefix.time.Sub(last.prefix.time)
	inTraceback, followsTime := tracebackLine.Match(line), p.hasTime(last.recordText, last.prefix, false)
	if inTraceback && followsTime {
		return delay <= time.Minute
	}
	return (inTraceback || followsTime) && delay <= time.Second
}

func (p *freeFormLogParser) parse(record []byte) (logRecord, *recordError) {
	record = withoutMarkup(record)
	line, _, _ := bytes.Cut(record, []byte("\n"))
	rec := logRecord{fields: generalFields[:], values: p.rowValues[:], rows: 1}
	var ts, level []byte
	m, hasTime := p.findTime(line, *p.prefix, p.prefix.hasOnlyName())
	if hasTime {
		level, record = m.group("level"), withoutField(record, m.startOffset, m.endOffset)
	}
	switch {
	case hasTime && !p.prefix.time.IsZero():
		ts = completeTime(&m, p.prefix.time).AppendFormat(nil, time.RFC3339Nano)
	case !p.prefix.time.IsZero():
		ts = p.prefix.time.AppendFormat(nil, time.RFC3339Nano)
	case !hasTime:
		return logRecord{}, &recordError{what: fmt.Sprintf("a line with a time expected, found %s", quoteTruncated(line)), remedy: "remove the line, or name another format with --format"}
	default:
		var bad *recordError
		if ts, bad = p.timeText(&m); bad != nil {
			return logRecord{}, bad
		}
		rec.zone = m.writtenZone()
	}
	if level == nil {
		level, record = cutLevel(record)
	}
	p.rowValues = [...]logValue{{text: ts}, {text: level}, {text: record}}
	return rec, nil
}

// timeText formats the time of the next line, with the inferred year or date if it states none.
func (p *freeFormLogParser) timeText(m *timeMatch) ([]byte, *recordError) {
	stamp, ok := m.stamp(p.layout.dateOrder)
	if !ok {
		return nil, &recordError{at: m.startOffset, what: fmt.Sprintf("%q is not a valid time", m.line[m.startOffset:m.endOffset]), remedy: "correct the line, or give the order of day and month with --dates"}
	}
	if m.form == clockOnlyForm {
		year, month, day := p.layout.assumedFirstDay.Date()
		stamp.Time = stamp.AddDate(year, int(month)-1, day-1+p.dayCounter.advance(stamp))
		stamp.textWithYear = formatLogTime(stamp.Time)
	}
	return p.yearTracker.textWithYear(stamp)
}

// The offsets of time zones from each other are multiples of offsetStep, and less than maxOffset.
const offsetStep, maxOffset = 15 * time.Minute, 24 * time.Hour

// isTimeOfLine reports whether m says when a container wrote its line, and is no date that the message mentions. received is the
// time in the line's prefix, or zero. A time after other words must agree with it in some zone. A time that begins the line must
// only not lie in the future, because programs buffer their output.
func (m *timeMatch) isTimeOfLine(received time.Time) bool {
	if received.IsZero() {
		return true
	}
	beginsLine := m.startOffset <= boolToInt(m.line[0] == '[')
	for _, order := range append([]Order{""}, m.form.possibleDateOrders...) {
		own, ok := m.stamp(order)
		if !ok {
			continue
		}
		switch year, month, day := received.Date(); {
		case m.form == clockOnlyForm:
			own.Time = own.AddDate(year, int(month)-1, day-1)
		case own.textWithYear == nil:
			own.Time = own.AddDate(year, 0, 0)
		case beginsLine && own.Sub(received) >= maxOffset:
			continue
		}
		ahead := own.Sub(received)
		if beginsLine || (ahead.Abs() < maxOffset && (ahead-ahead.Round(offsetStep)).Abs() <= time.Minute) {
			return true
		}
	}
	return false
}

// completeTime returns the time of a container's line, given its own time m and the time in its prefix. The line's own
// time counts if its date is complete and unambiguous. Unless it has a sure zone, its offset from UTC follows from the prefix.
func completeTime(m *timeMatch, received time.Time) time.Time {
	if m.form.possibleDateOrders != nil {
		return received
	}
	own, ok := m.stamp("")
	if !ok || own.textWithYear == nil {
		return received
	}
	hasSureZone := m.form == unixTimeForm || (len(m.zoneText) > 0 && zoneNote(m.zoneText) == "")
	if offset := own.Sub(received).Round(offsetStep); !hasSureZone && offset.Abs() < maxOffset {
		return own.Add(-offset).UTC()
	}
	return own.Time
}

var (
	colourCode = regexp.MustCompile(`\x1b\[[0-9;]*[mK]`)
	// pastedTime matches a time with a no-break space in or after it, as in a log that was copied from a web page.
	pastedTime   = regexp.MustCompile(`^\[?\d[\d:.,/TZ+ \]-]{7,}\x{a0}`)
	noBreakSpace = regexp.MustCompile(`\x{a0} ?`)
)

// withoutMarkup removes the escape sequences that colour a text on a terminal. If the text begins with a pastedTime, it also
// makes the no-break spaces plain ones.
func withoutMarkup(text []byte) []byte {
	if bytes.IndexByte(text, '\x1b') >= 0 {
		text = colourCode.ReplaceAll(text, nil)
	}
	if bytes.Contains(text, []byte("\u00a0")) && pastedTime.Match(text) {
		text = noBreakSpace.ReplaceAll(text, []byte(" "))
	}
	return text
}

// withoutField removes the field text[from:to] from a text. It also removes the brackets around the field and the separator after it.
// For example, removing the level from "[INFO]: started" leaves "started".
func withoutField(text []byte, from, to int) []byte {
	before, after := bytes.TrimRight(text[:from], " \t"), bytes.TrimLeft(text[to:], " \t")
	if len(before) > 0 && len(after) > 0 {
		switch string([]byte{before[len(before)-1], after[0]}) {
		case "[]", "()", "<>":
			before, after = bytes.TrimRight(before[:len(before)-1], " \t"), after[1:]
		case ":]": // the field is the last of several in brackets, like the level in Apache's [module:level]
			return slices.Concat(before[:len(before)-1], after)
		}
	}
	after = bytes.TrimPrefix(bytes.TrimLeft(after, " \t,;:|"), []byte("- "))
	if len(before) > 0 && !bytes.ContainsAny(before[len(before)-1:], "[\n") {
		before = slices.Concat(before, []byte(" "))
	}
	return bytes.TrimSpace(slices.Concat(before, after))
}

var (
	// levelNames lists the log levels that are recognized in upper and lower case. capitalLevelNames lists the levels that are
	// recognized only in capitals, because most of them are ordinary words in lower case, such as "detail".
	levelNames        = strings.Fields("trace debug info information note notice warn warning err error severe crit critical alert emerg fatal panic")
	capitalLevelNames = strings.Fields("LOG DETAIL HINT STATEMENT CONTEXT FINE FINER FINEST CONFIG VERBOSE TRC DBG INF WRN FTL")
	// levelByPosition matches log levels that are recognized by their place in the line. It has one group for each of these formats:
	//   - Android: the D in "PID TID D Tag"
	//   - Android: the D in "D/Tag"
	//   - Monolog: the ERROR in "app.ERROR:"
	//   - Celery: the INFO in "[INFO/MainProcess]"
	//   - MySQL: "[System]" after a thread's number
	levelByPosition = regexp.MustCompile(`^(?:\d+ +\d+ ([VDIWEF]) |([VDIWEF]/)\w\w|\w+(\.[A-Z]{4,9}): |\[([A-Z]{4,8}/)\w+(?:Process|Worker)|\d+ \[(System)\])`)
)

func isLevelName(word string) bool {
	return slices.Contains(levelNames, strings.ToLower(word)) || slices.Contains(capitalLevelNames, word)
}

// cutLevel looks for a log level among the first words of a text, and returns the level and the remaining message. level is nil if
// there is none. A level must be in capitals, in brackets, or the first word. The search ends at two lower-case words in a row, which
// are taken to begin the message.
func cutLevel(text []byte) (level, message []byte) {
	const maxHeaderBytes, separators = 160, " \t\n[]()<>|:;,"
	if at := levelByPosition.FindSubmatchIndex(text[:min(len(text), maxHeaderBytes)]); at != nil {
		at = slices.DeleteFunc(at[2:], func(offset int) bool { return offset < 0 })
		return bytes.Trim(text[at[0]:at[1]], "./"), withoutField(text, at[0], at[1])
	}
	plainWords := 0 // number of consecutive words in lower case
	for from, to := 0, 0; from < min(len(text), maxHeaderBytes) && plainWords < 2; from = to + 1 {
		to = len(text)
		if n := bytes.IndexAny(text[from:], separators); n >= 0 {
			to = from + n
		}
		word, rest := unsafeString(text[from:to]), unsafeString(text[to:])
		isLevel := isLevelName(word)
		inSentence := len(rest) > 1 && rest[0] == ' ' && strings.IndexByte(separators+"-", rest[1]) < 0
		endsField := strings.IndexAny(strings.TrimLeft(rest, " "), "]>|\t") == 0
		switch {
		case isLevel && (word == strings.ToUpper(word) || endsField), isLevel && from == 0 && !inSentence:
			return text[from:to], withoutField(text, from, to)
		case isLevel && from == 0: // the level begins a sentence, as in "error opening the file", so the message keeps the word
			return text[from:to], text
		case inSentence && word != "" && strings.Trim(word, "abcdefghijklmnopqrstuvwxyz") == "":
			plainWords++
		default:
			plainWords = 0
		}
	}
	return nil, text
}
