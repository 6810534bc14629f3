// Package models reads the versions of one model from the store, checks them, and keeps those in memory that the judge still scores.
package models
