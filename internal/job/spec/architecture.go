package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Values of architecture.loss.
const (
	lossLogistic = "logistic"
	lossSquared  = "squared"
	lossHuber    = "huber"
	lossSoftmax  = "softmax"
)

var (
	losses = []string{lossLogistic, lossSquared, lossHuber, lossSoftmax}
	kinds  = []string{tidemill.Linear, tidemill.Logistic, tidemill.Softmax, tidemill.FM, tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM,
		tidemill.DLRM, tidemill.DCN, tidemill.Graph, tidemill.Auto}
)

// isLinear reports whether the architecture of the given kind has no embeddings and no hidden layers.
func isLinear(kind string) bool {
	return kind == tidemill.Linear || kind == tidemill.Logistic || kind == tidemill.Softmax
}

// hasHiddenLayers reports whether the architecture of the given kind has hidden layers.
func hasHiddenLayers(kind string) bool {
	return slices.Contains([]string{tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN}, kind)
}

func architectureDefaults(s *tidemill.Spec) {
	a := &s.Architecture
	if a.Loss == "" {
		switch s.Label.Type {
		case tidemill.Binary:
			a.Loss = lossLogistic
		case tidemill.Regression:
			a.Loss = lossSquared
		case tidemill.Multiclass:
			a.Loss = lossSoftmax
		}
	}
	if a.Loss == lossHuber {
		setIfZero(&a.HuberDelta, 1)
	}
	if s.Engine == "" {
		s.Engine = engine.DefaultForArchitecture(a.Kind)
	}
	if !slices.Contains(kinds, a.Kind) || isLinear(a.Kind) || a.Kind == tidemill.Graph || a.Kind == tidemill.Auto {
		return
	}
	setIfZero(&a.Dim, 8)
	if a.Kind == tidemill.DLRM {
		setIfZero(&a.InitScale, 0.1) // with smaller embeddings the dot products are near 0, so their gradients vanish
	}
	setIfZero(&a.InitScale, 0.01)
	if a.Hidden == nil && hasHiddenLayers(a.Kind) {
		a.Hidden = []int{64, 32}
	}
	if a.Bottom == nil && a.Kind == tidemill.DLRM {
		a.Bottom = []int{64}
	}
	if a.Kind == tidemill.DCN {
		setIfZero(&a.CrossLayers, 3)
	}
}

func rejectArchitectureZeros(a *tidemill.Architecture, refuse rejectZeroFunc) {
	refuse("architecture.dim", a.Dim == 0, 8, "")
	refuse("architecture.cross_layers", a.CrossLayers == 0 && a.Kind == tidemill.DCN, 3, "give 1 or more")
	refuse("architecture.huber_delta", a.HuberDelta == 0, 1, "")
	refuse("architecture.init_scale", a.InitScale == 0, 0.01, "")
}

