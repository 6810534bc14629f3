package expr

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	trained "github.com/tidemill/tidemill/internal/foreign"
)

// Join says which column goes into an input of a model that another library trained.
type Join struct {
	Input  string `json:"input"` // "": the file does not name it
	Column string `json:"column"`
}

// Joins lists the inputs of SCORE(file, …), written by Score for a job s on a topic. The file is held by now.
func Joins(s *tidemill.Spec, schema *arrow.Schema, score string) (out []Join, err error) {
	defer Catch(&err)
	n, err := Parse(score, s.Stream.Topic)
	if err != nil {
		return nil, err
	}
	f := filesOf(s)
	m := trained.Held(f.sums[n.Args[0].Name])
	if m == nil {
		fail(n.At, "", "the file was not read before")
	}
	for _, a := range n.Args[1:] {
		if a.Op == OpColumn {
			out = append(out, Join{Column: a.Name})
		}
	}
	if len(out) == 0 {
		b := builder{schema: schema, files: f, suggest: true, p: &Program{node: n, schema: schema, files: f}}
		for _, v := range b.joined(n, m) {
			out = append(out, Join{Column: v.n.Name})
		}
	}
	for i := range out {
		if i < len(m.Inputs) {
			out[i].Input = m.Inputs[i].Name
		}
	}
	return out, nil
}
