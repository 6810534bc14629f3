package node

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// alertingMetricsCollector reads the metrics that operators alert on, such as job states, drift and loss, on each scrape.
type alertingMetricsCollector struct{ n *Node }

var (
	jobState      = prometheus.NewDesc("tidemill_trainer_job_state", "Whether each job is running, paused or failed: 1 for the state that it is in. Reported by the leading trainer.", []string{"job", "state"}, nil)
	certExpiry    = prometheus.NewDesc("tidemill_certificate_expiry_timestamp_seconds", "When the node's certificate expires; +Inf if it has none.", nil, nil)
	drift         = prometheus.NewDesc("tidemill_judge_drift", "1 for each column whose newest values have drifted; an empty column label means that predictions have become worse. 0, without labels, if nothing drifts.", []string{"model", "column"}, nil)
	loss          = prometheus.NewDesc("tidemill_judge_loss", "The model's own loss on the newest rows, as tidemill rivals shows it, for imported and labelled versions, for rivals, and for the model's own job.", contenderLabels, nil)
	accuracy      = prometheus.NewDesc("tidemill_judge_accuracy", "Accuracy on the rows of tidemill_judge_loss.", contenderLabels, nil)
	auc           = prometheus.NewDesc("tidemill_judge_auc", "Area under the ROC curve on the rows of tidemill_judge_loss.", contenderLabels, nil)
	served        = prometheus.NewDesc("tidemill_served_loss", "Mean loss of the served predictions on rows that they were not trained on, at the job's label delay.", []string{"model"}, nil)
	figure        = prometheus.NewDesc("tidemill_served_figure", "Each figure of the served predictions, in the unit in which tidemill job and the web page show it.", []string{"model", "name", "unit"}, nil)
	baseline      = prometheus.NewDesc("tidemill_served_baseline_loss", "Mean loss of the baseline on the rows of tidemill_served_loss.", []string{"model"}, nil)
	atDelay       = prometheus.NewDesc("tidemill_served_at_delay", "1 if tidemill_served_loss was measured at the job's label delay, 0 if its rows were scored sooner after training.", []string{"model"}, nil)
	positives     = prometheus.NewDesc("tidemill_served_positives", "Number of positive rows behind tidemill_served_loss, for a binary label.", []string{"model"}, nil)
	ratioLow      = prometheus.NewDesc("tidemill_served_loss_ratio_low", "Lower end of the 95 % interval of the versions' loss as a share of the baseline's.", []string{"model"}, nil)
	ratioHigh     = prometheus.NewDesc("tidemill_served_loss_ratio_high", "Upper end of the 95 % interval of the versions' loss as a share of the baseline's.", []string{"model"}, nil)
	sliceRatio    = prometheus.NewDesc("tidemill_served_slice_predicted_over_observed", "Mean served prediction divided by the mean label, for each large slice of gate.slices. Without column, for all rows.", sliceLabels, nil)
	sliceLoss     = prometheus.NewDesc("tidemill_served_slice_loss", "Mean loss of the served predictions on the same slices.", sliceLabels, nil)
	sliceBaseline = prometheus.NewDesc("tidemill_served_slice_baseline_loss", "Mean loss of the baseline on the rows of tidemill_served_slice_loss.", sliceLabels, nil)
	alertRate     = prometheus.NewDesc("tidemill_alert_ratio", "Share of the newest rows that were alerts, for a model without a label.", []string{"model"}, nil)
	alertBudget   = prometheus.NewDesc("tidemill_alert_budget_ratio", "Share of the rows that a model without a label aims to raise as alerts.", []string{"model"}, nil)
	differing     = prometheus.NewDesc("tidemill_windows_differing_ratio", "Share of the newest rows for which a request gets another windowed aggregate than training, in the column that differs most often.", []string{"model", "column"}, nil)
	lacking       = prometheus.NewDesc("tidemill_requests_lacking_ratio", "Share of the requests that lack a column, if the topic's rows have it far more often. 0, without labels, if there is no such column.", []string{"model", "column"}, nil)
	problem       = prometheus.NewDesc("tidemill_job_problem", "Number of a job's problems of each kind, as tidemill job lists them. Reported by the leading trainer. The series without labels is always 0.", []string{"job", "kind", "severity"}, nil)
	workerLag     = prometheus.NewDesc("tidemill_trainer_worker_lag_rows", "Untrained rows of the jobs that one more worker would make faster. 0 on nodes other than the leading trainer.", nil, nil)
	unreached     = prometheus.NewDesc("tidemill_nodes_unreached", "How many nodes this one has to call, and cannot connect to; tidemill_node_unreached names them.", nil, nil)
)

