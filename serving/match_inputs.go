package serving

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// Limits on a request that apply to every model.
const (
	maxInputs = 4096
	maxName   = 256 // longest unknown name, in bytes, for which a similar name is suggested
)

// matchedInputs says how a request's inputs give the columns of a version.
type matchedInputs struct {
	place  []int // for each column, 1 plus the index of its input, or 0 if it has no input
	rows   int   // each input has this many rows, or a single one
	work   int   // upper bound on the number of predictions
	unread []inputUnusedByVersion
	absentInputs
}

// absentInputs says what takes the place of the columns that a request does not send.
type absentInputs struct {
	skippedLookups []bool // marks the version's look-ups that the request does not need
	// omitted lists the inputs that the requested outputs ignore; see Call.OnlyMade. Such a request says nothing about those for
	// predictions, so it is neither counted nor logged.
	omitted []string
}

// looksUp reports whether the request needs a look-up.
func (a *absentInputs) looksUp() bool { return slices.Contains(a.skippedLookups, false) }

// match finds the column of each input, and reserves the memory that decoding needs.
func (r *admittedRequest) match(ctx context.Context, grown *Growth) (matchedInputs, error) {
	v, inputs := r.version, r.call.Inputs
	in, err := v.matchInputsToColumns(r.call, r.derived, func(name string) (string, bool) { return r.server.lookUpTopicColumn(ctx, r.model, v, name) })
	if err == nil {
		err = v.reserveListMemory(inputs, in.place, grown)
	}
	if err == nil {
		err = chargeBroadcastMemory(inputs, in.place, in.rows, grown)
	}
	in.work = in.rows
	if err == nil && r.wantsContributions() {
		in.work, err = v.maxContributionPredictions(&r.requestedOutputs, in.rows)
	}
	return in, err
}

// matchInputsToColumns matches a request's inputs to the version's columns. outputs lists the derived outputs that it wants. added is as
// for version.topicColumn.
func (v *version) matchInputsToColumns(call *Call, outputs []string, added func(string) (string, bool)) (in matchedInputs, err error) {
	inputs := call.Inputs
	if len(inputs) > maxInputs {
		return in, tidemill.Invalid("%d inputs", "at most 4096", len(inputs))
	}
	place := make([]int, len(v.columns))
	var members []string // members of the events that neither the version nor the topic has
	next := 0
	for i := range inputs {
		name, c := inputs[i].Name, next // try the next column first, because most clients use the order of the metadata
		if c >= len(v.columns) || v.columns[c].name != name {
			name, _ = v.model.ColumnNames().Find(name)
			c = v.columnIndex(name)
		}
		if c < 0 {
			column, ok := v.topicColumn(inputs[i].Name, added)
			switch {
			case ok: // clients may send a column of the topic for another version
				in.unread = append(in.unread, inputUnusedByVersion{column, i})
			case inputs[i].ForLog:
			case inputs[i].Member == 0, strings.HasPrefix(inputs[i].Name, "(") && inputs[i].Member == NewMember: // an option, such as task.TopInput
				return in, v.errUnknownInput(inputs[i].Name)
			case inputs[i].Member == NewMember:
				members = append(members, inputs[i].Name)
			}
			continue
		}
		if place[c] != 0 {
			return in, tidemill.Invalid("input %s is given twice", "", Quote(inputs[i].Name))
		}
		place[c], next = i+1, c+1
	}
	if err := v.refuseMisspelledMembers(call, place, members, added); err != nil {
		return in, err
	}
	if !v.suppliesAllAggregates(place) && v.windows == nil && (v.constant == nil || task.HasOwnBaseline(v.model.Spec())) {
		return in, v.errMissingAggregates(place)
	}
	if in.absentInputs, err = v.planAbsentInputs(call, outputs, place); err != nil {
		return in, err
	}
	if len(inputs) == 0 {
		return in, tidemill.Invalid("the request has no input", "")
	}
	rows := int64(1)
	for c, p := range place {
		if p == 0 {
			continue
		}
		t := &inputs[p-1]
		if err := t.checkShape(v.rows); err != nil {
			return in, err
		}
		if v.columns[c].list && len(t.Shape) == 2 {
			if err := t.measureRowLengths(); err != nil {
				return in, fmt.Errorf("input %s: %w", Quote(t.Name), err)
			}
		} else if t.Lengths != "" {
			return in, tidemill.Invalid("input %s has the parameter lengths, but is not a two-dimensional list column", "leave the parameter out", Quote(t.Name))
		}
		if rows > 1 && t.Shape[0] > 1 && t.Shape[0] != rows {
			return in, tidemill.Invalid("input %s has %d rows, but another input has %d", "give all inputs the same number of rows, or one row that is used for all", Quote(t.Name), t.Shape[0], rows)
		}
		rows = max(rows, t.Shape[0])
	}
	in.place, in.rows = place, int(rows)
	return in, nil
}

