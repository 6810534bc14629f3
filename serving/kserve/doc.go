// Package kserve implements the routes that KServe's V1 protocol adds to those of TensorFlow
// Serving (serving/tfs): the model list and the liveness check.
package kserve
