package file

import (
	"bytes"
	"encoding/json"
	"os"
	"regexp"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Logs
//
// Log files have no common extension, so the content decides if neither --format nor the extension does. The format that fits most of the
// first 1,000 lines wins, provided that it fits a quarter of them. A table whose cells hold log lines thus stays a table. Otherwise the
// format is log if a tenth of the unindented lines have a time and words, and the lines do not look like a table's.
//
// Only the first line of a message counts for row numbers and checksums, so a run that saw half a traceback can be resumed.
//
// A syslog file without years is read once more, for its dates only. Syslog, log, Zeek and containers' logs are parsed on one core, because
// a line depends on earlier lines.
//
// Rejected:
//   - go-syslog for RFC 3164. It takes the year before it reads the month, and a file needs the month to follow the year.
//   - go-logfmt. It refuses url=/a?b=c, does not tell key from key=, and cannot continue after a bad line.
//   - A library for web servers' logs or Zeek. The former need the server's format string. The latter is a split at tabs.
//   - A count column for repeated messages. Every window and detector would have to weight its rows.

// detectionLines is the number of lines from which the format of a log is detected.
const detectionLines = 1000

// IsLog reports whether f is a format of logs.
func (f Format) IsLog() bool {
	return f == Syslog || f == AccessLog || f == Logfmt || f == Zeek || f == GeneralLog
}

// IsLog reports whether name is a regular file that OpenRows reads as a log without being given a format.
func IsLog(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	rs, err := OpenRows(name, f, Options{InferRows: detectionLines, Dates: DayFirst, Bad: func(BadRow) error { return nil }})
	if err != nil {
		return false
	}
	defer rs.Close()
	return DetectedLayoutOf(rs).IsLog()
}

// formatFromContent returns the format of a text file, given its first lines without the prefixes w. A format that the user or the extension
// names is kept, so a table whose cells hold log lines stays a table. The exception is a Zeek log named .tsv, unless a
// topic or job knows its columns as c0, c1, …, as they are named without the header. The journal's JSON is another.
func formatFromContent(name string, text []byte, whole bool, w wrapping, opts *Options) (Format, error) {
	if opts.byName && (opts.Format == "" || opts.Format == JSONL) && isJournalAsSyslog(text, opts) {
		return Syslog, nil
	}
	if opts.Format != "" {
		numbered := opts.NoHeader || slices.Contains(opts.Names, "c0") || opts.specifiedColumnType("c0") != nil
		if opts.byName && opts.Format == TSV && !numbered && bytes.HasPrefix(text, []byte(`#separator \x`)) {
			return Zeek, nil
		}
		return opts.Format, nil
	}
	if hasZeekHeader(text) {
		return Zeek, nil
	}
	if !whole {
		text = text[:bytes.LastIndexByte(text, '\n')+1]
	}
	const enough = 10 // number of lines
	lines, fitting := 0, map[Format]int{}
	var plain [][]byte // the lines that are not JSON
	entries := 0       // number of JSON lines with a message
	for line := range bytes.Lines(text) {
		isFurtherLine := isIndented(line) && (fitting[Syslog] > 0 || (fitting[JSONL] > 0 && !json.Valid(line)))
		if line = bytes.TrimSpace(trimDamage(line)); len(line) == 0 || isFurtherLine {
			continue
		}
		format := formatOfLine(line)
		fitting[format]++
		if format == JSONL {
			entries += boolToInt(messageMember.Match(line))
		} else {
			plain = append(plain, withoutMarkup(line))
		}
		if lines++; lines == detectionLines {
			break
		}
	}
	if fitting[JSONL] > 0 {
		// The objects are bodies that a plain log prints if many other lines have a time, and fewer objects have a message.
		_, timed := chooseLogTimeLayout(plain)
		if w.time != nil && len(plain) > entries { // the prefixes give every line a time
			timed = len(plain)
		}
		if 4*timed >= lines && timed >= entries && (w.time != nil || isGeneralLog(text)) {
			fitting[JSONL] = 0
		}
	}
	best := slices.MaxFunc([]Format{Syslog, AccessLog, Logfmt, JSONL}, func(a, b Format) int { return fitting[a] - fitting[b] })
	// Earlier releases read a container's JSON and logfmt as messages, and a topic or model that has those needs them.
	needsMessages := w.time != nil && (best == JSONL || best == Logfmt) && baseUnit(rows.LogUnit(opts.Existing["message"])) == inMessages
	if fitting[best] > 0 && 4*fitting[best] >= lines && !needsMessages { // the other lines may be stack traces or damaged
		return best, nil
	}
	if (w.time != nil && lines > 0) || isGeneralLog(text) {
		return GeneralLog, nil
	}
	if lines == 0 && whole {
		return "", emptyFileError(name)
	}
	err := tidemill.Invalid("the format of %s cannot be inferred from its name or its content", "name one of "+FormatNames+" with --format", name)
	if w.name != nil {
		err = tidemill.Invalid("the lines of the containers in %s have no time and no known format",
			"print the log with --timestamps; if the file is a table with bars, use --format csv", name)
	}
	if lines < enough && !whole {
		return "", &sampleTooShortError{err}
	}
	return "", err
}

// hasZeekHeader reports whether the text begins as a log of Zeek does.
func hasZeekHeader(text []byte) bool {
	const most = 20 // number of lines in which the header must begin
	n := 0
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(line, []byte(`#separator \x`)) || bytes.HasPrefix(line, []byte("#fields\t")) {
			return true
		}
		if n++; n == most {
			break
		}
	}
	return false
}

var (
	// logLevel matches the word that follows the time in many logs that are not syslog.
	logLevel      = regexp.MustCompile(`^(?i:\W*(?:trace|debug|info|notice|warn|warning|error|fatal|critical)\W*)$`)
	messageMember = regexp.MustCompile(`"(?:msg|message|event)" *:`)
	plainKey      = compileOnFirstUse(`^[\pL_@][\pL\d_.@/-]*$`)
)

// formatOfLine returns the format of which the line is a typical example, or "". It is stricter than the parsers.
func formatOfLine(line []byte) Format {
	if line[0] == '{' && json.Valid(line) {
		return JSONL
	}
	sys := syslogParser{years: yearTracker{year: 2000}}
	if rec, bad := sys.parse(line); bad == nil && rec.rows > 0 {
		v := rec.values
		if !v[syslogSeverity].missing() || !v[syslogProgram].missing() && !logLevel.Match(v[syslogHost].text) && !logLevel.Match(v[syslogProgram].text) {
			return Syslog
		}
	}
	if _, bad := new(accessParser).parse(line); bad == nil {
		return AccessLog
	}
	pairs, others := 0, 0
	bad := forEachLogfmtPair(line, func(key []byte, at int, _ jsonValue) *recordError {
		if plainKey().Match(key) && bytes.HasPrefix(line[at+len(key):], []byte("=")) {
			pairs++
		} else {
			others++
		}
		return nil
	})
	if bad == nil && pairs >= 2 && pairs > others {
		return Logfmt
	}
	return ""
}
