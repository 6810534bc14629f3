package bench

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

const (
	// expireLasts is how long the disk stays full. It covers a pass of the node's retention.
	expireLasts = 12 * time.Second
	// exitWithin is the time in which a node notices that its NATS server has deadlocked, and exits.
	exitWithin = 12 * time.Second
	// The topic whose rows expire gets ballastWrites small writes, of which retention keeps ballastBytes.
	ballastWrites, ballastBytes = 400, 96 << 10
)

// fillDiskDuringRetention fills the stream's disk while retention deletes old rows. The NATS server can then deadlock.
func (c *chaosRun) fillDiskDuringRetention(ctx context.Context, s *fleetNode) error {
	if err := fillUnreadTopic(ctx, c.fleet.streamURL()); err != nil {
		c.logf("      the fault is left out: %v", err) // other faults can be the cause
		return nil
	}
	return c.fillDisk(ctx, fault{kind: faultExpire, lasts: expireLasts}, s)
}

// fillUnreadTopic appends to a topic that no job reads, and limits its size.
func fillUnreadTopic(ctx context.Context, streamURL string) error {
	const name = "ballast"
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	nc, err := broker.Dial(ctx, streamURL, broker.DialConfig{Name: name})
	if err != nil {
		return err
	}
	defer nc.Close()
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return err
	}
	defer stream.Close()
	if err := preventTrainedRowDeletion(ctx, stream); err != nil {
		return err
	}
	schema := arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
	topic, err := stream.Create(ctx, name, 1, schema)
	if errors.Is(err, tidemill.ErrExists) {
		topic, err = stream.Open(ctx, name)
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	b.Field(0).AppendEmptyValues(1)
	row := b.NewRecordBatch()
	defer row.Release()
	for range ballastWrites {
		if _, err := topic.Append(ctx, 0, row, ""); err != nil {
			return err
		}
	}
	return stream.SetKeep(ctx, name, source.Keep{Bytes: ballastBytes})
}

// preventTrainedRowDeletion keeps the node from dropping trained rows to free space. The ledger needs them.
func preventTrainedRowDeletion(ctx context.Context, stream source.Stream) error {
	topic, err := stream.Open(ctx, countsTopic)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	return topic.Retain(ctx, "ledger", info.First)
}
