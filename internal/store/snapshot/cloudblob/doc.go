// Package cloudblob opens object stores that each process accesses directly: S3, S3-compatible services and Google
// Cloud Storage. Their client libraries are large, so they are included only in builds with the tag cloud, such as
// releases.
package cloudblob
