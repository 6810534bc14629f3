package scorer

import (
	"bytes"
	"strings"
	"sync"
)

// Limits of a crashOutput.
const (
	crashLines     = 3
	crashLineBytes = 300
)

// crashOutput reads the standard error of a child, and keeps the reason for a crash. That is the last lines before the stack
// traces, which can be far longer. It is safe for concurrent use.
type crashOutput struct {
	mu     sync.Mutex
	line   []byte   // the start of the line that is being written
	lines  []string // the last complete lines
	traces bool     // whether the stack traces have begun
}

// traceStarts lists the prefixes of the lines with which Go's runtime and TensorFlow begin a stack trace.
var traceStarts = []string{"goroutine ", "runtime stack:", "PC=", "*** "}

func (o *crashOutput) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for part := range bytes.Lines(b) {
		o.line = append(o.line, part[:min(len(part), crashLineBytes-len(o.line))]...)
		if bytes.HasSuffix(part, []byte("\n")) {
			o.endLine()
		}
	}
	return len(b), nil
}

func (o *crashOutput) endLine() {
	line := strings.ToValidUTF8(strings.TrimSpace(string(o.line)), "")
	o.line = o.line[:0]
	for _, start := range traceStarts {
		o.traces = o.traces || strings.HasPrefix(line, start)
	}
	if line != "" && !o.traces {
		o.lines = append(o.lines[max(0, len(o.lines)+1-crashLines):], line)
	}
}

// reason returns the kept lines as one line. Call it after the child has ended.
func (o *crashOutput) reason() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.endLine()
	if len(o.lines) == 0 {
		return "it printed nothing"
	}
	return strings.Join(o.lines, "; ")
}
