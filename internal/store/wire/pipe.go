package wire

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
)

// PipePrefix is the key prefix of pipes, which are jobs without a model. The records store holds each pipe's definition
// (package pipe). The sessions store holds the lease of the process that runs it, with a PipeLeaseValue as its value.
const PipePrefix = "pipes."

// TablesPrefix is the key prefix of the records that list the joined tables of each model.
const TablesPrefix = "tables."

// PipeLeaseValue is the value of the lease held by the process that runs a pipe. It publishes the pipe's status to other
// processes.
type PipeLeaseValue struct {
	Member tidemill.Member `json:"member"`
	// Lineage identifies the pipe record that the process is running.
	Lineage string `json:"lineage"`
	// Cut is the position up to which rows have been read and their output written.
	Cut tidemill.Cut `json:"cut,omitempty"`
	Lag []jobs.Lag   `json:"lag,omitempty"` // lag of each partition
	// Written counts the rows appended to the target topic.
	Written int64 `json:"written,omitempty"`
	// Versions maps each model that the pipe calls to the version in use; 0 means the constant baseline.
	Versions map[string]int64 `json:"versions,omitempty"`
	// Waiting counts the rows whose labels may still arrive. Odd counts the labels that had no effect, by reason:
	// "early", "outside" the row's time window, "late" after the row was finalized, "lone" without a row, "untimed" or "unreadable".
	Waiting int64            `json:"waiting,omitempty"`
	Odd     map[string]int64 `json:"odd,omitempty"`
	// NotNumbers counts, for each column, the values that are missing because the computed result was not a number or
	// could not be parsed.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut counts the rows that were not written, by reason. DescribeOmittedRows formats the counts.
	LeftOut map[string]int64 `json:"left_out,omitempty"`
	// Joins holds the status of each joined table or stream.
	Joins []jobs.JoinStatus `json:"joins,omitempty"`
	// LacksRows describes the rows that a joined table has lost, or is empty.
	LacksRows string `json:"lacks_rows,omitempty"`
	// Outage says why the pipe lacks rows of a topic in Kafka, or is empty. Trouble repeats it.
	Outage string `json:"outage,omitempty"`
	// Trouble describes why the pipe is currently stalled, or is empty.
	Trouble string `json:"trouble,omitempty"`
	// Space describes how the pipe uses the stream's space.
	Space PipeSpace `json:"space,omitzero"`
}

// PipeSpace describes which topics of the cluster's stream a pipe uses, and how long it keeps their rows.
type PipeSpace struct {
	Source string `json:"source,omitempty"` // "" if the source is in Kafka
	Labels string `json:"labels,omitempty"` // "" if the pipe joins no labels from the stream
	Target string `json:"target"`
	// Waits is true if the pipe releases rows only after later rows have arrived. It then keeps a row for about HoldMillis of
	// event time, if that is not 0.
	Waits           bool  `json:"waits,omitempty"`
	HoldMillis      int64 `json:"hold_millis,omitempty"`
	LabelHoldMillis int64 `json:"label_hold_millis,omitempty"` // how long it keeps a label
	// EventMillis is the newest event time that such a pipe has seen, or 0.
	EventMillis int64 `json:"event_millis,omitempty"`
}

// HistoryDropped is the reason why an event is left out if a joined table no longer has the rows for its time.
const HistoryDropped = "history"

// TooLateToSum is the reason why a line is left out if the pipe no longer has the sum of its step.
const TooLateToSum = "unsummed"

// UnreadableLabels is the key of PipeLeaseValue.Odd for the records of the label topic that cannot be decoded.
const UnreadableLabels = "unreadable"

// UntimedLabels is the key of PipeLeaseValue.Odd for the labels without a time.
const UntimedLabels = "untimed"

// WindowDropped is the reason for the rows that arrived after a pipe's exact windows had dropped rows of their frames.
const WindowDropped = "window"

// SourceDropped is the reason for the rows that a pipe's source dropped before they were read.
const SourceDropped = "dropped"

// SplitOmittedRows divides the counts of PipeLeaseValue.LeftOut. skipped has the rows that the statement filters out, and the records
// that cannot be read. A pipe reports these as a job does. leftOut has the others, for DescribeOmittedRows.
func SplitOmittedRows(counts map[string]int64) (leftOut, skipped map[string]int64) {
	leftOut, skipped = map[string]int64{}, map[string]int64{}
	for reason, n := range counts {
		switch reason {
		case tidemill.Excluded, tidemill.Deleted, tidemill.Updated, tidemill.BadDecode:
			skipped[reason] = n
		default:
			leftOut[reason] = n
		}
	}
	return leftOut, skipped
}

// leftOutReasons describes the keys of PipeLeaseValue.LeftOut.
var leftOutReasons = map[string]string{
	"outage":  "whose labels may have been lost in an outage of the label topic (if such gaps are normal, set labels.silence)",
	"young":   "whose label window ends after the newest event of both topics",
	"ahead":   "whose time is far ahead of the rows that follow",
	"late":    "that arrived too late to be joined (to wait longer, raise time.max_out_of_order)",
	"untimed": "without a time",
	"lost":    "whose labels may be among records of the label topic that have expired or cannot be read",
	"undated": "with a label that has no readable time",
	"repeat":  "with a duplicate id",

	tidemill.Excluded:    "for which the job's condition is not true",
	tidemill.Unlabelled:  "without a label",
	tidemill.Unsampled:   "with a negative label that train.negatives does not train on",
	"unapplied":          "with a delete that names no selected key",
	HistoryDropped:       "that arrived after the joined tables had dropped the history for their time (to keep more, raise time.max_out_of_order)",
	WindowDropped:        "that arrived after the earlier rows of their windows had been dropped (to keep more, raise time.max_out_of_order)",
	TooLateToSum:         "that arrived too late to be added to the sum of their step",
	SourceDropped:        "that the topic had dropped before they were read",
	tidemill.OtherType:   "of another type than stream.kafka.message",
	tidemill.Unavailable: "with Debezium's placeholder for an unchanged value (" + errtext.PlaceholderRemedy + ")",
}

