package engine

import (
	"slices"

	"github.com/tidemill/tidemill"
)

// # Attention
//
// Attention replaces a history by one pooled row before the rest of the model sees it, so every architecture with embeddings has it without
// a change. A learned bonus for equal ids lets a young model use repeats before its embeddings mean anything.
//
// Rejected:
//   - DIN's network for each pair of item and candidate. With 36 hidden units it takes over a hundred times the multiplications of a dot
//     product, for each of 25,000 pairs in a request of 500 candidates.
//   - The strength as a numeric input. Numeric inputs get no gradient, so every architecture would need a change.
//
// Limits. There is one head, and no GPU kernel.

// Attended describes a field whose ids are weighted by their relevance to the id of another field. Field, Target and
// Strength are field indexes.
type Attended struct {
	Field    int // index of the history field, which has up to Max ids, including repeats
	Target   int // index of the candidate's field, which has exactly one id
	Strength int // index of a field with one constant id, whose row is multiplied by the strength of the match
	Max      int
}

// Attention replaces the ids of each attended field by one pooled row, before any other part of the model sees them. It follows DIN
// (Zhou et al., KDD 2018), with a dot product in place of DIN's network, so that a history costs little for each candidate.
//
// With q the target's embedding, and rⱼ the row and hⱼ the embedding of the j-th of n ids:
//
//	sⱼ = γ·<q,hⱼ> + β·[the ids are equal] + pⱼ
//	the field's row, in each table, is Σⱼ softmax(s)ⱼ·rⱼ
//	the row of the field Strength is multiplied by ln(Σⱼ exp(sⱼ) / n)
//
// The softmax hides whether any id matches well; the strength tells the model. Without ids both rows are 0.
// Inputs.Values has no effect on these two fields, nor on q.
type Attention struct {
	Table     int // index of the table that holds the embeddings
	Skip, Dim int // position and length of the embedding in a row
	Weights   int // tensor [len(Shape.Attended) × 2]: γ and β of each field
	Positions int // tensor [Σ Max]: the position biases p of all attended fields, concatenated
}

// initialRelevance is the initial value of γ and β. An id that equals the target then has 55 times the weight of another.
const initialRelevance = 4

// HasEmbeddings reports whether an architecture has embeddings, which attention needs.
func HasEmbeddings(kind string) bool {
	return slices.Contains([]string{tidemill.FM, tidemill.MLP, tidemill.WideDeep, tidemill.DeepFM, tidemill.DLRM, tidemill.DCN}, kind)
}

// addAttention adds the tensors of the attended fields, if there are any.
func (b *planBuilder) addAttention() error {
	fields := b.Shape.Attended
	if len(fields) == 0 {
		return nil
	}
	a := &Attention{}
	switch {
	case b.FM != nil:
		a.Table, a.Skip, a.Dim = b.FM.Table, b.Outputs, b.Outputs*b.FM.Dim
	case b.Interaction != nil:
		a.Table, a.Dim = b.Interaction.Table, b.Interaction.Dim
	case b.Deep != nil:
		a.Table, a.Dim = b.Deep.Table, b.Deep.Dim
	default:
		return tidemill.Invalid("architecture kind %s has no embeddings to attend to", "use a kind such as deepfm", b.Kind)
	}
	positions := 0
	for _, f := range fields {
		positions += f.Max
	}
	a.Weights = b.addTensor("attention", tidemill.Init{Kind: tidemill.InitConstant, Scale: initialRelevance}, len(fields), 2)
	a.Positions = b.addTensor("attention_positions", tidemill.Init{}, positions)
	b.Attention = a
	return nil
}
