package broker

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
)

// # A failed write ends the node
//
// After a failed write, usually on a full disk, the embedded server refuses further writes until it is restarted. It reports this only in
// its log, and clients wait forever. The broker therefore watches that log and ends the node with an explanation.
//
// Rejected:
//   - Restarting the server inside the process. In-process connections are tied to it, and a node with a full disk cannot work anyway.
//   - Relying on --max-store. That limit cannot account for other users of the disk.

// logger forwards the NATS server's log lines to slog. It sends the first fatal line to a channel, because an embedded
// server must not exit the process.
type logger struct {
	log    *slog.Logger
	fatal  chan<- string // receives the first fatal line; capacity 1
	broken chan<- string // receives the first line about an unrecoverable write failure; capacity 1

	mu     sync.Mutex
	recent map[string]*logThrottleEntry // recently logged lines, keyed by their text without client addresses; guarded by mu
}

// logThrottleEntry records when a line was last logged, and how often it has been suppressed since.
type logThrottleEntry struct {
	at         time.Time
	suppressed int
}

const (
	repeatInterval  = time.Minute
	maxTrackedLines = 256
)

// clientID matches the client addresses and ids in a log line. They are ignored when detecting repeats, so that a
// client that keeps retrying cannot fill the disk.
var clientID = regexp.MustCompile(`[0-9.]+:[0-9]+|\[[0-9a-f:]+\]:[0-9]+|cid:[0-9]+`)

// throttle returns "" if the line s was logged within the last minute. Otherwise it returns s, with the number of
// suppressed repeats appended.
func (l *logger) throttle(s string) string {
	key, now := clientID.ReplaceAllString(s, ""), time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.recent[key]
	if r != nil && now.Sub(r.at) < repeatInterval {
		r.suppressed++
		return ""
	}
	if l.recent == nil || len(l.recent) >= maxTrackedLines {
		l.recent = map[string]*logThrottleEntry{}
	}
	l.recent[key] = &logThrottleEntry{at: now}
	if r != nil && r.suppressed > 0 {
		s += fmt.Sprintf(" (repeated %d times since it was last logged)", r.suppressed)
	}
	return s
}

// logThrottled logs a line, but each distinct line at most once a minute.
func (l *logger) logThrottled(level slog.Level, s string) {
	if s = l.throttle(s); s != "" {
		l.log.Log(context.Background(), level, s)
	}
}

func (l *logger) Noticef(format string, v ...any) { l.log.Debug(formatLogLine(format, v)) }
func (l *logger) Warnf(format string, v ...any) {
	s, level := formatLogLine(format, v), slog.LevelWarn
	if strings.Contains(s, "TTL state is outdated") { // the guard removes that state before every start
		level = slog.LevelDebug
	}
	l.logThrottled(level, s)
}
func (l *logger) Debugf(format string, v ...any) {}
func (l *logger) Tracef(format string, v ...any) {}

// Errorf logs an error. If it is a write failure from which the server cannot recover, Errorf also sends it to
// l.broken.
func (l *logger) Errorf(format string, v ...any) {
	s := formatLogLine(format, v)
	for _, sign := range []string{"Critical write error", "JetStream failed to store a msg", "will be DISABLED"} {
		if strings.Contains(s, sign) {
			select {
			case l.broken <- s:
			default:
			}
		}
	}
	l.logThrottled(slog.LevelError, s)
}

func (l *logger) Fatalf(format string, v ...any) {
	s := formatLogLine(format, v)
	select {
	case l.fatal <- s:
	default:
	}
	l.log.Error(s)
}

func formatLogLine(format string, v []any) string {
	return "broker: " + strings.TrimSpace(fmt.Sprintf(format, v...))
}

// errorFromFatalLogLine converts a fatal log line into an error: tidemill.ErrInvalid if the listen address is unusable, and
// tidemill.ErrCorrupt otherwise.
func errorFromFatalLogLine(reason, listen string) error {
	if strings.Contains(reason, "listening on port") || strings.Contains(reason, "address already in use") {
		return tidemill.Invalid("the broker cannot listen on %s", "free the port, or use port 0", listen)
	}
	return fmt.Errorf("the stream's folder cannot be opened: %s: %w", reason, tidemill.ErrCorrupt)
}
