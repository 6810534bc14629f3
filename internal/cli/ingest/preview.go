package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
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

// Preview parses the files and folders in given without appending them, and passes the report of each file to show.
func Preview(ctx context.Context, con display.Console, given []string, opts file.Options, show func(*ParseReport) error) error {
	table, err := input.FindTable(ctx, given...)
	if err != nil {
		return err
	}
	defer table.Close()
	con.NoteAll(table.Notes)
	for i := range table.Parts {
		p := &table.Parts[i]
		if p.Member == "" { // files that are named one by one need not be for the same topic
			table.Begin(nil)
		}
		l, err := previewPart(ctx, con, table.Table, p, opts)
		if err == nil {
			err = show(l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// previewPart parses a whole file, and reports the detected settings and the malformed rows.
func previewPart(ctx context.Context, con display.Console, table *folder.Table, p *folder.Part, opts file.Options) (*ParseReport, error) {
	name := p.Name
	f, err := p.Open()
	if err != nil {
		return nil, err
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
	rs, err := table.OpenRows(p, f, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	l.DetectedLayout = file.DetectedLayoutOf(rs.File)
	l.Columns = slices.Clone(l.Columns)
	for _, c := range rs.OwnSchema().Fields()[rs.File.Schema().NumFields():] {
		l.Columns = append(l.Columns, file.Column{Name: c.Name, Type: rows.TypeName(c.Type), Samples: []string{}, Note: "from the folder's name"})
	}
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
		for k := range l.Columns { // typed formats and partition columns have no sample texts, so format the first values
			column, at := &l.Columns[k], c.Rows.Schema().FieldIndices(l.Columns[k].Name)
			isTyped := l.Encoding == "" || l.Format == file.VW || l.Format == file.LibSVM || !rs.File.Schema().HasField(column.Name)
			for i := 0; isTyped && len(at) > 0 && i < int(c.Rows.NumRows()) && len(column.Samples) < 3; i++ {
				column.Samples = append(column.Samples, string(rows.AppendJSONValue(nil, c.Rows.Column(at[0]), i)))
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
