// Package deadletter defines the format of a dead-letter topic (letter.go) and writes to it
// (topic.go). The topic holds a job's bad rows, each with its origin and the reason.
//
// A row keeps its own columns, all nullable here, and gains columns whose names begin with "dead_".
// A record that could not be decoded has only those, with its bytes in dead_raw.
package deadletter

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// TopicName names the dead-letter topic of a job. It has one partition.
func TopicName(job string) string { return job + ".dead" }

// ReplayTopicName returns the name of the topic from which a job reads the dead letters that are sent back to training.
// lineage distinguishes jobs that had the same name. The topic has one partition.
func ReplayTopicName(job, lineage string) string {
	return job + ".replay-" + lineage[:min(8, len(lineage))]
}

// MaxJobLength limits the length of a job's name, in bytes, so that the names of its topics are not too long.
const MaxJobLength = 128 - len(".replay-01234567")

// A Letter records the origin of a bad row and the reason why it was rejected.
type Letter struct {
	Lineage   string // distinguishes the job that rejected the row from other jobs of the same name
	Topic     string // topic where the row was first read, even if it was replayed and rejected again
	Partition int
	Offset    int64
	Cause     string // cause of the rejection, such as tidemill.BadValue
	Reason    string
	Time      time.Time // time of the snapshot that lists the row, with millisecond precision
	Attempts  int64     // number of times that the row was rejected; at least 1
	Part      int       // the job's partition in which the row was last rejected, as the manifest lists it
	At        int64     // offset at which the row was last rejected, in the topic that Part belongs to
	Raw       []byte    // stored bytes of a record that cannot be decoded; nil for other rows
}

var fields = []arrow.Field{
	{Name: "dead_lineage", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "dead_topic", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "dead_partition", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "dead_offset", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "dead_cause", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "dead_reason", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "dead_time", Type: &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}, Nullable: true},
	{Name: "dead_attempts", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "dead_job_partition", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "dead_job_offset", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "dead_raw", Type: arrow.BinaryTypes.Binary, Nullable: true},
}

const prefix = "dead_"

// IsLetterSchema reports whether s is the schema of a dead-letter topic.
func IsLetterSchema(s *arrow.Schema) bool {
	for _, f := range fields {
		at := s.FieldIndices(f.Name)
		if len(at) != 1 || !arrow.TypeEqual(s.Field(at[0]).Type, f.Type) {
			return false
		}
	}
	return true
}

// CheckReservedColumns returns tidemill.ErrInvalid if a job's topic has a column whose name is reserved for dead-letter topics.
// The error names the column.
func CheckReservedColumns(s *arrow.Schema) error {
	if IsLetterSchema(s) {
		return nil
	}
	for _, f := range fields {
		if s.HasField(f.Name) {
			return tidemill.Invalid("the topic has a column %q", "use another name: dead-letter topics reserve this one", f.Name)
		}
	}
	return nil
}

// TopicSchema returns the schema that a dead-letter topic needs in order to store a job's rows. The argument own is the
// schema of those rows. The argument topic is the dead-letter topic's current schema, or nil if it does not exist yet;
// its columns keep their positions. If a column already exists with another type, a second column is added whose name
// includes the type.
func TopicSchema(topic, own *arrow.Schema) *arrow.Schema {
	var out []arrow.Field
	if topic != nil {
		out = append(out, topic.Fields()...)
	}
	add := func(f arrow.Field) {
		for _, g := range out {
			if g.Name == f.Name {
				return
			}
		}
		out = append(out, arrow.Field{Name: f.Name, Type: f.Type, Nullable: true})
	}
	for _, f := range own.Fields() {
		if !isReservedColumn(f.Name) {
			f.Name = storedColumnName(topic, f)
			add(f)
		}
	}
	for _, f := range fields {
		add(f)
	}
	return arrow.NewSchema(out, nil)
}

func isReservedColumn(name string) bool {
	if !strings.HasPrefix(name, prefix) {
		return false
	}
	return slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == name })
}

