package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/quality/outputloss"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file derives a job's list of problems, which all commands, the page and the metrics show.

// behindAfter is how long a row may wait to be trained before the job counts as behind.
const behindAfter = time.Minute

// problemListInputs has the inputs of a job's list of problems that its Status lacks. The zero value means that none are known.
type problemListInputs struct {
	sharedStatusInputs
	champion *tidemill.Champion
	judging  wire.JudgeStatus
	failures []string // the trainer's steps that keep failing
	server   string   // describes the parameter server that does not answer
	topic    error    // the error from reading the end of the job's topic
	unjudged string   // describes a version that has waited long for the judge
	// unreadable is set if Status.Trouble describes a failed read, and not damage.
	unreadable bool
	// followsTopics is true if replicas compute inputs of the model from topics.
	followsTopics bool
	// joined lists the topics in which the job looks up columns.
	joined []string
	// inKafka is true if the job's topic is in Kafka.
	inKafka bool
}

// sharedStatusInputs has the facts that all jobs share.
type sharedStatusInputs struct {
	pipes    []wire.PipeStatus
	pipesErr error
	deleted  map[string]bool // true for the deleted models that pipes score with
	topics   *topicInfos
	members  []wire.SessionLeaseValue
	cutOff   []tidemill.Member // the replicas that are alive and have no lease
	mixed    string            // the result of jobrecord.DescribeMixedReleases
	err      error             // the error that kept some facts from being read
}

// problemList collects the problems of one job or pipe.
type problemList struct {
	st *jobs.Status
	*problemListInputs
	all []jobs.Problem
}

// problemsOf returns the problems of a job or pipe, the most severe first.
func problemsOf(st *jobs.Status, f *problemListInputs) []jobs.Problem {
	l := &problemList{st: st, problemListInputs: f}
	l.addStateProblems()
	l.addTopicProblem()
	l.addLostRowProblems()
	if !tidemill.JobOver(st.State) {
		l.addTrainingProblems()
		l.addStreamSpaceProblems()
	}
	if st.Pipe == nil {
		l.addJudgeProblems()
		l.addScorerProblems()
		l.addRequestLogProblems()
		l.addChampionProblems()
		l.addOutputProblems()
	}
	l.addMissingRowProblems()
	l.addLabelJoinProblems()
	l.addNoticeProblems()
	order := []string{jobs.SeverityError, jobs.SeverityWarning, jobs.SeverityNotice}
	slices.SortStableFunc(l.all, func(a, b jobs.Problem) int { return slices.Index(order, a.Severity) - slices.Index(order, b.Severity) })
	return l.all
}

// add adds a problem, unless what is empty.
func (l *problemList) add(severity, kind, title, what, remedy string) {
	if what != "" {
		l.all = append(l.all, jobs.Problem{Kind: kind, Severity: severity, Title: title, What: errtext.StripErrorKinds(what), Remedy: remedy})
	}
}

// prefixIfNotEmpty returns text after a prefix, or "" if text is empty.
func prefixIfNotEmpty(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + errtext.StripErrorKinds(text)
}

