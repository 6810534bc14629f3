package display

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:@%+=,-]+$`)

// ShellQuoteIfNeeded returns s as one shell word, quoted only if necessary.
func ShellQuoteIfNeeded(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return ShellQuote(s)
}

// ShellQuote returns s in single quotes, as one shell word.
func ShellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