// storedColumnName returns the name of the dead-letter topic's column that stores column f of a row.
func storedColumnName(topic *arrow.Schema, f arrow.Field) string {
	if topic == nil {
		return f.Name
	}
	if at := topic.FieldIndices(f.Name); len(at) == 1 && !arrow.TypeEqual(topic.Field(at[0]).Type, f.Type) {
		return fmt.Sprintf("%s:%s", f.Name, f.Type)
	}
	return f.Name
}

// Row returns a single row for a dead-letter topic with schema topic. It combines the letter with the columns of row,
// which is a single row or nil. The caller releases the result.
func Row(topic *arrow.Schema, l Letter, row arrow.RecordBatch, mem memory.Allocator) arrow.RecordBatch {
	var names []arrow.Field
	var cols []arrow.Array
	if row != nil {
		for i, f := range row.Schema().Fields() {
			if isReservedColumn(f.Name) {
				continue
			}
			names = append(names, arrow.Field{Name: storedColumnName(topic, f), Type: f.Type, Nullable: true})
			cols = append(cols, row.Column(i))
		}
	}
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	b := array.NewRecordBuilder(mem, arrow.NewSchema(fields, nil))
	defer b.Release()
	b.Field(0).(*array.StringBuilder).Append(l.Lineage)
	b.Field(1).(*array.StringBuilder).Append(l.Topic)
	b.Field(2).(*array.Int64Builder).Append(int64(l.Partition))
	b.Field(3).(*array.Int64Builder).Append(l.Offset)
	b.Field(4).(*array.StringBuilder).Append(l.Cause)
	b.Field(5).(*array.StringBuilder).Append(strings.ToValidUTF8(l.Reason, "\uFFFD"))
	b.Field(6).(*array.TimestampBuilder).Append(arrow.Timestamp(l.Time.UnixMilli()))
	b.Field(7).(*array.Int64Builder).Append(l.Attempts)
	b.Field(8).(*array.Int64Builder).Append(int64(l.Part))
	b.Field(9).(*array.Int64Builder).Append(l.At)
	if l.Raw == nil {
		b.Field(10).AppendNull()
	} else {
		b.Field(10).(*array.BinaryBuilder).Append(l.Raw)
	}
	ours := b.NewRecordBatch()
	defer ours.Release()
	return array.NewRecordBatch(arrow.NewSchema(append(names, fields...), nil), append(cols, ours.Columns()...), 1)
}

// LettersFromRows returns one letter per row, or nil if the rows are not from a dead-letter topic. Text and bytes are copied.
func LettersFromRows(rows arrow.RecordBatch) ([]Letter, error) {
	if !IsLetterSchema(rows.Schema()) {
		return nil, nil
	}
	cols := make([]arrow.Array, len(fields))
	for i, f := range fields {
		cols[i] = rows.Column(rows.Schema().FieldIndices(f.Name)[0])
	}
	out := make([]Letter, rows.NumRows())
	for i := range out {
		for k, c := range cols[:10] {
			if c.IsNull(i) {
				return nil, fmt.Errorf("row %d has no %s: %w", i, fields[k].Name, tidemill.ErrCorrupt)
			}
		}
		l := &out[i]
		l.Lineage = strings.Clone(cols[0].(*array.String).Value(i))
		l.Topic = strings.Clone(cols[1].(*array.String).Value(i))
		l.Partition = int(cols[2].(*array.Int64).Value(i))
		l.Offset = cols[3].(*array.Int64).Value(i)
		l.Cause = strings.Clone(cols[4].(*array.String).Value(i))
		l.Reason = strings.Clone(cols[5].(*array.String).Value(i))
		l.Time = time.UnixMilli(int64(cols[6].(*array.Timestamp).Value(i))).UTC()
		l.Attempts = cols[7].(*array.Int64).Value(i)
		l.Part, l.At = int(cols[8].(*array.Int64).Value(i)), cols[9].(*array.Int64).Value(i)
		if raw := cols[10].(*array.Binary); raw.IsValid(i) {
			l.Raw = append([]byte{}, raw.Value(i)...)
		}
	}
	return out, nil
}
