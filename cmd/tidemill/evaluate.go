package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/attribution"
	"github.com/tidemill/tidemill/internal/evaluate"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
	"github.com/tidemill/tidemill/judge"
)

// evaluation is what evaluate prints.
type evaluation struct {
	Model    string `json:"model"`
	Version  int64  `json:"version"`
	Label    string `json:"label"`
	Positive string `json:"positive,omitempty"` // the class that a probability is of
	evaluate.Result
	// Unlabelled rows have no label, or one that the model does not know; they count for nothing.
	Unlabelled int64   `json:"unlabelled"`
	By         string  `json:"by,omitempty"`
	Slices     []slice `json:"slices,omitempty"` // the largest first
	// Importance is there where it was asked for.
	Importance *attribution.Importance `json:"importance,omitempty"`
}

// slice is the rows with one value of a column.
type slice struct {
	Value string `json:"value"`
	evaluate.Result
}

// mostSlices is how many values of a column are told apart; rows with further ones are left out of the slices.
const mostSlices = 1000

func newEvaluate(a *app) *cobra.Command {
	var (
		p    peer
		r    rowFlags
		by   string
		all  bool
		from string

		important bool
	)
	cmd := &cobra.Command{
		Use:   "evaluate MODEL[@V] FILE|TOPIC",
		Short: "Measure a model's predictions on labelled rows",
		Long: `Request predictions from a serving node for labelled rows, and print quality metrics: log loss, AUC,
precision and recall, or the errors of a regression. V is a version number, previous, or a version
label; the default is the serving version.

For a topic, only rows that the version was not trained on count, unless --all is given. For a file
all rows count, because the command cannot tell which of them were used in training. Windowed
aggregates are filled in as for any request.

With --importance the command also prints each column's permutation importance: the increase in loss
when its values are shuffled among the rows. For the top columns it prints the mean prediction at
several values (partial dependence). Both use a random sample of at most 2,500 rows, fewer for
models with more than 280 columns. The extra requests take about a second for ten columns and half a
minute for 1,000.`,
		Example: `  tidemill evaluate churn last-month.csv
  tidemill evaluate churn last-month.csv --by country
  tidemill evaluate churn last-month.csv --importance
  tidemill evaluate churn@7 customers --json`,
		Args: args(2, 2, "MODEL[@V]", "FILE|TOPIC"),
		RunE: func(cmd *cobra.Command, given []string) error {
			r.path = given[1]
			return a.evaluate(cmd.Context(), &p, &r, given[0], from, by, all, important)
		},
	}
	p.flags(cmd)
	readFlags(cmd, &r.read)
	fl := cmd.Flags()
	fl.StringVar(&r.serving, "serving", "", "gRPC address of a serving node, HOST:PORT (default: that of the node in --data-dir)")
	fl.StringVar(&r.format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
	fl.StringVar(&by, "by", "", "also report the metrics for each value of this column")
	fl.BoolVar(&all, "all", false, "for a topic, include the rows that the version was trained on")
	fl.BoolVar(&important, "importance", false, "also measure the permutation importance of each column")
	p.streamFlags(cmd, &from)
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// evaluate prints how good the predictions for some rows are.
func (a *app) evaluate(ctx context.Context, p *peer, r *rowFlags, of, url, by string, all, important bool) error {
	if _, _, err := parseAnswering(of); err != nil {
		return err
	}
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.close()
	e, err := a.graded(ctx, c, p, r, of, url, by, all, important)
	if err != nil {
		return err
	}
	return a.result(e, e.words)
}

// graded asks about the rows of a file, or of a topic where no file is called so, and compares the answers with the labels.
func (a *app) graded(ctx context.Context, c *cluster, p *peer, r *rowFlags, of, url, by string, all, important bool) (*evaluation, error) {
	model, version, err := parseAnswering(of)
	if err != nil {
		return nil, err
	}
	m := &grader{a: a, c: c, out: evaluation{Model: model, By: by}, slices: map[string]*evaluate.Sheet{}}
	if _, err := os.Stat(r.path); errors.Is(err, os.ErrNotExist) && source.CheckName("topic", r.path) == nil {
		stream, hangUp, err := p.openStream(ctx, url)
		if err != nil {
			return nil, err
		}
		defer hangUp()
		topic, err := stream.Open(ctx, r.path)
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil, tidemill.Invalid("there is no file and no topic %q", "name one with labelled rows", r.path)
		}
		if err != nil {
			return nil, err
		}
		defer topic.Close()
		n, err := registry.ParseVersion(version)
		if err != nil { // previous, or a label: serving knows which that is
			return nil, tidemill.Invalid("%s on a topic", "give the version's number, which `tidemill versions "+model+"` lists", of)
		}
		from, err := m.unseen(ctx, topic, r.path, n, all)
		if err != nil {
			return nil, err
		}
		if n > 0 {
			of = model + "@" + strconv.FormatInt(n, 10)
		}
		in, feed := io.Pipe()
		defer in.Close()
		go func() { feed.CloseWithError(pour(ctx, topic, from, feed)) }()
		r.arrow = in
	}
	if r.asks = m.ask; important {
		m.weighs, r.then = true, m.weigh
	}
	if err := a.about(ctx, p, r, of, false); err != nil {
		return nil, err
	}
	return m.grades()
}

// grader collects answers and what would have been right.
type grader struct {
	a      *app
	c      *cluster
	spec   *tidemill.Spec
	truth  *feature.Truth
	sheet  *evaluate.Sheet
	slices map[string]*evaluate.Sheet
	out    evaluation

	weighs  bool // columns, too
	columns []string
	sample  *attribution.Sample
}

// know finds out what a version predicts; 0: a constant, of which the newest version tells.
func (m *grader) know(ctx context.Context, version int64) (judge.Explanation, error) {
	model := m.out.Model
	if version == 0 {
		n, err := m.c.current(ctx, model)
		if err != nil {
			return judge.Explanation{}, err
		}
		version = n
	}
	e, err := judged(ctx, m.c, judge.VerbExplain, map[string]string{"model": model, "version": strconv.FormatInt(version, 10)},
		func(ctx context.Context) (judge.Explanation, error) { return m.c.near.Explain(ctx, model, version) })
	if err == nil && e.Spec == nil {
		err = fmt.Errorf("what version %d of %s predicts is not known: its files are gone, or the node is older than this program: %w", version, model, tidemill.ErrNotFound)
	}
	m.spec = e.Spec
	return e, err
}

// unseen returns where the rows of a topic begin that a version has not learned.
func (m *grader) unseen(ctx context.Context, topic source.Topic, name string, version int64, all bool) (tidemill.Cut, error) {
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	from := make(tidemill.Cut, info.Partitions)
	copy(from, info.First)
	if all {
		return from, nil
	}
	e, err := m.know(ctx, version)
	if err != nil {
		return nil, err
	}
	if e.Spec.Stream.Topic == name {
		for p, next := range e.Cut.OfTopic(name, name, e.Origins) {
			if p < len(from) {
				from[p] = max(from[p], next)
			}
		}
	}
	if from.Rows() >= info.Next.Rows() {
		return nil, tidemill.Invalid("version %d of %s has learned all rows of topic %s", "wait for new ones, or count them all the same with --all", e.Number, m.out.Model, name)
	}
	return from, nil
}

// pour writes the rows that a topic has from a cut on as an Arrow stream.
func pour(ctx context.Context, topic source.Topic, from tidemill.Cut, to io.Writer) (err error) {
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	buffered := bufio.NewWriter(to)
	w, err := file.NewWriter(buffered, file.Arrow, info.Schema, parquet.NewWriter)
	if err != nil {
		return err
	}
	for p := range from {
		if err := pourPart(ctx, topic, p, tidemill.Range{First: from[p], Next: info.Next[p]}, w); err != nil {
			return err
		}
	}
	return errors.Join(w.Close(), buffered.Flush())
}

func pourPart(ctx context.Context, topic source.Topic, partition int, rows tidemill.Range, w file.Writer) error {
	if rows.First >= rows.Next {
		return nil
	}
	r, err := topic.Reader(ctx, partition, rows.First)
	if err != nil {
		return err
	}
	defer r.Close()
	for r.Position() < rows.Next {
		b, err := r.Next(ctx, int(min(predictRows, rows.Next-r.Position())))
		if err != nil {
			return err
		}
		if b.Rows.NumRows() > 0 {
			err = w.Write(b.Rows)
		}
		b.Rows.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// ask has a chunk of rows answered, and counts the answers.
func (m *grader) ask(ctx context.Context, q *question, columns []string, c file.Chunk) error {
	ans, err := m.a.answers(ctx, q, columns, c)
	if err != nil {
		return err
	}
	if m.sheet == nil {
		e, err := m.know(ctx, ans.Version)
		if err != nil {
			return err
		}
		if m.truth, err = feature.NewTruth(m.spec, c.Rows.Schema()); err != nil {
			return err
		}
		if m.out.By != "" && !c.Rows.Schema().HasField(m.out.By) {
			return tidemill.Invalid("the rows have no column %q for --by", nearby(m.out.By, c.Rows.Schema()), m.out.By)
		}
		m.sheet, m.out.Version, m.out.Label = evaluate.New(m.spec.Label), ans.Version, e.Spec.Label.Column
		m.out.Positive = evaluate.Positive(m.spec.Label)
	}
	labels, weights, err := m.truth.Read(c.Rows)
	if err != nil {
		return err
	}
	if m.weighs {
		if err := m.keep(columns, c.Rows, labels, weights); err != nil {
			return err
		}
	}
	var by arrow.Array
	if m.out.By != "" {
		by = c.Rows.Column(c.Rows.Schema().FieldIndices(m.out.By)[0])
	}
	guesses := ans.Less(m.spec.Label.Offset)
	for i, y := range labels {
		if math.IsNaN(y) {
			m.out.Unlabelled++
			continue
		}
		weight, guess := 1.0, guesses[i*ans.Outputs:(i+1)*ans.Outputs]
		if weights != nil {
			weight = weights[i]
		}
		if err := m.sheet.Add(y, weight, guess); err != nil {
			return err
		}
		if by == nil {
			continue
		}
		value := cellOf(by, i)
		s := m.slices[value]
		if s == nil && len(m.slices) == mostSlices {
			continue
		}
		if s == nil {
			s = evaluate.New(m.spec.Label)
			m.slices[value] = s
		}
		if err := s.Add(y, weight, guess); err != nil {
			return err
		}
	}
	return nil
}

// nearby says what to write in the place of a column that is not there.
func nearby(name string, schema *arrow.Schema) string {
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	if near := tidemill.Nearest(name, names); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return "name one of the rows' columns"
}

// grades computes the figures.
func (m *grader) grades() (*evaluation, error) {
	if m.sheet == nil || m.sheet.Rows() == 0 {
		return nil, tidemill.Invalid("no row has a label that %s knows", "evaluate on rows with known labels", m.out.Model)
	}
	m.out.Result = m.sheet.Result()
	for value, s := range m.slices {
		m.out.Slices = append(m.out.Slices, slice{value, s.Result()})
	}
	slices.SortFunc(m.out.Slices, func(a, b slice) int { return cmp.Or(cmp.Compare(b.Rows, a.Rows), cmp.Compare(a.Value, b.Value)) })
	return &m.out, nil
}
