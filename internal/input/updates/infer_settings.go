// Package updates detects topics in which a later record brings a row's label, such as the change records of a table of
// orders. It infers the job key updates, with which windowed aggregates count such a row once, at its first record.
package updates

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// A first sample of glanceRows rows rules out most topics. The others are read for up to sampleRows consecutive rows,
	// in up to samplePartitions partitions.
	glanceRows, sampleRows, samplePartitions = 1000, 50_000, 8
	sampleCells                              = 2_000_000
	// minEvidence is the number of records from which a conclusion is drawn.
	minEvidence = 20
	// maxCandidates is the number of columns that are tried as the id.
	maxCandidates = 16
)

// A SampleFunc calls f with rows of a job's topic, each partition in its order. most limits their number.
type SampleFunc func(most int64, f func(arrow.RecordBatch)) error

// TopicSampler returns the Sample of a topic's first rows.
func TopicSampler(ctx context.Context, topic source.Topic, info source.Info) SampleFunc {
	return func(most int64, f func(arrow.RecordBatch)) error {
		if most <= glanceRows {
			return source.SampleRows(ctx, topic, info, most, func(_ int, rows arrow.RecordBatch) { f(rows) })
		}
		partitions := min(info.Partitions, samplePartitions)
		for p := range partitions {
			for b, err := range source.ScanFirstRows(ctx, topic, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, most/int64(partitions), 4096) {
				if err != nil {
					return err
				}
				f(b.Rows)
			}
		}
		return nil
	}
}

// InferSettings returns the updates settings for a job that states none, and a note for its author. The settings are zero if
// no update brings a label.
func InferSettings(s *tidemill.Spec, schema *arrow.Schema, sample SampleFunc) (tidemill.UpdateSpec, string, error) {
	var none tidemill.UpdateSpec
	t := newTopicSample(s, schema)
	if t == nil {
		return none, "", nil
	}
	if err := t.resample(sample, glanceRows); err != nil {
		return none, "", err
	}
	if !t.changes && 10*t.countRowsWhere(func(r *sampledRow) bool { return !r.labelled }) <= len(t.records) {
		return none, "", nil
	}
	if err := t.resample(sample, int64(min(sampleRows, max(2*glanceRows, sampleCells/schema.NumFields())))); err != nil {
		return none, "", err
	}
	id, pairs := t.findIDColumn()
	kept := t.conditionsOnFirstRecords(pairs)
	unlabelled := s.Label.Missing == tidemill.MissingSkip && (len(t.records) < minEvidence || t.countRowsWhere(func(r *sampledRow) bool { return !r.labelled }) >= minEvidence)
	switch {
	case len(pairs) < minEvidence && !t.changes, len(kept) == len(t.conditions) && !unlabelled && len(pairs) < minEvidence:
		return none, "", nil
	case id == "":
		return none, "no column identifies the rows of these change records, so windowed aggregates count each record that satisfies where. " +
			"If an update brings a row's label, name the table's key in updates.id", nil
	}
	u := tidemill.UpdateSpec{ID: []string{id}, Where: strings.Join(kept, " AND ")}
	note := fmt.Sprintf("an update brings a row's label, so windowed aggregates count each value of column %q once, at its first record (updates.id)", id)
	if u.Where != "" {
		note += ", where " + u.Where
	}
	return u, note, nil
}

// topicSample is a sample of a job's topic.
type topicSample struct {
	spec       *tidemill.Spec
	changes    bool // whether the records are known to be change records
	conditions []whereConjunct
	candidates []string // columns that may identify a row
	inputs     []string // columns that an update must leave unchanged, unless the records are change records
	label      *expr.Maker
	records    []sampledRow
}

// whereConjunct is one operand of the ANDs in the job's where.
type whereConjunct struct {
	text     string
	maker    *expr.Maker
	ofUpdate bool // whether it reads the label or the envelope of a change record
}

// sampledRow describes one sampled row.
type sampledRow struct {
	ids      []uint64 // hash of each candidate's value; 0 for null
	inputs   uint64   // hash of the time and the inputs
	fails    uint64   // bit i is set if condition i is not true
	labelled bool
}

