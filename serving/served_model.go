package serving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// servedModel is the state of one model. Only the goroutine that follows the model changes which version it serves.
type servedModel struct {
	name      string
	hint      chan struct{}
	started   chan struct{} // closed after the first attempt to load the champion, the labels and the former champions
	champion  atomic.Pointer[version]
	chainRead atomic.Bool            // the chain of champion records has been read at least once
	awaited   atomic.Bool            // the chain of champion records names a champion
	failures  atomic.Int64           // consecutive failures to serve the champion; see recordLoadAttempt
	loadError atomic.Pointer[string] // reason why the last champion cannot be served; nil if it can

	// Only the goroutine that follows the model changes these fields.
	unfollow context.CancelFunc // ends the subscription to deltas; nil if there is none
	applied  *tidemill.Champion // champion record in effect; nil if there is none yet
	deltas   chan incomingDelta
	expiry   <-chan time.Time // fires when the applied deltas expire; nil while their source is connected

	loads   chan holdVersionRequest
	stopped chan struct{} // closed when the goroutine that follows the model has ended

	mu      sync.Mutex                        // guards the fields base, kept, labels, held and windows
	held    map[int64]*temporarilyHeldVersion // versions that clients hold, by number
	base    *version                          // stored version underneath the champion's live updates; nil if there are none
	kept    []*version                        // former champions, newest first
	labels  map[string]versionLabel           // labelled versions, by label
	windows *sharedWindows                    // window state of the last loaded version; nil if it needs none

	anchor int64 // number of the version to which the gate would roll back; guarded by mu

	following sync.WaitGroup // goroutines that follow topics and deltas

	footprint  modelMemoryUsage
	diskFailed atomic.Bool // whether the loaded versions must be loaded again; see guard

	traffic     requestStats
	requests    skew.RequestColumnCounter
	topic       topicColumns
	backgrounds shapleyBackgroundCache
}

// version is a loaded, reference-counted version. The model holds one reference while it keeps the version, and each
// request holds one while it runs.
type version struct {
	number int64 // version number; 0 for the constant baseline
	// generation is the job generation of the deltas that were applied to this version. It is 0 for a version as it was
	// stored.
	generation uint64
	learned    string // cut that the applied deltas reach, formatted for responses
	model      *predict.Model
	columns    []inputColumn
	schema     *arrow.Schema   // schema of the decoded columns
	windows    *sharedWindows  // provides the windowed aggregates that requests lack; nil if there is no window state
	lookups    *versionLookups // nil if the version reads no joined column
	// shownTopics is the result of topicsShownByOutputs.
	shownTopics map[string][]string
	rows        int           // maximum number of rows in a request
	classes     []string      // class labels; see Description.Classes
	made        []Field       // derived columns; see Description.Made
	outputs     []graphOutput // nil unless the model is a graph with several outputs
	// computes is true if the model has computed columns, which are cached with the batch that they were computed from.
	computes   bool
	workspaces sync.Pool // pool of *workspace
	counters   columnPresenceCounters
	fields     describedFields

	// constant holds the constant baseline's prediction for each output, if the baseline answers. It is nil if the
	// model answers.
	constant []float32

	refs atomic.Int64
	free func()
}

// newConstantVersion returns a version that accepts the same requests as v, but answers with the baseline: values, unless the
// model supplies its own. It takes over one reference to v.
func newConstantVersion(v *version, values []float32) *version {
	c := &version{model: v.model, columns: v.columns, schema: v.schema, windows: v.windows, lookups: v.lookups, shownTopics: v.shownTopics, rows: v.rows, classes: v.classes, made: v.made, outputs: v.outputs, constant: values, free: v.release}
	c.workspaces.New = func() any { return new(requestBuffers) }
	if task.HasOwnBaseline(v.model.Spec()) {
		c.computes, c.workspaces.New = v.computes, v.workspaces.New
	}
	c.refs.Store(1)
	return c
}

