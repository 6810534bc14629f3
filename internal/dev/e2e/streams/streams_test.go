package streams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/broker/brokertest"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
)

// add appends rows to a topic, like tidemill produce reading from a pipe.
func add(t *testing.T, ctx context.Context, to source.Stream, topic, id string, partitions int, text []byte) {
	t.Helper()
	if _, err := produce.Run(ctx, to, produce.Config{Topic: topic, Partitions: partitions, Stdin: bytes.NewReader(text), ID: id,
		Read: file.Options{Format: file.CSV}, BatchRows: 20, Timeout: e2e.WaitTimeout}); err != nil {
		t.Fatal(err)
	}
}

// onward returns a spec change that makes a job unbounded, with a snapshot every 50 rows.
func onward(name string) func(*tidemill.Spec) {
	return func(s *tidemill.Spec) {
		s.Model, s.Train.UntilEnd, s.Train.Snapshot.Rows = name, false, 50
	}
}

// TestNATSCluster uses an external cluster of three NATS servers with accounts. One server is killed while rows are
// produced and trained, and restarted while they are trained again. Each row must count once, with the same bits as on
// the embedded stream. With TIDEMILL_TEST_LONG=1, a second server is then killed.
func TestNATSCluster(t *testing.T) {
	testrun.SkipUnlessSlow(t, "three NATS servers elect their leaders")
	if testing.Short() {
		t.Skip("starts a cluster of processes")
	}
	const rows, partitions = 600, 2
	yaml, text := e2e.PowerExampleJobAndRows(t, rows)
	own := e2e.Start(t, t.TempDir(), node.Config{})
	own.Produce("power", partitions, text)
	own.Submit(e2e.Parse(t, yaml, e2e.OnlyFirstAndLastVersions))
	want := own.Finish("power")
	own.Stop()

	user, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, err := user.PublicKey()
	seed, serr := user.Seed()
	key := filepath.Join(t.TempDir(), "user.nk")
	if err := errors.Join(err, serr, os.WriteFile(key, seed, 0o600)); err != nil {
		t.Fatal(err)
	}
	c := brokertest.Start(t, 3, fmt.Sprintf(`accounts {
  TRAIN {jetstream: enabled, users: [{user: app, password: secret}, {nkey: %s}]}
  SYS {users: [{user: admin, password: admin}]}
}
system_account: SYS`, public))
	s := e2e.Start(t, t.TempDir(), node.Config{StreamURL: c.URL(""), StreamAccess: broker.Access{NKeyFile: key}})
	add(t, s.Ctx, s.Stream(), "power", "0", partitions, e2e.Lines(text, 0, 100))
	s.Submit(e2e.Parse(t, yaml, onward("live")))

	// leader returns the number of the server that leads partition p, taken from the end of the server's name.
	leader := func(p int) int {
		t.Helper()
		nc, err := broker.Dial(s.Ctx, c.URL("app:secret"), broker.DialConfig{})
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		i := -1
		s.Until("a leader", func() bool {
			st, err := js.Stream(s.Ctx, fmt.Sprintf("TIDEMILL_power_%d", p))
			if err != nil || st.CachedInfo().Cluster == nil || st.CachedInfo().Cluster.Leader == "" {
				return false
			}
			i = int(st.CachedInfo().Cluster.Leader[1] - '0')
			return true
		})
		return i
	}
	killed := leader(0)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Until("some rows were produced", func() bool { return s.Status("live").Examples > 150 })
		c.Kill(killed)
	}()
	for at := 100; at < rows; at += 100 {
		add(t, s.Ctx, s.Stream(), "power", fmt.Sprint(at), partitions, e2e.Lines(text, at, at+100))
	}
	<-done
	c.Start(killed)
	s.CheckExactlyOnce("live", rows)

	s.Submit(e2e.Parse(t, yaml, func(s *tidemill.Spec) { s.Model = "again" }))
	s.Until("a third of the rows", func() bool { return s.Status("again").Examples >= rows/3 })
	if testrun.IsLongTier() {
		killed = leader(1)
		c.Kill(killed)
		defer c.Start(killed)
	}
	st := s.Finish("again")
	if st.Examples != rows || st.Digest != want.Digest {
		t.Errorf("digest %s of %d examples; on a node's own stream %s of %d", st.Digest, st.Examples, want.Digest, want.Examples)
	}
}

