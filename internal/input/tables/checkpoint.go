package tables

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// minRowsBetweenCheckpoints limits how often checkpoints are written: a topic must have gained more than this many rows since the last
// checkpoint. Fewer rows can be read again from the topic in a fraction of a second.
const minRowsBetweenCheckpoints = 200_000

// isCheckpointDue reports whether a new checkpoint would shorten the loading of a table. since is the number of rows that the topic has
// gained since the last checkpoint, and rows is the size of the table.
func isCheckpointDue(since, rows int64) bool { return since > max(minRowsBetweenCheckpoints, rows) }

// definitionID returns the id that names a table's checkpoint. It depends on the whole definition except for the selected columns.
func definitionID(d lookup.Definition) string {
	d.Columns = nil
	text, _ := json.Marshal(d) // a Definition always marshals
	return snapshot.TableID(text)
}

func checkpointName(owner string, d lookup.Definition) string {
	return snapshot.TableCheckpointPrefix(owner) + definitionID(d)
}

// holdsPosition reports whether a saved read position is still valid for a topic. The topic must have the same identity, and must extend to
// the saved offsets. The last row read from each partition, if the topic still has it, must have the saved append time.
func holdsPosition(ctx context.Context, topic source.Topic, info *source.Info, at *lookup.Position) (bool, error) {
	if at.Identity != info.Identity || len(at.Cut) > info.Partitions || !covers(info.Next, at.Cut) {
		return false, nil
	}
	for p, next := range at.Cut {
		if next <= info.First[p] || at.Appended[p] == 0 {
			continue
		}
		for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: next - 1, Next: next}, 1) {
			if err != nil || b.Appended.UnixNano() != at.Appended[p] {
				return false, err
			}
		}
	}
	return true, nil
}

var errOtherRows = errors.New("the topic has other rows than the checkpoint")

// openCheckpoint opens a table's checkpoint, and calls use with its reader. It fails if the checkpoint does not match the topic, as when
// the topic was replaced after the checkpoint was written.
func openCheckpoint(ctx context.Context, cfg *Config, topic source.Topic, info *source.Info, use func(*lookup.CheckpointReader) error) (err error) {
	name := checkpointName(cfg.CheckpointOwner, cfg.Definition)
	in, err := download.Open(ctx, cfg.CheckpointStore, name)
	if err != nil {
		return snapshot.WrapStoreError("read", name, err)
	}
	defer in.Close()
	defer func() {
		if in.Err() != nil {
			err = snapshot.WrapStoreError("read", name, in.Err())
		}
	}()
	r, err := lookup.ReadCheckpoint(in)
	if err != nil {
		return err
	}
	ok, err := holdsPosition(ctx, topic, info, &r.Position)
	if err != nil {
		return err
	}
	if !ok {
		return errOtherRows
	}
	return use(r)
}

// loadCheckpoint returns the table in the follower's checkpoint.
func (f *Follower) loadCheckpoint(ctx context.Context, topic source.Topic, info *source.Info) (*tableState, error) {
	t, err := lookup.NewTable(f.cfg.Definition, info.Schema)
	if err != nil {
		return nil, err
	}
	s := &tableState{table: t}
	err = openCheckpoint(ctx, &f.cfg, topic, info, func(r *lookup.CheckpointReader) error {
		s.readPosition, s.rowsReadAtLastCheckpoint = r.Position, r.Cut.Rows()
		return r.Fill(t, func() error { return f.checkMemory(s, memoryStep) })
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// SaveIfDue writes a checkpoint if the rows read since the last one outnumber both the table's rows and minRowsBetweenCheckpoints. It
// returns the topic offsets of the new checkpoint, or nil if it wrote none.
func (f *Follower) SaveIfDue(ctx context.Context) (tidemill.Cut, error) {
	header, err := f.save(ctx, isCheckpointDue)
	if header == nil {
		return nil, err
	}
	return header.Cut, err
}

func (f *Follower) save(ctx context.Context, due func(since, rows int64) bool) (*lookup.CheckpointHeader, error) {
	f.mu.Lock()
	s := f.tableBeingRead
	f.mu.Unlock()
	if s == nil || s.table != f.currentTable.Load() {
		return nil, nil
	}
	s.tableWriteMu.Lock()
	f.mu.Lock()
	at := s.readPosition
	at.Cut, at.Appended = at.Cut.Clone(), slices.Clone(at.Appended)
	f.mu.Unlock()
	rows := s.table.Stats().Rows
	var contents *lookup.Snapshot
	if due(at.Cut.Rows()-s.rowsReadAtLastCheckpoint, rows) {
		contents = s.table.Snapshot(at)
	}
	s.tableWriteMu.Unlock()
	if contents == nil {
		return nil, nil
	}

	name := checkpointName(f.cfg.CheckpointOwner, f.cfg.Definition)
	writing, abort := context.WithCancel(ctx)
	defer abort()
	w, err := f.cfg.CheckpointStore.NewWriter(writing, name, nil)
	if err != nil {
		return nil, snapshot.WrapStoreError("write", name, err)
	}
	if err = contents.Write(w); err != nil {
		abort()
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, snapshot.WrapStoreError("write", name, err)
	}
	s.tableWriteMu.Lock()
	defer s.tableWriteMu.Unlock()
	s.rowsReadAtLastCheckpoint = at.Cut.Rows()
	return &lookup.CheckpointHeader{Position: at, Rows: rows}, nil
}

// holderName returns the name of the retention hold that [Hold] places on the topic of table d. user names the pipe or model that needs the
// table.
func holderName(user string, d lookup.Definition) string {
	id := definitionID(d)
	if most := source.MaxNameLength - len(diskspace.TableHolderMark) - 2*len(id); len(user) > most {
		user = user[:most] + definitionID(lookup.Definition{Topic: user})
	}
	return user + diskspace.TableHolderMark + id
}

// Hold stops retention from deleting the rows that are needed to load table d from its topic. user names the pipe or model that needs the
// table. saved holds the topic offsets of the table's checkpoint, or is nil if no checkpoint is known.
//
// For a table of aggregates, Hold keeps only the rows that the checkpoint does not cover. For any other table it keeps the whole topic.
func Hold(ctx context.Context, stream source.Stream, user string, d lookup.Definition, saved tidemill.Cut) error {
	topic, err := stream.Open(ctx, d.Topic)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	if d.Query == nil {
		saved = nil
	}
	return topic.Retain(ctx, holderName(user, d), info.First.Max(saved))
}

// Release lets the stream drop the rows that Hold has kept for a pipe or a model.
func Release(ctx context.Context, stream source.Stream, user string, d lookup.Definition) error {
	topic, err := stream.Open(ctx, d.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	return topic.Retain(ctx, holderName(user, d), nil)
}
