package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// ParseReport describes how a file would be parsed.
type ParseReport struct {
	File string `json:"file"`
	file.DetectedLayout
	Rows int64 `json:"rows"` // number of rows that would be appended
	Bad  int64 `json:"bad"`  // number of rows that would be refused
	// Refused describes the first five rows that would be refused.
	Refused []MalformedRow `json:"refused,omitempty"`
	// Sure is true if no detected setting was ambiguous.
	Sure bool `json:"sure"`
}

// MalformedRow describes a malformed row.
type MalformedRow struct {
	Line   int    `json:"line"`
	Column int    `json:"column,omitempty"`
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

// Preview parses a whole file without appending it, and reports the detected settings and the malformed rows.
func Preview(ctx context.Context, con display.Console, name string, opts file.Options) (*ParseReport, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, input.WrapFileError(name, err)
	}
	defer f.Close()
	const most = 5
	l := &ParseReport{File: name}
	opts.Bad = func(b file.BadRow) error {
		if l.Bad++; l.Bad <= most {
			l.Refused = append(l.Refused, MalformedRow{b.Err.Place.Line, b.Err.Place.Column, b.Err.What, b.Err.Remedy})
		}
		return nil
	}
	opts.Warn = func(note string) { l.Warnings, l.Sure = append(slices.Clip(l.Warnings), note), false }
	opts.Widen, opts.AddColumns = len(opts.Types) == 0, true
	rs, err := file.OpenRows(name, f, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	l.DetectedLayout = file.DetectedLayoutOf(rs)
	l.Sure = len(l.Warnings) == 0
	b := con.NewBar()
	defer b.Done()
	for {
		c, err := rs.Next(input.ChunkRows)
		if errors.Is(err, io.EOF) {
			return l, nil
		}
		if err != nil {
			return nil, err
		}
		for k := range l.Columns { // typed formats have no sample texts, so format the first values
			for i := 0; (l.Encoding == "" || l.Format == file.VW || l.Format == file.LibSVM) && i < int(c.Rows.NumRows()) && len(l.Columns[k].Samples) < 3; i++ {
				l.Columns[k].Samples = append(l.Columns[k].Samples, string(rows.AppendJSONValue(nil, c.Rows.Column(k), i)))
			}
		}
		err = file.SplitAroundOversizedRows(name, c, rows.MaxAppend, func(c file.Chunk) error {
			l.Rows += c.Rows.NumRows()
			return nil
		}, opts.Bad)
		c.Rows.Release()
		if err != nil {
			return nil, err
		}
		b.Show(-1, fmt.Sprintf("reading %s: %s rows", name, display.Count(l.Rows)))
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}
