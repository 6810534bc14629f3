package onnx

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// An Input is a column that a graph reads. A matrix input of the graph counts as one Input per matrix column.
type Input struct {
	Name string // name of the column; "" for an unnamed column of a matrix input
	Text bool
	// Categories are the values that an encoder in the graph accepts for this input.
	Categories []string
}

// A Graph is a validated ONNX model. It is immutable and safe for concurrent use.
type Graph struct {
	Producer string // name and version of the exporter, such as skl2onnx 1.20
	Inputs   []Input
	Outputs  int
	// Probabilities is true if the outputs are class probabilities. Classes holds the class names if the file has them.
	Probabilities bool
	Classes       []string
	// Unbounded is true if the outputs were not a probability distribution for one of the synthetic rows that Read
	// tests. It is independent of Graph.Probabilities.
	Unbounded bool
	// Network is true if the graph is taken to be a neural network: it is not from scikit-learn, and does not end in an
	// op of ai.onnx.ml.
	Network bool
	// Unsupported names an attribute or mode that the graph ignores. Callers refuse such a file, unless an earlier release accepted it.
	Unsupported error
	Metadata    map[string]string

	program  *program
	ports    []graphInputOrOutput // the graph's input tensors, with their widths
	block    int                  // number of rows that are computed at a time
	machines sync.Pool
}

// maxInputs limits the number of input columns of a graph.
const maxInputs = 1 << 16

// Read parses and validates an ONNX file.
func Read(data []byte) (*Graph, error) {
	m, err := readModel(data)
	if err != nil {
		return nil, err
	}
	g := &Graph{Producer: fmt.Sprintf("%.40s", m.producer)}
	// skip versions that are not numbers: CatBoost writes a long description of its repository here
	if m.version != "" && m.version[0] >= '0' && m.version[0] <= '9' {
		g.Producer += fmt.Sprintf(" %.40s", m.version)
	}
	if g.program, err = compile(m); err != nil {
		return nil, err
	}
	var names []string
	_ = json.Unmarshal([]byte(m.meta["feature_names"]), &names) // column names are optional metadata, so errors are ignored
	for _, p := range m.inputs {
		if m.fixed[p.name] != nil {
			continue
		}
		if err := g.addInput(p, names); err != nil {
			return nil, err
		}
	}
	if len(g.Inputs) == 0 {
		return nil, errors.New("it has no inputs")
	}
	if err := g.checkWithSyntheticRows(); err != nil {
		return nil, err
	}
	g.findOutputClasses(m)
	g.findInputCategories()
	g.Unsupported, g.Metadata = g.program.ignored, m.meta
	g.Network = m.producer != "skl2onnx" && !slices.ContainsFunc(m.nodes, func(n node) bool {
		return strings.HasSuffix(n.op, "Regressor") || strings.HasSuffix(n.op, "Classifier")
	})
	return g, nil
}

func (g *Graph) addInput(p graphInputOrOutput, names []string) error {
	switch p.kind {
	case float, double, int32s, int64s, bools, texts:
	default:
		return fmt.Errorf("input %.80q takes %v", p.name, p.kind)
	}
	width := int64(1)
	switch {
	case len(p.shape) == 2:
		width = p.shape[1]
	case len(p.shape) != 1:
		return fmt.Errorf("input %.80q has shape %v: a row is one value, or a list of values", p.name, p.shape)
	}
	if width < 1 && len(names) > 0 {
		width = int64(len(names))
	}
	if width < 1 || width > maxInputs-int64(len(g.Inputs)) {
		return fmt.Errorf("input %.80q has shape %v: export it with the number of its columns", p.name, p.shape)
	}
	p.shape = append(slices.Clone(p.shape[:1]), width)[:len(p.shape)]
	g.ports = append(g.ports, p)
	if width == 1 {
		g.Inputs = append(g.Inputs, Input{Name: p.name, Text: p.kind == texts})
		return nil
	}
	for i := range int(width) {
		in := Input{Text: p.kind == texts}
		if len(names) == int(width) {
			in.Name = names[i]
		}
		g.Inputs = append(g.Inputs, in)
	}
	return nil
}

// Columns provides the input columns of some rows. A column holds either texts or numbers, with NaN for a missing
// number.
type Columns interface {
	Numbers(i int) []float64
	Texts(i int) []string
}

