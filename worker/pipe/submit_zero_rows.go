package pipe

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// submitZeroRows starts the pipe that copies a job's topic and adds its rows of 0. Jobs with the same topic and definition
// share the pipe, which then reads to the topic's current end again before it reports that it is ready.
func (t *Pipes) submitZeroRows(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (wire.PipeStatus, error) {
	job := o.ZerosOf
	from, err := source.OpenSpecTopic(ctx, t.cfg.Source, &job.Stream)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	defer from.Close()
	info, err := from.Info(ctx)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	def := zerofill.DefinitionOf(job)
	for n := 1; ; n++ {
		name := zerofill.TopicName(job.Stream.Topic, n)
		if err := errors.Join(snapshot.CheckName("pipe", name), source.CheckName("topic", name)); err != nil {
			return wire.PipeStatus{}, err
		}
		was, _, err := t.readRecord(ctx, name)
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return wire.PipeStatus{}, err
		}
		identity, err := t.topicIdentity(ctx, name)
		if err != nil {
			return wire.PipeStatus{}, err
		}
		switch {
		case was == nil && identity == "":
			if err := free(ctx, name); err != nil {
				return wire.PipeStatus{}, err
			}
			return t.createZeroRows(ctx, name, o, from, &info)
		case was == nil || was.Zeros == nil || (was.Zeros.Definition.RepeatsLastRow && o.InputsChange):
		case was.Zeros.Definition.Serves(&def) && was.Reads.Identity == info.Identity && was.Fills.Identity == identity:
			return t.restartZeroRows(ctx, name, o.UntilEnd)
		}
	}
}

// topicIdentity returns the identity of a topic, or "" if there is no such topic.
func (t *Pipes) topicIdentity(ctx context.Context, name string) (string, error) {
	topic, err := t.cfg.Source.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return info.Identity, err
}

// restartZeroRows makes an existing pipe run, under a new lineage.
func (t *Pipes) restartZeroRows(ctx context.Context, name string, untilEnd bool) (st wire.PipeStatus, err error) {
	err = t.updateRecord(ctx, name, func(rec *Record) error {
		rec.Lineage, rec.State, rec.Reason = rand.Text(), tidemill.JobRunning, ""
		rec.Zeros.Ready, rec.Zeros.CloseAll = false, untilEnd
		st = statusOf(rec, nil)
		return nil
	})
	return st, err
}

// createZeroRows creates a pipe and its topic.
func (t *Pipes) createZeroRows(ctx context.Context, name string, o *wire.PipeOrder, from source.Topic, info *source.Info) (_ wire.PipeStatus, err error) {
	job := o.ZerosOf
	schema, err := model.EncodeSchema(info.Schema)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	def, rows := zerofill.DefinitionOf(job), "the rows"
	if def.Sum {
		rows = "the sums of the rows"
	}
	filledSchema, err := model.EncodeSchema(def.Schema(info.Schema))
	if err != nil {
		return wire.PipeStatus{}, err
	}
	begin := info.First.Clone()
	rec := &Record{
		Format: Format, Name: name, Lineage: rand.Text(), Submitted: time.Now().Round(0).UTC(), State: tidemill.JobRunning, Cut: begin,
		SQL:   fmt.Sprintf("-- series.missing of job %s: %s of topic %s, and a row of 0 for each step in which a series has none", job.Model, rows, info.Name),
		Reads: Reads{Stream: tidemill.StreamSpec{Topic: job.Stream.Topic, Kafka: job.Stream.Kafka, Offsets: begin}, Schema: schema, Identity: info.Identity},
		Fills: Fills{Topic: name, Schema: filledSchema, Partitions: 1},
		Zeros: &zeroFillState{
			Definition: def, CloseAll: o.UntilEnd,
			Round: zeroFillRound{Held: begin, From: begin, To: begin, Progress: zerofill.Start()},
		},
	}
	for _, f := range info.Schema.Fields() {
		rec.Select = append(rec.Select, Item{Name: f.Name, Column: f.Name})
	}
	// ignore cancellation, so that it is certain what there is to undo
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer stop()
	into, err := t.cfg.Source.Create(ctx, name, 1, def.Schema(info.Schema))
	if err != nil {
		return wire.PipeStatus{}, err
	}
	defer into.Close()
	defer func() {
		if err != nil {
			(&submission{pipes: t, rec: rec, createdTarget: true, retainedRows: true}).undo(ctx)
		}
	}()
	filled, err := into.Info(ctx)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	rec.Fills.Identity = filled.Identity
	value, err := json.Marshal(rec)
	if err != nil {
		return wire.PipeStatus{}, err
	}
	if err := from.Retain(ctx, name, begin); err != nil {
		return wire.PipeStatus{}, err
	}
	if _, err := t.cfg.Records.Create(ctx, recordKey(name), value); err != nil {
		return wire.PipeStatus{}, err
	}
	t.logEvent(name, "submitted", fmt.Sprintf("reads topic %s from %v and adds rows of 0", info.Name, begin))
	st := statusOf(rec, nil)
	st.Zeros.Created = true
	return st, nil
}