func (l *problemList) addStateProblems() {
	st, subject := l.st, "training"
	if st.Pipe != nil {
		subject = "the pipe"
	}
	resume := "tidemill job " + st.Job + " resume"
	switch st.State {
	case tidemill.JobFailed:
		l.add(jobs.SeverityError, jobs.ProblemFailed, "Failed", prefixIfNotEmpty(subject+" has failed: ", cmp.Or(st.Reason, "see its log")),
			"Remove the cause, then continue with: "+resume)
	case tidemill.JobPaused:
		remedy := "Continue with: " + resume
		if st.Bad.Topic != "" {
			remedy = "Inspect the bad rows with: tidemill topic " + st.Bad.Topic + " --head 10. Then continue with: " + resume
		}
		l.add(jobs.SeverityWarning, jobs.ProblemPaused, "Paused", prefixIfNotEmpty(subject+" is paused: ", cmp.Or(st.Reason, "a user paused it")), remedy)
	}
	switch model := l.deletedModelOfPipe(); {
	case model != "":
		l.add(jobs.SeverityError, jobs.ProblemUnserved, "Model deleted", "the pipe cannot score its rows, because model "+model+" was deleted",
			"The rows wait until the model is trained again. To end the pipe: tidemill job "+st.Job+" cancel")
	case l.unreadable:
		l.add(jobs.SeverityError, jobs.ProblemUnknown, "Status unknown", prefixIfNotEmpty("the job's status cannot be read: ", st.Trouble),
			"Check that the stream and the object store answer, and that the leading trainer may read them.")
	case st.Pipe == nil:
		l.add(jobs.SeverityError, jobs.ProblemDamaged, "Damaged data", prefixIfNotEmpty("part of the job's data cannot be read: ", st.Trouble),
			"To find the intact snapshots: tidemill inspect DATA-DIR --verify")
	case l.ownPipe() != nil && l.ownPipe().Outage != "": // addTopicProblem reports it
	case st.State != tidemill.JobFailed && st.State != tidemill.JobPaused:
		l.add(jobs.SeverityError, jobs.ProblemRetries, "Stalled", prefixIfNotEmpty("the pipe is stalled: ", st.Trouble), "The pipe keeps trying.")
	}
	for _, what := range l.failures {
		l.add(jobs.SeverityError, jobs.ProblemRetries, "Trainer fails", what, "The trainer keeps trying. Its log has the details.")
	}
	l.add(jobs.SeverityWarning, jobs.ProblemLetters, "Dead letters", prefixIfNotEmpty("bad rows cannot be written to the dead-letter topic: ", st.Bad.Trouble),
		"The rows are kept until they can be written.")
	if l.err != nil {
		l.add(jobs.SeverityWarning, jobs.ProblemUnknown, "Status incomplete", prefixIfNotEmpty("the state of judges, pipes or nodes cannot be read: ", l.err.Error()),
			"Check the stream with: tidemill doctor")
	}
}

// deletedModelOfPipe returns a deleted model that the pipe scores with, or "". It returns "" for a job and for a pipe that has ended.
func (l *problemList) deletedModelOfPipe() string {
	for i := range l.pipes {
		if p := &l.pipes[i]; p.Name == l.st.Job && !tidemill.JobOver(p.State) {
			for _, model := range p.Models {
				if l.deleted[model] {
					return model
				}
			}
		}
	}
	return ""
}

func (l *problemList) addTrainingProblems() {
	st := l.st
	l.add(jobs.SeverityError, jobs.ProblemWaits, "Waiting", prefixIfNotEmpty("the job waits for ", cmp.Or(st.Waits, l.server)),
		"Start such a node, or check its log for errors. To list the nodes: tidemill nodes")
	for _, b := range st.Blocked {
		l.add(jobs.SeverityWarning, jobs.ProblemBlocked, "Network", b.String(), "")
	}
	for _, p := range l.stoppedUpstreamPipes() {
		state := p.State
		if state == tidemill.JobRunning {
			state = "stalled"
		}
		l.add(jobs.SeverityWarning, jobs.ProblemPipe, "Pipe stopped",
			fmt.Sprintf("no rows arrive from pipe %s, whose state is %s%s", p.Name, state, prefixIfNotEmpty(": ", cmp.Or(p.Reason, p.Trouble))), "See: tidemill job "+p.Name)
	}
	var rows int64
	var seconds float64
	for _, lag := range st.Lag {
		rows, seconds = rows+lag.Rows, max(seconds, lag.Seconds)
	}
	if st.State == tidemill.JobRunning && seconds >= behindAfter.Seconds() {
		l.add(jobs.SeverityNotice, jobs.ProblemBehind, "Backlog", fmt.Sprintf("%d rows wait, the oldest for %.0f s", rows, seconds),
			"To see what limits the rate: tidemill job "+st.Job)
	}
	l.add(jobs.SeverityNotice, jobs.ProblemReleases, "Mixed releases", l.mixed, "Finish the upgrade: restart the older nodes with the newer program.")
}

