package link

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// maxParcel is the size in bytes above which rows are not sent with their grant.
const maxParcel = rpc.DefaultMaxMessage / 2

// earlierRowsFlagToIndex returns 1 for a parcel of earlier rows, and 0 for one of the lane's own.
func earlierRowsFlagToIndex(earlier bool) int {
	if earlier {
		return 1
	}
	return 0
}

// rowsEncoder encodes the parcels of one link.
type rowsEncoder struct {
	schemas [2]*arrow.Schema // the last schema that was sent, by earlierRowsFlagToIndex
}

// encode returns the message for a parcel, or nil if the parcel is too large or cannot be encoded. The caller must send
// the message.
func (k *rowsEncoder) encode(p wire.GrantBatch) *rpc.ZeroCopyOutgoingMessage {
	m := &trainerpb.Parcel{Earlier: p.Earlier, First: p.Range.First, Next: p.Range.Next, AppendedNs: rows.UnixNano(p.Appended)}
	size := rows.Size(p.Rows)
	if p.Offsets != nil {
		held := p.Offsets
		for offset := p.Range.First; offset < p.Range.Next; offset++ {
			if len(held) > 0 && held[0] == offset {
				held = held[1:]
			} else {
				m.Gaps = append(m.Gaps, offset)
			}
		}
	}
	described := 0
	for _, r := range p.Bad {
		m.Skipped = append(m.Skipped, &trainerpb.SkippedRecord{Offset: r.Offset, Cause: r.Cause, Reason: strings.ToValidUTF8(r.Reason, "\uFFFD")})
		described += len(r.Reason)
	}
	if size+described > maxParcel {
		return nil
	}
	var err error
	last := &k.schemas[earlierRowsFlagToIndex(p.Earlier)]
	if *last == nil || !rows.Same(*last, p.Rows.Schema()) {
		if m.Schema, err = rows.EncodeSchema(p.Rows.Schema()); err != nil {
			return nil
		}
	}
	buffer := rows.Reused.Allocate(size)
	if m.Rows, err = rows.AppendIPCMessage(buffer[:0], p.Rows, nil); err != nil {
		return nil
	}
	*last = p.Rows.Schema()
	return &rpc.ZeroCopyOutgoingMessage{Message: &trainerpb.Down{Parcel: m}, Done: func() { rows.Reused.Free(buffer) }}
}

// rowsDecoder decodes the parcels of one link.
type rowsDecoder struct {
	decoders [2]*rows.Decoder // by earlierRowsFlagToIndex
}

// decode returns the rows of a parcel. They share memory with m.
func (u *rowsDecoder) decode(m *trainerpb.Parcel) (b tidemill.Batch, err error) {
	d := &u.decoders[earlierRowsFlagToIndex(m.GetEarlier())]
	if len(m.GetSchema()) > 0 {
		schema, err := rows.DecodeSchema(m.GetSchema())
		if err != nil {
			return b, err
		}
		*d = rows.NewDecoder(schema, nil)
	}
	if *d == nil {
		return b, errBadRowsMessage("it has no schema")
	}
	if b.Rows, err = (*d).Decode(m.GetRows()); err != nil {
		return b, err
	}
	b.Range = tidemill.Range{First: m.GetFirst(), Next: m.GetNext()}
	gaps := m.GetGaps()
	if b.Range.First < 0 || b.Range.Empty() || b.Range.Next-b.Range.First != b.Rows.NumRows()+int64(len(gaps)) || b.Range.Next-b.Range.First > maxParcel {
		return b, errBadRowsMessage("its rows and gaps do not fill its offsets")
	}
	if len(gaps) > 0 {
		b.Offsets = make([]int64, 0, b.Rows.NumRows())
		for offset := b.Range.First; offset < b.Range.Next; offset++ {
			if len(gaps) > 0 && gaps[0] == offset {
				gaps = gaps[1:]
			} else {
				b.Offsets = append(b.Offsets, offset)
			}
		}
	}
	if len(gaps) > 0 {
		return b, errBadRowsMessage("its gaps are not in ascending order")
	}
	gaps = m.GetGaps()
	for _, r := range m.GetSkipped() {
		at, found := slices.BinarySearch(gaps, r.GetOffset())
		if !found {
			return b, errBadRowsMessage("a skipped record is not at a gap")
		}
		gaps = gaps[at+1:]
		b.Bad = append(b.Bad, tidemill.BadRecord{Offset: r.GetOffset(), Cause: r.GetCause(), Reason: r.GetReason()})
	}
	if ns := m.GetAppendedNs(); ns != 0 {
		b.Appended = time.Unix(0, ns)
	}
	return b, nil
}

func errBadRowsMessage(what string) error {
	return fmt.Errorf("trainer: parcel: %s: %w", what, tidemill.ErrCorrupt)
}
