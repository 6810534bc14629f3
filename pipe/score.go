package pipe

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// version is a loaded one. It is counted, and given back by release.
type version struct {
	number   int64 // 0: a constant answers in its place
	model    *predict.Model
	constant []float32 // by output; nil: model answers
	memory   string    // what its columns remember; "": nothing
	refs     atomic.Int64
}

func (v *version) release() {
	if v.refs.Add(-1) == 0 {
		v.model.Close()
	}
}

// lookEvery is how old the knowledge of what serves may be when rows are scored.
const lookEvery = time.Second

// champions are the versions that serve, for all pipes of a process.
type champions struct {
	store    *blob.Bucket
	tables   *snapshot.Cache
	isolator engine.Isolator
	log      *slog.Logger

	mu    sync.Mutex
	seats map[string]*seat
}

// seat is what serves of a model.
type seat struct {
	mu     sync.Mutex // held while a version is loaded, which all lanes wait for
	now    *version
	seq    int64 // of its champion record
	looked time.Time
	users  int // guarded by champions.mu
}

// join says that a model will be asked. leave takes that back.
func (c *champions) join(model string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seats[model] == nil {
		c.seats[model] = &seat{}
	}
	c.seats[model].users++
}

func (c *champions) leave(model string) {
	c.mu.Lock()
	s := c.seats[model]
	s.users--
	last := s.users == 0
	if last {
		delete(c.seats, model)
	}
	c.mu.Unlock()
	if !last {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now != nil {
		s.now.release()
		s.now = nil
	}
}

// pin returns the version that serves, which the caller releases. tidemill.ErrNotReady: none does yet.
func (c *champions) pin(ctx context.Context, model string) (*version, error) {
	c.mu.Lock()
	s := c.seats[model]
	c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now == nil || time.Since(s.looked) > lookEvery {
		if err := c.look(ctx, model, s); err != nil {
			if s.now == nil || ctx.Err() != nil {
				return nil, err
			}
			c.log.Warn("the version that serves cannot be had; the one before scores on", "model", model, "err", err)
		}
		s.looked = time.Now()
	}
	s.now.refs.Add(1)
	return s.now, nil
}

// look loads what serves now, unless that is s.now.
func (c *champions) look(ctx context.Context, model string, s *seat) error {
	chain, err := registry.Champions(c.store, model)
	if err != nil {
		return err
	}
	_, rec, err := registry.LastChampion(ctx, chain)
	if rec == nil {
		if err == nil {
			err = fmt.Errorf("no version of model %s serves yet: %w", model, tidemill.ErrNotReady)
		}
		return err
	}
	if s.now != nil && s.seq == rec.Seq {
		return nil
	}
	files, err := c.tables.Read(ctx, c.store, model, rec.Version)
	if err != nil {
		return err
	}
	v := &version{number: rec.Version}
	if v.model, err = predict.LoadIn(files, c.isolator); err != nil {
		return err
	}
	if len(rec.Constant) > 0 {
		v.number, v.constant = 0, rec.Constant
	}
	if v.model.Memory() != nil {
		spec := v.model.Spec()
		of, err := json.Marshal([]any{v.model.Version().Job, spec.Columns, spec.Where, spec.Dedup, spec.Time, spec.Stream.Topic, spec.Stream.Kafka})
		if err != nil {
			return err
		}
		v.memory = string(of)
	}
	v.refs.Store(1)
	if s.now != nil {
		s.now.release()
	}
	s.now, s.seq = v, rec.Seq
	c.log.Info("a version scores", "model", model, "version", v.number)
	return nil
}
