package foreign

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidemill/tidemill/internal/compute/foreign/forest"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// readXGBoost parses the output of save_model, in JSON or UBJSON. Both formats have the same fields.
func readXGBoost(data []byte) (*Model, error) {
	var whole any
	var err error
	if text := strings.TrimLeft(string(data[1:min(len(data), 64)]), " \t\r\n"); strings.HasPrefix(text, `"`) || strings.HasPrefix(text, "}") {
		err = json.Unmarshal(replaceNonFiniteLiterals(data), &whole)
	} else {
		whole, err = readUBJSON(data)
	}
	if err != nil {
		return nil, err
	}
	learner := jsonField(whole, "learner")
	if learner.v == nil {
		return nil, errors.New("this JSON is not an XGBoost model: write booster.save_model('model.json')")
	}
	booster := learner.at("gradient_booster")
	name := booster.at("name").text()
	var drop []float64
	if name == "dart" {
		drop, booster = booster.at("weight_drop").numbers(), booster.at("gbtree")
	} else if name != "gbtree" {
		return nil, fmt.Errorf("booster %.40q is not supported: train with booster='gbtree' or 'dart'", name)
	}
	r := &xgboostReader{trees: &forest.Trees{Narrow: true}, drop: drop}
	m := &Model{Maker: "XGBoost"}
	if v := jsonField(whole, "version").numbers(); len(v) > 0 {
		m.Maker += " " + strings.Trim(strings.ReplaceAll(fmt.Sprint(v), " ", "."), "[]")
	}
	param := learner.at("learner_model_param")
	outputs := max(1, param.at("num_class").nonNegativeInt(), param.at("num_target").nonNegativeInt())
	if outputs > forest.MaxOutputs {
		return nil, fmt.Errorf("the model has %d outputs, and the limit is %d", outputs, forest.MaxOutputs)
	}
	m.Outputs = outputs
	t := &treeModel{narrow: true}
	if r.trees.Base, err = applyXGBoostObjective(m, t, learner.at("objective").at("name").text(), param.at("base_score")); err != nil {
		return nil, err
	}
	if err := r.read(booster.at("model"), outputs, boostingRoundsToUse(learner.at("attributes"))); err != nil {
		return nil, err
	}
	if t.forest, err = forest.New(r.trees); err != nil {
		return nil, err
	}
	if err := readXGBoostInputs(m, learner, booster.at("model").at("cats")); err != nil {
		return nil, err
	}
	m.saveLegacyInterpretation("f")
	m.Numbered = len(m.Inputs) > 0 && hasNumberedInputNames(m.Inputs, "f")
	for len(m.Inputs) < min(forest.MaxColumns, param.at("num_feature").nonNegativeInt()) {
		m.Inputs = append(m.Inputs, Input{})
	}
	cats := booster.at("model").at("cats")
	for i := range m.Inputs {
		m.Inputs[i].Uncoded = m.Inputs[i].Categorical && cats.v == nil
	}
	rereadLargeIntCategories(m, cats, data)
	return m.setPredictor(t)
}

// rereadLargeIntCategories rereads the integer categories that are too large for a float64 to hold exactly.
func rereadLargeIntCategories(m *Model, cats jsonValue, data []byte) {
	isLarge := func(enc any) bool {
		return slices.ContainsFunc(jsonField(enc, "values").numbers(), func(v float64) bool { return math.Abs(v) >= 1<<53 })
	}
	all := cats.at("enc").list()
	if !slices.ContainsFunc(all, isLarge) {
		return
	}
	exact := all // UBJSON preserves integers, so only JSON needs a second decoding
	var whole any
	d := json.NewDecoder(bytes.NewReader(replaceNonFiniteLiterals(data)))
	d.UseNumber()
	if d.Decode(&whole) == nil {
		booster := jsonField(whole, "learner").at("gradient_booster")
		if inner := booster.at("gbtree"); inner.v != nil {
			booster = inner
		}
		exact = booster.at("model").at("cats").at("enc").list()
	}
	for i := range min(len(all), len(exact), len(m.Inputs)) {
		if ids := jsonField(exact[i], "values").list(); isLarge(all[i]) && len(ids) > 0 {
			m.Inputs[i].Categories = nil
			for _, id := range ids {
				m.Inputs[i].Categories = append(m.Inputs[i].Categories, fmt.Sprint(id))
			}
		}
	}
}

