package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// copyPartition copies a partition's messages that the previous backup lacks. It also returns a range of offsets that starts at
// the partition's first row.
func (k *backupWriter) copyPartition(ctx context.Context, info *jetstream.StreamInfo) (s Stream, first offsetRange, err error) {
	s = Stream{Config: info.Config, Created: info.Created, First: info.State.FirstSeq, Next: info.State.LastSeq + 1}
	name := s.Config.Name
	if info.State.Msgs == 0 {
		return s, first, nil
	}
	if s.Segments, err = k.reusableSegments(ctx, &s); err != nil {
		return s, first, err
	}
	from := s.First
	if n := len(s.Segments); n > 0 {
		m, err := k.readMessage(ctx, name, s.First)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			err = errChanged
		}
		if err != nil {
			return s, first, err
		}
		from, first = s.Segments[n-1].Next, rowOffsetsOfMessage(m.Data)
	}
	if from >= s.Next {
		return s, first, nil
	}
	cons, err := k.js.OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from})
	if err != nil {
		return s, first, partitionReadError(name, err)
	}
	messages, err := cons.Messages(jetstream.PullMaxBytes(fetchBytes))
	if err != nil {
		return s, first, partitionReadError(name, err)
	}
	defer messages.Stop()
	for from < s.Next {
		g := Segment{Name: fmt.Sprintf("stream/%s/%09d/%020d", name, k.folder, from), Next: from}
		rows, err := k.writeSegment(ctx, &s, &g, messages)
		if err != nil {
			return s, first, err
		}
		if from == s.First {
			first = rows
		}
		s.Segments, from = append(s.Segments, g), g.Next
	}
	return s, first, nil
}

// partitionReadError converts the error of a failed request about a partition's stream.
func partitionReadError(stream string, err error) error {
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return errChanged
	}
	return fmt.Errorf("read %s: %w: %w", stream, tidemill.ErrUnavailable, err)
}

// readMessage reads one message of a stream. If the message does not exist, the error wraps jetstream.ErrMsgNotFound.
func (k *backupWriter) readMessage(ctx context.Context, name string, seq uint64) (m *jetstream.RawStreamMsg, err error) {
	stream, err := k.js.Stream(ctx, name)
	if err == nil {
		m, err = stream.GetMsg(ctx, seq)
	}
	if err != nil {
		return nil, partitionReadError(name, err)
	}
	return m, nil
}

// reusableSegments returns the segment files of the previous backup that hold the beginning of stream s. It returns none
// unless s still contains the last copied message. This guards against a data directory that was reverted to an older
// copy, where the same sequence numbers hold different rows.
func (k *backupWriter) reusableSegments(ctx context.Context, s *Stream) ([]Segment, error) {
	for _, old := range k.previous.Streams {
		if old.Config.Name != s.Config.Name || !old.Created.Equal(s.Created) || len(old.Segments) == 0 || old.First > s.First {
			continue
		}
		last := old.Segments[len(old.Segments)-1]
		if last.Next <= s.First || last.Next > s.Next {
			continue
		}
		m, err := k.readMessage(ctx, s.Config.Name, last.Next-1)
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Time.UnixNano() != last.Stored {
			continue
		}
		if err != nil {
			return nil, err
		}
		var shared []Segment
		for _, g := range old.Segments {
			if g.Next > s.First {
				shared = append(shared, g)
			}
		}
		return shared, nil
	}
	return nil, nil
}

// writeSegment writes a file with the messages of s starting at g.Next. It fills in g and returns the span of rows in the
// file.
func (k *backupWriter) writeSegment(ctx context.Context, s *Stream, g *Segment, in jetstream.MessagesContext) (rows offsetRange, err error) {
	name := g.Name
	wctx, cancel := context.WithCancel(ctx) // cancelling the context discards the write
	defer cancel()
	out, err := k.to.NewWriter(wctx, name, &blob.WriterOptions{ContentType: "application/zstd"})
	if err != nil {
		return rows, snapshot.WrapStoreError("write", name, err)
	}
	defer func() {
		if err != nil {
			cancel()
			_ = out.Close()
		}
	}()
	w, err := newSegmentWriter(countingWriter{out, &g.Size})
	if err != nil {
		return rows, err
	}
	var count, size int64
	for g.Next < s.Next && size < segmentBytes {
		wait, stop := context.WithTimeout(ctx, messageWithin)
		m, err := in.Next(jetstream.NextContext(wait))
		stop()
		if err != nil {
			return rows, fmt.Errorf("wait for the rows of %s, which may have been deleted meanwhile; back up again: %w: %w", name, tidemill.ErrUnavailable, err)
		}
		meta, err := m.Metadata()
		if err != nil {
			return rows, err
		}
		copied := streamMessage{
			seq: meta.Sequence.Stream, at: natsource.FirstAppendTime(m.Headers(), meta.Timestamp), subject: m.Subject(), data: m.Data(),
			write: m.Headers().Get(source.WriteHeader),
		}
		if copied.seq != g.Next {
			if err := k.checkMessageSequenceGap(ctx, s, g.Next, copied.seq); err != nil {
				return rows, err
			}
			g.Lost += copied.seq - g.Next
		}
		if err := w.write(copied); err != nil {
			return rows, snapshot.WrapStoreError("write", name, err)
		}
		g.Next, g.Stored, rows = copied.seq+1, meta.Timestamp.UnixNano(), rows.concat(rowOffsetsOfMessage(copied.data))
		count, size = count+1, size+int64(len(copied.write)+len(copied.data))
	}
	if err := w.close(); err != nil {
		return rows, snapshot.WrapStoreError("write", name, err)
	}
	if err := out.Close(); err != nil {
		return rows, snapshot.WrapStoreError("write", name, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.t.Messages, k.t.Bytes = k.t.Messages+count, k.t.Bytes+size
	return rows, nil
}

// checkMessageSequenceGap is called when a message arrives with a sequence number other than the expected one. It returns nil only if
// the stream has a hole there. It returns errChanged if the missing messages were dropped from the stream's beginning
// or were skipped.
func (k *backupWriter) checkMessageSequenceGap(ctx context.Context, s *Stream, want, got uint64) error {
	stream, err := k.js.Stream(ctx, s.Config.Name)
	if err != nil {
		return partitionReadError(s.Config.Name, err)
	}
	if info := stream.CachedInfo(); got < want || info.State.FirstSeq > want || !info.Created.Equal(s.Created) {
		return errChanged
	}
	next, err := stream.GetMsg(ctx, want, jetstream.WithGetMsgSubject(s.Config.Subjects[0]))
	if err != nil {
		return partitionReadError(s.Config.Name, err)
	}
	if next.Sequence < got {
		return errChanged
	}
	return nil
}

// countingWriter adds the number of bytes written to n.
type countingWriter struct {
	w io.Writer
	n *int64
}

func (c countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	*c.n += int64(n)
	return n, err
}
