package trainer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/core"
)

// A trainer that regains leadership assigns no work to members that left between its terms.
func TestATermKnowsNobodyFromTheOneBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sessions, err := lease.NewMem(lease.Options{TTL: time.Hour})
		must(t, err)
		records, err := lease.NewMem(lease.Options{})
		must(t, err)
		tr := New(Config{Sessions: sessions, Records: records, Logger: slog.New(slog.DiscardHandler)})
		s, err := lease.NewSession(sessions, wire.LeaderKey, nil, lease.SessionConfig{})
		must(t, err)
		revisions := map[string]uint64{}
		for _, id := range []string{"leaves", "stays"} {
			value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{"worker", "ps"}})
			must(t, err)
			revisions[id], err = sessions.Create(t.Context(), wire.MemberPrefix+id, value)
			must(t, err)
		}
		for _, want := range [][]string{{"leaves", "stays"}, {"stays"}} {
			ctx, stop := context.WithCancel(t.Context())
			go tr.lead(ctx, s)
			synctest.Wait()
			p := tr.members.eligibleFor("", requiredCapabilities{})
			if got := slices.Sorted(maps.Keys(p.workers)); !slices.Equal(got, want) || !slices.Equal(p.ps, want) {
				t.Errorf("workers %v and parameter servers %v, want %v", got, p.ps, want)
			}
			stop()
			synctest.Wait()
			if len(want) == 2 {
				must(t, sessions.Delete(t.Context(), wire.MemberPrefix+"leaves", revisions["leaves"]))
			}
		}
	})
}

// ended returns the record of an ended job, and stores its only snapshot, which has one bad row.
func ended(t *testing.T, b *blob.Bucket, state string) tidemill.Assignment {
	t.Helper()
	schema, err := model.EncodeSchema(predicttest.Schema())
	if err != nil {
		t.Fatal(err)
	}
	a := tidemill.Assignment{Job: "m", Lineage: "1", State: state, Spec: predicttest.Spec("m"), Schema: schema, Cut: tidemill.Cut{10}, Snapshot: 1}
	a.Spec.Shards, a.Spec.Former.ZeroStart = 1, true // the snapshot holds no statistics of labels
	compiled, err := model.Compile(&a.Spec, predicttest.Schema())
	if err != nil {
		t.Fatal(err)
	}
	chain, err := snapshot.ManifestChain(b, a.Job)
	if err == nil {
		err = snapshot.CommitManifest(t.Context(), chain, &snapshot.Manifest{
			Format: snapshot.Format, Job: a.Job, Model: "m", Lineage: a.Lineage, Number: 1, Spec: a.Spec, StreamTopic: "m", Cut: a.Cut, Examples: 9,
			Schema: schema, Layout: compiled.Layout,
			Parts: []snapshot.Part{{Shards: []int{0}, Digests: make([]snapshot.Digest, 1)}}, BadRows: []snapshot.BadRow{{Offset: 3, Cause: tidemill.BadDecode}},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// leads starts a trainer that leads the given jobs. stop ends the trainer and waits for it.
func leads(t *testing.T, cfg Config, jobs ...tidemill.Assignment) (tr *Trainer, stop func()) {
	t.Helper()
	var err error
	cfg.Sessions, err = lease.NewMem(lease.Options{TTL: time.Hour})
	must(t, err)
	cfg.Records, err = lease.NewMem(lease.Options{})
	must(t, err)
	for _, a := range jobs {
		value, err := json.Marshal(&a)
		must(t, err)
		_, err = cfg.Records.Create(t.Context(), wire.JobPrefix+a.Job, value)
		must(t, err)
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	tr = New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = tr.Run(ctx)
	}()
	synctest.Wait()
	return tr, func() {
		cancel()
		<-done
	}
}

// fullStream is a stream that refuses to create topics because it is full.
type fullStream struct{ *mem.Stream }

func (fullStream) Create(_ context.Context, topic string, _ int, _ *arrow.Schema) (source.Topic, error) {
	return nil, fmt.Errorf("create topic %s: %w", topic, tidemill.ErrFull)
}

// An ended job that cannot write its last dead letters does not block the leader, which still notices new members and
// stops on request.
func TestLeadWaitsForNoJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := mem.New(mem.Config{})
		defer stream.Close()
		tr, stop := leads(t, Config{Bucket: b, Source: fullStream{stream}}, ended(t, b, tidemill.JobCancelled))
		if !tr.Busy("m") {
			t.Fatal("nothing is left to do")
		}
		for i := range 3000 {
			id := fmt.Sprint("w", i)
			value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{"worker"}})
			if err == nil {
				_, err = tr.cfg.Sessions.Create(t.Context(), wire.MemberPrefix+id, value)
			}
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if workers := tr.members.eligibleFor("", requiredCapabilities{}).workers; len(workers) != 3000 {
			t.Errorf("the leader knows of %d workers", len(workers))
		}
		r, err := tr.runnerOfJob("m")
		if err != nil {
			t.Fatal(err)
		}
		for range 2 * cap(r.inbox) {
			r.postEvent(t.Context().Done(), core.Event{Kind: core.Due})
		}
		tr.Rest(t.Context())
		stop()
	})
}

