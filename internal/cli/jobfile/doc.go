// Package jobfile prepares job files on the client side. It writes a minimal job from flags, translates SQL to YAML, and reads the
// graph file and the model files that a job names.
package jobfile
