package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// checkFiles parses all files of cfg as produce will, so that a malformed row is reported before the first row is appended.
// With a dead-letter file, malformed rows are not errors. Nor are the malformed lines of a log that also has valid ones.
func checkFiles(ctx context.Context, con display.Console, stream source.Stream, cfg produce.Config) error {
	var base *arrow.Schema
	t, err := stream.Open(ctx, cfg.Topic)
	switch {
	case err == nil:
		info, err := t.Info(ctx)
		t.Close()
		if err != nil {
			return err
		}
		if err := source.CheckSamePartitionCount(cfg.Topic, info.Partitions, cfg.Partitions); err != nil {
			return err
		}
		base = info.Schema
	case !errors.Is(err, tidemill.ErrNotFound):
		return err
	}
	b := con.NewBar()
	defer b.Done()
	for _, name := range cfg.Files {
		if st, err := os.Stat(name); err == nil && !st.Mode().IsRegular() {
			continue // a pipe can be read only once
		}
		if base, err = checkFile(ctx, cfg, base, name, func(n int64) { b.Show(-1, fmt.Sprintf("checking %s: %s rows", name, display.Count(n))) }); err != nil {
			return err
		}
	}
	return nil
}

// checkFile parses one file, and returns the topic's schema extended by the file's new columns. The argument base is
// the topic's schema so far, or nil if the topic is new.
func checkFile(ctx context.Context, cfg produce.Config, base *arrow.Schema, name string, progress func(int64)) (*arrow.Schema, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, input.WrapFileError(name, err)
	}
	defer f.Close()
	opts := cfg.Read
	if base != nil {
		opts.AddTopicTypes(base)
	}
	var firstSkipped error
	opts.Bad = func(b file.BadRow) error {
		switch {
		case cfg.DeadLetter != nil:
		case !b.InLog:
			return b.Err
		case firstSkipped == nil:
			firstSkipped = b.Err
		}
		return nil
	}
	opts.AddColumns = true
	opts.Empty, opts.Widen, opts.Key = true, len(cfg.Read.Types) == 0, cfg.KeyColumn
	rs, err := file.OpenRows(name, f, opts)
	if err != nil {
		return nil, err
	}
	defer rs.Close()
	if file.HasOnlyHeader(rs) {
		return base, nil
	}
	if cfg.KeyColumn != "" && !rs.Schema().HasField(cfg.KeyColumn) {
		var names []string
		for _, c := range rs.Schema().Fields() {
			names = append(names, c.Name)
		}
		remedy := "give the name of a column"
		if near := tidemill.Nearest(cfg.KeyColumn, names); near != "" {
			remedy = fmt.Sprintf("did you mean %q?", near)
		}
		return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("there is no column %q for --key", cfg.KeyColumn), Remedy: remedy}
	}
	if base, err = mergeSchemas(base, rs.Schema()); err != nil {
		return nil, fmt.Errorf("topic %q, %s: %w", cfg.Topic, name, err)
	}
	for n := int64(0); ; {
		c, err := rs.Next(input.ChunkRows)
		if errors.Is(err, io.EOF) {
			if n == 0 && firstSkipped != nil {
				return nil, firstSkipped
			}
			return mergeSchemas(base, rs.Schema())
		}
		if err != nil {
			return nil, err
		}
		n += c.Rows.NumRows()
		err = file.SplitAroundOversizedRows(name, c, rows.MaxAppend, func(file.Chunk) error { return nil }, opts.Bad)
		c.Rows.Release()
		if err != nil {
			return nil, err
		}
		progress(n)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

// mergeSchemas returns the schema of a topic after rows of schema were added to it.
func mergeSchemas(base, schema *arrow.Schema) (*arrow.Schema, error) {
	if base == nil {
		return schema, nil
	}
	fields := append([]arrow.Field(nil), base.Fields()...)
	for _, f := range schema.Fields() {
		if at := base.FieldIndices(f.Name); len(at) == 0 {
			f.Nullable = true
			fields = append(fields, f)
		} else if rows.CanWiden(fields[at[0]].Type, f.Type) {
			fields[at[0]].Type = f.Type
		}
	}
	merged := arrow.NewSchema(fields, nil)
	return merged, rows.CheckSchemaFitsTopic(merged, schema)
}
