package scorer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func beTrialChild(how string) {
	switch how {
	case "try":
		if err := ServeModelTestRun(os.Stdin, os.Stdout); err != nil {
			os.Exit(3)
		}
	case "abort":
		_, _ = io.Copy(io.Discard, os.Stdin)
		fmt.Fprintln(os.Stderr, "F0000 shape.cc:7] Check failed: rank >= 0 (-31 vs. 0) rank must not be negative")
		fmt.Fprintln(os.Stderr, "*** stack trace ***")
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	case "deaf": // exit before reading all input
		fmt.Fprintln(os.Stderr, "out of memory")
		os.Exit(2)
	case "liar":
		fmt.Print("{\"done\": fal")
	case "flood":
		for range 1000 {
			fmt.Fprint(os.Stderr, strings.Repeat("x", 1000))
		}
		os.Exit(1)
	case "hang":
		select {}
	}
}

func run(ctx context.Context, t *testing.T, how string) error {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return TryGraph(ctx, program, []string{"child", how}, &tidemill.Spec{Model: "m"}, nil, make([]byte, 1<<20))
}

func TestTryGraphOutlivesItsChild(t *testing.T) {
	for how, want := range map[string]string{
		"abort": "Check failed: rank >= 0 (-31 vs. 0) rank must not be negative",
		"deaf":  "out of memory",
		"liar":  "it printed nothing",
		"flood": "xxx",
		"try":   "", // the request has no schema, so any error message is accepted
	} {
		err := run(t.Context(), t, how)
		if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want one of kind ErrInvalid with %q", how, err, want)
		}
		if err != nil && len(err.Error()) > 1000 {
			t.Errorf("%s: the error has %d bytes", how, len(err.Error()))
		}
	}
}

func TestTryModelFile(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile("../../compute/foreign/testdata/lightgbm_binary.txt")
	if err != nil {
		t.Fatal(err)
	}
	if err := TryGraph(t.Context(), program, []string{"child", "try"}, nil, nil, file); err != nil {
		t.Error(err)
	}
	for how, want := range map[string]string{"try": "no trees", "deaf": "the model file ended the process"} {
		if err := TryGraph(t.Context(), program, []string{"child", how}, nil, nil, []byte("tree\nversion=v4\n")); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", how, err, want)
		}
	}
}

func TestRunEnds(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := run(ctx, t, "hang"); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("error %v", err)
	}
	if err := TryGraph(t.Context(), "/no/such/program", nil, &tidemill.Spec{}, nil, nil); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("error %v", err)
	}
}

func FuzzAnswerTrial(f *testing.F) {
	question := func(head string, graph string) []byte {
		return append(append(binary.LittleEndian.AppendUint32(nil, uint32(len(head))), head...), graph...)
	}
	f.Add(question(`{"spec":{},"schema":""}`, "PK"))
	f.Add(question(`{"spec":{"engine":"tensorflow","architecture":{"kind":"graph"}}}`, ""))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		var out strings.Builder
		if err := ServeModelTestRun(strings.NewReader(string(data)), &out); err != nil || !strings.Contains(out.String(), `"done":true`) {
			t.Errorf("answer %q, error %v", out.String(), err)
		}
	})
}