func (r *sampledRow) isTrainable() bool { return r.labelled && r.fails == 0 }

// maxConditions is the number of bits in sampledRow.fails.
const maxConditions = 64

// newTopicSample returns an empty sample, or nil if the job's columns do not fit the schema.
func newTopicSample(s *tidemill.Spec, schema *arrow.Schema) *topicSample {
	all, err := expr.CompileSpec(s, windowed.ExtendSchema(s, schema))
	if err != nil || !all.Schema(schema).HasField(s.Label.Column) {
		return nil
	}
	t := &topicSample{spec: s, label: all.NewMaker(), changes: s.Stream.Kafka != nil && s.Stream.Kafka.Updates == tidemill.ChangeKeep}
	labels := windowed.LabelSourceColumns(s)
	for _, n := range whereConjuncts(s) {
		c := whereConjunct{text: n.String()}
		if n.Op == expr.OpOr {
			c.text = "(" + c.text + ")"
		}
		for _, name := range n.Columns() {
			envelope := strings.HasPrefix(name, "before.") || name == "__op" || name == "op" && t.changes
			t.changes = t.changes || envelope
			c.ofUpdate = c.ofUpdate || envelope || slices.Contains(labels, name)
		}
		c.maker = expr.CompileSkippingInvalid(&tidemill.Spec{Stream: s.Stream, Time: s.Time, Where: c.text, Former: s.Former}, schema).NewMaker()
		t.conditions = append(t.conditions, c)
	}
	if len(t.conditions) > maxConditions {
		return nil
	}
	read := []string{s.Time.Column}
	for i := range s.Features {
		read = append(read, s.Features[i].Column)
	}
	for _, m := range windowed.Columns(s) {
		read = slices.Concat(read, expr.ReferencedColumns(m.Expr), windowed.InputColumns(s, &m, schema))
	}
	for _, f := range schema.Fields() {
		if slices.Contains(labels, f.Name) || strings.HasPrefix(f.Name, "before.") || !feature.Keyed(f.Type) {
			continue
		}
		if s.Features == nil && !slices.Contains(expr.ReferencedColumns(s.Where), f.Name) || slices.Contains(read, f.Name) {
			t.inputs = append(t.inputs, f.Name)
		}
		if f.Name != s.Time.Column && f.Name != s.Dedup.Column && (feature.IsText(f.Type) || arrow.IsInteger(f.Type.ID())) {
			t.candidates = append(t.candidates, f.Name)
		}
	}
	slices.SortStableFunc(t.candidates, func(a, b string) int { return scoreNameAsIDColumn(b) - scoreNameAsIDColumn(a) })
	t.candidates = t.candidates[:min(len(t.candidates), maxCandidates)]
	return t
}

// whereConjuncts returns the operands of the ANDs at the top of the job's where.
func whereConjuncts(s *tidemill.Spec) (all []*expr.Node) {
	n, err := expr.Parse(s.Where, s.Stream.Topic)
	if s.Where == "" || err != nil {
		return nil
	}
	for open := []*expr.Node{n}; len(open) > 0; {
		if n, open = open[0], open[1:]; n.Op == expr.OpAnd {
			open = slices.Concat(n.Args, open)
		} else {
			all = append(all, n)
		}
	}
	return all
}

// scoreNameAsIDColumn returns 2 for a column that is named id, 1 for a name such as order_id, and otherwise 0.
func scoreNameAsIDColumn(name string) int {
	name = strings.TrimPrefix(name, "after.")
	switch lower := strings.ToLower(name); {
	case lower == "id":
		return 2
	case strings.HasSuffix(lower, "_id") || strings.HasSuffix(name, "Id") || strings.HasSuffix(name, "ID"):
		return 1
	}
	return 0
}

// resample replaces the sample.
func (t *topicSample) resample(sample SampleFunc, most int64) error {
	var failed error
	t.records = nil
	err := sample(most, func(rows arrow.RecordBatch) { failed = cmp.Or(failed, t.add(rows)) })
	return cmp.Or(err, failed)
}

