package display

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// Console receives the notes and the progress of a running command. The zero value discards both.
type Console struct {
	// Note receives each message that is not part of the command's result.
	Note func(text string)
	// Terminal is where progress bars are drawn; nil if the output is not a terminal.
	Terminal io.Writer
	// Width is the number of columns of Terminal.
	Width int
}

// NoteAll passes each of the notes to c.Note.
func (c Console) NoteAll(notes []string) {
	for _, note := range notes {
		c.Notef("%s", note)
	}
}

// Notef formats a message and passes it to c.Note.
func (c Console) Notef(format string, args ...any) {
	if c.Note != nil {
		c.Note(fmt.Sprintf(format, args...))
	}
}

// NewBar returns a progress bar on c.Terminal.
func (c Console) NewBar() *ProgressBar { return &ProgressBar{w: c.Terminal, width: c.Width} }

// ProgressBar is a progress line that is redrawn in place on a terminal. Without a terminal it prints nothing.
type ProgressBar struct {
	w     io.Writer
	width int
	last  time.Time
	shown bool
}

// Show redraws the line, at most ten times a second. part is the completed fraction in [0, 1], or negative if that is
// unknown.
func (b *ProgressBar) Show(part float64, text string) {
	if b.w == nil || time.Since(b.last) < 100*time.Millisecond {
		return
	}
	b.last, b.shown, text = time.Now(), true, EscapeCell(text)
	if part >= 0 {
		const cells = 24
		full := int(min(part, 1) * cells)
		text = strings.Repeat("█", full) + strings.Repeat("░", cells-full) + fmt.Sprintf(" %3.0f%%  ", 100*min(part, 1)) + text
	}
	fmt.Fprint(b.w, "\r\x1b[2K", TruncateWithEllipsis(text, b.width-1))
}

// Done removes the line.
func (b *ProgressBar) Done() {
	if b.shown {
		fmt.Fprint(b.w, "\r\x1b[2K")
		b.shown = false
	}
}