// Run writes the outputs for n rows to dst [n × Outputs].
func (g *Graph) Run(dst []float64, in Columns, n int) error {
	m, _ := g.machines.Get().(*runContext)
	if m == nil {
		m = newRunContext()
	}
	defer g.machines.Put(m)
	for from := 0; from < n; from += g.block {
		rows := min(g.block, n-from)
		out, err := g.run(m, in, from, rows)
		if err != nil {
			return err
		}
		if out.len() != rows*g.Outputs {
			return fmt.Errorf("the graph output %d numbers for %d rows", out.len(), rows)
		}
		to := dst[from*g.Outputs:]
		if out.kind == float {
			for i, v := range out.f {
				to[i] = float64(v)
			}
			continue
		}
		for i, at := 0, out.floatReader(); i < out.len(); i++ {
			to[i] = at(i)
		}
	}
	return nil
}

// run computes the rows in [from, from+rows). The result is valid until m runs again.
func (g *Graph) run(m *runContext, in Columns, from, rows int) (*tensor, error) {
	m.resetForRun(rows * rowBudget)
	tensors, at := make([]*tensor, len(g.ports)), 0
	for i, p := range g.ports {
		width := 1
		if len(p.shape) == 2 {
			width = int(p.shape[1])
		}
		t := &tensor{kind: p.kind, shape: []int{rows, width}[:len(p.shape)]}
		t.allocate(m, rows*width)
		for c := range width {
			t.copyInputColumn(in, at+c, from, c, width)
		}
		tensors[i] = t
		at += width
	}
	out, err := g.program.run(m, tensors)
	m.growArena()
	return out, err
}

// allocate allocates n elements for t.
func (t *tensor) allocate(m *runContext, n int) {
	switch t.kind {
	case float:
		t.f = m.allocFloats(n)
	case double:
		t.d = make([]float64, n)
	case texts:
		t.s = make([]string, n)
	default:
		t.i = make([]int64, n)
	}
}

// copyInputColumn copies input column i, starting at row from, into column c of t. t has width columns.
func (t *tensor) copyInputColumn(in Columns, i, from, c, width int) {
	n := t.len() / width
	if t.kind == texts {
		for r, s := range in.Texts(i)[from : from+n] {
			t.s[r*width+c] = s
		}
		return
	}
	x := in.Numbers(i)[from : from+n]
	switch t.kind {
	case float:
		for r, v := range x {
			t.f[r*width+c] = float32(v)
		}
	case double:
		for r, v := range x {
			t.d[r*width+c] = v
		}
	case bools:
		for r, v := range x {
			t.i[r*width+c] = boolToInt(v != 0)
		}
	default:
		for r, v := range x {
			t.i[r*width+c] = truncateToInt(v)
		}
	}
}

// syntheticRows provides synthetic rows for testing a graph: numbers of different sizes, a missing value, and texts.
type syntheticRows struct {
	inputs, rows int
	only         int // index of the only row to provide, or -1 for all rows
}

func (t syntheticRows) forEachSelectedRow(i int, f func(r int)) {
	for r := range t.rows {
		if t.only < 0 || t.only == r {
			f(i + r)
		}
	}
}

func (t syntheticRows) Numbers(i int) (out []float64) {
	t.forEachSelectedRow(i, func(k int) { out = append(out, []float64{0, 1, 2.5, -1, math.NaN(), 40}[k%6]) })
	return out
}

func (t syntheticRows) Texts(i int) (out []string) {
	t.forEachSelectedRow(i, func(k int) { out = append(out, []string{"", "a", "b", "1"}[k%4]) })
	return out
}