// Rest returns when its context ends, even if a job is too far behind to accept an event.
func TestRestEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := New(Config{Logger: slog.New(slog.DiscardHandler)})
		r := newJobRunner(tr, tidemill.Assignment{Job: "m"}, 0)
		tr.runs["m"] = r
		for range cap(r.inbox) {
			r.postEvent(nil, core.Event{Kind: core.Due})
		}
		const patience = 3 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		began := time.Now()
		tr.Rest(ctx)
		if took := time.Since(began); took != patience {
			t.Errorf("it rested for %v, with %v of patience", took, patience)
		}
	})
}

// unwatched is a store of records whose Watch fails.
type unwatched struct {
	lease.Store
	asked int
}

func (u *unwatched) Watch(context.Context, string) (<-chan lease.Entry, error) {
	u.asked++
	return nil, fmt.Errorf("no consumer: %w", tidemill.ErrUnavailable)
}

// A leader that cannot reach the object store hands over to a trainer that can, and stays where none can.
func TestLeaderWithoutTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sessions, err := lease.NewMem(lease.Options{TTL: time.Hour})
		must(t, err)
		records, err := lease.NewMem(lease.Options{})
		must(t, err)
		revisions := map[string]uint64{}
		says := func(id string, unreached ...string) {
			value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{"trainer"}, Unreached: unreached})
			must(t, err)
			if revisions[id] == 0 {
				revisions[id], err = sessions.Create(t.Context(), wire.MemberPrefix+id, value)
			} else {
				revisions[id], err = sessions.Update(t.Context(), wire.MemberPrefix+id, value, revisions[id])
			}
			must(t, err)
			retry.Sleep(t.Context(), time.Second)
		}
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		trainers := map[string]*Trainer{}
		for _, id := range []string{"a", "b"} {
			tr := New(Config{Member: tidemill.Member{ID: id}, Sessions: sessions, Records: records, Logger: slog.New(slog.DiscardHandler)})
			trainers[id] = tr
			running.Go(func() { _ = tr.Run(ctx) })
			says(id)
		}
		leads := func(want, when string) {
			t.Helper()
			for id, tr := range trainers {
				if tr.Leads() != (id == want) {
					t.Fatalf("%s: trainer %s leads: %t", when, id, tr.Leads())
				}
			}
		}
		says("a", "a worker")
		leads("a", "with the store in reach")
		says("a", jobs.StoreNode)
		leads("b", "when a is cut off")
		says("b", jobs.StoreNode)
		leads("b", "when both are cut off")
		says("a")
		leads("a", "when a reaches it again")
	})
}

// A trainer that cannot watch the records gives up leadership, and backs off before it tries again.
func TestElectionsAreRareWhereLeadingFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sessions, err := lease.NewMem(lease.Options{TTL: time.Hour})
		must(t, err)
		records, err := lease.NewMem(lease.Options{})
		must(t, err)
		u := &unwatched{Store: records}
		tr := New(Config{Sessions: sessions, Records: u, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		must(t, tr.Run(ctx))
		if u.asked < 10 || u.asked > 40 {
			t.Errorf("it led %d times within ten minutes", u.asked)
		}
	})
}

// A command that arrives right after a trainer becomes the leader finds the existing jobs.
func TestCommandsFindTheJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memblob.OpenBucket(nil)
		defer b.Close()
		stream := mem.New(mem.Config{})
		defer stream.Close()
		var tr *Trainer
		made, found := make(chan struct{}), make(chan error, 1)
		cfg := Config{Bucket: b, Source: fullStream{stream}} // the full stream leaves the job with remaining work
		cfg.Events.Led = func(leads bool) {
			if !leads {
				return
			}
			go func() {
				<-made
				_, err := tr.awaitRunnerForCommand(t.Context(), "m")
				found <- err
			}()
			retry.Sleep(t.Context(), time.Second) // no job is taken over while this callback blocks
		}
		leader, stop := leads(t, cfg, ended(t, b, tidemill.JobCancelled))
		defer stop()
		tr = leader
		close(made)
		if err := <-found; err != nil {
			t.Error(err)
		}
	})
}

// A renewed lease does not count as a change of members. Otherwise every job would re-read the member list each second.
func TestRenewedLeasesAreNoNews(t *testing.T) {
	tr := New(Config{Logger: slog.New(slog.DiscardHandler)})
	entry := func(slots int) lease.Entry {
		value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: "a"}, Roles: []string{"worker"}, Slots: slots, Profiles: []string{"x"}})
		must(t, err)
		return lease.Entry{Key: wire.MemberPrefix + "a", Value: value}
	}
	gone := lease.Entry{Key: wire.MemberPrefix + "a", Deleted: true}
	for i, c := range []struct {
		e    lease.Entry
		news bool
	}{{entry(1), true}, {entry(1), false}, {entry(2), true}, {entry(2), false}, {gone, true}, {gone, false}, {entry(2), true}} {
		if got := tr.members.applyLeaseChange(c.e); got != c.news {
			t.Errorf("entry %d is news: %v", i, got)
		}
	}
}

