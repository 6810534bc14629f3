package start

import (
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/model/engines/cuda"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
	"github.com/tidemill/tidemill/internal/node"
)

// Options holds the flags of start and serve. The strings are unparsed flag values.
type Options struct {
	Node         node.Config
	Listen       string
	GossipKey    string
	MaxStore     string
	MaxDisk      string
	ScorerMemory string
	Device       string
	LogLevel     string
	LogFormat    string
	Logs         io.Writer // destination of the node's log
}

// Config validates the options and returns the node's configuration. It sets the environment variable DeviceEnvironment if
// Device is set.
func (f *Options) Config() (node.Config, error) {
	c := f.Node
	c.DataDir = connect.DataDir(c.DataDir)
	c.TryGraph = testGraphInSubprocess
	log, err := NewLogger(f.Logs, f.LogLevel, f.LogFormat)
	if err != nil {
		return c, err
	}
	c.Logger, c.Security.Logger = log, log
	if c.Slots < 0 {
		return c, tidemill.Invalid("--slots %d is negative", "give 1 or more", c.Slots)
	}
	if err := f.setDeviceEnv(log); err != nil {
		return c, err
	}
	if exe, err := os.Executable(); err == nil {
		c.Scorer = []string{exe, ScorerCommand}
	}
	if f.ScorerMemory != "" {
		if c.ScorerMemory, err = parse.Bytes(f.ScorerMemory); err != nil {
			return c, err
		}
	}
	if f.MaxStore != "" {
		if c.MaxStore, err = parse.Bytes(f.MaxStore); err != nil {
			return c, err
		}
	}
	if f.MaxDisk != "" {
		if c.MaxDisk, err = parse.Bytes(f.MaxDisk); err != nil {
			return c, err
		}
	}
	if err := f.resolveAddresses(&c); err != nil {
		return c, err
	}
	key := f.GossipKey
	if key == "" {
		key = os.Getenv(connect.GossipKeyEnvironment)
	}
	c.GossipKey, err = parse.GossipKey(key)
	return c, err
}

// setDeviceEnv passes f.Device to the engines of this process through the environment. It fails if a GPU is required and none
// is usable.
func (f *Options) setDeviceEnv(log *slog.Logger) error {
	if f.Device != "" {
		if !slices.Contains(tensorflow.Devices(), f.Device) {
			return tidemill.Invalid("unknown --device %q", "use "+strings.Join(tensorflow.Devices(), " or "), f.Device)
		}
		if err := os.Setenv(tensorflow.DeviceEnvironment, f.Device); err != nil {
			return err
		}
	}
	switch {
	case tensorflow.Built && tensorflow.WantsGPU():
		gpus := tensorflow.CheckGPUs()
		if gpus.Compiler != nil {
			log.Warn("most Keras and PyTorch jobs will fail on this node", "err", gpus.Compiler)
		}
		return gpus.Err
	case f.Device == tensorflow.CUDA:
		return cuda.Driver().Err
	}
	return nil
}

// resolveAddresses applies --listen to every address without its own flag, and adds the host to addresses that have only a port.
func (f *Options) resolveAddresses(c *node.Config) error {
	host, port := f.Listen, ""
	if strings.Contains(host, ":") && net.ParseIP(host) == nil {
		var err error
		if host, port, err = net.SplitHostPort(f.Listen); err != nil || port != "0" {
			return tidemill.Invalid("--listen %q is not a host", "give a host, or HOST:0 for free ports; set single ports with --rpc, --grpc, --http, --gossip and --stream-listen", f.Listen)
		}
	}
	c.Host = host
	if host == "" {
		host = "127.0.0.1"
	}
	public := false
	for flag, addr := range map[string]*string{"grpc": &c.GRPC, "http": &c.HTTP, "rpc": &c.RPC, "gossip": &c.Gossip, "stream-listen": &c.Stream} {
		switch {
		case *addr == "-" && flag != "rpc":
			continue
		case *addr == "" && port != "":
			*addr = net.JoinHostPort(host, port)
		case strings.HasPrefix(*addr, ":"):
			*addr = host + *addr
			if strings.Contains(host, ":") {
				*addr = "[" + host + "]" + (*addr)[len(host):]
			}
		}
		h := host
		if *addr != "" {
			var err error
			if h, _, err = net.SplitHostPort(*addr); err != nil {
				return tidemill.Invalid("--%s %q is not an address", "give HOST:PORT, or :0 for any free port", flag, *addr)
			}
		}
		ip := net.ParseIP(h)
		public = public || ip != nil && ip.IsUnspecified()
	}
	if public && c.Advertise == "" {
		// Other nodes cannot dial a wildcard address.
		c.Advertise = localIPv4Address()
	}
	return nil
}

// localIPv4Address returns an IPv4 address of this machine, and prefers a private one. It returns "" if the machine has only
// loopback addresses.
func localIPv4Address() string {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return ""
	}
	found := ""
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok || !n.IP.IsGlobalUnicast() || n.IP.To4() == nil {
			continue
		}
		if n.IP.IsPrivate() {
			return n.IP.String()
		}
		if found == "" {
			found = n.IP.String()
		}
	}
	return found
}

// DeviceEnvironment is the environment variable that sets the default of Options.Device.
const DeviceEnvironment = tensorflow.DeviceEnvironment

// Devices returns the valid values of Options.Device.
func Devices() []string { return tensorflow.Devices() }