// checkWithSyntheticRows runs a few trial rows as a batch and one by one, and checks that the results agree. It also determines the number
// of outputs and the number of rows per run.
func (g *Graph) checkWithSyntheticRows() error {
	const rows = 3
	m := newRunContext()
	all, err := g.run(m, syntheticRows{len(g.Inputs), rows, -1}, 0, rows)
	if err != nil {
		return err
	}
	if all.kind == texts || all.len()%rows != 0 || all.len() == 0 || len(all.shape) > 0 && all.shape[0] != rows {
		return fmt.Errorf("for %d rows it outputs %v of shape %v: export it with a free first dimension, as dynamic_axes={'x': {0: 'n'}}", rows, all.kind, all.shape)
	}
	g.Outputs = all.len() / rows
	g.block = max(1, min(512, (1<<20)/(1+(rows*rowBudget-m.left)/rows)))
	for r := range rows {
		one, err := g.run(newRunContext(), syntheticRows{len(g.Inputs), rows, r}, 0, 1)
		if err != nil {
			return fmt.Errorf("for one row: %w", err)
		}
		if one.len() != g.Outputs {
			return fmt.Errorf("it outputs %d numbers for a single row, but %d per row in a batch", one.len(), g.Outputs)
		}
		a, b := all.floatReader(), one.floatReader()
		sum := 0.0
		for k := range g.Outputs {
			sum += b(k)
			g.Unbounded = g.Unbounded || b(k) < -1e-3 || b(k) > 1+1e-3 || k > 0 && k == g.Outputs-1 && math.Abs(sum-1) > 1e-3
			if x, y := a(r*g.Outputs+k), b(k); x != y && (x == x || y == y) {
				return errors.New("its output for a row depends on the other rows of the batch")
			}
		}
	}
	return nil
}

// findOutputClasses determines whether the outputs are class probabilities, and the names of the classes.
func (g *Graph) findOutputClasses(m *model) {
	makers := map[string]*node{}
	for i := range m.nodes {
		for _, o := range m.nodes[i].out {
			makers[o] = &m.nodes[i]
		}
	}
	labelled := false
	for _, o := range m.outputs {
		switch o.kind {
		case int64s, int32s, texts: // an integer or text output is the predicted label
			labelled = true
			if len(g.Classes) != g.Outputs {
				g.Classes = labelOutputClassNames(makers, m.fixed, o.name, g.Outputs)
			}
		default:
			maker := findProducerNode(makers, o.name)
			if maker == nil {
				continue
			}
			labelled = labelled || maker.op == "ZipMap" // ZipMap outputs a map from class to probability
			if maker.op == "ZipMap" {
				if names := formatElements(classLabelsFromAttrs(maker, "classlabels_int64s")); len(names) == g.Outputs {
					g.Classes = names
				}
				maker = findProducerNode(makers, maker.in[0])
			}
			g.Probabilities = maker != nil && (maker.op == "Sigmoid" || maker.op == "Softmax")
			if maker != nil && maker.op == "LinearClassifier" && maker.attrs["post_transform"].s == "NONE" {
				labelled = false // without a transform the outputs are unbounded scores
			}
		}
	}
	g.Probabilities = g.Probabilities || labelled
	if !g.Probabilities {
		g.Classes = nil
	}
}

// findProducerNode returns the node that computes a tensor's values, skipping nodes that only reshape, cast or copy them.
func findProducerNode(makers map[string]*node, name string) *node {
	for range 100 {
		n := makers[name]
		if n == nil || !slices.Contains([]string{"Identity", "Reshape", "Squeeze", "Unsqueeze", "Flatten", "Cast", "Dropout"}, n.op) || len(n.in) == 0 {
			return n
		}
		name = n.in[0]
	}
	return nil
}

// labelOutputClassNames returns the class names from which the label output is chosen. They come from a classifier's attributes or
// from a constant list that the graph indexes.
func labelOutputClassNames(makers map[string]*node, fixed map[string]*tensor, label string, count int) []string {
	n := findProducerNode(makers, label)
	if n == nil {
		return nil
	}
	of := func(t *tensor) []string {
		if t != nil && t.len() == count {
			return formatElements(t)
		}
		return nil
	}
	switch n.op {
	case "ArrayFeatureExtractor", "Gather":
		t := fixed[n.in[0]]
		if from := makers[n.in[0]]; t == nil && from != nil && from.op == "Constant" {
			t = from.attrs["value"].t
		}
		return of(t)
	case "LabelEncoder":
		return of(n.labelEncoderAttr("value"))
	case "TreeEnsembleClassifier":
		return of(classLabelsFromAttrs(n, "classlabels_int64s"))
	case "LinearClassifier":
		return of(classLabelsFromAttrs(n, "classlabels_ints"))
	}
	return nil
}

// formatElements formats the elements of t as text.
func formatElements(t *tensor) []string {
	if t.kind == texts {
		return t.s
	}
	out, at := make([]string, t.len()), t.floatReader()
	for i := range out {
		out[i] = strconv.FormatFloat(at(i), 'f', -1, 64)
	}
	return out
}
