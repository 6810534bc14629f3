package check

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// bucketKey holds the S3 credentials that the tests of package cloudblob use.
var bucketKey = []string{"AWS_ACCESS_KEY_ID=k", "AWS_SECRET_ACCESS_KEY=s"}

// get requests a URL and returns an error unless the response has the given status. Like the kubelet's probes, it does
// not verify certificates.
func get(url string, status int) error {
	_, err := request(http.MethodGet, url, "", status)
	return err
}

func request(method, url, body string, status int) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != status {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, text)
	}
	return string(text), err
}

// startBucket runs deploy/ha/bucket.sh and returns its container and endpoint.
func startBucket(t *testing.T, n *network) (*container, string) {
	t.Helper()
	c := &container{
		name: "s3", ip: n.address(t), programs: []string{"weed"}, args: []string{"sh", "-c", read(t, "../ha/bucket.sh")},
		env:    append([]string{"BUCKET_DIR=/data", "BUCKET_LISTEN=0.0.0.0:9000"}, bucketKey...),
		mounts: []mount{{from: t.TempDir(), to: "/data"}, {from: t.TempDir(), to: "/tmp"}},
	}
	c.start(t)
	endpoint := "http://" + net.JoinHostPort(c.ip, "9000")
	eventually(t, func() error { return get(endpoint+"/healthz", http.StatusOK) })
	return c, endpoint
}

// cli runs a command of tidemill with the given standard input.
type cli func(stdin string, args ...string) (string, error)

// in returns a function that runs tidemill commands in a container. The given flags are appended to each command.
func in(c *container, flags ...string) cli {
	return func(stdin string, args ...string) (string, error) {
		cmd := c.command(append(append([]string{"tidemill"}, args...), flags...)...)
		cmd.Stdin = strings.NewReader(stdin)
		return output(cmd)
	}
}

func (c cli) must(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	out, err := c(stdin, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// produce appends the rows of examples/clicks to a topic.
func (c cli) produce(t *testing.T, topic string) {
	t.Helper()
	c.must(t, read(t, "../../examples/clicks/clicks.csv"), "produce", topic, "-", "--id", topic, "--format", "csv")
}

// train runs the job of examples/clicks to its end on the topic clicks, under the given model name.
func (c cli) train(t *testing.T, model string) {
	t.Helper()
	job := strings.Replace(read(t, "../../examples/clicks/job.yaml"), "model: clicks", "model: "+model, 1)
	c.must(t, job, "submit", "/dev/stdin", "--until-end")
	c.must(t, "", "job", model, "wait", "--state", "finished", "--champion", "1", "--timeout", patience.String())
}

// predict waits until a trained version answers at an HTTP address, and returns its prediction for one row.
func predict(t *testing.T, url, model string) string {
	t.Helper()
	var answer string
	eventually(t, func() (err error) {
		answer, err = request(http.MethodPost, url+"/v1/models/"+model+":predict",
			`{"instances": [{"user": "u31", "item": "i02", "category": "music", "device": "phone", "hour": 7}]}`, http.StatusOK)
		return err
	})
	return answer
}

func bucketURL(endpoint, prefix string) string {
	return "s3://models/" + prefix + "?endpoint=" + endpoint
}

// newBucketNode returns a container for a node that keeps its models at the URL store.
func newBucketNode(t *testing.T, n *network, name, store string) *container {
	t.Helper()
	return &container{
		name: name, ip: n.address(t), programs: []string{"tidemill"},
		env:    append([]string{"TIDEMILL_DATA_DIR=/data", "AWS_EC2_METADATA_DISABLED=true"}, bucketKey...),
		args:   []string{"tidemill", "start", "--listen", "0.0.0.0", "--advertise", "127.0.0.1", "--insecure", "--store", store},
		mounts: []mount{{from: t.TempDir(), to: "/data"}, {from: t.TempDir(), to: "/tmp"}},
	}
}

// startNode starts a node, waits until it is ready, and returns its HTTP address.
func startNode(t *testing.T, c *container) string {
	t.Helper()
	c.start(t)
	address := "http://" + net.JoinHostPort(c.ip, "8501")
	eventually(t, func() error { return get(address+"/v2/health/ready", http.StatusOK) })
	return address
}

// TestS3 runs the store's conformance suite on the bundled S3 server. Then it trains with models in that server, backs up to it,
// kills the server, and restores. It does the same behind a proxy that injects faults.
func TestS3(t *testing.T) {
	n := newNetwork(t)
	bucket, endpoint := startBucket(t, n)

	t.Run("access", func(t *testing.T) {
		if err := get(endpoint+"/models", http.StatusForbidden); err != nil {
			t.Errorf("a request without a key: %v", err)
		}
		for _, port := range []string{"8080", "8888", "9333", "18080", "18888", "19333"} {
			if conn, err := net.Dial("tcp", net.JoinHostPort(bucket.ip, port)); err == nil {
				conn.Close()
				t.Errorf("port %s, which has no password, is open to other machines", port)
			}
		}
	})

	t.Run("conformance", func(t *testing.T) {
		cmd := exec.Command("cloudblob.test", "-test.v", "-test.run", "^(TestStore|TestFaults|TestRightsAreLost)$/^s3$", "-rapid.checks=20", "-rapid.nofailfile")
		cmd.Env = append(os.Environ(), "TIDEMILL_TEST_S3="+endpoint, "TIDEMILL_TEST_S3_TREE=1")
		if out, err := output(cmd); err != nil || !strings.Contains(out, "--- PASS: TestStore/s3") {
			t.Errorf("the suite did not pass: %v", err)
		}
	})

	t.Run("folder", func(t *testing.T) {
		cmd := exec.Command("input.test", "-test.v", "-test.run", "^TestFolderOnAnS3Server$")
		cmd.Env = append(os.Environ(), "TIDEMILL_TEST_S3="+endpoint, "TIDEMILL_TEST_S3_BUCKET=models")
		if out, err := output(cmd); err != nil || !strings.Contains(out, "--- PASS: TestFolderOnAnS3Server") {
			t.Errorf("the folder was not read: %v", err)
		}
	})

	t.Run("faults", func(t *testing.T) { testFaultyBucket(t, n, endpoint) })

	t.Run("backup", func(t *testing.T) {
		url := func(prefix string) string { return bucketURL(endpoint, prefix) }
		first := newBucketNode(t, n, "first", url("first"))
		address := startNode(t, first)
		in(first).produce(t, "clicks")
		in(first).train(t, "clicks")
		in(first).must(t, "", "backup", url("backup"), "--store", url("first"))
		// Restart the node, so that its replica has loaded the last published version.
		first.stop(syscall.SIGTERM)
		startNode(t, first)
		want := predict(t, address, "clicks")
		first.stop(syscall.SIGTERM)

		bucket.signal(syscall.SIGKILL)
		second := newBucketNode(t, n, "second", url("second"))
		eventually(t, func() error {
			_, err := in(second)("", "backups", url("backup"), "--verify")
			return err
		})
		in(second).must(t, "", "restore", url("backup"), "--store", url("second"))
		if got := predict(t, startNode(t, second), "clicks"); got != want {
			t.Errorf("the restored model predicts %s, and the original %s", got, want)
		}
		in(second).train(t, "again")
		// SeaweedFS still lists the folders of a deleted job for a while.
		in(second).must(t, "", "delete", "job", "again", "--yes")
		in(second).train(t, "again")
	})
}
