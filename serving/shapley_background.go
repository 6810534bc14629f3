package serving

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
)

// This file provides the background rows, the reference against which a row's feature contributions are computed.

const (
	backgroundTimeout = 30 * time.Second // time limit for reading the background rows from the topic
	backgroundRetry   = time.Minute      // time until the topic is tried again after a failure
	keptBackgrounds   = 4                // number of cached backgrounds per model
)

// Sources of background rows, as Made.Background names them.
const (
	backgroundRecent = "recent" // a sample of the topic's newest rows before the version's cut
	backgroundProbes = "probes" // the sample rows stored with the version (its probe rows), used if the topic cannot be read
)

// shapleyBackground is a sample of rows with the columns that predictions need. Its rows are in Go's heap, and are never released.
type shapleyBackground struct {
	key     string // identifies the spec and the rounded cut for which the sample was drawn
	rows    arrow.RecordBatch
	source  string
	expires time.Time // time at which the sample expires; zero means never
}

// shapleyBackgroundCache caches a model's newest samples.
type shapleyBackgroundCache struct {
	mu  sync.Mutex // held while a sample is drawn, so that concurrent requests read the topic once
	all []*shapleyBackground
}

// shapleyBackgroundFor returns the background for a version. The first request for it reads the topic.
func (s *Server) shapleyBackgroundFor(ctx context.Context, m *servedModel, v *version) (*shapleyBackground, error) {
	made, spec := v.model.Version(), v.model.Spec()
	cut := evaluator.RoundCutForSampling(made.Cut.OfTopic(spec.Stream.Topic, spec.Stream.Topic, made.Origins))
	key := fmt.Sprint(made.Lineage, made.SpecHash, v.schema.Fingerprint(), cut)
	cache := &m.backgrounds
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.all = slices.DeleteFunc(cache.all, func(b *shapleyBackground) bool { return !b.expires.IsZero() && s.cfg.Now().After(b.expires) })
	if at := slices.IndexFunc(cache.all, func(b *shapleyBackground) bool { return b.key == key }); at >= 0 {
		return cache.all[at], nil
	}
	b := &shapleyBackground{key: key, source: backgroundRecent}
	var err error
	if b.rows, err = s.sampleRowsBeforeCut(ctx, v, cut); err != nil {
		s.log.Warn("recent rows cannot be read; contributions use the version's probe rows", "model", m.name, "error", err)
	}
	if b.rows == nil {
		probes, err := v.model.Probe()
		if err != nil {
			return nil, err
		}
		if probes == nil {
			return nil, tidemill.Invalid("version %d has no background rows for contributions", "use a version that was created while the topic had rows", v.number)
		}
		defer probes.Release()
		if b.rows, err = v.prepareRowsForContributions(probes); err != nil {
			return nil, err
		}
		b.source, b.expires = backgroundProbes, s.cfg.Now().Add(backgroundRetry)
	}
	cache.all = append(cache.all[max(0, len(cache.all)+1-keptBackgrounds):], b)
	return b, nil
}

// sampleRowsBeforeCut returns a sample of the rows before a cut, or nil if there is none.
func (s *Server) sampleRowsBeforeCut(ctx context.Context, v *version, cut tidemill.Cut) (arrow.RecordBatch, error) {
	if s.cfg.Source == nil {
		return nil, nil
	}
	// Keep reading even if the client gives up, so that its retry finds the sample ready.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), backgroundTimeout)
	defer cancel()
	r := evaluator.Replay{Spec: v.model.Spec(), Job: v.model.Version().Job, Store: s.cfg.Store, Stream: s.cfg.Source, Computes: v.model.ComputesWindow}
	sample, err := r.SampleRecentRows(ctx, v.model.Features(), cut)
	if sample == nil {
		return nil, err
	}
	defer sample.Release()
	return v.prepareRowsForContributions(sample)
}
