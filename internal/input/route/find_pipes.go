package route

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// maxPipes is the length of the longest chain of pipes that is traced. It ends the search in a cycle of ended pipes.
const maxPipes = 64

// FindPipes returns the pipes that replicas must apply to compute the windows of a job, reduced to the columns that the
// windows read. schema is that of the job's topic. If the job names stream.follow, the result begins at that topic. It
// is empty if no label join delays the job's rows, or if no pipes lead from stream.follow to the job's topic.
//
// If replicas cannot compute the windows, the error is a *tidemill.InputError that gives the reason.
func FindPipes(s *tidemill.Spec, schema *arrow.Schema, pipes []wire.PipeStatus) ([]tidemill.PipeStep, error) {
	needed := windowInputColumns(s, schema)
	if needed == nil {
		return nil, nil
	}
	chain, err := tracePipesToTopic(&s.Stream, pipes)
	if err != nil {
		return nil, err
	}
	steps := make([]tidemill.PipeStep, len(chain))
	for i := range slices.Backward(chain) {
		if steps[i], needed, err = pruneToNeededColumns(chain[i], needed); err != nil {
			return nil, err
		}
		if len(steps[i].Lookups) > 0 && i > 0 {
			return nil, tidemill.Invalid("the windows depend on topic %s, which pipe %s joins after rows have waited for their labels",
				"join the table in the pipe of the label join, or before it", steps[i].Lookups[0].Topic, steps[i].Name)
		}
	}
	for i := 0; len(steps) > 0 && i < len(steps[0].Lookups); i++ {
		steps[0].Lookups[i].History = windowHistory(s, steps)
	}
	return steps, nil
}

// windowHistory returns how far back a starting replica reads the events for the windows of a job and its pipes.
func windowHistory(s *tidemill.Spec, steps []tidemill.PipeStep) time.Duration {
	longest := func(columns []tidemill.MemorySpec) (d time.Duration) {
		for i := range columns {
			d = max(d, columns[i].Within)
		}
		return d
	}
	total := longest(s.Columns)
	for i := range steps {
		total += longest(steps[i].Columns) + steps[i].Dedup.Within
	}
	return total*5/4 + 2*s.Time.MaxOutOfOrder
}

// Apply returns s with the result of Find in its stream.follow and Stream.Pipes. It returns s itself if there is
// nothing to add, or if replicas cannot follow the pipes. It is for specs that were submitted without their pipes.
func Apply(s *tidemill.Spec, schema *arrow.Schema, pipes []wire.PipeStatus) *tidemill.Spec {
	if len(s.Stream.Pipes) > 0 {
		return s
	}
	steps, err := FindPipes(s, schema, pipes)
	if err != nil || len(steps) == 0 {
		return s
	}
	with := *s
	with.Stream.Follow, with.Stream.Pipes = steps[0].Topic, steps
	return &with
}

// LabelJoinDelay returns how long label joins hold back the rows of a topic in the cluster's stream.
func LabelJoinDelay(topic string, pipes []wire.PipeStatus) (delay time.Duration) {
	for range maxPipes {
		writers := pipesWritingTo(topic, pipes)
		if len(writers) == 0 {
			break
		}
		longest := slices.MaxFunc(writers, func(a, b *wire.PipeStatus) int { return cmp.Compare(a.Within, b.Within) })
		delay += longest.Within
		if longest.Step.Kafka != nil {
			break
		}
		topic = longest.Topic
	}
	return delay
}

// LabelJoinsBefore returns the label joins that fill a topic of the cluster's stream, directly or through other pipes.
func LabelJoinsBefore(topic string, pipes []wire.PipeStatus) (joins []*wire.PipeStatus) {
	topics := []string{topic}
	for i := 0; i < len(topics); i++ {
		for _, p := range pipesWritingTo(topics[i], pipes) {
			if p.Labels != "" {
				joins = append(joins, p)
			}
			if p.Step.Kafka == nil && !slices.Contains(topics, p.Topic) {
				topics = append(topics, p.Topic)
			}
		}
	}
	return joins
}

