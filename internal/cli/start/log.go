package start

import (
	"io"
	"log/slog"
	"strings"

	"github.com/tidemill/tidemill"
)

var (
	LogLevels  = []string{"debug", "info", "warn", "error"}
	LogFormats = []string{"text", "json"}
)

// NewLogger returns a logger that writes to w, given one of LogLevels and one of LogFormats.
func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, tidemill.Invalid("unknown --log-level %q", "use "+strings.Join(LogLevels, ", "), level)
	}
	opts := &slog.HandlerOptions{Level: l, ReplaceAttr: errorAttrAsMessage}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, opts)), nil
	}
	return nil, tidemill.Invalid("unknown --log-format %q", "use "+strings.Join(LogFormats, ", "), format)
}

// errorAttrAsMessage logs an error attribute as its message only. The text handler would add the stack traces that some libraries
// attach.
func errorAttrAsMessage(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(err.Error())
		}
	}
	return a
}
