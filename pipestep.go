package tidemill

import "time"

// PipeStep describes what one pipe does to the columns that a job's windowed aggregates read. With it, a serving
// replica computes these columns from the pipe's input, without waiting for the pipe.
type PipeStep struct {
	Name  string     `json:"name"`            // name of the pipe
	Topic string     `json:"topic"`           // topic that the pipe reads
	Kafka *KafkaSpec `json:"kafka,omitempty"` // set if Topic is in Kafka
	Time  TimeSpec   `json:"time,omitzero"`
	Where string     `json:"where,omitempty"`
	// Dedup defines the repeats that the pipe drops. It finds them before it applies Where.
	Dedup DedupSpec `json:"dedup,omitzero"`
	// Lookups adds columns to the rows of Topic. The other fields treat them like its own columns.
	Lookups []Lookup `json:"lookups,omitempty"`
	// Copies maps each column that the pipe copies to its name in Topic. Columns lists those that it computes.
	Copies  map[string]string `json:"copies,omitempty"`
	Columns []MemorySpec      `json:"columns,omitempty"`
	// Partitions is the number of partitions that the pipe fills: the rows of partition p go to p modulo Partitions. It
	// is 0 if a key column chooses the partition.
	Partitions int `json:"partitions,omitempty"`
	// Delay is how long a row waits in the pipe for its label. It is 0 if the pipe joins no labels.
	Delay   time.Duration `json:"delay,omitempty"`
	MaxRows int64         `json:"max_rows,omitempty"` // limit on the pipe's windowed aggregates, as TrainSpec.MaxRows
	Former  Former        `json:"former,omitzero"`    // that of the pipe
}
