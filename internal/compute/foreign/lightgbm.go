package foreign

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill/internal/compute/foreign/forest"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// readLightGBM parses the text that booster.save_model writes: KEY=VALUE lines for the whole model, followed by such
// lines for each tree.
func readLightGBM(text string) (*Model, error) {
	head, rest, ok := strings.Cut(text, "\nTree=")
	if !ok {
		return nil, fmt.Errorf("the file has no trees")
	}
	whole := parseKeyValues(head)
	outputs := 1
	if s := whole["num_tree_per_iteration"]; s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > forest.MaxOutputs {
			return nil, fmt.Errorf("num_tree_per_iteration=%.40s", s)
		}
		outputs = n
	}
	m := &Model{Maker: "LightGBM", Outputs: outputs}
	if v := whole["version"]; v != "" {
		m.Maker += " file " + v
	}
	t := &treeModel{}
	if err := applyLightGBMObjective(m, t, strings.Fields(whole["objective"])); err != nil {
		return nil, err
	}
	trees := &forest.Trees{Base: make([]float64, outputs)}
	body, tail, _ := strings.Cut(rest, "\nend of trees")
	for k, part := range strings.Split(body, "\nTree=") {
		if err := parseLightGBMTree(trees, parseKeyValues(part), int32(k%outputs)); err != nil {
			return nil, fmt.Errorf("tree %d: %w", k, err)
		}
	}
	if _, average := whole["average_output"]; average {
		for i := range trees.Weights {
			trees.Weights[i].Value /= float64(len(trees.Roots) / outputs)
		}
	}
	var err error
	if t.forest, err = forest.New(trees); err != nil {
		return nil, err
	}
	for _, name := range strings.Fields(whole["feature_names"]) {
		m.Inputs = append(m.Inputs, Input{Name: name})
	}
	if err := lightGBMCategories(m, tail); err != nil {
		return nil, err
	}
	m.ranges = strings.Fields(whole["feature_infos"])
	m.saveLegacyInterpretation("Column_").assignLegacyCategories(m.ranges)
	m.Inputs = nil
	// split only at ASCII spaces, because a name may contain other white space
	for i, name := range strings.FieldsFunc(whole["feature_names"], func(r rune) bool { return r == ' ' }) {
		m.Inputs = append(m.Inputs, Input{Name: name, Categorical: i < len(m.ranges) && m.ranges[i] != "none" && m.ranges[i][0] != '['})
	}
	m.Numbered = hasNumberedInputNames(m.Inputs, "Column_")
	if settled, err := m.bestCategoryMatching(func(i int, _ []string) Fit { return Fit{Can: true, Must: m.Inputs[i].Categorical} }); err == nil {
		// This assignment of category lists to inputs is provisional, for callers without a topic. Settle may correct
		// it.
		m.Inputs = settled.Inputs
	}
	return m.setPredictor(t)
}

// parseKeyValues parses lines of the form KEY=VALUE or KEY into a map.
func parseKeyValues(part string) map[string]string {
	m := map[string]string{}
	for line := range strings.Lines(part) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "=")
		m[k] = v
	}
	return m
}

// applyLightGBMObjective sets the kind of prediction and the link function from the model's objective.
func applyLightGBMObjective(m *Model, t *treeModel, objective []string) error {
	if len(objective) == 0 { // the model was trained with a custom objective
		m.Predicts = Number
		return nil
	}
	sigmoid := 1.0
	for _, w := range objective[1:] {
		if v, ok := strings.CutPrefix(w, "sigmoid:"); ok {
			k, err := strconv.ParseFloat(v, 64)
			if err != nil || !(k > 0) || math.IsInf(k, 0) {
				return fmt.Errorf("objective %.40q", w)
			}
			sigmoid = k
		}
	}
	m.Predicts = Number
	switch name := objective[0]; name {
	case "binary", "cross_entropy":
		m.Predicts, t.link, t.scale = Binary, logit, sigmoid
	case "multiclass":
		m.Predicts, t.link = Classes, softmax
	case "multiclassova":
		m.Predicts, m.OneVersusRest, t.link, t.scale = Classes, true, logit, sigmoid
	case "cross_entropy_lambda":
		t.link = intensity
	case "poisson", "gamma", "tweedie":
		t.link = logarithm
	case "regression", "regression_l2", "regression_l1", "huber", "fair", "quantile", "mape", "lambdarank", "rank_xendcg", "custom":
		if len(objective) > 1 && objective[1] == "sqrt" {
			t.link = root
		}
	default:
		return fmt.Errorf("unknown objective %.40q", name)
	}
	return nil
}

// parseFloats parses a space-separated list of numbers. It stores a parse error in *first, unless that already holds an
// error.
func parseFloats(s string, first *error) []float64 {
	words := strings.Fields(s)
	out := make([]float64, len(words))
	for i, w := range words {
		v, err := strconv.ParseFloat(w, 64)
		if err != nil && !math.IsInf(v, 0) && *first == nil {
			*first = fmt.Errorf("%.40q is not a number", w)
		}
		out[i] = v
	}
	return out
}

