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
	"github.com/tidemill/tidemill/jobs"
)

// # Starting from a trained graph
//
// A graph file can hold trained embeddings, listed by value, because ids depend on the job's features. Submit turns the values into ids
// (trained_graph_keys.go), and writes the rows and the dense weights as the job's first snapshot, like that of a warm start.
//
//   - a value cannot occur in its column: its row is left out, with a note; refused if that holds for all values
//   - two values with different rows get one id, by hash buckets, bucketize or a vocabulary: refused
//   - one value is not in a listed vocabulary: its row serves all unlisted values
//   - a cross, a learned vocabulary or learned buckets: refused
//   - two features of one table give a value different ids: refused
//   - expire: a note; refused for a frozen table
//   - train.max_rows, narrow values, standardize: a note. All trained rows are stored
//   - submit --from: the snapshot's state is used instead of the file's rows, with a note
//   - a backtest: refused if the file has rows
//
// Rejected:
//   - Loading the rows from the file on each server. Every restore and rebuild would need a second source of state.
//   - Storing ids in the file. The exporter would need the job's features and the topic's column types.

// A GraphStart makes a job's first snapshot from the trained weights in a graph file. NewGraphStart maps the file's
// embedding rows to the job's table keys, and Write stores them. Each key gets at most one row. The optimizers start with
// fresh state.
type GraphStart struct {
	// Notes holds messages for the user about weights in the file that the job leaves out or changes.
	Notes []string

	graphFile        *graphfile.File
	keyedRowsByTable [][]keyedRow // the rows to store, indexed like the file's tables
	uses             [][]bool     // as in graphfile.Binding
}

// keyedRow pairs a key in the job's embedding table with the graph file's row that initializes it.
type keyedRow struct {
	tableKey       uint64
	rowIndexInFile int
}

// NewGraphStart computes the table key of each trained embedding row in f. The argument to is the job's model, whose features convert a
// row's column value to its key. The error wraps tidemill.ErrInvalid if the job would lose trained rows.
func NewGraphStart(f *graphfile.File, to *model.Model) (*GraphStart, error) {
	binding, err := f.Fit(to.Spec, to.Plan.Shape())
	if err != nil {
		return nil, err
	}
	g := &GraphStart{graphFile: f, keyedRowsByTable: make([][]keyedRow, len(f.Rows)), uses: binding.Uses}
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
			return nil, tidemill.Invalid("feature %q is standardized with statistics that start empty, so the trained model would get other numbers than before its export",
				"remove standardize, and scale the number inside the model or in a column of the job", feature.Name)
		}
	}
	return g, nil
}

func (g *GraphStart) addNote(format string, args ...any) {
	g.Notes = append(g.Notes, fmt.Sprintf(format, args...))
}

// checkTableSettings adds a note for each setting of the job that deletes or changes a table's trained rows, or leaves no
// space for new ones. It returns an error if the rows of a frozen table would expire.
func (g *GraphStart) checkTableSettings(s *tidemill.Spec, t *graphfile.Table) error {
	choice := s.Tables[t.Name]
	if choice.Expire.Every > 0 && optimizerForTable(s.Optimizer, t.Name).Kind == tidemill.Frozen {
		return tidemill.Invalid("table %q is frozen, so a trained row that expires would never be learned again", "remove tables."+t.Name+".expire", t.Name)
	}
	if choice.Expire.Every > 0 {
		g.addNote("tables.%s.expire also deletes the trained rows whose values do not occur in the topic. Remove it to keep them", t.Name)
	}
	if choice.Values != "" && choice.Values != tidemill.ValuesFloat32 {
		g.addNote("tables.%s.values rounds the trained rows to %s, so predictions differ from those of the exported model", t.Name, choice.Values)
	}
	if most := s.Train.MaxRows; most > 0 && int64(t.Rows) >= most {
		g.addNote("table %q keeps its %d trained rows, but train.max_rows is %d, so new values get no rows of their own. Raise train.max_rows", t.Name, t.Rows, most)
	}
	return nil
}

// Write stores the parts of a job's first snapshot, and returns its manifest. to is the job's model. The caller must fill in
// the manifest's Job, Lineage, Generation, Schema, Created, and its position in the stream.
func (g *GraphStart) Write(ctx context.Context, b *blob.Bucket, to *model.Model, name snapshot.PartBlobNaming) (*snapshot.Manifest, error) {
	p := &Plan{from: to, to: to, tensors: make([]tensorValueSource, len(to.Layout.Tensors))}
	for t := range p.tensors {
		p.tensors[t].from = -1 // -1 means that the tensor is not copied from an earlier model; it keeps the graph file's values
	}
	var size int64
	for t, rows := range g.keyedRowsByTable {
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
		Ancestor: &jobs.Ancestor{Graph: g.graphFile.Hash, Snapshot: name.Number, Digest: snapshot.Digest{}.String()},
		SpecHash: to.Spec.Hash(), Spec: *to.Spec, Profile: to.Engine.Profile(),
		Layout: to.Layout, Parts: parts, Digest: snapshot.DigestOfParts(parts),
	}, nil
}

// addRows adds the graph file's trained embedding rows, with fresh optimizer state, to the snapshot shards that c is building.
func (g *GraphStart) addRows(c *converter) {
	for t, rows := range g.keyedRowsByTable {
		l := c.p.to.Layout.Tables[t]
		format, rounded := quant.Parse(l.Values)
		row := make([]float32, l.Width())
		weights := l.Weight(row)
		for _, r := range rows {
			s := tidemill.ShardOf(r.tableKey, c.newShards)
			if s < c.lo || s >= c.hi {
				continue
			}
			g.graphFile.Rows[t].CopyRow(weights, r.rowIndexInFile)
			if rounded {
				format.Nearest(weights)
			}
			c.p.to.Sparse[t].Init(l.StateOf(row), weights)
			if l.Average {
				copy(l.AverageOf(row), weights)
			}
			out := &c.shards[s-c.lo]
			out.ids[t] = append(out.ids[t], r.tableKey)
			out.rows[t] = append(out.rows[t], row...)
		}
	}
}
