package control

import (
	"fmt"
	"maps"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// labelJoinsOf returns the label joins that a topic's rows have passed through.
func labelJoinsOf(topic string, pipes []wire.PipeStatus) (joins []jobs.LabelJoinStatus) {
	for _, p := range route.LabelJoinsBefore(topic, pipes) {
		joins = append(joins, labelJoinStatusOf(p))
	}
	return joins
}

func labelJoinStatusOf(p *wire.PipeStatus) jobs.LabelJoinStatus {
	return jobs.LabelJoinStatus{
		Pipe: p.Name, State: p.State, Topic: p.Topic, Labels: p.Labels,
		Written: p.Written, Waiting: p.Waiting, LeftOut: p.LeftOut, OddLabels: p.Odd,
	}
}

// The percentages of its rows from which a label join that leaves rows out gets a notice, and a warning.
const leftOutNotice, leftOutWarning = 1, 10

// addLabelJoinProblems adds the rows and labels that were lost in the job's label joins, or in the pipe itself.
func (l *problemList) addLabelJoinProblems() {
	joins := l.st.LabelJoins
	if p := l.ownPipe(); p != nil && p.Labels != "" {
		joins = []jobs.LabelJoinStatus{labelJoinStatusOf(p)}
	}
	for _, j := range joins {
		if n := j.OddLabels[wire.UntimedLabels]; n > 0 {
			l.add(jobs.SeverityWarning, jobs.ProblemBadRows, "Bad labels",
				fmt.Sprintf("pipe %s leaves out the rows whose labels in topic %s have no time, so too few rows have a label: %d labels so far", j.Pipe, j.Labels, n),
				"Check that the topic's producer sends a time with each label.")
		}
		lost := maps.Clone(j.LeftOut)
		delete(lost, join.Young.String()) // the pipe labels these rows if it is submitted again
		delete(lost, tidemill.Repeated)
		var n int64
		for _, rows := range lost {
			n += rows
		}
		percent := 100 * n / max(1, n+j.Written)
		if percent < leftOutNotice {
			continue
		}
		severity := jobs.SeverityNotice
		if percent >= leftOutWarning {
			severity = jobs.SeverityWarning
		}
		l.add(severity, jobs.ProblemLeftOut, "Rows left out",
			fmt.Sprintf("the label join %s has left out %d %% of its rows: %s", j.Pipe, percent, strings.Join(wire.DescribeOmittedRows(lost), "; ")),
			"No model trains on these rows. To include them, remove the cause, and submit the join again into a new topic.")
	}
}
