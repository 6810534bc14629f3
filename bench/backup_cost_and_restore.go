package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// BackupConfig configures Backup. Binary and Dir are required.
type BackupConfig struct {
	Binary, Dir string
	Rate        int           // rows appended per second; default 5000
	Period      time.Duration // length of each measured period; default 5 s
	Pairs       int           // number of pairs of periods, one without a backup and one with; default 4
	Events      func(Event)
}

// BackupResult compares periods that begin with a backup to periods without one.
type BackupResult struct {
	Rate    int `json:"rate"`
	Backups int `json:"backups"`
	// Without and With are the totals of the periods without a backup and with a backup.
	Without BackupPeriods `json:"without"`
	With    BackupPeriods `json:"with"`
	// BackupSeconds is the duration of one backup. Bytes is the total size that all backups copied.
	BackupSeconds Spread `json:"backup_seconds"`
	Bytes         int64  `json:"bytes"`
	// Restored is the number of snapshots restored from the last backup. Each had the same digest as its original.
	Restored int `json:"restored_snapshots"`
	// Run is the result of checking the whole run, in which the job finishes on the restored stream.
	Run *ChaosResult `json:"run"`
}

// BackupPeriods holds a cluster's totals over several measured periods.
type BackupPeriods struct {
	Seconds float64 `json:"seconds"`
	Rows    int64   `json:"rows"` // number of rows trained
	// CPUSeconds is the CPU time of the nodes and the backup commands, or 0 if it is unknown.
	CPUSeconds float64 `json:"cpu_seconds"`
}

// RowsPerSecond returns the speed of training.
func (p BackupPeriods) RowsPerSecond() float64 { return float64(p.Rows) / p.Seconds }

// Backup measures the cost of backups to a cluster that trains on a steady stream. It then restores the last backup at
// another address, lets the job finish there, and compares every snapshot with the appended rows.
func Backup(ctx context.Context, cfg BackupConfig) (*BackupResult, error) {
	setDefault(&cfg.Rate, 5000)
	setDefault(&cfg.Period, 5*time.Second)
	setDefault(&cfg.Pairs, 4)
	if cfg.Rate < 1 || cfg.Period <= 0 || cfg.Pairs < 1 {
		return nil, tidemill.Invalid("%d pairs of %v at %d rows/s", "give numbers above 0", cfg.Pairs, cfg.Period, cfg.Rate)
	}
	res := &BackupResult{Rate: cfg.Rate}
	run := ChaosConfig{
		Binary: cfg.Binary, Dir: cfg.Dir, Seed: 1, Rate: cfg.Rate, Events: cfg.Events,
		Lasts:  time.Duration(2*cfg.Pairs)*cfg.Period + backupSpare,
		steady: &countingJobSettings{batch: 32, every: "3s"},
	}
	var err error
	res.Run, err = runChaosWithInjector(ctx, run, func(c *chaosRun, ctx context.Context, prog *progressTracker) {
		ctx, cancel := context.WithTimeout(ctx, run.Lasts+c.cfg.Patient)
		defer cancel()
		err := res.measure(ctx, c, &cfg)
		if err == nil {
			c.recordFault(node.RoleStream, faultRestore)
			res.Restored, err = c.restoreStream(ctx, true, prog)
		}
		if err != nil {
			c.recordViolation("%v", err)
		}
	})
	return res, err
}

// backupSpare is added to the run's planned duration, so that the producer has extra rows. It needs them because it
// starts before the first version serves.
const backupSpare = 30 * time.Second

// measure alternates periods without and with a backup.
func (res *BackupResult) measure(ctx context.Context, c *chaosRun, cfg *BackupConfig) error {
	var took []time.Duration
	retry.Sleep(ctx, cfg.Period/2) // let the job catch up with the rows that were appended before it started
	for i := range 2 * cfg.Pairs {
		rows, err := c.fleet.appliedExamples(ctx)
		if err != nil {
			return err
		}
		into, began, cpu := &res.Without, time.Now(), c.fleet.totalCPUSeconds()+process.ChildSeconds()
		if i%2 == 1 {
			t, err := c.backUp(ctx)
			if err != nil {
				return err
			}
			into, took, res.Bytes = &res.With, append(took, time.Since(began)), res.Bytes+t.Bytes
		}
		retry.Sleep(ctx, cfg.Period-time.Since(began))
		now, err := c.fleet.appliedExamples(ctx)
		if err != nil {
			return err
		}
		if now >= int64(c.rows) {
			return fmt.Errorf("the producer ran out of rows before the measurement ended, because the machine is too busy: %w", tidemill.ErrUnavailable)
		}
		into.Seconds += time.Since(began).Seconds()
		into.Rows += now - rows
		into.CPUSeconds += c.fleet.totalCPUSeconds() + process.ChildSeconds() - cpu
	}
	res.Backups, res.BackupSeconds = len(took), medianAndMaxDuration(took)
	return nil
}

// appliedExamples returns how many examples of all jobs the only parameter server has applied.
func (f *fleet) appliedExamples(ctx context.Context) (int64, error) {
	_, info, _ := f.nodesWithRole(node.RolePS)[0].process()
	m, err := process.Scrape(ctx, "http://"+info.HTTP+"/metrics?name[]=tidemill_ps_examples")
	return int64(m.Sum("tidemill_ps_examples")), err
}
