package page

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/diskspace"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/jobs"
)

// State is the response of /page/state.
type State struct {
	Node NodeInfo `json:"node"`
	// Limits explains which data the viewer is not allowed to see.
	Limits string `json:"limits,omitempty"`
	// SignIn is set if the viewer sees no values from rows, but may sign in.
	SignIn  bool      `json:"sign_in,omitempty"`
	Wrong   []Problem `json:"wrong"`
	Models  []Model   `json:"models"`
	Members []Member  `json:"members"`
	// Topics lists the topics of the stream, without those in Kafka.
	Topics []diskspace.TopicUsage `json:"topics,omitempty"`
}

// Model describes a model and its job, or a pipe. Fields are zero if the model has no job, or if this node does not serve it.
type Model struct {
	Name   string `json:"name"`
	Serves string `json:"serves"` // description of the champion, such as "version 4"
	// Version is the champion, or 0 if there is none. Baseline is set if the constant baseline serves.
	Version     int64 `json:"version,omitempty"`
	Baseline    bool  `json:"baseline,omitempty"`
	Provisional bool  `json:"provisional,omitempty"`
	// Since is the time at which the champion began to serve, in Unix milliseconds.
	Since      int64  `json:"since,omitempty"`
	Regression bool   `json:"regression,omitempty"`
	Topic      string `json:"topic,omitempty"` // the topic that the job or pipe reads
	// Pipe is set if the entry is a pipe instead of a model.
	Pipe *PipeOutput `json:"pipe,omitempty"`
	// Key changes whenever the model's versions or the decisions on them may have changed.
	Key string `json:"key"`
	// JobState is the job's state. The field State is the same state with details added. Reason explains a pause or a
	// failure.
	JobState string `json:"job_state,omitempty"`
	State    string `json:"state,omitempty"`
	Reason   string `json:"reason,omitempty"`
	// Epoch changes when the job's state does, and when an operator or a fallback changes what serves. All measurements are then void.
	Epoch string `json:"epoch"`
	Zone  string `json:"zone,omitempty"` // the zone in which event times are shown; empty for UTC
	// Reads lists all topics that the job or pipe reads.
	Reads []string `json:"reads,omitempty"`
	// Figures holds the measurements of the model, the headline first.
	Figures []tidemill.Figure `json:"figures,omitempty"`
	// HasOwnBaseline is set if the model's task has metrics and a baseline of its own. They take the place of the curves.
	HasOwnBaseline bool `json:"has_own_baseline,omitempty"`
	// Alerts is set for a job without a label.
	Alerts *jobs.AnomalyAlertStats `json:"alerts,omitempty"`
	// Tables holds the cells of the tables on the model's page, by their names. Like Try, it is left out of the overview.
	Tables   map[string][][]string `json:"tables,omitempty"`
	Examples int64                 `json:"examples,omitempty"`
	Behind   int64                 `json:"behind"`
	// CatchesUp is the estimated number of seconds until the backlog is trained. It is 0 if unknown, and -1 if the backlog is growing.
	CatchesUp float64  `json:"catches_up,omitempty"`
	Waits     []string `json:"waits,omitempty"`
	// Windows says how the windowed aggregates of requests compare with those of training. It is empty if none were compared.
	Windows string `json:"windows,omitempty"`
	// The field Made is the creation time of the version that this node serves. The field Knows is the event time up to
	// which that version was trained on all events. Both are Unix milliseconds.
	Made    int64           `json:"made,omitempty"`
	Knows   int64           `json:"knows,omitempty"`
	Traffic *TrafficRates   `json:"traffic,omitempty"`
	Try     *PredictionForm `json:"try,omitempty"`
	// Rival names the rival that has trained the serving version, if any.
	Rival string `json:"rival,omitempty"`

	served     *tidemill.ServedLoss
	contenders []wire.Contender // rival jobs, imported and labelled versions, and the model's own job for comparison
	joins      []Join
	labelJoins []jobs.LabelJoinStatus
}

// PipeOutput describes the output of a pipe.
type PipeOutput struct {
	Into    string `json:"into"`    // the topic that the pipe writes
	Written int64  `json:"written"` // approximate number of rows written
}

