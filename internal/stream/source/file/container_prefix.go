package file

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"time"
)

// This file removes the prefixes that Kubernetes and Docker put before the lines of a container, and joins the lines that they split.

var (
	// containerName matches the prefix of `kubectl logs --prefix`, and that of `docker compose`, which may be coloured.
	containerName = regexp.MustCompile(`^(?:\[pod/([^\s\]]+)\] ?|(?:\x1b\[[0-9;]*[mK])*([A-Za-z][\w.@-]*) +\|(?:\x1b\[0m)? ?(?:\x1b\[0m)?)`)
	// surelyContainer finds a pod, a replica's number or the padding of `docker compose` in such a prefix. Other logs have bars too.
	surelyContainer = regexp.MustCompile(`^\[pod/|[-_]\d+ \||  \|`)
	// runtimePrefix matches the prefix in the files of Kubernetes. Its groups are the time, the stream, and P for a partial line.
	runtimePrefix = regexp.MustCompile(`^(\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)) (stdout|stderr) ([FP])(?: |$)`)
	// timestampPrefix matches the time that the flag --timestamps of kubectl and docker adds.
	timestampPrefix = regexp.MustCompile(`^(\d{4}-\d\d-\d\dT[\d:]+\.\d{9}(?:Z|[+-]\d\d:\d\d))(?: |$)`)
)

// A wrapping says which prefixes the lines of a container's log have. The zero value stands for any other file.
type wrapping struct {
	name bool           // whether the lines begin with a containerName
	time *regexp.Regexp // runtimePrefix or timestampPrefix; nil if the prefixes have no time
}

// A linePrefix holds the values of one line's prefix. A field is zero if the prefix lacks it.
type linePrefix struct {
	container, stream string
	time              time.Time
	partial           bool // whether the next line of the stream has more of this line
}

func (p *linePrefix) hasOnlyName() bool { return p.container != "" && p.time.IsZero() }

// IsContainerLog reports whether the lines of the file are read without the prefixes of Kubernetes or Docker.
func (d DetectedLayout) IsContainerLog() bool { return d.wrapping != wrapping{} }

// detectWrapping returns the prefixes that at least half of the first lines of a text have.
func detectWrapping(text []byte) wrapping {
	var lines, names, sureNames, runtimes, timestamps, ownFormat, indented int
	for _, line := range unindentedLines(text) {
		if line[0] == ' ' || bytes.HasPrefix(line, []byte("Attaching to ")) { // docker compose reports its progress
			continue
		}
		lines++
		runtimes += boolToInt(runtimePrefix.Match(line))
		_, rest := wrapping{name: true}.cut(line)
		if name := line[:len(line)-len(rest)]; len(name) > 0 {
			names++
			hasOneBar := !bytes.Contains(rest, []byte(" | "))
			sureNames += boolToInt(surelyContainer.Match(name) || (hasOneBar && isLineOfALog(rest)))
		}
		if prefix, rest := (wrapping{time: timestampPrefix}).cut(rest); !prefix.time.IsZero() && len(rest) > 0 {
			timestamps++
			ownFormat += boolToInt(isLineOfALog(rest))
			indented += boolToInt(isIndentedFurther(rest))
		}
	}
	if runtimes > 0 && 2*runtimes >= lines {
		return wrapping{time: runtimePrefix}
	}
	w := wrapping{name: sureNames > 0 && 2*names >= lines}
	// A program may write such a time itself. It then writes no log of its own after it, and no time before a traceback's frames.
	wrapsALog := w.name || 4*ownFormat >= lines || indented > 0
	if timestamps > 0 && 2*timestamps >= lines && wrapsALog {
		w.time = timestampPrefix
	}
	return w
}

// isLineOfALog reports whether a line begins with a time, or has a known format.
func isLineOfALog(line []byte) bool {
	_, hasTime := findTime(line, timeForms, false)
	return hasTime || (len(line) > 0 && formatOfLine(line) != "")
}

