package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

// This file submits a model that gets its labels or some columns from other topics. Its SQL statement expands to a pipe that joins
// them, and a job that trains on the pipe's topic. Either both start or neither does.

// submitWithRowsPipe validates the job, starts its pipe, and then starts the job. With until_end, the job starts once the pipe
// has written all rows. If the job then cannot start, or ctx ends first, the pipe is undone.
func (svc *Service) submitWithRowsPipe(ctx context.Context, s *jobs.Submission, doc *spec.Document, rows *sql.Rows, located func(error) error) (jobs.SubmitStatus, error) {
	defer svc.lateSubmits.lock(rows.Name)()
	was, err := svc.pipeStatus(ctx, rows.Name)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return jobs.SubmitStatus{}, err
	}
	hadTopic, err := svc.validateJobBeforePipeStarts(ctx, s, rows)
	if err != nil {
		return jobs.SubmitStatus{}, located(err)
	}
	untilEnd, running := doc.Spec.Train.UntilEnd, false
	if was.SQL != "" && hadTopic {
		own, theirs, err := requestedAndExistingLabelJoin(rows, &was, s.File)
		if err != nil {
			return jobs.SubmitStatus{}, err
		}
		if own.labels != theirs.labels {
			return jobs.SubmitStatus{}, tidemill.Invalid("topic %s holds rows that were labelled by another EXISTS or come from another topic",
				"choose another model name, or end the pipe and delete the topic: tidemill delete topic "+rows.Name, rows.Name)
		}
		if !slices.Equal(own.joins, theirs.joins) {
			return jobs.SubmitStatus{}, tidemill.Invalid("topic %s holds rows that were joined with other tables or subqueries",
				"choose another model name, or end the pipe and delete the topic: tidemill delete topic "+rows.Name, rows.Name)
		}
		// the same pipe already runs for an earlier job of this name
		running = was.State == tidemill.JobRunning && (!untilEnd || rows.Label == "") && reflect.DeepEqual(own, theirs)
	}
	if running {
		if untilEnd {
			if _, err := svc.awaitPipeAtEnd(ctx, &was); err != nil {
				return jobs.SubmitStatus{}, err
			}
		}
		st, err := svc.submit(ctx, doc, s)
		return st, located(err)
	}
	started, err := svc.submitPipe(ctx, &jobs.Submission{YAML: []byte(rows.SQL), File: s.File, UntilEnd: untilEnd})
	if err != nil {
		return jobs.SubmitStatus{}, rows.Located(err)
	}
	var st jobs.SubmitStatus
	if untilEnd {
		var leftOut []string
		leftOut, err = svc.waitForPipeToFinish(ctx, rows.Name)
		started.Notes = append(started.Notes, leftOut...)
	} else if rows.Label == "" {
		err = svc.awaitFirstRows(ctx, rows.Name)
	}
	if err == nil {
		st, err = svc.submit(ctx, doc, s)
	}
	if err != nil {
		if uerr := svc.endPipeOfUnstartedJob(ctx, rows.Name, &was, hadTopic); uerr != nil {
			svc.log.Warn("the pipe of a refused job was not removed", "pipe", rows.Name, "err", uerr)
			err = fmt.Errorf("%w\npipe %s may still run: %v", err, rows.Name, uerr)
		}
		return jobs.SubmitStatus{}, located(err)
	}
	with := lookup.Topics(doc.Spec.Stream.Lookups)
	if rows.Label != "" {
		with = append(with, "their labels")
	}
	note := fmt.Sprintf("pipe %s joins the rows of topic %s with %s, and writes them to its own topic, on which the model trains", rows.Name, rows.Topic, strings.Join(with, " and "))
	st.Notes = slices.Concat(started.Notes, []string{note}, st.Notes)
	return st, nil
}

// firstRowsWait is how long a submit waits for a pipe without labels to write the rows that exist, from which the job infers its settings.
const firstRowsWait = 10 * time.Second

// awaitFirstRows waits until a pipe has reached the end of its source, but at most for firstRowsWait.
func (svc *Service) awaitFirstRows(ctx context.Context, name string) error {
	p, err := svc.pipeStatus(ctx, name)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, firstRowsWait)
	defer cancel()
	_, err = svc.awaitPipeAtEnd(limited, &p)
	if limited.Err() == nil {
		return err
	}
	return ctx.Err()
}

