package jobrecord

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Event is an entry in a job's history.
type Event struct {
	At time.Time `json:"at"`
	// Kind is the type of event, such as submitted, generation, running, paused, finished, failed, cancelled,
	// savepoint, snapshot, version, champion or room.
	Kind string `json:"kind"`
	What string `json:"what"`
}

// keptEvents is the number of events that are retained per job.
const keptEvents = 200

func eventChain(b *blob.Bucket, job string) (*snapshot.Chain, error) {
	if err := snapshot.CheckName("job", job); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "jobs/"+job+"/event/", ".json"), nil
}

// AppendEvent appends an event to a job's history.
func AppendEvent(ctx context.Context, b *blob.Bucket, job, kind, what string) error {
	return appendEvent(ctx, b, job, Event{time.Now(), kind, what})
}

func appendEvent(ctx context.Context, b *blob.Bucket, job string, e Event) error {
	chain, err := eventChain(b, job)
	if err != nil {
		return err
	}
	e.At = e.At.Round(0).UTC()
	record, err := snapshot.EncodeChecksummed(&e)
	if err != nil {
		return err
	}
	for {
		last, _, err := chain.Last(ctx)
		if err != nil {
			return err
		}
		if err = chain.AppendUnique(ctx, last+1, record); errors.Is(err, tidemill.ErrExists) {
			continue // another writer took this event number first
		}
		if old := last + 1 - keptEvents; err == nil && old > 0 {
			err = chain.DeleteUpTo(ctx, old)
		}
		return err
	}
}

// LogAndAppendEvent logs an event of a job, and appends it to the job's history on a best-effort basis.
func LogAndAppendEvent(ctx context.Context, log *slog.Logger, b *blob.Bucket, job, kind, what string) {
	LogAndAppendEventAt(ctx, log, b, job, Event{time.Now(), kind, what})
}

// LogAndAppendEventAt is like LogAndAppendEvent, for an event with its own time.
func LogAndAppendEventAt(ctx context.Context, log *slog.Logger, b *blob.Bucket, job string, e Event) {
	log.Info("job: "+e.Kind, "job", job, "what", e.What)
	if err := appendEvent(ctx, b, job, e); err != nil && ctx.Err() == nil {
		log.Debug("an event of a job was not stored", "job", job, "err", err)
	}
}

// Events returns a job's stored events, oldest first.
func Events(ctx context.Context, b *blob.Bucket, job string) ([]Event, error) {
	chain, err := eventChain(b, job)
	if err != nil {
		return nil, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var out []Event
	for _, n := range numbers {
		var e Event
		data, err := chain.Read(ctx, n)
		if err == nil {
			err = snapshot.DecodeChecksummed(data, &e)
		}
		switch {
		case err == nil:
			out = append(out, e)
		case !retry.IsDataLoss(err): // skip an event that is damaged, or was just deleted for its age
			return nil, err
		}
	}
	return out, nil
}
