package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/edition"
	"github.com/tidemill/tidemill/internal/expr"
)

// This file completes and checks a spec on a sample of its topic, before a job starts.

const (
	sampleRecords    = 500 // number of records sampled from the start of a topic, and also from its end
	samplePartitions = 8
	sampleTime       = 10 * time.Second
	// enoughToRefuse is the smallest sample on which a job is refused if no record gives a usable row.
	enoughToRefuse = 100
)

// Complete implements source.Completer.
func (r *Router) Complete(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error) {
	k, cfg := *job.Stream.Kafka, r.cfg
	if cfg.Spec = &k; cfg.format() == tidemill.KafkaArrow {
		return &k, nil, nil
	}
	current := edition.KafkaColumns.In(job.Rules)
	if current && k.Deletes == "" && k.Format != tidemill.KafkaCSV {
		k.Deletes = tidemill.ChangeSkip
	}
	s, err := newStream(cfg)
	if err != nil {
		return nil, nil, err
	}
	defer s.Close()
	t, err := s.Open(ctx, job.Stream.Topic)
	if err != nil {
		return nil, nil, err
	}
	f, notes := s.plain, []string(nil)
	records, unread := t.(*plainTopic).sample(ctx)
	if len(k.Schema) == 0 {
		if unread != nil && f.ownType == nil {
			return nil, nil, unread
		}
		of, err := f.shapeOf(ctx, job.Stream.Topic, records)
		if err != nil {
			return nil, nil, err
		}
		if edition.QuotedNumbers.In(job.Rules) {
			of.readQuoted()
		}
		if own, ok := f.own.(*avroSchema); ok && !current {
			notes = leftOut(of.leaves(), own.flatColumns())
		} else {
			var leaves []leaf
			k.Schema, leaves = columnsOf(of, namesIn(job))
			if notes = leftOut(leaves, k.Schema); len(k.Schema) == 0 {
				return nil, nil, tidemill.Invalid("no field of the records can be a column", strings.Join(append(notes, "columns are numbers, texts, times and lists of numbers or texts"), "; "))
			}
		}
	}
	if err := f.setColumns(k.Schema); err != nil {
		return nil, nil, err
	}
	if unread != nil { // the job will wait for the brokers or the registry, or fail with this error
		return &k, append(notes, fmt.Sprintf("the topic's records could not be checked: %v", unread)), ctx.Err()
	}
	tr, err := f.try(records)
	if err != nil {
		return nil, nil, err
	}
	fromStart := len(job.Stream.Offsets) == 0 && (job.Stream.From == "" || job.Stream.From == "earliest")
	if current && fromStart && tr.usable == 0 && tr.bad+tr.rows >= enoughToRefuse {
		return nil, nil, tidemill.Invalid("none of the %d first and last records of topic %q is a usable row: %s",
			"correct stream.kafka; or skip these records with stream.from", len(records), job.Stream.Topic, tr.reason(f, records))
	}
	notes = append(notes, tr.notes(f, records)...)
	if edition.LocalTimes.In(job.Rules) {
		if k.Schema, err = f.withZones(k.Schema, job.Time.Zone, records); err != nil {
			return nil, nil, err
		}
	}
	// The explicit setting tells package updates that these are change records.
	if edition.UpdatedRows.In(job.Rules) && k.Updates == "" && (job.Remembers() || job.Features == nil) {
		if of, _ := f.sampleShape(records); of != nil && (of.isChange() || of.member("__op") != nil) {
			k.Updates = tidemill.ChangeKeep
		}
	}
	return &k, notes, nil
}

// sample returns the first and the last records of a few partitions, without tombstones. It also fetches their schemas
// from the registry.
func (t *plainTopic) sample(ctx context.Context) ([]*kgo.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	info, err := t.Info(ctx)
	if err != nil {
		return nil, err
	}
	var parts []int
	for p := range info.Partitions {
		if info.First[p] < info.Next[p] && len(parts) < samplePartitions {
			parts = append(parts, p)
		}
	}
	var records []*kgo.Record
	for _, p := range parts {
		f, each := newFetcher(t.s.c, t.name, t.id, p, true), int64(sampleRecords/len(parts))
		head := min(info.First[p]+each, info.Next[p])
		for _, r := range []tidemill.Range{{First: info.First[p], Next: head}, {First: max(head, info.Next[p]-each), Next: info.Next[p]}} {
			for at := r.First; at < r.Next; {
				got, err := f.fetch(ctx, at)
				if err != nil {
					return nil, err
				}
				for _, rec := range got.records {
					if rec.Offset < r.Next && !isTombstone(rec) {
						records = append(records, rec)
					}
				}
				at = got.next
			}
		}
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) })
	if g := t.s.plain.registry; g != nil {
		g.maxWait = 0
		return records, g.fetchSchemas(ctx, records)
	}
	return records, nil
}

