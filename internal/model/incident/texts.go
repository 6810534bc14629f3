package incident

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"
)

// maxTextBytes is the length at which a message or a line is truncated. It limits the size of snapshots and responses, which hold
// the texts of many incidents.
const maxTextBytes = 300

// CleanText returns a copy of text that is one line of valid UTF-8 and of limited length.
func CleanText(text string) string {
	var clean strings.Builder
	clean.Grow(min(len(text), maxTextBytes))
	for _, r := range text {
		if clean.Len() >= maxTextBytes {
			return clean.String() + "…"
		}
		if unicode.IsControl(r) {
			r = ' '
		}
		clean.WriteRune(r)
	}
	return clean.String()
}

// Message counts the rows of an incident that have the same text. The text is the template of a log message, or the values of the
// row's categories if the job has no template.
type Message struct {
	Text string `json:"text"`
	Rows int64  `json:"rows"`
}

// Messages counts the messages of an incident, starting at its first alert. The most frequent message comes first, and unused elements are
// zero. When the array is full, a new message replaces the least frequent message. A count may therefore be too low, but never too high.
type Messages [8]Message

func (m *Messages) add(text string) {
	if text == "" {
		return
	}
	at := slices.IndexFunc(m[:], func(other Message) bool { return other.Text == text })
	if at < 0 {
		at = len(m) - 1
		m[at] = Message{Text: text}
	}
	m[at].Rows++
	for ; at > 0 && m[at].Rows >= m[at-1].Rows; at-- { // among equal counts, the least recently seen message is replaced first
		m[at], m[at-1] = m[at-1], m[at]
	}
}

// MarshalJSON writes the elements in use as a list.
func (m Messages) MarshalJSON() ([]byte, error) { return json.Marshal(inUse(m[:])) }

// Lines is a sample of an incident's rows as text, oldest first. Unused elements are empty. When more than 16 lines have been added, it
// holds the first 8 and the newest 8.
type Lines [16]string

func (l *Lines) add(line string) {
	if line == "" {
		return
	}
	at := len(inUse(l[:]))
	if at == len(l) {
		copy(l[len(l)/2:], l[len(l)/2+1:])
		at--
	}
	l[at] = line
}

// MarshalJSON writes the elements in use as a list.
func (l Lines) MarshalJSON() ([]byte, error) { return json.Marshal(inUse(l[:])) }

// inUse returns the elements before the first zero one.
func inUse[T comparable](all []T) []T {
	var zero T
	if at := slices.Index(all, zero); at >= 0 {
		return all[:at]
	}
	return all
}