// replaceNonFiniteLiterals replaces the literals NaN and Infinity, which XGBoost before version 2 wrote, by null and by a number
// beyond the range of float32.
func replaceNonFiniteLiterals(data []byte) []byte {
	if !bytes.Contains(data, []byte("NaN")) && !bytes.Contains(data, []byte("Infinity")) {
		return data
	}
	out, quoted := make([]byte, 0, len(data)), false
	for i := 0; i < len(data); i++ {
		c := data[i]
		switch {
		case quoted && c == '\\' && i+1 < len(data):
			out = append(out, c)
			i++
			c = data[i]
		case c == '"':
			quoted = !quoted
		case !quoted && bytes.HasPrefix(data[i:], []byte("NaN")):
			out = append(out, "null"...)
			i += len("NaN") - 1
			continue
		case !quoted && bytes.HasPrefix(data[i:], []byte("Infinity")):
			out = append(out, "1e300"...)
			i += len("Infinity") - 1
			continue
		}
		out = append(out, c)
	}
	return out
}

// boostingRoundsToUse returns the number of boosting rounds to use for predictions, or 0 for all. A model from the scikit-learn API
// that stopped early uses the rounds up to its best one. A plain Booster uses all.
func boostingRoundsToUse(attributes jsonValue) int {
	if attributes.at("scikit_learn").v == nil || attributes.at("best_iteration").v == nil {
		return 0
	}
	return attributes.at("best_iteration").nonNegativeInt() + 1
}

// applyXGBoostObjective sets the kind of prediction and the link function from the objective, and returns the initial value
// of each sum. base_score is on the scale of predictions, so it is converted with the link function.
func applyXGBoostObjective(m *Model, t *treeModel, name string, score jsonValue) ([]float64, error) {
	var scores []float64
	for _, s := range strings.Split(strings.Trim(score.text(), "[]"), ",") {
		v, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
		if err != nil {
			return nil, fmt.Errorf("base_score %.40q", s)
		}
		scores = append(scores, roundToFloat32(v))
	}
	start := func(p float64) float64 { return p }
	switch name {
	case "binary:logistic", "reg:logistic":
		start = func(p float64) float64 { return -kernel.Log(1/p - 1) }
		if name == "binary:logistic" {
			m.Predicts = Binary
		}
		t.link, m.Scale = logit, Probability
	case "multi:softprob", "multi:softmax":
		m.Predicts, t.link = Classes, softmax
	case "count:poisson", "reg:gamma", "reg:tweedie", "survival:cox", "survival:aft":
		t.link, start = logarithm, kernel.Log
	case "binary:logitraw":
		m.Scale = LogOdds
	case "reg:squarederror", "reg:absoluteerror", "reg:pseudohubererror", "reg:squaredlogerror", "reg:quantileerror", "rank:pairwise", "rank:ndcg", "rank:map":
	default:
		return nil, fmt.Errorf("unknown objective %.40q", name)
	}
	base := make([]float64, m.Outputs)
	for i := range base {
		if base[i] = roundToFloat32(start(scores[i%len(scores)])); math.IsNaN(base[i]) {
			return nil, fmt.Errorf("base_score %v is invalid for objective %s", scores, name)
		}
	}
	return base, nil
}

// readXGBoostInputs sets the names of the inputs and their category values. Files contain category values since XGBoost
// 3.1.
func readXGBoostInputs(m *Model, learner, cats jsonValue) error {
	names, types := learner.at("feature_names").list(), learner.at("feature_types").list()
	for i, n := range names {
		in := Input{Name: jsonValue{n}.text()}
		in.Categorical = i < len(types) && jsonValue{types[i]}.text() == "c"
		m.Inputs = append(m.Inputs, in)
	}
	for i, enc := range cats.at("enc").list() {
		if i >= len(m.Inputs) {
			break
		}
		texts, err := readXGBoostCategories(jsonValue{enc})
		if err != nil {
			return fmt.Errorf("categories of column %d: %w", i, err)
		}
		if len(texts) > 0 {
			m.Inputs[i].Categorical, m.Inputs[i].Categories = true, texts
		}
	}
	return nil
}

