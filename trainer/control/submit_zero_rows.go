package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/jobs"
)

// This file submits a job with series.missing: zero. A pipe copies the job's topic and adds the rows of 0, and the job trains on
// the copy. The pipe outlives the job, because replicas read the newest labels from the copy.

// submitWithZeroRows starts the pipe, waits until it has read the topic, and then calls submit with the changed document. If the
// job does not start, a new pipe is undone.
func (svc *Service) submitWithZeroRows(ctx context.Context, doc *spec.Document, submit func() (jobs.SubmitStatus, error)) (jobs.SubmitStatus, error) {
	if svc.cfg.Pipes == nil {
		return jobs.SubmitStatus{}, errNoPipes
	}
	if err := checkReadsWholeTopic(doc); err != nil {
		return jobs.SubmitStatus{}, err
	}
	stream, err := svc.streamBeforeZeroRows(ctx, doc.Spec)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	doc.Change(func(s *tidemill.Spec) { s.Stream = stream })
	defer svc.lateSubmits.lock(zerofill.TopicName(stream.Topic, 1))()
	order, notes, err := svc.findSparseSeries(ctx, doc.Clone())
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	job := order.ZerosOf
	pipe, _, err := svc.startPipe(ctx, order)
	if err != nil {
		return jobs.SubmitStatus{}, doc.ErrorAt("series.missing", err)
	}
	var st jobs.SubmitStatus
	err = doc.ErrorAt("series.missing", svc.waitForZeroRows(ctx, &pipe))
	if err == nil {
		doc.Change(func(s *tidemill.Spec) {
			s.Stream.Topic, s.Stream.Kafka = pipe.Into, nil
			s.Series = job.Series
			if _, periods := series.PeriodColumnOf(job); periods == nil { // a computed time is inferred again, with its column
				s.Time.Column = job.Time.Column
			}
		})
		st, err = submit()
	}
	if err != nil && pipe.Zeros.Created {
		if uerr := svc.endPipeOfUnstartedJob(ctx, pipe.Name, &wire.PipeStatus{}, false); uerr != nil {
			err = fmt.Errorf("%w\npipe %s may still run: %v", err, pipe.Name, uerr)
		}
	}
	if err != nil {
		return st, err
	}
	st.Notes = append(slices.DeleteFunc(notes, func(note string) bool { return slices.Contains(st.Notes, note) }), st.Notes...)
	st.Notes = append(st.Notes, svc.notesOnZeroRowsPipe(ctx, job, &pipe)...)
	return st, nil
}

// notesOnZeroRowsPipe describes the pipe of a job that has started. If a finished pipe has joined the job's topic, it starts that again.
func (svc *Service) notesOnZeroRowsPipe(ctx context.Context, job *tidemill.Spec, pipe *wire.PipeStatus) (notes []string) {
	does := "copies"
	if job.Series.Sum {
		does = "sums"
	}
	note := fmt.Sprintf("pipe %s %s topic %s and adds the rows of 0. The model reads the pipe's topic", pipe.Name, does, pipe.Topic)
	if joining := svc.keepPipeForWindows(ctx, job); joining != "" {
		notes = []string{note, joining}
	} else {
		notes = []string{note + "; keep appending to " + svc.topicOfUser(ctx, pipe.Topic)}
	}
	if pipe.Zeros.Incomplete {
		notes = append(notes, zerofill.IncompleteNote)
	}
	if pipe.Zeros.StrayNote != "" {
		notes = append(notes, pipe.Zeros.StrayNote)
	}
	return notes
}

// topicOfUser returns the topic from which a statement's own pipe fills the given topic, or the given topic if there is no such pipe.
func (svc *Service) topicOfUser(ctx context.Context, topic string) string {
	if p, err := svc.pipeStatus(ctx, topic); err == nil && isPipeOfStatement(p.Name) {
		return p.Topic
	}
	return topic
}

