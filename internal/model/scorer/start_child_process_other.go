//go:build !unix

package scorer

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
)

type process struct {
	lanes chan *lane
	ended chan struct{}
	mu    sync.Mutex
	sent  map[uint64]bool
}

type lane struct {
	conn net.Conn
	r    *reader
	w    *writer
}

var errSystem = errors.New("scoring in a separate process needs a Unix system")

func start([]string, []string, int, int64, *slog.Logger) (*process, error) { return nil, errSystem }

func (p *process) hangUp()     {}
func (p *process) kill()       {}
func (p *process) close()      {}
func (p *process) why() string { return "" }

// Lanes always fails on this system, because a child process needs Unix sockets to talk to its parent.
func Lanes(int) ([]io.ReadWriteCloser, error) { return nil, errSystem }