// readXGBoostCategories reads the categories of one column, which are stored either as concatenated texts with offsets or as
// numbers.
func readXGBoostCategories(enc jsonValue) ([]string, error) {
	offsets, values := enc.at("offsets").numbers(), enc.at("values").numbers()
	var texts []string
	if len(offsets) == 0 {
		for _, v := range values {
			texts = append(texts, strconv.FormatFloat(v, 'f', -1, 64))
		}
		return texts, nil
	}
	all := make([]byte, len(values))
	for i, v := range values {
		// XGBoost 3.2 counts characters instead of bytes. After a non-ASCII character, texts are therefore split at the
		// wrong places and the last ones are lost.
		if all[i] = byte(int(v)); all[i] >= utf8.RuneSelf {
			return nil, errors.New("XGBoost truncates category names that are not ASCII: rename such categories before training, or train with LightGBM")
		}
	}
	for k := range len(offsets) - 1 {
		from, to := offsets[k], offsets[k+1]
		if !(from >= 0 && from <= to && to <= float64(len(all))) {
			return nil, fmt.Errorf("the text range from %v to %v is invalid for %d bytes", from, to, len(all))
		}
		texts = append(texts, string(all[int(from):int(to)]))
	}
	return texts, nil
}

// xgboostReader converts XGBoost's trees to forest.Trees.
type xgboostReader struct {
	trees *forest.Trees
	drop  []float64 // weight of each tree in a dart model; empty for gbtree
}

func (r *xgboostReader) read(model jsonValue, outputs, rounds int) error {
	trees, info := model.at("trees").list(), model.at("tree_info").numbers()
	if len(info) != len(trees) || len(r.drop) != 0 && len(r.drop) != len(trees) {
		return fmt.Errorf("the model has %d trees, but tree_info describes %d", len(trees), len(info))
	}
	if perRound := outputs * max(1, model.at("gbtree_model_param").at("num_parallel_tree").nonNegativeInt()); rounds > 0 && rounds < len(trees)/perRound {
		trees = trees[:rounds*perRound]
	}
	for k, t := range trees {
		factor := 1.0
		if len(r.drop) > 0 {
			factor = r.drop[k]
		}
		if err := r.tree(jsonValue{t}, int32(info[k]), factor); err != nil {
			return fmt.Errorf("tree %d: %w", k, err)
		}
	}
	return nil
}

func (r *xgboostReader) tree(t jsonValue, output int32, factor float64) error {
	left, right := t.at("left_children").numbers(), t.at("right_children").numbers()
	columns, splits, missing := t.at("split_indices").numbers(), t.at("split_conditions").numbers(), t.at("default_left").numbers()
	kinds := t.at("split_type").numbers()
	n, first := len(left), int32(len(r.trees.Nodes))
	if n == 0 || len(right) != n || len(columns) != n || len(splits) != n || len(missing) != n || len(kinds) != 0 && len(kinds) != n {
		return errors.New("its lists have different lengths")
	}
	if t.at("tree_param").at("size_leaf_vector").nonNegativeInt() > 1 {
		return errors.New("its leaves hold several numbers: train with multi_strategy='one_output_per_tree'")
	}
	sets, err := r.categories(t)
	if err != nil {
		return err
	}
	for i := range n {
		if left[i] < 0 {
			at := int32(len(r.trees.Weights))
			r.trees.Nodes = append(r.trees.Nodes, forest.Node{Test: forest.Leaf, Left: at, Right: at + 1})
			r.trees.Weights = append(r.trees.Weights, forest.Weight{Output: output, Value: roundToFloat32(factor * roundToFloat32(splits[i]))})
			continue
		}
		if !(left[i] < float64(n) && right[i] >= 0 && right[i] < float64(n) && columns[i] >= 0 && columns[i] < forest.MaxColumns) {
			return fmt.Errorf("node %d has invalid children %v and %v or an invalid column %v", i, left[i], right[i], columns[i])
		}
		d := forest.Node{Test: forest.Less, Split: roundToFloat32(splits[i]), Column: int32(columns[i]), Left: first + int32(left[i]), Right: first + int32(right[i]), MissingLeft: missing[i] != 0}
		if len(kinds) > 0 && kinds[i] == 1 { // XGBoost sends categories in the set to the right, so the children are swapped
			set, ok := sets[i]
			if !ok {
				return fmt.Errorf("node %d has no categories", i)
			}
			d.Test, d.Split, d.Left, d.Right, d.MissingLeft = forest.OneOf, float64(set), d.Right, d.Left, !d.MissingLeft
		}
		r.trees.Nodes = append(r.trees.Nodes, d)
	}
	r.trees.Roots = append(r.trees.Roots, first)
	return nil
}

