package feature

import (
	"cmp"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file handles shared ids and attention, the two ways in which a feature refers to another feature.

// strengthSuffix is appended to the name of a feature with attention, to name the field for the strength of its match.
const strengthSuffix = " (match)"

// FirstAttentionFeature returns the index of the first feature with attention, or -1.
func FirstAttentionFeature(s *tidemill.Spec) int {
	for i := range s.Features {
		if m := s.Features[i].MultiHot; m != nil && m.Attend != "" {
			return i
		}
	}
	return -1
}

// addAttentionFields adds a match-strength field for each feature with attention. These fields come after all others.
func (p *Plan) addAttentionFields(s *tidemill.Spec, byName map[string]int) {
	for i := range s.Features {
		f := &s.Features[i]
		if f.MultiHot == nil || f.MultiHot.Attend == "" {
			continue
		}
		name := cmp.Or(f.Name, f.Column)
		at := byName[name]
		p.fields[at].repeats = true
		p.shape.Attended = append(p.shape.Attended, engine.Attended{Field: at, Target: byName[f.MultiHot.Attend], Strength: len(p.fields), Max: p.fields[at].max})
		p.fields = append(p.fields, sparseField{name: name + strengthSuffix, role: roleConstant, col: -1, seed: specialValueID(featureHashSeed(name), tagStrength)})
	}
}

// checkAttention validates a feature's multi_hot.attend setting. The setting must name a feature with one category per row,
// and the architecture must have embeddings.
func (c *specChecker) checkAttention(path string, f *tidemill.FeatureSpec, roles map[string]modelInputKind, names []string) {
	if f.MultiHot == nil || f.MultiHot.Attend == "" {
		return
	}
	at, target, kind := path+".multi_hot.attend", f.MultiHot.Attend, c.s.Architecture.Kind
	switch r, ok := roles[target]; {
	case !ok:
		c.addProblem(at, suggestName(target, names), "attention to unknown feature %q", target)
	case r == roleDense:
		c.addProblem(at, "add hash: {} to it", "feature %q is a number, and attention needs a category", target)
	case r == roleMulti || r == roleCross:
		c.addProblem(at, "name the candidate, a feature with one value in each row", "feature %q is a list or a cross", target)
	}
	if kind != "" && !engine.HasEmbeddings(kind) {
		c.addProblem(at, "use kind fm, mlp, wide_deep, deepfm, dlrm or dcn", "attention is not available in architecture %s", kind)
	}
}

// valueToIDScheme describes how a feature turns values into ids. Features can share embeddings only if their id spaces agree.
type valueToIDScheme struct {
	feature string
	values  string // kind of the values, such as "text" or "numbers"; "" if the schema is unknown
	buckets uint64
}

// checkSharedIDs validates the features that share embeddings: those with an "ids" setting in the spec, and those that such
// a setting names.
func (c *specChecker) checkSharedIDs(roles map[string]modelInputKind) {
	shared := map[string]bool{}
	for i := range c.s.Features {
		shared[c.s.Features[i].IDs] = true
	}
	spaces := map[string]valueToIDScheme{}
	for i := range c.s.Features {
		f := &c.s.Features[i]
		name, at := cmp.Or(f.Name, f.Column), fmt.Sprintf("features[%d].ids", i)
		ids, r := cmp.Or(f.IDs, name), roles[name]
		switch kind := c.s.Architecture.Kind; {
		case f.IDs == "" && (ids == "" || !shared[ids] || r == roleDense || r == roleUnknown):
			continue
		case f.IDs != "" && kind == tidemill.Auto:
			c.addProblem(at, "use a kind such as deepfm", "architecture auto has no embeddings to share")
			continue
		case r == roleDense || r == roleBucket || len(f.Cross) > 0 || f.Part != "":
			c.addProblem(at, "use hash, vocabulary or multi_hot, or another name", "feature %q cannot share the ids %q, because its ids are not the values of a column", name, ids)
			continue
		}
		own := valueToIDScheme{feature: name, values: c.hashedValueKind(f)}
		if f.Hash != nil {
			own.buckets = f.Hash.Buckets
		}
		switch other, ok := spaces[ids]; {
		case !ok:
			spaces[ids] = own
		case own.buckets != other.buckets:
			c.addProblem(at, "give both the same hash.buckets", "features %q and %q share ids, and hash to different numbers of buckets", other.feature, name)
		case own.values != other.values && own.values != "" && other.values != "":
			c.addProblem(at, "give both columns the same type; a column of the job can convert one, as in CAST(item AS VARCHAR)",
				"features %q and %q share ids, and no value would match: one holds %s and the other %s", other.feature, name, other.values, own.values)
		}
	}
}

// hashedValueKind returns the kind of values that a feature hashes, or "" if its column is unknown.
func (c *specChecker) hashedValueKind(f *tidemill.FeatureSpec) string {
	if c.schema == nil {
		return ""
	}
	i := findColumn(c.schema, f.Column, 0)
	if i < 0 {
		return ""
	}
	t := c.schema.Field(i).Type
	if columnTypeClassOf(t) == classList || IsVector(t) {
		t = t.(arrow.ListLikeType).Elem()
	}
	return classNames[columnTypeClassOf(t)]
}
