package evaluator

import (
	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A Replay reads rows as one job does. It is used for one pass, by one goroutine.
type Replay struct {
	Spec *tidemill.Spec
	// Job is the job's name. Its snapshots in Store provide the windowed aggregates of earlier rows. Store is optional.
	Job   string
	Store *blob.Bucket
	// Stream holds the job's topic. If it is nil, the windowed aggregates of a table start empty, and NoStream holds
	// the reason.
	Stream   source.Stream
	NoStream error
	// Schema is the schema that the job was trained on. It is needed only if the topic cannot be read, and may be nil.
	Schema *arrow.Schema
	// Computes reports whether the job computes a window itself, although its topic may now have a column of that name. It may be nil.
	Computes func(window string) bool

	// The Report counts the rows that were left out. Its notes tell the user where the replay differs from production.
	rowset.Report
}

// jobSchema returns the columns of the job's own topic that the job can read.
func (r *Replay) jobSchema(own *OpenedTopic) *arrow.Schema {
	if r.Computes == nil {
		return own.Info.Schema
	}
	return windowed.WithoutGainedColumns(r.Spec, own.Info.Schema, r.Computes)
}

// visitExceptBadRows removes the rows listed in bad, and calls f with the rest. It does not call f if no row is left.
func visitExceptBadRows(rows arrow.RecordBatch, bad []feature.BadRow, f rowset.Visitor) error {
	if len(bad) == int(rows.NumRows()) {
		return nil
	}
	kept := feature.DropRows(rows, bad)
	defer kept.Release()
	return f(kept)
}