// windowInputColumns returns the columns of the topic that replicas read from events, to compute the job's windows other than
// those over the label. It returns nil if there are no such windows.
func windowInputColumns(s *tidemill.Spec, schema *arrow.Schema) []string {
	if !s.Remembers() {
		return nil
	}
	plan, err := windowed.Compile(s, schema, nil)
	if err == nil {
		_, plan, err = plan.Split()
	}
	if err != nil || plan == nil { // the check of the spec reports the error
		return nil
	}
	names := slices.Concat(plan.IDColumns(), expr.ReferencedColumns(windowed.InputRowCondition(s)))
	for _, f := range append(plan.Needs(), plan.TimeFields()...) {
		names = append(names, f.Name)
	}
	return names
}

// pipesWritingTo returns the pipes that fill a topic. Ended pipes count only if none is active, and cancelled ones only if
// there are no others.
func pipesWritingTo(topic string, pipes []wire.PipeStatus) (writers []*wire.PipeStatus) {
	rank := func(p *wire.PipeStatus) int {
		return slices.Index([]string{tidemill.JobFinished, tidemill.JobCancelled}, p.State)
	}
	for i := range pipes {
		switch p := &pipes[i]; {
		case p.Into != topic, len(writers) > 0 && rank(p) > rank(writers[0]):
		case len(writers) > 0 && rank(p) < rank(writers[0]):
			writers = []*wire.PipeStatus{p}
		default:
			writers = append(writers, p)
		}
	}
	return writers
}

// tracePipesToTopic returns the pipes from stream.follow, or else from the first label join, to the job's topic.
func tracePipesToTopic(s *tidemill.StreamSpec, pipes []wire.PipeStatus) (chain []*wire.PipeStatus, err error) {
	delayed := 0 // number of pipes from the first label join on
	topic, external := s.Topic, s.Kafka != nil
	for topic != s.Follow && !external && len(chain) < maxPipes {
		writers := pipesWritingTo(topic, pipes)
		if len(writers) == 0 {
			break
		}
		p := writers[0]
		if len(writers) > 1 {
			if s.Follow != "" || LabelJoinDelay(topic, pipes) == 0 {
				break
			}
			return nil, tidemill.Invalid("pipes %s and %s both fill topic %s, and replicas can follow the events of only one topic",
				"merge the events into one topic first, and join its labels in one pipe", p.Name, writers[1].Name, topic)
		}
		chain = slices.Insert(chain, 0, p)
		if p.Step.Delay > 0 || passesOnlyUpdatedRows(&p.Step) {
			delayed = len(chain)
		}
		topic, external = p.Topic, p.Step.Kafka != nil
	}
	switch s.Follow {
	case "":
		return chain[len(chain)-delayed:], nil
	case topic:
		return chain, nil
	}
	return nil, nil
}

// passesOnlyUpdatedRows reports whether a pipe passes on a changed row only when it is updated.
func passesOnlyUpdatedRows(p *tidemill.PipeStep) bool {
	return p.Kafka != nil && slices.ContainsFunc(expr.ReferencedColumns(p.Where), func(name string) bool { return strings.HasPrefix(name, "before.") })
}

