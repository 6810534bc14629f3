package lookup

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/tidemill/tidemill"
)

// # Stored form
//
// A checkpoint is the object tables/OWNER/ID in the store. OWNER is replicas, or pipe- and a pipe's lineage. ID is a hash of the definition
// without its columns. A checkpoint is the only copy of the rows that its topic has dropped.
//
// It is a sequence of frames. Each has its length and a CRC-32 as uint32, and then its bytes. The checksum covers this frame and all
// earlier ones. Integers are little-endian, and times are Unix milliseconds unless stated otherwise.
//
// The first frame is JSON:
//
//	field                     content
//	format                    1, or 2 if rows may have flag 16 or 32
//	identity, cut             the topic, and the offsets up to which it was read
//	appended                  for each partition, the append time of the last row before cut, in nanoseconds. It reveals a topic that was
//	                          restored and has other rows
//	lost, lost_until          the number of rows before cut that could not be read, and the time of the rows that follow them. Both are
//	                          absent if there are none; older programs ignore them
//	columns, types            the names and Arrow types of the values
//	rows                      the number of rows in the other frames
//	horizon                   the time before which an aggregate's rows, or rows that had ended, were dropped
//	oldest, newest, unusable  the range of times, and the number of rows without a key or a time
//
// The other frames hold whole rows, in the order of time within each key. Each row is preceded by its key's hash as uint64, and by its
// length plus 1 as a varint.
//
//   - time; the smallest int64 in a table without times (bytes: 8; present: always)
//   - flags: 1 deleted, 2 earlier rows of the key were dropped, 4, 8 and 32 as below, 16 later rows of the log replace it whatever their
//     time (bytes: 1; present: always)
//   - append time (bytes: 8; present: with flag 4)
//   - partition, and write stamp in nanoseconds (bytes: 2 + 8; present: with flag 8)
//   - the time from which the row is no longer valid (bytes: 8; present: with flag 32)
//   - the values; for an aggregate, one float64 (bytes: the rest; present: always)
//
// A value is a varint, which is 0 for null and otherwise its length plus 1, and then its bytes. A value of fixed width loses its trailing
// zeros. A list or a struct holds the encoded values of its parts.

// A checkpoint is a sequence of frames, each with a length and a checksum.
const (
	checkpointFormat = 1
	extendedFormat   = 2 // the format of a table whose rows may have flagBarrier or flagEnd
	frameBytes       = 256 << 10
	maxFrameBytes    = 64 << 20
)

// A Position is a place in a table's topic.
type Position struct {
	Identity string       `json:"identity"`
	Cut      tidemill.Cut `json:"cut"`
	// Appended holds the append time of the last row before Cut in each partition, in Unix nanoseconds, or 0. It shows whether the topic
	// was restored from a backup and has other rows now.
	Appended []int64 `json:"appended"`
	// Lost is the number of rows before Cut that could not be read, because the topic had dropped them or they were damaged. LostUntil
	// is the latest time that they are taken to have, in Unix milliseconds: that of the rows which follow them.
	Lost      int64 `json:"lost,omitempty"`
	LostUntil int64 `json:"lost_until,omitempty"`
}

// A CheckpointHeader describes the table in a checkpoint.
type CheckpointHeader struct {
	Format int `json:"format"`
	Position
	Columns  []string `json:"columns,omitempty"`
	Types    []string `json:"types,omitempty"`
	Rows     int64    `json:"rows"`
	Horizon  int64    `json:"horizon"`
	Oldest   int64    `json:"oldest"`
	Newest   int64    `json:"newest"`
	Unusable int64    `json:"unusable,omitempty"`
}

// A Snapshot is the contents of a Table at one moment.
type Snapshot struct {
	header CheckpointHeader
	keys   []uint64
	rows   []row
}

// Snapshot returns the contents of the table, which has the rows of its topic before the position.
func (t *Table) Snapshot(at Position) *Snapshot {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := &Snapshot{keys: make([]uint64, 0, t.stats.Rows), rows: make([]row, 0, t.stats.Rows), header: CheckpointHeader{
		Format: checkpointFormat, Position: at, Columns: t.def.Columns, Rows: t.stats.Rows, Horizon: t.horizon,
		Oldest: t.stats.Oldest, Newest: t.stats.Newest, Unusable: t.stats.Unusable,
	}}
	if t.hasBarriers || t.def.rowsEnd() {
		s.header.Format = extendedFormat
	}
	for _, f := range t.fields {
		s.header.Types = append(s.header.Types, f.Type.String())
	}
	for key, r := range t.single.all() {
		s.keys, s.rows = append(s.keys, key), append(s.rows, r)
	}
	for key, h := range t.several {
		for _, r := range h.rows {
			s.keys, s.rows = append(s.keys, key), append(s.rows, r)
		}
	}
	return s
}

