package graphfile

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// # Rules of a manifest
//
// All members of format 1 are required, and later ones are omitted if they are empty, 0 or false. Lists may be empty, and unknown members
// are refused. A tensor is written NODE:OUTPUT. All names are unique. The loss is that of the judged output, without weights and
// regularisation, and is 0 where the label is not known. The optimizer's rates are for the mean gradient of a batch.
//
// An output's kind is probability (of the positive class), value, or classes (probabilities that add up to 1). Its tensor has the shape [N,
// width], or [N] with width 1.
//
// A further output with a loss has a label of the form {type, classes}. An output without a loss has no label, the kind value, and a width
// of up to 4,096.
//
// An objective names the formula of an output's loss, up to a positive factor, unless that is log loss or squared error. Its members loss,
// huber_delta and quantile are the defaults of the job's architecture. With the loss logistic or softmax, cross_entropy holds
// {class_weights, gamma, smoothing}, which are as in Keras's focal losses. If no formula fits, the judged output has no objective and the
// file has own_loss, and a further output has {loss: own} (format 4). A file of format 3 has unknown_loss instead, the loss's name.
//
// Names match [A-Za-z_][A-Za-z0-9_]*. The server's own outputs reserve prediction, baseline_prediction, stale, series_state, tail, alert,
// why, items, probabilities, baseline_items, catalogue_size, own_loss and constant_loss.
//
// Inputs have the form {kind, tensor, shape, …}. Each is a Placeholder of the graph, and each placeholder belongs to an input or a
// parameter. The first dimension is N, the number of examples, which is at least 1 and is written as -1 in shape. All inputs except keys
// are float32.
//
//   - numbers: [-1] or [-1, …]: features: dense features in row-major order, as many as an example has values. Those of a vector are named
//     NAME[0], NAME[1], … A null is 0, or NaN for the features in takes_nan (format 4). NAME.rest (format 4) is what a float32 loses of the
//     integer NAME
//   - rows: [-1, dim]: feature, table, gradient, small_gradient (format 2): the row of the feature's id
//   - rows: [-1, L, dim]: the same, and padding (format 2): the rows of its first L ids; zeros at empty positions
//   - present: [-1, L]: feature, padding (format 2): 0 at empty positions, otherwise 1
//   - label: [-1]: name (format 2): 0 or 1; a number; the index of a class; 0 if the label is not known
//   - known (format 2): [-1]: name: 1 if the example has the label, otherwise 0
//   - given (format 4): [-1, width]: name, gradient: the values of an output, for own_loss
//   - weight: [-1]: | examples' weights
//   - keys: [-1]: | uint64: each example's key, from which its random numbers are derived (engine.Key)
//
// The name of a label, known or given input is that of a further output. An input without it belongs to the judged output. If several
// outputs have a label, each of them has a known input.
//
// The positions after a list's end are empty. An element whose value is the text padding keeps its position, and is empty too. The input of
// a list can also have keep_last (format 3), pad_front (format 3), strip_punctuation (format 3) and wordpiece (format 4), which are the
// defaults of its feature's multi_hot. ordered (format 4) is true if the order of its values changes an output.
//
// gradient and small_gradient are tensors of the input's shape. The graph contains no lookups in tables: a worker pulls the rows, gathers
// and feeds them, and sums the gradients of each row in order of example and position. Two inputs may take rows of the same table.
//
// An embedding of positions is a weight. So is TABLE/padding_row, which the graph adds at empty positions. The export writes it for a table
// with stored rows if the model's results depend on row 0 at padded positions. For a frozen table, that row is a constant of the graph.
//
// TABLE/unknown_row is the row of values outside a vocabulary, and is also a constant for a frozen table. The graph adds it to the fed
// rows. The table then holds differences from it, and its init is zero.
//
// tensor is like loss, but reads the given inputs in place of the outputs. The first of them is that of the prediction. The gradient of
// each is that of the sum of the weighted losses. A loss for the whole batch is repeated for each example, and the file then has
// compares_rows.
//
// A target is a feature on whose values no output depends. The target label comes from the column in the job's key label.
//
// formula is a hash of the nodes that compute tensor. Two models can be compared if it is equal. The loss is not negative, unless
// likelihood is true.

// Limits on a manifest. Where the built-in architectures have the same limit, the values agree.
const (
	maxTensor = 1 << 28 // maximum number of values in a parameter
	maxDim    = 1 << 12 // maximum embedding dimension of a table
	maxWidth  = 1 << 12 // maximum number of values in a prediction
	maxLength = 1 << 12 // maximum number of ids per example in one input
	maxList   = 4096    // maximum length of the lists of inputs, tables and parameters
)