// shapeOf returns the field structure (shape) of a topic's records. In order of preference, it uses the schema in the
// spec, the sampled records, or the topic's subject in the registry.
func (f *recordFormat) shapeOf(ctx context.Context, topic string, records []*kgo.Record) (*shape, error) {
	const remedy = "list the columns under stream.kafka.schema"
	s, why := f.sampleShape(records)
	switch {
	case s != nil:
		return s, nil
	case why != nil:
		return nil, tidemill.Invalid("the columns of topic %q cannot be inferred from its records: %v", remedy, topic, why)
	case f.registry == nil:
		return nil, tidemill.Invalid("topic %q has no records from which to infer its columns", remedy, topic)
	}
	schema, err := f.registry.latest(ctx, topic+"-value")
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, tidemill.Invalid("topic %q has no records, and the registry has no subject %s-value", remedy, topic, topic)
	}
	if err != nil {
		return nil, err
	}
	t, _, err := schema.pick(nil)
	if err != nil {
		return nil, err
	}
	return t.describe(), nil
}

// sampleShape returns the field structure of a topic's records, taken from the schema in the spec or else from the
// sampled records. If neither is available, both results are nil.
func (f *recordFormat) sampleShape(records []*kgo.Record) (s *shape, why error) {
	switch {
	case f.ownType != nil:
		return f.ownType.describe(), nil
	case len(records) == 0 || f.name == tidemill.KafkaCSV:
		return nil, nil
	case f.name == tidemill.KafkaJSON:
		texts := make([][]byte, len(records))
		for i, r := range records {
			texts[i] = jsonValue(r)
		}
		if s = jsonShape(texts); len(s.fields) == 0 {
			return nil, errors.New("they are not JSON objects")
		}
		return s, nil
	}
	for _, r := range slices.Backward(records) {
		var t recordType
		if t, _, why = f.typeOf(r); why == nil {
			return t.describe(), nil
		}
	}
	return nil, why
}

// namesIn lists the columns that a job's spec refers to.
func namesIn(job *tidemill.Spec) []string {
	names := append(expr.Names(job.Where), job.Label.Column, job.Time.Column, job.Weight)
	for i := range job.Features {
		names = append(names, job.Features[i].Column)
	}
	for i := range job.Columns {
		names = append(names, expr.Names(job.Columns[i].Expr)...)
	}
	return names
}

// columnsOf returns the columns for records of shape s, and the fields that were considered. For a change record, these
// are the fields of the changed row and the envelope fields that the job refers to. The row's fields are named
// after.NAME if the job uses that form for any of them.
func columnsOf(s *shape, named []string) (columns []tidemill.ColumnSpec, leaves []leaf) {
	leaves = s.leaves()
	if s.isChange() {
		prefixed := slices.ContainsFunc(named, func(name string) bool { return strings.HasPrefix(name, "after.") })
		leaves = slices.DeleteFunc(leaves, func(l leaf) bool { return !strings.HasPrefix(l.name, "after.") && !slices.Contains(named, l.name) })
		for i, l := range leaves {
			short := strings.TrimPrefix(l.name, "after.")
			if _, _, inRow := s.locate(short, nil); inRow && (!prefixed || slices.Contains(named, short)) {
				leaves[i].name = short
			}
		}
	}
	for _, l := range leaves {
		if t := l.shape.columnType(); t != "" && (l.name != "__op" && l.name != "__deleted" || slices.Contains(named, l.name)) {
			columns = append(columns, tidemill.ColumnSpec{Name: l.name, Type: t})
		}
	}
	return columns, leaves
}

// leftOut returns notes for the user about the fields that did not become columns.
func leftOut(leaves []leaf, columns []tidemill.ColumnSpec) (notes []string) {
	var unusable, unlisted []string
	for _, l := range leaves {
		switch {
		case l.shape.columnType() == "":
			unusable = append(unusable, fmt.Sprintf("%s (%s)", l.name, l.shape.name))
		case !strings.HasPrefix(l.name, "__") && !slices.ContainsFunc(columns, func(c tidemill.ColumnSpec) bool { return c.Name == l.name }):
			unlisted = append(unlisted, l.name)
		}
	}
	if len(unusable) > 0 {
		notes = append(notes, "these fields of the records cannot be columns and are left out: "+strings.Join(unusable, ", "))
	}
	if len(unlisted) > 0 {
		notes = append(notes, "these fields of the records are columns only if stream.kafka.schema lists them: "+abbreviate(unlisted))
	}
	return notes
}