// newVersion wraps a loaded model. replaced is as for graphOutputsOf. The caller holds the first reference, and free runs when
// the last one is released.
func newVersion(m *predict.Model, replaced *tidemill.Spec, f *sharedWindows, joined *tables.Set, free func()) (v *version, err error) {
	v = &version{number: m.Version().Number, model: m, windows: f, rows: m.Spec().Serve.MaxBatch, computes: len(m.Features().Computed()) > 0, free: free}
	if v.rows <= 0 {
		v.rows = 1024
	}
	var fields []arrow.Field
	for _, c := range acceptedInputs(m) {
		col, err := newInputColumn(c.Name, c.Type)
		if err != nil {
			return nil, err
		}
		col.role, col.joined = c.role, c.joined
		if found, _ := m.Schema().FieldsByName(c.Name); len(found) > 0 {
			col.times = feature.TimeConversionForColumn(m.Spec(), found[0])
		}
		v.columns = append(v.columns, col)
		fields = append(fields, arrow.Field{Name: col.name, Type: col.batch, Nullable: true})
	}
	v.schema = arrow.NewSchema(fields, nil)
	v.lookups = newVersionLookups(v, joined)
	if label := &m.Spec().Label; task.Label.In(m.Spec()) && (m.Spec().Architecture.GraphLoss == nil || len(label.Classes) > 0) {
		v.classes = classNames(&m.Spec().Label, m.Outputs())
	}
	if v.made, err = derivedColumnsOf(m); err != nil {
		return nil, err
	}
	v.outputs = graphOutputsOf(m.Spec(), replaced)
	v.made = slices.DeleteFunc(v.made, func(f Field) bool { return v.graphOutputNamed(f.Name) != nil })
	v.shownTopics = v.topicsShownByOutputs()
	v.workspaces.New = func() any { return &requestBuffers{scorer: m.NewScorer()} }
	v.refs.Store(1)
	return v, nil
}

// inputWithRequirement is a column that a request may contain, with its role.
type inputWithRequirement struct {
	feature.Column
	role   inputRequirement
	joined bool // whether the server looks the column up if a request omits it
}

// inputRequirement determines whether a request must contain a column.
type inputRequirement uint8

const (
	roleAlways inputRequirement = iota
	roleSource                  // source of windowed aggregates; required unless the request supplies all aggregates
	roleKey                     // key of a look-up; required unless the request supplies the columns that depend on it
	roleTime                    // optional event time of windowed aggregates and look-ups; defaults to the present
	roleNow                     // optional event time that features read; filled in with the time of the request
	roleServed                  // optional column that only training has; filled in with its served value
	roleMade                    // optional windowed aggregate; computed by the server if omitted
	roleBeyond                  // optional windowed.StaleStepsColumnName, with which a request that brings its aggregates marks stale rows
	roleOption                  // one of task.OptionalInputs, or a column that only predict.LossOutput reads
)

// optional reports whether a request may omit the column without supplying anything in its place.
func (c *inputColumn) optional() bool { return c.role > roleKey || c.joined }

// RequestColumns returns the names of the columns that a request to the model may contain.
func RequestColumns(m *predict.Model) (names []string) {
	for _, in := range acceptedInputs(m) {
		names = append(names, in.Name)
	}
	return names
}

