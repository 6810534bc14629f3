package pipe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// # Stored form
//
// The record is JSON under the key pipes.NAME in the records bucket, and is written by compare-and-set.

// Format is the format of records. docs/format/README.md lists the earlier ones.
const Format = 8

// topics returns the topics of the cluster's stream that the pipe reads.
func (r *Reads) topics() []string {
	names := lookup.Topics(r.Lookups)
	if r.Stream.Kafka == nil {
		names = append(names, r.Stream.Topic)
	}
	if r.Labels != nil && r.Labels.Kafka == nil {
		names = append(names, r.Labels.Topic)
	}
	return names
}

// Record is the durable description and checkpoint of a pipe. It is updated by compare-and-set: the process that runs
// the pipe saves its progress, and users change its state through the leading trainer.
type Record struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	SQL    string `json:"sql"` // the statement as submitted
	// Lineage is a random id that changes each time a pipe of this name is submitted.
	Lineage   string    `json:"lineage"`
	Submitted time.Time `json:"submitted"`
	State     string    `json:"state"` // one of running, paused, finished, failed or cancelled
	Reason    string    `json:"reason,omitempty"`

	Reads  Reads  `json:"reads"`
	Select []Item `json:"select"`
	// Qualify is a condition on the selected columns and those of the source. Only rows for which it is true are written.
	Qualify string `json:"qualify,omitempty"`
	// QualifyPrefersSource is true if a name in Qualify that both have refers to the source's column. It is false in
	// the records of earlier releases, whose pipes go on reading the selected column.
	QualifyPrefersSource bool  `json:"qualify_prefers_source,omitempty"`
	Fills                Fills `json:"fills"`

	// Cut is the checkpointed read position in each source partition. All earlier rows have been processed. The append
	// keys in the target may show further progress.
	Cut tidemill.Cut `json:"cut"`
	// Written is the number of rows appended to the target up to Cut. It is approximate, because a process that dies
	// loses its latest counts.
	Written int64 `json:"written,omitempty"`
	// NotNumbers is the approximate number of values per column that are missing because the computed result was not a
	// number.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut is the approximate number of rows before Cut that were not written, by reason (see wire.DescribeOmittedRows).
	LeftOut map[string]int64 `json:"left_out,omitempty"`
	// Remainder counts the rows after Cut that a finished pipe with an end could not label. It uses the same reasons as
	// LeftOut.
	Remainder map[string]int64 `json:"remainder,omitempty"`
	// Odd counts the labels that had no effect in a finished pipe; see wire.PipeLeaseValue.Odd.
	Odd map[string]int64 `json:"odd,omitempty"`
	// FirstTime is the event time of the first rows of a pipe with Reads.Labels, in Unix milliseconds; nil if unknown.
	FirstTime *int64 `json:"first_time,omitempty"`
	// LabelCut holds the offsets in the label topic before which no row from Cut on has a label. Labels that expire from there on are lost.
	LabelCut tidemill.Cut `json:"label_cut,omitempty"`
	// Joined holds the status of each look-up in Reads.Lookups at Cut.
	Joined []jobs.JoinStatus `json:"joined,omitempty"`
	// ReadThrough is the time up to which the copy of a table has read its source; zero if unknown. MissedTombstones says why it may
	// have missed tombstones, or is empty.
	ReadThrough      time.Time `json:"read_through,omitzero"`
	MissedTombstones string    `json:"missed_tombstones,omitempty"`

	// Zeros is set if the pipe adds the rows of 0 for series.missing. SQL then holds only a comment.
	Zeros *zeroFillState `json:"zeros,omitempty"`
}

