package serving

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file serves the named outputs of models whose computation graph has more outputs than the main prediction.

// graphOutput is a named output of a model's computation graph that clients can request. A version without that graph may become the
// champion. The new champion then still offers the output, so that requests for the output keep working.
type graphOutput struct {
	arrow.Field
	source outputSource
}

// outputSource says where the values of a graphOutput come from.
type outputSource uint8

const (
	fromGraph      outputSource = iota // the version's own graph
	fromPrediction                     // the serving version lacks the output, and its own prediction is returned in its place
	fromNowhere                        // the serving version lacks the output and has no substitute, so it is null
)

// graphOutputsOf lists the named outputs that clients can request from a model version with the given spec. A version that was imported, or
// trained by a competing job, must also offer the outputs of the model that it displaces. replaced is the spec of that model, or nil.
func graphOutputsOf(spec, replaced *tidemill.Spec) (all []graphOutput) {
	for _, f := range predict.GraphOutputFields(spec) {
		all = append(all, graphOutput{f, fromGraph})
	}
	if replaced == nil {
		return all
	}
	for _, f := range predict.GraphOutputFields(replaced) {
		switch {
		case spec.Architecture.OutputIndex(f.Name) >= 0:
		case replaced.Architecture.OutputIndex(f.Name) == 0 && spec.Label.Offset == replaced.Label.Offset:
			all = append(all, graphOutput{f, fromPrediction})
		default:
			all = append(all, graphOutput{f, fromNowhere})
		}
	}
	return all
}

// replacedSpec returns the spec of the model that v displaces, which is the spec of the newest version from the model's main training job.
// It returns nil if there is no such version. It also returns nil unless v was imported or was trained by a competing (challenger) job.
func (s *Server) replacedSpec(ctx context.Context, model string, v tidemill.Version) (*tidemill.Spec, error) {
	if !v.Outside() {
		return nil, nil
	}
	numbers, err := registry.ListVersions(ctx, s.cfg.Store, model)
	if err != nil {
		return nil, err
	}
	for _, number := range slices.Backward(numbers) {
		m, err := snapshot.ReadVersionManifest(ctx, s.cfg.Store, model, number)
		switch {
		case errors.Is(err, tidemill.ErrNotFound), errors.Is(err, tidemill.ErrCorrupt): // try the next older version
		case err != nil:
			return nil, err
		case !m.Version.Outside():
			return &m.Spec, nil
		}
	}
	return nil, nil
}

// graphOutputNamed returns the graph output with the given name, or nil. A graph output takes precedence over any other kind of output with
// the same name, such as a derived column.
func (v *version) graphOutputNamed(name string) *graphOutput {
	for i := range v.outputs {
		if v.outputs[i].Name == name {
			return &v.outputs[i]
		}
	}
	return nil
}

// width returns the dimensions of one row of the output.
func (o *graphOutput) width() []int64 {
	if list, ok := o.Type.(*arrow.FixedSizeListType); ok {
		return []int64{int64(list.Len())}
	}
	return nil
}

// describe returns the description of the output's tensor.
func (o *graphOutput) describe() Field {
	f, _ := outputField(o.Name, o.Type) // cannot fail: every type that a graph can output has a tensor type
	f.Shape = append([]int64{-1}, o.width()...)
	return f
}

// computeGraphOutput returns the response tensor of the named output o. s is the scorer that has just computed predictions for rows.
func (v *version) computeGraphOutput(o *graphOutput, rows arrow.RecordBatch, s *predict.Scorer, predictions []float32) (_ Made, err error) {
	var column arrow.Array
	n := int(rows.NumRows())
	switch {
	case o.source == fromGraph:
		if column, err = v.model.Output(s, o.Name, rows, predictions); err != nil {
			return Made{}, err
		}
	case o.source == fromPrediction && len(predictions) == (&Made{Width: o.width()}).Elements(n):
		column = predict.GraphOutputColumn(o.Type, n, predictions, v.model.Spec().Label.Offset)
	default:
		column = predict.GraphOutputColumn(o.Type, n, nil, 0)
	}
	defer column.Release()
	elements := column
	if lists, ok := column.(*array.FixedSizeList); ok {
		elements = lists.ListValues()
	}
	datatype, raw, err := tensor.Encode(elements)
	return Made{Name: o.Name, Datatype: datatype, Raw: raw, Nulls: tensor.FormatNullPositions(elements), Width: o.width(), Unpadded: true}, err
}
