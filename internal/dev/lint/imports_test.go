package lint

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// roles lists the folders that each implement one role of a node, or a part that a role runs beside its main work. A part comes before
// its role.
var roles = []string{"ps", "worker/pipe", "worker", "trainer/control", "trainer/judge", "trainer", "serving"}

// joiners lists the folders that may import the packages of several roles (worker, trainer and so on), because their
// code connects those roles.
var joiners = []string{
	"cmd", "internal/cli", "bench", "internal/node", "internal/dev/sim", "internal/dev/e2e", "internal/dev/launch",
	"internal/dev/modeltest",
}

// roleOf returns the role that a folder belongs to, or "". The optimizers, the gate's rules and generated messages are
// leaf packages that any package may import.
func roleOf(dir string) string {
	if dir == "ps/optim" || dir == "trainer/judge/gate" || strings.HasSuffix(dir, "pb") {
		return ""
	}
	for _, r := range roles {
		if under(dir, r) {
			return r
		}
	}
	return ""
}

// Roles do not import each other. A role declares the methods that it calls (the protocol's methods are in
// internal/store/wire), and a package in the list joiners connects the roles. Each role can therefore be read, tested and
// replaced on its own.
func TestRolesDoNotKnowEachOther(t *testing.T) {
	_, all := sources(t)
	seen := map[string]bool{}
	for _, s := range all {
		seen[roleOf(s.dir)] = true
		for _, p := range s.imports {
			dir, ok := local(p)
			if !ok {
				continue
			}
			to := roleOf(dir)
			switch from := roleOf(s.dir); {
			case to == "" || to == from:
			// The tests of trainer/control run a real trainer and real pipes.
			case s.dir == "trainer/control" && s.test:
			case from != "":
				t.Errorf("%s imports %s: role %s must not know role %s; declare what it calls, or put it in internal/store/wire", s.name, p, from, to)
			case !underAny(s.dir, joiners):
				t.Errorf("%s imports %s: only %s join roles", s.name, p, strings.Join(joiners, ", "))
			}
		}
	}
	for _, r := range roles {
		if !seen[r] {
			t.Errorf("no file of role %s was found", r)
		}
	}
}

// Only package judge imports the gate's policies, so a change to one policy touches one folder.
func TestPoliciesStandAlone(t *testing.T) {
	_, all := sources(t)
	policies := []string{"trainer/judge/internal/line", "trainer/judge/internal/book"}
	for _, s := range all {
		for _, p := range s.imports {
			if dir, ok := local(p); ok && under(s.dir, "trainer/judge/internal") && dir != s.dir && (dir == "trainer/judge" || slices.Contains(policies, dir)) {
				t.Errorf("%s imports %s: only package judge may import a policy, and its parts must not import it", s.name, p)
			}
		}
	}
}

// The root package holds the shared types, and every package imports it. It may import only leaf packages that do
// pure computation, and must not start goroutines or do I/O.
func TestVocabularyStandsAlone(t *testing.T) {
	_, all := sources(t)
	forbidden := []string{"context", "io", "io/fs", "log", "log/slog", "net", "net/http", "os", "os/exec", "path/filepath", "sync", "sync/atomic"}
	for _, s := range all {
		if s.dir != "." || s.test {
			continue
		}
		for _, p := range s.imports {
			if dir, ok := local(p); ok && dir != "internal/compute/kernel" && dir != "internal/text/numtext" || slices.Contains(forbidden, p) {
				t.Errorf("%s imports %s: the vocabulary does no I/O and imports nothing of the module but internal/compute/kernel and internal/text/numtext", s.name, p)
			}
		}
	}
}

