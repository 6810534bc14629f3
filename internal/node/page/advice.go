package page

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
)

// Trouble is something that is wrong, and what to do about it.
type Trouble struct {
	Model string `json:"model,omitempty"`
	What  string `json:"what"`
	Do    string `json:"do"`
	// Minor troubles stop nothing.
	Minor bool `json:"minor,omitempty"`
}

func unreachable(err error) Trouble {
	return Trouble{
		What: "The trainer does not answer: " + said(err),
		Do:   "Loaded versions keep serving. Check that a node with role trainer is running, and read its log.",
	}
}

// troubles says what is wrong with a job.
func troubles(j *jobs.Status, m *Model) []Trouble {
	var out []Trouble
	add := func(minor bool, do, what string, args ...any) {
		out = append(out, Trouble{Model: m.Name, What: fmt.Sprintf(what, args...), Do: do, Minor: minor})
	}
	if j.Pipe != nil {
		switch {
		case j.State == tidemill.JobPaused:
			add(false, "Resume it with: tidemill job "+j.Job+" resume", "The pipe is paused: %s", orElse(j.Reason, "a user paused it"))
		case j.State == tidemill.JobFailed:
			add(false, "Fix the cause, then resume it with: tidemill job "+j.Job+" resume", "The pipe has failed: %s", orElse(j.Reason, "see its log"))
		case j.Trouble != "":
			add(false, "The pipe retries automatically.", "The pipe is stalled: %s", j.Trouble)
		}
		return out
	}
	if j.Trouble != "" {
		add(false, "Training restarts from an intact snapshot automatically, if there is one; tidemill job "+j.Job+" shows the status.", "Part of the job's data cannot be read: %s", j.Trouble)
	}
	switch j.State {
	case tidemill.JobPaused:
		do := "Resume it with: tidemill job " + j.Job + " resume"
		if j.Bad.Letters > 0 || j.BadRows > 0 {
			do = "Inspect the bad rows with: tidemill topic " + orElse(j.Bad.Topic, "NAME") + " --head 10. Then resume with: tidemill job " + j.Job + " resume"
		}
		add(false, do, "Training is paused: %s", orElse(j.Reason, "a user paused it"))
	case tidemill.JobFailed:
		add(false, "Fix the cause, then resume it with: tidemill job "+j.Job+" resume", "Training has failed: %s", orElse(j.Reason, "see its log"))
	}
	switch {
	case len(j.Constant) > 0:
		add(false, "The gate keeps testing new versions and serves the first that does better. To check the model's input columns: tidemill explain "+j.Model, "No version does better than a constant prediction, so the constant is served.")
	case j.Live != nil && j.Live.Loss > j.Live.Constant:
		add(false, "The gate withdraws it automatically if this continues. To roll back now: tidemill rollback "+j.Model, "The serving version %d does worse than a constant on the last %d rows.", j.Live.Version, j.Live.Rows)
	case j.Champion == 0 && !j.Judging && (j.State == tidemill.JobFinished || j.State == tidemill.JobFailed):
		add(false, "Add more rows, or serve a version anyway: tidemill promote "+j.Model+"@N", "No version serves, and no more will be created: the job is %s.", j.State)
	}
	for _, n := range j.Notices {
		remedy := "Check whether the topic's producer has changed."
		switch n.Kind {
		case wire.NoticeMemory:
			remedy = "Add the limit to the job's file, and submit it with --from to keep the learned state."
		case wire.NoticeGap:
			remedy = "The serving version answers without them meanwhile."
		}
		add(true, remedy, "%s", n.What)
	}
	if j.Bad.Trouble != "" {
		add(true, "The rows are kept until they can be written.", "Bad rows cannot be written to the dead-letter topic: %s", j.Bad.Trouble)
	}
	if m.CatchesUp < 0 {
		add(true, "Add a worker: tidemill start --role worker --join ADDRESS", "Rows arrive faster than they are trained: %d are waiting.", m.Behind)
	}
	return out
}

// served says what is wrong with how this node answers for a model; trouble is why its champion cannot be loaded.
func served(m *Model, trouble string) []Trouble {
	var out []Trouble
	if trouble != "" {
		out = append(out, Trouble{Model: m.Name, What: "This node cannot load the version that should serve: " + trouble, Do: "The previous version, if any, keeps serving, and loading is retried. If the files are damaged: tidemill rollback " + m.Name})
	}
	t := m.Traffic
	if t == nil || t.Seconds == 0 {
		return out
	}
	if all := t.Answered + t.Refused + t.Failed; t.Refused > all/100 {
		out = append(out, Trouble{Model: m.Name, What: fmt.Sprintf("%.0f %% of the requests are refused because their deadline cannot be met.", 100*t.Refused/all), Do: "Add a replica (tidemill start --role serving --join ADDRESS), or give requests a longer deadline."})
	}
	if t.Failed > 0 {
		out = append(out, Trouble{Model: m.Name, What: fmt.Sprintf("%.2g requests per second fail.", t.Failed), Do: "See this node's log for the cause."})
	}
	if t.Wrong > 0 {
		out = append(out, Trouble{Model: m.Name, What: fmt.Sprintf("%.2g requests per second are malformed.", t.Wrong), Do: "Each client gets an error that names the problem. Try the same row in the form below.", Minor: true})
	}
	return out
}

func orElse(s, other string) string {
	if s == "" {
		return other
	}
	return s
}
