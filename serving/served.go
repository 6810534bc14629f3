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
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// served is one model. The goroutine that follows it alone changes what it serves.
type served struct {
	name     string
	hint     chan struct{}
	started  chan struct{} // closed once the champion, the labels and the former champions were first loaded, as far as they can be
	champion atomic.Pointer[version]
	looked   atomic.Bool            // its chain was read at least once
	awaited  atomic.Bool            // its chain names a champion
	trouble  atomic.Pointer[string] // why the last champion does not serve here

	// Of the goroutine that follows the model, which alone changes them.
	unfollow context.CancelFunc // ends the following of deltas; nil: nobody follows them
	applied  *tidemill.Champion // the record in force; nil: none yet
	deltas   chan arrival
	expiry   <-chan time.Time // fires when the applied deltas are to be discarded; nil while their source answers

	loads   chan loadRequest
	stopped chan struct{} // closed when that goroutine has ended

	mu     sync.Mutex             // guards under, kept, labels, held and past
	held   map[int64]*heldVersion // by number
	under  *version               // what the champion lies over, where deltas have come since; else nil
	kept   []*version             // former champions, the last one first
	labels map[string]label       // versions that people have named
	past   *past                  // that the last loaded version needs, or nil

	anchor int64 // the version that takes over where the newest ones fall behind it; guarded by mu

	following sync.WaitGroup // memories

	memory    snapshot.Memory // of versions that went, for those that come
	footprint footprint
	loaded    time.Time // when a version was last loaded; of the goroutine that follows the model

	traffic     traffic
	backgrounds backgrounds
}

// version is a loaded version. It is counted: the registry holds one reference while it keeps
// the version, each request one while it runs.
type version struct {
	number int64 // 0: a constant answers in the place of a version
	// generation of the job that deltas over this version come from; 0: there are none, it is as it was stored.
	generation uint64
	learned    string // the cut of such a version, as answers say it
	model      *predict.Model
	columns    []column
	schema     *arrow.Schema // of columns
	past       *past         // makes the columns that requests lack; nil: they have all
	rows       int           // most rows of a request
	classes    []string      // see Description
	made       []Field       // see Description
	// computes: some columns are computed of each row, and kept with the batch that they are of.
	computes bool
	hands    sync.Pool // of *hand

	// constant, by output, is the answer to every row, where nothing does better; nil: model answers.
	constant []float32

	refs atomic.Int64
	free func()
}

// newConstant returns what answers values in the place of v, of which it holds a reference: it takes the same
// requests.
func newConstant(v *version, values []float32) *version {
	c := &version{model: v.model, columns: v.columns, schema: v.schema, past: v.past, rows: v.rows, classes: v.classes, made: v.made, constant: values, free: v.release}
	c.hands.New = func() any { return new(hand) }
	c.refs.Store(1)
	return c
}

// newVersion wraps a loaded model; the caller holds the first reference. free runs when the
// last one is gone.
func newVersion(m *predict.Model, f *past, free func()) (v *version, err error) {
	v = &version{number: m.Version().Number, model: m, past: f, rows: m.Spec().Serve.MaxBatch, computes: len(m.Features().Computed()) > 0, free: free}
	if v.rows <= 0 {
		v.rows = 1024
	}
	var fields []arrow.Field
	for _, c := range inputsOf(m) {
		col, err := newColumn(c.Name, c.Type)
		if err != nil {
			return nil, err
		}
		col.role, col.clock = c.role, m.Features().ClockOf(c.Name)
		v.columns = append(v.columns, col)
		fields = append(fields, arrow.Field{Name: col.name, Type: col.batch, Nullable: true})
	}
	v.schema = arrow.NewSchema(fields, nil)
	v.classes = classes(&m.Spec().Label, m.Outputs())
	if v.made, err = madeBy(m); err != nil {
		return nil, err
	}
	v.hands.New = func() any { return &hand{scorer: m.NewScorer()} }
	v.refs.Store(1)
	return v, nil
}

// inputOf is a column that requests may have.
type inputOf struct {
	feature.Column
	role role
}

// role is when a request has to have a column.
type role uint8

const (
	roleAlways role = iota
	roleSource      // unless it brings all that is made of such columns
	roleTime        // never: columns that remember take rows without a time as of now
	roleNow         // never: features read it, and it is filled in with the time of the request
	roleMade        // never: it is one that remembers
)

// optional reports whether requests may leave a column out that nothing replaces.
func (r role) optional() bool { return r > roleSource }

