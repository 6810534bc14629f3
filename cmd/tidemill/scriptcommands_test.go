package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/dev/launch"
)

func code(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N program args…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

type nodesKeyType struct{}

var nodesKey nodesKeyType

// scriptNodes holds the nodes that a script has started, by data directory.
type scriptNodes map[string]*launch.ChildNode

func startNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 {
		ts.Fatalf("usage: node DIR [flags…]")
	}
	n, err := launch.StartChild(launch.Command{Program: "tidemill", DataDir: ts.MkAbs(args[0]), Flags: args[1:], WorkDir: ts.Getenv("WORK")})
	ts.Check(err)
	ts.Defer(n.Kill)
	ts.Value(nodesKey).(scriptNodes)[args[0]] = n
	ts.Check(n.Ready(context.Background()))
	info := n.Info()
	ts.Setenv("RPC", info.RPC)
	ts.Setenv("GRPC", info.GRPC)
	ts.Setenv("HTTP", info.HTTP)
	ts.Setenv("GOSSIP", info.Gossip)
}

func stopNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: halt DIR")
	}
	n := runningNode(ts, args[0])
	if err := n.Stop(context.Background()); err != nil {
		ts.Fatalf("the node ended with %v\n%s", err, n.Logs())
	}
}

func killNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: crash DIR")
	}
	runningNode(ts, args[0]).Kill()
}

// runningNode returns the node that the script started in dir. It fails the script if that node has ended.
func runningNode(ts *testscript.TestScript, dir string) *launch.ChildNode {
	n := ts.Value(nodesKey).(scriptNodes)[dir]
	if n == nil {
		ts.Fatalf("no node runs in %s", dir)
	}
	select {
	case <-n.Done():
		ts.Fatalf("the node in %s has ended: %v\n%s", dir, n.Err(), n.Logs())
	default:
	}
	return n
}

func field(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: field FILE a.b name")
	}
	var v any
	ts.Check(json.NewDecoder(strings.NewReader(ts.ReadFile(args[0]))).Decode(&v))
	for _, name := range strings.Split(args[1], ".") {
		switch x := v.(type) {
		case map[string]any:
			v = x[name]
		case []any:
			i, err := strconv.Atoi(name)
			ts.Check(err)
			v = x[i]
		}
	}
	if v == nil {
		ts.Fatalf("%s has no %s", args[0], args[1])
	}
	ts.Setenv(args[2], fmt.Sprint(v))
}

func flip(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: flip FILE-PATTERN")
	}
	files, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	if len(files) != 1 {
		ts.Fatalf("%d files match %s", len(files), args[0])
	}
	data, err := os.ReadFile(files[0])
	ts.Check(err)
	data[len(data)/2] ^= 1
	ts.Check(os.WriteFile(files[0], data, 0o644))
}

func startKafka(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: kafka")
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	ts.Check(err)
	ts.Defer(c.Close)
	ts.Setenv("KAFKA", c.ListenAddrs()[0])
}

func expire(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: expire TOPIC OFFSET")
	}
	before, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	cl, err := kgo.NewClient(kgo.SeedBrokers(ts.Getenv("KAFKA")))
	ts.Check(err)
	defer cl.Close()
	part := kmsg.NewDeleteRecordsRequestTopicPartition()
	part.Offset = before
	topic := kmsg.NewDeleteRecordsRequestTopic()
	topic.Topic, topic.Partitions = args[0], append(topic.Partitions, part)
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = append(req.Topics, topic)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := req.RequestWith(ctx, cl)
	ts.Check(err)
	ts.Check(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}
