package file

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"time"
	"unicode"
)

// This file removes the prefixes that Kubernetes and Docker put before the lines of a container, and joins the lines that they split.

const (
	colours   = `(?:\x1b\[[0-9;]*[mK])*`
	sternWord = colours + `(\d*[a-z][a-z\d.-]*)` + colours + `(?: |$)`
	// dockerPartBytes is the length at which Docker splits a line.
	dockerPartBytes = 16 << 10
)

var (
	// containerName matches the prefixes of `kubectl logs --prefix`, podman-compose and `docker compose`, which may be coloured.
	containerName = regexp.MustCompile(`^(?:\[pod/([^\s\]]+)\] ?|` + colours + `\[?([A-Za-z][\w.@-]*|\d[\w-]*)\]? +\|(?:\x1b\[0m)? ?(?:\x1b\[0m)?)`)
	// sternNames match the prefix of stern: a pod and a container, and before them perhaps a namespace.
	sternNames = [...]*regexp.Regexp{regexp.MustCompile(`^` + sternWord + sternWord), regexp.MustCompile(`^` + sternWord + sternWord + sternWord)}
	// generatedPod matches the names that Kubernetes gives to the pods of a deployment, a job or a set, with the container after them.
	generatedPod = regexp.MustCompile(`-(?:\d+|[bcdfghj-np-tv-z24-9]{5})/[^/]+$`)
	// surelyContainer finds a pod, a replica's number or the padding of `docker compose` in such a prefix. Other logs have bars too.
	surelyContainer = regexp.MustCompile(`^\[pod/|[-_]\d+ \||  \|`)
	// runtimePrefix matches the prefix in the files of Kubernetes. Its groups are the time, the stream, and P for a partial line.
	runtimePrefix = regexp.MustCompile(`^(\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)) (stdout|stderr) ([FP])(?: |$)`)
	// timestampPrefix matches the time that the flag --timestamps of kubectl and docker adds.
	timestampPrefix = regexp.MustCompile(`^(\d{4}-\d\d-\d\dT[\d:]+\.\d{9}(?:Z|[+-]\d\d:\d\d))(?: |$)`)
)

// A wrapping says which prefixes the lines of a container's log have. The zero value stands for any other file.
type wrapping struct {
	name *regexp.Regexp // containerName or one of sternNames; nil if the prefixes name no container
	time *regexp.Regexp // runtimePrefix, timestampPrefix or dockerRecord; nil if the prefixes have no time
}

// A linePrefix holds the values of one line's prefix. A field is zero if the prefix lacks it.
type linePrefix struct {
	container, stream string
	attrs             string // the labels that Docker has added, as a JSON object
	time              time.Time
	partial           bool // whether the next line of the stream has more of this line
}

func (p *linePrefix) hasOnlyName() bool { return p.container != "" && p.time.IsZero() }

// IsContainerLog reports whether the lines of the file are read without the prefixes of Kubernetes or Docker.
func (d DetectedLayout) IsContainerLog() bool { return d.wrapping != wrapping{} }

// detectWrapping returns the prefixes that at least half of the first lines of a text have.
func detectWrapping(text []byte, opts *Options) wrapping {
	lines := slices.DeleteFunc(unindentedLines(text), func(line []byte) bool {
		return line[0] == ' ' || bytes.HasPrefix(line, []byte("Attaching to ")) // docker compose reports its progress
	})
	switch {
	case isDockerJSONFile(lines, opts):
		return wrapping{time: dockerRecord}
	case holdsForHalf(lines, runtimePrefix.Match):
		return wrapping{time: runtimePrefix}
	}
	w := wrapping{name: detectNamePrefix(lines)}
	var timestamps, ownFormat, sure int
	for _, line := range lines {
		_, line = w.cut(line)
		if prefix, rest := (wrapping{time: timestampPrefix}).cut(line); !prefix.time.IsZero() && len(rest) > 0 {
			timestamps++
			ownFormat += boolToInt(isLineOfALog(rest))
			wasSplit := len(rest) < len(line)-len(timestampPrefix.Find(line))
			sure += boolToInt(isIndentedFurther(rest) || wasSplit)
		}
	}
	// A program may write such a time itself. It then writes no log of its own after it, and no time before a traceback's frames.
	wrapsALog := w.name != nil || 4*ownFormat >= len(lines) || sure > 0
	if timestamps > 0 && 2*timestamps >= len(lines) && wrapsALog {
		w.time = timestampPrefix
	}
	return w
}

