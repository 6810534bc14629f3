package gate

// comparisonSample accumulates the rows on which a model is compared with the baseline, the champion and the anchor.
type comparisonSample struct {
	rows, events int64
	weight       float64
	// Weighted sums of the losses of the model itself, the baseline, the champion and the anchor.
	own, prior, champion, anchor float64
	// These fields measure by how much the model beats the baseline, the champion and the anchor. The field superior
	// compares it with the anchor without the tolerated margin.
	vsPrior, vsChampion, vsAnchor, superior Lead
}

// rowLosses holds the losses on one row. If there is no champion or anchor, its field holds the baseline's loss.
type rowLosses struct {
	weight                       float64
	event                        bool
	own, prior, champion, anchor float64
}

func (s *comparisonSample) add(r rowLosses, margin float64) {
	s.rows++
	if r.event {
		s.events++
	}
	s.weight += r.weight
	s.own += r.weight * r.own
	s.prior += r.weight * r.prior
	s.champion += r.weight * r.champion
	s.anchor += r.weight * r.anchor
	s.vsPrior.Add(r.weight * (r.prior - r.own))
	s.vsChampion.Add(r.weight * ((1+margin)*r.champion - r.own))
	s.vsAnchor.Add(r.weight * ((1+margin)*r.anchor - r.own))
	s.superior.Add(r.weight * (r.anchor - r.own))
}

// isBlockComplete reports whether the last row completed a block. Leads are tested only at these points.
func (s *comparisonSample) isBlockComplete() bool { return s.vsPrior.Whole() }

// comparisonWith returns the Rival for a version, given the sum of its losses and the model's lead over it.
func (s *comparisonSample) comparisonWith(version int64, loss float64, l *Lead) Rival {
	r := Rival{There: true, Version: version, Loss: loss / s.weight}
	r.Lead, r.Swings = l.Errors()
	return r
}

// majorityLabel tracks the label value that more than half of the rows so far have had.
type majorityLabel struct {
	seen map[float32]int64 // counts of the first mostValues distinct labels, which are assumed to include the majority label
	n    int64
}

const mostValues = 64

// event counts a label, and reports whether it differs from the majority label. If there is no majority label, every
// label is an event.
func (u *majorityLabel) event(label float32) bool {
	had := u.seen[label]
	event := 2*had <= u.n
	u.n++
	if had > 0 || len(u.seen) < mostValues {
		if u.seen == nil {
			u.seen = map[float32]int64{}
		}
		u.seen[label] = had + 1
	}
	return event
}
