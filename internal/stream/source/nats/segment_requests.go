package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// This file holds the requests to a SegmentKeeper. A process that can reach the stream needs no access to the object store.

// The subjects of the requests, for the permissions on a server. Readers of topics send the first kind, and writers the second.
const (
	SegmentReadSubjects  = segmentSubjects + "read.*"
	SegmentWriteSubjects = segmentSubjects + "write.*"
)

const (
	segmentSubjects      = "tm-segments."
	readSegmentSubject   = segmentSubjects + "read.bytes"
	checkSegmentSubject  = segmentSubjects + "read.check"
	appendSegmentSubject = segmentSubjects + "write.append"
	sweepSegmentsSubject = segmentSubjects + "write.sweep"

	// errorHeader holds the message of a failed request. The reply's data then names one of replyErrors.
	errorHeader = "Tidemill-Error"
	// segmentRequestTimeout includes the transfer of a segment to or from a bucket.
	segmentRequestTimeout = time.Minute
)

// replyErrors returns the kinds of error that a reply keeps. The last one stands for all others.
func replyErrors() []error {
	return []error{tidemill.ErrCorrupt, tidemill.ErrNotFound, tidemill.ErrUnavailable}
}

type readSegmentRequest struct {
	Name  string `json:"name"`
	At    int64  `json:"at"`
	Bytes int64  `json:"bytes"`
}

// partitionName names a partition in a request.
type partitionName struct {
	Topic     string `json:"topic"`
	Identity  string `json:"identity"`
	Partition int    `json:"partition"`
}

func (p *partition) name() partitionName { return partitionName{p.t.name, p.t.identity, p.p} }

func (n partitionName) folder() string { return segment.Folder(n.Topic, n.Identity, n.Partition) }

type checkSegmentRequest struct {
	partitionName
	Seq uint64 `json:"seq"`
}

type appendSegmentRequest struct {
	partitionName
	File        string           `json:"file"` // name in the folder of incoming files
	Fingerprint uint64           `json:"fingerprint"`
	Contents    segment.Contents `json:"batches"`
	Key         string           `json:"key"`
}

// askKeeper sends a request, and returns the data of its reply. It gives up at once if the connection breaks.
func (s *Stream) askKeeper(ctx context.Context, subject string, request any) ([]byte, error) {
	data, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encode a request: %w", err)
	}
	within, cancel := context.WithTimeout(ctx, segmentRequestTimeout)
	defer cancel()
	broken := s.nc.StatusChanged(nats.DISCONNECTED, nats.RECONNECTING, nats.CLOSED)
	defer s.nc.RemoveStatusListener(broken)
	go func() {
		select {
		case <-broken:
			cancel()
		case <-within.Done():
		}
	}()
	var reply *nats.Msg
	err = nats.ErrDisconnected
	if s.nc.IsConnected() {
		reply, err = s.nc.RequestWithContext(within, subject, data)
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, fmt.Errorf("the node with the object store does not answer: %w: %v", tidemill.ErrUnavailable, err) // the cause may be a cancellation that is not the caller's
	case reply.Header.Get(errorHeader) == "":
		return reply.Data, nil
	}
	for _, err = range replyErrors() {
		if err.Error() == string(reply.Data) {
			break
		}
	}
	return nil, keeperError{reply.Header.Get(errorHeader), err}
}

// keeperError is the error in a reply.
type keeperError struct {
	message string
	kind    error
}

func (e keeperError) Error() string { return e.message }
func (e keeperError) Unwrap() error { return e.kind }

// readSegment fills data from a position of the named segment.
func (s *Stream) readSegment(ctx context.Context, name string, data []byte, at int64) error {
	if k := s.keeper.Load(); k != nil {
		return k.cfg.Store.ReadAt(ctx, name, data, at)
	}
	if other := s.sharesStoreWith.Load(); other != nil {
		return other.readSegment(ctx, name, data, at)
	}
	for len(data) > 0 {
		n := min(int64(len(data)), s.nc.MaxPayload())
		got, err := s.askKeeper(ctx, readSegmentSubject, readSegmentRequest{name, at, n})
		if err != nil {
			return err
		}
		if int64(len(got)) != n {
			return fmt.Errorf("%d of %d bytes of a segment arrived: %w", len(got), n, tidemill.ErrUnavailable)
		}
		data, at = data[copy(data, got):], at+n
	}
	return nil
}

// sweepSegments has the segments of purged messages and deleted topics removed. After a failure the keeper finds them by itself.
func (s *Stream) sweepSegments(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AttemptTimeout)
	defer cancel()
	var err error
	if k := s.keeper.Load(); k != nil {
		err = k.Sweep(ctx)
	} else {
		_, err = s.askKeeper(ctx, sweepSegmentsSubject, struct{}{})
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		s.cfg.Logger.Debug("old segments are removed later", "err", err)
	}
}

// IncomingFolder implements segment.Appender.
func (t *topic) IncomingFolder() string { return t.s.cfg.Incoming }

// AppendSegment implements segment.Appender.
func (t *topic) AppendSegment(ctx context.Context, p int, path string, schema *arrow.Schema, c segment.Contents, key string) (stored tidemill.Range, err error) {
	part, err := t.partition(p)
	if err != nil {
		return stored, err
	}
	reply, err := t.s.askKeeper(ctx, appendSegmentSubject, appendSegmentRequest{part.name(), filepath.Base(path), rows.SchemaFingerprint(schema), c, key})
	if err == nil {
		err = json.Unmarshal(reply, &stored)
	}
	part.forgetTail(ctx)
	return stored, wrapError(err, "append a segment to %v", part)
}

// forgetTail discards what this process has cached about the log's end, because another process may have appended for it.
func (p *partition) forgetTail(ctx context.Context) {
	select {
	case <-p.turn:
		p.tail, p.keys = nil, nil
		p.turn <- struct{}{}
	case <-ctx.Done():
	}
}