// categories adds the category sets of a tree to r.trees.Sets, and returns the index of each node's set.
func (r *xgboostReader) categories(t jsonValue) (map[int]int, error) {
	const most = 1 << 24 // XGBoost's own limit on category codes
	all, nodes := t.at("categories").numbers(), t.at("categories_nodes").numbers()
	starts, sizes := t.at("categories_segments").numbers(), t.at("categories_sizes").numbers()
	if len(starts) != len(nodes) || len(sizes) != len(nodes) {
		return nil, errors.New("its sets of categories have different lengths")
	}
	sets := map[int]int{}
	bits := 0
	for i, node := range nodes {
		if !(starts[i] >= 0 && sizes[i] >= 1 && starts[i]+sizes[i] <= float64(len(all))) {
			return nil, errors.New("a set of categories lies beyond the list")
		}
		part := all[int(starts[i]):int(starts[i]+sizes[i])]
		largest := 0.0
		for _, c := range part {
			if !(c >= 0 && c < most) {
				return nil, fmt.Errorf("category %v", c)
			}
			largest = max(largest, c)
		}
		if bits += int(largest); bits > 64*most {
			return nil, errors.New("its sets of categories are too large")
		}
		set := make([]uint64, int(largest)/64+1)
		for _, c := range part {
			set[int(c)/64] |= 1 << (int(c) % 64)
		}
		sets[int(node)] = len(r.trees.Sets)
		r.trees.Sets = append(r.trees.Sets, set)
	}
	return sets, nil
}

// jsonValue is a part of a decoded JSON document. Its methods return zero values for parts that are missing or have another
// type.
type jsonValue struct{ v any }

func jsonField(v any, key string) jsonValue { return jsonValue{v}.at(key) }

func (v jsonValue) at(key string) jsonValue {
	m, _ := v.v.(map[string]any)
	return jsonValue{m[key]}
}

func (v jsonValue) list() []any { l, _ := v.v.([]any); return l }

func (v jsonValue) text() string { s, _ := v.v.(string); return s }

// nonNegativeInt returns a non-negative integer, which XGBoost usually writes as a string.
func (v jsonValue) nonNegativeInt() int {
	switch x := v.v.(type) {
	case string:
		n, _ := strconv.Atoi(x)
		return min(max(n, 0), math.MaxInt32)
	case float64:
		return int(min(max(x, 0), math.MaxInt32))
	case int64:
		return int(min(max(x, 0), math.MaxInt32))
	}
	return 0
}

// numbers returns a list of numbers or booleans as floats, with NaN for null. It returns nil if an element has another
// type. Callers detect that when they compare the lengths of lists.
func (v jsonValue) numbers() []float64 {
	if all, ok := v.v.([]float64); ok {
		return all
	}
	l := v.list()
	out := make([]float64, len(l))
	for i, x := range l {
		switch x := x.(type) {
		case float64:
			out[i] = x
		case int64:
			out[i] = float64(x)
		case bool:
			if x {
				out[i] = 1
			}
		case nil:
			out[i] = math.NaN()
		default:
			return nil
		}
	}
	return out
}
