package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/used"
)

// This file completes and checks a spec on a sample of its topic, before a job starts.

const (
	sampleRecords     = 500 // number of records sampled from the start of a topic, and also from its end
	samplePartitions  = 8
	sampleTime        = 10 * time.Second
	maxSampledOffsets = 1 << 17 // limit on the tombstones that are read at the start of a partition, and on the steps back from its end
	// enoughToRefuse is the smallest sample on which a job is refused if no record gives a usable row.
	enoughToRefuse = 100
)

// Complete implements source.KafkaSpecCompleter.
func (r *ExternalTopicRouter) Complete(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error) {
	return r.complete(ctx, job, false)
}

// CompleteForPipe implements source.KafkaSpecCompleter.
func (r *ExternalTopicRouter) CompleteForPipe(ctx context.Context, job *tidemill.Spec) (*tidemill.KafkaSpec, []string, error) {
	return r.complete(ctx, job, true)
}

func (r *ExternalTopicRouter) complete(ctx context.Context, job *tidemill.Spec, forPipe bool) (*tidemill.KafkaSpec, []string, error) {
	k, cfg := *job.Stream.Kafka, r.cfg
	k.Schema = slices.Clone(k.Schema)
	cfg.Spec = &k
	if cfg.messageFormat() == tidemill.KafkaArrow {
		return &k, nil, nil
	}
	if !forPipe && k.Deletes == "" && k.Format != tidemill.KafkaCSV {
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
	records, unread := t.(*plainRecordTopic).sample(ctx)
	if len(k.Schema) == 0 && unread != nil && s.plain.ownType == nil {
		return nil, nil, unread
	}
	c := specCompleter{job: job, k: &k, f: s.plain, records: records, unread: unread != nil, forPipe: forPipe}
	if err := c.chooseColumns(ctx); err != nil {
		return nil, nil, err
	}
	f, notes := c.f, c.notes
	k.Schema = used.MarkKafkaColumns(&k, job).Schema
	if err := f.setColumns(k.Schema); err != nil {
		return nil, nil, err
	}
	if unread != nil { // the job will wait for the brokers or the registry, or fail with this error
		return &k, append(notes, fmt.Sprintf("the topic's records could not be checked: %v", unread)), ctx.Err()
	}
	tr, err := f.decodeSample(records)
	if err != nil {
		return nil, nil, err
	}
	fromStart := len(job.Stream.Offsets) == 0 && (job.Stream.From == "" || job.Stream.From == "earliest")
	if !forPipe && fromStart && tr.usable == 0 && tr.bad+tr.rows >= enoughToRefuse {
		return nil, nil, tidemill.Invalid("none of the %d first and last records of topic %q is a usable row: %s",
			"correct stream.kafka; or skip these records with stream.from", len(records), job.Stream.Topic, tr.explainNoUsableRows(f, records))
	}
	notes = append(notes, tr.notes(f, records)...)
	if f.current {
		if k.Schema, err = f.addZonesForLocalTimes(k.Schema, job.Time.Zone, records); err != nil {
			return nil, nil, err
		}
	}
	// The explicit setting tells package updates that these are change records.
	if !forPipe && k.Updates == "" && (job.Remembers() || job.Features == nil) {
		if of, _ := f.dataTypeOfSample(records); of != nil && (of.isDebeziumEnvelope() || of.fieldType("__op") != nil) {
			k.Updates = tidemill.ChangeKeep
		}
	}
	return &k, notes, nil
}

// sample returns the first and the last records of a few partitions, without tombstones. It also fetches their schemas
// from the registry.
func (t *plainRecordTopic) sample(ctx context.Context) ([]*kgo.Record, error) {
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
		head, next, err := f.fetchFirstRecords(ctx, tidemill.Range{First: info.First[p], Next: info.Next[p]}, each)
		if err != nil {
			return nil, err
		}
		// Go back from the end in growing steps, because offsets may have no records.
		var tail []*kgo.Record
		for end, step := info.Next[p], each; end > next && int64(len(tail)) < each && step < maxSampledOffsets; end, step = end-step, 2*step {
			got, _, err := f.fetchFirstRecords(ctx, tidemill.Range{First: max(next, end-step), Next: end}, each-int64(len(tail)))
			if err != nil {
				return nil, err
			}
			tail = append(got, tail...)
		}
		records = slices.Concat(records, head, tail)
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) })
	if g := t.s.plain.registry; g != nil {
		g.maxWait = 0
		return records, g.fetchSchemas(ctx, records)
	}
	return records, nil
}

// fetchFirstRecords returns the first n records of a range that are not tombstones, and the offset after the last one.
func (f *fetcher) fetchFirstRecords(ctx context.Context, r tidemill.Range, n int64) (records []*kgo.Record, next int64, err error) {
	next = r.First
	for read := 0; next < r.Next && read < maxSampledOffsets; {
		var got fetchResult
		err := f.c.retryTransient(ctx, f.topic, func() (err error) {
			got, err = f.fetch(ctx, next)
			return err
		})
		if err != nil {
			return nil, 0, err
		}
		for _, rec := range got.records {
			if rec.Offset < r.Next && !isTombstone(rec) {
				records = append(records, rec)
			}
			if int64(len(records)) == n {
				return records, rec.Offset + 1, nil
			}
		}
		next, read = got.next, read+len(got.records)
	}
	return records, next, nil
}

