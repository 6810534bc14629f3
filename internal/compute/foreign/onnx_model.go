package foreign

import (
	"fmt"

	"github.com/tidemill/tidemill/internal/compute/foreign/onnx"
)

// onnxModel computes predictions with an ONNX graph.
type onnxModel struct {
	graph *onnx.Graph
	// second is true if the graph outputs the probabilities of two classes, of which only the second is returned.
	second bool
}

func readONNX(data []byte) (*Model, error) {
	g, err := onnx.Read(data)
	if err != nil {
		return nil, err
	}
	m := &Model{Maker: g.Producer, Outputs: g.Outputs, Classes: g.Classes}
	for _, in := range g.Inputs {
		m.Inputs = append(m.Inputs, Input{Name: in.Name, Text: in.Text})
	}
	c := &onnxModel{graph: g}
	switch {
	case !g.Probabilities:
	case g.Outputs <= 2:
		c.second = g.Outputs == 2
		m.Predicts, m.Outputs = Binary, 1
	default:
		m.Predicts = Classes
	}
	m.saveLegacyInterpretation("").compute = c
	for i, in := range g.Inputs {
		m.Inputs[i].Encoded = in.Categories
	}
	m.Unsupported, m.MayLackLink = g.Unsupported, g.Metadata[treesKey] == ""
	switch {
	case g.Metadata[treesKey] != "":
		return m.chainGraphToTreeModel(g, g.Metadata[treesKey])
	case g.Unbounded && g.Probabilities: // the outputs are a classifier's margins, or probabilities that do not add up to 1
		m.Predicts, m.Outputs, c = Number, g.Outputs, &onnxModel{graph: g}
	case g.Network:
		m.Scale = Logits
	}
	return m.setPredictor(c)
}

// treesKey names the entry in an ONNX file's metadata that holds a LightGBM or XGBoost model as text. That model takes
// the graph's outputs as its inputs.
const treesKey = "tidemill.trees.1"

// preprocessedTreeModel is an ONNX graph that preprocesses the columns, followed by a tree model.
type preprocessedTreeModel struct {
	graph *onnx.Graph
	trees predictor
}

// chainGraphToTreeModel makes m a two-stage model: the ONNX graph g preprocesses the columns, and the LightGBM or XGBoost model in
// file predicts from the graph's outputs.
func (m *Model) chainGraphToTreeModel(g *onnx.Graph, file string) (*Model, error) {
	if !isLightGBM([]byte(file)) && file[0] != '{' {
		return nil, fmt.Errorf("%s does not hold a LightGBM or XGBoost model", treesKey)
	}
	t, err := Read([]byte(file))
	if err != nil {
		return nil, err
	}
	if len(t.Inputs) != g.Outputs {
		return nil, fmt.Errorf("the graph outputs %d columns, but the trees after it read %d", g.Outputs, len(t.Inputs))
	}
	m.Predicts, m.Outputs, m.Scale, m.OneVersusRest, m.Classes = t.Predicts, t.Outputs, t.Scale, t.OneVersusRest, nil
	return m.setPredictor(&preprocessedTreeModel{g, t.compute})
}

func (p *preprocessedTreeModel) preprocess(in []Values, n int) ([]Values, error) {
	width := p.graph.Outputs
	byRow, byColumn, out := make([]float64, n*width), make([]float64, n*width), make([]Values, width)
	if err := p.graph.Run(byRow, onnxColumnAdapter(in), n); err != nil {
		return nil, err
	}
	for c := range out {
		out[c].Numbers = byColumn[c*n:][:n]
		for r := range n {
			out[c].Numbers[r] = byRow[r*width+c]
		}
	}
	return out, nil
}

func (p *preprocessedTreeModel) predict(dst []float64, in []Values, n int) (err error) {
	if in, err = p.preprocess(in, n); err != nil {
		return err
	}
	return p.trees.predict(dst, in, n)
}

func (p *preprocessedTreeModel) logOdds(dst []float64, in []Values, n, class int) (err error) {
	if in, err = p.preprocess(in, n); err != nil {
		return err
	}
	return p.trees.logOdds(dst, in, n, class)
}

// onnxColumnAdapter adapts input values to the onnx.Columns interface.
type onnxColumnAdapter []Values

func (c onnxColumnAdapter) Numbers(i int) []float64 { return c[i].Numbers }
func (c onnxColumnAdapter) Texts(i int) []string    { return c[i].Texts }

func (c *onnxModel) predict(dst []float64, in []Values, n int) error {
	if !c.second {
		return c.graph.Run(dst, onnxColumnAdapter(in), n)
	}
	return c.predictClass(dst, in, n, 1)
}

func (c *onnxModel) predictClass(dst []float64, in []Values, n, class int) error {
	all := make([]float64, n*c.graph.Outputs)
	err := c.graph.Run(all, onnxColumnAdapter(in), n)
	for i := range dst {
		dst[i] = all[i*c.graph.Outputs+class]
	}
	return err
}

func (c *onnxModel) logOdds(dst []float64, in []Values, n, class int) error {
	if c.second {
		class = 1
	}
	err := c.predictClass(dst, in, n, class)
	for i, p := range dst {
		dst[i] = logOdds(p)
	}
	return err
}
