package warmstart

import (
	"context"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A GraphStart makes a job's first snapshot from the weights in a graph file. The optimizers' state is fresh.
type GraphStart struct {
	// Notes tells the user which of the file's weights the job does not use as they are.
	Notes []string

	file   *graphfile.File
	tables [][]keyedRow // the rows to store, indexed like the file's tables
}

// keyedRow names the row of the file that a table key gets.
type keyedRow struct {
	key uint64
	row int
}

// NewGraphStart finds the table keys of the file's rows with the features of the job to. The error wraps tidemill.ErrInvalid if
// the job would lose trained rows.
func NewGraphStart(f *graphfile.File, to *model.Model) (*GraphStart, error) {
	binding, err := f.Fit(to.Spec, to.Plan.Shape())
	if err != nil {
		return nil, err
	}
	g := &GraphStart{file: f, tables: make([][]keyedRow, len(f.Rows))}
	for t, table := range f.Manifest.Tables {
		if table.Rows == 0 {
			g.addNote("the graph file has no trained rows for table %q, which therefore starts from its initializer", table.Name)
			continue
		}
		if err := g.checkTableSettings(to.Spec, &table); err != nil {
			return nil, err
		}
		if err := g.assignKeys(to.Plan, t, binding.Uses[t]); err != nil {
			return nil, err
		}
	}
	for i := range to.Spec.Features {
		if feature := &to.Spec.Features[i]; f.Manifest.Trained && feature.Standardize != nil {
			g.addNote("feature %q is standardized with statistics that start empty, so the trained model gets other numbers than in Keras. "+
				"Remove standardize, and scale the number inside the model or in a column of the job", feature.Name)
		}
	}
	return g, nil
}

func (g *GraphStart) addNote(format string, args ...any) {
	g.Notes = append(g.Notes, fmt.Sprintf(format, args...))
}

// checkTableSettings reports the settings of the job that delete or change a table's trained rows.
func (g *GraphStart) checkTableSettings(s *tidemill.Spec, t *graphfile.Table) error {
	choice := s.Tables[t.Name]
	if choice.Expire.Every > 0 && optimizerForTable(s.Optimizer, t.Name).Kind == tidemill.Frozen {
		return tidemill.Invalid("table %q is frozen, so a trained row that expires would never be learned again", "remove tables."+t.Name+".expire", t.Name)
	}
	if choice.Expire.Every > 0 {
		g.addNote("tables.%s.expire also deletes the trained rows whose values do not occur in the topic. Remove it to keep them", t.Name)
	}
	if choice.Values != "" && choice.Values != tidemill.ValuesFloat32 {
		g.addNote("tables.%s.values rounds the trained rows to %s, so predictions differ from those of Keras", t.Name, choice.Values)
	}
	if most := s.Train.MaxRows; most > 0 && int64(t.Rows) >= most {
		g.addNote("table %q keeps its %d trained rows, but train.max_rows is %d, so new values get no rows of their own. Raise train.max_rows", t.Name, t.Rows, most)
	}
	return nil
}

// Write writes the parts of the first snapshot of the job to, and returns its manifest. The caller must fill in the manifest's
// Job, Lineage, Generation, Schema, Created, and its position in the stream.
func (g *GraphStart) Write(ctx context.Context, b *blob.Bucket, to *model.Model, name snapshot.PartBlobNaming) (*snapshot.Manifest, error) {
	p := &Plan{from: to, to: to, tensors: make([]tensorValueSource, len(to.Layout.Tensors))}
	for t := range p.tensors {
		p.tensors[t].from = -1 // the initial values come from the graph file
	}
	var size int64
	for t, rows := range g.tables {
		size += 4 * int64(len(rows)) * int64(to.Layout.Tables[t].Width())
	}
	c := newConverter(p, 0)
	parts, err := c.writeParts(ctx, b, name, size, groupBytes, func() error {
		g.addRows(c)
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	return &snapshot.Manifest{
		Format: snapshot.Format, Model: to.Spec.Model, Number: name.Number,
		Ancestor: &snapshot.Ancestor{Graph: g.file.Hash, Snapshot: name.Number},
		SpecHash: to.Spec.Hash(), Spec: *to.Spec, Profile: to.Engine.Profile(),
		Layout: to.Layout, Parts: parts, Digest: snapshot.DigestOfParts(parts),
	}, nil
}

// addRows adds the trained rows to the shards that c is converting.
func (g *GraphStart) addRows(c *converter) {
	for t, rows := range g.tables {
		l := c.p.to.Layout.Tables[t]
		format, rounded := quant.Parse(l.Values)
		row := make([]float32, l.Width())
		weights := l.Weight(row)
		for _, r := range rows {
			s := tidemill.ShardOf(r.key, c.newShards)
			if s < c.lo || s >= c.hi {
				continue
			}
			g.file.Rows[t].CopyRow(weights, r.row)
			if rounded {
				format.Nearest(weights)
			}
			c.p.to.Sparse[t].Init(l.StateOf(row), weights)
			if l.Average {
				copy(l.AverageOf(row), weights)
			}
			out := &c.shards[s-c.lo]
			out.ids[t] = append(out.ids[t], r.key)
			out.rows[t] = append(out.rows[t], row...)
		}
	}
}
