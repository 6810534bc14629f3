package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/sparse"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// writeSyntheticVersion writes a version of an untrained model over clicks, of about the given size in bytes. That suffices
// for serving benchmarks, where only a model's size and kind matter. The weights are derived from the version number,
// so different versions give different answers.
func writeSyntheticVersion(ctx context.Context, b *blob.Bucket, clicks *workload.Clicks, name string, job ClicksJobConfig, number, bytes int64) error {
	f, err := syntheticVersionFiles(clicks, name, job, number, bytes)
	if err != nil {
		return fmt.Errorf("cannot build a synthetic version: %w", err)
	}
	return snapshot.WriteVersion(ctx, b, f)
}

// knownRows is the number of initial clicks whose ids are all present in a synthetic version.
const knownRows = 2000

// syntheticVersionFiles returns the files that writeSyntheticVersion writes.
func syntheticVersionFiles(clicks *workload.Clicks, name string, job ClicksJobConfig, number, bytes int64) (*snapshot.VersionFiles, error) {
	yaml, err := ClicksJob(job)
	if err != nil {
		return nil, err
	}
	doc, err := spec.Parse(yaml, "job")
	if err != nil {
		return nil, err
	}
	s := *doc.Spec
	s.Model = name
	m, err := model.Compile(&s, clicks.Schema())
	if err != nil {
		return nil, err
	}
	f := &snapshot.VersionFiles{
		Version: tidemill.Version{Model: name, Number: number, Job: name, Lineage: "1", Cut: tidemill.Cut{number}, SpecHash: s.Hash(), Created: time.Now(), Profile: m.Engine.Profile()},
		Spec:    s,
	}
	if f.SchemaIPC, err = model.EncodeSchema(clicks.Schema()); err != nil {
		return nil, err
	}
	state := m.Plan.NewState()
	if m.Plan.Learns() {
		if f.Transforms, err = state.AppendBinary(nil); err != nil {
			return nil, err
		}
	}
	rows := clicks.Batch(0, knownRows)
	defer rows.Release()
	var in engine.Inputs
	if err := m.Plan.Sparse(m.Plan.NewWorkspace(), &in, rows, state); err != nil {
		return nil, err
	}
	r := rand.New(rand.NewPCG(uint64(number), 1))
	widths := int64(0)
	for _, t := range m.Layout.Tables {
		widths += int64(8 + 4*t.Dim)
	}
	for t, lookups := range engine.Lookups(nil, &engine.Scratch{}, &in, m.Engine) {
		table := snapshot.Frozen{TableSpec: m.Layout.Tables[t].TableSpec, IDs: append([]uint64(nil), lookups.Unique...)}
		for int64(len(table.IDs)) < bytes/widths {
			table.IDs = append(table.IDs, tidemill.Mix(uint64(len(table.IDs)))>>1) // duplicates are very unlikely
		}
		table.Weights = make([]float32, len(table.IDs)*table.Dim)
		for i := range table.Weights {
			table.Weights[i] = (r.Float32() - 0.5) / 4
		}
		f.Tables = append(f.Tables, table)
	}
	for _, t := range m.Layout.Tensors {
		v := snapshot.FrozenTensor{TensorSpec: t.TensorSpec, Values: make([]float32, t.Len())}
		for i := range v.Values {
			v.Values[i] = (r.Float32() - 0.5) / 16
		}
		f.Tensors = append(f.Tensors, v)
	}
	return f, nil
}

// writePerturbedVersions writes n thin versions. They share the tables of f, and each changes another 1 % of the rows.
func writePerturbedVersions(ctx context.Context, b *blob.Bucket, f *snapshot.VersionFiles, n int64) error {
	whole, shared := slices.Clone(f.Tables), make([]*sparse.Table, len(f.Tables))
	for i := range whole {
		var err error
		if whole[i], err = whole[i].Ascending(); err != nil {
			return err
		}
		if shared[i], err = shared[i].Push(whole[i].Rows().Run(), nil); err != nil {
			return err
		}
	}
	f.Thin = true
	for number := int64(1); number <= n; number++ {
		f.Version.Number, f.Version.Cut = number, tidemill.Cut{number}
		for i := range whole {
			top, err := shared[i].Push(perturbedRows(&whole[i], number).Run(), nil)
			if err != nil {
				return err
			}
			f.Tables[i] = snapshot.Frozen{TableSpec: whole[i].TableSpec, Stack: top}
		}
		if err := snapshot.WriteVersion(ctx, b, f); err != nil {
			return err
		}
	}
	return nil
}

// perturbedRows returns the first row of t and 1 % of the others with changed weights. The seed chooses the rows.
func perturbedRows(t *snapshot.Frozen, seed int64) sparse.Rows {
	r := sparse.Rows{Dim: t.Dim}
	for k, id := range t.IDs {
		if h := tidemill.Mix(id + uint64(seed)); k == 0 || h%100 == 0 {
			r.IDs = append(r.IDs, id)
			for _, w := range t.Weights[k*t.Dim:][:t.Dim] {
				r.Values = append(r.Values, w+float32(h>>40)/(1<<26)-0.125)
			}
		}
	}
	return r
}

// promoteVersion makes the given version serve, by appending a champion record with the number seq.
func promoteVersion(ctx context.Context, chain *snapshot.Chain, name string, seq, version int64) error {
	return registry.AppendChampion(ctx, chain, tidemill.Champion{Model: name, Seq: seq, Version: version, Kind: "promote", By: "bench", Why: "next version in the benchmark", At: time.Now()})
}
