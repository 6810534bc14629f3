package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
)

// This file reads messages only from a stream's leader. The client library may read from any replica if the stream
// allows it, and replicas lag. A process that missed the newest schema would treat later rows as corrupt, and one that
// missed a retention holder would drop rows that the holder needs.

// getMessageRequest requests one message: the last one of the subject LastFor, or the first one of the subject NextFor at or
// after Seq.
type getMessageRequest struct {
	Seq     uint64 `json:"seq,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
	NextFor string `json:"next_by_subj,omitempty"`
}

// readMessageFromLeader reads a message from the stream's leader. It returns jetstream.ErrMsgNotFound if there is none.
func (s *Stream) readMessageFromLeader(ctx context.Context, stream string, request getMessageRequest) (*jetstream.RawStreamMsg, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encode a request: %w", err)
	}
	answer, err := s.nc.RequestWithContext(ctx, jetstream.DefaultAPIPrefix+"STREAM.MSG.GET."+stream, body)
	if err != nil {
		return nil, err
	}
	var got struct {
		Error   *jetstream.APIError `json:"error"`
		Message *struct {
			Subject string    `json:"subject"`
			Seq     uint64    `json:"seq"`
			Header  []byte    `json:"hdrs"`
			Data    []byte    `json:"data"`
			Time    time.Time `json:"time"`
		} `json:"message"`
	}
	if err := json.Unmarshal(answer.Data, &got); err != nil {
		return nil, fmt.Errorf("the server's reply about stream %s cannot be parsed: %w: %w", stream, tidemill.ErrCorrupt, err)
	}
	switch {
	case got.Error != nil && got.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound:
		return nil, jetstream.ErrMsgNotFound
	case got.Error != nil && got.Error.ErrorCode == jetstream.JSErrCodeStreamNotFound:
		return nil, jetstream.ErrStreamNotFound
	case got.Error != nil:
		return nil, got.Error
	case got.Message == nil:
		return nil, jetstream.ErrInvalidJetStreamResponse
	}
	m := &jetstream.RawStreamMsg{Subject: got.Message.Subject, Sequence: got.Message.Seq, Data: got.Message.Data, Time: got.Message.Time}
	if len(got.Message.Header) > 0 {
		if m.Header, err = nats.DecodeHeadersMsg(got.Message.Header); err != nil {
			return nil, fmt.Errorf("the headers of a message of stream %s cannot be read: %w: %w", stream, tidemill.ErrCorrupt, err)
		}
	}
	return m, nil
}

// Stream name and subject prefix of the topics bucket, following the standard NATS key-value layout.
const (
	bucketStream   = "KV_" + TopicsBucket
	bucketSubjects = "$KV." + TopicsBucket + "."
)

// withRetryTimeout limits how long a request is retried, in case the caller's context has no deadline.
func (s *Stream) withRetryTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 3*s.cfg.AttemptTimeout)
}

// bucketValue returns an entry of the bucket and its revision, or jetstream.ErrKeyNotFound.
func (s *Stream) bucketValue(ctx context.Context, key string) ([]byte, uint64, error) {
	ctx, cancel := s.withRetryTimeout(ctx)
	defer cancel()
	var m *jetstream.RawStreamMsg
	err := s.retryUntilDone(ctx, func(ctx context.Context) (err error) {
		m, err = s.readMessageFromLeader(ctx, bucketStream, getMessageRequest{LastFor: bucketSubjects + key})
		return err
	})
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound), errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, 0, jetstream.ErrKeyNotFound
	case err != nil:
		return nil, 0, err
	case m.Header.Get("KV-Operation") != "" || m.Header.Get(jetstream.MarkerReasonHeader) != "": // the entry is a deletion marker
		return nil, 0, jetstream.ErrKeyNotFound
	}
	return m.Data, m.Sequence, nil
}

// bucketEntries returns the values under a key pattern, by key.
func (s *Stream) bucketEntries(ctx context.Context, pattern string) (map[string][]byte, error) {
	if _, err := s.ensureBucket(ctx); err != nil {
		return nil, err
	}
	var info *jetstream.StreamInfo
	err := s.retryBriefly(ctx, func(ctx context.Context) error {
		st, err := s.js.Stream(ctx, bucketStream)
		if err == nil {
			info, err = st.Info(ctx, jetstream.WithSubjectFilter(bucketSubjects+pattern))
		}
		return err
	})
	if err != nil {
		return nil, wrapError(err, "list %q", pattern)
	}
	type entry struct {
		key   string
		value []byte
	}
	found := make(chan entry, len(info.State.Subjects))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(16)
	for subject := range info.State.Subjects {
		g.Go(func() error {
			key := strings.TrimPrefix(subject, bucketSubjects)
			v, _, err := s.bucketValue(gctx, key)
			if errors.Is(err, jetstream.ErrKeyNotFound) {
				return nil
			}
			if err == nil {
				found <- entry{key, v}
			}
			return wrapError(err, "list %q", pattern)
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	close(found)
	all := make(map[string][]byte, len(found))
	for e := range found {
		all[e.key] = e.value
	}
	return all, nil
}
