package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// buildInfo describes this binary.
type buildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // whether the source tree had uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
	Protocol int    `json:"protocol"` // version of the protocol between nodes
	Format   int    `json:"format"`   // version of the format of snapshots and model versions
}

func buildVersion() buildInfo {
	b := buildInfo{
		Version: tidemill.Release, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		Protocol: node.Protocol, Format: snapshot.Format,
	}
	info, ok := debug.ReadBuildInfo()
	if ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				b.Commit = s.Value
			case "vcs.modified":
				b.Modified = s.Value == "true"
			}
		}
	}
	return b
}

func newVersionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print this binary's version and its protocol and format versions",
		Example: "  tidemill version --json",
		Args:    argCountValidator(0, 0),
		RunE: func(*cobra.Command, []string) error {
			b := buildVersion()
			return a.printResult(b, func(w io.Writer) {
				fmt.Fprintf(w, "tidemill %s (%s, %s)\n", b.Version, b.Go, b.Platform)
				if b.Commit != "" {
					fmt.Fprintf(w, "commit %s\n", b.Commit)
				}
				fmt.Fprintf(w, "node protocol %d, snapshot format %d\n", b.Protocol, b.Format)
			})
		},
	}
}