// inputsOf returns the columns that the requests of a model may have.
func inputsOf(m *predict.Model) []inputOf {
	var all []inputOf
	plan, now := m.Memory(), timeColumn(m)
	for _, c := range m.Columns() {
		in := inputOf{Column: c}
		if c.Name == now {
			in.role = roleNow
		}
		if plan != nil && slices.Contains(plan.Made(), c.Name) {
			in.role = roleMade
		}
		all = append(all, in)
	}
	add := func(f arrow.Field, r role) {
		if !slices.ContainsFunc(all, func(in inputOf) bool { return in.Name == f.Name }) {
			all = append(all, inputOf{feature.Column{Name: f.Name, Type: f.Type}, r})
		}
	}
	if plan.Aggregates() {
		for _, f := range plan.Needs() {
			add(f, roleSource)
		}
		for _, f := range plan.TimeFields() {
			add(f, roleTime)
		}
	}
	return all
}

// pin takes a reference, unless the last one is already gone.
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

// release gives a reference back.
func (v *version) release() {
	if v.refs.Add(-1) == 0 && v.free != nil {
		v.free()
	}
}

// keep is how many former champions stay loaded.
func (v *version) keep() int {
	if k := v.model.Spec().Serve.Keep; k > 0 {
		return k
	}
	return 2
}

// champion is the label of the version that serves, as it was stored, previous of the one that did before it. Where no version is named, what was
// learned since may answer under the same number.
const champion, previous = "champion", "previous"

// acquire pins the version that a request names: "" for the newest that may serve, "champion", "previous", a label or a number. The caller
// releases it.
func (m *served) acquire(name string) (*version, error) {
	if name == champion {
		if v := m.stored(); v != nil {
			return v, nil
		}
	}
	if name == "" || name == champion {
		for {
			v := m.champion.Load()
			if v == nil {
				return nil, fmt.Errorf("model %s has no published version yet: %w", m.name, tidemill.ErrNotReady)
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
	if v, err := m.labelled(name); v != nil || err != nil {
		return v, err
	}
	n, err := strconv.ParseInt(name, 10, 64)
	if err != nil || n < 1 || name[0] == '+' {
		return nil, m.unnamed(name)
	}
	for _, v := range m.all() {
		if v.number == n && v.pin() { // a constant has no number
			return v, nil
		}
	}
	return nil, fmt.Errorf("version %d of model %s is not loaded; the champion is the default: %w", n, m.name, tidemill.ErrNotFound)
}

// startWait is how long a request waits for a version that a starting replica may be about to load.
const startWait = time.Second

// acquireFor is acquire for a request. It says that a version or a label does not exist only once the model has started.
func (m *served) acquireFor(ctx context.Context, name string) (*version, error) {
	v, err := m.acquire(name)
	if err == nil || errors.Is(err, tidemill.ErrNotReady) {
		return v, err
	}
	select {
	case <-m.started:
		return m.acquire(name)
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(startWait):
		return nil, fmt.Errorf("model %s: this replica is still loading its versions: %w", m.name, tidemill.ErrNotReady)
	}
}

// stored pins the version that deltas lie over; nil: there are none.
func (m *served) stored() *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.under != nil && m.under.pin() {
		return m.under
	}
	return nil
}

// versions lists what is loaded, ascending.
func (m *served) versions() []int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []int64
	for _, v := range m.all() {
		if v.constant == nil {
			all = append(all, v.number)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// has reports whether a version is in memory.
func (m *served) has(number int64) bool { return slices.Contains(m.versions(), number) }

// find returns the kept version with this number, or nil.
func (m *served) find(number int64) *version {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.kept {
		if v.number == number {
			return v
		}
	}
	return nil
}

// clear lets go of everything that is loaded.
func (m *served) clear() {
	m.mu.Lock()
	gone := m.kept
	m.kept = nil
	if v := m.champion.Swap(nil); v != nil {
		gone = append(gone, v)
	}
	if m.under != nil {
		gone, m.under = append(gone, m.under), nil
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

// flip makes v, of which the caller gives its reference away, the champion. The former one is
// kept as long as v's spec wants. It returns the number of the version served before, or 0.
func (m *served) flip(v *version) (before int64) {
	m.mu.Lock()
	old := m.champion.Swap(v)
	var gone []*version
	if m.under != nil { // it is the version that served, and old what has become of it
		gone = append(gone, old)
		old, m.under = m.under, nil
	}
	if old != nil {
		before = old.number
	}
	gone = append(gone, m.retire(old, v)...)
	m.mu.Unlock()
	for _, g := range gone {
		g.release()
	}
	return before
}

// retire keeps old, which served before v, as long as v's spec wants, and returns what is to be released. mu is held.
func (m *served) retire(old, v *version) (gone []*version) {
	m.kept = slices.DeleteFunc(m.kept, func(k *version) bool { return k == v })
	switch {
	case old == v || old != nil && old.constant != nil:
		gone = append(gone, old)
	case old != nil:
		m.kept = slices.Insert(m.kept, 0, old)
	}
	for i := len(m.kept) - 1; i >= v.keep(); i-- {
		if m.kept[i].number != m.anchor || !v.model.Spec().Gate.Lined() {
			gone = append(gone, m.kept[i])
			m.kept = slices.Delete(m.kept, i, i+1)
		}
	}
	return gone
}