// keepPipeForWindows starts the finished pipe of a job again without an end, if the pipe joins only tables and replicas compute the job's
// windows from its rows. It returns a note for the user, or "".
func (svc *Service) keepPipeForWindows(ctx context.Context, s *tidemill.Spec) string {
	if !s.Remembers() || len(s.Stream.Lookups) == 0 || s.Stream.Follow != "" {
		return ""
	}
	p, err := svc.pipeStatus(ctx, s.Stream.Topic)
	if err != nil || p.State != tidemill.JobFinished || p.Labels != "" || len(p.Joins) == 0 || !isPipeOfStatement(p.Name) {
		return ""
	}
	if _, _, err := svc.startPipe(ctx, &wire.PipeOrder{SQL: []byte(p.SQL), File: "pipe " + p.Name}); err != nil {
		return fmt.Sprintf("pipe %s has ended, so the model's windows will not include new rows of topic %s: %v", p.Name, p.Topic, err)
	}
	return fmt.Sprintf("pipe %s keeps running, so that the model's windows include new rows of topic %s", p.Name, p.Topic)
}

// isPipeOfStatement reports whether a pipe's name is one that submit gives to the joins of a CREATE MODEL statement.
func isPipeOfStatement(name string) bool {
	return strings.HasSuffix(strings.TrimRight(name, "-0123456789"), sql.LabelJoinName(""))
}

// validateJobBeforePipeStarts validates the job before its pipe starts, and reports whether the pipe's topic exists. If it does
// not, validation uses an empty in-memory topic instead.
func (svc *Service) validateJobBeforePipeStarts(ctx context.Context, s *jobs.Submission, rows *sql.Rows) (hadTopic bool, err error) {
	doc, _, _, err := parseWithOverrides(s) // parse a fresh copy, because validation modifies the document
	if err != nil {
		return false, err
	}
	svc.awaitEndedJobCleanup(ctx, doc.Spec.Model)
	options := &submitOptions{from: s.From, join: labelJoinDelay(rows.Name, rows.Within, rows.Time)}
	topic, err := svc.cfg.Source.Open(ctx, rows.Name)
	hadTopic = err == nil
	if errors.Is(err, tidemill.ErrNotFound) {
		scratch := mem.New(mem.Config{})
		defer scratch.Close()
		topic, options.lookups, err = svc.createPlaceholderPipeTopic(ctx, scratch, doc, rows)
	}
	if err != nil {
		return false, err
	}
	defer topic.Close()
	if !hadTopic && rows.Label == "" { // the label's type is inferred from the rows that the pipe is about to write
		return false, svc.checkNameFree(ctx, doc.Spec.Model)
	}
	opened, err := svc.open(ctx, doc, options, topic)
	if err == nil {
		_, err = opened.prepare(ctx)
	}
	return hadTopic, err
}

// createPlaceholderPipeTopic creates an empty topic in scratch with the columns and partitions that the pipe's topic will have. It also
// returns the pipe's look-ups.
func (svc *Service) createPlaceholderPipeTopic(ctx context.Context, scratch source.Stream, doc *spec.Document, rows *sql.Rows) (source.Topic, []tidemill.Lookup, error) {
	input, err := rows.EventInputSpec()
	if err != nil {
		return nil, nil, err
	}
	pipe, err := rows.Pipe()
	if err != nil {
		return nil, nil, err
	}
	if input.Stream.Kafka, _, err = source.CompletePipeKafkaSpec(ctx, svc.cfg.Source, input, pipe.JoinInputs(), true); err != nil {
		return nil, nil, openTopicError(doc, err)
	}
	events, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &input.Stream)
	if err != nil {
		return nil, nil, openTopicError(doc, err)
	}
	defer events.Close()
	info, err := events.Info(ctx)
	if err != nil {
		return nil, nil, err
	}
	lookups, schema, err := pipe.ResolveJoins(&lookup.Resolver{Events: tables.InputOf(ctx, events, info), Job: input, Open: func(name string) (lookup.Input, error) {
		table, _, err := tables.OpenInput(ctx, svc.cfg.Source, name)
		return table, err
	}})
	if err != nil {
		return nil, nil, rows.Located(err)
	}
	fields := schema.Fields()
	if rows.Label != "" {
		fields = slices.DeleteFunc(fields, func(f arrow.Field) bool { return f.Name == rows.Label })
		fields = append(fields, arrow.Field{Name: rows.Label, Type: rows.Function.Type(), Nullable: true})
	}
	topic, err := scratch.Create(ctx, rows.Name, info.Partitions, arrow.NewSchema(fields, nil))
	return topic, lookups, err
}

