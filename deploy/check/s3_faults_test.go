package check

import (
	"encoding/json"
	"fmt"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// claimOfDamage matches a line that reports damage or advises a rollback.
var claimOfDamage = regexp.MustCompile(`(?i).*(damaged|corrupt|tidemill rollback).*`)

type jobStatus struct {
	State, Digest      string
	Examples, Champion int64
	Generation         int64
	Problems           []struct{ Severity, What string }
}

func (c cli) status(job string) (st jobStatus, err error) {
	out, err := c("", "job", job, "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &st)
	}
	return st, err
}

// await waits until the status of the job clicks satisfies ok, and returns it.
func (c cli) await(t *testing.T, ok func(jobStatus) bool) (st jobStatus) {
	t.Helper()
	eventually(t, func() (err error) {
		if st, err = c.status("clicks"); err == nil && !ok(st) {
			err = fmt.Errorf("the job's status is %+v", st)
		}
		return err
	})
	return st
}

// withoutClaimsOfDamage returns a cli that fails the test if a command reports damage.
func (c cli) withoutClaimsOfDamage(t *testing.T) cli {
	return func(stdin string, args ...string) (string, error) {
		out, err := c(stdin, args...)
		if claim := claimOfDamage.FindString(fmt.Sprintln(out, err)); claim != "" {
			t.Errorf("tidemill %v: %s", args, claim)
		}
		return out, err
	}
}

// testFaultyBucket trains, serves, backs up and restores behind a proxy that cuts and stalls connections and answers 503. The
// bucket also goes down, and the node is killed, during training. The model must equal that of a node without faults, which
// proves that every row was trained once.
func testFaultyBucket(t *testing.T, n *network, endpoint string) {
	const rows = 2000
	calm := newBucketNode(t, n, "calm", bucketURL(endpoint, "calm"))
	startNode(t, calm)
	in(calm).produce(t, "clicks")
	in(calm).train(t, "clicks")
	want := in(calm).await(t, func(st jobStatus) bool { return st.Examples == rows })
	calm.stop(syscall.SIGTERM)
	checkLedger := func(c cli) {
		t.Helper()
		got := c.await(t, func(st jobStatus) bool { return st.State == "failed" || st.State == "finished" && st.Champion > 0 })
		if got.State != "finished" || got.Examples != rows || got.Digest != want.Digest {
			t.Fatalf("the job ended as %+v, and without faults as %+v", got, want)
		}
		t.Logf("%+v", got)
	}
	stop := func(c *container) {
		t.Helper()
		c.stop(syscall.SIGTERM)
		if claim := claimOfDamage.FindString(read(t, c.log)); claim != "" {
			t.Errorf("log of %s: %s", c.name, claim)
		}
	}

	proxy := startFaultyProxy(t, endpoint)
	store, restored, backup := bucketURL(proxy.url, "faulty"), bucketURL(proxy.url, "restored"), bucketURL(proxy.url, "faulty-backup")
	first := newBucketNode(t, n, "faulty", store)
	address, tm := startNode(t, first), in(first).withoutClaimsOfDamage(t)
	tm.produce(t, "clicks")
	awaitLong := proxy.planOutage(t, "/snapshot/000000004/manifest.json", 40*time.Second) // outlasts the retries of a request
	awaitShort := proxy.planOutage(t, "/snapshot/000000007/manifest.json", 3*time.Second)
	tm.must(t, read(t, "../../examples/clicks/job.yaml"), "submit", "/dev/stdin", "--until-end")
	awaitLong()
	tm("", "jobs", "--json") // the command may fail, but must not report damage
	awaitShort()
	first.signal(syscall.SIGKILL)
	checkLedger(tm)
	tm.must(t, "", "job", "clicks", "wait", "--timeout", patience.String())
	eventually(t, func() error {
		_, err := tm("", "doctor")
		return err
	})
	tm.must(t, "", "backup", backup, "--store", store)
	// Restart the node, so that its replica has loaded the last published version.
	stop(first)
	startNode(t, first)
	answer := predict(t, address, "clicks")
	stop(first)

	second := newBucketNode(t, n, "restored", restored)
	tm = in(second).withoutClaimsOfDamage(t)
	tm.must(t, "", "backups", backup, "--verify")
	tm.must(t, "", "restore", backup, "--store", restored)
	if got := predict(t, startNode(t, second), "clicks"); got != answer {
		t.Errorf("the restored model predicts %s, and the original %s", got, answer)
	}
	checkLedger(tm)
	stop(second)
	proxy.checkEveryFaultOccurred(t)
}
