package features

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/file"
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
	// Counts includes the rows whose joined label is unknown. The table has these, with a null label.
	rowset.Counts
	// NotNumbers counts, per column, the values that are missing because they were not numbers or could not be parsed.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	Future     int64            `json:"future,omitempty"` // number of rows whose time is in the future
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
	if sql.IsInsert(text) {
		return writePipeRows(ctx, &o, text, to)
	}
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
	doc.SeparateWindowNames(l.Schema)
	report := &rowset.Report{Notes: l.notes}
	how := rowset.Options{Use: rowset.Listing, Ordered: true, Places: l.places, Place: doc.Place, Report: report}
	join, notes, err := readJoins(ctx, &o, statement, doc.Spec, l.Set)
	if err != nil {
		return nil, err
	}
	how.Tables, report.Notes = join.Loaded(), append(report.Notes, notes...)
	if how.Labels, err = l.openLabels(ctx, &o, statement, doc, report); err != nil {
		return nil, err
	}
	var (
		joined []string
		made   *expr.Columns
	)
	how.Infer = func(rows rowset.Set) error {
		joined = slices.DeleteFunc(colname.ListFromSchema(rows.Schema), l.Schema.HasField)
		inferred, err := completeJob(ctx, doc, data, l.sample(rows, join != nil || how.Labels != nil))
		if err != nil {
			return err
		}
		report.Notes = append(report.Notes, inferred...)
		if err := l.orderAs(doc.Spec); err != nil {
			return err
		}
		summed := zerofill.DefinitionOf(doc.Spec)
		made, err = doc.Columns(summed.Schema(rows.Schema))
		return err
	}
	prepared, err := rowset.Prepare(ctx, doc.Spec, l.Set, how)
	if err != nil {
		return nil, err
	}
	t := &tableWriter{rows: prepared, computed: made, maker: made.NewMaker(), now: time.Now(), incomplete: l.topicInfo.First.Rows() > 0}
	t.omitted, t.renamed = repeatedWindows(doc.Spec), renamedColumns(doc.Spec, l.Schema, sql.Is(o.Job, text))
	t.out = Result{Output: o.Output, Made: slices.Concat(joined, made.Names())}
	if prepared.Plan != nil {
		t.out.Made = append(t.out.Made, slices.DeleteFunc(prepared.Plan.Made(), func(name string) bool {
			return name == feature.CopiesColumn || slices.Contains(t.omitted, name)
		})...)
	}
	return t.write(ctx, &o, to)
}