// planAbsentInputs chooses the look-ups of a request, and refuses one that lacks a column which the server cannot supply.
func (v *version) planAbsentInputs(call *Call, outputs []string, place []int) (absent absentInputs, err error) {
	made := v.suppliesAllAggregates(place)
	needs := func(c int) bool { return v.columns[c].role == roleAlways || v.columns[c].role == roleSource && !made }
	if v.lookups != nil {
		needed := make([]bool, len(place))
		for c := range needed {
			needed[c] = needs(c) || v.columns[c].joined && slices.Contains(outputs, v.columns[c].name)
		}
		absent.skippedLookups, needs = v.lookups.plan(place, needed), func(c int) bool { return needed[c] }
		if absent.looksUp() && v.lookups.tables == nil {
			return absent, v.errMissingJoinedColumns(place, needed)
		}
	}
	var missing []string
	for c, p := range place {
		if p == 0 && needs(c) && !v.columns[c].optional() {
			missing = append(missing, v.columns[c].name)
		}
	}
	if len(missing) > 0 && call.OnlyMade {
		absent.omitted, missing = v.omitIgnoredInputs(outputs, missing)
	}
	if len(missing) == 0 {
		return absent, nil
	}
	advice := "send one tensor per column that the model needs"
	if task.Horizon.In(v.model.Spec()) {
		advice = task.OmittedInputAdvice
	}
	return absent, tidemill.Invalid("inputs are missing: %s", advice, jsonread.TruncateForMessage(strings.Join(missing, ", ")))
}

// reserveListMemory accounts for the growth of numbers in list columns when they are decoded to 8 bytes each. The size of other
// columns is already bounded by the model's row limit.
func (v *version) reserveListMemory(inputs []Input, place []int, grown *Growth) error {
	for c, p := range place {
		if p == 0 || !v.columns[c].list || v.columns[c].datatype == "BYTES" || inputs[p-1].Values != nil {
			continue
		}
		t := &inputs[p-1]
		if err := grown.Add(max(0, 8*int64(t.elementCount())-int64(len(t.Raw)+len(t.JSON)))); err != nil {
			return fmt.Errorf("input %s: %w", Quote(t.Name), err)
		}
	}
	return nil
}

// columnIndex returns the index of the named column, or -1.
func (v *version) columnIndex(name string) int {
	for i := range v.columns {
		if v.columns[i].name == name {
			return i
		}
	}
	return -1
}

// suppliesAllAggregates reports whether a request supplies all windowed aggregates itself, so that the server need not compute
// any.
func (v *version) suppliesAllAggregates(place []int) bool {
	for c, p := range place {
		if p == 0 && v.columns[c].role == roleMade {
			return false
		}
	}
	return true
}

// refuseMisspelledMembers refuses a member of an event that the topic lacks, if it resembles an input that the events omit. The topic would
// add any other as a new column. Call.Others counts among the members if the client has filled in omitted inputs.
func (v *version) refuseMisspelledMembers(call *Call, place []int, members []string, added func(string) (string, bool)) error {
	if len(call.Others) > 0 && slices.ContainsFunc(call.Inputs, func(t Input) bool { return t.Omitted }) {
		members = append(members, call.Others...)
	}
	if len(members) == 0 {
		return nil
	}
	var omitted []string
	for c, p := range place {
		isComputed := v.columns[c].role == roleMade || v.columns[c].joined
		if !isComputed && (p == 0 || call.Inputs[p-1].Omitted) {
			omitted = append(omitted, v.columns[c].name)
		}
	}
	for _, name := range members {
		if len(name) > maxName || !colname.Resembles(name, omitted) {
			continue
		}
		if _, ok := v.topicColumn(name, added); !ok {
			return v.errUnknownInput(name)
		}
	}
	return nil
}

func (v *version) errUnknownInput(name string) error {
	names := make([]string, len(v.columns))
	for i, c := range v.columns {
		names[i] = c.name
	}
	if len(name) <= maxName {
		if near := tidemill.Nearest(name, names); near != "" {
			return tidemill.Invalid("the model has no input %s", "did you mean "+Quote(near)+"?", Quote(name))
		}
	}
	return tidemill.Invalid("the model has no input %s", "it needs "+jsonread.TruncateForMessage(strings.Join(names, ", ")), Quote(name))
}
