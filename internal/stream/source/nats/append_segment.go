package nats

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

// append stores a file of the incoming folder as a segment, and then its message. It continues if the command that asked has died.
func (k *SegmentKeeper) append(ctx context.Context, r appendSegmentRequest) (tidemill.Range, error) {
	p, key, err := k.checkAppend(ctx, r)
	if err != nil {
		return tidemill.Range{}, err
	}
	l := k.ledgerOf(r.partitionName)
	l.appending.Lock()
	defer l.appending.Unlock()
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return tidemill.Range{}, err
	}
	f := frame.Frame{
		Rows: r.Contents.Rows(), Fingerprint: r.Fingerprint, Mark: k.s.cfg.Rand(), Key: key.StoredString(),
		Reference: &frame.Reference{After: st.LastSeq, Contents: r.Contents},
	}
	c := &appendCall{Append: frame.Append{Rows: f.Rows, Key: key}, print: f.Fingerprint, mark: f.Mark, data: frame.New(f), lastSeq: st.LastSeq + segment.Window, done: make(chan appendResult, 1)}
	frame.SetOffsetAndChecksum(c.data, 0)
	if _, err := frame.Parse(c.data); err != nil {
		return tidemill.Range{}, fmt.Errorf("%w: the request does not describe a segment", tidemill.ErrInvalid)
	}
	if err := l.admit(f.SegmentID(), r.Contents.Size()); err != nil {
		return tidemill.Range{}, err
	}
	res := l.storeAndPublish(ctx, p, c, f.SegmentID(), filepath.Join(k.cfg.Incoming, r.File))
	if res.err == nil && !res.repeated {
		l.change(func() { l.isUnsettled = false })
	} else if ctx.Err() == nil {
		k.sweeping.Lock()
		defer k.sweeping.Unlock()
		_ = l.settle(ctx, p) // the next sweep tries again
	}
	return res.rows, res.err
}

// checkAppend validates a request, and marks the topic as one that has segments.
func (k *SegmentKeeper) checkAppend(ctx context.Context, r appendSegmentRequest) (p *partition, key source.Key, err error) {
	if k.cfg.Incoming == "" || k.s.cfg.AllReadCompact == nil || !k.s.cfg.AllReadCompact(ctx) {
		return nil, key, fmt.Errorf("this stream takes no segments: %w", tidemill.ErrDenied)
	}
	if key, err = source.ParseAppendKey(r.Key); err != nil {
		return nil, key, err
	}
	info, err := os.Lstat(filepath.Join(k.cfg.Incoming, r.File))
	if err != nil || r.File != filepath.Base(r.File) || !info.Mode().IsRegular() || info.Size() != r.Contents.Size() {
		return nil, key, fmt.Errorf("the stream's node does not see the file: %w", tidemill.ErrNotFound)
	}
	if p, err = k.s.openNamedPartition(ctx, r.partitionName); err != nil {
		return nil, key, err
	} else if p == nil {
		return nil, key, fmt.Errorf("topic %q was deleted: %w", r.Topic, tidemill.ErrNotFound)
	}
	if _, err := p.t.schemaByFingerprint(ctx, r.Fingerprint); err != nil {
		return nil, key, err
	}
	return p, key, nil
}

// admit counts a new segment, if the stream has room for it. The caller holds l.appending.
func (l *ledger) admit(id segment.ID, bytes int64) error {
	if _, isUnsettled := l.state(); isUnsettled {
		return fmt.Errorf("the last append of a segment is still being checked: %w", tidemill.ErrNotReady)
	}
	l.k.admitting.Lock()
	defer l.k.admitting.Unlock()
	if err := l.k.cfg.Admit(bytes); err != nil {
		return err
	}
	l.change(func() { l.record.Bytes, l.record.Newest, l.isUnsettled = l.record.Bytes+bytes, id.String(), true })
	return nil
}

// storeAndPublish takes the durable steps of an append in order. Whichever is the last before a crash, settle finds the segment.
func (l *ledger) storeAndPublish(ctx context.Context, p *partition, c *appendCall, id segment.ID, path string) appendResult {
	upload, cancel := context.WithTimeout(ctx, segmentRequestTimeout)
	defer cancel()
	err := p.t.allowSegments(upload)
	if err == nil {
		err = l.save(upload)
	}
	if err == nil {
		err = l.k.cfg.Store.Add(upload, l.name.folder()+id.String(), path)
	}
	if err != nil {
		return appendResult{err: err}
	}
	return p.appendInTurn(ctx, c) // without a time limit, so that the outcome is known
}

// allowSegments marks the topic's record, so that earlier releases refuse the topic and do not take its rows for lost.
func (t *topic) allowSegments(ctx context.Context) error {
	for !t.hasSegments() {
		r, rev, err := t.readTopicRecord(ctx)
		if err == nil && !r.Schemas.HasSegments() {
			if r.Schemas, err = r.Schemas.WithSegments(); err == nil {
				_, err = t.s.storeTopicRecord(ctx, t.name, r, rev)
			}
		}
		if err == nil {
			err = t.refresh(ctx)
		}
		if err != nil && !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
	return nil
}

// hasSegments reports whether the topic is known to be marked by allowSegments.
func (t *topic) hasSegments() bool {
	seen := t.seen.Load()
	return seen != nil && seen.segments
}
