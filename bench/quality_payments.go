package bench

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/tidemill/tidemill"
)

// paymentsFile is the name of the table of card payments in QualityConfig.Data.
const paymentsFile = "handbook.parquet"

// PaymentsResult holds one learner's figures on the payments, at the label delay.
type PaymentsResult struct {
	Learner          string  `json:"learner"`
	AveragePrecision float64 `json:"average_precision"`
	LogLoss          float64 `json:"log_loss"`
}

// HasPayments reports whether the folder cfg.Data has the card payments.
func (cfg *QualityConfig) HasPayments() bool {
	_, err := os.Stat(filepath.Join(cfg.Data, paymentsFile))
	return cfg.Data != "" && err == nil
}

// Payments measures `tidemill learn` and LightGBM on card payments with late labels, as peers/payments.py describes.
func Payments(ctx context.Context, cfg QualityConfig) (results []PaymentsResult, err error) {
	if !cfg.HasPayments() || len(cfg.Sets) > 0 {
		return nil, tidemill.Invalid("the protocol payments needs its table", "name a folder with --data that has "+paymentsFile+", and leave --sets out")
	}
	program, err := exec.LookPath(cfg.Binary)
	if err == nil {
		program, err = filepath.Abs(program)
	}
	if err == nil {
		err = cfg.runPeers(ctx, "payments", cfg.Venv, "boosting", &results, "--program", program, "--payments", filepath.Join(cfg.Data, paymentsFile))
	}
	return results, err
}