// waitForPipeToFinish waits until a pipe with until_end has written all its rows. It returns notes on the rows that the pipe left
// out, and on the labels without effect.
func (svc *Service) waitForPipeToFinish(ctx context.Context, name string) (notes []string, err error) {
	var now wire.PipeStatus
	err = svc.waitUntil(ctx, func() (done bool, err error) {
		now, err = svc.pipeStatus(ctx, name)
		if err == nil && (now.State == tidemill.JobFailed || now.State == tidemill.JobPaused || now.State == tidemill.JobCancelled) {
			err = fmt.Errorf("pipe %s is %s, and the job was not started: %s: %w", name, now.State, now.Reason, tidemill.ErrConflict)
		}
		return now.State == tidemill.JobFinished, err
	})
	for _, text := range wire.DescribeOmittedRows(now.LeftOut) {
		notes = append(notes, fmt.Sprintf("pipe %s left out %s", name, text))
	}
	if err == nil && now.Written == 0 && len(notes) > 0 {
		err = tidemill.Invalid("no row has a final label: %s", "produce a longer history, shorten the interval, or submit without --until-end", strings.Join(notes, "; "))
	}
	if unused := wire.DescribeOddLabels(now.Odd); len(unused) > 0 {
		notes = append(notes, fmt.Sprintf("some labels in topic %s had no effect: %s", now.Labels, strings.Join(unused, ", ")))
	}
	return notes, err
}

// endPipeOfUnstartedJob ends the pipe of a job that did not start. It deletes the pipe and its topic unless they existed before; was is the earlier
// pipe of this name, or the zero value. If a job reads the topic by now, the pipe stays.
func (svc *Service) endPipeOfUnstartedJob(ctx context.Context, name string, was *wire.PipeStatus, hadTopic bool) error {
	svc.submits.Lock()
	defer svc.submits.Unlock()
	ctx, stop := contextIgnoringCancel(ctx)
	defer stop()
	all, err := jobrecord.ReadAll(ctx, svc.cfg.Records)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(a tidemill.Assignment) bool { return a.Spec.Stream.Topic == name && !tidemill.JobOver(a.State) }) {
		return nil
	}
	state, reason := tidemill.JobCancelled, "its job was not started"
	if tidemill.JobOver(was.State) {
		state, reason = was.State, was.Reason
	}
	// ErrInvalid means that the pipe has already ended
	if err := svc.cfg.Pipes.Set(ctx, name, state, reason); err != nil && !errors.Is(err, tidemill.ErrInvalid) {
		return err
	}
	if was.Name == "" {
		if _, err := svc.deletePipe(ctx, name, false); err != nil {
			return err
		}
	}
	if hadTopic {
		return nil
	}
	return svc.cfg.Source.Delete(ctx, name)
}