// acceptedInputs returns the columns that a request to the model may contain.
func acceptedInputs(m *predict.Model) []inputWithRequirement {
	var all []inputWithRequirement
	plan, now := m.WindowPlan(), optionalEventTimeColumn(m)
	for _, c := range m.Columns() {
		in := inputWithRequirement{Column: c}
		if c.Name == now {
			in.role = roleNow
		}
		if slices.Contains(feature.TrainingOnlyColumns(m.Spec()), c.Name) {
			in.role = roleServed
		}
		if plan != nil && slices.Contains(plan.Made(), c.Name) {
			in.role = roleMade
		}
		all = append(all, in)
	}
	add := func(f arrow.Field, r inputRequirement) {
		if !slices.ContainsFunc(all, func(in inputWithRequirement) bool { return in.Name == f.Name }) {
			all = append(all, inputWithRequirement{Column: feature.Column{Name: f.Name, Type: f.Type}, role: r})
		}
	}
	if plan.Aggregates() {
		for _, f := range plan.QueryInputColumns() {
			add(f, roleSource)
		}
		for _, f := range plan.TimeFields() {
			add(f, roleTime)
		}
	}
	lookups := m.Lookups()
	for _, l := range lookups {
		for _, name := range l.By {
			f, _ := colname.Field(m.Schema(), name)
			add(f, roleKey)
		}
		if f, ok := colname.Field(m.Schema(), l.At); ok {
			add(f, roleTime)
		}
	}
	for i := range all {
		all[i].joined = lookup.Giving(lookups, all[i].Name) != nil
	}
	if plan.HasForecasts() {
		add(arrow.Field{Name: windowed.StaleStepsColumnName(m.Spec()), Type: arrow.PrimitiveTypes.Float64}, roleBeyond)
	}
	for _, f := range task.OptionalInputs(m.Spec()) {
		add(f, roleOption)
	}
	if m.Spec().Architecture.GraphLoss != nil {
		for _, c := range m.Features().LossColumns() {
			add(arrow.Field{Name: c.Name, Type: c.Type}, roleOption)
		}
	}
	return all
}