// parseInts parses a space-separated list of 32-bit integers. It stores a parse error in *first, unless that already holds
// an error.
func parseInts(s string, first *error) []int32 {
	words := strings.Fields(s)
	out := make([]int32, len(words))
	for i, w := range words {
		v, err := strconv.ParseInt(w, 10, 64)
		if (err != nil || v != int64(int32(v)) && v != int64(uint32(v))) && *first == nil {
			*first = fmt.Errorf("%.40q is not a 32-bit integer", w)
		}
		out[i] = int32(v)
	}
	return out
}

func parseLightGBMTree(to *forest.Trees, tree map[string]string, output int32) error {
	if tree["is_linear"] == "1" {
		return fmt.Errorf("its leaves are linear models: train it with linear_tree=False")
	}
	var err error
	values := parseFloats(tree["leaf_value"], &err)
	splits, columns, kinds := parseFloats(tree["threshold"], &err), parseInts(tree["split_feature"], &err), parseInts(tree["decision_type"], &err)
	left, right := parseInts(tree["left_child"], &err), parseInts(tree["right_child"], &err)
	bounds, words := parseInts(tree["cat_boundaries"], &err), parseInts(tree["cat_threshold"], &err)
	if err != nil {
		return err
	}
	n, first := len(columns), int32(len(to.Nodes))
	if len(values) != n+1 || len(splits) != n || len(kinds) != n || len(left) != n || len(right) != n {
		return fmt.Errorf("it has %d splits and %d leaves", n, len(values))
	}
	node := func(child int32) int32 { // the file encodes leaf k as the child -1-k
		if child < 0 {
			return first + int32(n) - 1 - child
		}
		return first + child
	}
	for i := range n {
		d := forest.Node{Split: splits[i], Column: columns[i], Left: node(left[i]), Right: node(right[i]), MissingLeft: kinds[i]&2 != 0, Test: forest.AtMost}
		switch missing := kinds[i] >> 2 & 3; {
		case kinds[i]&1 != 0: // this is a categorical split
			set, err := decodeCategoryBitmap(splits[i], bounds, words)
			if err != nil {
				return err
			}
			d.Test, d.Split, d.MissingLeft = forest.OneOf, float64(len(to.Sets)), false
			to.Sets = append(to.Sets, set)
		case missing == 0: // a missing value counts as 0
			d.MissingLeft = splits[i] >= 0
		case missing == 1:
			d.Test = forest.ZeroMiss
		}
		to.Nodes = append(to.Nodes, d)
	}
	for _, v := range values {
		at := int32(len(to.Weights))
		to.Nodes = append(to.Nodes, forest.Node{Test: forest.Leaf, Left: at, Right: at + 1})
		to.Weights = append(to.Weights, forest.Weight{Output: output, Value: v})
	}
	to.Roots = append(to.Roots, first)
	return nil
}

// decodeCategoryBitmap returns category set k of a tree. The file stores it as a bitmap in the 32-bit words
// words[bounds[k]:bounds[k+1]].
func decodeCategoryBitmap(k float64, bounds, words []int32) ([]uint64, error) {
	i := int(k)
	if !(k >= 0) || k >= float64(len(bounds)-1) || bounds[i] < 0 || bounds[i+1] < bounds[i] || int(bounds[i+1]) > len(words) {
		return nil, fmt.Errorf("category set %v does not exist", k)
	}
	words = words[bounds[i]:bounds[i+1]]
	set := make([]uint64, (len(words)+1)/2)
	for j, w := range words {
		set[j/2] |= uint64(uint32(w)) << (32 * (j % 2))
	}
	return set, nil
}

// lightGBMCategories reads the values of the pandas categorical columns. The file lists them in column order, without
// the columns' names.
func lightGBMCategories(m *Model, tail string) error {
	for line := range strings.Lines(tail) {
		v, ok := strings.CutPrefix(strings.TrimSpace(line), "pandas_categorical:")
		if !ok || v == "null" {
			continue
		}
		var lists [][]any
		d := json.NewDecoder(strings.NewReader(v))
		d.UseNumber()
		if err := d.Decode(&lists); err != nil {
			return fmt.Errorf("pandas_categorical: %w", err)
		}
		for _, l := range lists {
			texts := make([]string, len(l))
			for i, c := range l {
				texts[i] = fmt.Sprint(c)
			}
			m.lists = append(m.lists, texts)
		}
	}
	return nil
}

// sigmoidOf returns 1/(1+e⁻ˣ) in float64.
func sigmoidOf(x float64) float64 {
	e := kernel.Exp(-math.Abs(x))
	if x < 0 {
		return e / (1 + e)
	}
	return 1 / (1 + e)
}
