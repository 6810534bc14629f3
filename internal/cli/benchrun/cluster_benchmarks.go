package benchrun

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench"
	"github.com/tidemill/tidemill/internal/cli/display"
)

// RunChaosTest runs one fault-injection test in a subdirectory of dir, or in a temporary directory if dir is empty. It removes that directory
// if the run passes, unless keep is set.
func RunChaosTest(ctx context.Context, con display.Console, cfg bench.ChaosConfig, dir string, keep bool) (res *bench.ChaosResult, err error) {
	if dir != "" {
		dir = filepath.Join(dir, fmt.Sprint(cfg.Seed))
	}
	if cfg.Dir, cfg.Binary, err = prepareRunDir(dir, "chaos"); err != nil {
		return nil, err
	}
	con.Notef("seed %d", cfg.Seed)
	if res, err = bench.Chaos(ctx, cfg); err != nil {
		return nil, noteKeptFiles(con, cfg.Dir, err)
	}
	if res.Passed() && !keep {
		res.Dir, err = "", removeRunDir(cfg.Dir)
	}
	return res, err
}

// MeasureRecoveryTimes measures recovery times in dir. If dir is empty, it uses a temporary directory, which it removes unless the run had problems.
func MeasureRecoveryTimes(ctx context.Context, con display.Console, cfg bench.RecoveryConfig, dir string) (res *bench.RecoveryResult, err error) {
	if cfg.Dir, cfg.Binary, err = prepareRunDir(dir, "recovery"); err != nil {
		return nil, err
	}
	if res, err = bench.Recovery(ctx, cfg); err != nil {
		return nil, noteKeptFiles(con, cfg.Dir, err)
	}
	if dir == "" && len(res.Problems) == 0 {
		res.Dir, err = "", removeRunDir(cfg.Dir)
	}
	return res, err
}

// RunSmallDiskTest tests a node on a nearly full disk in cfg.Dir, or in a temporary directory if that is empty. It removes the directory if the
// run passes, unless keep is set.
func RunSmallDiskTest(ctx context.Context, con display.Console, cfg bench.SmallDiskConfig, keep bool) (res *bench.SmallDiskResult, err error) {
	if cfg.Dir, cfg.Binary, err = prepareRunDir(cfg.Dir, "disk"); err != nil {
		return nil, err
	}
	if res, err = bench.SmallDisk(ctx, cfg); err != nil {
		con.Notef("the log and data are kept in %s", cfg.Dir)
		return nil, err
	}
	if res.Passed() && !keep {
		res.Dir, err = "", removeRunDir(cfg.Dir)
	}
	return res, err
}

// MeasureManyJobs measures a cluster with many jobs in dir. If dir is empty, it uses a temporary directory, which it removes unless the run fails.
func MeasureManyJobs(ctx context.Context, con display.Console, cfg bench.ManyJobsConfig, dir string) (res *bench.ManyJobsResult, err error) {
	if cfg.Dir, cfg.Binary, err = prepareRunDir(dir, "jobs"); err != nil {
		return nil, err
	}
	if res, err = bench.ManyJobs(ctx, cfg); err != nil {
		return nil, noteKeptFiles(con, cfg.Dir, err)
	}
	if dir == "" {
		_ = os.RemoveAll(cfg.Dir)
	}
	return res, nil
}

// MeasureBackups measures the cost of backups in dir. If dir is empty, it uses a temporary directory, which it removes unless the run fails.
func MeasureBackups(ctx context.Context, con display.Console, cfg bench.BackupConfig, dir string) (res *bench.BackupResult, err error) {
	if cfg.Dir, cfg.Binary, err = prepareRunDir(dir, "backup"); err != nil {
		return nil, err
	}
	if res, err = bench.Backup(ctx, cfg); err == nil && !res.Run.Passed() {
		err = fmt.Errorf("the run had %d problems, the first: %s: %w", len(res.Run.Problems), res.Run.Problems[0], tidemill.ErrCorrupt)
	}
	if err != nil {
		return nil, noteKeptFiles(con, cfg.Dir, err)
	}
	if dir == "" {
		res.Run.Dir = ""
		_ = os.RemoveAll(cfg.Dir)
	}
	return res, nil
}

// prepareRunDir creates the directory of a run, and returns it with the path of the program that the run's processes execute.
func prepareRunDir(dir, name string) (_, binary string, err error) {
	if binary, err = Executable(); err != nil {
		return "", "", err
	}
	dir, err = Dir(dir, name)
	return dir, binary, err
}

// noteKeptFiles tells the user that the logs and data of a failed run remain in dir, and returns err.
func noteKeptFiles(con display.Console, dir string, err error) error {
	con.Notef("logs and data are kept in %s", dir)
	return err
}
