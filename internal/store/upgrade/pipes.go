package upgrade

import (
	"encoding/json"
	"time"

	"github.com/tidemill/tidemill"
)

// # Earlier formats
//
// Formats 1 to 7 are upgraded when they are read, and become format 8 at the next write. They have a subset of the members that
// pipe_record.go lists, and differ in these ways:
//
//   - A number from 0 (if absent) to 7 in reads.rules and zeros.definition.rules stands for former. Below 7 it also stands for
//     trusts_all_dates.
//   - zeros.definition has repeats_last_row.
//   - A kafka whose own rules is absent has plain_records, unless its format is arrow.
//   - In format 1, silence is a day if the statement gives none, so it is taken from sql.
//
// A statement that is submitted again for the same source and target keeps former, plain_records, and the encodings of Kafka's keys and
// headers.

const (
	lastPipeFormat = 7 // the newest format of a pipe's record that holds an edition
	// dayOfSilenceFormat stores one day as labels.silence if the statement gives none.
	dayOfSilenceFormat = 1
)

// PipeParts points to the parts of a pipe's decoded record that Pipe completes.
type PipeParts struct {
	Former      *tidemill.Former
	Source      *tidemill.StreamSpec
	ModelTopics []tidemill.StreamSpec
	Labels      *PipeLabels // nil without a label join
	Zeros       *PipeZeros  // nil unless the pipe adds rows of 0
}

// PipeLabels points to the parts of a label join.
type PipeLabels struct {
	Kafka   *tidemill.KafkaSpec
	Silence *time.Duration
	// StatedSilence returns the labels.silence in the pipe's statement, or 0 if that has none.
	StatedSilence func() time.Duration
}

// PipeZeros points to the fields of a zerofill.Definition.
type PipeZeros struct {
	Former         *tidemill.Former
	TrustsAllDates *bool
	RepeatsLastRow *bool
}

// Pipe completes the parts that were decoded from a pipe's record of the given format.
func Pipe(record []byte, format int, p PipeParts) error {
	if format > lastPipeFormat {
		return nil
	}
	var old struct {
		Reads struct {
			oldSpec
			ModelTopics []oldStream `json:"model_topics"`
			Labels      struct {
				Kafka oldKafka `json:"kafka"`
			} `json:"labels"`
		} `json:"reads"`
	}
	if err := json.Unmarshal(record, &old); err != nil {
		return err
	}
	reads := &old.Reads
	*p.Former = reads.Rules.formerOfPipe()
	reads.Stream.apply(p.Source)
	for i := range p.ModelTopics {
		reads.ModelTopics[i].apply(&p.ModelTopics[i])
	}
	if l := p.Labels; l != nil {
		reads.Labels.Kafka.apply(l.Kafka)
		if format == dayOfSilenceFormat {
			*l.Silence = l.StatedSilence()
		}
	}
	if z := p.Zeros; z != nil { // its definition has the edition of the pipe
		*z.Former, *z.TrustsAllDates = *p.Former, reads.Rules < of85f9f36
		*z.RepeatsLastRow = true
	}
	return nil
}

// formerOfPipe returns the part of former that decides what a pipe writes.
func (e edition) formerOfPipe() tidemill.Former {
	all := e.former()
	return tidemill.Former{
		EmptyIsText: all.EmptyIsText, NoLocalTimes: all.NoLocalTimes, CutTracebacks: all.CutTracebacks,
		LagByPosition: all.LagByPosition, OnlyLaterRepeats: all.OnlyLaterRepeats, UTCDates: all.UTCDates, DaysAsSeconds: all.DaysAsSeconds,
	}
}
