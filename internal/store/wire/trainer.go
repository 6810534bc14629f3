package wire

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// Offer describes Count batches that a worker can train next. Batch k covers the offsets [First+k·Step,
// First+(k+1)·Step).
type Offer struct {
	First, Step, Count int64
}

// Report is a worker's status message to the trainer about a partition that it owns.
type Report struct {
	Generation uint64 `json:"generation"`
	Partition  int    `json:"partition"`
	Epoch      uint64 `json:"epoch"`
	Routes     uint64 `json:"routes"` // version of the shard map that the worker is using
	// Joined is set once the worker has fenced the previous owner and every parameter server has all rows below Next. A
	// worker also sets it after a lost connection. The trainer then repeats its grants from Next on.
	Joined bool  `json:"joined,omitempty"`
	Next   int64 `json:"next"`
	// Acked is the offset below which every parameter server has all of the partition's batches.
	Acked int64 `json:"acked"`
	// Offers lists the batches that are ready to read, starting at the highest offset that was offered or granted.
	Offers []Offer `json:"offers,omitempty"`
	// AtEnd is set if the worker currently has no rows to offer from offset End on.
	AtEnd bool  `json:"at_end,omitempty"`
	End   int64 `json:"end,omitempty"`
	// Torn is set if some parameter servers have applied a batch that others never received. The job must then rewind.
	Torn bool `json:"torn,omitempty"`
	// Fault describes a failure that a retry cannot fix. The job fails with this message.
	Fault string `json:"fault,omitempty"`

	// Spent describes the worker's last few seconds on the job. It affects only the job's status.
	Spent WorkerTimeBreakdown `json:"-"`
}

// WorkerTimeBreakdown holds the time that a worker has spent computing, waiting for the parameter servers, and waiting for rows.
type WorkerTimeBreakdown struct{ Computing, OnServers, OnRows time.Duration }

// Grant is the trainer's message to a partition's owner that permits it to train the consecutive batches in Run. The
// trainer answers every Report that has Joined set with at least one Grant, whose Run is empty if nothing is granted.
type Grant struct {
	Job        string       `json:"job"`
	Generation uint64       `json:"generation"`
	Partition  int          `json:"partition"`
	Epoch      uint64       `json:"epoch"`
	Routes     uint64       `json:"routes"` // version of the shard map; a worker that uses another version ignores the grant
	Run        tidemill.Run `json:"run"`
	// Next is the offset below which all of the partition's rows are granted, to this or an earlier owner. New offers
	// start there.
	Next int64 `json:"next"`
	// Order is set if the job merges its partitions into one log, which workers train in parallel lanes. It gives the
	// order of the rows that all lanes train in Run. All rows before the position Floor in the merged log have been
	// trained.
	Order order.Span `json:"order,omitzero"`
	Floor int64      `json:"floor,omitempty"`

	// Pack, if set, reads the grant's rows from the trainer's memory. The link to a worker in another process calls it,
	// and delivers the result in Rows and Earlier.
	Pack func(yield func(GrantBatch) bool) `json:"-"`
	// Rows holds the lane's rows of Run, and Earlier the rows that precede them in each round. Their offsets count
	// from 0. They need no release. Either may be incomplete or empty, and the worker then reads the stream.
	Rows, Earlier []tidemill.Batch `json:"-"`
}

// A GrantBatch is a batch for Grant.Rows or Grant.Earlier.
type GrantBatch struct {
	tidemill.Batch
	Earlier bool
}

// GrantWindowRows returns the number of rows of a partition that the trainer grants ahead of the acknowledged offset. With small
// batches, it is large enough for the next grant to arrive well before the worker runs out. With large batches, it is
// small enough that the position of a snapshot, which must lie after all granted rows, is reached quickly.
func GrantWindowRows(batch int) int64 { return max(1024, 4*int64(batch), min(16*int64(batch), 16384)) }

// Coordinator is the leading trainer's interface for workers.
type Coordinator interface {
	// Connect opens a link for member. The link ends with ctx, or when the trainer stops
	// leading; its grants arrive in order.
	Connect(ctx context.Context, member string) (Link, error)
}

// Link is a worker's connection to the leading trainer.
type Link interface {
	// Send delivers a report about job, or fails when the link is broken.
	Send(job string, r *Report) error
	// Recv returns the next grant, or an error when the link is broken.
	Recv() (Grant, error)
	Close()
}
