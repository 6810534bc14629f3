package rarelabel

// maxLead bounds the number of rows that a Usual needs to follow a change of the most frequent label.
const maxLead = 1000

// A Usual follows the most frequent label of a stream, by the majority vote of Boyer and Moore. All other labels are rare, such as
// clicks, small classes, or amounts other than 0. If no label has a majority, about half of the rows or more count as rare. The zero
// value is ready to use.
type Usual struct {
	Label float32 `json:"label,omitempty"`
	Lead  int     `json:"lead,omitempty"` // number of votes by which Label leads
}

// Vote counts a row's label, and reports whether it is the usual one.
func (u *Usual) Vote(label float32) bool {
	switch {
	case label == u.Label:
		u.Lead = min(u.Lead+1, maxLead)
		return true
	case u.Lead > 0:
		u.Lead--
	default:
		u.Label, u.Lead = label, 1
	}
	return false
}
