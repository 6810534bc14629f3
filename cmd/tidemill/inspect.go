package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/cli/inspectdir"
	"github.com/tidemill/tidemill/internal/store/backup"
)

func newInspectCommand(a *app) *cobra.Command {
	var verify bool
	cmd := &cobra.Command{
		Use:   "inspect PATH",
		Short: "List and verify the contents of a store, data directory, backup or model file",
		Long: `List the jobs, snapshots, models and versions in a local store. PATH is a node's data directory or a
store's directory. It may be in use; the command changes nothing.

With --verify every file is read and compared with its checksum. Files that no record refers to have
no checksum and are reported as not checked, and so are the rows in a data directory. Damaged files
are listed, and the exit code is then 1. If PATH holds backups, the command acts as tidemill backups.

Job states come from the node that uses the data directory. If no node is running, a job is shown as
finished if its last snapshot reaches the job's end offsets, and as "offline" otherwise.

If PATH is a graph file of a Keras or PyTorch model, the command validates it and lists its inputs
and parameters. If PATH is a model from another library (ONNX, LightGBM text, XGBoost JSON or
UBJSON), it lists the input columns and the type of prediction.`,
		Example: `  tidemill inspect ~/.config/tidemill --verify
  tidemill inspect ratings.graph
  tidemill inspect model.onnx
  tidemill inspect node1 --json | jq -r .digest`,
		Args: argCountValidator(1, 1, "PATH"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if info, err := os.Stat(given[0]); err == nil && info.Mode().IsRegular() {
				return a.inspectModelFile(cmd.Context(), given[0])
			}
			b, err := inspectdir.Open(given[0])
			if err != nil {
				return err
			}
			defer b.Close()
			if isBackup, err := backup.IsBackupBucket(cmd.Context(), b); err != nil {
				return err
			} else if isBackup {
				return a.listBackups(cmd.Context(), b, backup.ListOptions{Verify: verify})
			}
			bar := a.console().NewBar()
			r, err := inspect.ScanStore(cmd.Context(), b, inspect.Options{
				Verify: verify, Progress: func(what string) { bar.Show(-1, "verifying "+what) },
			})
			bar.Done()
			if err != nil {
				return err
			}
			inspectdir.AddJobStates(cmd.Context(), given[0], r)
			if _, err := os.Stat(filepath.Join(given[0], "stream")); err == nil && verify {
				r.Unchecked = append(r.Unchecked, "the rows in the folder stream; a node checks them when it reads them")
			}
			if err := a.printResult(r, func(w io.Writer) { showStoreInspectionReport(w, r) }); err != nil {
				return err
			}
			if n := len(r.Damage); n > 0 {
				for _, d := range r.Damage {
					a.notef("damaged: %s", d)
				}
				for _, d := range r.Advice {
					a.notef("%s", d)
				}
				return fmt.Errorf("%d damaged: %w: %w", n, errReported, tidemill.ErrCorrupt)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&verify, "verify", false, "read everything and compare checksums")
	cmd.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	return cmd
}

func showStoreInspectionReport(w io.Writer, r *inspect.Report) {
	if len(r.Jobs)+len(r.Models) == 0 {
		fmt.Fprintln(w, "the store has no jobs and no models")
	}
	for _, j := range r.Jobs {
		if j.Model == "" && len(j.Snapshots) == 0 {
			fmt.Fprintf(w, "job %s (%s): no snapshots; it is a pipe, or has not trained yet\n", j.Job, j.State)
			continue
		}
		fmt.Fprintf(w, "job %s (%s): %s examples, digest %s\n", j.Job, j.State, display.Count(j.Examples), j.Digest)
		fmt.Fprintf(w, "  model %s, topic %s, lineage %s, spec %s\n", j.Model, j.Topic, j.Lineage, j.SpecHash)
		var rows [][]string
		for _, s := range j.Snapshots {
			switch {
			case s.Fence:
				rows = append(rows, []string{fmt.Sprint("  ", s.Number), fmt.Sprint(s.Generation), "–", "–", "–", display.Time(s.Created), "fence"})
			default:
				rows = append(rows, []string{
					fmt.Sprint("  ", s.Number), fmt.Sprint(s.Generation), display.Count(s.Examples), fmt.Sprint([]int64(s.Cut)), display.Size(s.Bytes), display.Time(s.Created), cmp.Or(s.Problem, s.Digest),
				})
			}
		}
		display.Table(w, "  SNAPSHOT GENERATION EXAMPLES CUT SIZE CREATED DIGEST", rows)
	}
	for _, m := range r.Models {
		fmt.Fprintf(w, "model %s, live %s\n", m.Model, display.Version(m.Champion))
		var rows [][]string
		for _, v := range m.Versions {
			rows = append(rows, []string{"  " + display.Version(v.Number), v.Decision, display.Count(v.Examples), display.Time(v.Created), cmp.Or(v.Problem, v.Reason)})
		}
		display.Table(w, "  VERSION DECISION EXAMPLES CREATED WHY", rows)
		rows = nil
		for _, c := range m.Champions {
			rows = append(rows, []string{fmt.Sprint("  ", c.Seq), display.Version(c.Version), c.Kind, c.By, display.Time(c.At), c.Why})
		}
		display.Table(w, "  RECORD VERSION KIND BY AT WHY", rows)
	}
	if r.Verified && len(r.Damage) == 0 {
		fmt.Fprintf(w, "store files checked: %s; all checksums match\n", display.Count(int64(r.Checked)))
	}
	if n := len(r.LeftOver); n > 0 {
		fmt.Fprintf(w, "not checked: files that no record names, such as %s: %d (they are being written, left from failed attempts, or not Tidemill's)\n", display.EscapeCell(r.LeftOver[0]), n)
	}
	for _, part := range r.Unchecked {
		fmt.Fprintf(w, "not checked: %s\n", part)
	}
}
