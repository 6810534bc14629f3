package page

import (
	"cmp"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/columnstats"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Trouble is an alert: a problem and its remedy.
type Trouble struct {
	Model string `json:"model,omitempty"`
	Title string `json:"title"` // title of one or two words, shown in the overview
	What  string `json:"what"`
	Do    string `json:"do"`
	// Minor is set for warnings, which stop neither training nor serving.
	Minor bool `json:"minor,omitempty"`
	// Drift is set for drift alarms. The model's page shows their distributions.
	Drift bool `json:"drift,omitempty"`
}

func unreachable(err error) Trouble {
	return Trouble{
		Title: "No trainer",
		What:  "The trainer does not answer: " + errorText(err),
		Do:    "Loaded versions keep serving. Check that a node with role trainer is running, and read its log.",
	}
}

// jobAlerts returns the alerts of a job or pipe.
func jobAlerts(j *jobs.Status, m *Model) []Trouble {
	var out []Trouble
	add := func(minor bool, title, do, what string, args ...any) {
		out = append(out, Trouble{Model: m.Name, Title: title, What: fmt.Sprintf(what, args...), Do: do, Minor: minor})
	}
	if j.Pipe != nil {
		switch {
		case j.State == tidemill.JobPaused:
			add(false, "Paused", "Resume it with: tidemill job "+j.Job+" resume", "The pipe is paused: %s", cmp.Or(j.Reason, "a user paused it"))
		case j.State == tidemill.JobFailed:
			add(false, "Failed", "Fix the cause, then resume it with: tidemill job "+j.Job+" resume", "The pipe has failed: %s", cmp.Or(j.Reason, "see its log"))
		case j.Trouble != "":
			add(false, "Stalled", "The pipe retries automatically.", "The pipe is stalled: %s", j.Trouble)
		}
		return out
	}
	if j.Trouble != "" {
		add(false, "Damaged data", "Training restarts from an intact snapshot automatically, if there is one; tidemill job "+j.Job+" shows the status.", "Part of the job's data cannot be read: %s", j.Trouble)
	}
	switch j.State {
	case tidemill.JobPaused:
		do := "Resume it with: tidemill job " + j.Job + " resume"
		if j.Bad.Letters > 0 || j.BadRows > 0 {
			do = "Inspect the bad rows with: tidemill topic " + cmp.Or(j.Bad.Topic, "NAME") + " --head 10. Then resume with: tidemill job " + j.Job + " resume"
		}
		add(false, "Paused", do, "Training is paused: %s", cmp.Or(j.Reason, "a user paused it"))
	case tidemill.JobFailed:
		add(false, "Failed", "Fix the cause, then resume it with: tidemill job "+j.Job+" resume", "Training has failed: %s", cmp.Or(j.Reason, "see its log"))
	}
	switch {
	case len(j.Constant) > 0:
		add(false, "Baseline serves", "The gate keeps testing new versions and serves the first that does better. To check the model's input columns: tidemill explain "+j.Model, "No version does better than the constant baseline, so the baseline is served.")
	case j.Live != nil && j.Live.Loss > j.Live.Constant:
		add(false, "High loss", "The gate withdraws it automatically if this continues. To roll back now: tidemill rollback "+j.Model, "The serving version %d does worse than the baseline on the last %d rows.", j.Live.Version, j.Live.Rows)
	case j.Champion == 0 && !j.Judging && (j.State == tidemill.JobFinished || j.State == tidemill.JobFailed):
		add(false, "Not serving", "Add more rows, or serve a version anyway: tidemill promote "+j.Model+"@N", "No version serves, and no more will be created: the job is %s.", j.State)
	}
	for _, n := range j.Notices {
		title, remedy := "Input data", "Check whether the topic's producer has changed."
		switch n.Kind {
		case wire.NoticeDrift:
			title = "Drift"
		case columnstats.Column:
			title = "Missing values"
		case columnstats.Time:
			title, remedy = "Event time", "A replay of past events needs no action."
		case wire.NoticeLoss:
			title, remedy = "Not learning", "Check the label, the features and the learning rate: tidemill job "+j.Job
		case wire.NoticeMemory:
			title, remedy = "Memory", "Add the limit to the job's file, and submit it with --from to keep the learned state."
		case wire.NoticeWindows:
			title, remedy = "Windows differ", "Correct stream.follow in the job's file, and submit it with --from to keep the learned state."
		case wire.NoticeRequests:
			title, remedy = "Missing inputs", "Check whether a client has changed."
		case wire.NoticeEdition:
			title, remedy = "Older edition", "Follow these steps; docs/cluster/upgrading.md explains them."
		case wire.NoticeGap:
			title, remedy = "Live updates", "Until live updates resume, replicas serve the stored version."
		}
		out = append(out, Trouble{Model: m.Name, Title: title, What: n.What, Do: remedy, Minor: true, Drift: n.Kind == wire.NoticeDrift || n.Kind == columnstats.Column})
	}
	if j.Bad.Trouble != "" {
		add(true, "Dead letters", "The rows are kept until they can be written.", "Bad rows cannot be written to the dead-letter topic: %s", j.Bad.Trouble)
	}
	if m.CatchesUp < 0 {
		add(true, "Backlog", "Add a worker: tidemill start --role worker --join ADDRESS", "Rows arrive faster than they are trained: %d rows are waiting.", m.Behind)
	}
	return out
}

// servingAlerts returns the alerts about a model's requests on this node. loadError is the reason why its champion cannot be loaded, or "".
func servingAlerts(m *Model, loadError string) []Trouble {
	var out []Trouble
	if loadError != "" {
		out = append(out, Trouble{Model: m.Name, Title: "Load failed", What: "This node cannot load the champion: " + loadError, Do: "The previous version, if any, keeps serving, and loading is retried. If the files are damaged: tidemill rollback " + m.Name})
	}
	t := m.Traffic
	if t == nil || t.Seconds == 0 {
		return out
	}
	if all := t.Answered + t.Refused + t.Failed; t.Refused > all/100 {
		out = append(out, Trouble{Model: m.Name, Title: "Overload", What: fmt.Sprintf("%.0f %% of the requests are refused because their deadline cannot be met.", 100*t.Refused/all), Do: "Add a replica (tidemill start --role serving --join ADDRESS), or give requests a longer deadline."})
	}
	if t.Failed > 0 {
		out = append(out, Trouble{Model: m.Name, Title: "Errors", What: fmt.Sprintf("%.2g requests per second fail.", t.Failed), Do: "See this node's log for the cause."})
	}
	if t.Wrong > 0 {
		out = append(out, Trouble{Model: m.Name, Title: "Bad requests", What: fmt.Sprintf("%.2g requests per second are malformed.", t.Wrong), Do: "Each client gets an error that names the problem. Try the same row in the model's prediction form.", Minor: true})
	}
	return out
}