// Write writes the snapshot as a checkpoint.
func (s *Snapshot) Write(w io.Writer) error {
	frame, err := json.Marshal(s.header)
	if err != nil {
		return err
	}
	var sum uint32
	flush := func() error {
		sum = crc32.Update(sum, crc32.IEEETable, frame)
		head := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, uint32(len(frame))), sum)
		_, err := w.Write(append(head, frame...))
		frame = frame[:0]
		return err
	}
	if err := flush(); err != nil {
		return err
	}
	for i, r := range s.rows {
		frame = binary.LittleEndian.AppendUint64(frame, s.keys[i])
		frame = append(binary.AppendUvarint(frame, uint64(len(r))+1), r...)
		if len(frame) < frameBytes && i < len(s.rows)-1 {
			continue
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// A CheckpointReader reads a checkpoint.
type CheckpointReader struct {
	CheckpointHeader
	in    *bufio.Reader
	sum   uint32
	frame []byte
}

var errDamaged = fmt.Errorf("the checkpoint of a table: %w", tidemill.ErrCorrupt)

// ReadCheckpoint reads the header of a checkpoint.
func ReadCheckpoint(in io.Reader) (*CheckpointReader, error) {
	r := &CheckpointReader{in: bufio.NewReader(in)}
	if err := r.next(); err != nil {
		return nil, err
	}
	err := json.Unmarshal(r.frame, &r.CheckpointHeader)
	if err != nil || r.Format < checkpointFormat || r.Format > extendedFormat || len(r.Types) != len(r.Columns) || len(r.Appended) != len(r.Cut) {
		return nil, errDamaged
	}
	return r, nil
}

// next reads a frame.
func (r *CheckpointReader) next() error {
	var head [8]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return err
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n > maxFrameBytes {
		return errDamaged
	}
	r.frame = slices.Grow(r.frame[:0], int(n))[:n]
	if _, err := io.ReadFull(r.in, r.frame); err != nil {
		return err
	}
	if r.sum = crc32.Update(r.sum, crc32.IEEETable, r.frame); r.sum != binary.LittleEndian.Uint32(head[4:]) {
		return errDamaged
	}
	return nil
}

var errOtherColumns = errors.New("the checkpoint lacks a column, or has it with another type")

// Fill adds the checkpoint's rows to an empty table, which may keep fewer columns. It calls grown after each frame, and stops at its
// error. After an error the table is useless.
func (r *CheckpointReader) Fill(t *Table, grown func() error) error {
	keep := make([]bool, len(r.Columns))
	last := -1
	for _, f := range t.fields {
		at := slices.Index(r.Columns, f.Name)
		if at <= last || r.Types[at] != f.Type.String() {
			return errOtherColumns
		}
		keep[at], last = true, at
	}
	t.horizon, t.stats.Oldest, t.stats.Newest, t.stats.Unusable = r.Horizon, r.Oldest, r.Newest, r.Unusable
	t.hasBarriers = r.Format == extendedFormat
	for left := r.Rows; left > 0; {
		if err := r.next(); err != nil {
			return err
		}
		n, err := t.restoreFrame(string(r.frame), keep)
		if err == nil {
			err = grown()
		}
		if err != nil {
			return err
		}
		left -= n
	}
	return nil
}

// restoreFrame adds the rows of a frame with the columns that keep marks, and returns their number.
func (t *Table) restoreFrame(frame string, keep []bool) (n int64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.orderTouched()
	var b []byte
	for ; frame != ""; n++ {
		if len(frame) < 8 {
			return 0, errDamaged
		}
		key := uint64(row(frame).int64At(0))
		value, rest, _ := cutValue(frame[8:])
		r := row(value)
		if key == NoKey || len(r) < headerSize || r[flagsAt] >= 2*flagEnd || len(r) < r.valuesAt() || t.def.Query != nil && len(r.values()) != 8 {
			return 0, errDamaged
		}
		b, frame = append(b[:0], r[:r.valuesAt()]...), rest
		values := r.values()
		if t.def.Query != nil {
			b, values = append(b, values...), ""
		}
		for _, kept := range keep {
			_, later, _ := cutValue(values)
			if kept {
				b = append(b, values[:len(values)-len(later)]...)
			}
			values = later
		}
		t.insert(key, row(b))
	}
	return n, nil
}
