package worker

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// partitionReader is a loop's reader of a partition's log. If only the shard map changes, the next loop takes it over, so that
// training pauses no longer than the handover requires.
type partitionReader struct {
	topic  source.Topic       // the partition's topic; nil for a lane
	lane   *laneReader        // the lane's reader; nil for a plain partition
	cancel context.CancelFunc // cancels the reader's context
	rows   *readAhead
}

// close stops reading. r may be nil.
func (r *partitionReader) close() {
	if r == nil {
		return
	}
	if r.rows != nil {
		r.rows.close()
	}
	if r.cancel != nil {
		r.cancel()
	}
	if r.topic != nil {
		r.topic.Close()
	}
}

// seekToResumeOffset positions the loop's reader at the offset from which the core resumes training.
func (o *trainingLoop) seekToResumeOffset(ctx context.Context) error {
	in, from := o.reader, o.core.Next()
	if in.rows != nil {
		if in.rows.at == from {
			return nil // the reader is already at that offset
		}
		in.rows.close()
		in.cancel()
		in.rows = nil
	}
	if o.log != nil {
		fetcher, err := o.log.open(ctx)
		if err != nil {
			return err
		}
		in.lane, in.cancel = newLaneReader(o.log, fetcher, o.partition, from, o.m), func() {}
		in.rows = newReadAhead(context.WithoutCancel(ctx), in.lane, o.batch.early, o.partitions, o.step, from, from)
		return nil
	}
	info, err := o.survey.info(ctx, o.origin.Topic, in.topic, func(i *source.Info) bool {
		return o.origin.Partition < len(i.Next) && from <= i.Next[o.origin.Partition]
	})
	if err != nil {
		return err
	}
	if o.origin.Partition >= len(info.Next) {
		return fmt.Errorf("partition %d of topic %q is not visible to this worker yet: %w", o.origin.Partition, o.origin.Topic, tidemill.ErrNotReady)
	}
	end := info.Next[o.origin.Partition]
	if from > end {
		return fmt.Errorf("the log of topic %q partition %d ends at %d, before the job's offset %d: rows were lost: %w",
			o.origin.Topic, o.origin.Partition, end, from, tidemill.ErrCorrupt)
	}
	// The reader must outlive this loop, so it gets its own context. ctx can cancel it only while it is being opened.
	rctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	reader, err := in.topic.Reader(rctx, o.origin.Partition, from)
	if !stop() && err == nil {
		reader.Close()
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		return err
	}
	in.cancel = cancel
	source.AllowReuse(reader)
	reader = &reopeningReader{Reader: reader, topic: in.topic, partition: o.origin.Partition, log: o.w.cfg.Logger.With("job", o.job)}
	in.rows = newReadAhead(rctx, reader, o.batch.early, o.partitions, o.step, from, end)
	return nil
}

// reopeningReader is a source.Reader that opens its partition again after a transient error, at the same position.
type reopeningReader struct {
	source.Reader
	topic     source.Topic
	partition int
	log       *slog.Logger
}

// Next implements source.Reader. ctx also bounds the life of a reader that it opens.
func (r *reopeningReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	at := r.Position()
	b, err := r.Reader.Next(ctx, most)
	for wait := (retry.Backoff{First: retryFirst, Most: retryMax}); err != nil && wire.IsTransient(err) && wait.Wait(ctx); {
		r.log.Warn("will try again", "what", "read a partition", "partition", r.partition, "err", err)
		var next source.Reader
		if next, err = r.topic.Reader(ctx, r.partition, at); err == nil {
			r.Close()
			r.Reader = next
			source.AllowReuse(next)
			b, err = next.Next(ctx, most)
		}
	}
	return b, err
}
