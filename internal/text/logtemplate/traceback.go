package logtemplate

import "strings"

// maxLineBytes limits the first line and the exception's line in the template of a traceback, so that neither displaces the other.
const maxLineBytes = 96

// WithException is like Of, but keeps the end of a traceback in a template that must be cut. The line that names the exception then follows
// the message's first line.
func WithException(message string) string {
	template, cut := scan(message)
	if !cut {
		return template
	}
	first, rest, _ := strings.Cut(strings.TrimSpace(message), "\n")
	exception := exceptionLine(rest)
	if exception == "" {
		return template
	}
	return truncate(truncate(Of(first), maxLineBytes)+" "+truncate(Of(exception), maxLineBytes)+" "+Of(rest), MaxBytes)
}

// exceptionLine returns the last unindented line that follows an indented one: the exception in Python, and the last "Caused by" in Java.
// If no line is indented, it returns the last line.
func exceptionLine(lines string) (exception string) {
	var hasFrames, followsFrame bool
	for line := range strings.Lines(lines) {
		switch {
		case strings.TrimSpace(line) == "":
		case isSpace(line[0]) && !hasFrames:
			exception, hasFrames, followsFrame = "", true, true
		case isSpace(line[0]):
			followsFrame = true
		case followsFrame, !hasFrames:
			exception, followsFrame = line, false
		}
	}
	return exception
}

// truncate returns the whole characters among the first n bytes of a template, without a final space.
func truncate(template string, n int) string {
	return strings.TrimSuffix(strings.ToValidUTF8(template[:min(len(template), n)], ""), " ")
}
