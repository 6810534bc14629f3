package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// previewFileParsing prints how each file would be parsed. It fails if any row would be refused.
func (a *app) previewFileParsing(ctx context.Context, files []string, opts file.Options) error {
	var bad error
	err := ingest.Preview(ctx, a.console(), files, opts, func(l *ingest.ParseReport) error {
		if l.Bad > 0 {
			bad = fmt.Errorf("%w: %w", errReported, tidemill.ErrInvalid)
		}
		return a.printResult(l, func(w io.Writer) { showFileParseReport(w, l) })
	})
	return cmp.Or(err, bad)
}

func showFileParseReport(w io.Writer, l *ingest.ParseReport) {
	settings := []string{string(l.Format)}
	if l.Encoding != "" {
		settings = append(settings, l.Encoding)
	}
	if d := l.Dialect; d != nil && l.Sheet != "" {
		settings = []string{fmt.Sprintf("sheet %q of a workbook", l.Sheet), "no header"}
		if d.Header {
			settings[1] = fmt.Sprintf("header in row %d", d.Skip+1)
		}
	} else if d != nil {
		settings = append(settings, "fields separated by "+map[string]string{",": "commas", ";": "semicolons", "\t": "tabs", "|": "|"}[l.Separator])
		if d.Header {
			settings = append(settings, fmt.Sprintf("header in line %d", d.Skip+1))
		} else {
			settings = append(settings, "no header")
		}
	}
	fmt.Fprintf(w, "%s: %s\n", display.EscapeCell(l.File), strings.Join(settings, ", "))
	lines := make([][]string, 0, len(l.Columns))
	for _, c := range l.Columns {
		lines = append(lines, []string{c.Name, columnTypeName(c.Type), display.TruncateWithEllipsis(strings.Join(c.Samples, " · "), 48), c.Note})
	}
	display.Table(w, "COLUMN TYPE VALUES NOTE", lines)
	for _, d := range l.Warnings {
		fmt.Fprintln(w, "ambiguous:", display.EscapeCell(d))
	}
	fmt.Fprintf(w, "%s rows would be produced, %s refused\n", display.Count(l.Rows), display.Count(l.Bad))
	for _, r := range l.Refused {
		if r.Line > 0 {
			fmt.Fprintf(w, "  line %d: %s\n", r.Line, display.EscapeCell(r.What))
		} else {
			fmt.Fprintf(w, "  %s\n", display.EscapeCell(r.What))
		}
	}
	if l.Bad > 0 && l.Refused[0].Remedy != "" {
		fmt.Fprintf(w, "To produce the file, %s; or write such rows to a file with --dead-letter.\n", l.Refused[0].Remedy)
	}
}