// heavy lists large libraries, each with the only packages that may import it. Tests are exempt.
var heavy = []struct {
	module    string
	importers []string
	why       string
}{
	{"github.com/nats-io/nats-server", []string{"internal/net/broker"}, "one place starts, stops and repairs the embedded server"},
	// internal/cli/connect may import NATS only to pass a connection from internal/net/broker to internal/stream/source/nats.
	{"github.com/nats-io/nats.go", []string{"internal/net/broker", "internal/stream/source/nats", "internal/net/lease/natskv", "internal/node", "internal/store/backup", "internal/cli/connect"}, "another stream or lease store replaces packages, not code all over"},
	{"github.com/twmb/franz-go", []string{"internal/stream/source/kafka"}, "Kafka is one stream among others; who reads it does not know its client"},
	{"github.com/twmb/avro", []string{"internal/stream/source/kafka"}, "only Kafka's records are in Avro"},
	{"github.com/hashicorp/memberlist", []string{"internal/net/cluster"}, "gossip never decides, so nobody else may ask it"},
	{"github.com/goccy/go-yaml", []string{"internal/job/spec"}, "one place reads specs and knows positions in them"},
	{"github.com/spf13", []string{"cmd"}, "flags are the command's; libraries take structs"},
	{"github.com/rogpeppe/go-internal", []string{"cmd"}, "scripts test the command"},
	{"golang.org/x/term", []string{"cmd"}, "only the command talks to a person"},
	{"github.com/prometheus/client_golang", []string{"serving", "internal/node", "cmd"}, "metrics sit in one struct per owner; libraries report events"},
	{"github.com/apache/arrow-go/v18/parquet", []string{"internal/stream/source/file/parquet"}, "27 MB that only programs which read Parquet should carry"},
	{module + "/internal/stream/source/file/parquet", []string{"cmd"}, "it is passed in as file.Options.Parquet, so that the core does not carry it"},
	{"github.com/apache/arrow-go/v18/arrow/compute", nil, "17 MB; typed loops over Arrow's slices do"},
	{"github.com/xuri/excelize", []string{"internal/stream/source/file/workbook"}, "10 MB that only programs which read workbooks should carry"},
	{module + "/internal/stream/source/file/workbook", []string{"cmd"}, "it is passed in as file.Options.Workbook, so that the core does not carry it"},
	{"github.com/tensorflow/tensorflow", []string{"internal/model/engines/tensorflow"}, "cgo and a library of 800 MB, which only programs built with the tag tensorflow carry"},
	{"gocloud.dev/blob/memblob", []string{"internal/store/snapshot"}, "stores are opened from a URL"},
	{module + "/internal/store/snapshot/cloudblob", []string{"internal/store/snapshot"}, "stores are opened from a URL"},
}

func TestHeavyLibrariesHaveOneDoor(t *testing.T) {
	_, all := sources(t)
	for _, s := range all {
		if s.test {
			continue
		}
		for _, p := range s.imports {
			for _, h := range heavy {
				if under(p, h.module) && !underAny(s.dir, h.importers) {
					t.Errorf("%s imports %s, which belongs to %s: %s", s.name, p, orNobody(h.importers), h.why)
				}
			}
		}
	}
}

func orNobody(importers []string) string {
	if len(importers) == 0 {
		return "nobody"
	}
	return strings.Join(importers, ", ")
}

// Transitive imports count too: the roles and the node must not depend on the compute or Parquet code, even indirectly.
func TestCoreIsLight(t *testing.T) {
	if testing.Short() {
		t.Skip("asks the go command")
	}
	args := []string{"list", "-deps", "."}
	for _, r := range append(slices.Clone(roles), "internal/node", "internal/stream/source/file") {
		args = append(args, "./"+r)
	}
	cmd := exec.Command("go", args...)
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v", strings.Join(args, " "), err)
	}
	for p := range strings.Lines(string(out)) {
		p = strings.TrimSpace(p)
		for _, banned := range []string{"github.com/apache/arrow-go/v18/arrow/compute", "github.com/apache/arrow-go/v18/parquet", "github.com/spf13/cobra"} {
			if under(p, banned) {
				t.Errorf("roles and node depend on %s; find out by which way with: go mod why -m, go list -deps", p)
			}
		}
	}
}

// A program that submits and watches jobs must not compile a server.
func TestClientIsSmall(t *testing.T) {
	if testing.Short() {
		t.Skip("asks the go command")
	}
	cmd := exec.Command("go", "list", "-deps", "./jobs/api")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var own []string
	for _, p := range strings.Fields(string(out)) {
		if dir, ok := local(p); ok {
			own = append(own, dir)
		}
	}
	if len(own) > 20 || slices.ContainsFunc(own, func(dir string) bool { return strings.Contains(dir, "engine") }) {
		t.Errorf("the client compiles %d packages, and may have at most 20, without an engine: %v", len(own), own)
	}
}

