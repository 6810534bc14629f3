package rowset

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/input/zerofill"
)

// A Use selects the rows that Prepare returns.
type Use int

const (
	// Examples are the rows that the job trains on, in the order in which it reads them.
	Examples Use = iota
	// Listing has the examples in the order of the input. It also has the rows whose joined label is unknown, with a null label.
	Listing
	// Requests has each row of the input once, in its order. A row that the job's windows would not read gets the aggregates of a request.
	Requests
)

// Options holds the further inputs of Prepare. The zero value prepares examples from the rows alone.
type Options struct {
	Use    Use
	Tables zerofill.Tables // the tables to join
	Labels *Labels         // nil if the rows get no label from a join
	// OnlyPipe ends the preparation after the joins. The rows then keep their order, and without Labels the input is scanned only when
	// the result is. A Listing then has all rows.
	OnlyPipe bool
	// Infer, unless nil, is called with the joined rows whose label is known. It may complete the job, as a submit does from its topic.
	Infer func(joined Set) error

	// Ordered is true if the rows are in the job's order already. Places then has the position of each in the input, or is nil.
	Ordered bool
	Places  Order
	// HasZeroRows is true if the rows have their rows of 0 already, as those of the job's own topic do.
	HasZeroRows bool

	History *History                         // nil if the windows start empty
	Place   func(path string) tidemill.Place // finds a key of the job in its file, for errors; may be nil
	Report  *Report                          // gets the counts and the notes; may be nil
}

// Labels is the label topic of a label join, or a file in its place.
type Labels struct {
	Rows Set
	Join LabelJoin
}

// A History gives a table the rows of the job's topic that precede it.
type History struct {
	Topic Set
	// Windows returns the aggregates of the rows that precede a table, or nil if there are none. The table is in the job's order, and has
	// only the rows that the plan reads.
	Windows func(ctx context.Context, plan *windowed.Plan, table Set) (*windowed.Pages, error)
}

// Prepared holds the rows that Prepare returns. Unless OnlyPipe is set, each scan adds its counts to the report.
type Prepared struct {
	Set
	Options
	Plan *windowed.Plan // the windows that a scan computes; nil if there are none
	// Verdicts is Labelled.Verdicts. It is nil for Requests, and without Labels.
	Verdicts func(arrow.RecordBatch) ([]join.EventVerdict, error)

	job *tidemill.Spec
}

// Prepare gives the rows of a table the columns that a running job computes, and leaves out those that it leaves out. The steps are those
// of the job's pipe, and then those of its workers:
//
//  1. the joins of tables;
//  2. the label join;
//  3. the order (see Lateness), and the rows of 0;
//  4. the condition, the windowed aggregates and dedup (see Windows).
//
// Columns that the table has already are kept. Expressions are left to the reader of the rows. Errors of the input wrap tidemill.ErrInvalid.
func Prepare(ctx context.Context, job *tidemill.Spec, s Set, o Options) (*Prepared, error) {
	o.Report = cmp.Or(o.Report, new(Report))
	p := &Prepared{Set: s, Options: o, job: job}
	if err := p.joinTables(); err != nil {
		return nil, err
	}
	known, err := p.joinLabels(ctx)
	if err == nil && o.Infer != nil {
		err = o.Infer(known)
	}
	if err != nil {
		return nil, err
	}
	if o.OnlyPipe {
		if p.Use != Listing {
			p.Set = known
		}
		return p, nil
	}
	if err := p.compileWindows(); err != nil {
		return nil, err
	}
	joined := p.Set
	fills := zerofill.Wanted(job) && !o.HasZeroRows && s.Schema.HasField(job.Label.Column) && (p.Plan != nil || !job.Remembers())
	if fills {
		if o.Labels != nil {
			return nil, tidemill.Invalid("series.missing does not work with a label join", "give rows that have their labels")
		}
		def := zerofill.DefinitionOf(job)
		p.Schema = def.Schema(p.Schema)
	}
	made := slices.DeleteFunc(madeFields(p.Plan), func(f arrow.Field) bool { return joined.Schema.HasField(f.Name) })
	p.Schema = arrow.NewSchema(append(p.Schema.Fields(), made...), nil)
	p.Scan = func(ctx context.Context, f Visitor) error { return p.scanAsJob(ctx, joined, fills, f) }
	return p, nil
}

// joinLabels adds the label of a label join, and returns the rows for which it is known.
func (p *Prepared) joinLabels(ctx context.Context) (Set, error) {
	if p.Labels == nil {
		return p.Set, nil
	}
	labelled, err := p.WithLabels(ctx, p.Labels.Rows, p.Labels.Join)
	if err != nil {
		return Set{}, err
	}
	p.Set, p.Report.OddLabels = labelled.Set, labelled.Unused
	if p.Use == Requests {
		return p.Set, nil
	}
	p.Verdicts = labelled.Verdicts
	for reason, n := range labelled.LeftOut {
		p.Report.LeaveOut(reason, n)
	}
	return labelled.Known, nil
}

// LacksWindows reports whether rows lack a windowed aggregate of a job, or have the ids that its dedup reads.
func LacksWindows(job *tidemill.Spec, rows *arrow.Schema) bool {
	isLacking := func(m tidemill.MemorySpec) bool { return m.Expr == "" && !rows.HasField(m.Name) }
	return (job.Dedup.Column != "" && rows.HasField(job.Dedup.Column)) || slices.ContainsFunc(windowed.Columns(job), isLacking)
}

// TimeColumns returns the columns of the topic from which a job's event times are computed.
func TimeColumns(job *tidemill.Spec) []string {
	for i := range job.Columns {
		if m := &job.Columns[i]; m.Name == job.Time.Column && m.Expr != "" {
			return expr.ReferencedColumns(m.Expr)
		}
	}
	return []string{job.Time.Column}
}

// compileWindows sets p.Plan. The job of a Listing has not been submitted, so it is checked against the rows.
func (p *Prepared) compileWindows() error {
	job, schema := p.job, p.Schema
	if p.Use != Listing {
		if id := job.Dedup.Column; id != "" && !schema.HasField(id) {
			p.Report.AddNote("%s has no column %q, so repeated rows count again", p.Name, id)
		}
		if !LacksWindows(job, schema) {
			return nil
		}
		times := TimeColumns(job)
		if at := slices.IndexFunc(times, func(name string) bool { return !schema.HasField(name) }); at >= 0 && windowed.NeedsEventTime(job) {
			if p.Use == Requests {
				return tidemill.Invalid("windows need the time of each row, and %s has no column %q", "add it", p.Name, times[at])
			}
			p.Report.AddNote("%s has no times, so its rows were sent as separate requests and do not count in each other's windows", p.Name)
			return nil
		}
	}
	if p.History != nil {
		schema = p.History.Topic.Schema
	} else if zerofill.Wanted(job) {
		def := zerofill.DefinitionOf(job)
		schema = def.Schema(schema)
	}
	plan, err := windowed.Compile(job, schema, p.Place)
	if err != nil || len(plan.Made()) == 0 {
		return err
	}
	for _, f := range plan.Needs() {
		if !p.Schema.HasField(f.Name) {
			return tidemill.Invalid("%s has no column %q", "the model's windows need it", p.Name, f.Name)
		}
	}
	p.Plan = plan
	return nil
}
