package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/timetext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// builtIn is the earliest plausible time. A clock that shows an earlier time is wrong.
var builtIn = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// skew is the difference between two machines' clocks above which doctor warns. Correctness does not depend on
// synchronized clocks, but recorded times would mislead readers.
const skew = 2 * time.Second

// checkCluster connects to a node, and checks the cluster's leader, members and jobs.
func (e *checker) checkCluster(ctx context.Context) {
	addr := e.cfg.RPC
	switch {
	case addr != "":
	case e.running && e.known:
		addr = e.info.RPC
	default:
		e.addFinding("node", Warn, "no node runs in this data directory", "start one with `tidemill start`, or name one with --server")
		return
	}
	conn, err := e.cfg.Dial(addr)
	if err != nil {
		e.addFinding("node", Fail, "cannot connect: %v", "check --server and the certificates", err)
		return
	}
	defer conn.Close()
	api := control.NewClient(conn, "doctor")
	all, err := withTimeout(ctx, api.List)
	switch {
	case err == nil:
	case errors.Is(err, tidemill.ErrNotReady):
		e.addFinding("node", OK, "answers", "")
		e.addFinding("leader", Fail, "no trainer leads: %v", "wait a few seconds; if that does not help, start a node with role trainer", err)
		return
	case errors.Is(err, tidemill.ErrDenied) && e.isAdmin():
		e.addFinding("node", Warn, "it answers, but with certificates only a node with role trainer shows the cluster", "give --server of such a node")
		return
	case errors.Is(err, tidemill.ErrDenied):
		e.addFinding("node", Warn, "it answers, but shows the cluster only to certificates with the role admin", "give such a certificate with --tls-cert and --tls-key")
		return
	case rpc.IsUnresponsive(err) && conn.GetState() != connectivity.Ready:
		e.addFinding("node", Fail, "it accepts connections, but does not answer in time", rpc.UnresponsiveAdvice)
		return
	case conn.GetState() != connectivity.Ready:
		e.addFinding("node", Fail, "no answer: %v", "check that it runs, its address (--server) and the certificates (--tls-ca)", err)
		return
	case errors.Is(err, context.DeadlineExceeded):
		e.addFinding("node", OK, "answers", "")
		e.addFinding("jobs", Fail, "the list of jobs took more than %v", "check the load of the leading trainer, the stream and the object store; `tidemill jobs` waits longer", requestTimeout)
		return
	default:
		e.addFinding("node", OK, "answers", "")
		e.addFinding("jobs", Fail, "the jobs cannot be listed: %v", "check the stream, the object store and the log of the leading trainer", err)
		return
	}
	e.addFinding("node", OK, "answers", "")
	e.addFinding("leader", OK, "a trainer leads", "")
	members, err := withTimeout(ctx, api.Members)
	if err != nil {
		e.addFinding("members", Warn, "cannot list the members: %v", "check whether the nodes run another release", err)
		return
	}
	e.checkRoles(members)
	e.checkConnectivity(members)
	for _, j := range all {
		// Fetch each running job separately, because only Get checks its snapshots for gaps; List does not.
		if !tidemill.JobOver(j.State) {
			if whole, err := withTimeout(ctx, func(ctx context.Context) (jobs.Status, error) { return api.Get(ctx, j.Job) }); err == nil {
				j = whole
			}
		}
		e.checkJob(&j)
	}
}

// fetchNodeMetrics requests /metrics from the node in the data directory. The response's Date header has the node's time.
func (e *checker) fetchNodeMetrics(ctx context.Context, method string) (*http.Response, error) {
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

// withTimeout calls f with the time limit requestTimeout.
func withTimeout[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return f(ctx)
}

// checkRoles verifies that the cluster has a node for every role.
func (e *checker) checkRoles(members []wire.Session) {
	var roles []string
	for _, m := range members {
		roles = append(roles, m.Roles...)
	}
	nodes := fmt.Sprintf("%d nodes", len(members))
	if len(members) == 1 {
		nodes = "1 node"
	}
	var lacking []string
	for _, r := range []string{"worker", "ps", "serving"} {
		if !slices.Contains(roles, r) {
			lacking = append(lacking, r)
		}
	}
	if len(lacking) > 0 {
		e.addFinding("members", Warn, "%s, none with role %s", "start a node with that role", nodes, strings.Join(lacking, " or "))
	} else {
		e.addFinding("members", OK, "%s, all roles present", "", nodes)
	}
	if mixed := jobrecord.DescribeMixedReleases(members); mixed != "" {
		e.addFinding("releases", Warn, "%s", "finish the upgrade: restart the older nodes with the newer program", mixed)
	}
}

// checkConnectivity adds a finding for the pairs of members that cannot connect to each other.
func (e *checker) checkConnectivity(members []wire.Session) {
	for _, b := range jobrecord.UnreachableMemberPairs(members) {
		if b.To == jobs.StoreNode {
			e.addFinding("network", Warn, "node %s (%s) cannot connect to the node that hosts the object store", "open its RPC port between the two machines; the first node's log has the address", b.From, b.FromAddr)
			continue
		}
		e.addFinding("network", Warn, "node %s (%s) cannot connect to node %s at %s", "open that port between the two machines; check firewalls, routes and --advertise", b.From, b.FromAddr, b.To, b.ToAddr)
	}
}

// checkJob reports the problems of a job or pipe.
func (e *checker) checkJob(j *jobs.Status) {
	check := "job " + j.Job
	problems := j.Problems
	if len(problems) == 0 {
		e.addFinding(check, OK, "%s", "", j.State)
	}
	for _, p := range problems {
		status := Warn
		if p.Severity == jobs.SeverityError {
			status = Fail
		}
		e.addFinding(check, status, "%s", p.Remedy, p.What)
	}
}

// checkClock verifies that this machine's time is plausible, and compares it with the node's time if the node answers.
func (e *checker) checkClock(ctx context.Context) {
	now := e.cfg.Now()
	if now.Before(builtIn) {
		e.addFinding("clock", Fail, "the time is %s, which is in the past", "set the clock, and synchronize it with NTP", timetext.Format(now))
		return
	}
	if !e.running || e.info.HTTP == "" {
		e.addFinding("clock", OK, "%s", "", timetext.Format(now))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := e.fetchNodeMetrics(ctx, http.MethodHead)
	if err != nil {
		e.addFinding("clock", OK, "%s; the node's clock could not be read", "", timetext.Format(now))
		return
	}
	resp.Body.Close()
	e.checkNodeCertificate(resp.TLS)
	at, err := http.ParseTime(resp.Header.Get("Date"))
	if off := clockOffset(now, e.cfg.Now(), at); err == nil && off.Abs() > skew+time.Second { // the header has a resolution of one second
		e.addFinding("clock", Warn, "differs from the node's clock by %v", "synchronize the clocks with NTP", off.Round(time.Second))
		return
	}
	e.addFinding("clock", OK, "%s, in agreement with the node", "", timetext.Format(now))
}

// clockOffset returns the least time by which this machine's clock is ahead of a node's. The node has read the time at between the
// moments when a request was sent and its answer was received, so a slow answer is no offset.
func clockOffset(sent, received, at time.Time) time.Duration {
	switch {
	case at.Before(sent):
		return sent.Sub(at)
	case at.After(received):
		return received.Sub(at)
	}
	return 0
}
