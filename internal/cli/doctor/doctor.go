package doctor

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Status is the severity of a Finding.
type Status string

// Fail means that a node cannot work. Warn means that it works worse than it could.
const (
	OK   Status = "ok"
	Warn Status = "warn"
	Fail Status = "fail"
)

// Finding is the outcome of one check.
type Finding struct {
	Check  string `json:"check"`
	Status Status `json:"status"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

// Config selects the data directory and the node to examine. DataDir is required.
type Config struct {
	DataDir string
	// RPC is the address of the node through which the cluster is checked. If it is empty, the node that runs in the
	// data directory is used. Without such a node, the cluster is not checked.
	RPC string
	// Dial connects to a node.
	Dial func(addr string) (*grpc.ClientConn, error)
	// Security holds the TLS files that Dial uses. Its certificate is checked.
	Security rpc.TransportSecurity
	// Refusals reads the counts of refused appends from the node at RPC, or else the node in the data directory. It may be nil.
	Refusals func(context.Context) ([]refusals.Count, error)
	// Now is the clock to check. If it is nil, time.Now is used.
	Now func() time.Time
}

// requestTimeout is the time limit of each request to a node. A node needs several seconds to report that the stream is
// unavailable.
const requestTimeout = 8 * time.Second

// Examine runs all checks. It returns early when ctx ends.
func Examine(ctx context.Context, cfg Config) []Finding {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	e := &checker{cfg: cfg}
	e.checkEngines()
	e.checkDataDir()
	e.checkDamage()
	e.checkTensorFlowGPUs()
	e.checkDisk(ctx)
	e.checkPorts()
	e.checkCertificate()
	e.checkDuplicateStreamHost(ctx)
	e.checkTopicSpace(ctx)
	e.checkRefusedAppends(ctx)
	e.checkCluster(ctx)
	e.checkClock(ctx)
	return e.found
}

// checker holds the state of one call of Examine.
type checker struct {
	cfg     Config
	found   []Finding
	info    node.Info // addresses of the node that uses or last used the data directory
	known   bool      // whether the node's addresses could be read
	usable  bool      // whether files can be created in the data directory
	running bool      // whether a process holds the data directory's lock
}

func (e *checker) addFinding(check string, s Status, detail, remedy string, args ...any) {
	e.found = append(e.found, Finding{Check: check, Status: s, Detail: errtext.StripErrorKinds(fmt.Sprintf(detail, args...)), Remedy: remedy})
}
