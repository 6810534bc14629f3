// Package evidence counts the rows that say something about a model. A stretch of a topic may hold few of them, because the job's where
// excludes most rows, labels are missing, or nearly all rows have the same label.
package evidence