// Member is a process of the cluster.
type Member struct {
	ID      string   `json:"id"`
	Here    bool     `json:"here,omitempty"` // true for the process that serves this page
	Roles   []string `json:"roles"`
	Does    []string `json:"does"`
	Behind  int64    `json:"behind"` // number of untrained rows in the process's partitions
	Leaving bool     `json:"leaving,omitempty"`
}

// The values of State.Limits.
const (
	notForClients  = "jobs, versions and members are shown only to clients with an admin certificate"
	onlyOnTrainers = "with certificates, jobs, their problems, versions and members are shown only on the page of a node with role trainer"
)

// stateTTL is how long the trainer's lists of jobs, members and contenders are cached.
const stateTTL = time.Second

// serveState responds with the State. With ?form=MODEL only that model has a prediction form, and with an empty value no model has one.
// The overview omits the forms, because each needs the model's example row to be decoded.
func (p *Page) serveState(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	wantsForm := func(model string) bool { return !query.Has("form") || query.Get("form") == model }
	writeJSON(w, p.buildState(r.Context(), p.cfg.Sees(r), wantsForm))
}

// buildState assembles the parts of the State that rights allow.
func (p *Page) buildState(ctx context.Context, rights ViewerRights, wantsForm func(model string) bool) *State {
	st := &State{Node: p.cfg.Node, SignIn: rights.MaySignIn, Wrong: []Problem{}, Models: []Model{}, Members: []Member{}}
	var all []jobs.Status
	listed := false // whether the trainer has answered; if not, further requests would only delay the page
	switch {
	case !rights.Jobs:
		st.Limits = notForClients
	case p.cfg.TrainerRefuses:
		st.Limits = onlyOnTrainers
		st.Wrong = append(st.Wrong, trainerProblems(nil, p.checkLeader(ctx))...)
	default:
		var err error
		all, err = p.jobStatuses(ctx)
		if listed = err == nil; !listed {
			st.Wrong = append(st.Wrong, trainerProblems(err, p.checkLeader(ctx))...)
		}
		all = slices.DeleteFunc(slices.Clone(all), func(j jobs.Status) bool { return rights.isOutOfScope(modelFromJobStatus(&j).Name) })
	}
	if rights.Jobs && p.cfg.Expiry != nil {
		st.Wrong = append(st.Wrong, certificateProblems(p.cfg.Expiry())...)
	}
	shown := map[string]bool{}
	for i := range all {
		m := modelFromJobStatus(&all[i])
		if shown[m.Name] {
			continue
		}
		shown[m.Name] = true
		m.CatchesUp = p.trafficMeterOf(m.Name).secondsToClearBacklog(time.Now(), m.Examples, m.Behind)
		problems := jobProblems(&all[i], m.Name)
		if rights.hidesRows(m.Topic) {
			hideRowValues(&m, problems)
		}
		st.Models, st.Wrong = append(st.Models, m), append(st.Wrong, problems...)
	}
	if listed {
		p.addMembers(ctx, st, all)
		p.addContenders(ctx, st, rights)
	}
	if rights.Jobs && !p.cfg.TrainerRefuses {
		p.addTopics(ctx, st, rights)
		p.addJoins(ctx, st, rights, wantsForm)
	}
	if p.cfg.Serving != nil && rights.Predictions {
		p.addServedModels(ctx, st, rights, wantsForm)
	}
	for i := range st.Models {
		if m := &st.Models[i]; wantsForm(m.Name) {
			m.Tables = tablesOf(m)
		}
	}
	return st
}

// addServedModels adds what this node's prediction server knows of each model.
func (p *Page) addServedModels(ctx context.Context, st *State, rights ViewerRights, wantsForm func(model string) bool) {
	s := p.cfg.Serving
	for _, name := range s.Models(ctx) {
		if rights.isOutOfScope(name) {
			continue
		}
		m := st.findOrAddModel(name)
		p.addServingStats(ctx, m, rights, wantsForm(name))
		loadError := s.Trouble(name)
		if slices.ContainsFunc(st.Wrong, func(t Problem) bool { return t.Model == name && strings.HasSuffix(t.What, loadError) }) {
			loadError = "" // the job's list has it
		}
		st.Wrong = append(st.Wrong, servingProblems(m, loadError)...)
	}
}

