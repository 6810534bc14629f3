package pipe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// submission holds the state of a submit, from the SQL statement to the Record.
type submission struct {
	pipes *Pipes
	stmt  *sql.Pipe
	doc   *spec.Document
	spec  *tidemill.Spec
	rec   *Record
	from  source.Topic
	info  source.Info
	notes []string

	models map[string]*tidemill.Spec // specs of the models in PREDICT, by name

	joined *tables.JoinedTopic          // the field from, if the pipe has look-ups
	begin  atomic.Pointer[tidemill.Cut] // the offsets at which the pipe starts, once they are known
	hidden []string                     // columns of the source that * does not select

	givenKafka *tidemill.KafkaSpec // stream.kafka as the statement has it; nil if the source is not in Kafka

	createdTarget bool // whether this submission created the target topic
	retainedRows  bool // whether this submission may have retained rows in the topics that the pipe reads

	earlier   *Record // the ended pipe of this name, if it has filled the same target from a topic of the same name; or nil
	continues bool    // whether the pipe starts where an earlier pipe of its name ended
}

// Submit validates a statement against its topics and models, and starts the pipe. It creates the target topic if
// necessary, and returns the pipe's status and notes for the user. Errors point to the faulty part of the statement.
// The callback free must return an error if a job has the pipe's name. Calls must not be concurrent.
func (t *Pipes) Submit(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (wire.PipeStatus, []string, error) {
	if o.ZerosOf != nil {
		st, err := t.submitZeroRows(ctx, o, free)
		return st, nil, err
	}
	s := submission{pipes: t, models: map[string]*tidemill.Spec{}}
	var err error
	if s.stmt, err = sql.TranslatePipe(o.SQL, o.File); err != nil {
		return wire.PipeStatus{}, nil, err
	}
	if err := s.check(ctx, o, free); err != nil {
		s.undo(ctx)
		return wire.PipeStatus{}, nil, err
	}
	return statusOf(s.rec, nil), s.notes, nil
}

func (s *submission) check(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (err error) {
	if s.doc, err = s.stmt.Parse(); err != nil {
		return err
	}
	s.spec = s.doc.Spec
	s.spec.Label = tidemill.LabelSpec{} // a pipe has no label
	var lineage [8]byte
	_, _ = rand.Read(lineage[:])
	s.rec = &Record{
		Format: Format, Name: s.stmt.Name, SQL: string(bytes.TrimSpace(o.SQL)),
		Lineage: hex.EncodeToString(lineage[:]), Submitted: time.Now().Round(0).UTC(), State: tidemill.JobRunning,
		Reads: Reads{Stream: s.spec.Stream, Time: s.spec.Time, Columns: s.spec.Columns, Where: s.spec.Where, MaxRows: s.spec.Train.MaxRows},
		Fills: Fills{Topic: s.stmt.Into, Key: s.stmt.Key},
	}
	if err := snapshot.CheckName("pipe", s.rec.Name); err != nil {
		return s.stmt.ErrorAt(sql.AtName, err.Error(), "")
	}
	was, revision, err := s.pipes.readRecord(ctx, s.rec.Name)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	if was != nil && !tidemill.JobOver(was.State) {
		return fmt.Errorf("pipe %[1]s is %[2]s; cancel it (tidemill job %[1]s cancel), or give this one a name of its own, WITH (name = '%[1]s-2'): %[3]w", was.Name, was.State, tidemill.ErrExists)
	}
	if err := free(ctx, s.rec.Name); err != nil {
		return err
	}
	if err := s.keepMeaningOf(ctx, was); err != nil {
		return err
	}
	selected, all := s.stmt.SelectedColumns()
	modelColumns, err := s.readModelSpecs(ctx)
	if err != nil {
		return err
	}
	err = s.completeKafkaSpec(ctx, append(selected, modelColumns...), all)
	if err == nil {
		s.from, err = source.OpenSpecTopic(ctx, s.pipes.cfg.Source, &s.spec.Stream)
	}
	if err != nil {
		remedy := ""
		if errors.Is(err, tidemill.ErrNotFound) {
			remedy = "produce rows into the topic first"
		}
		return s.errorInStatement("stream.topic", err.Error(), remedy)
	}
	defer func() { s.from.Close() }() // joinTables replaces the topic
	if s.info, err = s.from.Info(ctx); err != nil {
		return err
	}
	s.doc.SeparateWindowNames(s.info.Schema)
	if _, err := feature.SettleTimeNumbers(s.spec, s.info.Schema, source.Sampler(ctx, s.from, s.info)); err != nil {
		return err
	}
	s.rec.Reads.Time, s.rec.Reads.Columns = s.spec.Time, s.spec.Columns
	if err := s.joinTables(ctx); err != nil {
		return err
	}
	if err := s.checkSource(ctx, o.UntilEnd); err != nil {
		return err
	}
	schema, err := s.resolveColumns(ctx)
	if err != nil {
		return err
	}
	if err := s.checkQualify(schema); err != nil {
		return err
	}
	if err := s.checkCycle(ctx); err != nil {
		return err
	}
	if err := s.prepareTarget(ctx, schema); err != nil {
		return err
	}
	if err := s.startAfterPreviousPipe(was); err != nil {
		return err
	}
	if err := s.noteScoresOfCountedRows(ctx); err != nil {
		return err
	}
	if err := s.surveyJoins(ctx); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	s.retainedRows = true
	if err := s.pipes.holdTables(ctx, s.rec); err != nil {
		return err
	}
	// From here on, the source retains every row that the pipe has not read.
	if err := s.from.Retain(ctx, s.rec.Name, s.rec.Cut); err != nil {
		return err
	}
	if err := s.retainAndCheckLabels(ctx); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// ignore cancellation, because an interrupted write might still start the pipe
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer stop()
	if err := s.writePipeRecord(ctx, was, revision); err != nil {
		return err
	}
	s.pipes.logEvent(s.rec.Name, "submitted", fmt.Sprintf("reads topic %s from %v and fills %s", s.info.Name, s.rec.Cut, s.rec.Fills.Topic))
	return nil
}

// completeKafkaSpec chooses the columns of a source in Kafka. selected and all are as for source.CompletePipeKafkaSpec.
func (s *submission) completeKafkaSpec(ctx context.Context, selected []string, all bool) error {
	if k := s.spec.Stream.Kafka; k != nil {
		s.givenKafka = new(*k)
	}
	copiesTable := s.copiesKafkaTable()
	if copiesTable {
		k := s.spec.Stream.Kafka
		k.Updates, k.Deletes = cmp.Or(k.Updates, tidemill.ChangeKeep), tidemill.ChangeKeep
		if !slices.Contains(selected, tidemill.KeyColumn) {
			selected, s.hidden = append(selected, tidemill.KeyColumn), append(s.hidden, tidemill.KeyColumn)
		}
	}
	spec, selected := s.withoutJoinedColumns(selected)
	kafka, notes, err := source.CompletePipeKafkaSpec(ctx, s.pipes.cfg.Source, spec, selected, all)
	if err != nil {
		return err
	}
	s.keepMetadataColumns(kafka)
	if copiesTable { // the statement has not asked for this setting, and tombstones delete without it
		notes = slices.DeleteFunc(notes, func(note string) bool { return strings.HasPrefix(note, "stream.kafka.deletes:") })
	}
	s.spec.Stream.Kafka, s.rec.Reads.Stream.Kafka, s.notes = kafka, kafka, append(s.notes, notes...)
	if copiesTable {
		return s.readTombstones(ctx, kafka)
	}
	return nil
}

// undoWithin is the time limit for the writes that complete or undo a submission. Cancelling the submission does not
// interrupt them.
const undoWithin = 30 * time.Second

// undo cleans up after a failed submission: it releases the retained rows and deletes the topic that it created.
func (s *submission) undo(ctx context.Context) {
	if !s.createdTarget && !s.retainedRows {
		return
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer stop()
	// A write that reported an error may still have started the pipe.
	if now, _, err := s.pipes.readRecord(ctx, s.rec.Name); !errors.Is(err, tidemill.ErrNotFound) && (err != nil || !tidemill.JobOver(now.State)) {
		return
	}
	if s.retainedRows {
		unread := *s.rec
		unread.Cut = nil
		s.pipes.releaseRetention(ctx, &unread)
	}
	if s.createdTarget {
		if err := s.pipes.cfg.Source.Delete(ctx, s.rec.Fills.Topic); err != nil {
			s.pipes.log.Warn("the topic of a refused pipe was not deleted", "topic", s.rec.Fills.Topic, "err", err)
		}
	}
}

// writePipeRecord writes the new record. was is the record of an earlier pipe that it replaces, or nil. It retries if
// that pipe has written a final checkpoint in the meantime.
func (s *submission) writePipeRecord(ctx context.Context, was *Record, revision uint64) error {
	for {
		value, err := json.Marshal(s.rec)
		if err != nil {
			return err
		}
		if was == nil {
			_, err = s.pipes.cfg.Records.Create(ctx, recordKey(s.rec.Name), value)
		} else {
			_, err = s.pipes.cfg.Records.Update(ctx, recordKey(s.rec.Name), value, revision)
		}
		if !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
		lineage := was.Lineage
		if was, revision, err = s.pipes.readRecord(ctx, s.rec.Name); err != nil {
			return err
		}
		if was.Lineage != lineage {
			return fmt.Errorf("pipe %s was just submitted by another client: %w", was.Name, tidemill.ErrExists)
		}
		if err := s.startAfterPreviousPipe(was); err != nil {
			return err
		}
	}
}

// errorInStatement returns an input error for the spec key at path, located in the SQL statement.
func (s *submission) errorInStatement(path, what, remedy string) error {
	return s.stmt.RemapErrorPositions(&tidemill.InputError{Place: s.doc.Place(path), What: what, Remedy: remedy})
}

// startAfterPreviousPipe makes a resubmitted pipe start where the previous pipe of its name ended, unless its source or
// target topic differs.
func (s *submission) startAfterPreviousPipe(was *Record) error {
	if was == nil || was.Fills.Identity != s.rec.Fills.Identity || was.Reads.Identity != s.rec.Reads.Identity {
		return nil
	}
	if was.Fills.Key != s.rec.Fills.Key {
		at, by := sql.AtKey, "by "+was.Fills.Key
		if s.rec.Fills.Key == "" {
			at = sql.AtInto
		}
		if was.Fills.Key == "" {
			by = "like its source"
		}
		return s.stmt.ErrorAt(at, fmt.Sprintf("pipe %s has partitioned topic %s %s; with another key, every row would be written again", was.Name, was.Fills.Topic, by), "fill another topic")
	}
	s.continues = true
	s.keepKnownRows(was)
	if now, then := s.rec.Reads.Labels, was.Reads.Labels; now != nil && then != nil && now.Topic == then.Topic && now.Identity == then.Identity {
		s.rec.LabelCut = was.LabelCut
	}
	s.rec.ReadThrough, s.rec.MissedTombstones = was.ReadThrough, was.MissedTombstones
	if was.State == tidemill.JobFinished && !was.ReadThrough.IsZero() {
		s.rec.ReadThrough = was.Submitted
	}
	s.rec.Written, s.rec.NotNumbers, s.rec.LeftOut = was.Written, was.NotNumbers, was.LeftOut
	if begin := s.rec.Cut; !slices.Equal(begin, begin.Max(was.Cut)) {
		s.rec.Cut = begin.Max(was.Cut)
		if note := fmt.Sprintf("it continues where pipe %s ended; give it another name to start from the beginning", was.Name); !slices.Contains(s.notes, note) {
			s.notes = append(s.notes, note)
		}
	}
	return nil
}
