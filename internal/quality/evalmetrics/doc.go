// Package evalmetrics computes quality metrics from predictions and labels. The results equal those of
// scikit-learn's functions on the same predictions.
package evalmetrics