// Reads describes the rows that a pipe reads and the columns that it computes, using the types of a job's spec.
type Reads struct {
	Stream   tidemill.StreamSpec   `json:"stream"` // source topic, with the start offset of each partition
	Time     tidemill.TimeSpec     `json:"time,omitzero"`
	Columns  []tidemill.MemorySpec `json:"columns,omitempty"`
	Where    string                `json:"where,omitempty"`
	MaxRows  int64                 `json:"max_rows,omitempty"` // limit on the keys that windowed aggregates keep
	End      tidemill.Cut          `json:"end,omitempty"`      // offsets at which a pipe with an end stops
	Schema   []byte                `json:"schema"`             // source topic's schema, as an Arrow IPC stream without batches
	Identity string                `json:"identity"`           // identity of the source topic
	Labels   *Labels               `json:"labels,omitempty"`   // join with labels that arrive later in another topic; nil if there is none
	Dedup    *Dedup                `json:"dedup,omitempty"`    // definition of repeated rows; nil if the pipe keeps repeats
	// Lookups lists the statement's joins, and then those of its models. Their columns are part of Schema. Tables describes their topics.
	Lookups []tidemill.Lookup      `json:"lookups,omitempty"`
	Tables  map[string]JoinedTable `json:"tables,omitempty"`
	// ModelTopics lists the topics, other than the source, from which the pipe's models read their series or histories.
	ModelTopics []tidemill.StreamSpec `json:"model_topics,omitempty"`
	// Former is set if an earlier release has begun the target topic, whose further rows keep their meaning.
	Former tidemill.Former `json:"former,omitzero"`
}

// JoinedTable describes a topic in which a pipe looks columns up.
type JoinedTable struct {
	Identity string `json:"identity"`
	// Known is the topic's end at the pipe's first submit. Every event may see the rows before it.
	Known tidemill.Cut `json:"known"`
}

// Dedup defines repeats: a row is a repeat if an earlier row had the same value in Column within a window of event
// time.
type Dedup struct {
	Column string        `json:"column"`
	Within time.Duration `json:"within"`
	Exact  bool          `json:"exact,omitempty"` // false if an earlier release has begun the pipe, whose window is on tiles
}

// Labels describes a label join. A row of the label topic labels a source row if it has the same key, and its time is
// in the interval of length Within that starts at the source row's time.
type Labels struct {
	Topic    string        `json:"topic"`
	Identity string        `json:"identity"`
	Key      string        `json:"key"`  // key column in the label topic
	Time     string        `json:"time"` // time column in the label topic
	RowKey   string        `json:"row_key"`
	RowTime  string        `json:"row_time"`
	Within   time.Duration `json:"within"`
	// After is how long after the source row's time the interval begins. Open is true if it excludes its end.
	After time.Duration `json:"after,omitempty"`
	Open  bool          `json:"open,omitempty"`
	// A gap between labels that is longer than Silence counts as an outage. 0 derives the limit from the labels.
	Silence time.Duration `json:"silence"`
	// WritesUnknown is true if a row whose label is unknown is written with a null label, unless it has no time.
	WritesUnknown bool `json:"writes_unknown,omitempty"`

	Where string `json:"where,omitempty"` // a condition on the label's columns; "" accepts all labels
	// Function combines the Values of a row's labels: count, sum, mean, min, max, first or last. With "", the result is
	// whether a label exists.
	Function string   `json:"function,omitempty"`
	Value    string   `json:"value,omitempty"`   // an expression over the label's columns
	Default  *float64 `json:"default,omitempty"` // value that replaces a null result
	Negate   bool     `json:"negate,omitempty"`  // whether the result is that no label exists

	// Kafka describes the label topic if that is in Kafka. It is nil for a topic of the cluster's stream.
	Kafka *tidemill.KafkaSpec `json:"kafka,omitempty"`
}

// stream returns the place of the label topic.
func (l *Labels) stream() *tidemill.StreamSpec {
	return &tidemill.StreamSpec{Topic: l.Topic, Kafka: l.Kafka}
}

// labelJoinQuery returns the query of the pipe's label join.
func (r *Reads) labelJoinQuery() join.Query {
	l := r.Labels
	q := join.Query{Former: r.Former, Zone: r.Time.Zone, Where: l.Where, Function: join.Function(l.Function), Value: l.Value, Negate: l.Negate}
	if l.Default != nil {
		q.Default, q.HasDefault = *l.Default, true
	}
	return q
}

// equivalentJobSpec returns a partial job spec that reads the same rows and computes the same columns as r.
func (r *Reads) equivalentJobSpec() *tidemill.Spec {
	return &tidemill.Spec{Stream: r.Stream, Time: r.Time, Columns: r.Columns, Where: r.Where, Former: r.Former, Train: tidemill.TrainSpec{MaxRows: r.MaxRows}}
}