// checkReadsWholeTopic refuses the settings of the stream that would mean something else in the pipe's topic.
func checkReadsWholeTopic(doc *spec.Document) error {
	s := &doc.Spec.Stream
	if s.From == "earliest" && s.Offsets == nil && s.Follow == "" {
		return nil
	}
	return doc.ErrorAt("stream", tidemill.Invalid("series.missing needs all rows of one topic, to know its series",
		"leave out stream.from, stream.offsets and stream.follow; stream.from_event_time skips old rows"))
}

// findSparseSeries returns the order for a job's pipe. It infers the job's series and time column from the topic without rows of 0.
func (svc *Service) findSparseSeries(ctx context.Context, doc *spec.Document) (_ *wire.PipeOrder, notes []string, err error) {
	opened, err := svc.open(ctx, doc, &submitOptions{}, nil)
	if err != nil {
		return nil, nil, err
	}
	defer opened.topic.Close()
	j := &checkedJob{inferredJob: inferredJob{openedJob: *opened}}
	err = runUntilFirstError(ctx, j.traceLookups, j.loadScoreModelFiles, j.chooseFeatures, j.compileSpec, j.checkSeriesFit)
	if err != nil {
		return nil, nil, err
	}
	change, err := j.checkInputsOfZeroRows(ctx)
	return &wire.PipeOrder{ZerosOf: doc.Spec, UntilEnd: doc.Spec.Train.UntilEnd, InputsChange: change}, j.notes, err
}

// checkSeriesFit refuses a job whose series will not fit into memory. It reads the topic only if that has enough rows for so many.
func (j *checkedJob) checkSeriesFit(ctx context.Context) error {
	s, n := j.doc.Spec, j.info.Next.Rows()-j.info.First.Rows()
	free, known := ram.AvailableForHeap()
	if !known || n*zerofill.MaxSeriesBytes <= free || len(s.Series.By) == 0 {
		return nil
	}
	counter, refusal := zerofill.NewSeriesCounter(zerofill.DefinitionOf(s), free)
	if refusal != nil {
		return refusal
	}
	err := j.scanFirstTopicRows(ctx, s, n, func(batch arrow.RecordBatch) bool {
		refusal = counter.Add(batch)
		return refusal == nil
	})
	return cmp.Or(err, refusal, counter.Check())
}

// waitForZeroRows waits until a pipe has read its source to the end. It refuses a source that is not in time order.
func (svc *Service) waitForZeroRows(ctx context.Context, pipe *wire.PipeStatus) error {
	return svc.waitUntil(ctx, func() (bool, error) {
		now, err := svc.pipeStatus(ctx, pipe.Name)
		if now.Zeros != nil {
			pipe.Zeros.Incomplete, pipe.Zeros.StrayNote = now.Zeros.Incomplete, now.Zeros.StrayNote
		}
		switch {
		case err != nil:
			return false, err
		case now.State != tidemill.JobRunning || now.Zeros == nil:
			return false, fmt.Errorf("pipe %s is %s, and the job was not started: %s: %w", now.Name, now.State, now.Reason, tidemill.ErrConflict)
		case now.Zeros.Ready && pipe.Zeros.Created:
			return true, now.Zeros.Disorder
		}
		return now.Zeros.Ready, nil
	})
}

// zeroRowsPipe returns the pipe that fills a job's topic with rows of 0, or nil if there is none.
func (svc *Service) zeroRowsPipe(ctx context.Context, s *tidemill.Spec) (*wire.PipeStatus, error) {
	if !zerofill.Wanted(s) || s.Stream.Kafka != nil {
		return nil, nil
	}
	pipes, err := svc.listPipes(ctx)
	at := slices.IndexFunc(pipes, func(p wire.PipeStatus) bool { return p.Zeros != nil && p.Into == s.Stream.Topic })
	if at < 0 {
		return nil, err
	}
	return &pipes[at], nil
}