// recordDataType returns the field structure (shape) of a topic's records. In order of preference, it uses the schema in the
// spec, the sampled records, or the topic's subject in the registry.
func (f *recordFormat) recordDataType(ctx context.Context, topic string, records []*kgo.Record) (*dataType, error) {
	const remedy = "list the columns under stream.kafka.schema"
	s, why := f.dataTypeOfSample(records)
	switch {
	case s != nil:
		return s, nil
	case why != nil:
		return nil, tidemill.Invalid("the columns of topic %q cannot be inferred from its records: %v", remedy, topic, why)
	case f.registry == nil:
		return nil, tidemill.Invalid("topic %q has no records from which to infer its columns", remedy, topic)
	}
	schema, err := f.registry.latestSchema(ctx, topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, tidemill.Invalid("topic %q has no records, and the registry has no subject %s-value", remedy, topic, topic)
	}
	if err != nil {
		return nil, err
	}
	t, err := schema.record(f.message)
	if err != nil {
		return nil, err
	}
	return t.describe(), nil
}

// dataTypeOfSample returns the field structure of a topic's records, taken from the schema in the spec or else from the
// sampled records. If neither is available, both results are nil.
func (f *recordFormat) dataTypeOfSample(records []*kgo.Record) (s *dataType, why error) {
	switch {
	case f.ownType != nil:
		return f.ownType.describe(), nil
	case len(records) == 0 || f.name == tidemill.KafkaCSV:
		return nil, nil
	case f.name == tidemill.KafkaJSON:
		texts := make([][]byte, len(records))
		for i, r := range records {
			texts[i] = recordJSONText(r)
		}
		if s = inferJSONDataType(texts, f.current); len(s.fields) == 0 {
			return nil, errors.New("they are not JSON objects")
		}
		return s, nil
	}
	for _, r := range slices.Backward(records) {
		var t avroOrProtoType
		if t, _, why = f.resolveRecordType(r); why == nil {
			return t.describe(), nil
		}
	}
	if errors.Is(why, skippedRecordError(tidemill.OtherType)) {
		why = fmt.Errorf("none is of type %s; they are %s", f.message, describeTypes(f.countRecordsByType(records)))
	}
	return nil, why
}

// columnsForType returns the columns for records of shape s, and the fields that were considered. For a change record, these
// are the fields of the changed row and the envelope fields that the job refers to. The row's fields are named
// after.NAME if the job uses that form for any of them.
func columnsForType(s *dataType, named []string) (columns []tidemill.ColumnSpec, leaves []leafField) {
	leaves = s.leafFields()
	if s.isDebeziumEnvelope() {
		prefixed := slices.ContainsFunc(named, func(name string) bool { return strings.HasPrefix(name, "after.") })
		leaves = slices.DeleteFunc(leaves, func(l leafField) bool { return !strings.HasPrefix(l.name, "after.") && !slices.Contains(named, l.name) })
		for i, l := range leaves {
			short := strings.TrimPrefix(l.name, "after.")
			if _, _, inRow := s.fieldForColumn(short, nil); inRow && (!prefixed || slices.Contains(named, short)) {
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

// omittedFieldNotes returns notes for the user about the fields that did not become columns.
func omittedFieldNotes(leaves []leafField, columns []tidemill.ColumnSpec) (notes []string) {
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
		notes = append(notes, "these fields of the records are columns only if stream.kafka.schema lists them: "+joinNamesTruncated(unlisted))
	}
	return notes
}

// DetectFormat returns the format of a topic, for a spec that names none: arrow if the topic has Tidemill's index, and otherwise the format
// of its newest record.
func DetectFormat(ctx context.Context, cfg Config, topic string) (string, error) {
	k := *cfg.Spec
	cfg.Spec, k.Format, k.Compacted = &k, tidemill.KafkaJSON, true
	if k.Registry != "" {
		k.Format = tidemill.KafkaAvro // any registry format makes the stream fetch schemas from the registry
	}
	s, err := newStream(cfg)
	if err != nil {
		return "", err
	}
	defer s.Close()
	found, err := s.c.fetchMetadata(ctx, topic, topic+indexSuffix)
	if _, indexed := found[topic+indexSuffix]; err != nil || indexed {
		return tidemill.KafkaArrow, err
	}
	t, err := s.Open(ctx, topic)
	if err != nil {
		return "", err
	}
	records, err := t.(*plainRecordTopic).sample(ctx)
	if err != nil {
		return "", err
	}
	for _, r := range slices.Backward(records) {
		if name, _, _, ok := schemaIDOfRecord(r); ok && s.plain.registry != nil {
			if format := s.plain.registry.formatOf(r.Topic, name); format != "" {
				return format, nil
			}
		}
		if len(inferJSONDataType([][]byte{recordJSONText(r)}, true).fields) > 0 {
			return tidemill.KafkaJSON, nil
		}
	}
	return "", tidemill.Invalid("the format of topic %q cannot be inferred from its %d sampled records", "name its schema registry with --registry, or a job file that describes it with --job", topic, len(records))
}
