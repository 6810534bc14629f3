package bench

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// The stream node's machine is permanently lost while rows are being produced and trained. The rows are in a NATS
// cluster of three servers. The models are in an S3 bucket, or in a directory if no S3 server is configured. The other
// nodes continue without it, even after all but the replicas are killed and restarted. Each row is counted once, new
// versions appear, and every request is answered.
func TestTheStreamsMachineIsLost(t *testing.T) {
	if os.Getenv("TIDEMILL_TEST_S3") == "" { // with an S3 server, the test also runs outside long mode
		testrun.SkipUnlessLong(t, "it builds the program and starts a cluster of processes")
	}
	dir := t.TempDir()
	store, build := "file://"+filepath.ToSlash(t.TempDir()), []string{"build", "-o", filepath.Join(dir, "tidemill")}
	if s3 := os.Getenv("TIDEMILL_TEST_S3"); s3 != "" { // ".ci/run stores" starts an S3 server
		store, build = "s3://chaos?endpoint="+s3, append(build, "-tags", "cloud,disable_grpc_modules")
	}
	if out, err := exec.CommandContext(t.Context(), "go", append(build, "github.com/tidemill/tidemill/cmd/tidemill")...).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	servers := brokertest.Start(t, 3, "")

	var before int64 // number of the last snapshot before the loss
	cfg := ChaosConfig{
		Binary: filepath.Join(dir, "tidemill"), Dir: filepath.Join(dir, "run"), Seed: 8, Lasts: 12 * time.Second, Rate: 200, Store: store, Stream: servers.URL(""),
		Patient: 10 * time.Minute, Events: func(e Event) { t.Logf("%7.2f s  %s", e.At.Seconds(), e.Text) },
	}
	res, err := runChaosWithInjector(t.Context(), cfg, func(c *chaosRun, ctx context.Context, prog *progressTracker) {
		trained := func(part int) {
			t.Helper()
			err := prog.waitUntil(ctx, "rows to be trained", func(_ tidemill.Assignment, rows int64) bool { return rows >= int64(c.rows/10*part) })
			if err != nil {
				t.Error(err)
			}
		}
		trained(3)
		for before == 0 && retry.Sleep(ctx, 100*time.Millisecond) {
			var st jobs.Status
			if out, err := c.fleet.runCommand(ctx, "job", countsJob, "--server", c.fleet.addressForCommands()); err == nil && json.Unmarshal(out, &st) == nil {
				before = st.Snapshot
			}
		}
		c.injectFault(ctx, fault{role: node.RoleStream, kind: faultLose}, c.fleet.nodes[0], prog)
		trained(6)
		if !c.reserveNonReplicasForFault() {
			t.Error("somebody is still being hit")
		}
		c.killAndRestartNonReplicas(ctx, fault{kind: faultAll}, prog)
		trained(8)
	})
	if err != nil {
		t.Fatal(err)
	}
	if !res.Passed() || res.RequestsFailed > 0 || before == 0 || int64(res.Snapshots) <= before {
		t.Errorf("%d snapshots before the loss; %+v", before, res)
	}
}
