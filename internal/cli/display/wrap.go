package display

import (
	"fmt"
	"io"
	"regexp"
	"strings"
)

// suggestedCommand matches a command that a message suggests after a colon, in parentheses or in backquotes.
var suggestedCommand = regexp.MustCompile("(?:: |[(`])(\\S*tidemill [a-z][^`),;]*)")

// Wrap breaks text into lines of at most width characters. It breaks only at spaces, so a longer word gets a longer line. A suggested
// command stays on one line if it fits, so that it can be copied.
func Wrap(text string, width int) []string {
	if runeCount(text) <= width {
		return []string{text}
	}
	const glue = "\x00" // placeholder for a space at which no line may end
	for _, m := range suggestedCommand.FindAllStringSubmatchIndex(text, -1) {
		if command := text[m[2]:m[3]]; runeCount(command)+4 <= width { // leave room for the punctuation around the command
			text = text[:m[2]] + strings.ReplaceAll(command, " ", glue) + text[m[3]:]
		}
	}
	var lines []string
	for _, word := range strings.Split(text, " ") {
		word = strings.ReplaceAll(word, glue, " ")
		if last := len(lines) - 1; last >= 0 && runeCount(lines[last])+1+runeCount(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}

// PrintParagraph prints prefix and text, wrapped to Width. Continuation lines are indented by the width of prefix.
func PrintParagraph(w io.Writer, prefix, text string) {
	if r, ok := w.(RewritingWriter); ok {
		w, text = r.W, r.Rewrite(text)
	}
	for part := range strings.SplitSeq(text, "\n") {
		for _, line := range Wrap(part, Width-runeCount(prefix)) {
			fmt.Fprintln(w, strings.TrimRight(prefix+line, " "))
			prefix = strings.Repeat(" ", runeCount(prefix))
		}
	}
}

// RewritingWriter is a writer that passes the text of each write through Rewrite. Table, PrintTable and PrintParagraph apply Rewrite before they
// break lines.
type RewritingWriter struct {
	W       io.Writer
	Rewrite func(string) string
}

func (r RewritingWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(r.W, r.Rewrite(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
