package main

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// serveStartupInfo is the output that `tidemill serve` prints once it listens.
type serveStartupInfo struct {
	Model   string `json:"model"`
	Version int64  `json:"version"`
	GRPC    string `json:"grpc,omitempty"`
	HTTP    string `json:"http,omitempty"`
}

func newServeCommand(a *app) *cobra.Command {
	f := start.Options{Node: node.Config{Gossip: "-", Stream: "-"}}
	var join []string
	var read file.Options
	cmd := &cobra.Command{
		Use:   "serve FILE",
		Short: "Serve an exported model, without a cluster",
		Long: `Answer prediction requests with a file that tidemill export wrote, until the process is stopped. The
protocols are those of a serving node, and the model keeps its name and version number. No data
directory is read or written.

Requests for a model with windows must contain the windowed aggregates. Joined columns come from
the files in --join, which are read once, or else from the requests.`,
		Example: `  tidemill serve clicks.tidemill
  tidemill serve clicks.tidemill --http 127.0.0.1:9000 --grpc -`,
		Args: argCountValidator(1, 1, "FILE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			a.applyNodeOptionDefaults(cmd, &f)
			cfg, err := f.Config()
			if err != nil {
				return err
			}
			files, err := joinfiles.Parse(join, &read)
			if err != nil {
				return err
			}
			defer files.Close()
			return node.ServeExportedModel(cmd.Context(), cfg, given[0], files.ForExport, func(v tidemill.Version, at node.Info) error {
				a.console().NoteAll(files.Notes)
				return a.printResult(serveStartupInfo{v.Model, v.Number, at.GRPC, at.HTTP}, func(w io.Writer) {
					fmt.Fprintf(w, "version %d of model %s serves: HTTP %s, gRPC %s\n", v.Number, v.Model, cmp.Or(at.HTTP, "off"), cmp.Or(at.GRPC, "off"))
				})
			})
		},
	}
	addJoinFlag(cmd, &join, joinTopicHelp)
	addNotationFlags(cmd, &read)
	addServingFlags(cmd, &f)
	addTLSFlags(cmd, &f.Node.Security)
	return cmd
}

// addServingFlags adds the flags that start and serve share.
func addServingFlags(cmd *cobra.Command, f *start.Options) {
	fl, c := cmd.Flags(), &f.Node
	fl.StringVar(&f.Listen, "listen", "", "host to listen on for every port without its own flag; :0 picks free ports for all (default 127.0.0.1)")
	fl.StringVar(&c.GRPC, "grpc", "", "address for predictions over gRPC, - for none (default "+node.DefaultGRPC+")")
	fl.StringVar(&c.HTTP, "http", "", "address for predictions and metrics over HTTP, - for none (default "+node.DefaultHTTP+")")
	fl.BoolVar(&c.Security.Insecure, "insecure", false, "allow unencrypted connections on non-loopback addresses")
	fl.BoolVar(&c.OpenPredictions, "open-predictions", false, "with TLS: accept prediction requests without a client certificate")
	fl.StringVar(&c.Access, "access", "", "file of access rules for predictions, metrics and the web page, written by tidemill token; requests that no rule allows are refused")
	fl.StringSliceVar(&c.Origins, "cors", nil, "origins allowed to request predictions from a browser, such as https://shop.example; * for all (default none)")
	fl.StringVar(&f.ScorerMemory, "scorer-memory", "", "memory limit of each scoring subprocess, which some engines need for serving and the gate (default 4GiB)")
	fl.DurationVar(&c.ServeGrace, "serve-grace", time.Second, "time after SIGTERM during which serving reports not ready but still answers requests")
	fl.StringVar(&f.LogLevel, "log-level", "", "debug, info, warn or error (default: warn at a terminal, else info)")
	fl.StringVar(&f.LogFormat, "log-format", "text", "text or json")
	setFlagHelpGroup(cmd, tlsGroup, "insecure")
}