// streamBeforeZeroRows returns a job's stream as its file states it: with the pipe's source in place of the pipe's topic.
func (svc *Service) streamBeforeZeroRows(ctx context.Context, s *tidemill.Spec) (tidemill.StreamSpec, error) {
	stream := s.Stream
	pipe, err := svc.zeroRowsPipe(ctx, s)
	if pipe != nil {
		stream.Topic, stream.Kafka, stream.Offsets, stream.From = pipe.Topic, pipe.Step.Kafka, nil, "earliest"
	}
	return stream, err
}

// checkTopicHasZeroRows refuses a model with series.missing on a topic that no pipe fills with rows of 0.
func (svc *Service) checkTopicHasZeroRows(ctx context.Context, s *tidemill.Spec, remedy string) error {
	pipe, err := svc.zeroRowsPipe(ctx, s)
	if err != nil || pipe != nil || !zerofill.Wanted(s) {
		return err
	}
	return tidemill.Invalid("the model has series.missing: zero, and no pipe adds the rows of 0 to topic %s", remedy, s.Stream.Topic)
}

// checkZeroRows refuses a job that has series.missing without its pipe, as it may inherit from a snapshot. An offline job has no pipe, so
// its inputs are checked here.
func (j *checkedJob) checkZeroRows(ctx context.Context) error {
	s := j.doc.Spec
	switch {
	case !zerofill.Wanted(s):
		return nil
	case j.offline:
		_, err := j.checkInputsOfZeroRows(ctx)
		return err
	}
	return j.doc.ErrorAt("series", j.svc.checkTopicHasZeroRows(ctx, s, "state series.missing in the job, and leave out any label join"))
}

// checkInputsOfZeroRows reads the topic without rows of 0, and refuses a job if many of those would lack one of its inputs. It reports
// whether any input changes within a series.
func (j *checkedJob) checkInputsOfZeroRows(ctx context.Context) (change bool, err error) {
	s, inputs := j.doc.Spec, j.otherInputs()
	if len(inputs) == 0 {
		return false, nil
	}
	check, refusal := zerofill.NewInputCheck(zerofill.DefinitionOf(s), inputs)
	if refusal != nil {
		return false, refusal
	}
	defer check.Release()
	now := time.Now().UnixMilli()
	err = j.scanFirstTopicRows(ctx, s, j.info.Next.Rows()-j.info.First.Rows(), func(batch arrow.RecordBatch) bool {
		refusal = check.Add(batch, now)
		return refusal == nil
	})
	return check.Changes(), j.doc.ErrorAt("series.missing", cmp.Or(err, refusal, check.Err()))
}

// otherInputs returns the topic's columns that a job learns from, apart from its label, its time, its key and joined columns. A job that is
// completed offline may have no look-ups, so its joined columns are also recognized by the dot in their names.
func (j *checkedJob) otherInputs() (inputs []string) {
	s := *j.doc.Spec
	s.Where = ""
	_, read := lookup.Needed(slices.Concat(s.Stream.Lookups, j.offlineJoins), used.Columns(&s))
	if s.Choice != nil { // with the rows of 0, inference may no longer recognize a row number
		for _, u := range s.Choice.Columns {
			if u.As == tidemill.AsLeftOut && !autospec.IsExplicitlyIgnored(u) {
				read = append(read, u.Name)
			}
		}
	}
	periods, _ := series.PeriodColumnOf(&s)
	own := append([]string{s.Label.Column, s.Time.Column, periods}, s.Series.By...)
	for _, f := range j.info.Schema.Fields() {
		isRead := slices.ContainsFunc(read, func(name string) bool { return strings.EqualFold(name, f.Name) })
		isJoined := j.offline && strings.Contains(f.Name, ".")
		if isRead && !isJoined && !slices.Contains(own, f.Name) {
			inputs = append(inputs, f.Name)
		}
	}
	return inputs
}
