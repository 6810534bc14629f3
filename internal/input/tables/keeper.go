package tables

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A Keeper makes sure that a serving replica can always load the tables that its models join. It records which models read which tables,
// stops the tables' topics from dropping rows that are still needed, and writes the checkpoints from which replicas start. If a table holds
// aggregates, its topic may drop rows once a checkpoint covers them.
type Keeper struct {
	Records         lease.Store // holds the list of tables of each model
	Stream          source.Stream
	CheckpointStore *blob.Bucket
	Logger          *slog.Logger
}

// Register records which tables a model joins, and keeps their topics from dropping rows until Unregister is called. Calls must not be
// concurrent.
func (k *Keeper) Register(ctx context.Context, model string, lookups []tidemill.Lookup) error {
	if len(lookups) == 0 {
		return nil
	}
	all, revision, err := k.tablesOf(ctx, model)
	if err != nil {
		return err
	}
	for i := range lookups {
		d := lookup.DefinitionOf(&lookups[i])
		d.Columns = nil
		if err := Hold(ctx, k.Stream, model, d, nil); err != nil {
			return err
		}
		if !slices.ContainsFunc(all, func(o lookup.Definition) bool { return definitionID(o) == definitionID(d) }) {
			all = append(all, d)
		}
	}
	value, err := json.Marshal(all)
	switch {
	case err != nil:
	case revision == 0:
		_, err = k.Records.Create(ctx, wire.TablesPrefix+model, value)
	default:
		_, err = k.Records.Update(ctx, wire.TablesPrefix+model, value, revision)
	}
	return err
}

// Unregister releases the tables of a model.
func (k *Keeper) Unregister(ctx context.Context, model string) error {
	all, revision, err := k.tablesOf(ctx, model)
	if err != nil || revision == 0 {
		return err
	}
	for _, d := range all {
		if err := Release(ctx, k.Stream, model, d); err != nil {
			return err
		}
	}
	return k.Records.Delete(ctx, wire.TablesPrefix+model, revision)
}

// tablesOf returns the tables of a model, and the revision of the model's entry in k.Records. The revision is 0 if there is no entry.
func (k *Keeper) tablesOf(ctx context.Context, model string) (all []lookup.Definition, revision uint64, err error) {
	e, err := k.Records.Get(ctx, wire.TablesPrefix+model)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, 0, nil
	}
	if err == nil {
		err = json.Unmarshal(e.Value, &all)
	}
	return all, e.Revision, err
}

// A usedTable is a table with the models that read it.
type usedTable struct {
	lookup.Definition
	modelNames []string
}

// uses returns the tables of all models, by their definitionID.
func (k *Keeper) uses(ctx context.Context) (map[string]usedTable, error) {
	entries, err := k.Records.List(ctx, wire.TablesPrefix)
	out := map[string]usedTable{}
	for _, e := range entries {
		var all []lookup.Definition
		if err := json.Unmarshal(e.Value, &all); err != nil {
			return nil, fmt.Errorf("record %s: %w", e.Key, err)
		}
		for _, d := range all {
			id := definitionID(d)
			out[id] = usedTable{d, append(out[id].modelNames, strings.TrimPrefix(e.Key, wire.TablesPrefix))}
		}
	}
	return out, err
}

// CheckUnused returns tidemill.ErrConflict if a model reads the topic as a table.
func (k *Keeper) CheckUnused(ctx context.Context, topic string) error {
	all, err := k.uses(ctx)
	for _, u := range all {
		if u.Topic == topic {
			return fmt.Errorf("model %[1]s looks columns up in topic %[2]s; delete the model first (tidemill delete model %[1]s): %[3]w", u.modelNames[0], topic, tidemill.ErrConflict)
		}
	}
	return err
}

// keepEvery is the interval at which a Keeper checks whether a table needs a new checkpoint.
const keepEvery = 10 * time.Second

