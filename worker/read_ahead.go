package worker

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// readAhead buffers the rows of a partition that were read but not yet used.
type readAhead struct {
	reader source.Reader
	cancel context.CancelFunc
	pieces chan blockReadResult
	limit  int64          // maximum number of offsets to buffer
	have   []*rowBlock    // buffered blocks: contiguous, oldest first
	free   chan *rowBlock // used blocks whose buffers can be reused
	at     int64          // offset of the first row that readAhead.next has not returned yet
	end    int64          // last known end offset of the log
	err    error
}

type blockReadResult struct {
	*rowBlock // the rows that were read; nil after an error
	end       int64
	err       error
}

// pieceRows is the number of rows that are read at a time, unless a batch is larger. It is large enough to amortize the
// fixed cost per column.
const pieceRows = 2048

// totalReadAhead is the number of rows that all of a job's partitions on this worker buffer together. Each partition
// may buffer at least two batches regardless.
const totalReadAhead = 1 << 19

// newReadAhead starts to read ahead from the given offset, by at most a few thousand rows. The argument end is the end
// offset that the topic reports; it is needed because the contents of a round must not depend on how many rows this
// worker has received so far. The argument inputs describes the model inputs to precompute for the rows. If this worker
// has very many of the job's partitions, each reads less far ahead.
func newReadAhead(ctx context.Context, reader source.Reader, inputs precomputePlan, partitions int, step, at, end int64) *readAhead {
	ctx, cancel := context.WithCancel(ctx)
	if _, heard := reader.Buffered(); heard > end {
		end = heard
	}
	ahead, queued := max(4*step, 4096), 1
	if share := int64(totalReadAhead / max(1, partitions)); share < ahead {
		ahead, queued = max(2*step, share), 0
	}
	r := &readAhead{
		reader: reader, cancel: cancel, pieces: make(chan blockReadResult, queued), limit: ahead, free: make(chan *rowBlock, 8), at: at, end: end,
	}
	most := int(max(step, min(pieceRows, ahead/2)))
	if queued == 0 && int64(most) == step {
		inputs.plan = nil // a block would serve only one batch, which has its own input buffers
	}
	if inputs.samples {
		most = pieceRows
	}
	go func() {
		defer close(r.pieces)
		defer reader.Close()
		var ws *feature.Workspace
		if inputs.plan != nil {
			ws = inputs.plan.NewWorkspace()
		}
		for {
			b, err := reader.Next(ctx, most)
			_, end := reader.Buffered()
			p := blockReadResult{end: end, err: err}
			if err == nil {
				select {
				case p.rowBlock = <-r.free:
				default:
					p.rowBlock = new(rowBlock)
				}
				p.Batch, p.refs = b, 1
				p.precomputeInputs(inputs, ws)
			}
			select {
			case r.pieces <- p:
			case <-ctx.Done():
				if err == nil {
					b.Rows.Release()
				}
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return r
}

func (r *readAhead) addResult(p blockReadResult) {
	switch {
	case p.rowBlock == nil && p.err == nil: // the reading goroutine has ended
		if r.err == nil {
			r.err = context.Canceled
		}
	case p.err != nil:
		r.err = p.err
	default:
		r.have = append(r.have, p.rowBlock)
		r.end = max(r.end, p.end, p.Range.Next)
	}
}

// resultChannel returns the channel that delivers newly read rows, or nil if the buffer is full. The buffer holds several
// batches, so a full buffer always contains a batch that is offered or granted.
func (r *readAhead) resultChannel() <-chan blockReadResult {
	if n := len(r.have); n > 0 && r.have[n-1].Range.Next-r.have[0].Range.First >= r.limit {
		return nil
	}
	return r.pieces
}

// logEndOffset returns the last known end offset of the log.
func (r *readAhead) logEndOffset() (int64, error) {
	for r.err == nil {
		select {
		case p := <-r.resultChannel():
			r.addResult(p)
			continue
		default:
		}
		break
	}
	return r.end, r.err
}

// isRangeBuffered reports whether the rows up to the end of rng are buffered.
func (r *readAhead) isRangeBuffered(rng tidemill.Range) bool {
	n := len(r.have)
	return n > 0 && r.have[n-1].Range.Next >= rng.Next
}

// next waits for the rows of rng and appends them to parts. rng must directly follow the previous range. The caller
// must call drop for the block of each part.
func (r *readAhead) next(ctx context.Context, parts []rowBlockSlice, rng tidemill.Range) ([]rowBlockSlice, error) {
	for !r.isRangeBuffered(rng) {
		select {
		case p := <-r.pieces:
			r.addResult(p)
			if r.err != nil {
				return parts, r.err
			}
		case <-ctx.Done():
			return parts, ctx.Err()
		}
	}
	at := rng.First
	for at < rng.Next {
		b := r.have[0]
		if b.Range.First > at {
			return parts, fmt.Errorf("rows %v begin after offset %d: %w", b.Range, at, tidemill.ErrCorrupt)
		}
		p := rowBlockSlice{rowBlock: b, rng: tidemill.Range{First: at, Next: min(b.Range.Next, rng.Next)}}
		p.lo, p.hi = int(p.rng.First-b.Range.First), int(p.rng.Next-b.Range.First)
		b.refs++
		parts = append(parts, p)
		at = p.rng.Next
		if at == b.Range.Next {
			r.have[0] = nil
			r.have = r.have[1:]
			r.releaseBlock(b)
		}
	}
	r.at = rng.Next
	return parts, nil
}

// releaseBlock releases one reference to b. After the last reference, the rows are released and the block is recycled.
func (r *readAhead) releaseBlock(b *rowBlock) {
	if b.refs--; b.refs > 0 {
		return
	}
	b.Rows.Release()
	b.Batch = tidemill.Batch{}
	select {
	case r.free <- b:
	default:
	}
}

func (r *readAhead) close() {
	r.cancel()
	for p := range r.pieces {
		if p.rowBlock != nil {
			p.Rows.Release()
		}
	}
	for _, b := range r.have {
		r.releaseBlock(b)
	}
	r.have = nil
}
