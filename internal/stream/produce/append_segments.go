package produce

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// This file appends large inputs as segments. Whatever a segment cannot take goes into ordinary messages, under the same keys.

const (
	// maxGroupSegments limits the memory for a group to that many full segments, however many partitions there are.
	maxGroupSegments = 4
	// segmentsAtOnce is the number of partitions whose segments are stored in parallel.
	segmentsAtOnce = 16
	// pauseAfterRefusal is the time for which no segment is written after one was refused.
	pauseAfterRefusal = 10 * time.Second
)

// A chunkGroup collects the consecutive chunks that become one segment in each partition. The zero value is empty.
type chunkGroup struct {
	chunks  []file.Chunk // retained, and in the topic's schema
	deal    partitioner
	bytes   int
	refused time.Time // time at which the stream last refused a segment
	// isSpoolAsTopic is true once the topic has taken rows of the current input just as the spool has them.
	isSpoolAsTopic bool
}

// segmentAppender returns the topic if the next rows may go into segments, or nil.
func (r *runner) segmentAppender() segment.Appender {
	a, ok := r.topic.(segment.Appender)
	isPaced := r.cfg.Rate > 0 || r.cfg.hasBatchLimit || (r.in.pipe && !r.cfg.IsAtHand)
	isSmall := !r.in.pipe && r.in.size < segment.MinBytes/8 // even if the file is compressed
	if !ok || isPaced || isSmall || a.IncomingFolder() == "" || time.Since(r.group.refused) < pauseAfterRefusal {
		return nil
	}
	return a
}

// appendOrCollect appends the rows of c that the topic lacks, or keeps them until flushGroup.
func (r *runner) appendOrCollect(ctx context.Context, deal partitioner, c file.Chunk) error {
	fit, ok := r.fitForSegment(c)
	g := &r.group
	if !ok || (len(g.chunks) > 0 && g.chunks[0].Rows.Schema() != fit.Schema()) {
		if err := r.flushGroup(ctx); err != nil {
			rows.ReleaseAll([]arrow.RecordBatch{fit})
			return err
		}
	}
	if !ok {
		return r.appendMissingRows(ctx, deal, c)
	}
	if deal.key >= 0 {
		deal.key = fit.Schema().FieldIndices(r.cfg.KeyColumn)[0]
	}
	c.Rows = fit
	if c.Origin != nil && (deal.n > 1 || !c.Origin.Holds(fit)) {
		c.Origin = nil
	}
	c.Sums = slices.Clone(c.Sums)
	g.chunks, g.deal, g.bytes = append(g.chunks, c), deal, g.bytes+rows.Size(fit)
	isFull := g.bytes >= segment.TargetBytes*min(deal.n, maxGroupSegments)
	if c.Origin != nil { // the spool has decided where the segment ends
		isFull = c.Origin.Index == len(c.Origin.File.Contents)-1
	}
	if isFull {
		return r.flushGroup(ctx)
	}
	return ctx.Err()
}

// fitForSegment returns the rows of c in the topic's schema, if a segment can hold them. For other rows, an ordinary append has the answer.
func (r *runner) fitForSegment(c file.Chunk) (arrow.RecordBatch, bool) {
	isBegun := slices.ContainsFunc(r.from, func(m progressMark) bool { return m.row > c.First })
	if isBegun || r.segmentAppender() == nil {
		return nil, false
	}
	if r.fitter == nil || r.fitter.Schema() != r.info.Schema {
		r.fitter = rows.NewSchemaConverter(r.info.Schema, r.cfg.Read.Mem)
	}
	fit, err := r.fitter.Fit(c.Rows)
	if err != nil {
		return nil, false
	}
	if rows.CheckUTF8(fit) != nil || (r.cfg.KeyColumn != "" && !hasSameType(fit.Schema(), c.Rows.Schema(), r.cfg.KeyColumn)) {
		fit.Release()
		return nil, false
	}
	return fit, true
}