// Run writes the tables' checkpoints, and deletes the checkpoints that no model needs, until ctx ends. Run works only while leads
// reports that this process is the leader.
func (k *Keeper) Run(ctx context.Context, leads func() bool) error {
	changes, err := k.Records.Watch(ctx, wire.TablesPrefix)
	if err != nil {
		return err
	}
	tick := time.NewTicker(keepEvery)
	defer tick.Stop()
	saved := map[string]*lookup.CheckpointHeader{}
	used := false    // whether some model joins a table
	changed := false // whether a model was registered or unregistered since the last successful cleanup
	for {
		select {
		case e, ok := <-changes:
			if !ok {
				return nil
			}
			changed = changed || e.Key != ""
		case <-tick.C:
			if !used && !changed || !leads() {
				continue
			}
			all, err := k.uses(ctx)
			if err == nil && changed {
				err = k.deleteUnused(ctx, all, saved)
			}
			if err == nil {
				used, changed = len(all) > 0, false
			}
			for id, u := range all {
				var failed error
				saved[id], failed = k.renew(ctx, u, saved[id])
				err = errors.Join(err, failed)
			}
			if err != nil && ctx.Err() == nil {
				k.Logger.Warn("a checkpoint of a joined table was not written, so replicas may take longer to start", "err", err)
			}
		}
	}
}

// deleteUnused deletes the checkpoints of tables other than the given ones.
func (k *Keeper) deleteUnused(ctx context.Context, used map[string]usedTable, saved map[string]*lookup.CheckpointHeader) error {
	return deleteCheckpoints(ctx, k.CheckpointStore, "", func(id string) bool {
		_, keep := used[id]
		if !keep {
			delete(saved, id)
		}
		return keep
	})
}

// DeleteCheckpoints deletes all table checkpoints that were written with the given Config.CheckpointOwner.
func DeleteCheckpoints(ctx context.Context, store *blob.Bucket, owner string) error {
	return deleteCheckpoints(ctx, store, owner, func(string) bool { return false })
}

func deleteCheckpoints(ctx context.Context, store *blob.Bucket, owner string, keep func(id string) bool) error {
	prefix := snapshot.TableCheckpointPrefix(owner)
	objects, listErr := store.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for o := range objects {
		if keep(strings.TrimPrefix(o.Key, prefix)) {
			continue
		}
		if err := snapshot.WrapStoreError("delete", o.Key, store.Delete(ctx, o.Key)); err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return err
		}
	}
	return snapshot.WrapStoreError("list", prefix, listErr())
}

// renew writes a new checkpoint of a table if enough rows were added since the last one. It returns the header of the newest checkpoint,
// which the caller passes as last in the next call.
func (k *Keeper) renew(ctx context.Context, u usedTable, last *lookup.CheckpointHeader) (*lookup.CheckpointHeader, error) {
	topic, err := k.Stream.Open(ctx, u.Topic)
	if err != nil {
		return last, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return last, err
	}
	cfg := Config{Definition: u.Definition, Stream: k.Stream, CheckpointStore: k.CheckpointStore, OldestEventToJoin: FloorOfRequests}
	if last == nil || last.Identity != info.Identity {
		last = &lookup.CheckpointHeader{Position: lookup.Position{Identity: info.Identity, Cut: info.First}}
		err := openCheckpoint(ctx, &cfg, topic, &info, func(r *lookup.CheckpointReader) error {
			last = new(r.CheckpointHeader)
			return nil
		})
		// After a transient error, the next call tries again. Any other error means that there is no usable checkpoint, so continue without
		// one.
		if wire.IsTransient(err) {
			return nil, err
		}
	}
	if !isCheckpointDue(info.Next.Rows()-last.Cut.Rows(), last.Rows) {
		return last, nil
	}

	// Unless the table holds aggregates, store all columns of the topic. One checkpoint then serves all model versions, which may select
	// different columns.
	if cfg.Query == nil {
		cfg.Columns = slices.Sorted(slices.Values(colname.ListFromSchema(info.Schema)))
	}
	f := Follow(cfg)
	defer f.Stop()
	if _, err := f.Sync(ctx); errors.Is(err, ErrTooLarge) { // the table does not fit into memory; do not try again until the topic has doubled
		return &lookup.CheckpointHeader{Position: lookup.Position{Identity: info.Identity, Cut: info.Next}, Rows: info.Next.Rows()}, err
	} else if err != nil {
		return last, err
	}
	now, err := f.save(ctx, func(_, _ int64) bool { return true })
	if now == nil {
		return last, err
	}
	for _, model := range u.modelNames {
		// If the table holds aggregates, such as counts per key, let its topic drop the rows that the new checkpoint covers. Skip a model
		// that has been deleted in the meantime; tablesOf returns the revision 0 for it.
		if _, revision, _ := k.tablesOf(ctx, model); revision != 0 && cfg.Query != nil {
			err = errors.Join(err, Hold(ctx, k.Stream, model, u.Definition, now.Cut))
		}
	}
	return now, err
}