// submitRivalOnJoinedTopic starts a rival that trains on the topic of its model's pipe. Both then see the same rows, and no second pipe is needed.
func (svc *Service) submitRivalOnJoinedTopic(ctx context.Context, s *jobs.Submission, doc *spec.Document, rows *sql.Rows) (jobs.SubmitStatus, error) {
	topic := joinedTopicOfModel(doc, rows, s.RivalOf)
	host, err := svc.pipeStatus(ctx, topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		j := &openedJob{svc: svc, doc: doc, submitOptions: submitOptions{rivalOf: s.RivalOf}}
		if err := j.findModelToCompeteWith(ctx); err != nil {
			return jobs.SubmitStatus{}, err
		}
		return jobs.SubmitStatus{}, tidemill.Invalid("the labels of this statement come later, and model %q has no pipe %s that joins them",
			fmt.Sprintf("select the label %s FROM %q, as that model does", j.host.Label.Column, j.host.Stream.Topic), s.RivalOf, topic)
	}
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	own, theirs, err := requestedAndExistingLabelJoin(rows, &host, s.File)
	if err != nil {
		return jobs.SubmitStatus{}, err
	}
	for _, join := range own.joins {
		if !slices.Contains(theirs.joins, join) {
			return jobs.SubmitStatus{}, tidemill.Invalid("a rival trains on the rows of model %q, and this statement has a join or a subquery that the model's lacks",
				"use only the joins that `tidemill job "+topic+" --sql` prints, or submit it as a model of its own", s.RivalOf)
		}
	}
	own.joins = theirs.joins
	if !reflect.DeepEqual(own, theirs) {
		return jobs.SubmitStatus{}, tidemill.Invalid("a rival predicts the same label on the same rows as model %q, and this statement joins rows and labels differently",
			"give it the same FROM, EXISTS, labels.silence, stream.from, stream.offsets and time.max_out_of_order; `tidemill job "+topic+" --sql` prints them", s.RivalOf)
	}
	doc.Change(func(d *tidemill.Spec) { d.Stream.Topic = topic })
	st, err := svc.submit(ctx, doc, s)
	st.Notes = append(st.Notes, fmt.Sprintf("it trains on topic %s, which the pipe of model %s fills", topic, s.RivalOf))
	return st, err
}

// joinedTopicOfModel returns the name of the topic of joined rows and labels for the model named by the argument host. It
// replaces the model's name in the topic name that the SQL statement implies.
func joinedTopicOfModel(doc *spec.Document, rows *sql.Rows, host string) string {
	return host + strings.TrimPrefix(rows.Name, doc.Spec.Model)
}

// labelJoinSpec is a normalized description of a pipe that joins rows and labels. It omits the pipe's name and the statement's
// formatting, so two joins can be compared.
type labelJoinSpec struct {
	labels              string   // canonical text of the row selection and the label definitions
	joins               []string // canonical text of each join with a table or a stream
	stream              tidemill.StreamSpec
	silence, outOfOrder time.Duration // values of labels.silence and time.max_out_of_order
}

// requestedAndExistingLabelJoin returns the join that a statement requests, and the join of an existing pipe.
func requestedAndExistingLabelJoin(rows *sql.Rows, pipe *wire.PipeStatus, file string) (own, theirs labelJoinSpec, err error) {
	stmt, err := sql.TranslatePipe([]byte(rows.SQL), file)
	if err == nil {
		own, err = parseLabelJoin(stmt)
	}
	if err != nil {
		return own, theirs, rows.Located(err)
	}
	if stmt, err = sql.TranslateStoredPipe(pipe.SQL, pipe.Name); err == nil {
		theirs, err = parseLabelJoin(stmt)
	}
	return own, theirs, err
}

func parseLabelJoin(stmt *sql.Pipe) (labelJoinSpec, error) {
	doc, err := stmt.Parse()
	if err != nil {
		return labelJoinSpec{}, err
	}
	s := doc.Spec
	labels := fmt.Sprintf("%q %q %q", s.Stream.Topic, s.Where, stmt.Qualify)
	for _, item := range stmt.Items {
		if l := item.Later; l != nil { // column names are case-insensitive
			labels += fmt.Sprintf(" %q %v %#v ", l.Topic, l.Window(""), l.Query) + strings.ToLower(fmt.Sprintf("%q", []string{item.Name, l.Key, l.Time, l.RowKey, l.RowTime}))
		}
	}
	var joins []string
	for i := range stmt.Joins {
		text, err := json.Marshal(stmt.Joins[i].Lookup)
		if err != nil {
			return labelJoinSpec{}, err
		}
		joins = append(joins, string(text))
	}
	slices.Sort(joins)
	return labelJoinSpec{labels, joins, s.Stream, stmt.Silence, s.Time.MaxOutOfOrder}, nil
}
