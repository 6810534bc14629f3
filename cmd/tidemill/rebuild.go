package main

import (
	"fmt"
	"io"
	"log/slog"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/node/rebuild"
)

func newRebuildCommand(a *app) *cobra.Command {
	var (
		p          connect.Target
		url, store string
		since      string
		slots      int
	)
	cmd := &cobra.Command{
		Use:   "rebuild MODEL[@V]",
		Short: "Retrain a version from the stream and compare the result bit by bit",
		Long: `Reproduce a version. The command loads the nearest retained snapshot before the version, reads the
stream from there, and repeats the same training rounds in this process. It then compares the digest
and every file that serving loads.

Without @V it rebuilds the serving version, or the newest one if none serves. With --since 0 it
retrains from the start of the job.

The exit code is 0 if the results are identical, and 1 if they differ or the version cannot be
rebuilt. A rebuild is impossible if the stream no longer holds the rows, the job was not synchronous
(staleness 0), another release trained the version, this machine or binary has a different numeric
profile, or the required snapshots were garbage-collected. The output names the cause.

Rows of a Kafka job are read from Kafka again, with the TLS and SASL files that the job's spec
names.

Snapshots come from --store, or else from the node named by --server or --data-dir, which must have
role stream.`,
		Example: `  tidemill rebuild clicks@12
  tidemill rebuild clicks@12 --since 0 --json | jq -r .outcome`,
		Args: argCountValidator(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error {
			model, version, err := parse.Model(given[0])
			if err != nil {
				return err
			}
			cfg := rebuild.Config{Model: model, Since: rebuild.Nearest, Slots: slots, Logger: slog.New(slog.DiscardHandler)}
			if version != "" {
				if cfg.Version, err = strconv.ParseInt(version, 10, 64); err != nil {
					return tidemill.Invalid("%q is not a version number", "write MODEL@N with N from 1 on", version)
				}
			}
			if since != "" {
				if cfg.Since, err = strconv.ParseInt(since, 10, 64); err != nil || cfg.Since < 0 {
					return tidemill.Invalid("--since %q is not a snapshot number", "give a snapshot's number, or 0 for the job's beginning", since)
				}
			}
			r, err := modelctl.Rebuild(cmd.Context(), modelctl.RebuildOptions{Config: cfg, Target: p, StreamURL: url, StoreURL: store, Console: a.console()})
			if err != nil {
				return err
			}
			if err := a.printResult(r, func(w io.Writer) { showRebuildResult(w, r) }); err != nil {
				return err
			}
			if r.Outcome != rebuild.Same {
				a.notef("version %d of %s: %s: %s", r.Version, r.Model, r.Outcome, r.Why)
				return fmt.Errorf("%s: %w", r.Outcome, errReported)
			}
			return nil
		},
	}
	addTargetNodeFlags(cmd, &p)
	addStreamFlags(cmd, &p, &url)
	cmd.Flags().StringVar(&store, "store", "", "URL of the object store (default: that of the node)")
	cmd.Flags().StringVar(&since, "since", "", "number of the snapshot to start from, 0 for the start of the job (default: the nearest before the version)")
	cmd.Flags().IntVar(&slots, "slots", 0, "batches computed at the same time (default one per core)")
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}

func showRebuildResult(w io.Writer, r *rebuild.Result) {
	row := newNameValuePrinter(w, 9)
	switch r.Outcome {
	case rebuild.Same:
		fmt.Fprintf(w, "version %d of %s was rebuilt, and is identical bit for bit\n", r.Version, r.Model)
	case rebuild.Different:
		fmt.Fprintf(w, "version %d of %s was rebuilt, and differs\n", r.Version, r.Model)
	default:
		fmt.Fprintf(w, "version %d of %s cannot be rebuilt\n", r.Version, r.Model)
	}
	from := "the beginning"
	if r.Since > 0 {
		from = fmt.Sprintf("snapshot %d", r.Since)
	}
	if r.Rows > 0 {
		row("trained", "%s rows in %s rounds, from %s of job %s up to snapshot %d", display.Count(r.Rows), display.Count(r.Rounds), from, r.Job, r.Snapshot)
	}
	row("digest", "%s", r.Digest)
	if r.Rebuilt != "" && r.Rebuilt != r.Digest {
		row("rebuilt", "%s", r.Rebuilt)
	}
	row("numerics", "%s", r.Profile)
	for _, f := range r.Files {
		what := "same"
		if !f.Same {
			what = "DIFFERENT"
		}
		name := f.Kind
		if f.Table != "" {
			name += " " + f.Table
		}
		if f.Note != "" {
			what = f.Note
		}
		row("file", "%s: %s", name, what)
	}
}
