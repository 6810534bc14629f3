// Package workload generates the streams that benchmarks train on. Each row depends only on the seed and the row's
// number. The rows are therefore the same on every machine, in any order and with any batch size, so peers can be given
// identical data.
//
// Each generator draws its labels from known probabilities. That gives the best score that any model could reach, which
// is needed to interpret a measured score.
package workload