func (t *topicSample) add(batch arrow.RecordBatch) error {
	view, err := t.label.View(batch)
	if err != nil {
		return err
	}
	column := func(of arrow.RecordBatch, name string) arrow.Array {
		return of.Column(of.Schema().FieldIndices(name)[0])
	}
	label := rows.EmptyAsNull(column(view, t.spec.Label.Column))
	defer label.Release()
	records := make([]sampledRow, batch.NumRows())
	for i := range records {
		records[i].labelled = label.IsValid(i)
	}
	for k, c := range t.conditions {
		for _, bad := range feature.AppendExcludedRows(c.maker, nil, batch) {
			records[bad.Row].fails |= 1 << k
		}
	}
	var reader feature.Reader
	keys := make([]uint64, len(records))
	for k, name := range slices.Concat(t.candidates, t.inputs) {
		if err := reader.Keys(keys, 1, column(batch, name)); err != nil {
			return err
		}
		feature.FillNulls(keys, column(batch, name), 0)
		for i, key := range keys {
			r := &records[i]
			if k < len(t.candidates) {
				r.ids = append(r.ids, key)
			} else {
				r.inputs = tidemill.Mix(r.inputs ^ key)
			}
		}
	}
	t.records = append(t.records, records...)
	return nil
}

func (t *topicSample) countRowsWhere(f func(*sampledRow) bool) (n int) {
	for i := range t.records {
		if f(&t.records[i]) {
			n++
		}
	}
	return n
}

// findIDColumn returns the column that identifies a row, or "". It also returns the first records of the rows that a later
// record makes trainable.
func (t *topicSample) findIDColumn() (id string, firsts []*sampledRow) {
	for k, name := range t.candidates {
		pairs, unique := t.findUpdatedRows(k)
		named := t.changes && id == "" && scoreNameAsIDColumn(name) > 0
		if unique && (named || len(pairs) >= minEvidence && len(pairs) > 2*len(firsts)) {
			id, firsts = name, pairs
		}
	}
	return id, firsts
}

// findUpdatedRows returns the first record of each row that a later record makes trainable, if candidate k is the id. It also
// reports whether nearly all trainable records have ids of their own.
func (t *topicSample) findUpdatedRows(k int) (firsts []*sampledRow, unique bool) {
	first, trained, repeated := map[uint64]*sampledRow{}, map[uint64]bool{}, 0
	for i := range t.records {
		r := &t.records[i]
		id := r.ids[k]
		earlier := first[id]
		if earlier == nil {
			first[id] = r
		}
		switch {
		case !r.isTrainable():
		case id == 0 || trained[id]:
			repeated++
		default:
			trained[id] = true
			// Without an envelope, only a record that repeats an unlabelled one is evidence of an update.
			if earlier != nil && (t.changes || !earlier.labelled && earlier.inputs == r.inputs) {
				firsts = append(firsts, earlier)
			}
		}
	}
	return firsts, 10*repeated <= len(trained) && (t.changes || 4*len(firsts) >= len(trained))
}

// conditionsOnFirstRecords returns the conditions that say which rows count, as opposed to those that select a row's update.
// firsts are the first records of rows that were trained on later.
func (t *topicSample) conditionsOnFirstRecords(firsts []*sampledRow) (kept []string) {
	unlabelled := t.countRowsWhere(func(r *sampledRow) bool { return !r.labelled })
	for k, c := range t.conditions {
		fails := func(r *sampledRow) bool { return r.fails>>k&1 == 1 }
		failed := 0
		for _, r := range firsts {
			if fails(r) {
				failed++
			}
		}
		needsLabel := unlabelled >= minEvidence && t.countRowsWhere(func(r *sampledRow) bool { return !r.labelled && fails(r) }) == unlabelled
		if !c.ofUpdate && !needsLabel && 2*failed <= len(firsts) {
			kept = append(kept, c.text)
		}
	}
	return kept
}