// holdsForHalf reports whether there are lines, and at least half of them satisfy f.
func holdsForHalf(lines [][]byte, f func(line []byte) bool) bool {
	n := 0
	for _, line := range lines {
		n += boolToInt(f(line))
	}
	return n > 0 && 2*n >= len(lines)
}

// detectNamePrefix returns the pattern of the containers' names with which at least half of the lines begin, or nil.
func detectNamePrefix(lines [][]byte) *regexp.Regexp {
	for _, pattern := range []*regexp.Regexp{containerName, sternNames[0], sternNames[1]} {
		sure := 0
		isCommon := holdsForHalf(lines, func(line []byte) bool {
			prefix, rest := wrapping{name: pattern}.cut(line)
			switch {
			case prefix.container == "":
				return false
			case pattern == containerName:
				hasOneBar := !bytes.Contains(rest, []byte(" | "))
				sure += boolToInt(surelyContainer.Match(line[:len(line)-len(rest)]) || (hasOneBar && isLineOfALog(rest)))
			case generatedPod.MatchString(prefix.container):
				sure += boolToInt(isLineOfALog(rest))
			default: // any sentence begins with two words, but the line of a web server has none before its address
				address, _ := cutWord(rest)
				sure += boolToInt(firstAddress(address) != nil && formatOfLine(rest) == AccessLog)
			}
			return true
		})
		if isCommon && sure > 0 && (pattern == containerName || 10*sure >= len(lines)) {
			return pattern
		}
	}
	return nil
}

// isContainerName reports whether a word at the place of a container's name is one. Other logs have their level or their date there.
func isContainerName(word []byte) bool {
	if !isDigit(word[0]) {
		return !isLevelName(string(word))
	}
	_, isTime := findTime(word, timeForms, false)
	return !isTime && bytes.ContainsFunc(word, unicode.IsLetter) && !isNumberTimeOrBool(string(word))
}

// isLineOfALog reports whether a line begins with a time, or has a known format.
func isLineOfALog(line []byte) bool {
	_, hasTime := findTime(line, timeForms, false)
	return hasTime || (len(line) > 0 && formatOfLine(line) != "")
}

// cut splits a line without its line ending into its prefix and the text that the container wrote.
func (w wrapping) cut(line []byte) (prefix linePrefix, text []byte) {
	const maxPrefixBytes = 512
	if w.name != nil {
		if m := w.name.FindSubmatch(line[:min(len(line), maxPrefixBytes)]); m != nil {
			words := slices.DeleteFunc(m[1:], func(word []byte) bool { return len(word) == 0 })
			if name := bytes.Join(words, []byte("/")); isContainerName(name) {
				prefix.container, line = string(name), line[len(m[0]):]
			}
		}
	}
	switch w.time {
	case nil:
		return prefix, line
	case dockerRecord:
		return cutDockerRecord(line)
	}
	m := w.time.FindSubmatch(line[:min(len(line), maxPrefixBytes)])
	if m == nil {
		return prefix, line
	}
	prefix.time, _ = time.Parse(time.RFC3339Nano, string(m[1])) // an impossible time counts as none
	if w.time == runtimePrefix {
		prefix.stream, prefix.partial = string(m[2]), m[3][0] == 'P'
		return prefix, line[len(m[0]):]
	}
	return prefix, withoutRepeatedTimestamps(line[len(m[0]):])
}

// withoutRepeatedTimestamps removes the time that --timestamps repeats before each further part of a long line.
func withoutRepeatedTimestamps(text []byte) []byte {
	var joined []byte
	for len(text) > dockerPartBytes {
		repeated := timestampPrefix.Find(text[dockerPartBytes:])
		if repeated == nil {
			break
		}
		joined, text = append(joined, text[:dockerPartBytes]...), text[dockerPartBytes+len(repeated):]
	}
	if joined == nil {
		return text
	}
	return append(joined, text...)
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
		if err == nil && (w.name == nil || l.prefix.container != "") {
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
