package pipe

import (
	"context"
	"errors"
	"log/slog"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Preview runs a statement in this process, without a cluster or its models, up to the present end of its input. It returns the status
// of the finished pipe, and the notes of its submit. Like any pipe, it creates its target in stream and retains rows there.
func Preview(ctx context.Context, stream source.Stream, statement []byte, file string) (st wire.PipeStatus, notes []string, err error) {
	records, err := lease.NewMem(lease.Options{})
	if err != nil {
		return st, nil, err
	}
	defer records.Close()
	sessions, err := lease.NewMem(lease.Options{TTL: leaseTTL})
	if err != nil {
		return st, nil, err
	}
	defer sessions.Close()
	bucket, err := snapshot.OpenBucket(ctx, "mem://")
	if err != nil {
		return st, nil, err
	}
	defer bucket.Close()
	t := New(Config{Member: tidemill.Member{ID: "preview"}, Records: records, Sessions: sessions, Bucket: bucket, Source: stream, Logger: slog.New(slog.DiscardHandler)})
	t.statuses.Store(new([]wire.PipeStatus)) // there are no other pipes to wait for
	st, notes, err = t.Submit(ctx, &wire.PipeOrder{SQL: statement, File: file, UntilEnd: true}, func(context.Context, string) error { return nil })
	if err != nil {
		return st, nil, err
	}
	rec, _, err := t.readRecord(ctx, st.Name)
	if err != nil {
		return st, nil, err
	}
	(&pipeRunner{t: t, rec: rec, log: t.log}).acquireLeaseAndRun(ctx)
	st, err = t.Get(ctx, st.Name)
	switch {
	case err != nil || st.State == tidemill.JobFinished:
		return st, notes, err
	case st.State == tidemill.JobRunning:
		return st, nil, errors.New("the pipe was interrupted")
	}
	return st, nil, &tidemill.InputError{What: st.Reason}
}
