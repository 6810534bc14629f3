package tables

import (
	"context"
	"encoding/json"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
)

// A Set holds the tables of a list of look-ups, and keeps them up to date until it is closed. Followers[i] reads the table of
// Lookups[i]. A Set is safe for concurrent use.
type Set struct {
	Lookups      []tidemill.Lookup
	Followers    []*Follower // the follower of each look-up; look-ups with the same definition share one
	releaseFuncs []func()    // called by Close, to stop the followers or to return them to their Cache
}

// NewSet starts to read the tables of look-ups. configure returns the settings for a table. The caller must close the Set.
func NewSet(lookups []tidemill.Lookup, configure func(lookup.Definition) Config) *Set {
	s := &Set{Lookups: lookups}
	started := map[string]*Follower{}
	for i := range lookups {
		d := lookup.DefinitionOf(&lookups[i])
		key := definitionKey(d)
		if started[key] == nil {
			started[key] = Follow(configure(d))
			s.releaseFuncs = append(s.releaseFuncs, started[key].Stop)
		}
		s.Followers = append(s.Followers, started[key])
	}
	return s
}

func definitionKey(d lookup.Definition) string {
	text, _ := json.Marshal(d) // a Definition always marshals
	return string(text)
}

// Close releases the tables. It does nothing for a nil Set.
func (s *Set) Close() {
	if s == nil {
		return
	}
	for _, release := range s.releaseFuncs {
		release()
	}
}

// Sync waits until each table has caught up with the current end of its topic, and returns the tables.
func (s *Set) Sync(ctx context.Context) ([]*lookup.Table, error) {
	all := make([]*lookup.Table, len(s.Followers))
	for i, f := range s.Followers {
		var err error
		if all[i], err = f.Sync(ctx); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// AppendCurrent appends the table of each look-up to dst, without waiting for new rows. Call it only after Sync has succeeded.
func (s *Set) AppendCurrent(dst []*lookup.Table) []*lookup.Table {
	for _, f := range s.Followers {
		t, _ := f.Current()
		dst = append(dst, t)
	}
	return dst
}
