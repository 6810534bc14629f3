package pipe

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/join"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/internal/wire"
)

// Format is that of new records; docs/format/pipe.md has them. A record of format 1 keeps its format.
const Format = 2

// Record is what the cluster knows of a pipe. It is changed by compare-and-set: by the process that runs the pipe, to note how far it is, and
// by people through the leading trainer.
type Record struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	SQL    string `json:"sql"` // as it was handed in
	// Lineage is another one each time that a pipe of this name is submitted.
	Lineage   string    `json:"lineage"`
	Submitted time.Time `json:"submitted"`
	State     string    `json:"state"` // running, paused, finished, failed or cancelled
	Reason    string    `json:"reason,omitempty"`

	Reads  Reads  `json:"reads"`
	Select []Item `json:"select"`
	Fills  Fills  `json:"fills"`

	// Cut is up to where each partition was read when that was last noted: rows before that are where they belong. Keys in the
	// target may know of more.
	Cut tidemill.Cut `json:"cut"`
	// Written counts the rows added to the target up to then, about: a process that dies has not said all.
	Written int64 `json:"written,omitempty"`
	// NotNumbers counts, about as well, the values of each column that are missing because what was computed is no number.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut counts, about, the rows before Cut that were not written, by reason (wire.DescribeLeftOut).
	LeftOut map[string]int64 `json:"left_out,omitempty"`
	// Remainder counts, by the same reasons, the rows after Cut that a finished pipe with an end could not label.
	Remainder map[string]int64 `json:"remainder,omitempty"`
	// FirstTime is the event time of the first rows of a pipe with Reads.Labels, in Unix milliseconds; nil if unknown.
	FirstTime *int64 `json:"first_time,omitempty"`
}

// Reads says which rows a pipe reads, and what it computes of them, in the words of a job's spec.
type Reads struct {
	Stream   tidemill.StreamSpec   `json:"stream"` // with the offset that each partition begins at
	Time     tidemill.TimeSpec     `json:"time,omitzero"`
	Columns  []tidemill.MemorySpec `json:"columns,omitempty"`
	Where    string                `json:"where,omitempty"`
	MaxRows  int64                 `json:"max_rows,omitempty"` // keys that are remembered
	End      tidemill.Cut          `json:"end,omitempty"`      // where a pipe with an end stops
	Schema   []byte                `json:"schema"`             // the topic's, as an Arrow IPC stream without batches
	Identity string                `json:"identity"`           // the topic's
	Labels   *Labels               `json:"labels,omitempty"`   // that come later, in another topic; nil: none do
	Dedup    *Dedup                `json:"dedup,omitempty"`    // nil: repeats are kept
	// Rules is the edition by which windows are computed, as in a job's spec. It is 0 for pipes that began with format 1.
	Rules int `json:"rules,omitempty"`
}

// Dedup says which rows are repeats: those whose Column has had the same value within a window of event time.
type Dedup struct {
	Column string        `json:"column"`
	Within time.Duration `json:"within"`
}

// Labels says which rows of another topic are about a row: those with its key, from its time on until Within later.
type Labels struct {
	Topic    string        `json:"topic"`
	Identity string        `json:"identity"`
	Key      string        `json:"key"`  // column of the label
	Time     string        `json:"time"` // likewise
	RowKey   string        `json:"row_key"`
	RowTime  string        `json:"row_time"`
	Within   time.Duration `json:"within"`
	Silence  time.Duration `json:"silence"` // a longer gap between labels is an outage; 0 derives the length from the labels

	Where string `json:"where,omitempty"` // a condition on the label's columns; "" accepts all labels
	// Function combines the Values of a row's labels: count, sum, mean, min, max, first or last. "" tells whether there is a label.
	Function string   `json:"function,omitempty"`
	Value    string   `json:"value,omitempty"`   // an expression of the label's columns
	Default  *float64 `json:"default,omitempty"` // replaces a null result
}

func (l *Labels) query() join.Query {
	q := join.Query{Where: l.Where, Function: join.Function(l.Function), Value: l.Value}
	if l.Default != nil {
		q.Default, q.HasDefault = *l.Default, true
	}
	return q
}

// silence returns the labels.silence that the statement gives, or 0. Format 1 stored one day if it gave none.
func (r *Record) silence() time.Duration {
	if r.Format == 1 {
		if stmt, err := sql.TranslatePipe([]byte(r.SQL), r.Name); err == nil {
			return stmt.Silence
		}
	}
	return r.Reads.Labels.Silence
}

// spec is the part of a job that reads as r does.
func (r *Reads) spec() *tidemill.Spec {
	return &tidemill.Spec{Stream: r.Stream, Time: r.Time, Columns: r.Columns, Where: r.Where, Rules: r.Rules}
}

// Item is a column of the target: one of the topic's by Column, a prediction by Model, and else one of Reads.Columns by its own name.
type Item struct {
	Name   string `json:"name"`
	Column string `json:"column,omitempty"`
	Model  string `json:"model,omitempty"`
	// Version: not the model's prediction, but the number of the version that made it.
	Version bool `json:"version,omitempty"`
	// Label: the result of Reads.Labels.
	Label bool `json:"label,omitempty"`
}

// Fills says where rows go.
type Fills struct {
	Topic      string `json:"topic"`
	Identity   string `json:"identity"`
	Schema     []byte `json:"schema"`     // what is appended
	Partitions int    `json:"partitions"` // that rows are dealt to, also once there are more
	// Key is the column by which rows are dealt; "": those of partition p go to p, modulo Partitions.
	Key string `json:"key,omitempty"`
}

// prefix is what the keys of appends begin with that are of a partition of the source. It names all that decides which row belongs
// where: where that stays, a pipe that is submitted again goes on, and a topic that was made again is another input.
func (r *Record) prefix(partition int) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%q %q %q %d", r.Reads.Stream.Topic, r.Reads.Identity, r.Fills.Key, r.Fills.Partitions)
	return fmt.Sprintf("pipe:%s:%016x/%d", r.Name, h.Sum64(), partition)
}

// decode reads a record of this release or an earlier one.
func decode(data []byte) (*Record, error) {
	r := new(Record)
	if err := json.Unmarshal(data, r); err != nil {
		return nil, fmt.Errorf("the record of a pipe: %w: %w", tidemill.ErrCorrupt, err)
	}
	if r.Format < 1 || r.Format > Format {
		return nil, fmt.Errorf("the record of pipe %q has format %d, and this program reads 1 to %d: %w", r.Name, r.Format, Format, tidemill.ErrInvalid)
	}
	return r, nil
}

// key is where the record of a pipe is, and in the other store the lease of the process that runs it.
func key(name string) string { return wire.PipePrefix + name }