// trial is the result of decoding a sample.
type trial struct {
	// rows counts the decoded rows, and bad the unreadable records. usable is the largest number of values that any one
	// column has.
	rows, usable, bad int
	updates           int      // number of records that the setting "stream.kafka.updates: skip" would skip
	firstBad          error    // error of the first unreadable record
	empty             []string // columns without a value in any row
}

func (f *recordFormat) try(records []*kgo.Record) (tr trial, err error) {
	strict := *f
	strict.changes.updates = tidemill.ChangeSkip
	d, err := f.decoder(memory.DefaultAllocator)
	if err != nil {
		return tr, err
	}
	defer d.Release()
	finder, err := strict.decoder(memory.DefaultAllocator)
	if err != nil {
		return tr, err
	}
	defer finder.Release()
	for _, r := range records {
		if err := d.Add(r); err != nil && !errors.As(err, new(skippedError)) {
			if tr.bad++; tr.firstBad == nil {
				tr.firstBad = fmt.Errorf("offset %d of partition %d: %w", r.Offset, r.Partition, err)
			}
		}
		if f.changes.updates == "" && errors.Is(finder.Add(r), skippedError(tidemill.Updated)) {
			tr.updates++
		}
	}
	rec := d.Take()
	defer rec.Release()
	tr.rows = int(rec.NumRows())
	for i, c := range rec.Columns() {
		if tr.usable = max(tr.usable, tr.rows-c.NullN()); tr.rows > 0 && c.NullN() == tr.rows {
			tr.empty = append(tr.empty, rec.ColumnName(i))
		}
	}
	return tr, nil
}

// reason explains why no record of the sample gives a usable row.
func (tr *trial) reason(f *recordFormat, records []*kgo.Record) string {
	if tr.bad >= tr.rows {
		return tr.firstBad.Error()
	}
	return "they have no value in any of the columns, such as " + f.missing(tr.empty[0], records)
}

// missing formats the name of a column that has no value in the sample, for an error message. If the records have no
// such field, it adds a suggestion based on the fields that they have.
func (f *recordFormat) missing(column string, records []*kgo.Record) string {
	if s, _ := f.sampleShape(records); s != nil {
		if _, found, _ := s.locate(strings.TrimPrefix(column, "payload."), nil); found == nil {
			return fmt.Sprintf("%q (%s)", column, s.suggest(column))
		}
	}
	return fmt.Sprintf("%q", column)
}

func (tr *trial) notes(f *recordFormat, records []*kgo.Record) (notes []string) {
	if tr.bad > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d sampled records cannot be read, such as %v", tr.bad, len(records), tr.firstBad))
	}
	if len(tr.empty) > 0 {
		names := slices.Clone(tr.empty)
		for i := range min(len(names), 3) {
			names[i] = f.missing(names[i], records)
		}
		notes = append(notes, fmt.Sprintf("these columns have no value in any of %d sampled records: %s", tr.rows, abbreviate(names)))
	}
	if tr.updates > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d sampled records are updates. Each counts as a new row; stream.kafka.updates: skip leaves them out", tr.updates, len(records)))
	}
	return notes
}

// Detect returns the format of a topic, for a spec that names none: arrow if the topic has Tidemill's index, and otherwise the format
// of its newest record.
func Detect(ctx context.Context, cfg Config, topic string) (string, error) {
	k := *cfg.Spec
	if cfg.Spec, k.Format, k.Compacted = &k, tidemill.KafkaJSON, true; k.Registry != "" {
		k.Format = tidemill.KafkaAvro // any registry format makes the stream fetch schemas from the registry
	}
	s, err := newStream(cfg)
	if err != nil {
		return "", err
	}
	defer s.Close()
	if _, found, err := s.c.all(ctx, topic+indexSuffix); err != nil || len(found) > 0 {
		return tidemill.KafkaArrow, err
	}
	t, err := s.Open(ctx, topic)
	if err != nil {
		return "", err
	}
	records, err := t.(*plainTopic).sample(ctx)
	if err != nil {
		return "", err
	}
	for _, r := range slices.Backward(records) {
		if name, _, _, ok := named(r); ok && s.plain.registry != nil {
			if format := s.plain.registry.formatOf(name); format != "" {
				return format, nil
			}
		}
		if len(jsonShape([][]byte{jsonValue(r)}).fields) > 0 {
			return tidemill.KafkaJSON, nil
		}
	}
	return "", tidemill.Invalid("the format of topic %q cannot be inferred from its %d sampled records", "name its schema registry with --registry, or a job file that describes it with --job", topic, len(records))
}