// hasSameType reports whether a column has the same type in two schemas, so that its values have the same hashes.
func hasSameType(a, b *arrow.Schema, column string) bool {
	return arrow.TypeEqual(a.Field(a.FieldIndices(column)[0]).Type, b.Field(b.FieldIndices(column)[0]).Type)
}

// flushGroup appends the collected chunks.
func (r *runner) flushGroup(ctx context.Context) error {
	g, seen := &r.group, r.seen
	defer func() {
		for _, c := range g.chunks {
			c.Rows.Release()
		}
		g.chunks, g.bytes, r.seen = nil, 0, seen
	}()
	var writers []*chunkWriter
	for _, c := range g.chunks {
		if w := r.newChunkWriter(g.deal, c); w != nil {
			writers = append(writers, w)
		}
	}
	if a := r.segmentAppender(); a != nil && g.bytes >= segment.MinBytes*g.deal.n && len(writers) > 0 {
		waiting, stopWaiting := r.waitingOnce()
		defer stopWaiting()
		for _, w := range writers {
			w.stamp()
			w.waiting = waiting
		}
		var all errgroup.Group
		var refused atomic.Bool
		all.SetLimit(segmentsAtOnce)
		for p := range g.deal.n {
			all.Go(func() error {
				err := r.appendSegment(ctx, a, writers, p)
				if errors.Is(err, errRefused) {
					refused.Store(true)
					return nil
				}
				return err
			})
		}
		if err := all.Wait(); err != nil {
			return err
		}
		if refused.Load() {
			g.refused = time.Now()
		}
	}
	for _, w := range writers { // chunk by chunk, because a job can free space only if all partitions advance
		err := r.verifyRowChecksums(w.c) // a concurrent run may have got here since the chunk was read
		if err == nil {
			err = w.run(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errRefused means that the rows of a segment have to be appended as ordinary messages, which also find the cause if it lasts.
var errRefused = errors.New("the segment was refused")

// appendSegment appends the rows that the writers have for partition p, and takes them from the writers. It leaves them if they are few.
func (r *runner) appendSegment(ctx context.Context, a segment.Appender, writers []*chunkWriter, p int) error {
	writers = slices.DeleteFunc(slices.Clone(writers), func(w *chunkWriter) bool { return len(w.byPart[p]) == 0 })
	if len(writers) == 0 || r.at[p].number < 0 {
		return nil
	}
	path := filepath.Join(a.IncomingFolder(), rand.Text())
	defer os.Remove(path)
	spooled := spooledFileOf(writers)
	contents, err := linkOrWriteSegment(path, spooled, writers, p)
	if err != nil {
		return errRefused
	}
	if contents.Size() < segment.MinBytes/2 {
		return nil
	}
	last := writers[len(writers)-1]
	end := r.progressMarkAfterRow(last.c, last.byPart[p][len(last.byPart[p])-1])
	if err := r.commitSegment(ctx, a, p, segmentFile{path, last.c.Rows.Schema(), contents, end}, last.waiting); err != nil {
		return err
	}
	if spooled != nil {
		r.group.isSpoolAsTopic = true
	}
	for _, w := range writers {
		w.byPart[p] = nil
	}
	return nil
}

// segmentFile describes a file in the incoming folder, whose rows bring a partition to the mark end.
type segmentFile struct {
	path     string
	schema   *arrow.Schema
	contents segment.Contents
	end      progressMark
}

// commitSegment appends a file to partition p. waiting may be nil.
func (r *runner) commitSegment(ctx context.Context, a segment.Appender, p int, f segmentFile, waiting func()) error {
	key := source.Key{Prefix: r.in.prefix, Number: f.end.number, After: r.at[p].number}
	stored, err := callWithTimeout(ctx, r.cfg.Timeout, waiting, func(ctx context.Context) (tidemill.Range, error) {
		stored, err := a.AppendSegment(ctx, p, f.path, f.schema, f.contents, key.String())
		if errors.Is(err, tidemill.ErrUnavailable) && r.hasLastKey(ctx, p, key) { // only the reply was lost
			return stored, nil
		}
		if err != nil {
			return stored, cmp.Or(ctx.Err(), errRefused)
		}
		return stored, nil
	})
	if err == nil {
		r.countAppend(p, f.contents.Rows(), stored.Next)
		r.at[p] = f.end
	}
	return err
}

// appendSpooledSegments appends the next segments of the spool without reading their rows, if the one before went into the topic as it was.
func (r *runner) appendSpooledSegments(ctx context.Context, rs file.Rows) error {
	part, isPart := rs.(*folder.Rows)
	a := r.segmentAppender()
	if !isPart || a == nil || !r.group.isSpoolAsTopic || len(r.group.chunks) > 0 {
		return nil
	}
	for {
		s, ok := file.PeekSegment(part.File)
		if !ok || !fitsUnchanged(s.Schema, r.info.Schema) || r.at[0].row != s.Next-s.File.Contents.Rows() {
			return nil
		}
		f := segmentFile{filepath.Join(a.IncomingFolder(), rand.Text()), r.info.Schema, s.File.Contents, r.progressMark(s.Next, s.LastSum)}
		if s.File.Contents.Size() < segment.MinBytes || s.File.Link(f.path) != nil {
			return nil //nolint:nilerr // the rows are then read, and written again
		}
		err := r.commitSegment(ctx, a, 0, f, r.cfg.Waiting)
		_ = os.Remove(f.path) // the stream's node removes what is left over
		if errors.Is(err, errRefused) {
			r.group.refused = time.Now()
			return nil
		} else if err != nil {
			return err
		}
		s.Skip()
		r.seen = s.Next
		r.reportProgress(rs)
	}
}

// fitsUnchanged reports whether rows of a schema have the columns of a topic, and no nulls that the topic refuses.
func fitsUnchanged(schema, topic *arrow.Schema) bool {
	return slices.EqualFunc(schema.Fields(), topic.Fields(), func(a, b arrow.Field) bool {
		return a.Name == b.Name && arrow.TypeEqual(a.Type, b.Type) && (b.Nullable || !a.Nullable)
	})
}

// hasLastKey reports whether key is known to be the last one of its prefix in partition p.
func (r *runner) hasLastKey(ctx context.Context, p int, key source.Key) bool {
	last, err := r.topic.LastKey(ctx, p, key.Prefix)
	return err == nil && last == key.StoredString()
}

// linkOrWriteSegment creates a file with the rows that the writers have for partition p. If spooled is not nil, it has these rows.
func linkOrWriteSegment(path string, spooled *segment.File, writers []*chunkWriter, p int) (segment.Contents, error) {
	if spooled != nil && spooled.Link(path) == nil {
		return spooled.Contents, nil
	}
	f, err := segment.Create(path)
	if err != nil {
		return nil, err
	}
	for _, w := range writers {
		err = w.forEachPiece(w.byPart[p], func(piece arrow.RecordBatch, idx []int) error {
			header, err := w.writeHeader(idx)
			if err != nil {
				return err
			}
			return f.Add(piece, header)
		})
		if err != nil {
			break
		}
	}
	return f.Contents, errors.Join(err, f.Close())
}

// spooledFileOf returns the file that has exactly the rows of the writers, or nil.
func spooledFileOf(writers []*chunkWriter) *segment.File {
	first := writers[0].c.Origin
	for i, w := range writers {
		o := w.c.Origin
		if o == nil || o.File != first.File || o.Index != i || len(o.File.Contents) != len(writers) || w.of > 0 || len(w.byPart[0]) != int(w.c.Rows.NumRows()) {
			return nil
		}
	}
	return first.File
}

// writeHeader returns the value of source.WriteHeader for the rows idx of the chunk, or "" if they need none.
func (w *chunkWriter) writeHeader(idx []int) (string, error) {
	if w.of == 0 {
		return "", nil
	}
	return source.EncodeWriteHeader(w.write(idx), int64(len(idx)))
}
