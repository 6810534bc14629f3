// Package brokertest runs a real Kafka broker for a test, from jars that Maven fetches by
// ../testdata/broker/pom.xml (see the step kafka of .ci/run). It needs Java. A FaultyCluster is a stand-in that needs
// none, for tests of outages.
package brokertest

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/system/process"
)

// Jars is the name of the environment variable that holds the directory of Kafka's jars.
const Jars = "TIDEMILL_KAFKA_JARS"

// startTimeout limits the wait for the broker to start. No test asserts on it.
const startTimeout = 2 * time.Minute

// Broker is a single Kafka broker: in KRaft mode, or with ZooKeeper if the jars are those of Kafka 3. Its data directory is removed
// when the test ends.
type Broker struct {
	t    testing.TB
	jars string
	dir  string
	Addr string // HOST:PORT of the broker, unchanged by a restart

	cmd    *exec.Cmd
	output bytes.Buffer
}

// Start starts a broker and waits until it answers, or skips the test when there are no jars.
func Start(t testing.TB) *Broker {
	t.Helper()
	jars := os.Getenv(Jars)
	if jars == "" {
		t.Skipf("%s names no directory with Kafka's jars", Jars)
	}
	b := &Broker{t: t, jars: jars, dir: t.TempDir()}
	ports := FreePorts(t, 2)
	b.Addr = "127.0.0.1:" + ports[0]
	listeners := "PLAINTEXT://" + b.Addr
	mode := []string{"zookeeper.connect=127.0.0.1:" + ports[1]}
	zooKeeper, _ := filepath.Glob(filepath.Join(jars, "kafka_*-3.*.jar"))
	if zooKeeper == nil {
		listeners += ",CONTROLLER://127.0.0.1:" + ports[1]
		mode = []string{
			"process.roles=broker,controller", "controller.quorum.bootstrap.servers=127.0.0.1:" + ports[1], "controller.listener.names=CONTROLLER",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		}
	}
	settings := strings.Join(append(mode,
		"node.id=1", "listeners="+listeners, "advertised.listeners="+listeners,
		"log.dirs="+filepath.Join(b.dir, "log"),
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=4",
		"group.initial.rebalance.delay.ms=0", "auto.create.topics.enable=false",
		"broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=400",
		"log.cleaner.dedupe.buffer.size=16777216",
	), "\n") + "\n"
	if err := os.WriteFile(b.propertiesPath(), []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	if zooKeeper == nil {
		b.runStorageTool("format", "--standalone", "-t", b.runStorageTool("random-uuid"), "-c", b.propertiesPath())
	} else {
		b.startZooKeeper(ports[1])
	}
	t.Cleanup(b.Kill)
	b.Restart()
	return b
}

// startZooKeeper runs ZooKeeper until the test ends. The broker waits for it.
func (b *Broker) startZooKeeper(port string) {
	config := filepath.Join(b.dir, "zoo.cfg")
	settings := "clientPortAddress=127.0.0.1\nadmin.enableServer=false\nclientPort=" + port + "\ndataDir=" + filepath.Join(b.dir, "zookeeper")
	if err := os.WriteFile(config, []byte(settings), 0o644); err != nil {
		b.t.Fatal(err)
	}
	p, err := process.Start("zookeeper", nil, "java", "-Xmx256m", "-cp", filepath.Join(b.jars, "*"), "org.apache.zookeeper.server.ZooKeeperServerMain", config)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(p.Kill)
}

func (b *Broker) propertiesPath() string { return filepath.Join(b.dir, "server.properties") }

// runStorageTool runs Kafka's storage tool.
func (b *Broker) runStorageTool(args ...string) string {
	b.t.Helper()
	cmd := process.Command("java", append([]string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", filepath.Join(b.jars, "*"), "kafka.tools.StorageTool"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.t.Fatalf("storage tool %s: %v\n%s", args[0], err, out)
	}
	return strings.TrimSpace(string(out))
}

// FreePorts returns n ports that are currently unused. The ports are fixed before the broker starts, so that clients
// can reconnect after a restart.
func FreePorts(t testing.TB, n int) []string {
	t.Helper()
	var out []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, port, _ := net.SplitHostPort(l.Addr().String())
		out = append(out, port)
	}
	return out
}

// Restart starts the broker again after Kill or Stop, with its existing data.
func (b *Broker) Restart() {
	b.t.Helper()
	b.output.Reset()
	b.cmd = process.Command("java", "-Xmx512m", "-XX:+UseSerialGC", "-cp", filepath.Join(b.jars, "*"), "kafka.Kafka", b.propertiesPath())
	b.cmd.Stdout, b.cmd.Stderr = &b.output, &b.output
	if err := b.cmd.Start(); err != nil {
		b.t.Fatal(err)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	if err != nil {
		b.t.Fatal(err)
	}
	defer cl.Close()
	t := b.t
	defer func() {
		if t.Failed() {
			t.Logf("broker output:\n%s", b.output.String())
		}
	}()
	proctest.Until(t, startTimeout, "the broker to answer", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return cl.Ping(ctx) == nil
	})
}

// Kill stops the broker immediately with SIGKILL.
func (b *Broker) Kill() { b.end(os.Kill) }

// Stop shuts the broker down in the normal way, and waits until it has ended.
func (b *Broker) Stop() { b.end(syscall.SIGTERM) }

func (b *Broker) end(signal os.Signal) {
	if b.cmd != nil {
		_ = b.cmd.Process.Signal(signal)
		_ = b.cmd.Wait()
		b.cmd = nil
	}
}

// End returns the end offset of a topic's first partition, or -1 if it is not known.
func (b *Broker) End(topic string) int64 {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	if err != nil {
		b.t.Fatal(err)
	}
	defer cl.Close()
	req, partition := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(b.t.Context(), cl)
	if err != nil || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return -1
	}
	return resp.Topics[0].Partitions[0].Offset
}