// pruneToNeededColumns returns the part of a pipe that produces the needed columns, and the columns that this part reads.
func pruneToNeededColumns(p *wire.PipeStatus, needed []string) (step tidemill.PipeStep, reads []string, err error) {
	all := &p.Step
	if passesOnlyUpdatedRows(all) {
		return step, nil, tidemill.Invalid("pipe %s passes a row on only when it is updated, so windows would miss the rows that are still open",
			"train on Kafka topic "+p.Topic+" itself, with the pipe's condition as the job's where", p.Name)
	}
	if p.Qualifies {
		return step, nil, tidemill.Invalid("pipe %s filters by QUALIFY after rows have waited for their labels, and replicas cannot apply that to new events",
			"filter by WHERE, or by QUALIFY in a pipe before the label join", p.Name)
	}
	step = *all
	step.Copies, step.Columns = map[string]string{}, nil
	names := slices.Collect(maps.Keys(all.Copies))
	for i := range all.Columns {
		names = append(names, all.Columns[i].Name)
	}
	outputs := colname.NewSet(slices.Concat(names, p.Unknown)...)
	reads = expr.ReferencedColumns(all.Where)
	if all.Dedup.Column != "" {
		reads = append(reads, all.Dedup.Column, all.Time.Column)
	}
	pipe := jobSpecForPipe(all)
	for needed = slices.Clone(needed); len(needed) > 0; needed = needed[1:] {
		name, _ := outputs.Find(needed[0])
		named := func(m tidemill.MemorySpec) bool { return m.Name == name }
		switch at := slices.IndexFunc(all.Columns, named); {
		case slices.Contains(p.Unknown, name):
			return step, nil, tidemill.Invalid("the windows depend on column %q, which pipe %s gets from a label or a model, so it is not known when an event arrives",
				"keep that column out of the windows and of the conditions after that pipe; label.missing: skip skips rows without a label", name, p.Name)
		case all.Copies[name] != "":
			step.Copies[name] = all.Copies[name]
			reads = append(reads, all.Copies[name])
		case at < 0:
			return step, nil, tidemill.Invalid("the windows depend on column %q, which pipe %s does not write", "select it in that pipe", name, p.Name)
		case all.Columns[at].Exact && all.Columns[at].Within == 0:
			return step, nil, tidemill.Invalid("the windows depend on column %q, which pipe %s computes from all earlier rows, and a starting replica reads only recent ones",
				"compute it in a pipe before the label join, or use a window with a bound, such as LAST_VALUE with EXCLUDE CURRENT ROW", name, p.Name)
		case !slices.ContainsFunc(step.Columns, named):
			m := &all.Columns[at]
			step.Columns = append(step.Columns, *m)
			reads = append(reads, windowed.InputColumns(pipe, m, nil)...)
			for _, input := range expr.ReferencedColumns(m.Expr) {
				if windowed.IsAggregate(pipe, input) {
					needed = append(needed, input)
				} else {
					reads = append(reads, input)
				}
			}
			if m.Expr == "" {
				reads = append(reads, all.Time.Column)
			}
		}
	}
	step.Lookups, reads = lookup.Needed(all.Lookups, addComputedTimeColumn(&step, all, reads))
	return step, reads, nil
}

// addComputedTimeColumn adds the pipe's time column to step if the pipe computes that column and step reads it. It returns
// reads with the time column's own inputs in its place.
func addComputedTimeColumn(step, all *tidemill.PipeStep, reads []string) []string {
	isTime := func(m tidemill.MemorySpec) bool { return m.Expr != "" && m.Name == all.Time.Column }
	at := slices.IndexFunc(all.Columns, isTime)
	if at < 0 || !slices.Contains(reads, all.Time.Column) {
		return reads
	}
	if !slices.ContainsFunc(step.Columns, isTime) {
		step.Columns = append(step.Columns, all.Columns[at])
	}
	reads = slices.DeleteFunc(reads, func(name string) bool { return name == all.Time.Column })
	return append(reads, expr.ReferencedColumns(all.Columns[at].Expr)...)
}

// CheckNoLabelLeak returns an error if a pipe computes the job's label from a column, and a window of the job reads that
// column. The window would then hold the row's own label, and the job could not tell.
func CheckNoLabelLeak(s *tidemill.Spec, pipes []wire.PipeStatus) error {
	if s.Stream.Kafka != nil {
		return nil
	}
	for i := range s.Columns {
		m := &s.Columns[i]
		if m.Expr != "" || windowed.DependsOnLabel(s, m) {
			continue
		}
		measured := *m
		measured.By = nil
		labels, inputs := windowed.LabelSourceColumns(s), windowed.InputColumns(s, &measured, nil)
		for topic, depth := s.Stream.Topic, 0; depth < maxPipes; depth++ {
			writers := pipesWritingTo(topic, pipes)
			if len(writers) == 0 {
				break
			}
			p := writers[0]
			labels, inputs = inputColumnsFor(&p.Step, labels), inputColumnsFor(&p.Step, inputs)
			if at := slices.IndexFunc(inputs, func(name string) bool { return slices.Contains(labels, name) }); at >= 0 {
				return tidemill.Invalid("column %q reads %q, from which pipe %s computes the label, so it holds values that no request has",
					"compute the label in the job instead; the window then holds only earlier rows whose labels have arrived", m.Name, inputs[at], p.Name)
			}
			topic = p.Topic
			if p.Step.Kafka != nil {
				break
			}
		}
	}
	return nil
}

// inputColumnsFor returns the input columns of a pipe from which it copies or computes the named columns of the same row.
func inputColumnsFor(p *tidemill.PipeStep, names []string) (sources []string) {
	for _, name := range names {
		if from, ok := p.Copies[name]; ok {
			sources = append(sources, from)
		} else if at := slices.IndexFunc(p.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name }); at >= 0 {
			sources = append(sources, expr.ReferencedColumns(p.Columns[at].Expr)...)
		}
	}
	return sources
}
