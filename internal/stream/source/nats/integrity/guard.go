package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Guard implements broker.Guard for a store of topics and buckets. It may serve several brokers, one after the other.
//
// Its errors wrap tidemill.ErrCorrupt if [Repair] is the remedy.
type Guard struct {
	dir     string
	buckets []jetstream.StreamConfig
	log     *slog.Logger

	witness atomic.Pointer[witness]
	found   findings

	stopReading context.CancelFunc // nil until the server has opened the store
	reading     sync.WaitGroup
	// suspect is true if the next start has to read every block. The goroutine in reading sets it.
	suspect bool
}

// NewGuard returns the Guard of the broker's directory dir. buckets has the configurations of the buckets on disk, among them that of the topics.
func NewGuard(dir string, buckets []jetstream.StreamConfig, log *slog.Logger) *Guard {
	return &Guard{dir: dir, buckets: buckets, log: log}
}

// RecordEnd records the end of a partition. It is the value for natsource.Config.Witness in the broker's process.
func (g *Guard) RecordEnd(partition string, end natsource.LogEnd) {
	g.witness.Load().raiseEnd(partition, end)
}

// BeforeOpen implements broker.Guard. It checks and repairs the files.
func (g *Guard) BeforeOpen() (err error) {
	if err := restoreDeletedStreams(g.dir); err != nil { // the last start may have been interrupted
		return err
	}
	w := readWitness(g.dir)
	g.suspect, g.stopReading = w.state() == running, nil
	if g.found, err = check(g.dir, g.buckets, w, g.suspect); err != nil {
		return err
	}
	if err := g.found.undecided(); err != nil {
		return err
	}
	q := &quarantine{dir: g.dir}
	if err := applyPlans(g.found.plans, q); err != nil {
		return fmt.Errorf("repair the stream's files: %w", err)
	}
	if q.folder != "" {
		g.log.Warn("damaged files of the stream were repaired", "originals", filepath.Join(filepath.Base(QuarantineDir(g.dir)), filepath.Base(q.folder)))
	}
	w.setState(running)
	g.found.teach(w)
	g.witness.Store(w)
	return linkStreams(g.dir)
}

// teach gives the witness the ends of the partitions, and makes it forget deleted ones.
func (f findings) teach(w *witness) {
	subjects := map[string]string{} // by the name of the stream
	exists := map[string]bool{}     // by subject
	for _, part := range f.partitions {
		subjects[part.Config.Name], exists[part.Subject] = part.Subject, true
		w.raiseEnd(part.Subject, part.End)
	}
	for _, p := range f.plans {
		if runs := p.runs(); p.template != nil && len(runs) > 0 && !runs[len(runs)-1].rows.Empty() {
			w.raiseEnd(subjects[p.stream.Name()], natsource.LogEnd{Seq: runs[len(runs)-1].last, Next: runs[len(runs)-1].rows.Next})
		}
	}
	w.keepOnly(endPrefix, func(subject string) bool { return exists[subject] })
	w.keepOnly(purgePrefix, func(stream string) bool { return subjects[stream] != "" })
}

// Opened implements broker.Guard. It verifies that the server has opened every stream, and begins to follow them.
func (g *Guard) Opened(nc *nats.Conn, firstSeqs map[string]uint64, fail func(error)) error {
	if err := g.checkAllServed(nc, firstSeqs); err != nil {
		return err
	}
	if err := removeLinks(g.dir); err != nil {
		return err
	}
	w := g.witness.Load()
	for _, part := range g.found.partitions {
		w.setPurgedBelow(part.Config.Name, max(1, firstSeqs[part.Config.Name]))
	}
	if err := w.follow(nc, g.buckets, firstSeqs, g.log); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	unread := g.found.unread
	g.suspect, g.stopReading, g.found = false, cancel, findings{}
	g.reading.Go(func() {
		if err := readInBackground(ctx, unread); err != nil {
			g.suspect = true
			fail(fmt.Errorf("%w; start the node again, and it repairs the file", err))
		}
	})
	return nil
}

// checkAllServed returns an error if the server has not opened a bucket or a partition.
func (g *Guard) checkAllServed(nc *nats.Conn, served map[string]uint64) error {
	notOpened := func(name string) error {
		return fmt.Errorf("%s of the stream cannot be opened, and the log has the cause (if the disk is full, free space): %w", name, tidemill.ErrCorrupt)
	}
	for _, p := range g.found.plans {
		if _, ok := served[p.stream.Name()]; !ok && p.isBucket() && p.template != nil {
			return notOpened(p.stream.Name())
		}
	}
	missing := slices.DeleteFunc(slices.Clone(g.found.partitions), func(part natsource.StoredPartition) bool {
		_, ok := served[part.Config.Name]
		return ok || !part.Ready
	})
	if len(missing) == 0 {
		return nil
	}
	// Clients connect as soon as the server listens, and one may have deleted the topic.
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return err
	}
	defer stream.Close()
	topics, err := stream.Topics(context.Background())
	for _, part := range missing {
		if err != nil || slices.Contains(topics, part.Topic) {
			return notOpened(part.Config.Name)
		}
	}
	return nil
}

// Closed implements broker.Guard.
func (g *Guard) Closed() error {
	if g.stopReading != nil {
		g.stopReading()
		g.reading.Wait()
	}
	if w := g.witness.Load(); w != nil {
		if !g.suspect {
			w.setState(stopped)
		}
		w.close()
	}
	return restoreDeletedStreams(g.dir)
}

// backgroundDelay leaves the processor to the rest of the node's start.
const backgroundDelay = time.Second

// readInBackground reads the blocks that the check has left out, newest first, and returns an error for the first damaged one. It pauses
// as long as it works. The server is using the files, so a block may be gone or end in a write that is under way.
func readInBackground(ctx context.Context, streams []*survey) error {
	var buf bytes.Buffer
	pause := backgroundDelay
	for _, s := range streams {
		for _, b := range slices.Backward(s.blocks) {
			if !retry.Sleep(ctx, pause) {
				return nil
			}
			began := time.Now()
			err := readBlock(&buf, s.stream.BlockPath(b.Number))
			d := s.stream.Codec(b.Number).Scan(buf.Bytes(), func(storefile.Message) {})
			if errors.Is(err, syscall.EIO) || (err == nil && (d.Inside || (d.Tail > 0 && !d.Torn))) {
				return fmt.Errorf("block %d of %s is damaged on the stream's disk", b.Number, s.stream.Name())
			}
			pause = time.Since(began)
		}
	}
	return nil
}
