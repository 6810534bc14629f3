package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backupctl"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

func newBackupsCommand(a *app) *cobra.Command {
	var (
		verify, prune bool
		last          int
		age, at       string
	)
	cmd := &cobra.Command{
		Use:   "backups PLACE",
		Short: "List, verify or prune backups",
		Long: `List the backups that tidemill backup wrote to PLACE, and check that their files are present.

With --verify, read every file, compare it with its checksum, and check that each job and pipe finds
the rows that it resumes with. The exit code is 1 if a backup is damaged.

With --prune, delete the old backups and the files that only they use. A backup stays if
--keep-last or --keep-for keeps it. The newest backup that has all its files always stays.`,
		Example: `  tidemill backups /mnt/backup/tidemill
  tidemill backups /mnt/backup/tidemill --verify
  tidemill backups /mnt/backup/tidemill --prune --keep-last 10 --keep-for 7d`,
		Args: argCountValidator(1, 1, "PLACE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			ctx := cmd.Context()
			byCount, byAge := cmd.Flags().Changed("keep-last"), cmd.Flags().Changed("keep-for")
			switch {
			case prune != (byCount || byAge):
				return tidemill.Invalid("--prune needs --keep-last or --keep-for, and they need --prune", "for example: --prune --keep-last 10")
			case prune && (verify || cmd.Flags().Changed("at")):
				return tidemill.Invalid("--prune cannot be combined with --verify or --at", "run the command twice")
			case byCount && last < 1:
				return tidemill.Invalid("--keep-last %d is too small", "keep at least 1 backup", last)
			}
			keep := backup.Keep{Last: last}
			if byAge {
				d, err := timetext.ParseDuration(age)
				if err != nil || d <= 0 {
					return tidemill.Invalid("--keep-for %q is not a duration", "write it as 36h, 7d or 4w", age)
				}
				keep.Since = time.Now().Add(-d)
			}
			b, err := backupctl.Open(ctx, given[0])
			if err != nil {
				return err
			}
			defer b.Close()
			if prune {
				return a.pruneBackups(ctx, given[0], keep)
			}
			opts := backup.ListOptions{Verify: verify}
			if cmd.Flags().Changed("at") {
				c, err := backupctl.SelectBackup(ctx, b, at)
				if err != nil {
					return err
				}
				opts.Only = c.Number
			}
			return a.listBackups(ctx, b, opts)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&verify, "verify", false, "read every file and compare checksums")
	f.StringVar(&at, "at", "", "only the last backup at or before this time, such as 2026-12-24T06:00:00Z (default: all)")
	f.BoolVar(&prune, "prune", false, "delete the backups that --keep-last and --keep-for do not keep")
	f.IntVar(&last, "keep-last", 0, "with --prune: number of newest backups to keep")
	f.StringVar(&age, "keep-for", "", "with --prune: keep backups younger than this, such as 36h, 7d or 4w")
	return cmd
}

func (a *app) listBackups(ctx context.Context, b *blob.Bucket, opts backup.ListOptions) error {
	bar := a.console().NewBar()
	opts.Progress = func(file string) { bar.Show(-1, "verifying "+file) }
	all, err := backup.List(ctx, b, opts)
	bar.Done()
	if err != nil {
		return err
	}
	var rows [][]string
	damaged := 0
	for _, s := range all {
		state := "not verified"
		switch {
		case len(s.Damage) > 0:
			state, damaged = "damaged", damaged+1
			for _, d := range s.Damage {
				a.notef("damaged: backup %d: %s", s.Number, d)
			}
		case s.Verified:
			state = "verified"
		case opts.Verify:
			state = "some files have no checksum"
		}
		rows = append(rows, []string{fmt.Sprint(s.Number), display.Time(s.At), s.Cluster, display.Count(int64(s.Files)), display.Size(s.Bytes), state})
		if a.json {
			if err := a.printJSON(s); err != nil {
				return err
			}
		}
	}
	if !a.json {
		display.Table(a.textWriter(), "BACKUP AT CLUSTER FILES SIZE STATE", rows)
	}
	if damaged > 0 {
		a.notef("%d of %d backups cannot be restored", damaged, len(all))
		return fmt.Errorf("%d damaged: %w: %w", damaged, errReported, tidemill.ErrCorrupt)
	}
	return nil
}

func (a *app) pruneBackups(ctx context.Context, place string, keep backup.Keep) error {
	p, err := backupctl.Prune(ctx, place, keep)
	if err != nil {
		return err
	}
	return a.printResult(p, func(w io.Writer) {
		fmt.Fprintf(w, "backups deleted: %d (%s files, %s); kept: %d\n", p.Backups, display.Count(int64(p.Files)), display.Size(p.Bytes), p.Kept)
	})
}
