package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// terminalFileAndWidth returns the file behind w and the terminal's width. The file is nil if w is not a terminal.
func terminalFileAndWidth(w io.Writer) (*os.File, int) {
	f, ok := display.UnwrapEscaper(w).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return nil, 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil || width < 20 {
		width = 80
	}
	return f, width
}

// console returns the destination of notes and progress bars: standard error.
func (a *app) console() display.Console {
	c := display.Console{Note: func(text string) { a.notef("%s", text) }}
	if f, width := terminalFileAndWidth(a.err); f != nil {
		c.Terminal, c.Width = f, width
	}
	return c
}

// printJSONLines prints each element of a list as one line of JSON.
func printJSONLines[T any](a *app, list []T) error {
	for _, v := range list {
		if err := a.printJSON(v); err != nil {
			return err
		}
	}
	return nil
}

// columnTypeName formats the name of a column's type. Arrow's large strings, which pandas writes, are shown as text.
func columnTypeName(name string) string {
	return display.EscapeCell(strings.ReplaceAll(name, "large_utf8", "text"))
}

// newNameValuePrinter returns a function that prints a name and its value as one row of an indented list. Names are padded to width.
func newNameValuePrinter(w io.Writer, width int) func(name, format string, args ...any) {
	return func(name, format string, args ...any) {
		display.PrintParagraph(w, fmt.Sprintf("  %-*s ", width, name), errtext.StripErrorKinds(fmt.Sprintf(format, args...)))
	}
}