// checkManifestFields validates the fields of the manifest, without reference to the graph.
func (r *fileValidator) checkManifestFields(m *Manifest) error {
	bad := func(what string, args ...any) error {
		return r.inputError("export the model again", "manifest: "+what, args...)
	}
	if len(m.Inputs) > maxList || len(m.Tables) > maxList || len(m.Parameters) > maxList || len(m.Outputs) > maxList {
		return r.inputError("use fewer, larger layers", "manifest: more than %d inputs, tables, parameters or outputs", maxList)
	}
	names := map[string]bool{}
	take := func(kind, name string) error {
		if name == "" || len(name) > 200 || strings.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c > '~' }) {
			return bad("%s %.200q: a name has 1 to 200 visible ASCII characters", kind, name)
		}
		if names[kind+" "+name] {
			return bad("%s %q appears twice", kind, name)
		}
		names[kind+" "+name] = true
		return nil
	}
	dims := map[string]int{}
	for i := range m.Tables {
		t := &m.Tables[i]
		if err := take("table", t.Name); err != nil {
			return err
		}
		if t.Dim < 1 || t.Dim > maxDim {
			return bad("table %q has dim %d instead of 1 to %d", t.Name, t.Dim, maxDim)
		}
		if _, ok := initKinds[t.Init.Kind]; !ok || math.IsNaN(float64(t.Init.Scale)) || math.IsInf(float64(t.Init.Scale), 0) {
			return bad("table %q has an invalid initializer: scale %v, kind %q", t.Name, t.Init.Scale, t.Init.Kind)
		}
		dims[t.Name] = t.Dim
	}
	for i := range m.Parameters {
		p := &m.Parameters[i]
		if err := take("parameter", p.Name); err != nil {
			return err
		}
		if _, ok := elementCount(p.Shape); !ok || len(p.Shape) > maxRank {
			return bad("parameter %q has shape %v", p.Name, p.Shape)
		}
		switch {
		case p.Kind == Trained && (p.Gradient == "" || p.Contribution != "" || p.Momentum != 0):
			return bad("parameter %q is trained, but has no gradient, or has the fields of a moving statistic", p.Name)
		case p.Kind == Moving && (p.Contribution == "" || p.Gradient != "" || !(p.Momentum >= 0 && p.Momentum < 1)):
			return bad("parameter %q is a moving statistic, but has no contribution, has a gradient, or has an invalid momentum %v", p.Name, p.Momentum)
		case p.Group != nil && (min(p.Group.Rate, p.Group.Decay) < 0 || max(p.Group.Rate, p.Group.Decay) > 1):
			return bad("parameter %q has a group with factors outside 0 to 1", p.Name)
		case p.Kind != Trained && p.Kind != Moving:
			return bad("parameter %q has the unknown kind %.100q", p.Name, p.Kind)
		}
	}
	for i := range m.Inputs {
		if err := r.validateInput(&m.Inputs[i], dims); err != nil {
			return err
		}
	}
	if err := checkOutputs(m); err != nil {
		return bad("%v", err)
	}
	if m.Format == 1 && usesFormat2(m) {
		return bad("it has format 1, and members of format 2")
	}
	if m.Format < 3 && usesFormat3(m) {
		return bad("it has format %d, and members of format 3", m.Format)
	}
	if m.Format < 4 && usesFormat4(m) {
		return bad("it has format %d, and members of format 4", m.Format)
	}
	return nil
}

// usesFormat4 reports whether a manifest has members that format 3 lacks.
func usesFormat4(m *Manifest) bool {
	return m.OwnLoss != nil || m.Optimizer != nil && (m.Optimizer.Batch != 0 || m.Optimizer.Tables != nil) ||
		slices.ContainsFunc(m.Parameters, func(p Parameter) bool { return p.Group != nil }) ||
		slices.ContainsFunc(m.Inputs, func(in Input) bool { return in.WordPiece || in.Ordered || in.TakesNaN != nil })
}

// usesFormat3 reports whether a manifest has members that format 2 lacks.
func usesFormat3(m *Manifest) bool {
	return m.Optimizer != nil || m.Prediction.Objective != nil || m.cutsLists() || m.Made.Torch != "" ||
		slices.ContainsFunc(m.Outputs, func(o Output) bool { return o.Objective != nil })
}