// pin takes a reference. It returns false if the version has already been freed.
func (v *version) pin() bool {
	for {
		n := v.refs.Load()
		if n == 0 {
			return false
		}
		if v.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release drops a reference, and frees the version after the last one.
func (v *version) release() {
	if v.refs.Add(-1) == 0 && v.free != nil {
		v.free()
	}
}

// formerChampionsToKeep returns the number of former champions that stay loaded.
func (v *version) formerChampionsToKeep() int {
	if k := v.model.Spec().Serve.Keep; k > 0 {
		return k
	}
	return 2
}

// The built-in label "champion" names the serving version as it was stored, and "previous" names its predecessor. A
// request that names no version may also get live updates, under the champion's number.
const champion, previous = "champion", "previous"

// acquireVersion pins the version that a request names: "champion", "previous", a label, a number, or "" for the champion with
// its live updates. The caller releases it.
func (m *servedModel) acquireVersion(name string) (*version, error) {
	if name == champion {
		if v := m.acquireBaseVersion(); v != nil {
			return v, nil
		}
	}
	if name == "" || name == champion {
		for {
			v := m.champion.Load()
			if v == nil {
				return nil, m.errNoChampion()
			}
			if v.pin() {
				return v, nil
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if name == previous {
		if len(m.kept) > 0 && m.kept[0].pin() {
			return m.kept[0], nil
		}
		return nil, fmt.Errorf("no earlier version of model %s is loaded: %w", m.name, tidemill.ErrNotFound)
	}
	if v, err := m.acquireByVersionLabel(name); v != nil || err != nil {
		return v, err
	}
	n, err := strconv.ParseInt(name, 10, 64)
	if err != nil || n < 1 || name[0] == '+' {
		return nil, m.errUnknownVersion(name)
	}
	for _, v := range m.loadedVersions() {
		if v.number == n && v.pin() { // the constant baseline has number 0, so it matches no requested version number
			return v, nil
		}
	}
	return nil, fmt.Errorf("version %d of model %s is not loaded (omit the version to use the champion, or give this version a label to keep it loaded): %w", n, m.name, tidemill.ErrNotFound)
}

// errNoChampion returns the reason why no champion is loaded.
func (m *servedModel) errNoChampion() error {
	switch reason := m.loadError.Load(); {
	case reason != nil:
		return fmt.Errorf("this replica cannot load model %s: %s: %w", m.name, *reason, tidemill.ErrNotReady)
	case !m.chainRead.Load() || m.awaited.Load():
		return fmt.Errorf("this replica is still loading model %s: %w", m.name, tidemill.ErrNotReady)
	}
	return fmt.Errorf("model %s has no published version yet: %w", m.name, tidemill.ErrNotReady)
}

// startWait is how long a request waits for a version that a starting replica may be about to load.
const startWait = time.Second

// acquireVersionAfterStartup pins the version that a request names. Unlike servedModel.acquireVersion, it waits while the model is still starting,
// instead of reporting that a version or label does not exist.
func (m *servedModel) acquireVersionAfterStartup(ctx context.Context, name string) (*version, error) {
	v, err := m.acquireVersion(name)
	if err == nil || errors.Is(err, tidemill.ErrNotReady) {
		return v, err
	}
	select {
	case <-m.started:
		return m.acquireVersion(name)
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(startWait):
		return nil, fmt.Errorf("model %s: this replica is still loading its versions: %w", m.name, tidemill.ErrNotReady)
	}
}

// acquireBaseVersion pins the stored version underneath the live updates. It returns nil if there are no live updates.
func (m *servedModel) acquireBaseVersion() *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.base != nil && m.base.pin() {
		return m.base
	}
	return nil
}

// loadedVersionNumbers returns the numbers of the loaded versions, ascending.
func (m *servedModel) loadedVersionNumbers() []int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []int64
	for _, v := range m.loadedVersions() {
		if v.constant == nil {
			all = append(all, v.number)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// isVersionLoaded reports whether a version is in memory.
func (m *servedModel) isVersionLoaded(number int64) bool {
	return slices.Contains(m.loadedVersionNumbers(), number)
}

// findFormerChampion returns the former champion with this number if it is still loaded, or nil.
func (m *servedModel) findFormerChampion(number int64) *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.kept {
		if v.number == number {
			return v
		}
	}
	return nil
}

// clear releases all loaded versions.
func (m *servedModel) clear() {
	m.mu.Lock()
	gone := m.kept
	m.kept = nil
	if v := m.champion.Swap(nil); v != nil {
		gone = append(gone, v)
	}
	if m.base != nil {
		gone, m.base = append(gone, m.base), nil
	}
	for _, l := range m.labels {
		if l.v != nil {
			gone = append(gone, l.v)
		}
	}
	m.labels = nil
	for _, h := range m.held {
		h.timer.Stop()
		gone = append(gone, h.v)
	}
	clear(m.held)
	m.mu.Unlock()
	for _, v := range gone {
		v.release()
	}
}

// guard calls work, which reads the tables of loaded versions. If the disk fails to deliver a part of them, guard returns
// mapped.ErrDisk and has the model loaded again.
func (m *servedModel) guard(work func() error) error {
	err := mapped.Guard(work)
	if errors.Is(err, mapped.ErrDisk) {
		m.diskFailed.Store(true)
		trySignal(m.hint)
	}
	return err
}

// setChampion makes v the champion and takes over the caller's reference. The previous champion stays loaded if v's
// spec requires it. setChampion returns the number of the previous champion, or 0.
func (m *servedModel) setChampion(v *version) (before int64) {
	m.mu.Lock()
	old := m.champion.Swap(v)
	var gone []*version
	if m.base != nil { // the old champion is only the state with live updates; keep the stored version (m.base) instead
		gone = append(gone, old)
		old, m.base = m.base, nil
	}
	if old != nil {
		before = old.number
	}
	gone = append(gone, m.retireChampion(old, v)...)
	m.mu.Unlock()
	for _, g := range gone {
		g.release()
	}
	return before
}

// retireChampion adds old, the champion before v, to the former champions and trims them to the number that v's spec requires.
// It returns the versions to release. The caller holds mu.
func (m *servedModel) retireChampion(old, v *version) (gone []*version) {
	m.kept = slices.DeleteFunc(m.kept, func(k *version) bool { return k == v })
	switch {
	case old == v || old != nil && old.constant != nil:
		gone = append(gone, old)
	case old != nil:
		m.kept = slices.Insert(m.kept, 0, old)
	}
	for i := len(m.kept) - 1; i >= v.formerChampionsToKeep(); i-- {
		if m.kept[i].number != m.anchor || !v.model.Spec().Gate.Lined() {
			gone = append(gone, m.kept[i])
			m.kept = slices.Delete(m.kept, i, i+1)
		}
	}
	return gone
}
