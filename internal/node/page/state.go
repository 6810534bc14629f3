package page

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
)

// State is what the page shows.
type State struct {
	Node Node `json:"node"`
	// Limits says what is not shown, and why.
	Limits  string    `json:"limits,omitempty"`
	Wrong   []Trouble `json:"wrong"`
	Models  []Model   `json:"models"`
	Members []Member  `json:"members"`
}

// Model is a model with its job, as far as either is known.
type Model struct {
	Name   string `json:"name"`
	Serves string `json:"serves"` // in words
	// Key changes when the model's versions, or the decisions on them, may have.
	Key string `json:"key"`
	// State of the job, and why it is in it.
	State  string `json:"state,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Served is the headline figure.
	Served *Served `json:"served,omitempty"`
	// Live is how what serves does on the newest rows; Learns how the model that is being trained does, each row predicted before it
	// was learnt from.
	Live     *Losses `json:"live,omitempty"`
	Learns   *Losses `json:"learns,omitempty"`
	Examples int64   `json:"examples,omitempty"`
	Behind   int64   `json:"behind"`
	// CatchesUp is in how many seconds nothing is behind any more at the present pace; 0: not known, -1: it falls further behind.
	CatchesUp float64  `json:"catches_up,omitempty"`
	Waits     []string `json:"waits,omitempty"`
	// Made is when the version that answers here was made, Knows up to when it has seen events; Unix milliseconds.
	Made    int64  `json:"made,omitempty"`
	Knows   int64  `json:"knows,omitempty"`
	Traffic *Rates `json:"traffic,omitempty"`
	Try     *Form  `json:"try,omitempty"`
	// Contenders are its rivals, imports and labelled versions, beside its own job.
	Contenders []wire.Contender `json:"contenders,omitempty"`
}

// Losses are a loss beside that of a constant prediction on the same rows.
type Losses struct {
	Loss     float64 `json:"loss"`
	Constant float64 `json:"constant"`
	Rows     int64   `json:"rows"`
}

// Served is a model's headline figure, with the words for its rows.
type Served struct {
	tidemill.ServedLoss
	Basis string `json:"basis"`
}

// Form is what a prediction takes.
type Form struct {
	Inputs  []Input  `json:"inputs"`
	Classes []string `json:"classes,omitempty"`
}

// Input is a field of a Form.
type Input struct {
	Name     string          `json:"name"`
	Datatype string          `json:"datatype"`
	List     bool            `json:"list,omitempty"`
	Example  json.RawMessage `json:"example,omitempty"`
}

// Member is a process of the cluster.
type Member struct {
	ID      string   `json:"id"`
	Here    bool     `json:"here,omitempty"` // it shows this page
	Roles   []string `json:"roles"`
	Does    []string `json:"does"`
	Behind  int64    `json:"behind"` // rows of its partitions that are not trained yet
	Leaving bool     `json:"leaving,omitempty"`
}

const notForClients = "jobs, versions and members are shown only to clients with an admin certificate"

// What the page remembers, and for how long.
const (
	freshJobs     = time.Second
	freshVersions = 10 * time.Second
	mostVersions  = 20
)

// state puts together what somebody with rights may see.
func (p *Page) state(ctx context.Context, rights Rights) *State {
	st := &State{Node: p.cfg.Node, Wrong: []Trouble{}, Models: []Model{}, Members: []Member{}}
	var all []jobs.Status
	if rights.Jobs {
		var err error
		all, err = p.all(ctx)
		if err != nil {
			st.Wrong = append(st.Wrong, unreachable(err))
		}
		all = slices.DeleteFunc(slices.Clone(all), func(j jobs.Status) bool { return rights.hides(ofJob(&j).Name) })
		if members, err := p.who.get("", freshJobs, func() ([]wire.Session, error) {
			return ask[[]wire.Session](ctx, p.cfg.Command, jobs.VerbMembers, nil)
		}); err == nil {
			st.Members = p.members(members, all)
		}
	} else {
		st.Limits = notForClients
	}
	shown := map[string]bool{}
	for i := range all {
		m := ofJob(&all[i])
		if shown[m.Name] {
			continue
		}
		shown[m.Name] = true
		m.CatchesUp = p.remember(m.Name).pace(time.Now(), m.Examples, m.Behind)
		st.Models = append(st.Models, m)
		st.Wrong = append(st.Wrong, troubles(&all[i], &m)...)
	}
	if rights.Jobs {
		p.addContenders(ctx, st, rights)
	}
	s := p.cfg.Serving
	if s == nil || !rights.Predictions {
		return st
	}
	for _, name := range s.Models(ctx) {
		if rights.hides(name) {
			continue
		}
		m := st.model(name)
		p.served(ctx, m, rights)
		st.Wrong = append(st.Wrong, served(m, s.Trouble(name))...)
	}
	return st
}

// model returns the model of a name, which it adds if no job has.
func (st *State) model(name string) *Model {
	at := slices.IndexFunc(st.Models, func(m Model) bool { return m.Name == name })
	if at < 0 {
		at = len(st.Models)
		st.Models = append(st.Models, Model{Name: name, Serves: "no version yet"})
	}
	return &st.Models[at]
}

// addContenders gives each model its contenders. A cluster that cannot be asked was reported with the jobs.
func (p *Page) addContenders(ctx context.Context, st *State, rights Rights) {
	all, _ := p.contenders.get("", freshJobs, func() ([]wire.Contender, error) {
		return ask[[]wire.Contender](ctx, p.cfg.Command, jobs.VerbRivals, nil)
	})
	for _, c := range all {
		if rights.hides(c.Model) {
			continue
		}
		m := st.model(c.Model)
		if m.Contenders = append(m.Contenders, c); c.Serves && m.State == "" {
			m.Serves = fmt.Sprintf("version %d", c.Version)
		}
	}
}

// served adds what this node's serving knows.
func (p *Page) served(ctx context.Context, m *Model, rights Rights) {
	s := p.cfg.Serving
	m.Traffic = p.remember(m.Name).rates(time.Now(), s.Traffic(m.Name))
	d, err := s.Describe(ctx, m.Name, "")
	if err != nil {
		return
	}
	if m.State == "" {
		m.Serves = fmt.Sprintf("version %d", d.Version)
		if d.Version == 0 {
			m.Serves = "a constant"
		}
	}
	m.Made = d.Created.UnixMilli()
	if !d.Watermark.IsZero() {
		m.Knows = d.Watermark.UnixMilli()
	}
	m.Try = &Form{Classes: slices.Clone(d.Classes)}
	if len(d.Classes) == 2 && d.Classes[0] != "0" && d.Classes[1] == "1" { // the job names the other one alone
		m.Try.Classes[1] = "not " + d.Classes[0]
	}
	var row map[string]json.RawMessage
	if rights.Jobs { // it is of the data that the model learnt from
		row, _ = s.Example(ctx, m.Name) // the form is then empty
	}
	for _, f := range d.Inputs {
		m.Try.Inputs = append(m.Try.Inputs, Input{Name: f.Name, Datatype: f.Datatype, List: len(f.Shape) > 1, Example: row[f.Name]})
	}
}

// ofJob says how a job's model stands.
func ofJob(j *jobs.Status) Model {
	m := Model{Name: j.Model, Serves: "no version yet", State: j.State, Reason: j.Reason, Examples: j.Examples, Waits: j.Gate}
	switch {
	case j.Pipe != nil:
		m.Name, m.Serves = j.Job, "no model: it fills topic "+j.Pipe.Into
	case len(j.Constant) > 0:
		m.Serves = "the constant " + numbers(j.Constant)
	case j.Champion > 0 && j.Provisional:
		m.Serves = fmt.Sprintf("version %d, provisionally", j.Champion)
	case j.Champion > 0:
		m.Serves = fmt.Sprintf("version %d", j.Champion)
	}
	if j.Judging {
		m.State += ", its last versions are being judged"
	}
	for _, n := range j.Behind {
		m.Behind += n
	}
	if s := j.Served; s != nil {
		m.Served = &Served{*s, s.Basis()}
	}
	if j.Live != nil {
		m.Live = &Losses{j.Live.Loss, j.Live.Constant, j.Live.Rows}
	}
	if r := j.Recent; r.Examples > 0 {
		m.Learns = &Losses{r.Loss, r.PriorLoss, r.Examples}
	}
	if j.Pipe == nil { // else there are no versions to show
		m.Key = fmt.Sprint(j.Snapshot, j.Champion, j.State, j.Judging, j.Gate)
	}
	return m
}

func numbers(values []float32) string {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = strconv.FormatFloat(float64(v), 'g', 4, 32)
	}
	return strings.Join(words, ", ")
}

// members says what each process does and how far it is behind.
func (p *Page) members(all []wire.Session, jobs []jobs.Status) []Member {
	out := make([]Member, 0, len(all))
	for _, s := range all {
		m := Member{ID: s.ID, Roles: s.Roles, Leaving: s.Leaving, Does: []string{}}
		m.Here = strings.HasPrefix(s.ID, p.cfg.Node.ID+"-")
		for i := range jobs {
			j := &jobs[i]
			if j.State != tidemill.JobRunning && j.State != tidemill.JobPaused {
				continue
			}
			parts := 0
			for part, owner := range j.Partitions {
				if owner != s.ID {
					continue
				}
				parts++
				if part < len(j.Behind) {
					m.Behind += j.Behind[part]
				}
			}
			if parts > 0 && j.Pipe != nil {
				m.Does = append(m.Does, fmt.Sprintf("fills topic %s from %s", j.Pipe.Into, j.Topic))
			} else if parts > 0 {
				m.Does = append(m.Does, fmt.Sprintf("trains %d of %d partitions of %s", parts, len(j.Partitions), j.Job))
			}
			if n := j.Shards[s.ID]; n > 0 {
				m.Does = append(m.Does, fmt.Sprintf("holds %d shards of %s", n, j.Job))
			}
		}
		out = append(out, m)
	}
	return out
}

// Version is a version with the decision on it.
type Version struct {
	Number   int64            `json:"version"`
	Serves   bool             `json:"serves,omitempty"`
	Decision string           `json:"decision"`
	Reason   string           `json:"reason"`
	Made     int64            `json:"made"`
	Examples int64            `json:"examples"`
	Evidence []tidemill.Check `json:"evidence"`
}

// story returns a model's newest versions and the one that serves, the newest first.
func (p *Page) story(ctx context.Context, model string) ([]Version, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	key := ""
	for _, j := range p.known() {
		if j.Model == model {
			key = ofJob(&j).Key
		}
	}
	p.mu.Lock()
	m := p.versions[model]
	if m == nil {
		if len(p.versions) > 1000 { // names that were asked for, and no models
			clear(p.versions)
		}
		m = &memo[[]judge.VersionStatus]{}
		p.versions[model] = m
	}
	p.mu.Unlock()
	all, err := m.get(key, freshVersions, func() ([]judge.VersionStatus, error) {
		all, err := ask[[]judge.VersionStatus](ctx, p.cfg.Command, jobs.VerbVersions, map[string]string{"model": model, "evidence": "true"})
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil, nil // there will be some
		}
		return all, err
	})
	if err != nil {
		return nil, err
	}
	out := []Version{}
	for i, v := range slices.Backward(all) {
		if len(all)-i <= mostVersions || v.Serves {
			out = append(out, told(&v))
		}
	}
	return out, nil
}

// all returns the jobs.
func (p *Page) all(ctx context.Context) ([]jobs.Status, error) {
	return p.jobs.get("", freshJobs, func() ([]jobs.Status, error) {
		return ask[[]jobs.Status](ctx, p.cfg.Command, jobs.VerbJobs, nil)
	})
}

// known returns the jobs as last heard of.
func (p *Page) known() []jobs.Status {
	p.jobs.mu.Lock()
	defer p.jobs.mu.Unlock()
	return p.jobs.v
}

func told(v *judge.VersionStatus) Version {
	out := Version{Number: v.Number, Serves: v.Serves, Decision: v.Decision, Reason: v.Reason, Made: v.Created.UnixMilli(), Examples: v.Examples, Evidence: v.Evidence}
	switch {
	case v.Waits != "":
		out.Decision, out.Reason = "under test", v.Waits
	case v.Withdrawn:
		out.Decision = "withdrawn"
	case v.Provisional:
		out.Decision += " provisionally"
	}
	if len(v.Constant) > 0 {
		out.Reason += "; in its place the constant " + numbers(v.Constant) + " answers"
	}
	if out.Evidence == nil {
		out.Evidence = []tidemill.Check{}
	}
	return out
}

// remember returns what was seen of a model before.
func (p *Page) remember(model string) *past {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.past[model]
	if m == nil {
		m = &past{}
		p.past[model] = m
	}
	return m
}
