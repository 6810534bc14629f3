package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file finds the columns of a job's topic that pipes have joined from tables, so that replicas look them up.

// traceLookups sets Stream.Lookups. A job that infers its features leaves out the keys and times of the tables, which only repeat those of
// the events.
func (j *inferredJob) traceLookups(ctx context.Context) error {
	s, lookups := j.doc.Spec, j.lookups
	if lookups == nil {
		pipes, err := j.svc.listPipes(ctx)
		if err != nil {
			return err
		}
		lookups, j.sentColumns = route.FindLookups(&s.Stream, j.info.Schema, pipes)
	}
	if err := j.checkStatedJoins(lookups); err != nil || len(lookups) == 0 {
		return err
	}
	named := used.Columns(s)
	for i := range lookups {
		if err := j.checkJoinedColumns(&lookups[i], named); err != nil {
			return err
		}
	}
	j.doc.Change(func(s *tidemill.Spec) {
		s.Stream.Lookups = lookups
		for _, name := range lookup.NonFeatureColumns(lookups) {
			if len(s.Features) == 0 && !slices.Contains(named, name) && !slices.Contains(s.Ignore, name) {
				s.Ignore = append(s.Ignore, name)
			}
		}
	})
	return nil
}

// checkJoinedColumns refuses a label that would not wait for its rows, and a column that no request can know. named lists the columns
// that the job reads.
func (j *inferredJob) checkJoinedColumns(l *tidemill.Lookup, named []string) error {
	s := j.doc.Spec
	isUnbounded := l.Aggregate != nil && (l.Aggregate.Within == lookup.Ever || (l.Time == "" && !l.Current && !s.Train.UntilEnd))
	for _, c := range l.Columns {
		switch isLabel := c.Name == s.Label.Column; {
		case isLabel && isUnbounded:
			return tidemill.Invalid("label %s comes from a subquery without a time, so an event does not wait for its rows in topic %s",
				"bound their time, as in c.ts BETWEEN p.ts AND p.ts + INTERVAL '7' DAY; if they exist before the event, write "+l.Topic+" "+lookup.CurrentClause, c.Name, l.Topic)
		case !isLabel && c.Hindsight && slices.Contains(named, c.Name):
			return tidemill.Invalid("the job reads %s, which table %s fills in only when a row is replaced or ends, so no request can know it",
				"leave the column out", c.Name, l.Topic)
		}
	}
	return nil
}

// checkStatedJoins refuses a job file whose key joins differs from the look-ups of its topic. The job's record does not keep the key.
func (j *inferredJob) checkStatedJoins(lookups []tidemill.Lookup) error {
	s := j.doc.Spec
	stated, err := sql.ParseJoins(s.Joins, s.Time.Zone)
	if in, ok := errors.AsType[*tidemill.InputError](err); ok {
		in.Place = j.doc.Place("joins")
	}
	if err != nil || s.Joins == "" {
		return err
	}
	j.doc.Change(func(s *tidemill.Spec) { s.Joins = "" })
	for i := range stated[:min(len(stated), len(lookups))] {
		if l := &stated[i]; l.At == "" && !l.Current { // the pipe has chosen the times of a plain join
			l.Time, l.At, l.Current = lookups[i].Time, lookups[i].At, lookups[i].Current
			if l.Aggregate != nil && l.Time != "" {
				l.Aggregate.Within = lookup.Ever
			}
		}
	}
	if j.offline || strings.EqualFold(sql.FormatJoins("", stated), sql.FormatJoins("", lookups)) {
		return nil
	}
	return &tidemill.InputError{
		Place:  j.doc.Place("joins"),
		What:   fmt.Sprintf("the rows of topic %s were not joined by this query", s.Stream.Topic),
		Remedy: "submit the query as a pipe, with INSERT INTO TOPIC before it, and read that topic; or remove the key joins",
	}
}

// joinsKey returns the value of the key joins for a job's file. It is "" if pipes have renamed a joined column, which the key cannot say.
func joinsKey(s *tidemill.Spec) string {
	if len(s.Stream.Lookups) == 0 {
		return ""
	}
	for _, l := range s.Stream.Lookups {
		isRenamed := func(c tidemill.LookupColumn) bool { return c.Name != strings.TrimSuffix(l.Name+"."+c.Column, ".") }
		if slices.ContainsFunc(l.Columns, isRenamed) {
			return ""
		}
	}
	events, _, _ := strings.Cut(s.Stream.Topic, sql.LabelJoinName(""))
	query := sql.FormatJoins(events, s.Stream.Lookups)
	if _, err := sql.ParseJoins(query, ""); err != nil { // the model is named like a table, or two pipes use one alias
		return ""
	}
	return query
}

