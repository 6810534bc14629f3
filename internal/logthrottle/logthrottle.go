// Package logthrottle rate-limits repeated warnings and errors. Of identical messages, one per
// minute is logged, with the number of repeats. Other records pass unchanged, unless
// their context is marked with Frequent.
package logthrottle

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	sayAgain = time.Minute
	mostSaid = 1024 // kept in mind
)

// New returns a handler that passes lines on to next.
func New(next slog.Handler) slog.Handler {
	return &handler{next: next, said: &memory{lines: map[string]*line{}}}
}

type frequent struct{}

// Frequent returns a context whose records are rate-limited at any level.
func Frequent(ctx context.Context) context.Context { return context.WithValue(ctx, frequent{}, true) }

type handler struct {
	next slog.Handler
	said *memory // of all that came from one New
	with string  // attributes and groups that each line has
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.next.WithAttrs(attrs), h.said, h.with + fmt.Sprint(attrs)}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.next.WithGroup(name), h.said, h.with + name + "."}
}

// varies is what differs between lines of one reason: who connected from which port, the number that a service gave to
// a request, and how long something took.
var varies = regexp.MustCompile(`:[0-9]{4,5}\b|(?i:request ?id|host ?id)[:=] ?[^ ,]*|\b[0-9.]+(ns|µs|ms|s)\b`)

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn && ctx.Value(frequent{}) == nil {
		return h.next.Handle(ctx, r)
	}
	var text strings.Builder
	fmt.Fprint(&text, r.Level, h.with, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		fmt.Fprint(&text, " ", a)
		return true
	})
	more, quiet := h.said.note(varies.ReplaceAllString(text.String(), ""), r.Time)
	if quiet {
		return nil
	}
	if more > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", more))
	}
	return h.next.Handle(ctx, r)
}

// memory of what was said.
type memory struct {
	mu    sync.Mutex
	lines map[string]*line // guarded by mu
}

type line struct {
	at   time.Time // when it passed last
	more int       // since then
}

// note reports whether a line was said within a minute, and else how many were kept back since.
func (m *memory) note(text string, at time.Time) (more int, quiet bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.lines[text]
	if l != nil && at.Sub(l.at) < sayAgain {
		l.more++
		return 0, true
	}
	if l != nil {
		more = l.more
	} else if len(m.lines) >= mostSaid {
		clear(m.lines)
	}
	m.lines[text] = &line{at: at}
	return more, false
}
