package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// looked is what produce --check says of a file.
type looked struct {
	File string `json:"file"`
	file.Decision
	Rows int64 `json:"rows"` // that would be produced
	Bad  int64 `json:"bad"`  // that would be refused
	// Refused are the first of them.
	Refused []refusal `json:"refused,omitempty"`
	// Sure: nothing could have been read otherwise.
	Sure bool `json:"sure"`
}

type refusal struct {
	Line   int    `json:"line"`
	Column int    `json:"column,omitempty"`
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

// checkOnly says how each file is read, and fails where a row of one would be refused.
func (a *app) checkOnly(ctx context.Context, files []string, opts file.Options) error {
	files, err := inputFiles(files)
	if err != nil {
		return err
	}
	if err := checkInputs(files); err != nil {
		return err
	}
	var bad error
	for _, name := range files {
		l, err := a.look(ctx, name, opts)
		if err != nil {
			return err
		}
		if err := a.result(l, func(w io.Writer) { l.show(w) }); err != nil {
			return err
		}
		if l.Bad > 0 && bad == nil {
			bad = fmt.Errorf("%w: %w", errReported, tidemill.ErrInvalid)
		}
	}
	return bad
}

// look reads a file to its end.
func (a *app) look(ctx context.Context, name string, opts file.Options) (*looked, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, inputFile(name, err)
	}
	defer f.Close()
	const most = 5
	l := &looked{File: name}
	opts.Bad = func(b file.BadRow) error {
		if l.Bad++; l.Bad <= most {
			l.Refused = append(l.Refused, refusal{b.Err.Place.Line, b.Err.Place.Column, b.Err.What, b.Err.Remedy})
		}
		return nil
	}
	opts.Widen = len(opts.Types) == 0
	rs, err := file.OpenRows(name, f, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	l.Decision = file.Describe(rs)
	l.Sure = len(l.Warnings) == 0
	b := newBar(a.err)
	defer b.done()
	for {
		c, err := rs.Next(checkRows)
		if errors.Is(err, io.EOF) {
			return l, nil
		}
		if err != nil {
			return nil, err
		}
		for k := range l.Columns { // formats that store types have no texts to show
			for i := 0; (l.Encoding == "" || l.Format == file.VW || l.Format == file.LibSVM) && i < int(c.Rows.NumRows()) && len(l.Columns[k].Samples) < 3; i++ {
				l.Columns[k].Samples = append(l.Columns[k].Samples, string(rows.AppendJSONValue(nil, c.Rows.Column(k), i)))
			}
		}
		err = file.Within(name, c, rows.MaxAppend, func(c file.Chunk) error {
			l.Rows += c.Rows.NumRows()
			return nil
		}, opts.Bad)
		c.Rows.Release()
		if err != nil {
			return nil, err
		}
		b.show(-1, fmt.Sprintf("reading %s: %s rows", name, count(l.Rows)))
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

func (l *looked) show(w io.Writer) {
	says := []string{string(l.Format)}
	if l.Encoding != "" {
		says = append(says, l.Encoding)
	}
	if d := l.Dialect; d != nil && l.Sheet != "" {
		says = []string{fmt.Sprintf("sheet %q of a workbook", l.Sheet), "no header"}
		if d.Header {
			says[1] = fmt.Sprintf("header in row %d", d.Skip+1)
		}
	} else if d != nil {
		says = append(says, "fields separated by "+map[string]string{",": "commas", ";": "semicolons", "\t": "tabs", "|": "|"}[l.Separator])
		if d.Header {
			says = append(says, fmt.Sprintf("header in line %d", d.Skip+1))
		} else {
			says = append(says, "no header")
		}
	}
	fmt.Fprintf(w, "%s: %s\n", cell(l.File), strings.Join(says, ", "))
	lines := make([][]string, 0, len(l.Columns))
	for _, c := range l.Columns {
		lines = append(lines, []string{c.Name, c.Type, clip(strings.Join(c.Samples, " · "), 48), c.Note})
	}
	table(w, "COLUMN TYPE VALUES NOTE", lines)
	for _, d := range l.Warnings {
		fmt.Fprintln(w, "not sure:", cell(d))
	}
	fmt.Fprintf(w, "%s rows would be produced, %s refused\n", count(l.Rows), count(l.Bad))
	for _, r := range l.Refused {
		if r.Line > 0 {
			fmt.Fprintf(w, "  line %d: %s\n", r.Line, cell(r.What))
		} else {
			fmt.Fprintf(w, "  %s\n", cell(r.What))
		}
	}
	if l.Bad > 0 && l.Refused[0].Remedy != "" {
		fmt.Fprintf(w, "To produce the file, %s; or put such rows aside with --dead-letter.\n", l.Refused[0].Remedy)
	}
}
