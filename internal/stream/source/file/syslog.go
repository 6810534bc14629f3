package file

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leodido/go-syslog/v4"
	"github.com/leodido/go-syslog/v4/rfc5424"
)

// Indexes into syslogFields.
const (
	syslogTime = iota
	syslogHost
	syslogProgram
	syslogPID
	syslogMessage
	syslogAddress
	syslogUser
	syslogSeverity
	syslogFacility
	syslogMessageID
	syslogData
)

// syslogFields lists the columns of syslog. The process id is text, because it is no quantity and RFC 5424 allows any
// word.
var syslogFields = [...]logField{
	syslogTime:      {name: "ts", typ: logTime},
	syslogHost:      {name: "host", typ: logText},
	syslogProgram:   {name: "program", typ: logText},
	syslogPID:       {name: "pid", typ: logText},
	syslogMessage:   {name: "message", typ: logText},
	syslogAddress:   {name: "address", typ: logText},
	syslogUser:      {name: "user", typ: logText},
	syslogSeverity:  {name: "severity", typ: logText, optional: true},
	syslogFacility:  {name: "facility", typ: logText, optional: true},
	syslogMessageID: {name: "msgid", typ: logText, optional: true},
	syslogData:      {name: "structured_data", typ: logText, optional: true},
}

var (
	severityNames = bytes.Fields([]byte("emerg alert crit err warning notice info debug"))
	facilityNames = bytes.Fields([]byte("kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp audit alert clock " +
		"local0 local1 local2 local3 local4 local5 local6 local7"))
)

// rfc5424Version follows the priority in a line of RFC 5424.
const rfc5424Version = "1 "

// maxRepeats is the largest number of rows that one "message repeated" line becomes. A line with a larger count stays
// one row, with the count in its message.
const maxRepeats = 10_000

var repeatedMessage = regexp.MustCompile(`^message repeated (\d+) times: \[ ?(.*?) ?\]$`)

// busyBoxPriority matches the word that BusyBox writes after the host, such as auth.info.
var busyBoxPriority = regexp.MustCompile(fmt.Sprintf(`^(%s)\.(warn|%s)$`, bytes.Join(facilityNames, []byte("|")), bytes.Join(severityNames, []byte("|"))))

// syslogParser parses the lines of RFC 5424, and the lines of RFC 3164 as daemons and journalctl write them to files.
type syslogParser struct {
	years   yearTracker
	rfc5424 syslog.Machine // created for the first such line
	forms   formMatcher
	values  [len(syslogFields)]logValue
	time    []byte // buffer for the text of the time
	zone    []byte // logRecord.zone of the current line
}

func (p *syslogParser) parse(record []byte) (logRecord, *recordError) {
	line, _, _ := bytes.Cut(record, []byte("\n"))
	if bytes.HasPrefix(line, []byte("-- ")) && bytes.HasSuffix(line, []byte(" --")) {
		return logRecord{}, nil // a remark by journalctl, such as "-- Reboot --"
	}
	v := &p.values
	clear(v[:])
	p.zone = nil
	priority, rest := cutPriority(line)
	if priority >= 0 {
		v[syslogSeverity].text, v[syslogFacility].text = severityNames[priority%8], facilityNames[priority/8]
	}
	var bad *recordError
	switch {
	case bytes.HasPrefix(rest, []byte(rfc5424Version)):
		if bad = p.parseRFC5424(rest); bad != nil && p.parseRFC5424(repairRFC5424(rest)) == nil {
			bad = nil
		}
	case bytes.HasPrefix(rest, []byte("{")):
		bad = p.parseJournalJSON(rest)
	default:
		bad = p.parseRFC3164(rest)
	}
	if bad != nil {
		bad.at = len(line) - len(rest)
		return logRecord{}, bad
	}
	rows, message := 1, bytes.TrimSpace(v[syslogMessage].text)
	inner := message
	if m := repeatedMessage.FindSubmatch(message); m != nil {
		inner = bytes.TrimSpace(m[2])
		if n, err := strconv.Atoi(string(m[1])); err == nil && n >= 1 && n <= maxRepeats {
			rows, message = n, inner
		}
	}
	if further := record[len(line):]; len(further) > 0 { // journalctl indents them as far as the message
		indent := "\n" + strings.Repeat(" ", max(0, len(line)-len(message)))
		message = slices.Concat(message, bytes.ReplaceAll(further, []byte(indent), []byte("\n")))
	}
	v[syslogMessage].text = message
	v[syslogAddress].text, v[syslogUser].text = p.forms.addressAndUser(v[syslogProgram].text, inner)
	return logRecord{fields: syslogFields[:], values: v[:], rows: rows, zone: p.zone}, nil
}

