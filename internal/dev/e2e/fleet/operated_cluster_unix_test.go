//go:build unix

package fleet

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// An operatedCluster has one process for each role, each with the certificate of that role alone. Its replica admits a token.
type operatedCluster struct {
	*fleet
	client *http.Client
	token  string
}

// newOperatedCluster returns a cluster that has not been started.
func newOperatedCluster(t *testing.T) *operatedCluster {
	c := &operatedCluster{fleet: newFleet(t)}
	c.makeCertificates()
	c.client = c.httpsClient(rpc.RoleClient)
	c.commandNode = "trainer"
	access := filepath.Join(c.dir, "access.jsonl")
	out, err := c.bin.Run(t.Context(), "token", "shop", "--may", "predict,read,watch", "--topics", "*", "--access", access, "--json")
	c.must(err)
	var made struct{ Token string }
	c.must(json.Unmarshal(out, &made))
	c.token = made.Token
	c.flags = map[string][]string{"serving": {"--access", access}, "stream": {"--lease", "30s"}} // the machine may be busy
	return c
}

func (c *operatedCluster) startRoles() {
	for _, role := range []string{"stream", "trainer", "ps", "worker", "serving"} {
		c.start(role, role)
	}
}

func (c *operatedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// eventually repeats a check until it succeeds.
func (c *operatedCluster) eventually(check func() error) {
	c.t.Helper()
	end := time.Now().Add(waitTimeout)
	for err := check(); err != nil; err = check() {
		if time.Now().After(end) {
			c.t.Fatal(err)
		}
		retry.Sleep(c.t.Context(), 300*time.Millisecond)
	}
}

// asAdmin completes a command line, so that it is sent to the trainer with the certificate admin.
func (c *operatedCluster) asAdmin(args ...string) []string {
	return append(append(args, "--data-dir", c.dataDir("trainer")), c.certFlags(rpc.RoleAdmin)...)
}

// command runs a command that must succeed.
func (c *operatedCluster) command(args ...string) {
	c.t.Helper()
	c.must(c.runJSON(nil, c.asAdmin(args...)...))
}

// produceDays appends the rows of some days to all topics, unless the topics have them already.
func (c *operatedCluster) produceDays(first, end int) {
	for _, topic := range operatedTopics {
		c.command("produce", topic, writeText(c.t, "rows.csv", operatedCSV(topic, first, end)), "--id", fmt.Sprint("day", first))
	}
}

// askReplica sends a request with the token, as POST if it has a body. stale is true if the answer has that header.
func (c *operatedCluster) askReplica(path, body string) (answer string, stale bool, err error) {
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, "https://"+c.nodes["serving"].Info().HTTP+path, strings.NewReader(body))
	c.must(err)
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.client.Do(req)
	if err != nil {
		return "", false, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, resp.Status, text)
	}
	return string(text), resp.Header.Get("Tidemill-Stale") != "", err
}

// predict returns the answer for each row, as JSON, from the version that has the label "early".
func (c *operatedCluster) predict(model string, rows ...string) (answers []string, stale bool, err error) {
	text, stale, err := c.askReplica("/v1/models/"+model+"/labels/early:predict", `{"instances":[`+strings.Join(rows, ",")+`]}`)
	if err != nil {
		return nil, false, err
	}
	var all struct{ Predictions []json.RawMessage }
	c.must(json.Unmarshal([]byte(text), &all))
	for _, p := range all.Predictions {
		answers = append(answers, string(p))
	}
	return answers, stale, nil
}

// purge deletes all but the last append of a topic behind the cluster's back, as an age limit of NATS does.
func (c *operatedCluster) purge(topic string) {
	config, err := c.security(rpc.RoleAdmin).ClientTLS()
	c.must(err)
	nc, err := broker.Dial(c.t.Context(), c.streamURL(), broker.DialConfig{TLS: config})
	c.must(err)
	defer nc.Close()
	_, err = nc.Request("$JS.API.STREAM.PURGE."+nats.StreamName(topic, 0), []byte(`{"keep":1}`), waitTimeout)
	c.must(err)
}

// checkCommands runs the commands that need the jobs, the store, the stream or a replica together.
func (c *operatedCluster) checkCommands() {
	dir, replica := c.t.TempDir(), c.nodes["serving"].Info().GRPC
	c.t.Setenv("TIDEMILL_TOKEN", c.token)
	for k := range operatedJobs {
		c.command("rebuild", k.Name)
		c.command("export", k.Name, filepath.Join(dir, k.Name+".tidemill"))
	}
	c.command("report", "classify", "--html", filepath.Join(dir, "report.html"))
	c.command("features", writeText(c.t, "job.sql", "CREATE MODEL m AS SELECT amount, returned AS label FROM orders"), "orders",
		"--output", filepath.Join(dir, "features.csv"))
	c.command("backtest", "classify")
	c.command("evaluate", "classify@early", "classify.rows", "--serving", replica)
	c.command("explain", "classify", "--row", "user=u1,amount=5", "--serving", replica)
}