// addStreamSpaceProblems adds the warning that the stream is full, or will be. That stops the producers of every topic.
func (l *problemList) addStreamSpaceProblems() {
	for _, m := range l.members {
		title := "Stream filling"
		if m.Stream.Full {
			title = "Stream full"
		}
		l.add(jobs.SeverityWarning, jobs.ProblemSpace, title, m.Stream.What, "To keep accepting rows, "+m.Stream.Remedy+".")
	}
}

// addTopicProblem adds the reason why the job, its judge or the pipe cannot read a topic.
func (l *problemList) addTopicProblem() {
	what := ""
	if p := l.ownPipe(); p != nil {
		what = p.Outage
	}
	if l.topic != nil {
		what = prefixIfNotEmpty("topic "+l.st.Topic+" cannot be read: ", l.topic.Error())
	}
	l.add(jobs.SeverityError, jobs.ProblemTopic, "Topic unreadable", what, "Check the node or the brokers that hold it.")
}

// addLostRowProblems reports the lost rows of the topics that the job or pipe depends on or writes, and any lost records.
func (l *problemList) addLostRowProblems() {
	topics := slices.Concat([]string{""}, l.inputs(), l.joined)
	if p := l.ownPipe(); p != nil {
		topics = append(topics, p.Into)
	}
	for _, p := range route.UpstreamPipes(topics, l.pipes) {
		topics = append(topics, p.Inputs()...)
	}
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		for _, m := range l.members {
			l.add(jobs.SeverityError, jobs.ProblemDamaged, "Data lost", m.Lost[topic], wire.LossRemedy)
		}
	}
}

// inputs returns the topics of the cluster's stream from which the job or pipe gets its rows.
func (l *problemList) inputs() []string {
	if p := l.ownPipe(); p != nil {
		return p.Inputs()
	} else if l.inKafka {
		return nil
	}
	return []string{l.st.Topic}
}

// ownPipe returns the pipe whose problems are listed, or nil for a job.
func (l *problemList) ownPipe() *wire.PipeStatus {
	if at := slices.IndexFunc(l.pipes, func(p wire.PipeStatus) bool { return p.Name == l.st.Job }); at >= 0 && l.st.Pipe != nil {
		return &l.pipes[at]
	}
	return nil
}

// stoppedUpstreamPipes returns the other pipes that should fill a topic that the job or pipe reads, and do not.
func (l *problemList) stoppedUpstreamPipes() []*wire.PipeStatus {
	return slices.DeleteFunc(route.UpstreamPipes(l.inputs(), l.pipes), func(p *wire.PipeStatus) bool {
		stopped := p.State == tidemill.JobPaused || tidemill.JobOver(p.State) || p.Trouble != ""
		return !stopped || p == l.ownPipe()
	})
}

func (l *problemList) addJudgeProblems() {
	l.add(jobs.SeverityError, jobs.ProblemJudge, "Not judged", cmp.Or(prefixIfNotEmpty("versions cannot be judged: ", l.judging.Trouble), l.unjudged),
		"The serving version stays. The log of the leading trainer has the details.")
	l.add(jobs.SeverityNotice, jobs.ProblemSkips, "Judge behind", l.judging.Behind, "Raise gate.every, or give the trainer more cores.")
	for _, m := range l.members {
		why := m.Unloaded[l.st.Model]
		if errtext.ReportsUnreadStore(why) {
			l.add(jobs.SeverityError, jobs.ProblemReplica, "No store", "replica "+m.ID+" "+why, errtext.UnreadStoreRemedy)
			continue
		}
		l.add(jobs.SeverityError, jobs.ProblemReplica, "Load failed", prefixIfNotEmpty("replica "+m.ID+" cannot load the serving version: ", why),
			errtext.LoadFailureRemedy(l.st.Model, why))
	}
}