// TestPurgedFromOutside purges a topic that a job has read: completely, by partition, or by age. Offsets must not go
// back. Later rows are trained exactly once, even by a restarted node.
func TestPurgedFromOutside(t *testing.T) {
	const partitions, part = 2, 100
	yaml, text := e2e.PowerExampleJobAndRows(t, 4*part)
	b, err := broker.Start(broker.Config{Dir: t.TempDir(), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	nc, err := broker.Dial(t.Context(), b.URL(), broker.DialConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	purge := func(partitions ...int) func(context.Context) error {
		return func(ctx context.Context) error {
			for _, p := range partitions {
				st, err := js.Stream(ctx, fmt.Sprintf("TIDEMILL_power_%d", p))
				if err == nil {
					err = st.Purge(ctx)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}
	}
	age := func(ctx context.Context) error {
		st, err := js.Stream(ctx, "TIDEMILL_power_1")
		if err != nil {
			return err
		}
		cfg := st.CachedInfo().Config
		cfg.MaxAge = 100 * time.Millisecond
		if _, err := js.UpdateStream(ctx, cfg); err != nil {
			return err
		}
		for n := uint64(1); n > 0; <-time.After(10 * time.Millisecond) {
			info, err := st.Info(ctx)
			if err != nil {
				return err
			}
			n = info.State.Msgs
		}
		cfg.MaxAge = 0
		_, err = js.UpdateStream(ctx, cfg)
		return err
	}

	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{StreamURL: b.URL()})
	for i, empty := range []func(context.Context) error{purge(0, 1), purge(0), age, nil} {
		add(t, s.Ctx, s.Stream(), "power", fmt.Sprint(i), partitions, e2e.Lines(text, i*part, (i+1)*part))
		if i == 0 {
			s.Submit(e2e.Parse(t, yaml, onward("power")))
		}
		s.CheckExactlyOnce("power", (i+1)*part)
		if empty == nil {
			break
		}
		if err := empty(s.Ctx); err != nil {
			t.Fatal(err)
		}
		s.Stop()
		s = e2e.Start(t, dir, node.Config{StreamURL: b.URL()})
		// Produce the same input again. It is recognized as a duplicate although its rows were purged.
		add(t, s.Ctx, s.Stream(), "power", fmt.Sprint(i), partitions, e2e.Lines(text, i*part, (i+1)*part))
	}
	s.Stop()
}

// TestKafkaVersions runs a job on brokers from the oldest supported version to the newest, while partition leaders
// move. Every row is trained once, with the same bits as on the embedded stream.
func TestKafkaVersions(t *testing.T) {
	testrun.SkipUnlessSlow(t, "a job runs on each version of the broker")
	const rows, partitions = 400, 4
	yaml, text := e2e.PowerExampleJobAndRows(t, rows)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("power", partitions, text)
	s.Submit(e2e.Parse(t, yaml, e2e.OnlyFirstAndLastVersions))
	want := s.Finish("power")
	upgraded := kversion.V3_5_0() // a new broker whose inter.broker.protocol.version predates topic ids
	upgraded.SetMaxKeyVersion(int16(kmsg.Metadata), 9)
	for name, v := range map[string]*kversion.Versions{
		"2.5": kversion.V2_5_0(), "2.7": kversion.V2_7_0(), "2.8": kversion.V2_8_0(), "upgraded": upgraded, "newest": nil,
	} {
		t.Run(name, func(t *testing.T) {
			opts := []kfake.Opt{kfake.NumBrokers(3)}
			if v != nil {
				opts = append(opts, kfake.MaxVersions(v))
			}
			c, err := kfake.NewCluster(opts...)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			brokers := &tidemill.KafkaSpec{Brokers: c.ListenAddrs()}
			to, err := kafka.New(kafka.Config{Spec: brokers})
			if err != nil {
				t.Fatal(err)
			}
			defer to.Close()
			job := strings.ReplaceAll("v"+name, ".", "-")
			for at := 0; at < rows; at += 100 {
				c.ShufflePartitionLeaders()
				add(t, s.Ctx, to, "power", fmt.Sprint(at), partitions, e2e.Lines(text, at, at+100))
			}
			s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
				e2e.OnlyFirstAndLastVersions(sp)
				sp.Model, sp.Stream.Kafka = job, brokers
			}))
			s.Until("a quarter of the rows", func() bool { return s.Status(job).Examples >= rows/4 })
			c.ShufflePartitionLeaders()
			if st := s.Finish(job); st.Examples != rows || st.Digest != want.Digest {
				t.Errorf("digest %s of %d examples; on the node's own stream %s of %d", st.Digest, st.Examples, want.Digest, want.Examples)
			}
		})
	}
}
