package pipe

import (
	"context"
	"errors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// checkTopicIdentity returns an error if a topic is not the one that the pipe was submitted with.
func checkTopicIdentity(info *source.Info, identity string) error {
	if info.Identity != identity {
		return tidemill.Invalid("topic %q was deleted and made again", "submit the pipe again", info.Name)
	}
	return nil
}

// prepareResume checks that a failed pipe can run again, and keeps the stream from dropping the rows that it has not read.
func (t *Pipes) prepareResume(ctx context.Context, rec *Record) error {
	if rec.Zeros != nil {
		return tidemill.Invalid("it belongs to a job with series.missing", "submit that job again")
	}
	stmt, err := sql.TranslateStoredPipe(rec.SQL, rec.Name)
	if err != nil {
		return err
	}
	// pipes submitted since the failure may form a cycle with this one
	if err := (&submission{pipes: t, stmt: stmt, rec: rec}).checkCycle(ctx); err != nil {
		return err
	}
	others := map[*tidemill.StreamSpec]string{{Topic: rec.Fills.Topic}: rec.Fills.Identity}
	if l := rec.Reads.Labels; l != nil {
		others[l.stream()] = l.Identity
	}
	for name, table := range rec.Reads.Tables {
		others[&tidemill.StreamSpec{Topic: name}] = table.Identity
	}
	check := func(topic source.Topic, identity string) error {
		info, err := topic.Info(ctx)
		if err != nil {
			return err
		}
		return checkTopicIdentity(&info, identity)
	}
	for spec, identity := range others {
		topic, err := source.OpenSpecTopic(ctx, t.cfg.Source, spec)
		if err != nil {
			return err
		}
		err = check(topic, identity)
		topic.Close()
		if err != nil {
			return err
		}
	}
	from, err := source.OpenSpecTopic(ctx, t.cfg.Source, &rec.Reads.Stream)
	if err != nil {
		return err
	}
	defer from.Close()
	if err := check(from, rec.Reads.Identity); err != nil {
		return err
	}
	if err := t.holdTables(ctx, rec); err != nil {
		return err
	}
	if err := from.Retain(ctx, rec.Name, rec.Cut); !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	return nil // the pipe skips the rows that were dropped, and records an event
}