// addScorerProblems adds the nodes on which the model's scoring processes have recently crashed.
func (l *problemList) addScorerProblems() {
	for _, m := range l.members {
		l.add(jobs.SeverityWarning, jobs.ProblemScorer, "Scorer crashed", prefixIfNotEmpty("the scoring process has crashed on node "+m.ID+"; ", m.Crashes[l.st.Model]),
			"The node starts a new process. If it was killed or lacks memory, raise the node's --scorer-memory or its container's memory limit.")
	}
}

// addRequestLogProblems adds the replicas whose request log lacks requests for the model.
func (l *problemList) addRequestLogProblems() {
	for _, m := range l.members {
		l.add(jobs.SeverityWarning, jobs.ProblemUnlogged, "Requests unlogged", prefixIfNotEmpty("the request log of replica "+m.ID+" ", m.Unlogged[l.st.Model]),
			"Leave that time out of comparisons. If the queue was full, check the stream and its space, or lower --log-share.")
	}
}

// addMissingRowProblems adds the replicas and pipes that compute inputs from fewer rows than they should.
func (l *problemList) addMissingRowProblems() {
	const remedy = "If the topic cannot be read, check the stream or the brokers, and the node's rights. If it has lost rows, " +
		"restore a backup that has them, or produce all rows into a new topic and submit the job with that one."
	for _, m := range l.members {
		what := prefixIfNotEmpty("the answers of replica "+m.ID+" are stale: ", m.LacksRows[l.st.Model])
		l.add(jobs.SeverityWarning, jobs.ProblemMissingRows, "Rows missing", what, remedy)
	}
	if l.followsTopics && l.st.Champion > 0 {
		for _, m := range l.cutOff {
			l.add(jobs.SeverityWarning, jobs.ProblemMissingRows, "Replica cut off", "replica "+m.ID+" does not reach the stream, so it reads no new rows",
				"Unless the node is starting or has just ended, check its log and its connection to the stream.")
		}
	}
	for i := range l.pipes {
		p := &l.pipes[i]
		l.addMissedDeleteProblems(p)
		if p.Name != l.st.Job && p.Into != l.st.Topic {
			continue
		}
		l.add(jobs.SeverityWarning, jobs.ProblemMissingRows, "Rows missing", prefixIfNotEmpty("the joins of pipe "+p.Name+" are incomplete: ", p.LacksRows), remedy)
		if n := p.Skipped[tidemill.BadDecode]; n > 0 {
			l.add(jobs.SeverityNotice, jobs.ProblemBadRows, "Bad rows", fmt.Sprintf("pipe %s could not read %d records of topic %s", p.Name, n, p.Topic),
				"For the reasons: tidemill topic "+deadletter.TopicName(p.Name)+" --tail 10")
		}
		if n := p.Odd[wire.UnreadableLabels]; n > 0 {
			l.add(jobs.SeverityWarning, jobs.ProblemBadRows, "Bad labels", fmt.Sprintf("pipe %s could not read %d records of topic %s, and leaves out the rows whose labels they may be", p.Name, n, p.Labels),
				"To get the reasons as dead letters, copy that topic with a pipe.")
		}
		if p.Zeros != nil && p.Zeros.LateLines > 0 {
			l.add(jobs.SeverityNotice, jobs.ProblemLateRows, "Late rows", fmt.Sprintf("pipe %s has corrected sums for rows of topic %s that came after their step was complete: %d so far", p.Name, p.Topic, p.Zeros.LateLines),
				"The model has also learned the earlier sums. To wait longer, raise time.max_out_of_order.")
		}
		if p.Zeros != nil && p.Zeros.StrayNote != "" {
			l.add(jobs.SeverityNotice, jobs.ProblemLateRows, "Stray date", fmt.Sprintf("in topic %s, %s", p.Topic, p.Zeros.StrayNote), "")
		}
		if n := p.LeftOut[wire.TooLateToSum]; n > 0 {
			l.add(jobs.SeverityWarning, jobs.ProblemLateRows, "Rows missing", fmt.Sprintf("rows of topic %s came too late to be added to their sums: %d so far", p.Topic, n),
				"To include them, produce the rows in time order into a new topic.")
		}
	}
}