// describeComputedColumns describes the columns that the pipe computes from its input alone. unknown lists its other columns.
func (r *Record) describeComputedColumns() (step tidemill.PipeStep, unknown []string) {
	in := &r.Reads
	step = tidemill.PipeStep{
		Name: r.Name, Topic: in.Stream.Topic, Kafka: in.Stream.Kafka, Time: in.Time, Where: in.Where, Columns: in.Columns,
		Copies: map[string]string{}, MaxRows: in.MaxRows, Former: in.Former, Lookups: in.Lookups,
	}
	if in.Dedup != nil {
		step.Dedup = tidemill.DedupSpec(*in.Dedup)
	}
	if l := in.Labels; l != nil {
		step.Delay, step.Time.Column = l.Within, cmp.Or(in.Time.Column, l.RowTime)
	}
	for _, it := range r.Select {
		switch {
		case it.Label || it.Change || it.Model != "":
			unknown = append(unknown, it.Name)
		case it.Column != "":
			step.Copies[it.Name] = it.Column
		}
	}
	return step, unknown
}

// Item is one column of the target. It is a copy of a source column if Column is set, or a model's prediction if Model
// is set. Otherwise it is the computed column in Reads.Columns with the same Name.
type Item struct {
	Name   string `json:"name"`
	Column string `json:"column,omitempty"`
	Model  string `json:"model,omitempty"`
	// Version is set if the column holds the number of the version that made the prediction, instead of the prediction
	// itself.
	Version bool `json:"version,omitempty"`
	// Output is set if the column holds one of the model's named outputs, such as quantile_0.9 or stale.
	Output string `json:"output,omitempty"`
	// Label is set if the column holds the result of the label join in Reads.Labels.
	Label bool `json:"label,omitempty"`
	// Change is set for the columns __deleted_at and __key_hash, which the copy of a table adds.
	Change bool `json:"change,omitempty"`
}

// Fills describes a pipe's target topic.
type Fills struct {
	Topic      string `json:"topic"`
	Identity   string `json:"identity"`
	Schema     []byte `json:"schema"`     // schema of the appended rows
	Partitions int    `json:"partitions"` // number of target partitions in use; it stays fixed if the topic grows
	// Key is the column by which rows are partitioned. If it is "", rows of source partition p go to partition p modulo
	// Partitions.
	Key string `json:"key,omitempty"`
}

// appendKeyPrefix returns the prefix of the append keys for a source partition. It hashes everything that determines which row
// goes to which target partition. A resubmitted pipe therefore resumes if these settings are unchanged, and a recreated
// source topic counts as new input.
func (r *Record) appendKeyPrefix(partition int) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%q %q %q %d", r.Reads.Stream.Topic, r.Reads.Identity, r.Fills.Key, r.Fills.Partitions)
	return fmt.Sprintf("pipe:%s:%016x/%d", r.Name, h.Sum64(), partition)
}

// decodeRecord parses a record that was written by this release or an earlier one.
func decodeRecord(data []byte) (*Record, error) {
	r := new(Record)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("the record of a pipe: %w: %w", tidemill.ErrCorrupt, err)
	}
	if r.Format < 1 || r.Format > Format {
		return nil, fmt.Errorf("the record of pipe %q has format %d, and this program reads 1 to %d: %w", r.Name, r.Format, Format, tidemill.ErrInvalid)
	}
	if err := r.upgrade(data); err != nil {
		return nil, fmt.Errorf("the record of pipe %q: %w: %w", r.Name, tidemill.ErrCorrupt, err)
	}
	return r, nil
}

// upgrade gives the current format to a record that was decoded from data.
func (r *Record) upgrade(data []byte) error {
	parts := upgrade.PipeParts{Former: &r.Reads.Former, Source: &r.Reads.Stream, ModelTopics: r.Reads.ModelTopics}
	if l := r.Reads.Labels; l != nil {
		parts.Labels = &upgrade.PipeLabels{Kafka: l.Kafka, Silence: &l.Silence, StatedSilence: func() time.Duration {
			if stmt, err := sql.TranslatePipe([]byte(r.SQL), r.Name); err == nil {
				return stmt.Silence
			}
			return l.Silence
		}}
	}
	if z := r.Zeros; z != nil {
		parts.Zeros = &upgrade.PipeZeros{Former: &z.Definition.Former, TrustsAllDates: &z.Definition.TrustsAllDates, RepeatsLastRow: &z.Definition.RepeatsLastRow}
	}
	err := upgrade.Pipe(data, r.Format, parts)
	r.Format = Format
	return err
}

// recordKey returns the key of a pipe's record in the record store, which is also the key of its lease in the session store.
func recordKey(name string) string { return wire.PipePrefix + name }
