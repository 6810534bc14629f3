package ps

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/ps/pspb"
)

// An exchange travels as a pspb.Detached: its bulk fields are taken out of the message and sent beside it. The generated
// code then decodes the small rest, and the bulk fields are read in place. Finding them by reflection, as
// rpc.ZeroCopyIncomingMessage does, took a fifth of the time of an exchange.

// Field numbers of pspb.Detached.
const (
	detachedMessage protowire.Number = 1
	detachedField   protowire.Number = 2
)

// errTooLarge means that a request or a reply exceeds the size of a message.
var errTooLarge = status.Error(codes.ResourceExhausted, "the exchange is too large for one message")

// eachBulkField calls f for the bulk fields of m, a *pspb.ExchangeRequest or a *pspb.PullReply, in the order in which they
// are sent.
func eachBulkField(m proto.Message, f func(*[]byte)) {
	tables := func(fields [][]byte) {
		for i := range fields {
			f(&fields[i])
		}
	}
	blocks := func(all []*pspb.Block) {
		for _, b := range all {
			f(&b.Values)
		}
	}
	switch m := m.(type) {
	case *pspb.ExchangeRequest:
		for _, push := range m.GetPushes() {
			tables(push.GetIds())
			tables(push.GetGrads())
			blocks(push.GetBlocks())
		}
		tables(m.GetPull().GetIds())
	case *pspb.PullReply:
		tables(m.GetRows())
		blocks(m.GetBlocks())
	}
}

// encodeDetached encodes m as a pspb.Detached of at most the given number of bytes, or returns errTooLarge. It empties the
// bulk fields of m. The result shares no memory with m.
func encodeDetached(m proto.Message, most int) (*rpc.PooledMessage, error) {
	fields, size := make([][]byte, 0, 32), 0
	eachBulkField(m, func(b *[]byte) {
		size += 1 + protowire.SizeBytes(len(*b))
		fields = append(fields, *b)
		*b = nil
	})
	rest := proto.Size(m)
	if size += 1 + protowire.SizeBytes(rest); size > most {
		return nil, errTooLarge
	}
	out := rpc.NewPooledMessage(size)
	b := protowire.AppendTag((*out)[:0], detachedMessage, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(rest))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	if err != nil {
		return nil, tidemill.Invalid("a message cannot be encoded (%v)", "name the job in UTF-8", err)
	}
	for _, field := range fields {
		b = protowire.AppendTag(b, detachedField, protowire.BytesType)
		b = protowire.AppendBytes(b, field)
	}
	*out = b
	return out, nil
}

// decodeDetached reverses encodeDetached. The bulk fields of m point into b.
func decodeDetached(b []byte, m proto.Message) error {
	ok := true
	next := func(want protowire.Number) []byte {
		number, kind, n := protowire.ConsumeTag(b)
		if ok = ok && n > 0 && number == want && kind == protowire.BytesType; !ok {
			return nil
		}
		value, k := protowire.ConsumeBytes(b[n:])
		if ok = k > 0; ok {
			b = b[n+k:]
		}
		return value
	}
	if proto.Unmarshal(next(detachedMessage), m) != nil {
		ok = false
	}
	eachBulkField(m, func(field *[]byte) { *field = next(detachedField) })
	if !ok || len(b) > 0 {
		return tidemill.Invalid("a detached message is malformed", "send the message, and then one field for each of its bulk fields")
	}
	return nil
}
