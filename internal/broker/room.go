package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// The server has one limit for what streams reserve and for what they hold, and beyond it refuses every
// write: also the records without which nothing can be dropped. So the server's own limit is out of
// reach, the account's is recordRoom above what topics may take, and a stream that stays empty reserves
// recordRoom, so that only records, which reserve nothing, ever use it.
const (
	recordRoom = 64 << 20
	beyond     = 1 << 60
	roomStream = "TIDEMILL_ROOM"
)

// Use is what the streams of a broker take, in bytes.
type Use struct {
	Stored   int64 // by topics and records
	Reserved int64 // by topics
}

// Use returns what the streams take now. It visits each of them, in memory.
func (b *Broker) Use() (Use, error) {
	info, err := b.srv.Jsz(nil)
	if err != nil {
		return Use{}, fmt.Errorf("ask the broker for its use: %w", err)
	}
	return Use{Stored: int64(info.Store), Reserved: max(0, int64(info.ReservedStore)-recordRoom)}, nil
}

// MaxStore is the limit that the broker was started with.
func (b *Broker) MaxStore() int64 { return b.cfg.MaxStore }

// Bound sets how many bytes topics may reserve from now on. What is stored stays, and records can be
// written, however low it is. Topics that have reserved more reserve nothing else, and can give it back: the
// server would refuse that below its limit.
func (b *Broker) Bound(bytes int64) error {
	use, err := b.Use()
	if err != nil {
		return err
	}
	return bound(b.srv, max(bytes, use.Stored, use.Reserved))
}

func bound(srv *server.Server, bytes int64) error {
	limits := server.JetStreamAccountLimits{
		MaxMemory: -1, MaxStore: bytes + recordRoom, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}
	if err := srv.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		return fmt.Errorf("bound the broker's store: %w", err)
	}
	return nil
}

// holdRoom makes the empty stream that keeps recordRoom for records.
func (b *Broker) holdRoom() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	nc, err := b.Conn(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return fmt.Errorf("hold room for records: %w", err)
	}
	_, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: roomStream, Description: "Stays empty: what it reserves is for Tidemill's records", Subjects: []string{"tm-room"},
		Storage: jetstream.FileStorage, Discard: jetstream.DiscardNew, MaxBytes: recordRoom, MaxMsgs: 1,
	})
	if err != nil {
		return fmt.Errorf("hold room for records: %w", err)
	}
	return nil
}