func (c *checker) checkArchitecture() {
	a, label := &c.s.Architecture, c.s.Label.Type
	switch {
	case a.Kind == "":
		c.addProblem("architecture.kind", "add architecture: {kind: logistic}; kinds are "+strings.Join(kinds, ", "), "the spec names no architecture")
	case !slices.Contains(kinds, a.Kind):
		c.addProblem("architecture.kind", suggestValidName(a.Kind, kinds), "unknown architecture %q", a.Kind)
	case a.Kind == tidemill.Graph:
		c.checkGraphArchitecture()
	case a.Kind == tidemill.Auto: // architecture auto is checked by checker.rejectKeysChosenByAuto
	default:
		if a.File != "" {
			c.addProblem("architecture.file", "leave it out, or set kind: graph", "file has no meaning for kind %s", a.Kind)
		}
		c.checkSizeAndInitKeys()
	}
	fits := map[string][]string{
		tidemill.Binary:     {lossLogistic, lossSquared, lossHuber},
		tidemill.Regression: {lossSquared, lossHuber},
		tidemill.Multiclass: {lossSoftmax},
	}
	ok, known := fits[label]
	if !known {
		return // feature.FindSpecProblems reports an unknown label type
	}
	all := losses
	if a.Kind == tidemill.Graph {
		all, ok = append(slices.Concat(losses, engine.GraphLosses()), engine.LossOwn), append(ok, engine.LossOwn)
		if label == tidemill.Regression {
			ok = append(ok, lossLogistic) // of labels that are probabilities
		}
		if label != tidemill.Multiclass {
			ok = append(ok, engine.GraphLosses()...)
		}
	}
	switch {
	case !slices.Contains(all, a.Loss) && slices.Contains(engine.GraphLosses(), a.Loss):
		c.addProblem("architecture.loss", "use "+strings.Join(ok, " or "), "loss %s needs kind graph", a.Loss)
	case !slices.Contains(all, a.Loss):
		c.addProblem("architecture.loss", suggestValidName(a.Loss, all), "unknown loss %q", a.Loss)
	case !slices.Contains(ok, a.Loss):
		c.addProblem("architecture.loss", "leave it out, or use "+strings.Join(ok, " or "), "loss %s does not fit a %s label", a.Loss, label)
	case a.Kind == tidemill.Logistic && a.Loss != lossLogistic:
		c.addProblem("architecture.kind", "use kind: linear, or a binary label", "kind logistic needs loss logistic, not %s", a.Loss)
	case a.Kind == tidemill.Softmax && a.Loss != lossSoftmax:
		c.addProblem("architecture.kind", "use kind: logistic or linear, or label type: multiclass", "kind softmax needs loss softmax, not %s", a.Loss)
	}
	if a.Loss == lossHuber {
		c.requirePositive("architecture.huber_delta", a.HuberDelta)
	} else if a.HuberDelta != 0 {
		c.addProblem("architecture.huber_delta", "leave it out, or set loss: huber", "huber_delta has no meaning for loss %s", a.Loss)
	}
	if a.Loss == engine.LossQuantile && !(a.Quantile > 0 && a.Quantile < 1) {
		c.addProblem("architecture.quantile", "write a number such as 0.9", "quantile must lie between 0 and 1, not %s", numtext.Exact(a.Quantile))
	} else if a.Loss != engine.LossQuantile && a.Quantile != 0 {
		c.addProblem("architecture.quantile", "leave it out, or set loss: quantile", "quantile has no meaning for loss %s", a.Loss)
	}
}

// checkGraphArchitecture checks the keys of a graph architecture. The graph file itself is checked where it is read.
func (c *checker) checkGraphArchitecture() {
	a := &c.s.Architecture
	if a.File == "" {
		c.addProblem("architecture.file", "add file: PATH, naming the file that tidemill.keras.export or tidemill.torch.export wrote", "kind graph needs a graph file")
	}
	if e, known := engine.CapabilitiesOf(c.s.Engine); c.s.Engine != "" && known && !slices.Contains(e.Kinds, tidemill.Graph) {
		c.addProblem("engine", "leave it out, or use engine: "+engine.DefaultForArchitecture(tidemill.Graph), "engine %s does not support graphs", c.s.Engine)
	}
	for _, p := range []struct {
		key string
		set bool
	}{
		{"dim", a.Dim != 0}, {"hidden", a.Hidden != nil}, {"init", a.Init != ""}, {"init_scale", a.InitScale != 0}, {"bottom", a.Bottom != nil},
		{"cross_layers", a.CrossLayers != 0}, {"rank", a.Rank != 0}, {"layer_norm", a.LayerNorm}, {"dropout", a.Dropout != 0},
		{"precision", a.Precision != ""},
	} {
		if p.set {
			c.addProblem("architecture."+p.key, "leave it out: the graph has its own layers", "%s has no meaning for kind graph", p.key)
		}
	}
}