// cutsLists reports whether an input has its own way to cut a list or a text.
func (m *Manifest) cutsLists() bool {
	return slices.ContainsFunc(m.Inputs, func(in Input) bool { return in.KeepLast || in.PadFront || in.StripPunctuation })
}

// usesFormat2 reports whether a manifest has members that format 1 lacks.
func usesFormat2(m *Manifest) bool {
	return len(m.Outputs) > 0 || m.ComparesRows || m.Trained || m.HasSmallGradients() ||
		slices.ContainsFunc(m.Inputs, func(in Input) bool { return in.Padding != "" || in.Kind == Known }) ||
		slices.ContainsFunc(m.Tables, func(t Table) bool { return t.Frozen || t.Rows != 0 })
}

// validateInput validates one input. dims holds the dimension of each table, by name.
func (r *fileValidator) validateInput(in *Input, dims map[string]int) error {
	bad := func(what string, args ...any) error {
		return r.inputError("export the model again", "manifest: input %.200q: "+what, append([]any{in.Tensor}, args...)...)
	}
	if len(in.Shape) < 1 || len(in.Shape) > maxRank || in.Shape[0] != -1 {
		return bad("shape %v does not begin with -1, the batch", in.Shape)
	}
	values, ok := elementCount(in.Shape[1:])
	if !ok {
		return bad("shape %v", in.Shape)
	}
	sparse, table := in.Kind == Rows || in.Kind == Present, in.Kind == Rows
	switch {
	case (in.Kind == Numbers) != (len(in.Features) > 0), sparse != (in.Feature != ""), table != (in.Table != ""), (table || in.Kind == Given) != (in.Gradient != ""):
		return bad("an input of kind %.100q lacks fields that it needs, or has fields of another kind", in.Kind)
	}
	switch in.Kind {
	case Numbers:
		if int64(len(in.Features)) != values {
			return bad("%d features for %d values", len(in.Features), values)
		}
	case Rows:
		dim, ok := dims[in.Table]
		switch {
		case !ok:
			return bad("there is no table %.200q", in.Table)
		case len(in.Shape) < 2 || len(in.Shape) > 3 || in.Shape[len(in.Shape)-1] != dim:
			return bad("shape %v does not match rows of dim %d", in.Shape, dim)
		}
		if n, _ := in.Positions(); n > maxLength {
			return bad("%d ids in an example, more than %d", n, maxLength)
		}
	case Present, Given:
		if len(in.Shape) != 2 || in.Shape[1] > maxLength {
			return bad("shape %v", in.Shape)
		}
	case Label, Known, Weight, Keys:
		if len(in.Shape) != 1 {
			return bad("shape %v instead of [-1]", in.Shape)
		}
	default:
		return bad("unknown kind %.100q", in.Kind)
	}
	return nil
}