// leaderTimeout bounds how long the page waits for the stream to return the leader's lease.
const leaderTimeout = 3 * time.Second

// checkLeader returns the result of Config.Leader.
func (p *Page) checkLeader(ctx context.Context) error {
	if p.cfg.Leader == nil {
		return nil
	}
	_, err := p.leader.get("", stateTTL, func() (struct{}, error) {
		ctx, cancel := detachContext(ctx, leaderTimeout)
		defer cancel()
		return struct{}{}, p.cfg.Leader(ctx)
	})
	return err
}

// addMembers adds the processes of the cluster, with their work on the given jobs.
func (p *Page) addMembers(ctx context.Context, st *State, all []jobs.Status) {
	members, err := p.sessions.get("", stateTTL, func() ([]wire.Session, error) {
		return queryLeader(ctx, p.cfg.Cluster.Members)
	})
	if err == nil {
		st.Members = p.memberWorkloads(members, all)
	}
}

// findOrAddModel returns the entry with the given name. It adds an entry if there is none, as for a model without a job.
func (st *State) findOrAddModel(name string) *Model {
	at := slices.IndexFunc(st.Models, func(m Model) bool { return m.Name == name })
	if at < 0 {
		at = len(st.Models)
		st.Models = append(st.Models, Model{Name: name, Serves: "no version yet"})
	}
	return &st.Models[at]
}

// addContenders adds each model's contenders. It ignores errors, because state has already reported an unreachable trainer.
func (p *Page) addContenders(ctx context.Context, st *State, rights ViewerRights) {
	all, _ := p.contenders.get("", stateTTL, func() ([]wire.Contender, error) {
		ctx, cancel := detachContext(ctx, fetchTimeout)
		defer cancel()
		return p.cfg.History.Rivals(ctx, "")
	})
	for _, c := range all {
		if rights.isOutOfScope(c.Model) {
			continue
		}
		m := st.findOrAddModel(c.Model)
		m.contenders = append(m.contenders, c)
		if c.Serves && c.Kind == wire.ContenderRival {
			m.Rival = c.Name
		}
		if c.Serves && c.Recent != nil && m.served == nil {
			m.Figures = append([]tidemill.Figure{c.Recent.Figure(c.Version)}, m.Figures...)
		}
		if c.Serves && m.State == "" {
			m.Serves, m.Version = fmt.Sprintf("version %d", c.Version), c.Version
		}
	}
}

// topicsTTL is how long the list of topics is cached. Reading it costs a request for each partition.
const topicsTTL = 10 * time.Second

// addTopics adds the topics that rights allow, by name. It adds none if the stream does not answer.
func (p *Page) addTopics(ctx context.Context, st *State, rights ViewerRights) {
	if p.cfg.Topics == nil {
		return
	}
	all, _ := p.topics.get("", topicsTTL, func() ([]diskspace.TopicUsage, error) {
		ctx, cancel := detachContext(ctx, time.Second)
		defer cancel()
		return p.cfg.Topics(ctx)
	})
	st.Topics = slices.DeleteFunc(slices.Clone(all), func(t diskspace.TopicUsage) bool { return rights.isOutOfScope(t.Topic) })
	slices.SortFunc(st.Topics, func(a, b diskspace.TopicUsage) int { return cmp.Compare(a.Topic, b.Topic) })
}

// addServingStats adds the data of this node's prediction server: traffic, freshness and, if withForm is set, the prediction form.
func (p *Page) addServingStats(ctx context.Context, m *Model, rights ViewerRights, withForm bool) {
	s := p.cfg.Serving
	m.Traffic = p.trafficMeterOf(m.Name).rates(time.Now(), s.Traffic(m.Name))
	d, err := s.Describe(ctx, m.Name, "")
	if err != nil {
		return
	}
	if m.State == "" {
		m.Serves, m.Version = fmt.Sprintf("version %d", d.Version), d.Version
		if d.Version == 0 {
			m.Serves, m.Baseline = "a constant", true
		}
	}
	m.Made, m.Regression = d.Created.UnixMilli(), m.Regression || d.Forecast
	if !d.Watermark.IsZero() {
		m.Knows = d.Watermark.UnixMilli()
	}
	if !withForm {
		return
	}
	var row map[string]json.RawMessage
	if rights.Jobs && !rights.hidesRows(m.Topic) { // the example row is training data
		row, _ = s.Example(ctx, m.Name) // on an error there is no example row, and the form's fields start empty
	}
	m.Try = newPredictionForm(d, row)
}