// noteColumnsNotLookedUp lists the job's inputs that depend on a join, and that replicas cannot look up.
func (j *placedJob) noteColumnsNotLookedUp() string {
	read := used.Columns(j.doc.Spec)
	sent := slices.DeleteFunc(slices.Clone(j.sentColumns), func(name string) bool { return !slices.Contains(read, name) || name == j.doc.Spec.Label.Column })
	if len(sent) > 0 {
		return fmt.Sprintf("requests must send %s: replicas look a joined column up only if pipes copy it unchanged, with its key and its time", strings.Join(sent, ", "))
	}
	return ""
}

// keeper returns the record of the tables that models read.
func (svc *Service) keeper() *tables.Keeper {
	return &tables.Keeper{Records: svc.cfg.Records, Stream: svc.cfg.Source, CheckpointStore: svc.cfg.Bucket, Logger: svc.log}
}

// holdTables holds the tables that replicas read for a spec, until the model is deleted.
func (svc *Service) holdTables(ctx context.Context, model string, s *tidemill.Spec) error {
	lookups := s.Stream.Lookups
	if len(s.Stream.Pipes) > 0 {
		lookups = slices.Concat(lookups, s.Stream.Pipes[0].Lookups)
	}
	return svc.keeper().Register(ctx, model, lookups)
}

// holdTablesOfJob holds the tables of a new job, also for the model under whose name a rival may serve.
func (j *placedJob) holdTablesOfJob(ctx context.Context) error {
	err := j.svc.holdTables(ctx, j.a.Job, &j.a.Spec)
	if err == nil && j.rivalOf != "" {
		err = j.svc.holdTables(ctx, j.rivalOf, &j.a.Spec)
	}
	return err
}

// releaseTablesWithoutModel releases the tables of a job that has no version.
func (svc *Service) releaseTablesWithoutModel(ctx context.Context, job string) error {
	numbers, err := registry.ListVersions(ctx, svc.cfg.Bucket, job)
	if err != nil || len(numbers) > 0 {
		return err
	}
	return svc.keeper().Unregister(ctx, job)
}

// setImportLookups sets the look-ups of an imported version to those of its topic in this cluster.
func (svc *Service) setImportLookups(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) error {
	pipes, err := svc.listPipes(ctx)
	if lookups, _ := route.FindLookups(&s.Stream, schema, pipes); len(lookups) > 0 {
		s.Stream.Lookups = lookups
	}
	return err
}

// tableWait is how long a submit waits for a pipe that is still filling a table.
const tableWait = 2 * time.Minute

// awaitTables waits until the pipes that fill the joined topics of a statement have read their sources to the present end. Rows that reached a
// table later would count as arriving after the events.
func (svc *Service) awaitTables(ctx context.Context, statement []byte, file string) error {
	stmt, err := sql.TranslatePipe(statement, file)
	if err != nil || len(stmt.Joins) == 0 {
		return err
	}
	pipes, err := svc.listPipes(ctx)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, tableWait)
	defer cancel()
	for i := range pipes {
		p := &pipes[i]
		if !slices.ContainsFunc(stmt.Joins, func(j sql.Join) bool { return j.Topic == p.Into }) || p.Labels != "" || tidemill.JobOver(p.State) {
			continue
		}
		now, err := svc.awaitPipeAtEnd(limited, p)
		switch {
		case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
			return tidemill.Invalid("pipe %s is still filling table %s", "submit again once tidemill job "+p.Name+" shows that it is not behind", p.Name, p.Into)
		case err != nil:
			return fmt.Errorf("pipe %s, which fills table %s: %w", p.Name, p.Into, err)
		case now.State == tidemill.JobPaused:
			return tidemill.Invalid("pipe %s, which fills table %s, is paused, so the events that exist now would not see the rows that it writes later",
				"resume it with tidemill job "+p.Name+" resume, or cancel it", p.Name, p.Into)
		}
	}
	return nil
}

// awaitPipeAtEnd waits until a pipe has read the rows that its source holds now, or no longer runs.
func (svc *Service) awaitPipeAtEnd(ctx context.Context, p *wire.PipeStatus) (now wire.PipeStatus, err error) {
	info, err := source.SpecTopicInfo(ctx, svc.cfg.Source, &tidemill.StreamSpec{Topic: p.Topic, Kafka: p.Step.Kafka})
	if err != nil {
		return now, err
	}
	err = svc.waitUntil(ctx, func() (done bool, err error) {
		now, err = svc.pipeStatus(ctx, p.Name)
		return now.State != tidemill.JobRunning || now.Cut.Max(info.Next).Rows() == now.Cut.Rows(), err
	})
	return now, err
}