// matchManifestToGraph checks that the manifest matches the graph, and records which inputs and parameters the prediction depends on.
func (r *fileValidator) matchManifestToGraph(f *File, g *graph) error {
	m := &f.Manifest
	bad := func(what string, args ...any) error {
		return r.inputError("export the model again", what, args...)
	}
	claimed := map[int]string{}
	claim := func(what, tensor string, shape []int, dtype uint64) (int, error) {
		at, got, err := g.findTensorProducer(tensor)
		if err != nil {
			return 0, bad("%s: %v", what, err)
		}
		n := g.nodes[at]
		if n.op != "Placeholder" {
			return 0, bad("%s is fed to node %q, which is a %s instead of a Placeholder", what, n.name, n.op)
		}
		if by, twice := claimed[at]; twice {
			return 0, bad("%s and %s are fed to the same node %q", by, what, n.name)
		}
		claimed[at] = what
		if got != dtype {
			return 0, bad("%s is fed to node %q, which takes %s instead of %s", what, n.name, typeName(got), typeName(dtype))
		}
		if s := n.attrs["shape"]; !s.known || !shapesEqual(s.shape, shape) {
			return 0, bad("%s has shape %v, and node %q takes %v", what, shape, n.name, []int64(s.shape))
		}
		return at, nil
	}
	inputs := make([]int, len(m.Inputs))
	for i := range m.Inputs {
		in := &m.Inputs[i]
		dtype := uint64(typeFloat)
		if in.Kind == Keys {
			dtype = typeUint64
		}
		var err error
		if inputs[i], err = claim(fmt.Sprintf("input %d (%s)", i, in.Kind), in.Tensor, in.Shape, dtype); err != nil {
			return err
		}
	}
	parameters := make([]int, len(m.Parameters))
	for i := range m.Parameters {
		p := &m.Parameters[i]
		var err error
		if parameters[i], err = claim(fmt.Sprintf("parameter %q", p.Name), p.Tensor, p.Shape, typeFloat); err != nil {
			return err
		}
	}
	ops := map[string]bool{}
	for i, n := range g.nodes {
		ops[n.op] = true
		if n.op == "Placeholder" && claimed[i] == "" {
			return bad("nothing is fed to node %q (Placeholder)", n.name)
		}
	}
	for _, op := range m.Ops {
		if !ops[op] {
			return bad("the manifest lists op %.100q, which the graph does not have", op)
		}
		delete(ops, op)
	}
	for op := range ops {
		return bad("the manifest does not list op %s, which the graph has, or lists another one twice", op)
	}
	fetch := func(what, tensor string) (int, error) {
		at, dtype, err := g.findTensorProducer(tensor)
		if err == nil && dtype != typeFloat {
			err = fmt.Errorf("tensor %q is %s instead of float32", tensor, typeName(dtype))
		}
		if err != nil {
			return 0, bad("%s: %v", what, err)
		}
		return at, nil
	}
	hasSmall := m.HasSmallGradients()
	fetchGradients := func(of, gradient, small string) error {
		_, err := fetch("gradient of "+of, gradient)
		if err == nil && hasSmall {
			_, err = fetch("gradient for small batches of "+of, small)
		}
		return err
	}
	var givenGradients []int
	for i := range m.Inputs {
		var err error
		switch in := &m.Inputs[i]; in.Kind {
		case Rows:
			err = fetchGradients("input "+in.Tensor, in.Gradient, in.SmallGradient)
		case Given:
			var at int
			at, err = fetch("gradient of input "+in.Tensor, in.Gradient)
			givenGradients = append(givenGradients, at)
		}
		if err != nil {
			return err
		}
	}
	for i := range m.Parameters {
		p := &m.Parameters[i]
		if p.Kind == Trained {
			if err := fetchGradients(p.Name, p.Gradient, p.SmallGradient); err != nil {
				return err
			}
			continue
		}
		at, err := fetch("contribution to "+p.Name, p.Contribution)
		if err != nil {
			return err
		}
		if g.dependencies(at)[parameters[i]] {
			return bad("the contribution to moving statistic %q depends on the statistic", p.Name)
		}
	}
	prediction, err := fetch("prediction", m.Prediction.Tensor)
	if err != nil {
		return err
	}
	outputs := []int{prediction}
	for _, o := range m.Outputs {
		at, err := fetch("output "+o.Name, o.Tensor)
		if err != nil {
			return err
		}
		outputs = append(outputs, at)
	}
	loss, err := fetch("loss", m.Loss)
	if err != nil {
		return err
	}
	forward, scored := g.dependencies(outputs...), g.dependencies(loss)
	f.Forward, f.ForwardParameters = make([]bool, len(inputs)), make([]bool, len(parameters))
	for i, at := range inputs {
		kind := m.Inputs[i].Kind
		f.Forward[i] = forward[at]
		if forward[at] && (kind == Label || kind == Known || kind == Weight || kind == Keys || kind == Given) {
			return bad("the prediction depends on the %s (node %q)", kind, g.nodes[at].name)
		}
		if scored[at] && (kind == Weight || kind == Keys || kind == Given) {
			return bad("the loss of an example depends on the %s (node %q)", kind, g.nodes[at].name)
		}
	}
	for i, at := range parameters {
		f.ForwardParameters[i] = forward[at]
	}
	for _, output := range outputs {
		f.readByOutput = append(f.readByOutput, pick(g.valueDependencies(output), inputs))
	}
	if m.OwnLoss != nil {
		at, err := fetch("own loss", m.OwnLoss.Tensor)
		if err != nil {
			return err
		}
		f.FedToOwnLoss = pick(g.dependencies(append(givenGradients, at)...), slices.Concat(inputs, parameters))
		f.readByOwnLoss = pick(g.valueDependencies(at), inputs)
	}
	return nil
}

// pick returns the flags of some nodes.
func pick(flags []bool, nodes []int) []bool {
	picked := make([]bool, len(nodes))
	for i, at := range nodes {
		picked[i] = flags[at]
	}
	return picked
}

// shapesEqual reports whether a placeholder's shape equals the shape in the manifest.
func shapesEqual(s shape, want []int) bool {
	if len(s) != len(want) {
		return false
	}
	for i := range s {
		if s[i] != int64(want[i]) {
			return false
		}
	}
	return true
}