// addMissedDeleteProblems adds the reasons why the table that p copies may hold deleted rows, if the job is that pipe or joins its table.
func (l *problemList) addMissedDeleteProblems(p *wire.PipeStatus) {
	if k := p.Step.Kafka; k == nil || !k.Tombstones {
		return
	}
	concerned, unusable := p.Name == l.st.Job, int64(0)
	for i := range l.pipes {
		o := &l.pipes[i]
		for _, j := range o.Joins {
			if j.Topic == p.Into && (o.Name == l.st.Job || o.Into == l.st.Topic) {
				concerned, unusable = true, max(unusable, j.Unusable)
			}
		}
	}
	if !concerned {
		return
	}
	if unusable > 0 {
		l.add(jobs.SeverityNotice, jobs.ProblemMissingRows, "Changes not applied", fmt.Sprintf("the join ignores %d of the rows and deletes of table %s, which lack its key or time", unusable, p.Into),
			"A delete may hold only the record's key. Join by that key, or run ALTER TABLE … REPLICA IDENTITY FULL.")
	}
	what := fmt.Sprintf("pipe %s may have left deleted rows in table %s: ", p.Name, p.Into)
	const remedy = "Copy the table into a new topic, and join that one."
	l.add(jobs.SeverityWarning, jobs.ProblemMissingRows, "Deletes missed", prefixIfNotEmpty(what, p.MissedTombstones), remedy)
	if n := p.LeftOut[source.UnappliedDelete]; n > 0 {
		l.add(jobs.SeverityWarning, jobs.ProblemMissingRows, "Deletes not applied", fmt.Sprintf("%sit could not apply %d of the deletes, which name no selected key or truncate the table", what, n),
			remedy+" Select the records' key, such as _key AS id; after a truncation, start with stream.from.")
	}
}

// withoutLease returns the nodes whose address is in no lease.
func withoutLease(nodes []tidemill.Member, leases []wire.SessionLeaseValue) []tidemill.Member {
	return slices.DeleteFunc(nodes, func(m tidemill.Member) bool {
		return slices.ContainsFunc(leases, func(l wire.SessionLeaseValue) bool { return l.Addr == m.Addr })
	})
}

// addChampionProblems adds the reasons why clients do not get the job's newest model.
func (l *problemList) addChampionProblems() {
	st, c, j := l.st, l.champion, &l.judging
	trains, pinned := !tidemill.JobOver(st.State), c != nil && registry.IsOperatorChoice(c)
	newest, versions := "tidemill promote "+st.Model+" --newest", "For the evidence: tidemill versions "+st.Model
	if j.Stuck {
		l.add(jobs.SeverityWarning, jobs.ProblemStuck, "Labels stuck", j.Watch, "Check the source of the labels. If they are right: "+newest)
	}
	switch {
	case len(st.Constant) > 0:
		what := "the baseline serves, because no version does better"
		if c != nil {
			what = whyBaselineServes(c, trains)
		}
		l.add(jobs.SeverityWarning, jobs.ProblemBaseline, "Baseline serves", what, "To check the model's input columns: tidemill explain "+st.Model)
	case st.Champion == 0 && !st.Judging && st.Trouble == "" && (st.State == tidemill.JobFinished || st.State == tidemill.JobFailed):
		l.add(jobs.SeverityWarning, jobs.ProblemUnserved, "Not serving", "no version serves, and no more will be made: the job is "+st.State,
			"Add more rows, or serve a version anyway: tidemill promote "+st.Model+"@N")
	case pinned && !j.Stuck:
		l.add(jobs.SeverityNotice, jobs.ProblemPinned, "Chosen by hand", fmt.Sprintf("version %d serves because %s chose it: %s", c.Version, c.By, c.Why),
			"To let the newest version serve: "+newest)
	case !trains, j.Stuck:
	case c == nil:
		l.add(jobs.SeverityNotice, jobs.ProblemUnserved, "Not serving yet", prefixIfNotEmpty("no version serves yet: ", cmp.Or(j.Lacks, j.Waits[j.Last])), versions)
	case c.Frozen:
		l.add(jobs.SeverityWarning, jobs.ProblemHeld, "Versions rejected", fmt.Sprintf("version %d serves without live updates: %s", c.Version, c.Why), versions)
	case j.Pending > c.Version && c.Kind != gate.KindTakeover:
		l.add(jobs.SeverityNotice, jobs.ProblemHeld, "Older version serves",
			fmt.Sprintf("version %d serves instead of version %d: %s", c.Version, j.Pending, cmp.Or(j.Watch, j.Lacks)), versions)
	}
	if live := st.Live; len(st.Constant) == 0 && live != nil && live.Loss > live.Constant {
		remedy := "The gate withdraws it if this continues. To roll back now: tidemill rollback " + st.Model
		if pinned {
			remedy = "The gate does not withdraw a version that was chosen by hand. To let the gate decide: " + newest
		}
		l.add(jobs.SeverityWarning, jobs.ProblemWorse, "High loss",
			fmt.Sprintf("the serving version %d does worse than the baseline on the last %d rows", live.Version, live.Rows), remedy)
	}
}