// modelFromJobStatus converts the status of a job or pipe.
func modelFromJobStatus(j *jobs.Status) Model {
	m := Model{Name: cmp.Or(j.Model, j.Job), Serves: "no version yet", State: j.State, Reason: j.Reason, Examples: j.Examples, Waits: j.Gate}
	if j.Windows != nil {
		m.Windows = j.Windows.String()
	}
	m.JobState, m.Topic, m.Version, m.Baseline, m.Provisional = j.State, j.Topic, j.Champion, len(j.Constant) > 0, j.Provisional
	if !j.ChampionAt.IsZero() {
		m.Since = j.ChampionAt.UnixMilli()
	}
	switch {
	case j.Pipe != nil:
		m.Name, m.Serves = j.Job, "no model: it fills topic "+j.Pipe.Into
		m.Pipe = &PipeOutput{Into: j.Pipe.Into, Written: j.Pipe.Written}
	case len(j.Constant) > 0 && j.Regression: // a forecast has a baseline for each series
		m.Serves = "the baseline"
	case len(j.Constant) > 0 && j.Served != nil && j.Served.Metrics != nil:
		m.Serves = "the baseline, " + j.Served.Metrics.Baseline
	case len(j.Constant) > 0:
		m.Serves = "the constant " + formatFloatList(j.Constant)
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
	m.Figures, m.Alerts, m.Regression, m.Epoch, m.Reads = j.Figures, j.Alerts, j.Regression, epochOfJob(j), j.ReadTopics()
	m.served, m.labelJoins, m.Zone = j.Served, j.LabelJoins, j.Zone
	m.HasOwnBaseline = j.Served != nil && j.Served.Metrics != nil && j.Served.Metrics.Baseline != "constant"
	if j.Pipe == nil { // a pipe has no versions
		m.Key = fmt.Sprint(j.Snapshot, j.Champion, j.State, j.Judging, j.Gate)
	}
	return m
}

// epochOfJob returns Model.Epoch.
func epochOfJob(j *jobs.Status) string {
	isRoutine := j.State == tidemill.JobRunning && !slices.ContainsFunc(j.Problems, func(p jobs.Problem) bool { return p.Kind == jobs.ProblemPinned })
	if isRoutine {
		return fmt.Sprint(j.State, j.Champion > 0)
	}
	return fmt.Sprint(j.State, j.Champion, j.Judging)
}

func formatFloatList(values []float32) string {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = numtext.Short(v)
	}
	return strings.Join(words, ", ")
}

// memberWorkloads returns the work and the backlog of each process.
func (p *Page) memberWorkloads(all []wire.Session, jobs []jobs.Status) []Member {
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
			switch {
			case parts == 0:
			case j.Pipe != nil:
				m.Does = append(m.Does, fmt.Sprintf("writes topic %s from %s", j.Pipe.Into, j.Topic))
			case parts == len(j.Partitions):
				m.Does = append(m.Does, "trains "+j.Job)
			default:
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

// jobStatuses returns the status of all jobs and pipes. The caller must not modify the list.
func (p *Page) jobStatuses(ctx context.Context) ([]jobs.Status, error) {
	key := ""
	if p.cfg.OutageKey != nil {
		key = p.cfg.OutageKey()
	}
	return p.jobs.get(key, stateTTL, func() ([]jobs.Status, error) {
		return queryLeader(ctx, p.cfg.Cluster.Jobs)
	})
}

// trafficMeterOf returns a model's meter, creating it if needed.
func (p *Page) trafficMeterOf(model string) *trafficMeter {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.meters[model]
	if m == nil {
		m = &trafficMeter{}
		p.meters[model] = m
	}
	return m
}