// contenderLabels are the metric labels that distinguish the versions and jobs competing to serve a model. A single
// version is identified by its number, and a job's newest versions by the job's name.
var contenderLabels = []string{"model", "version", "trained_by"}

// sliceValueLabel is the metric label that holds a value of a topic's column. Only callers who may read rows get such series.
const sliceValueLabel = "slice"

var sliceLabels = []string{"model", "column", sliceValueLabel}

// Describe implements prometheus.Collector.
func (alertingMetricsCollector) Describe(c chan<- *prometheus.Desc) {
	c <- jobState
	c <- certExpiry
	c <- drift
	c <- loss
	c <- accuracy
	c <- auc
	c <- served
	c <- figure
	c <- baseline
	c <- positives
	c <- ratioLow
	c <- ratioHigh
	c <- atDelay
	c <- sliceRatio
	c <- sliceLoss
	c <- sliceBaseline
	c <- unreached
	c <- alertRate
	c <- alertBudget
	c <- differing
	c <- lacking
	c <- problem
	c <- workerLag
}

// Collect implements prometheus.Collector.
func (k alertingMetricsCollector) Collect(c chan<- prometheus.Metric) {
	if t := k.n.local.trainer.Load(); t != nil {
		for job, is := range t.States() {
			for _, state := range []string{tidemill.JobRunning, tidemill.JobPaused, tidemill.JobFailed} {
				v := 0.0
				if is == state {
					v = 1
				}
				c <- prometheus.MustNewConstMetric(jobState, prometheus.GaugeValue, v, job, state)
			}
		}
	}
	drifts := false
	if j := k.n.local.judge.Load(); j != nil {
		for model, all := range j.Drifting() {
			for _, n := range all {
				drifts = true
				c <- prometheus.MustNewConstMetric(drift, prometheus.GaugeValue, 1, model, n.Column)
			}
		}
		for _, of := range j.Measured() {
			collectContenderQuality(c, &of)
		}
		ctx, cancel := context.WithTimeout(context.Background(), servedWithin)
		defer cancel()
		for model, s := range j.Served(ctx) {
			collectServedLoss(c, model, s)
		}
	}
	if !drifts { // emit a 0, so that "no drift" differs from "no such metric"
		c <- prometheus.MustNewConstMetric(drift, prometheus.GaugeValue, 0, "", "")
	}
	k.collectProblems(c)
	ids, _ := k.n.reach.unreachedMembers()
	c <- prometheus.MustNewConstMetric(unreached, prometheus.GaugeValue, float64(len(ids)))
	expires := math.Inf(1)
	if end, ok := k.n.certificateExpiry(); ok {
		expires = float64(end.Unix())
	}
	c <- prometheus.MustNewConstMetric(certExpiry, prometheus.GaugeValue, expires)
}

// servedWithin limits the time that a scrape spends reading the losses of finished jobs from the store.
const servedWithin = time.Second

func collectServedLoss(c chan<- prometheus.Metric, model string, s *tidemill.ServedLoss) {
	values := map[*prometheus.Desc]float64{atDelay: 0}
	if s.HasLosses() {
		values[served], values[baseline] = s.Loss, s.Baseline
	}
	if s.Positives != nil {
		values[positives] = float64(*s.Positives)
	}
	if s.RatioHigh > 0 {
		values[ratioLow], values[ratioHigh] = s.RatioLow, s.RatioHigh
	}
	if s.AtDelay {
		values[atDelay] = 1
	}
	for desc, value := range values {
		c <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, model)
	}
	for _, f := range s.Figures(time.Time{}) {
		if f.Value != nil {
			c <- prometheus.MustNewConstMetric(figure, prometheus.GaugeValue, *f.Value, model, f.Name, f.Unit)
		}
	}
	for _, x := range s.Slices {
		for desc, value := range map[*prometheus.Desc]*float64{sliceRatio: x.PredictedOverObserved, sliceLoss: &x.Loss, sliceBaseline: &x.Baseline} {
			if value != nil {
				c <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, *value, model, x.Column, x.Value)
			}
		}
	}
}

func collectContenderQuality(c chan<- prometheus.Metric, of *wire.Contender) {
	q := of.Recent
	if q == nil {
		return
	}
	version, job := "", of.Name
	if of.Followed() {
		version, job = strconv.FormatInt(of.Version, 10), ""
	}
	for desc, value := range map[*prometheus.Desc]*float64{loss: &q.Loss, accuracy: q.Accuracy, auc: q.AUC} {
		if value != nil {
			c <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, *value, of.Model, version, job)
		}
	}
}