// addOutputProblems adds the further outputs of a graph that are worse than their constants.
func (l *problemList) addOutputProblems() {
	if l.st.Served == nil {
		return
	}
	for _, what := range outputloss.DescribeWorse(l.st.Served.Metrics) {
		l.add(jobs.SeverityWarning, jobs.ProblemOutput, "Output is worse", what,
			"The gate does not judge this output. Check its label in more_labels, and its loss and loss weight in the exported model.")
	}
}

func (l *problemList) addNoticeProblems() {
	if n := l.st.Bad.Counts[tidemill.Unavailable]; n > 0 {
		l.add(jobs.SeverityNotice, jobs.ProblemPlaceholders, "Placeholders",
			fmt.Sprintf("%d change records were skipped, because they hold Debezium's placeholder for an unchanged value", n),
			"To get the values in later records: "+errtext.PlaceholderRemedy)
	}
	for _, n := range l.st.Notices {
		title, remedy := "Input data", "Check whether the topic's producer has changed."
		switch n.Kind {
		case jobs.NoticeDrift:
			title = "Drift"
		case columnstats.Column:
			title = "Missing values"
		case columnstats.Time:
			title, remedy = "Event time", "A replay of past events in time order needs no action."
		case jobs.NoticeRepeats:
			title, remedy = "Repeated rows", "Do not rely on the job's losses. Check whether the topic's producer sends rows twice."
		case jobs.NoticeLoss:
			title, remedy = "Not learning", "Check the label, the features and the learning rate."
		case jobs.NoticeAlerts:
			title, remedy = "Many alerts", "Look for an incident, or for a change in the rows. The job takes a lasting change as usual after a while."
		case jobs.NoticeFull:
			title, remedy = "Table full", "Leave out columns of ids, shorten anomalies.memory or raise train.max_rows, and submit the job again with --from."
		case jobs.NoticeMemory:
			title, remedy = "Memory", "Add the limit to the job's file, and submit it with --from to keep the learned state."
		case jobs.NoticeWindows:
			title, remedy = "Windows differ", "If this lasts, correct stream.follow in the job's file, and submit it with --from to keep the learned state."
		case jobs.NoticeRequests:
			title, remedy = "Missing inputs", "Check whether a client has changed."
		case jobs.NoticeOutputs:
			title, remedy = "Missing outputs", "Train the other model with architecture auto, or stop asking for quantiles."
		case jobs.NoticeOldWindows:
			title, remedy = "Windows of an earlier release", "Follow these steps; docs/cluster/upgrading.md explains them."
		case jobs.NoticeGap:
			title, remedy = "Live updates", "Until live updates resume, replicas serve the stored version."
		}
		l.add(jobs.SeverityNotice, n.Kind, title, n.What, remedy)
	}
}
