package node

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"
)

// This file rate-limits repeated warnings and errors. Of identical messages, one per
// minute is logged, with the number of repeats. Other records pass unchanged, unless
// their context is marked with throttleAllLevels.

const (
	repeatInterval = time.Minute
	maxMessages    = 1024 // limit on the distinct messages that are tracked
)

// throttleLog returns a rate-limiting handler that passes records on to next.
func throttleLog(next slog.Handler) slog.Handler {
	return &throttledLog{next: next, recent: &recentMessages{lines: map[string]*suppressionState{}}}
}

type throttleAllKey struct{}

// throttleAllLevels returns a context whose records are rate-limited at any level.
func throttleAllLevels(ctx context.Context) context.Context {
	return context.WithValue(ctx, throttleAllKey{}, true)
}

// throttleAs is like throttleAllLevels, for records that are repeats if they have the same identity. That is much cheaper than
// comparing their texts.
func throttleAs(ctx context.Context, identity string) context.Context {
	return context.WithValue(ctx, throttleAllKey{}, identity)
}

type throttledLog struct {
	next   slog.Handler
	recent *recentMessages // recent messages, shared by all handlers derived from one call of throttleLog
	with   string          // attributes and groups that this handler adds to each record, as text
}

// Enabled implements slog.Handler.
func (h *throttledLog) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// WithAttrs implements slog.Handler.
func (h *throttledLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &throttledLog{h.next.WithAttrs(attrs), h.recent, h.with + fmt.Sprint(attrs)}
}

// WithGroup implements slog.Handler.
func (h *throttledLog) WithGroup(name string) slog.Handler {
	return &throttledLog{h.next.WithGroup(name), h.recent, h.with + name + "."}
}

// varies matches the parts that differ between repeats of one message: port numbers, request and host ids, and
// durations.
var varies = regexp.MustCompile(`:[0-9]{4,5}\b|(?i:request ?id|host ?id)[:=] ?[^ ,]*|\b[0-9.]+(ns|µs|ms|s)\b`)

// Handle implements slog.Handler.
func (h *throttledLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn && ctx.Value(throttleAllKey{}) == nil {
		return h.next.Handle(ctx, r)
	}
	identity, given := ctx.Value(throttleAllKey{}).(string)
	if !given {
		identity = h.textWithoutVaryingParts(r)
	}
	more, quiet := h.recent.recordOccurrence(identity, r.Time)
	if quiet {
		return nil
	}
	if more > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", more))
	}
	return h.next.Handle(ctx, r)
}

func (h *throttledLog) textWithoutVaryingParts(r slog.Record) string {
	var text strings.Builder
	fmt.Fprint(&text, r.Level, h.with, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprint(&text, " ", a)
		return true
	})
	return varies.ReplaceAllString(text.String(), "")
}

// recentMessages tracks recently logged messages.
type recentMessages struct {
	mu    sync.Mutex
	lines map[string]*suppressionState // state of each message, by its text; guarded by mu
}

type suppressionState struct {
	at         time.Time // time when the message was last logged
	suppressed int       // number of repeats that were suppressed since the message was last logged
}

// recordOccurrence registers an occurrence of a message. quiet is true if the message was logged within the last minute.
// Otherwise more is the number of repeats suppressed since it was last logged.
func (m *recentMessages) recordOccurrence(text string, at time.Time) (more int, quiet bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.lines[text]
	if l != nil && at.Sub(l.at) < repeatInterval {
		l.suppressed++
		return 0, true
	}
	if l != nil {
		more = l.suppressed
	} else if len(m.lines) >= maxMessages {
		clear(m.lines)
	}
	m.lines[text] = &suppressionState{at: at}
	return more, false
}
