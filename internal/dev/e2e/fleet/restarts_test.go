package fleet

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/internal/system/process"
)

// TestRestartOfKafka restarts a real broker under a job and a pipe. It needs the broker's jars: see brokertest.
func TestRestartOfKafka(t *testing.T) {
	broker := brokertest.Start(t)
	restart := func() {
		broker.Stop()
		broker.Restart()
	}
	write := func(_ *fleet, file string) { jsonTopic(t, broker.Addr, "events", file, 2, "") }
	kafka := fmt.Sprintf("{brokers: [%q], format: json}", broker.Addr)
	countThroughRestarts(t, nil, kafka, write, restart, restart)
}

// TestRestartOfNATS stops and kills an external server under a job and a pipe. TIDEMILL_TEST_NATS_SERVER names its program.
func TestRestartOfNATS(t *testing.T) {
	program := os.Getenv("TIDEMILL_TEST_NATS_SERVER")
	if program == "" {
		t.Skip("TIDEMILL_TEST_NATS_SERVER is not set; `bash .ci/run restarts` runs this test")
	}
	port, dir := brokertest.FreePorts(t, 1)[0], t.TempDir()
	var server *process.Process
	start := func() {
		var err error
		if server, err = process.Start("nats-server", nil, program, "--addr", "127.0.0.1", "--port", port, "--jetstream", "--store_dir", dir); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Kill)
		proctest.Until(t, waitTimeout, "the server to listen", func() bool {
			conn, err := net.Dial("tcp", "127.0.0.1:"+port)
			return err == nil && conn.Close() == nil
		})
	}
	stop := func() {
		if err := server.Stop(t.Context()); err != nil {
			t.Log("the server has ended with", err)
		}
		start()
	}
	kill := func() {
		server.Kill()
		start()
	}
	start()
	write := func(f *fleet, file string) { f.produce("events", file, 2) }
	countThroughRestarts(t, []string{"--stream", "nats://127.0.0.1:" + port}, "", write, stop, kill)
}

// countThroughRestarts runs two counting jobs: one on the topic "events", and one on a pipe's copy of it. write appends a CSV file to
// that topic, before and after each restart. Each job must train on each row once. kafka is the value of stream.kafka, or "".
func countThroughRestarts(t *testing.T, flags []string, kafka string, write func(f *fleet, file string), restarts ...func()) {
	f, store := newFleet(t), "file://"+filepath.ToSlash(t.TempDir())
	f.flags = map[string][]string{"stream": append(flags, "--store", store)}
	f.start("stream")
	rows := 0
	writeMore := func() {
		text := "id,y\n"
		for end := rows + 400; rows < end; rows++ {
			text += fmt.Sprintf("%d,%d\n", rows, haLabel)
		}
		write(f, writeText(t, fmt.Sprintf("rows%d.csv", rows), text))
	}
	writeMore()

	with, stream := "", "topic: events"
	if kafka != "" {
		with, stream = "WITH (stream.kafka = '"+kafka+"')", stream+", kafka: "+kafka
	}
	if err := f.runJSON(nil, "submit", writeText(t, "pipe.sql", "INSERT INTO copied "+with+" SELECT id, y FROM events"), "--data-dir", f.dataDir("stream")); err != nil {
		t.Fatal(err)
	}
	f.trained("copied", rows)
	for model, stream := range map[string]string{"direct": stream, "piped": "topic: copied"} {
		f.submitYAML(strings.NewReplacer("model: counts", "model: "+model, "topic: counts", stream, "batch: 8", "batch: 1").Replace(haJob), false)
	}
	for _, restart := range restarts {
		writeMore()
		restart()
		writeMore()
		f.trained("direct", rows)
		f.trained("piped", rows)
	}
	f.checkCounts(store, int64(rows), "direct", "piped")
}