// pure lists the packages and files that only decide or compute, with their allowed imports. They use no clock,
// randomness, I/O or concurrency. Simulation and replay rely on the same input giving the same output.
var pure = []struct {
	where   string // path of a folder or a file
	imports []string
}{
	{"trainer/judge/gate", []string{"fmt", "math", "slices", "sort", "strings", "errors", ".", "jobs", "internal/text/numtext", "internal/quality/logodds", "internal/quality/rarelabel"}},
	{"internal/quality/logodds", []string{"cmp", "fmt", "math", "slices", "strconv", "strings", "internal/compute/metric"}},
	{"internal/quality/rarelabel", nil},
	// package time is used only for durations, not for the clock
	{"internal/quality/columnstats", []string{"fmt", "slices", "strings", "time", "unicode", "github.com/apache/arrow-go/v18/arrow", "github.com/apache/arrow-go/v18/arrow/array", ".", "internal/text/numtext"}},
	// Each role keeps its protocol state in a state machine, its core package, which only Step changes. The fields are
	// unexported, so other packages cannot modify that state.
	{"trainer/core", []string{"cmp", "fmt", "maps", "slices", "strings", ".", "jobs", "internal/stream/order", "internal/store/wire", "internal/rules/numerics"}},
	{"internal/rules/numerics", []string{"strings", "."}},
	{"internal/stream/order", []string{"cmp", "encoding/binary", "fmt", "iter", "math", "slices", "."}},
	{"internal/store/upgrade", []string{"cmp", "encoding/json", "fmt", "maps", "slices", "strings", "time", ".", "internal/rules/task"}},
	{"worker/core", []string{"errors", "fmt", "slices", ".", "internal/store/wire"}},
	{"ps/core", []string{"fmt", "maps", "slices", ".", "internal/store/wire"}},
	{"worker/pipe/core", []string{"fmt", "slices", "."}},
	{"ps/optim", []string{"errors", "fmt", "math", "slices", ".", "internal/compute/kernel"}},
	// the root package imports these two, so they import nothing from this module; unsafe is for prefetch addresses
	{"internal/compute/kernel", []string{"fmt", "math", "math/bits", "unsafe", "golang.org/x/sys/cpu"}},
	{"internal/text/numtext", []string{"math", "strconv"}},
}

func TestPureCodeIsPure(t *testing.T) {
	_, all := sources(t)
	for _, rule := range pure {
		found := false
		for _, s := range all {
			if s.test || s.name != rule.where && s.dir != rule.where {
				continue
			}
			found = true
			for _, p := range s.imports {
				if dir, ok := local(p); ok {
					p = dir
				}
				if !slices.Contains(rule.imports, p) {
					t.Errorf("%s imports %s: it decides or computes from its arguments alone and may import only %s", s.name, p, strings.Join(rule.imports, ", "))
				}
			}
		}
		if !found {
			t.Errorf("%s does not exist: mend the rule", rule.where)
		}
	}
}

// edges lists the only file names that may use generated protobuf messages.
var edges = []string{"client.go", "server.go", "grpc.go", "grpc_handover.go", "grpc_large_messages.go", "grpc_exchange.go", "grpc_exchange_client.go", "grpc_detached_fields.go", "grpc_delta.go", "grpc_rows.go", "grpc_append.go", "grpc_rights.go", "grpc_register.go"}

// elsewhere lists the other files that may use generated messages, each with its reason.
var elsewhere = map[string]string{
	"internal/compute/foreign/onnx/protobuf_decoding.go": "converts the messages of a model file",
	"internal/cli/oipclient/client.go":                   "the whole package is a client",
	"internal/node/node.go":                              "registers the object store's server",
}

func TestWireTypesStopAtTheEdge(t *testing.T) {
	_, all := sources(t)
	for _, s := range all {
		if s.test || strings.HasSuffix(s.dir, "pb") {
			continue
		}
		for _, p := range s.imports {
			dir, ok := local(p)
			if !ok || !strings.HasSuffix(dir, "pb") {
				continue
			}
			if _, known := elsewhere[s.name]; !known && !slices.Contains(edges, path.Base(s.name)) {
				t.Errorf("%s imports %s: generated messages are converted in %s", s.name, p, strings.Join(edges, ", "))
			}
		}
	}
}

// Every imported module is listed with its reason in docs/design/dependencies.md.
func TestDependenciesHaveReasons(t *testing.T) {
	const page = "docs/design/dependencies.md"
	reasons := string(text(t, page))
	_, all := sources(t)
	missing := map[string]string{}
	for _, s := range all {
		for _, p := range s.imports {
			first, _, _ := strings.Cut(p, "/")
			if !strings.Contains(first, ".") || p == module || strings.HasPrefix(p, module+"/") {
				continue
			}
			named := false
			for q := p; q != "." && !named; q = path.Dir(q) {
				named = strings.Contains(reasons, "`"+q+"`") || strings.Contains(reasons, "`"+q+"/v")
			}
			if !named {
				missing[p] = s.name
			}
		}
	}
	for p, where := range missing {
		t.Errorf("%s imports %s, and %s gives no reason for it", where, p, page)
	}
}
