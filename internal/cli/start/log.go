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

func NewLogger(w io.Writer, level, format string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, tidemill.Invalid("--log-level %q", "use "+strings.Join(LogLevels, ", "), level)
	}
	opts := &slog.HandlerOptions{Level: l, ReplaceAttr: plainError}
	switch format {
	case "text":
		return slog.New(slog.NewTextHandler(w, opts)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, opts)), nil
	}
	return nil, tidemill.Invalid("--log-format %q", "use "+strings.Join(LogFormats, ", "), format)
}

// plainError writes an error as its text: the text format would add where in the source some
// libraries' errors were made.
func plainError(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(err.Error())
		}
	}
	return a
}
