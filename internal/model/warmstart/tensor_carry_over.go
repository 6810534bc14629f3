package warmstart

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// planTensorCarryOver decides, for each dense tensor, which values are carried over from the old job.
func (p *Plan) planTensorCarryOver() {
	was, now := tensorRowInputNames(p.from), tensorRowInputNames(p.to)
	wasColumns, nowColumns := tensorColumnInputNames(p.from), tensorColumnInputNames(p.to)
	for i, t := range p.to.Layout.Tensors {
		what := "tensor " + t.Name
		k := slices.IndexFunc(p.from.Layout.Tensors, func(o snapshot.TensorLayout) bool { return o.Name == t.Name })
		move := tensorValueSource{from: k}
		wider := k >= 0 && p.grewOnlyByClasses(i, p.from.Layout.Tensors[k].Shape)
		switch {
		case k < 0:
			p.addDecision(jobs.Initialised, what, "the snapshot lacks it")
		case now[i] != nil && was[k] != nil && (wider || slices.Equal(t.Shape[1:], p.from.Layout.Tensors[k].Shape[1:])):
			if slices.Equal(now[i], was[k]) && !wider {
				p.addDecision(jobs.Carried, what, "")
				break
			}
			fresh := 0
			for _, name := range now[i] {
				row := slices.Index(was[k], name)
				if row < 0 {
					fresh++
				}
				move.rows = append(move.rows, row)
			}
			p.addDecision(jobs.Carried, what, "row by row: %d carried, %d initialised, %d gone with their features", len(now[i])-fresh, fresh, len(was[k])-(len(now[i])-fresh))
		case wider:
			move.rows = identityMap(min(p.from.Layout.Tensors[k].Shape[0], t.Shape[0]), t.Shape[0])
			p.addDecision(jobs.Carried, what, "with initial values for the new classes")
		case wasColumns[k] != nowColumns[i]:
			p.addDiscardDecision(what, "its columns correspond to the model's inputs, which have changed")
			p.addDecision(jobs.Initialised, what, "for the new inputs")
			move.from = -1
		case !slices.Equal(t.Shape, p.from.Layout.Tensors[k].Shape):
			p.addDiscardDecision(what, "its shape was %v and is %v", p.from.Layout.Tensors[k].Shape, t.Shape)
			p.addDecision(jobs.Initialised, what, "in its new shape")
			move.from = -1
		default:
			p.addDecision(jobs.Carried, what, "")
		}
		p.tensors = append(p.tensors, move)
	}
	for _, o := range p.from.Layout.Tensors {
		if !slices.ContainsFunc(p.to.Layout.Tensors, func(t snapshot.TensorLayout) bool { return t.Name == o.Name }) {
			p.addDiscardDecision("tensor "+o.Name, "the new spec has no tensor of this name")
		}
	}
}

// tensorRowInputNames returns, for each tensor whose rows correspond to model inputs, the name of each row's input. The entry is
// nil for other tensors.
func tensorRowInputNames(m *model.Model) [][]string {
	out := make([][]string, len(m.Layout.Tensors))
	shape := m.Plan.Shape()
	plan, err := engine.NewPlan(m.Spec, shape)
	if err != nil { // not expected, because the model was compiled from the same spec
		return out
	}
	var dense []string
	for _, name := range m.Plan.DenseNames() {
		dense = append(dense, "number "+name)
	}
	set := func(tensor int, rows []string) {
		if tensor >= 0 && len(rows) == m.Layout.Tensors[tensor].Shape[0] {
			out[tensor] = rows
		}
	}
	if plan.Wide != nil {
		set(plan.Wide.Dense, dense)
	}
	if plan.FM != nil {
		set(plan.FM.Dense, dense)
		set(plan.FM.DenseFactors, dense)
	}
	if a := plan.Attention; a != nil {
		var fields, positions []string
		for _, f := range shape.Attended {
			fields = append(fields, shape.FieldNames[f.Field])
			for k := range f.Max {
				positions = append(positions, fmt.Sprintf("%s %d", shape.FieldNames[f.Field], k))
			}
		}
		set(a.Weights, fields)
		set(a.Positions, positions)
	}
	if x := plan.Interaction; x != nil {
		var vectors, rows []string
		if len(x.Bottom) > 0 {
			set(x.Bottom[0].Weight, dense)
			vectors = append(vectors, "numbers")
			for k := range x.Dim {
				rows = append(rows, fmt.Sprintf("numbers %d", k))
			}
		}
		for _, f := range x.Fields {
			vectors = append(vectors, "field "+shape.FieldNames[f])
		}
		for b := range vectors {
			for a := range b {
				// The product is commutative, so its name must not depend on the order of the fields.
				rows = append(rows, fmt.Sprintf("%s times %s", min(vectors[a], vectors[b]), max(vectors[a], vectors[b])))
			}
		}
		set(plan.Deep.Layers[0].Weight, rows)
	} else if d := plan.Deep; d != nil {
		rows := mlpInputNames(d, shape, dense)
		set(d.Layers[0].Weight, rows)
		if plan.Cross != nil {
			set(plan.Cross.Head, rows)
		}
	}
	return out
}

// mlpInputNames returns the input names of a perceptron over embeddings and numeric features.
func mlpInputNames(d *engine.Deep, shape engine.Shape, dense []string) []string {
	var rows []string
	for _, f := range d.Fields {
		for k := range d.Dim {
			rows = append(rows, fmt.Sprintf("field %s %d", shape.FieldNames[f], k))
		}
	}
	return append(rows, dense...)
}

// tensorColumnInputNames returns, for each tensor whose columns correspond to model inputs, the joined names of those inputs. The
// entry is "" for other tensors. Such a tensor is carried over whole or not at all.
func tensorColumnInputNames(m *model.Model) []string {
	out := make([]string, len(m.Layout.Tensors))
	shape := m.Plan.Shape()
	plan, err := engine.NewPlan(m.Spec, shape)
	if err != nil || plan.Cross == nil {
		return out
	}
	inputs := strings.Join(mlpInputNames(plan.Deep, shape, m.Plan.DenseNames()), "\n")
	for _, l := range plan.Cross.Layers {
		for _, tensor := range []int{l.Weight, l.Left, l.Right, l.Bias} {
			if tensor >= 0 {
				out[tensor] = inputs
			}
		}
	}
	return out
}