// DescribeOmittedRows returns a phrase for each count of PipeLeaseValue.LeftOut, such as "3 rows without a time".
func DescribeOmittedRows(counts map[string]int64) (phrases []string) {
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		rows := "rows"
		if counts[reason] == 1 {
			rows = "row"
		}
		phrases = append(phrases, fmt.Sprintf("%d %s %s", counts[reason], rows, cmp.Or(leftOutReasons[reason], "("+reason+")")))
	}
	return phrases
}

// oddLabelReasons describes the keys of PipeLeaseValue.Odd.
var oddLabelReasons = map[string]string{
	"early": "arrived before their row", "outside": "arrived after the join's interval", "late": "arrived after their row was written", "lone": "have no row",
	UntimedLabels: "have no time", UnreadableLabels: "cannot be read",
}

// DescribeOddLabels returns a phrase for each count of PipeLeaseValue.Odd, such as "3 have no row".
func DescribeOddLabels(counts map[string]int64) (phrases []string) {
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		phrases = append(phrases, fmt.Sprintf("%d %s", counts[reason], cmp.Or(oddLabelReasons[reason], "("+reason+")")))
	}
	return phrases
}

// PipeOrder is a request to start a pipe.
type PipeOrder struct {
	SQL      []byte
	File     string // name of the SQL file, for error messages
	UntilEnd bool   // whether to finish at the current end of the topic
	// ZerosOf, if set in place of SQL, is a job with series.missing. The pipe adds the rows of 0 to the job's topic, and never
	// finishes; UntilEnd makes it close the topic's last step.
	ZerosOf *tidemill.Spec
	// InputsChange is true if that job reads a column that changes within a series, which a pipe of an earlier release would copy.
	InputsChange bool
}

// ZeroRowsStatus describes a pipe that adds the rows of 0 for series.missing.
type ZeroRowsStatus struct {
	Created   bool   // whether the submit that returns this status has created the pipe and its topic
	Ready     bool   // whether the pipe has read the rows that its source held at the last submit
	Disorder  error  // set if too many rows were not in time order
	StrayNote string // names the dates that are far from all others; "" if there are none
	// With series.sum, Incomplete is true if the last submit left the newest step open, because its lines ended early. LateLines counts
	// the lines that have changed a sum after it was written.
	Incomplete bool
	LateLines  int64
}

// PipeStatus is the status of a pipe.
type PipeStatus struct {
	Name          string
	Topic, Into   string // source topic and target topic
	Labels        string // topic in which the rows' labels arrive later; empty if there is none
	Settles       bool   // whether the pipe copies every row of Topic to Into once its label is final
	State, Reason string
	SQL           string       // the statement as it was submitted
	Cut           tidemill.Cut // position up to which rows have been read and their output written
	Read          int64        // number of rows read from Topic
	Written       int64        // number of rows written to Into
	Lag           []jobs.Lag   // lag of each partition; set only while the pipe runs
	Versions      map[string]int64
	Waiting       int64            // number of rows whose labels may still arrive
	Odd           map[string]int64 // labels that had no effect, by reason; see PipeLeaseValue.Odd
	NotNumbers    map[string]int64 // missing computed values, by column; see PipeLeaseValue.NotNumbers
	LeftOut       map[string]int64 // rows that were not written, by reason; see SplitOmittedRows
	Skipped       map[string]int64 // rows that were filtered out or are dead letters, by cause
	LacksRows     string           // see PipeLeaseValue.LacksRows
	Models        []string         // models that the pipe scores with
	Joins         []jobs.JoinStatus
	Member        string // member that runs the pipe; empty if none does
	Trouble       string
	Submitted     time.Time

	Within     time.Duration // maximum delay between a row and its label; 0 if Labels is empty
	TimeColumn string        // time column of the target topic from which the label delay counts; "" if the pipe does not write it

	// Step describes the columns that the pipe computes from its input alone. Unknown lists its other columns, which
	// come from a label or a model.
	Step    tidemill.PipeStep
	Unknown []string
	// Qualifies is true if the pipe filters its rows by QUALIFY, which Step does not describe.
	Qualifies bool
	// MissedTombstones says why the copy of a table may have missed tombstones, or is empty.
	MissedTombstones string
	// Zeros is set if the pipe adds the rows of 0 for series.missing.
	Zeros *ZeroRowsStatus
	// Outage is as in PipeLeaseValue.
	Outage string
	// LabelsInKafka is true if the topic Labels is in Kafka.
	LabelsInKafka bool
	// WritesUnknown is true if a row whose label is unknown is written with a null label.
	WritesUnknown bool
	// ModelTopics lists the topics of the cluster's stream from which the pipe's models read their series or histories.
	ModelTopics []string
}

// Inputs returns the topics of the cluster's stream that the pipe reads.
func (p *PipeStatus) Inputs() []string {
	topics := slices.Clone(p.ModelTopics)
	if p.Step.Kafka == nil {
		topics = append(topics, p.Topic)
	}
	if p.Labels != "" && !p.LabelsInKafka {
		topics = append(topics, p.Labels)
	}
	for i := range p.Joins {
		topics = append(topics, p.Joins[i].Topic)
	}
	return topics
}
