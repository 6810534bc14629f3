package scorer

import (
	"slices"
	"strings"
	"testing"
)

// The reason for a crash survives long stack traces, in whatever pieces the output arrives.
func TestReasonOfACrash(t *testing.T) {
	stacks := "goroutine 1 [running]:\n" + strings.Repeat("main.f()\n\tmain.go:1 +0x1\n", 500)
	for output, want := range map[string]string{
		"":                           "it printed nothing",
		"no newline":                 "no newline",
		"1\n2\n\n3\n4\n":             "2; 3; 4",
		strings.Repeat("x", 5000):    strings.Repeat("x", crashLineBytes),
		"panic: broken\n\n" + stacks: "panic: broken",
		"fatal error: out of memory\n\nruntime stack:\nruntime.throw()\n" + stacks:              "fatal error: out of memory",
		"terminate called\n  what():  std::bad_alloc\nSIGABRT: abort\nPC=0x7 m=3\n\n" + stacks:  "terminate called; what():  std::bad_alloc; SIGABRT: abort",
		"F0 env.cc:93] Check failed: ret == 0\n*** Check failure stack trace: ***\n    @ 0x7\n": "F0 env.cc:93] Check failed: ret == 0",
	} {
		for _, size := range []int{1, 7, 1 << 20} {
			var o crashOutput
			for piece := range slices.Chunk([]byte(output), size) {
				if n, err := o.Write(piece); n != len(piece) || err != nil {
					t.Fatal(n, err)
				}
			}
			if got := o.reason(); got != want {
				t.Errorf("in pieces of %d bytes, the reason is %q, want %q", size, got, want)
			}
		}
	}
}
