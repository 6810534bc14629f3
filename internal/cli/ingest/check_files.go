package ingest

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// existingTopic returns the description of cfg's topic, which is zero if there is none. timeColumn is set if the topic was loaded in the order
// of a column.
func existingTopic(ctx context.Context, stream source.Stream, cfg *produce.Config) (info source.Info, timeColumn string, err error) {
	t, err := stream.Open(ctx, cfg.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return info, "", nil
	} else if err != nil {
		return info, "", err
	}
	defer t.Close()
	if info, err = t.Info(ctx); err != nil {
		return info, "", err
	}
	if err := source.CheckSamePartitionCount(cfg.Topic, info.Partitions, cfg.Partitions); err != nil {
		return info, "", err
	}
	timeColumn, err = produce.TimeColumn(ctx, t, info)
	return info, timeColumn, err
}

func isPipe(p folder.Part) bool {
	if p.Member != "" {
		return false
	}
	info, err := os.Stat(p.Path())
	return err == nil && !info.Mode().IsRegular()
}

// checkFiles parses all parts of cfg.Table as produce will, so that a malformed row is reported before the first row is appended.
// With a dead-letter file, malformed rows are not errors. Nor are the malformed lines of a log that also has valid ones. The table is
// then settled, unless a part is a pipe, which can be read only once.
func checkFiles(ctx context.Context, con display.Console, cfg *produce.Config) error {
	b := con.NewBar()
	defer b.Done()
	hasPipe := false
	for i := range cfg.Table.Parts {
		p := &cfg.Table.Parts[i]
		if isPipe(*p) {
			hasPipe = true
		} else if err := checkFile(ctx, cfg, p, func(n int64) { b.Show(-1, fmt.Sprintf("checking %s: %s rows", p.Name, display.Count(n))) }); err != nil {
			return err
		}
	}
	if !hasPipe {
		cfg.Table.Settle()
	}
	return nil
}

// checkFile parses one part, which adds its columns to the table's schema.
func checkFile(ctx context.Context, cfg *produce.Config, p *folder.Part, progress func(int64)) error {
	var firstSkipped error
	bad := func(b file.BadRow) error {
		switch {
		case cfg.DeadLetter != nil:
		case !b.InLog:
			return b.Err
		case firstSkipped == nil:
			firstSkipped = b.Err
		}
		return nil
	}
	return readPart(cfg, p, bad, nil, func(rs *folder.Rows) error {
		if cfg.KeyColumn != "" && !rs.OwnSchema().HasField(cfg.KeyColumn) {
			return noColumnError(p.Name, cfg.KeyColumn, "--key", colname.ListFromSchema(rs.OwnSchema()))
		}
		var n int64
		err := input.ForEachRowChunk(ctx, rs, input.ChunkRows, func(c file.Chunk) error {
			n += c.Rows.NumRows()
			progress(n)
			return file.SplitAroundOversizedRows(p.Name, c, rows.MaxAppend, func(file.Chunk) error { return nil }, bad)
		})
		if err == nil && n == 0 {
			return firstSkipped
		}
		return err
	})
}

// readPart opens a part as produce does, and calls read unless the part has only a header. warn may be nil.
func readPart(cfg *produce.Config, p *folder.Part, bad func(file.BadRow) error, warn func(string), read func(*folder.Rows) error) error {
	f, err := p.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	opts := cfg.ReadOptions()
	opts.Bad, opts.Warn = bad, warn
	rs, err := cfg.Table.OpenRows(p, f, opts)
	if err != nil {
		return err
	}
	defer rs.Close()
	if warn != nil {
		for _, w := range file.DetectedLayoutOf(rs.File).Warnings {
			warn(w)
		}
	}
	if file.HasOnlyHeader(rs.File) {
		return nil
	}
	return read(rs)
}

// noColumnError returns the error for a flag that names a column which a file lacks.
func noColumnError(name, column, flag string, columns []string) error {
	remedy := "give the name of a column"
	if near := tidemill.Nearest(column, columns); near != "" {
		remedy = fmt.Sprintf("did you mean %q?", near)
	}
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("there is no column %q for %s", column, flag), Remedy: remedy}
}
