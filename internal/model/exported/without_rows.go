package exported

import (
	"context"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file replaces the parts of a stored version that hold values of training rows.

// holdsRows reports whether a blob of a stored version may hold values of training rows, or predictions for them.
func holdsRows(b snapshot.Blob) bool { return isProbeBlob(b) || b.Kind == snapshot.KindTransforms }

func isProbeBlob(b snapshot.Blob) bool {
	return b.Kind == snapshot.KindProbes || b.Kind == snapshot.KindExpected
}

// replaceRows writes replacements for the blobs that holdsRows selects from the store from to the store to, and lists them in m. The
// learned state loses its samples, and the probe rows become synthetic.
func replaceRows(ctx context.Context, to, from *blob.Bucket, m *snapshot.VersionManifest) error {
	data := map[string][]byte{}
	for _, b := range m.Blobs {
		if b.Kind == snapshot.KindSchema || b.Kind == snapshot.KindTransforms {
			var err error
			if data[b.Kind], err = snapshot.ReadBlob(ctx, from, b); err != nil {
				return err
			}
		}
	}
	err := foreign.CacheModelsUsedBySpec(ctx, &m.Spec, func(ctx context.Context, sum string) ([]byte, error) {
		return snapshot.ReadGraphFile(ctx, from, sum)
	})
	if err != nil {
		return err
	}
	state, err := stateWithoutSamples(&m.Spec, data[snapshot.KindSchema], data[snapshot.KindTransforms])
	if err != nil {
		return err
	}
	parts := &snapshot.VersionFiles{Version: m.Version, Spec: m.Spec, SchemaIPC: data[snapshot.KindSchema], Transforms: state}
	if parts.Probes, err = syntheticProbes(ctx, from, m, state); err != nil {
		return err
	}
	if err := snapshot.WriteVersion(ctx, to, parts); err != nil {
		return err
	}
	written, err := snapshot.ReadVersionManifest(ctx, to, m.Version.Model, m.Version.Number)
	if err != nil {
		return err
	}
	m.Blobs = slices.DeleteFunc(slices.Clone(m.Blobs), holdsRows)
	for _, b := range written.Blobs {
		if holdsRows(b) {
			m.Blobs = append(m.Blobs, b)
		}
	}
	return nil
}

// stateWithoutSamples returns a version's learned state without the values that were kept only for further training.
func stateWithoutSamples(spec *tidemill.Spec, schemaIPC, state []byte) ([]byte, error) {
	if len(state) == 0 {
		return nil, nil
	}
	schema, err := model.DecodeSchema(schemaIPC)
	if err != nil {
		return nil, err
	}
	if spec.Architecture.Kind != tidemill.Graph && hasEngine(spec) {
		m, err := model.Compile(spec, schema)
		if err != nil {
			return nil, err
		}
		defer m.Close()
		switch e := m.Engine.(type) {
		case engine.SamplingModel:
			return e.WithoutSamples(state)
		case engine.StatefulModel:
			return state, nil
		}
	}
	plan, _, err := model.CompileFeaturesAndWindows(spec, schema)
	if err != nil {
		return nil, err
	}
	transforms, err := plan.LoadState(state)
	if err != nil {
		return nil, err
	}
	return transforms.AppendPublic(nil)
}

// hasEngine reports whether this program can run the model.
func hasEngine(spec *tidemill.Spec) bool {
	_, err := model.Driver(spec)
	return err == nil
}

// syntheticProbes returns synthetic probe rows, with the predictions that a version makes from the given state. It first verifies
// the version by its own probe rows. The result is empty if the version has none, or if this program cannot run it.
func syntheticProbes(ctx context.Context, store *blob.Bucket, m *snapshot.VersionManifest, state []byte) (none snapshot.Probes, err error) {
	if !slices.ContainsFunc(m.Blobs, isProbeBlob) || !hasEngine(&m.Spec) {
		return none, nil
	}
	files, err := (*snapshot.Cache)(nil).ReadFiles(ctx, store, m, nil)
	if err != nil {
		return none, err
	}
	files.Transforms = state
	loaded, err := predict.Load(files)
	if err != nil {
		return none, fmt.Errorf("%w; --no-probes exports a version without loading it", err)
	}
	defer loaded.Close()
	_, diff, err := loaded.CheckProbeRows()
	if err != nil {
		return none, err
	}
	if !(diff <= predict.ProbeTolerance(&m.Spec)) {
		return none, fmt.Errorf("version %d does not predict its probe rows as the trainer did: %w", m.Version.Number, tidemill.ErrCorrupt)
	}
	return loaded.SyntheticProbes()
}

// withoutNotes returns a spec's inferred choices without their notes, which may quote rows.
func withoutNotes(c *tidemill.Choice) *tidemill.Choice {
	if c == nil {
		return nil
	}
	bare := *c
	bare.Notes = nil
	return &bare
}