// checkSizeAndInitKeys validates the keys dim, hidden, init and init_scale of an architecture whose kind is known.
func (c *checker) checkSizeAndInitKeys() {
	a := &c.s.Architecture
	if isLinear(a.Kind) {
		for _, p := range []struct {
			key string
			set bool
		}{{"dim", a.Dim != 0}, {"init", a.Init != ""}, {"init_scale", a.InitScale != 0}} {
			if p.set {
				c.addProblem("architecture."+p.key, "leave it out", "%s has no meaning for kind %s", p.key, a.Kind)
			}
		}
	} else {
		c.requireInRange("architecture.dim", a.Dim, 1, 4096)
		if distributions := []string{tidemill.Normal, tidemill.Uniform}; a.Init != "" && !slices.Contains(distributions, a.Init) {
			c.addProblem("architecture.init", suggestValidName(a.Init, distributions), "unknown distribution %q", a.Init)
		}
		if !(a.InitScale > 0 && a.InitScale <= 1000) {
			c.addProblem("architecture.init_scale", "give a small number such as 0.01", "init_scale must be above 0 and at most 1000, not %s", numtext.Exact(a.InitScale))
		}
	}
	c.checkDeepModelKeys()
	if !hasHiddenLayers(a.Kind) {
		if a.Hidden != nil {
			c.addProblem("architecture.hidden", "leave it out", "hidden has no meaning for kind %s", a.Kind)
		}
		return
	}
	c.checkLayerWidths("hidden", a.Hidden)
}

// checkLayerWidths checks a list of layer widths.
func (c *checker) checkLayerWidths(key string, widths []int) {
	if len(widths) == 0 || len(widths) > 32 {
		c.addProblem("architecture."+key, "list the width of each layer, e.g. [64, 32]", "%s needs 1 to 32 layers, not %d", key, len(widths))
	}
	for i, h := range widths {
		if h < 1 || h > 1<<16 {
			c.addProblem(fmt.Sprintf("architecture.%s[%d]", key, i), "", "a %s layer must have 1 to %d units, not %d", key, 1<<16, h)
		}
	}
}

// checkDeepModelKeys validates the spec keys that only some of the architectures with hidden layers accept.
func (c *checker) checkDeepModelKeys() {
	a := &c.s.Architecture
	for _, p := range []struct {
		key  string
		set  bool
		kind string // the only architecture that has this key; "" if all deep architectures have it
	}{
		{"bottom", a.Bottom != nil, tidemill.DLRM},
		{"cross_layers", a.CrossLayers != 0, tidemill.DCN},
		{"rank", a.Rank != 0, tidemill.DCN},
		{"layer_norm", a.LayerNorm, ""},
		{"dropout", a.Dropout != 0, ""},
		{"precision", a.Precision != "", ""},
	} {
		if p.set && (p.kind != "" && a.Kind != p.kind || p.kind == "" && !hasHiddenLayers(a.Kind)) {
			c.addProblem("architecture."+p.key, "leave it out", "%s has no meaning for kind %s", p.key, a.Kind)
		}
	}
	if a.Kind == tidemill.DLRM {
		c.checkLayerWidths("bottom", a.Bottom)
	}
	if a.Kind == tidemill.DCN {
		c.requireInRange("architecture.cross_layers", a.CrossLayers, 1, 32)
		c.requireInRange("architecture.rank", a.Rank, 0, 4096)
	}
	precisions := []string{tidemill.Float32, tidemill.BFloat16, tidemill.TF32}
	e, known := engine.CapabilitiesOf(c.s.Engine)
	switch {
	case a.Precision != "" && !slices.Contains(precisions, a.Precision):
		c.addProblem("architecture.precision", suggestValidName(a.Precision, precisions), "unknown precision %q", a.Precision)
	case a.Precision != "" && known && !slices.Contains(e.Precisions, a.Precision):
		c.addProblem("architecture.precision", "leave it out, or use engine: native", "engine %s computes in %s", e.Name, strings.Join(e.Precisions, " or "))
	}
	if !(a.Dropout >= 0 && a.Dropout < 1) {
		c.addProblem("architecture.dropout", "give a share such as 0.1", "dropout must be at least 0 and below 1, not %s", numtext.Exact(a.Dropout))
	}
}

// tableNames returns the table names of an architecture, or nil if they are unknown.
func tableNames(kind string) []string {
	switch kind {
	case tidemill.Linear, tidemill.Logistic, tidemill.Softmax:
		return []string{"weights"}
	case tidemill.FM, tidemill.DeepFM:
		return []string{"factors"}
	case tidemill.MLP, tidemill.DLRM, tidemill.DCN:
		return []string{"embeddings"}
	case tidemill.WideDeep:
		return []string{"wide", "embeddings"}
	case tidemill.Auto:
		return []string{"values", "pairs"}
	}
	return nil
}
