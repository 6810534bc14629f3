package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
)

// This file reads the files of a backup and checks them. Restore and Verify both use it, so they accept the same
// backups.

func isCorruptionError(err error) bool { return errors.Is(err, tidemill.ErrCorrupt) }

// openFile opens a file that a backup refers to. A missing file counts as damage.
func openFile(ctx context.Context, b *blob.Bucket, name string) (*download.Reader, error) {
	in, err := download.Open(ctx, b, name)
	if gcerrors.Code(err) == gcerrors.NotFound {
		return nil, fmt.Errorf("the backup is %w: its file %s is missing: restore another time, or take a new backup", tidemill.ErrCorrupt, name)
	}
	return in, snapshot.WrapStoreError("read", name, err)
}

// readAndVerifyStoreFile passes a backed-up store file to read, which must consume all of it, and then verifies its checksum.
func readAndVerifyStoreFile(ctx context.Context, b *blob.Bucket, name string, f StoreFile, read func(io.Reader) error) error {
	file := f.backupPath(name)
	in, err := openFile(ctx, b, file)
	if err != nil {
		return err
	}
	defer in.Close()
	h := xxh3.New()
	if err := read(io.TeeReader(in, h)); err != nil {
		return err
	}
	if f.Sum != "" && checksum(h) != f.Sum {
		return corruptFileError(file, errors.New("its checksum does not match"))
	}
	return nil
}

func checksum(h *xxh3.Hasher) string { return fmt.Sprintf("%016x", h.Sum64()) }

// segmentMessageRange is the part of a segment file that one backup needs: the messages with sequence numbers [from, to).
type segmentMessageRange struct {
	Segment
	from, to uint64
}

// segmentRanges returns the partition's segments in order.
func (s *Stream) segmentRanges() iter.Seq[segmentMessageRange] {
	return func(yield func(segmentMessageRange) bool) {
		from := max(s.First, 1)
		for _, g := range s.Segments {
			if !yield(segmentMessageRange{g, from, min(g.Next, s.Next)}) {
				return
			}
			from = g.Next
		}
	}
}

// checkSegmentsReachPartitionEnd returns an error if the partition's segments end before the partition does.
func (s *Stream) checkSegmentsReachPartitionEnd() error {
	end := max(s.First, 1)
	if n := len(s.Segments); n > 0 {
		end = s.Segments[n-1].Next
	}
	if end < s.Next {
		return fmt.Errorf("the backup is %w: it lacks the messages %d to %d of %s", tidemill.ErrCorrupt, end, s.Next-1, s.Config.Name)
	}
	return nil
}

// read calls f with each message of the piece, and returns the span of rows in them. Messages that the cluster itself
// had lost do not count as a gap, because jobs skip their rows both before and after a restore.
func (p segmentMessageRange) read(ctx context.Context, b *blob.Bucket, f func(streamMessage) error) (rows offsetRange, err error) {
	in, err := openFile(ctx, b, p.Name)
	if err != nil {
		return rows, err
	}
	defer in.Close()
	next := p.from
	err = readSegment(in, p.Segment, func(m streamMessage) error {
		if m.seq < p.from {
			return nil
		}
		if m.seq < next {
			return corruptFileError(p.Name, fmt.Errorf("message %d follows message %d", m.seq, next-1))
		}
		at := rowOffsetsOfMessage(m.data)
		at.afterGap = m.seq > next && next < p.to && p.Lost == 0
		next = m.seq + 1
		if m.seq >= p.to {
			if at.afterGap {
				rows = offsetRange{first: at.first, next: at.first, known: at.known, afterGap: true}
			}
			return nil
		}
		rows = rows.concat(at)
		return f(m)
	})
	if in.Err() != nil { // the decoder takes any failed read for damage
		return rows, snapshot.WrapStoreError("read", p.Name, in.Err())
	}
	return rows, err
}
