package node

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestOneLineAMinute(t *testing.T) {
	var out strings.Builder
	h := throttleLog(slog.NewTextHandler(&out, nil))
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	say := func(second int, to slog.Handler, level slog.Level, what string, args ...any) {
		t.Helper()
		r := slog.NewRecord(began.Add(time.Duration(second)*time.Second), level, what, 0)
		r.Add(args...)
		if err := to.Handle(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	one, two := h.WithAttrs([]slog.Attr{slog.String("job", "one")}), h.WithAttrs([]slog.Attr{slog.String("job", "two")})
	for i := range 120 {
		// The errors differ only in their port, duration and request id, so they count as one message.
		err := fmt.Errorf("127.0.0.1:%d refused after %dms, RequestID: X%d, AccessDenied", 40000+i, i, i)
		say(i, one, slog.LevelWarn, "will try again", "err", err)
		say(i, one, slog.LevelInfo, "a version is live", "version", i)
	}
	if n := strings.Count(out.String(), "will try again"); n != 2 || strings.Count(out.String(), "repeated=59") != 1 {
		t.Errorf("%d lines of one reason in two minutes:\n%s", n, &out)
	}
	if n := strings.Count(out.String(), "is live"); n != 120 {
		t.Errorf("%d of 120 lines that are no warnings", n)
	}
	out.Reset()
	say(120, two, slog.LevelWarn, "will try again", "err", errors.New("AccessDenied"))
	say(120, one, slog.LevelWarn, "will try again", "err", errors.New("AccessDenied"))
	say(120, one, slog.LevelError, "will try again", "err", errors.New("AccessDenied"))
	say(120, one, slog.LevelWarn, "will try again", "err", errors.New("NoSuchBucket"))
	if n := strings.Count(out.String(), "\n"); n != 4 {
		t.Errorf("%d lines of four reasons:\n%s", n, &out)
	}
}
