package features

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// Options names a job, its input and the table to write.
type Options struct {
	Job   string // path of the job file, or "-" for Stdin
	Stdin io.Reader
	// Input names a file or a topic. If it is empty, the job's own topic is read.
	Input  string
	Read   file.Options // settings for reading Input if that is a file
	Join   []string     // values of --join
	Labels string       // file or topic with the labels of a label join; "" means the topic in the statement
	// Output is the path of the table. Its extension selects the format.
	Output     string
	NewParquet input.NewParquetWriterFunc

	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	Console   display.Console
}

// Result describes the written table.
type Result struct {
	Output string   `json:"output"`
	Rows   int64    `json:"rows"`
	Made   []string `json:"made"` // names of the joined and the computed columns
	// Untimed counts the rows that were left out because they have no time. Future counts the rows whose time is in the
	// future.
	Untimed int64 `json:"untimed,omitempty"`
	// Excluded counts rows for which the job's condition is not true; they are left out.
	Excluded int64 `json:"excluded,omitempty"`
	// Repeated counts the rows that the job's dedup leaves out.
	Repeated int64 `json:"repeated,omitempty"`
	// NotNumbers counts, per column, the values that are missing because they were not numbers or could not be parsed.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	Future     int64            `json:"future,omitempty"`
	// These fields count the problems of the windowed aggregates, as in windowed.Counts. Forgotten counts values that
	// are null because there was no space for their key. Late counts rows that arrived after part of their window may
	// have been evicted. Beyond counts numbers that were not finite or too large, and Long counts texts that were too
	// long.
	Forgotten int64 `json:"forgotten,omitempty"`
	Late      int64 `json:"late,omitempty"`
	Beyond    int64 `json:"beyond,omitempty"`
	Long      int64 `json:"long,omitempty"`
	// WholeFrom is the time from which all windows lie within the rows that the topic still holds. It is nil if no rows
	// were deleted.
	WholeFrom *time.Time `json:"whole_from,omitempty"`
	Notes     []string   `json:"notes,omitempty"`
}

// Run writes the rows of a topic or file, together with the columns that a job computes, to the table o.Output.
func Run(ctx context.Context, o Options) (_ *Result, err error) {
	to, err := input.OutputFormat(o.Output)
	if err != nil {
		return nil, err
	}
	data, err := input.ReadJob(o.Stdin, o.Job)
	if err != nil {
		return nil, err
	}
	text := spec.ToUTF8(data)
	data, located, err := jobfile.TranslateToYAMLIfSQL(text, o.Job)
	if err != nil {
		return nil, err
	}
	defer func() { err = located(err) }()
	doc, err := spec.Parse(data, o.Job)
	if err != nil {
		return nil, err
	}
	if err := jobfile.LoadModelsForScoreColumns(doc, o.Job); err != nil {
		return nil, err
	}
	var statement *sql.Rows
	if t, err := sql.Translate(text, o.Job); err == nil {
		statement = t.Rows()
	}
	l, err := openInput(ctx, &o, statement, doc)
	if err != nil {
		return nil, err
	}
	defer l.close()
	join, notes, err := readJoins(ctx, &o, statement, doc.Spec, l.Set)
	if err != nil {
		return nil, err
	}
	var joined []string
	if join != nil {
		joined = colname.ListFromSchema(join.Schema)[l.Schema.NumFields():]
		l.join, l.Set = join, join.Rows(l.Set)
	}
	if err := joinLabels(ctx, &o, statement, doc, l); err != nil {
		return nil, err
	}
	if l.labeller != nil {
		joined = append(joined, statement.Label)
	}
	inferred, err := completeJob(ctx, doc, data, l)
	if err != nil {
		return nil, err
	}
	if err := l.preparePartitions(doc.Spec); err != nil {
		return nil, err
	}
	out, err := writeFeatureTable(ctx, &o, doc, l, to)
	if err == nil {
		out.Made, out.Notes = slices.Insert(out.Made, 0, joined...), slices.Concat(l.userNotes, notes, inferred, out.Notes)
	}
	return out, err
}

// writeFeatureTable writes the rows of l to o.Output. An existing file is replaced only once the new table is complete.
func writeFeatureTable(ctx context.Context, o *Options, doc *spec.Document, l *jobInput, format file.Format) (_ *Result, err error) {
	output := o.Output
	made, err := doc.Columns(l.Schema)
	if err != nil {
		return nil, err
	}
	plan, err := windowed.Compile(doc.Spec, l.Schema, doc.Place)
	if err != nil {
		return nil, err
	}
	spread := plan.Spread(l.Name)
	spread.Grown = len(l.topicInfo.Former) > 0
	if len(l.partitions) > 1 { // sample every partition, to detect keys spread over partitions before reading the first one in full
		for p := range l.partitions {
			if err := l.partitions[p].Head(input.ChunkRows).Scan(ctx, func(rows arrow.RecordBatch) error { return spread.See(p, rows) }); err != nil {
				return nil, err
			}
		}
	}
	f, err := atomicfile.Create(output, 0o644)
	if err != nil {
		return nil, input.WrapFileError(output, err)
	}
	defer f.Discard()
	b := bufio.NewWriterSize(f, 1<<20)
	w, err := file.NewWriter(b, format, made.Schema(feature.WithoutDuplicateCountColumn(plan.Schema())), o.NewParquet)
	if err != nil {
		return nil, err
	}
	t := tableWriter{plan: plan, computed: made, maker: made.NewMaker(), table: w, maxPages: windowed.Limit(doc.Spec), now: time.Now(), out: Result{Output: output, Made: append(made.Names(), plan.Made()...)}}
	t.out.Made = slices.DeleteFunc(t.out.Made, func(name string) bool { return name == feature.CopiesColumn })
	if l.partitions[0].rowIndexesInFile != nil {
		if t.held, err = rowset.NewSorter(); err != nil {
			return nil, err
		}
		defer t.held.Close()
	}
	bar := o.Console.NewBar()
	defer bar.Done()
	for p := range l.partitions {
		pages := plan.Pages()
		var read int64
		err := l.partitions[p].Scan(ctx, func(rows arrow.RecordBatch) error {
			bar.Show(-1, fmt.Sprintf("%s rows", display.Count(t.out.Rows)))
			if len(l.partitions) > 1 {
				if err := spread.See(p, rows); err != nil {
					return err
				}
			}
			read += rows.NumRows()
			return t.add(&l.partitions[p], read-rows.NumRows(), pages, rows)
		})
		if err != nil {
			return nil, err
		}
		t.out.Forgotten, t.out.Late, t.out.Beyond = t.out.Forgotten+pages.Forgotten, t.out.Late+pages.Late, t.out.Beyond+pages.Beyond
		t.out.Long += pages.Long
	}
	if err := errors.Join(t.flush(ctx), w.Close(), b.Flush()); err != nil {
		return nil, err
	}
	if err := f.Commit(); err != nil {
		return nil, err
	}
	bar.Done()
	t.noteOmittedRowsAndValues(spread.Strays())
	return &t.out, nil
}