// cut splits a line without its line ending into its prefix and the text that the container wrote.
func (w wrapping) cut(line []byte) (prefix linePrefix, text []byte) {
	const maxPrefixBytes = 512
	if w.name {
		if m := containerName.FindSubmatch(line[:min(len(line), maxPrefixBytes)]); m != nil && !isLevelName(string(m[2])) {
			prefix.container = string(m[1]) + string(m[2])
			line = line[len(m[0]):]
		}
	}
	if w.time == nil {
		return prefix, line
	}
	m := w.time.FindSubmatch(line[:min(len(line), maxPrefixBytes)])
	if m == nil {
		return prefix, line
	}
	prefix.time, _ = time.Parse(time.RFC3339Nano, string(m[1])) // an impossible time counts as none
	if w.time == runtimePrefix {
		prefix.stream, prefix.partial = string(m[2]), m[3][0] == 'P'
	}
	return prefix, line[len(m[0]):]
}

// unwrap returns the whole lines of a text without their prefixes. It omits the remarks of docker compose, which name no container.
func (w wrapping) unwrap(text []byte) (unwrapped []byte) {
	l := lineReaderForText(text, len(text))
	l.wrapping = w
	for {
		line, err := l.next()
		if errors.Is(err, io.EOF) {
			return unwrapped
		}
		if err == nil && (!w.name || l.prefix.container != "") {
			unwrapped = append(append(unwrapped, line...), '\n')
		}
	}
}

// nextUnwrapped is next for a container's log. It returns a line without its prefix and line ending, and sets l.prefix.
//
// A line that is split into parts takes the place of its last part, and the other parts read as empty lines. A line that still lacks
// its last part at the end of the input is a *recordError that does not count as a row. Rows thus keep their numbers as the log grows.
func (l *lineReader) nextUnwrapped() ([]byte, error) {
	line, err := l.nextInFile()
	if errors.Is(err, io.EOF) {
		for i, parts := range l.parts {
			if len(parts) > 0 {
				l.parts[i] = nil
				return parts, &recordError{what: "the log ends before the last part of a split line", remedy: "read the log again when the line is complete", uncounted: true}
			}
		}
	}
	l.wrapped = trimLineEnding(line)
	l.prefix, line = l.wrapping.cut(bytes.TrimLeft(l.wrapped, "\x00"))
	parts := &l.parts[boolToInt(l.prefix.stream == "stderr")]
	if l.prefix.stream == "" || (!l.prefix.partial && len(*parts) == 0) {
		return line, err
	}
	if errors.Is(err, errTooLong) {
		line = append(bytes.Clone(line), make([]byte, l.max)...) // only its beginning is known, and the joined line is too long as well
	}
	if len(*parts) <= l.max {
		*parts = append(*parts, line...)
	}
	if l.prefix.partial {
		return nil, nil
	}
	l.wrapped, *parts = *parts, nil
	if len(l.wrapped) > l.max {
		return l.wrapped[:min(len(l.wrapped), keptOfLongLine)], errTooLong
	}
	return l.wrapped, nil
}

// containerField is the column that names the container of a row.
var containerField = logField{name: "container", typ: logText, optional: true}

// forEachMemberWithPrefix calls f with each member of a container's line of JSON or logfmt. It then adds the members container and ts
// from the line's prefix, unless the line has its own.
func (s *jsonScanner) forEachMemberWithPrefix(f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	prefix := s.l.prefix
	bad := s.forEachOwnMember(func(name []byte, at int, v jsonValue) *recordError {
		switch string(name) {
		case containerField.name:
			prefix.container = ""
		case "time", "ts", "timestamp", "@timestamp":
			prefix.time = time.Time{}
		}
		return f(name, at, v)
	})
	add := func(name, text string) {
		isWanted := !s.skip[name] && (s.at == nil || s.isKnownColumn([]byte(name)))
		if bad == nil && isWanted {
			bad = f([]byte(name), 0, jsonValue{kind: jsonString, text: []byte(text)})
		}
	}
	if prefix.container != "" {
		add(containerField.name, prefix.container)
	}
	if !prefix.time.IsZero() {
		add("ts", prefix.time.Format(time.RFC3339Nano))
	}
	return bad
}