// cutPriority removes a priority such as <34> from the beginning of a line. It returns -1 if there is none.
func cutPriority(line []byte) (priority int, rest []byte) {
	if after := bytes.TrimLeft(line, "0123456789"); len(after) < len(line) && bytes.HasPrefix(after, []byte(" <")) {
		line = after[1:] // the digits are the line's length, as in RFC 6587
	}
	end := bytes.IndexByte(line[:min(len(line), len("<191>"))], '>')
	if end < 0 || line[0] != '<' {
		return -1, line
	}
	n, err := strconv.ParseUint(unsafeString(line[1:end]), 10, 8)
	if err != nil || int(n) >= 8*len(facilityNames) {
		return -1, line
	}
	return int(n), line[end+1:]
}

// parseRFC3164 parses "TIME HOST TAG: MESSAGE". The host and the tag may be absent.
func (p *syslogParser) parseRFC3164(line []byte) *recordError {
	stamp, rest, ok := cutSyslogTime(line)
	if !ok {
		return &recordError{
			what:   fmt.Sprintf("a syslog line begins with a time such as Jan 2 15:04:05 or 2006-01-02T15:04:05Z, found %s", quoteTruncated(line)),
			remedy: "remove the line, or name another format with --format",
		}
	}
	v := &p.values
	ts, bad := p.years.textWithYear(stamp)
	if bad != nil {
		return bad
	}
	v[syslogTime].text, p.zone = ts, stamp.zone
	word, after := cutWord(rest)
	if !bytes.HasSuffix(word, []byte(":")) || bytes.HasSuffix(word, []byte("::")) {
		v[syslogHost].text, rest = word, after
	}
	word, after = cutWord(rest)
	if facility, severity, ok := bytes.Cut(word, []byte(".")); ok && busyBoxPriority.Match(word) {
		v[syslogFacility].text, v[syslogSeverity].text = facility, severity
		rest = after
	}
	v[syslogProgram].text, v[syslogPID].text, v[syslogMessage].text = cutTag(rest)
	return nil
}

// cutWord returns the text before the first space, and the text after the spaces that follow it.
func cutWord(b []byte) (word, rest []byte) {
	word, rest, _ = bytes.Cut(b, []byte{' '})
	return word, bytes.TrimLeft(rest, " ")
}

// cutTag splits "program[pid]: message" or "program: message". Any other text is a message without a tag.
func cutTag(b []byte) (program, pid, message []byte) {
	word, rest := cutWord(b)
	if open, end := bytes.IndexByte(word, '['), bytes.IndexByte(word, ']'); open > 0 && end > open {
		return word[:open], word[open+1 : end], bytes.TrimPrefix(b[end+1:], []byte(":"))
	}
	if name, ok := bytes.CutSuffix(word, []byte(":")); ok {
		return name, nil, rest
	}
	return nil, nil, b
}

// rfc5424HeaderWords is the number of words from the version up to the structured data.
const rfc5424HeaderWords = 6

var (
	beyondMicroseconds  = regexp.MustCompile(`(\.\d{6})\d+`)
	structuredDataStart = regexp.MustCompile(`^(- |-$|\[[^ \]]+ [^ =]+=")`)
)

// repairRFC5424 corrects two common deviations: nanoseconds, and Heroku's omission of the structured data.
func repairRFC5424(line []byte) []byte {
	words := bytes.SplitN(line, []byte(" "), rfc5424HeaderWords+1)
	if len(words) <= rfc5424HeaderWords {
		return line
	}
	words[1] = beyondMicroseconds.ReplaceAll(words[1], []byte("$1"))
	if !structuredDataStart.Match(words[rfc5424HeaderWords]) {
		words = slices.Insert(words, rfc5424HeaderWords, []byte("-"))
	}
	return bytes.Join(words, []byte(" "))
}

// parseRFC5424 parses a line from its version on.
func (p *syslogParser) parseRFC5424(line []byte) *recordError {
	if p.rfc5424 == nil {
		p.rfc5424 = rfc5424.NewMachine(rfc5424.WithOptionalPriority())
	}
	parsed, err := p.rfc5424.Parse(line)
	m, ok := parsed.(*rfc5424.SyslogMessage)
	if err != nil || !ok {
		return &recordError{what: fmt.Sprintf("the line is not syslog of RFC 5424: %v", err), remedy: "correct or remove the line"}
	}
	v := &p.values
	if m.Timestamp != nil {
		p.years.year, p.years.previousMonth = m.Timestamp.Year(), m.Timestamp.Month()
		p.time = m.Timestamp.AppendFormat(p.time[:0], time.RFC3339Nano)
		v[syslogTime].text = p.time
	}
	text := func(s *string) []byte {
		if s == nil {
			return nil
		}
		return []byte(*s)
	}
	v[syslogHost].text, v[syslogProgram].text = text(m.Hostname), text(m.Appname)
	v[syslogPID].text, v[syslogMessageID].text = text(m.ProcID), text(m.MsgID)
	message := text(m.Message)
	v[syslogMessage].text = bytes.TrimPrefix(message, []byte("\xEF\xBB\xBF"))
	if m.StructuredData != nil {
		words := bytes.SplitN(bytes.TrimSuffix(line, message), []byte{' '}, rfc5424HeaderWords+1)
		v[syslogData].text = bytes.TrimSpace(words[len(words)-1])
	}
	return nil
}
