package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/timetext"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
)

// builtIn is a moment that no right clock is before.
var builtIn = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// skew is how far two clocks may be apart before it is worth a word. Nothing is decided by
// comparing clocks of two machines; times in records would only mislead people.
const skew = 2 * time.Second

// cluster asks a node for its leader, members and jobs.
func (e *exam) cluster(ctx context.Context) {
	addr := e.cfg.RPC
	switch {
	case addr != "":
	case e.running && e.known:
		addr = e.info.RPC
	default:
		e.note("node", Warn, "none runs in this data directory", "start one with `tidemill start`, or name one with --server")
		return
	}
	conn, err := e.cfg.Dial(addr)
	if err != nil {
		e.note("node", Fail, "it cannot be dialled: %v", "check --server and the certificates", err)
		return
	}
	defer conn.Close()
	api := api.NewClient(conn, "doctor")
	all, err := ask(ctx, api.List)
	switch {
	case err == nil:
	case errors.Is(err, tidemill.ErrNotReady):
		e.note("node", OK, "answers", "")
		e.note("leader", Fail, "there is none: %v", "wait a few seconds; if it stays so, start a node with role trainer", err)
		return
	case errors.Is(err, tidemill.ErrDenied):
		e.note("node", Warn, "it answers, and shows the cluster only to certificates with the role admin", "give one to look further: --tls-cert, --tls-key")
		return
	default:
		e.note("node", Fail, "no answer: %v", "check that it runs, its address (--server) and the certificates (--tls-ca)", err)
		return
	}
	e.note("node", OK, "answers", "")
	e.note("leader", OK, "a trainer leads", "")
	members, err := ask(ctx, api.Members)
	if err != nil {
		e.note("members", Warn, "they are not known: %v", "the nodes may be of another version", err)
		return
	}
	e.members(members)
	e.reach(members)
	for _, j := range all {
		// The list does not search the snapshots of a running job for gaps.
		if !tidemill.JobOver(j.State) {
			if whole, err := ask(ctx, func(ctx context.Context) (jobs.Status, error) { return api.Get(ctx, j.Job) }); err == nil {
				j = whole
			}
		}
		e.job(j, members)
	}
}

// ask asks the node in the data directory for its metrics; the answer's head says its time.
func (e *exam) ask(ctx context.Context, method string) (*http.Response, error) {
	transport, scheme := &http.Transport{DisableKeepAlives: true}, "http"
	if e.cfg.Security.TLS() {
		config, err := e.cfg.Security.ClientTLS()
		if err != nil {
			return nil, err
		}
		if transport.TLSClientConfig, err = config(); err != nil {
			return nil, err
		}
		scheme = "https"
	}
	req, err := http.NewRequestWithContext(ctx, method, scheme+"://"+e.info.HTTP+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	return transport.RoundTrip(req)
}

// ask calls f, for as long as an answer may take.
func ask[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return f(ctx)
}

// members checks that every role is there.
func (e *exam) members(members []wire.Session) {
	var roles []string
	for _, m := range members {
		roles = append(roles, m.Roles...)
	}
	var lacking []string
	for _, r := range []string{"worker", "ps", "serving"} {
		if !slices.Contains(roles, r) {
			lacking = append(lacking, r)
		}
	}
	if len(lacking) > 0 {
		e.note("members", Warn, "%d processes, none with role %s", "start a node with it", len(members), strings.Join(lacking, " or "))
		return
	}
	if spoken := protocols(members); len(spoken) > 1 {
		e.note("members", Warn, "%d processes, every role is there; they speak protocol versions %s", "finish the upgrade: restart the older ones with the newer program", len(members), strings.Join(spoken, " and "))
		return
	}
	e.note("members", OK, "%d processes, every role is there", "", len(members))
}

// reach names the members that cannot call each other.
func (e *exam) reach(members []wire.Session) {
	for _, b := range jobrecord.Blocked(members) {
		if b.To == wire.StoreNode {
			e.note("network", Warn, "node %s (%s) cannot connect to the node that carries the object store", "open its RPC port between the two machines; the log of the first one has the address", b.From, b.FromAddr)
			continue
		}
		e.note("network", Warn, "node %s (%s) cannot connect to node %s at %s", "open that port between the two machines: a firewall, a route or --advertise is in the way", b.From, b.FromAddr, b.To, b.ToAddr)
	}
}

// protocols lists the different ranges of protocol versions that members speak.
func protocols(members []wire.Session) []string {
	var out []string
	for _, m := range members {
		if s := m.Protocols.String(); m.Protocols.Known() && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	slices.Sort(out)
	return out
}

// job checks that the owners of a job's partitions and shards are alive.
func (e *exam) job(j jobs.Status, members []wire.Session) {
	check := "job " + j.Job
	alive := func(id string) bool {
		return slices.ContainsFunc(members, func(m wire.Session) bool { return m.ID == id })
	}
	if j.Trouble != "" && j.Reason == "" {
		e.note(check, Fail, "%s", "see what of it is intact with: tidemill inspect DATA-DIR --verify", j.Trouble)
		return
	}
	switch j.State {
	case tidemill.JobFailed:
		e.note(check, Fail, "failed: %s", fmt.Sprintf("remove the cause, then continue from the last snapshot with: tidemill job %s resume", j.Job), j.Reason)
		return
	case tidemill.JobPaused:
		e.note(check, Warn, "paused: %s", fmt.Sprintf("go on with: tidemill job %s resume", j.Job), j.Reason)
		return
	case tidemill.JobRunning:
	default:
		e.note(check, OK, "%s", "", j.State)
		return
	}
	var gone []string
	for p, id := range j.Partitions {
		if !alive(id) {
			gone = append(gone, fmt.Sprintf("partition %d (%s)", p, id))
		}
	}
	for id, n := range j.Shards {
		if !alive(id) {
			gone = append(gone, fmt.Sprintf("%d shards (%s)", n, id))
		}
	}
	slices.Sort(gone)
	if len(gone) > 0 {
		e.note(check, Warn, "owners are gone: %s", "they are placed again within seconds; if it stays so, start nodes with roles worker and ps", strings.Join(gone, ", "))
		return
	}
	if j.Waits != "" {
		e.note(check, Warn, "waits for %s", "the logs of these nodes say what they cannot reach", j.Waits)
		return
	}
	e.note(check, OK, "running; all owners are alive", "")
}

// clock checks the time of this machine, and against the node's when that answers.
func (e *exam) clock(ctx context.Context) {
	now := e.cfg.Now()
	if now.Before(builtIn) {
		e.note("clock", Fail, "it says %s", "set it, and keep it right with NTP", timetext.Format(now))
		return
	}
	if !e.running || e.info.HTTP == "" {
		e.note("clock", OK, "%s", "", timetext.Format(now))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := e.ask(ctx, http.MethodHead)
	if err != nil {
		e.note("clock", OK, "%s; the node's could not be compared", "", timetext.Format(now))
		return
	}
	resp.Body.Close()
	// The header has whole seconds.
	if at, err := http.ParseTime(resp.Header.Get("Date")); err == nil && now.Sub(at).Abs() > skew+time.Second {
		e.note("clock", Warn, "%v away from the node's", "keep clocks right with NTP", now.Sub(at).Round(time.Second))
		return
	}
	e.note("clock", OK, "%s, as the node's", "", timetext.Format(now))
}
