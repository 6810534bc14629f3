package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemill/tidemill/internal/node"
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

// process is a node that a script started.
type process struct {
	cmd  *exec.Cmd
	out  *bufio.Reader
	log  *bytes.Buffer
	done bool
}

func startNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 {
		ts.Fatalf("usage: node DIR [flags…]")
	}
	dir := ts.MkAbs(args[0])
	cmd := exec.Command("tidemill", append([]string{"start", "--json", "--data-dir", dir, "--listen", ":0"}, args[1:]...)...)
	cmd.Dir = ts.Getenv("WORK")
	log := &bytes.Buffer{}
	cmd.Stderr = log
	out, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	p := &process{cmd: cmd, out: bufio.NewReader(out), log: log}
	ts.Value(nodesKey).(map[string]*process)[args[0]] = p
	ts.Defer(func() {
		if !p.done {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
	line, err := p.out.ReadBytes('\n')
	if err != nil {
		err = cmd.Wait()
		p.done = true
		ts.Fatalf("the node did not start: %v\n%s", err, log)
	}
	var info node.Info
	ts.Check(json.Unmarshal(line, &info))
	ts.Setenv("RPC", info.RPC)
	ts.Setenv("GRPC", info.GRPC)
	ts.Setenv("HTTP", info.HTTP)
	ts.Setenv("GOSSIP", info.Gossip)
}

func stopNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: halt DIR")
	}
	p := ts.Value(nodesKey).(map[string]*process)[args[0]]
	if p == nil {
		ts.Fatalf("no node runs in %s", args[0])
	}
	ts.Check(p.cmd.Process.Signal(syscall.SIGTERM))
	_, _ = io.Copy(io.Discard, p.out)
	err := p.cmd.Wait()
	p.done = true
	if err != nil {
		ts.Fatalf("the node ended with %v\n%s", err, p.log)
	}
}

func killNode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: crash DIR")
	}
	p := ts.Value(nodesKey).(map[string]*process)[args[0]]
	if p == nil {
		ts.Fatalf("no node runs in %s", args[0])
	}
	ts.Check(p.cmd.Process.Kill())
	_ = p.cmd.Wait()
	p.done = true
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
