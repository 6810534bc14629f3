package backup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// streamMessage is one message of a stream.
type streamMessage struct {
	seq     uint64
	at      time.Time
	subject string
	data    []byte
	write   string // value of the message's source.WriteHeader, or "" if it has none
}

// headerSeq is the sequence number of a segment entry that holds a header of the next message. The entry's subject is
// the header's name, and its data is the value. No real message has this number, so older releases skip such entries.
const headerSeq = 0

const headSize = 8 + 8 + 2 + 4

// maxData limits the allocation for one message, in case a damaged segment has a wrong length.
const maxData = 64 << 20

// segmentWriter writes messages, compressed and with a checksum.
type segmentWriter struct{ z *zstd.Encoder }

func newSegmentWriter(w io.Writer) (*segmentWriter, error) {
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(true))
	return &segmentWriter{z}, err
}

func (s *segmentWriter) write(m streamMessage) error {
	if m.write != "" {
		if err := s.writeEntry(streamMessage{seq: headerSeq, at: m.at, subject: source.WriteHeader, data: []byte(m.write)}); err != nil {
			return err
		}
	}
	return s.writeEntry(m)
}

func (s *segmentWriter) writeEntry(m streamMessage) error {
	var head [headSize]byte
	binary.LittleEndian.PutUint64(head[0:], m.seq)
	binary.LittleEndian.PutUint64(head[8:], uint64(m.at.UnixNano()))
	binary.LittleEndian.PutUint16(head[16:], uint16(len(m.subject)))
	binary.LittleEndian.PutUint32(head[18:], uint32(len(m.data)))
	for _, b := range [][]byte{head[:], []byte(m.subject), m.data} {
		if _, err := s.z.Write(b); err != nil {
			return err
		}
	}
	return nil
}

func (s *segmentWriter) close() error { return s.z.Close() }

// readSegment reads the file of segment g from r, and calls f with each message.
func readSegment(r io.Reader, g Segment, f func(streamMessage) error) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	in := bufio.NewReaderSize(z, 1<<20)
	for next, write := uint64(0), ""; ; {
		var head [headSize]byte
		if _, err := io.ReadFull(in, head[:]); errors.Is(err, io.EOF) && next == g.Next {
			return nil
		} else if err != nil {
			return corruptFileError(g.Name, err)
		}
		m := streamMessage{seq: binary.LittleEndian.Uint64(head[0:]), at: time.Unix(0, int64(binary.LittleEndian.Uint64(head[8:])))}
		subject, size := int(binary.LittleEndian.Uint16(head[16:])), int(binary.LittleEndian.Uint32(head[18:]))
		if size > maxData {
			return corruptFileError(g.Name, fmt.Errorf("a message has an impossible size of %d bytes", size))
		}
		b := make([]byte, subject+size)
		if _, err := io.ReadFull(in, b); err != nil {
			return corruptFileError(g.Name, err)
		}
		m.subject, m.data, next = string(b[:subject]), b[subject:], m.seq+1
		if m.seq == headerSeq {
			if m.subject == source.WriteHeader {
				write = string(m.data)
			}
			continue
		}
		m.write, write = write, ""
		if err := f(m); err != nil {
			return err
		}
	}
}

// corruptFileError returns the error for a corrupt file in the backup.
func corruptFileError(name string, why error) error {
	return fmt.Errorf("file %s of the backup is %w (%w): restore an earlier time, or delete the file so that the next backup copies it again", name, tidemill.ErrCorrupt, why)
}