// Jobs that require the same capabilities share one pool of eligible members, until a member joins, leaves or changes.
func TestPoolsAreShared(t *testing.T) {
	m := New(Config{Logger: slog.New(slog.DiscardHandler)}).members
	set := func(id string, leaving bool) {
		value, err := json.Marshal(wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{"worker", "ps"}, Leaving: leaving})
		must(t, err)
		m.applyLeaseChange(lease.Entry{Key: wire.MemberPrefix + id, Value: value})
	}
	var last *eligibleMembers
	for _, c := range []struct {
		what   string
		change func()
		same   bool
		want   []string
	}{
		{"two join", func() { set("a", false); set("b", false) }, false, []string{"a", "b"}},
		{"one renews its lease", func() { set("a", false) }, true, []string{"a", "b"}},
		{"one is leaving", func() { set("a", true) }, false, []string{"b"}},
		{"one goes", func() { m.applyLeaseChange(lease.Entry{Key: wire.MemberPrefix + "b", Deleted: true}) }, false, nil},
	} {
		c.change()
		p := m.eligibleFor("leader", requiredCapabilities{})
		if workers := slices.Sorted(maps.Keys(p.workers)); (p == last) != c.same || !slices.Equal(workers, c.want) || !slices.Equal(p.ps, c.want) {
			t.Errorf("%s: workers %v, servers %v, the same pool: %v", c.what, workers, p.ps, p == last)
		}
		if gpus := m.eligibleFor("leader", requiredCapabilities{gpus: true, only: true}); len(gpus.workers) > 0 {
			t.Errorf("%s: a job that needs GPUs gets %v", c.what, gpus.workers)
		}
		last = p
	}
}

// Leadership passes on if the leader is cut off from all members of a role, whichever side reports it. It passes only
// to a trainer that is not cut off.
func TestSuccessor(t *testing.T) {
	for _, c := range []struct {
		what      string
		unreached map[string][]string
		want      string
	}{
		{"one server of two", map[string][]string{"a": {"p1"}}, ""},
		{"all servers", map[string][]string{"a": {"p1", "p2"}}, "b"},
		{"all servers, from both trainers", map[string][]string{"a": {"p1", "p2"}, "b": {"p1", "p2"}}, ""},
		{"one worker of two", map[string][]string{"w1": {"a"}}, ""},
		{"all workers", map[string][]string{"w1": {"a"}, "w2": {"a"}}, "b"},
		{"all workers, and the other from the store", map[string][]string{"w1": {"a"}, "w2": {"a"}, "b": {jobs.StoreNode}}, ""},
		{"only the workers from the servers", map[string][]string{"w1": {"p1", "p2"}, "w2": {"p1", "p2"}}, ""},
	} {
		m := New(Config{Logger: slog.New(slog.DiscardHandler)}).members
		for id, role := range map[string]string{"a": "trainer", "b": "trainer", "p1": "ps", "p2": "ps", "w1": "worker", "w2": "worker"} {
			m.all[id] = wire.Session{Member: tidemill.Member{ID: id}, Roles: []string{role}, Unreached: c.unreached[id]}
		}
		if got, _ := m.betterLeader("a"); got != c.want {
			t.Errorf("cut off from %s: the successor is %q, want %q", c.what, got, c.want)
		}
		m.all["leaves"] = wire.Session{Roles: []string{"ps", "worker"}, Leaving: true}
		if got, _ := m.betterLeader("a"); got != c.want {
			t.Errorf("cut off from %s, but not from a node that leaves: the successor is %q, want %q", c.what, got, c.want)
		}
	}
}

// A member of another release would train by other rules, so it gets no work.
func TestMembersOfOtherReleasesGetNoWork(t *testing.T) {
	m := &members{speaks: tidemill.Protocols{Min: 1, Max: 2}, all: map[string]wire.Session{}}
	for id, p := range map[string]tidemill.Protocols{"older": {Min: 1, Max: 1}, "same": {Min: 2, Max: 2}, "newer": {Min: 2, Max: 3}} {
		value, err := json.Marshal(wire.Session{Protocols: p, Member: tidemill.Member{ID: id}, Roles: []string{"worker", "ps"}})
		must(t, err)
		m.applyLeaseChange(lease.Entry{Key: wire.MemberPrefix + id, Value: value})
	}
	p, want := m.eligibleFor("leader", requiredCapabilitiesOf(&tidemill.Spec{})), []string{"same"}
	if workers := slices.Sorted(maps.Keys(p.workers)); !slices.Equal(workers, want) || !slices.Equal(p.ps, want) {
		t.Errorf("workers %v and servers %v, want %v", workers, p.ps, want)
	}
}
