package gate

import (
	"slices"
	"strings"
)

// This file finds the large slices of the columns in gate.slices. slice_verdicts.go compares models on them, and slice_figures.go
// reports the served answers. Values are data of the topic, so no reason or evidence quotes one.

const (
	// largeShare is the share of the recent rows from which a slice is large. A slice of 5 % stays above it despite chance.
	largeShare = 0.04
	// trackedValues is the number of values that are counted per column. A value with more than 1/trackedValues of the rows
	// is never evicted (Space-Saving, by Metwally, Agrawal and El Abbadi).
	trackedValues = 40
	// halvingRows is the number of rows after which all counts are halved, so that a value which has vanished stops being large.
	halvingRows = 20_000
)

// sliceState is the part of a LineState that only a job with gate.slices has.
type sliceState struct {
	All     slice     `json:"all,omitzero"`      // all rows
	Columns [][]slice `json:"columns,omitempty"` // the most frequent values of each column
	// RolledBack is true while the anchor serves because the newest versions fell behind it on a slice.
	RolledBack bool `json:"rolled_back,omitempty"`
	Rollbacks  int  `json:"rollbacks,omitempty"` // number of such rollbacks so far
}

// A slice is the set of rows that have one value in a column.
type slice struct {
	Value string `json:"value,omitempty"`
	// Rows counts the recent rows since the value is tracked. Earlier is the most that it can have had before.
	Rows    float64 `json:"rows,omitempty"`
	Earlier float64 `json:"earlier,omitempty"`
	// Leads holds each contender's comparison, by the contender's name.
	Leads map[string]sliceLead `json:"leads,omitempty"`
	// Trail is the lead of the newest versions over the anchor since it was last positive.
	Trail   Margin       `json:"trail,omitzero"`
	Figures sliceFigures `json:"figures,omitzero"`
}

// countRow counts a row, and appends its slices to in, beginning with that of all rows. values is as in Answered.Slices. The slices
// are valid until the next call.
func (s *sliceState) countRow(in []*slice, values [][]string, row int) []*slice {
	if len(values) == 0 {
		return in
	}
	if len(s.Columns) != len(values) {
		*s = sliceState{Columns: make([][]slice, len(values))}
	}
	if s.All.Rows >= 2*halvingRows {
		s.each(func(_ int, x *slice) { x.Rows, x.Earlier = x.Rows/2, x.Earlier/2 })
	}
	in = append(in, &s.All)
	for c := range s.Columns {
		in = append(in, s.track(c, values[c][row]))
	}
	for _, x := range in {
		x.Rows++
	}
	return in
}

// track returns the slice of a value. If the value is new and the column is full, it replaces the rarest one.
func (s *sliceState) track(column int, value string) *slice {
	all, rarest := s.Columns[column], 0
	for i := range all {
		if all[i].Value == value {
			return &all[i]
		}
		if all[i].Rows+all[i].Earlier < all[rarest].Rows+all[rarest].Earlier {
			rarest = i
		}
	}
	added := slice{Value: strings.Clone(value)}
	if len(all) < trackedValues {
		s.Columns[column] = append(all, added)
		return &s.Columns[column][len(all)]
	}
	added.Earlier = all[rarest].Rows + all[rarest].Earlier
	all[rarest] = added
	return &all[rarest]
}

// each calls f with every tracked slice and the index of its column, which is -1 for the slice of all rows.
func (s *sliceState) each(f func(column int, x *slice)) {
	f(-1, &s.All)
	for c := range s.Columns {
		for i := range s.Columns[c] {
			f(c, &s.Columns[c][i])
		}
	}
}

// share returns a slice's share of the recent rows.
func (s *sliceState) share(x *slice) float64 { return x.Rows / s.All.Rows }

func (s *sliceState) isLarge(x *slice) bool { return x != &s.All && s.share(x) >= largeShare }

// clone returns a copy that further rows do not change. It leaves out rare values, which would only enlarge every stored decision.
func (s *sliceState) clone() sliceState {
	out := *s
	out.Columns = slices.Clone(s.Columns)
	for c, all := range out.Columns {
		out.Columns[c] = slices.DeleteFunc(slices.Clone(all), func(x slice) bool { return s.share(&x) < largeShare/2 })
	}
	out.each(func(_ int, x *slice) {
		leads := x.Leads
		x.Leads = nil
		for name, d := range leads {
			x.setLead(name, d)
		}
	})
	return out
}

func (x *slice) setLead(name string, d sliceLead) {
	if x.Leads == nil {
		x.Leads = map[string]sliceLead{}
	}
	x.Leads[name] = d
}
